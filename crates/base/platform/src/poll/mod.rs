//! Waiting for many descriptors at once.
//!
//! The interface is that of epoll(7). Events are level-triggered unless [`EventFlags::EDGE`] is
//! set, and a descriptor leaves its [`Poller`] when it is closed.

#[cfg(not(portable))]
mod epoll;
#[cfg(portable)]
mod portable;
#[cfg(test)]
mod tests;
mod waker;

#[cfg(not(portable))]
pub use epoll::{API, Events, Poller};
#[cfg(portable)]
pub use portable::{API, Events, Poller};
pub use waker::Waker;

use std::ops::{Deref, DerefMut};
use std::os::fd::{AsFd, BorrowedFd};

bitflags::bitflags! {
    /// The conditions to wait for, or those that hold. The bits are those of epoll.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct EventFlags: u32 {
        /// A read would not block.
        const IN = 0x1;
        /// A write would not block.
        const OUT = 0x4;
        /// The connection has failed. This is always reported.
        const ERR = 0x8;
        /// The connection is closed in both directions. epoll always reports this, and kqueue only
        /// while `OUT` is wanted. Otherwise the next read finds the end.
        const HUP = 0x10;
        /// The peer sends no more, although its last bytes may be unread.
        const RDHUP = 0x2000;
        /// A condition is reported when it arises, and not for as long as it holds.
        const EDGE = 1 << 31;
    }
}

/// A descriptor that is ready.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Event {
    /// The token that it was added or last modified with.
    pub token: u64,
    /// The conditions that hold.
    pub flags: EventFlags,
}

/// A descriptor that a [`Poller`] can watch.
#[derive(Debug)]
pub struct Pollable<T> {
    /// Tells the poller that the descriptor is still open, so that its number still stands for it.
    #[cfg(portable)]
    is_open: std::sync::Arc<()>,
    inner: T,
}

impl<T: AsFd> Pollable<T> {
    /// Wraps the owner of a descriptor, which must not be replaced while it is watched.
    pub fn new(inner: T) -> Pollable<T> {
        Pollable {
            #[cfg(portable)]
            is_open: std::sync::Arc::default(),
            inner,
        }
    }
}

impl<T> Deref for Pollable<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for Pollable<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

impl<T: AsFd> AsFd for Pollable<T> {
    #[inline]
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inner.as_fd()
    }
}
