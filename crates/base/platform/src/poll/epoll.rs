//! The poller of Linux.

use super::{Event, EventFlags, Pollable};
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData};
use rustix::io::Result;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

/// The name of the mechanism, for INFO.
pub const API: &str = "epoll";

/// A set of watched descriptors.
#[derive(Debug)]
pub struct Poller(OwnedFd);

/// Room for the result of [`Poller::wait`].
pub struct Events(Vec<epoll::Event>);

impl Poller {
    /// An empty set.
    pub fn new() -> Result<Poller> {
        epoll::create(CreateFlags::CLOEXEC).map(Poller)
    }

    /// Starts to watch a descriptor.
    pub fn add(&self, source: &Pollable<impl AsFd>, token: u64, wanted: EventFlags) -> Result<()> {
        epoll::add(&self.0, source, EventData::new_u64(token), native(wanted))
    }

    /// Changes the token and the flags of a watched descriptor.
    pub fn modify(
        &self,
        source: &Pollable<impl AsFd>,
        token: u64,
        wanted: EventFlags,
    ) -> Result<()> {
        epoll::modify(&self.0, source, EventData::new_u64(token), native(wanted))
    }

    /// Stops watching a descriptor that stays open.
    pub fn delete(&self, source: &Pollable<impl AsFd>) -> Result<()> {
        epoll::delete(&self.0, source)
    }

    /// Waits until a descriptor is ready, at most for `timeout`, and replaces `events`.
    #[inline]
    pub fn wait(&self, events: &mut Events, timeout: Duration) -> Result<()> {
        let timeout =
            Timespec { tv_sec: timeout.as_secs() as i64, tv_nsec: timeout.subsec_nanos().into() };
        events.0.clear();
        let room = rustix::buffer::spare_capacity(&mut events.0);
        epoll::wait(&self.0, room, Some(&timeout)).map(drop)
    }
}

#[inline]
fn native(flags: EventFlags) -> epoll::EventFlags {
    epoll::EventFlags::from_bits_retain(flags.bits())
}

impl Events {
    /// Room for this many events. Further ones are left for the next wait.
    pub fn with_capacity(capacity: usize) -> Events {
        Events(Vec::with_capacity(capacity))
    }

    /// The events of the last wait, one for each descriptor.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Event> {
        self.0.iter().map(|&epoll::Event { flags, data, .. }| Event {
            token: data.u64(),
            flags: EventFlags::from_bits_retain(flags.bits()),
        })
    }

    /// Moves the first `count` events to the end.
    #[inline]
    pub fn rotate_left(&mut self, count: usize) {
        self.0.rotate_left(count);
    }
}
