//! Work that is postponed because its slots stayed locked for longer than a thread waits.
//!
//! A client that is gone leaves the queues of the keys it waited for; one that was answered leaves
//! those of its other keys; a key that was fed serves those who wait for it. If the slot cannot be
//! had, that must neither be forgotten nor hold the thread. It is noted here, and tried again by an
//! I/O thread in its next iterations, until it is done.
//!
//! Not here: commands. Their clients are parked ([`crate::Park::Locked`]), and they run again.

use crate::observe::slot_use;
use crate::wait::blocking::{ReadyKey, Unserved, Waiter};
use crate::{Engine, Iteration};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_slot::{Millis, Slot, SlotSet, SlotState};
use tessera_store::WaitBudget;

/// One piece of deferred cleanup.
pub(crate) enum Cleanup {
    /// A waiter that was answered, or is gone, leaves the queues of its keys.
    Leave(Arc<Waiter>),
    /// Somebody does not watch a key any more.
    Unwatch(ReadyKey),
    /// A key serves those who wait for it.
    Serve(Unserved),
    /// A key has vanished or come without a command.
    News(usize, Vec<u8>),
    /// Clients that wait for keys are sent away, if these belong to another node now.
    Redirect,
    /// Slots get the states that are wanted of them.
    States,
    /// Clients forget the keys that they have read in these slots.
    Invalidate(Box<SlotSet>),
}

/// All deferred cleanup. The mutex is a leaf.
#[derive(Default)]
pub struct CleanupQueue {
    /// How many there are, as good as zero or not.
    count: AtomicUsize,
    list: Mutex<Vec<Cleanup>>,
}

impl CleanupQueue {
    /// Whether something is left to do: [`Engine::run_cleanup`] is to be called soon, and again.
    #[inline]
    pub fn is_pending(&self) -> bool {
        self.count.load(Relaxed) != 0
    }
}

impl Engine {
    /// Leaves something to do for an I/O thread.
    #[cold]
    pub(crate) fn defer_cleanup(&self, cleanup: Cleanup) {
        let mut list = self.waits.cleanups.list.lock();
        list.push(cleanup);
        let before = self.waits.cleanups.count.swap(list.len(), Relaxed);
        drop(list);
        if before == 0 {
            self.host().wake_for_cleanup();
        }
    }

    /// Changes what this node may do with the keys of some slots, at once or as soon as they are
    /// free: nobody finds one in its old state once this has returned.
    pub fn set_states(&self, slots: impl Iterator<Item = (Slot, SlotState)>) {
        let slots: Vec<(Slot, SlotState)> = slots.collect();
        let is_settled = |state| matches!(state, SlotState::Served | SlotState::Remote { .. });
        let settled: SlotSet = slots.iter().filter(|it| is_settled(it.1)).map(|it| it.0).collect();
        // Before, for slots that come; and after, for those that go.
        let end_intents =
            || self.with_transactions(|it| it.note_slots(|slot| settled.contains(slot)));
        end_intents();
        let mut is_left = false;
        for (slot, state) in slots {
            if is_settled(state) {
                slot_use::reset_slot_usage(self, slot);
            }
            is_left |= !self.keyspace.set_state_soon(slot, state);
        }
        end_intents();
        if is_left {
            self.defer_cleanup(Cleanup::States);
        }
    }

    /// Invalidates the tracked keys of some slots, at once or as soon as they are free. The thread
    /// of the bus must not wait for a long command.
    pub fn invalidate_slots(&self, thread: usize, slots: &SlotSet) {
        let busy = self.try_invalidate_slots(thread, slots);
        if !busy.is_empty() {
            self.defer_cleanup(Cleanup::Invalidate(Box::new(busy)));
        }
    }

    /// Tries what is left to do. `thread` is the number of the calling thread, which is not under
    /// the global lock.
    #[cold]
    pub fn run_cleanup(&self, thread: usize, now: Millis) {
        let cleanups = std::mem::take(&mut *self.waits.cleanups.list.lock());
        let (config, wait_budget) = (self.config(), WaitBudget::none());
        let (hashes, slots) = (&mut Vec::new(), &mut Vec::new());
        let iteration = Iteration::apart(thread, now, &config, &wait_budget, hashes, slots);
        for cleanup in cleanups {
            let mut global = self.keyspace.enter(thread);
            match cleanup {
                Cleanup::Leave(waiter) => self.leave(&mut global, &waiter),
                Cleanup::Unwatch(key) => self.unwatch(&mut global, key),
                Cleanup::Serve(left) => self.serve_left(&mut global, &iteration, left),
                Cleanup::News(db, key) => {
                    self.serve_news(&mut global, thread, now, vec![(db, key)])
                }
                Cleanup::Redirect => {
                    drop(global);
                    self.redirect_blocked(thread);
                }
                Cleanup::States if !self.keyspace.settle_states() => {
                    self.defer_cleanup(Cleanup::States)
                }
                Cleanup::States => {}
                Cleanup::Invalidate(slots) => {
                    drop(global);
                    self.invalidate_slots(thread, &slots);
                }
            }
        }
        // Cleanup tasks that could not be done have been queued again meanwhile.
        let list = self.waits.cleanups.list.lock();
        self.waits.cleanups.count.store(list.len(), Relaxed);
    }
}
