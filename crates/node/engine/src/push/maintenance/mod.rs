//! CLIENT MAINT_NOTIFICATIONS: clients are told of moves of slots and of planned failovers.
//!
//! The host reports what happens, and `notices.rs` decides what is due. The pushes go to the
//! listeners' threads as messages of publishers do. Only redirections depend on any of this.
//!
//! redis-py and node-redis ask by default, so a listener is an ordinary client. It keeps the output
//! limit of one, and may still move to another thread.

mod notices;
#[cfg(test)]
mod tests;

use crate::push::pubsub::{Kind, Subscribers};
use crate::{Engine, Session};
use notices::{Notice, Notices};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tessera_cluster::{ClientWay, RoutingView};
use tessera_log::ReplId;
use tessera_slot::{Millis, SlotRange, SlotSet, SlotState};

pub use notices::Departure;

/// The milliseconds for which listeners get no MOVED from a node that has lost its last slots.
///
/// On SMIGRATED, node-redis connects to the new owner and then moves its queued commands there. On
/// MOVED it reloads the map and drops the old owner with its queue. If the reload ends first, as it
/// does when the new owner is farther away, those commands fail.
const REDIRECT_DELAY: u64 = 100;

/// The listeners, and what they have been told.
pub(crate) struct Maintenance {
    /// Only the threads' queues are locked under it.
    state: Mutex<State>,
    /// When they were told that this node's last slots have left, Unix ms.
    emptied_at: AtomicU64,
}

struct State {
    notices: Notices,
    /// By the way in which they are connected, which decides the addresses that they get.
    listeners: Vec<(ClientWay, Subscribers)>,
}

impl Maintenance {
    pub(crate) fn new(run_id: ReplId) -> Maintenance {
        let seed = xxhash_rust::xxh3::xxh3_64(run_id.as_bytes());
        let state = Mutex::new(State { notices: Notices::new(seed), listeners: Vec::new() });
        Maintenance { state, emptied_at: AtomicU64::new(0) }
    }
}

impl State {
    fn listeners_like(&mut self, session: &Session) -> &mut Subscribers {
        let way = session.info.socket.way();
        let at = self.listeners.iter().position(|(of, _)| *of == way).unwrap_or_else(|| {
            self.listeners.push((way, Subscribers::default()));
            self.listeners.len() - 1
        });
        &mut self.listeners[at].1
    }
}

impl Engine {
    /// Slots are about to leave this node; only its own count. Outside a cluster its role as the
    /// primary is about to leave.
    pub fn announce_departure(&self, departure: Departure, slots: &SlotSet) {
        self.announce(|notices| notices.begin(departure, slots));
    }

    /// A departure is over, with success or without.
    pub fn announce_end(&self, departure: Departure) {
        self.announce(|notices| notices.end(departure));
    }

    /// Slots have new states.
    pub fn announce_states(&self, changes: &[(SlotRange, SlotState)]) {
        self.announce(|notices| notices.note_states(changes));
    }

    /// Commands are about to be routed by this view. `now` is Unix ms.
    pub fn announce_view(&self, view: &RoutingView, now: Millis) {
        let (me, owners) = (view.myself().id, notices::owners_of(view));
        let is_empty = !owners.contains_key(&me);
        self.announce(|notices| {
            let due = notices.note_owners(me, owners);
            let leaves = |it: &Notice| matches!(it, Notice::Migrated(_, it) if it.from.id == me);
            if is_empty && due.iter().any(leaves) {
                self.push.maintenance.emptied_at.store(now.0, SeqCst);
            }
            due
        });
    }

    /// Whether the client's MOVED must wait for [`REDIRECT_DELAY`].
    pub(crate) fn delays_redirect(&self, session: &Session, now: Millis) -> bool {
        // The client's thread may have read the clock earlier, and the clock may be set back.
        session.hears_maintenance
            && now.0.abs_diff(self.push.maintenance.emptied_at.load(SeqCst)) < REDIRECT_DELAY
    }

    fn announce(&self, change: impl FnOnce(&mut Notices) -> Vec<Notice>) {
        let mut wake = Vec::new();
        let mut state = self.push.maintenance.state.lock();
        for notice in change(&mut state.notices) {
            for (way, listeners) in &state.listeners {
                let push = notice.encode(*way);
                for (thread, clients) in listeners.iter() {
                    if self.push.pubsub.queue(thread).push_raw(Kind::Maintenance, clients, &push) {
                        wake.push(thread);
                    }
                }
            }
        }
        drop(state);
        wake.into_iter().for_each(|thread| self.host().wake(thread));
    }

    /// Whether any client has asked for maintenance notifications.
    pub fn has_maintenance_listeners(&self) -> bool {
        self.push.maintenance.state.lock().listeners.iter().any(|(_, clients)| !clients.is_empty())
    }

    /// The client gets maintenance notifications from now on.
    pub fn begin_maintenance_notices(&self, session: &mut Session) {
        if !std::mem::replace(&mut session.hears_maintenance, true) {
            self.attach_listener(session);
        }
    }

    /// The client gets no more of them.
    pub fn end_maintenance_notices(&self, session: &mut Session) {
        if std::mem::take(&mut session.hears_maintenance) {
            let mut state = self.push.maintenance.state.lock();
            state.listeners_like(session).remove(session.info.thread(), session.info.id);
        }
    }

    /// Lists a client at its present thread, if it has asked. It gets the start that is open.
    pub fn attach_listener(&self, session: &Session) {
        if !session.hears_maintenance {
            return;
        }
        let (info, thread) = (&session.info, session.info.thread());
        let mut state = self.push.maintenance.state.lock();
        state.listeners_like(session).add(thread, info.subscriber());
        let Some(start) = state.notices.open() else { return };
        let (to, push) = (Arc::new(vec![info.subscriber()]), start.encode(info.socket.way()));
        let must_wake = self.push.pubsub.queue(thread).push_raw(Kind::Maintenance, &to, &push);
        drop(state);
        if must_wake {
            self.host().wake(thread);
        }
    }

    /// Takes a client that is about to change its thread off the list. False: it must stay, since
    /// it could miss the end of a start.
    pub fn detach_listener(&self, session: &Session) -> bool {
        if !session.hears_maintenance {
            return true;
        }
        let (mut state, thread) = (self.push.maintenance.state.lock(), session.info.thread());
        let is_quiet = state.notices.open().is_none() && !self.push.pubsub.queue(thread).has_mail();
        if is_quiet {
            state.listeners_like(session).remove(thread, session.info.id);
        }
        is_quiet
    }
}
