//! The listeners of an I/O thread.

use super::thread::{IoThread, LISTENER};
use crate::net::accept::{Listener, Transport, accept};
use crate::server::mailbox::Message;
use crate::system::logging::Limit;
use tessera_engine::Mode;
use tessera_platform::poll::EventFlags;
use tessera_slot::Millis;

/// Connections accepted in one iteration from one listener.
const ACCEPTS: usize = 64;
/// How long nothing is accepted after that has failed, milliseconds.
const ACCEPT_REST: u64 = 100;
/// How often a thread checks whether logins are still held, in milliseconds.
const HOLD_CHECK: u64 = 5;
/// A failure is logged again after this long, in milliseconds.
const ACCEPT_RELOG: u64 = 10_000;

/// Where connections come from.
pub(super) struct Accepting {
    pub(super) listeners: Vec<Listener>,
    /// The thread that gets the next one.
    pub(super) next_thread: usize,
    /// When connections are accepted again, which lately could not be.
    pub(super) resume_at: Option<Millis>,
}

impl IoThread {
    /// Listens on these sockets instead of those of this transport.
    pub(super) fn listen(
        &mut self,
        replaced: Transport,
        mut listeners: Vec<Listener>,
    ) -> std::io::Result<()> {
        let stays = |listener: &Listener| listener.transport() != replaced;
        for kept in self.accepting.listeners.drain(..).filter(stays) {
            self.poller.delete(kept.descriptor())?;
            listeners.push(kept);
        }
        for (at, listener) in listeners.iter().enumerate() {
            let token = LISTENER + at as u64;
            self.poller.add(listener.descriptor(), token, EventFlags::IN)?;
        }
        self.accepting.listeners = listeners;
        self.accepting.resume_at = None;
        Ok(())
    }

    /// Has the poller tell of connections that arrive, or not.
    pub(super) fn watch_listeners(&self, flags: EventFlags) {
        for (at, listener) in self.accepting.listeners.iter().enumerate() {
            let token = LISTENER + at as u64;
            if let Err(error) = self.poller.modify(listener.descriptor(), token, flags) {
                tracing::warn!("A socket cannot be watched: {error}");
            }
        }
    }

    /// There is no descriptor, or no memory, for one more connection. It stays in the system's
    /// queue; asking for it all the time would take all of this thread's.
    fn rest_from_accepting(&mut self, why: rustix::io::Errno) {
        self.watch_listeners(EventFlags::empty());
        self.accepting.resume_at = Some(self.clock.steady.plus(ACCEPT_REST));
        // It fails again and again until there are descriptors.
        static COMPLAINTS: Limit = Limit::new(1, ACCEPT_RELOG);
        if let Some(left_out) = COMPLAINTS.admit(self.clock.steady) {
            tracing::warn!("Accepting client connection: accept: {why}{left_out}");
        }
    }

    /// Accepts connections, and gives them to the threads in turn.
    pub(super) fn on_accept(&mut self, at: usize) {
        // Accepting can log a client in, so new clients wait in the system's queue.
        if self.server.engine.mode().intersects(Mode::HOLDS_LOGINS) {
            self.watch_listeners(EventFlags::empty());
            self.accepting.resume_at = Some(self.clock.steady.plus(HOLD_CHECK));
            return;
        }
        let mut accepted = Vec::new();
        // A message of this very iteration may have left fewer of them.
        let Some(listener) = self.accepting.listeners.get(at) else { return };
        let config = &self.settings.config;
        let take_place = || match self.is_admin() {
            // At the limit, a new administrator displaces an earlier one.
            true => self.server.admin_places.take(usize::MAX),
            false => self.take_place(),
        };
        let keep = |new| accepted.push(new);
        let failed = accept(listener, &self.server, config, take_place, ACCEPTS, keep).err();
        for new in accepted {
            if self.is_admin() {
                self.serve_admin(new);
                continue;
            }
            let thread = self.accepting.next_thread % self.server.io_threads;
            self.accepting.next_thread += 1;
            if thread == self.index {
                self.serve(new);
            } else {
                self.server.mailboxes[thread].send(Message::Accept(new));
            }
        }
        if let Some(why) = failed {
            self.rest_from_accepting(why);
        }
    }
}
