//! Other threads: those of clients, and those that work in the background.

use crate::{ClientInfo, Deferred};
use std::sync::Arc;
use tessera_store::Flushed;

/// Other threads: those of clients, and those that work in the background.
pub trait ThreadHost {
    /// Has the thread of this client, whose `killed` flag is set, disconnect it.
    fn disconnect(&self, client: &ClientInfo);
    /// There are messages for clients of this thread ([`Push::pubsub`](crate::Push::pubsub)).
    /// Called with slots locked.
    fn wake(&self, thread: usize);
    /// Something was left to do: an I/O thread is to call [`crate::Engine::run_cleanup`] soon.
    fn wake_for_cleanup(&self);
    /// A pause has ended: the threads are to look at their clients that wait.
    fn wake_waiting(&self);
    /// Passes the reply on to a client that waits in a blocking command. Called with slots locked:
    /// it only leaves a message for the client's thread.
    fn send_reply(&self, client: &ClientInfo, reply: crate::DelayedReply);
    /// Has the thread of a client that waits for replicas answer it: its wait was cut
    /// ([`ClientWait::cut_ack_wait`](crate::ClientWait::cut_ack_wait)).
    fn end_wait(&self, client: &ClientInfo);
    /// Takes away what is to be carried out when nothing is locked. The client gets the reply of
    /// [`carry_out`](crate::carry_out) as from [`Host::send_reply`]. Called with
    /// locks held, so it only leaves a message for another thread. A host without such a thread
    /// gives it back, and the caller carries it out itself.
    fn defer(&self, client: &Arc<ClientInfo>, deferred: Deferred) -> Option<Deferred>;
    /// Has all other threads give memory back to the system that they have freed.
    fn purge_memory(&self);
    /// Frees flushed tables in the background.
    fn free_later(&self, flushed: Flushed);
}
