//! How waiting ends without being served.
//!
//! A blocked call counts in INFO commandstats when it ends, as in Valkey 9.1. The call of a client
//! that leaves meanwhile does not count.

use super::{DelayedReply, Waiter};
use crate::push::tracking;
use crate::stats::bump;
use crate::wait::cleanup::Cleanup;
use crate::{ClientInfo, Engine, Session, ThreadStats};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_peer::wire::Note;
use tessera_resp::Reply;
use tessera_slot::SlotState;
use tessera_store::SharedGuard;
use tessera_table::{Fail, Flags};

/// The reply to a client that is not served.
pub enum Ending {
    /// As if the time were up.
    TimedOut,
    /// An error. The call counts as run and as rejected.
    Failed(Fail),
    /// The same, and the connection is closed.
    Closed(Fail),
    /// The user has lost the right to this call. It counts as rejected only.
    Denied(Fail),
}

impl Waiter {
    /// Counts the call that has waited as run, and as failed if its reply is an error.
    pub(super) fn count_call(&self, stats: &ThreadStats, reply: &Reply) {
        let Some(index) = self.entry() else { return };
        let counters = &stats.by_command[index as usize];
        bump(&counters.calls, 1);
        bump(&counters.failed, u64::from(reply.buf.starts_with(b"-")));
    }

    /// Whether a replica may serve it: the client has said READONLY, and its command only reads.
    fn suits_replica(&self) -> bool {
        let writes = |index| tessera_table::index::entry(index).flags.contains(Flags::WRITE);
        self.readonly && !self.entry().is_none_or(writes)
    }

    /// The index of the command that waits. It is the client's last one.
    pub(crate) fn entry(&self) -> Option<u32> {
        self.info.activity.last_command.load(Relaxed).checked_sub(1).map(|index| index as u32)
    }
}

impl Engine {
    /// Takes the right to answer a waiter. It still has to leave its queues. `stats`: of the
    /// calling thread.
    pub fn end_waiting(
        &self,
        stats: &ThreadStats,
        waiter: &Waiter,
        ending: Ending,
    ) -> Option<DelayedReply> {
        let operation = waiter.operation.lock().take()?;
        self.waits.blocking.forget(waiter);
        let mut reply = Reply::new(waiter.protocol);
        let close = matches!(ending, Ending::Closed(_));
        match &ending {
            // Its coordinator looks for the keys again.
            _ if let Some(signal) = &waiter.signal => self.send_note(signal.address, Note::Wake),
            Ending::TimedOut => {
                operation.timed_out(&mut reply);
                waiter.count_call(stats, &reply);
            }
            Ending::Failed(fail) | Ending::Closed(fail) | Ending::Denied(fail) => {
                self.fail_waiter(stats, fail, &mut reply);
                if let Some(index) = waiter.entry() {
                    let counters = &stats.by_command[index as usize];
                    bump(&counters.calls, u64::from(!matches!(ending, Ending::Denied(_))));
                    bump(&counters.rejected, 1);
                }
            }
        }
        // A timeout tells that the keys were empty.
        let depends = self.message_dependence().filter(|_| matches!(ending, Ending::TimedOut));
        let offset = self.log.offset();
        Some(DelayedReply { bytes: reply.buf, offset, depends, has_popped: false, close })
    }

    /// Gives a waiter an error reply, and counts the error's code.
    pub(super) fn fail_waiter(&self, stats: &ThreadStats, fail: &Fail, reply: &mut Reply) {
        let text = fail.to_string();
        self.stats.note_error(stats, text.as_bytes());
        reply.error(text);
    }

    /// A client's time is up: gives its reply. `None`: it is being served just now, and will get
    /// that answer. `thread` is the number of the calling thread, which is not under the global
    /// lock.
    pub fn time_out(&self, thread: usize, client: &ClientInfo) -> Option<DelayedReply> {
        let waiter = client.wait.waiter.lock().clone()?;
        let reply = self.end_waiting(self.stats.thread(thread), &waiter, Ending::TimedOut)?;
        self.leave(&mut self.keyspace.enter(thread), &waiter);
        Some(reply)
    }

    /// Forgets what a client that is gone waited for and watched. `thread` is the number of the
    /// calling thread, which is not under the global lock.
    pub fn forget(&self, thread: usize, session: &mut Session) {
        let waiter = session.info.wait.waiter.lock().clone();
        if let Some(waiter) = waiter
            && waiter.operation.lock().take().is_some()
        {
            self.waits.blocking.forget(&waiter);
            self.leave(&mut self.keyspace.enter(thread), &waiter);
        }
        session.set_transaction(None);
        self.forget_link(thread, session);
        self.push.pubsub.unsubscribe_all(session);
        self.lose_source(session);
        tracking::untrack(self, session);
        self.end_monitoring(session);
        self.end_maintenance_notices(session);
        if !session.watched.is_empty() {
            self.unwatch_all(&mut self.keyspace.enter(thread), session);
        }
    }

    /// Ends the waiting, since this node has become a replica, which cannot serve what changes
    /// keys. READONLY readers in a cluster stay: [`Engine::redirect_blocked`] decides about them.
    pub fn unblock_all(&self, thread: usize) {
        let text = "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";
        let is_cluster = self.host().routing().is_some();
        self.end_where(thread, |_, waiter| {
            let stays = is_cluster && waiter.suits_replica();
            (!stays).then(|| Ending::Closed(Fail::text(text)))
        });
    }

    /// Sends clients away that wait for keys of slots which this node does not serve any more. To
    /// be called after slots, or the state of the cluster, have changed.
    pub fn redirect_blocked(&self, thread: usize) {
        let Some(routing) = self.host().routing() else { return };
        let is_down = self.mode().intersects(crate::Mode::CLUSTER_DOWN);
        let is_left = Cell::new(false);
        self.end_where(thread, |global, waiter| {
            if is_down {
                return Some(Ending::Failed(Fail::text("CLUSTERDOWN The cluster is down")));
            }
            // Only the keys of a proxy port's client can be in several slots.
            let slots = || waiter.keys.iter().map(|key| key.hash.slot());
            let slot = slots().find(|&slot| !routing.is_mine(slot)).or(slots().next())?;
            let Some(guard) = global.try_lock(slot) else {
                is_left.set(true);
                return None;
            };
            let SlotState::Remote { .. } = guard.state() else { return None };
            // The routing view follows the slot's state. Until then it would name this very node.
            if routing.is_mine(slot) || waiter.suits_replica() && routing.is_replicated_here(slot) {
                return None;
            }
            let unserved = "CLUSTERDOWN Hash slot not served";
            Some(Ending::Failed(Fail::text(
                routing
                    .moved(slot, waiter.info.socket.way())
                    .unwrap_or_else(|| unserved.to_owned()),
            )))
        });
        if is_left.get() {
            self.defer_cleanup(Cleanup::Redirect);
        }
    }

    /// Ends the waiting of those for whom an ending is chosen.
    pub(crate) fn end_where(
        &self,
        thread: usize,
        choose: impl Fn(&mut SharedGuard<'_>, &Waiter) -> Option<Ending>,
    ) {
        if !self.waits.blocking.has_clients() {
            return;
        }
        let all: Vec<Arc<Waiter>> = self.waits.blocking.all();
        for waiter in all {
            let mut global = self.keyspace.enter(thread);
            let Some(ending) = choose(&mut global, &waiter) else { continue };
            if let Some(reply) = self.end_waiting(self.stats.thread(thread), &waiter, ending) {
                self.leave(&mut global, &waiter);
                self.host().send_reply(&waiter.info, reply);
            }
        }
    }
}
