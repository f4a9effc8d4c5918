//! How other threads reach an I/O thread.

use super::wake::WakeFlag;
use crate::io::Conn;
use crate::io::DrainStage;
use crate::net::accept::{Accepted, Listener, Transport};
use parking_lot::Mutex;
use rustix::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::DelayedReply;
use tessera_platform::poll::{Pollable, Waker};
use tessera_resp::Value;
use tessera_slot::Millis;

/// The messages to an I/O thread.
pub(crate) enum Message {
    /// Serve this connection.
    Accept(Accepted),
    /// Serve this connection of another thread.
    Adopt(Box<Conn>),
    /// Disconnect the clients whose `killed` flag is set.
    Disconnect,
    /// Answer a client that waits for another thread.
    Complete {
        /// The client's id.
        client: u64,
        /// Its reply.
        reply: Value,
    },
    /// Answer a client that waits in a blocking command.
    DelayedReply {
        /// The client's id.
        client: u64,
        /// Its reply.
        reply: DelayedReply,
    },
    /// Answer a client that waits for replicas: its wait was cut.
    EndWait {
        /// The client's id.
        client: u64,
    },
    /// Listen on these sockets instead of those that clients reach in the same way.
    Listen(Transport, Vec<Listener>),
    /// Enter this stage of a shutdown, and drop the token when it is finished.
    Drain(DrainStage, Arc<()>),
    /// Stop serving.
    Quit,
}

/// An I/O thread's mailbox. Besides the messages it carries plain wake-ups: look at the log, at the
/// waiting clients.
pub(crate) struct Mailbox {
    /// Bounded by the number of connections and of administrators' commands.
    messages: Mutex<Vec<Message>>,
    /// A busy writer pays for one system call only.
    woken: WakeFlag,
    waker: Waker,
    /// The load of its thread (`spread.rs`).
    pub(crate) load: AtomicU64,
    /// When its thread's iteration began, by the monotonic clock; the maximum between iterations.
    pub(crate) busy_since: AtomicU64,
}

impl Mailbox {
    pub(crate) fn new() -> std::io::Result<Mailbox> {
        Ok(Mailbox {
            messages: Mutex::default(),
            woken: WakeFlag::default(),
            waker: Waker::new()?,
            load: AtomicU64::new(0),
            busy_since: AtomicU64::new(u64::MAX),
        })
    }

    /// How long its thread has not looked at its sockets, in milliseconds.
    pub(crate) fn busy_for(&self, now: Millis) -> u64 {
        now.0.saturating_sub(self.busy_since.load(Relaxed))
    }

    /// Leaves a message and wakes the thread.
    pub(crate) fn send(&self, message: Message) {
        self.messages.lock().push(message);
        self.wake();
    }

    /// Has the thread run an iteration.
    pub(crate) fn wake(&self) {
        if self.woken.raise() {
            self.waker.wake();
        }
    }

    /// The messages so far. Called by the owner when the descriptor is readable.
    pub(crate) fn take(&self) -> Vec<Message> {
        self.waker.reset();
        self.woken.lower();
        std::mem::take(&mut *self.messages.lock())
    }

    pub(crate) fn descriptor(&self) -> &Pollable<OwnedFd> {
        self.waker.descriptor()
    }
}
