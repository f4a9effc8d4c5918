//! The portable poller, built on mio, which uses kqueue on macOS and epoll on Linux.
//!
//! mio is edge-triggered. Registering a descriptor again makes it report what still holds, so each
//! wait first does that for the descriptors that the previous wait has reported.

use super::{Event, EventFlags, Pollable};
use mio::unix::SourceFd;
use mio::{Interest, Token};
use rustix::io::{Errno, Result};
use std::cell::RefCell;
use std::collections::HashMap;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The name of the mechanism, for INFO.
pub const API: &str = if cfg!(target_os = "linux") { "epoll (portable)" } else { "kqueue" };

/// A set of watched descriptors.
#[derive(Debug)]
pub struct Poller(RefCell<State>);

#[derive(Debug)]
struct State {
    poll: mio::Poll,
    /// The entry of a closed descriptor stays until its number is used again.
    watched: HashMap<RawFd, Watched>,
    /// The descriptors that the last wait has reported, in the order of its events.
    reported: Vec<RawFd>,
}

#[derive(Debug)]
struct Watched {
    is_open: Weak<()>,
    token: u64,
    wanted: EventFlags,
    /// Its place among the events of the last wait. kqueue reports each direction separately.
    place: Option<usize>,
}

/// Room for the result of [`Poller::wait`].
pub struct Events {
    native: mio::Events,
    merged: Vec<Event>,
}

impl Poller {
    /// An empty set.
    pub fn new() -> Result<Poller> {
        let poll = mio::Poll::new().map_err(errno)?;
        Ok(Poller(RefCell::new(State { poll, watched: HashMap::new(), reported: Vec::new() })))
    }

    /// Starts to watch a descriptor.
    pub fn add(&self, source: &Pollable<impl AsFd>, token: u64, wanted: EventFlags) -> Result<()> {
        let mut state = self.0.borrow_mut();
        let fd = source.as_fd().as_raw_fd();
        let registry = state.poll.registry();
        registry
            .register(&mut SourceFd(&fd), Token(fd as usize), interest(wanted))
            .map_err(errno)?;
        let is_open = Arc::downgrade(&source.is_open);
        state.watched.insert(fd, Watched { is_open, token, wanted, place: None });
        Ok(())
    }

    /// Changes the token and the flags of a watched descriptor.
    pub fn modify(
        &self,
        source: &Pollable<impl AsFd>,
        token: u64,
        wanted: EventFlags,
    ) -> Result<()> {
        let State { poll, watched, .. } = &mut *self.0.borrow_mut();
        let fd = source.as_fd().as_raw_fd();
        let entry = open_entry(watched, fd).ok_or(Errno::NOENT)?;
        entry.token = token;
        entry.wanted = wanted;
        rearm(poll, fd, wanted)
    }

    /// Stops watching a descriptor that stays open.
    pub fn delete(&self, source: &Pollable<impl AsFd>) -> Result<()> {
        let mut state = self.0.borrow_mut();
        let fd = source.as_fd().as_raw_fd();
        state.watched.remove(&fd).ok_or(Errno::NOENT)?;
        state.poll.registry().deregister(&mut SourceFd(&fd)).map_err(errno)
    }

    /// Waits until a descriptor is ready, at most for `timeout`, and replaces `events`. It may
    /// return early without any.
    pub fn wait(&self, events: &mut Events, timeout: Duration) -> Result<()> {
        let State { poll, watched, reported } = &mut *self.0.borrow_mut();
        events.merged.clear();
        for fd in reported.drain(..) {
            let Some(entry) = open_entry(watched, fd) else { continue };
            entry.place = None;
            if !entry.wanted.contains(EventFlags::EDGE) {
                rearm(poll, fd, entry.wanted)?;
            }
        }
        poll.poll(&mut events.native, Some(timeout)).map_err(errno)?;
        for native in &events.native {
            let fd = native.token().0 as RawFd;
            let Some(entry) = open_entry(watched, fd) else { continue };
            let flags = conditions(native) & (entry.wanted | EventFlags::HUP | EventFlags::ERR);
            match entry.place {
                Some(place) => events.merged[place].flags |= flags,
                None if flags.is_empty() => {}
                None => {
                    entry.place = Some(events.merged.len());
                    events.merged.push(Event { token: entry.token, flags });
                    reported.push(fd);
                }
            }
        }
        Ok(())
    }
}

fn open_entry(watched: &mut HashMap<RawFd, Watched>, fd: RawFd) -> Option<&mut Watched> {
    watched.get_mut(&fd).filter(|entry| entry.is_open.strong_count() > 0)
}

fn rearm(poll: &mio::Poll, fd: RawFd, wanted: EventFlags) -> Result<()> {
    let token = Token(fd as usize);
    poll.registry().reregister(&mut SourceFd(&fd), token, interest(wanted)).map_err(errno)
}

/// Input is always watched, because that is where kqueue reports the end of a connection.
fn interest(wanted: EventFlags) -> Interest {
    if wanted.contains(EventFlags::OUT) {
        Interest::READABLE | Interest::WRITABLE
    } else {
        Interest::READABLE
    }
}

fn conditions(event: &mio::event::Event) -> EventFlags {
    let mut flags = EventFlags::empty();
    flags.set(EventFlags::IN, event.is_readable());
    flags.set(EventFlags::OUT, event.is_writable());
    flags.set(EventFlags::RDHUP, event.is_read_closed());
    flags.set(EventFlags::HUP, event.is_write_closed());
    flags.set(EventFlags::ERR, event.is_error());
    flags
}

fn errno(error: std::io::Error) -> Errno {
    Errno::from_io_error(&error).unwrap_or(Errno::INVAL)
}

impl Events {
    /// Room for this many events. Further ones are left for the next wait.
    pub fn with_capacity(capacity: usize) -> Events {
        let native = mio::Events::with_capacity(capacity);
        Events { native, merged: Vec::with_capacity(capacity) }
    }

    /// The events of the last wait, one for each descriptor.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Event> {
        self.merged.iter().copied()
    }

    /// Moves the first `count` events to the end.
    pub fn rotate_left(&mut self, count: usize) {
        self.merged.rotate_left(count);
    }
}
