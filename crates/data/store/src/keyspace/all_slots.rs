//! The locks of a command, transaction or script that may use any key.

use super::{ExclusiveGuard, Hold, Keyspace, SharedGuard};
use crate::held::Held;
use crate::many_slots::ManySlots;
use crate::slot::SlotGuard;
use crate::wait_budget::{Busy, GLOBAL_WAIT, LONG_GLOBAL_WAIT, LONGEST_GLOBAL_WAIT};
use tessera_slot::Slot;

/// The exclusive global lock, whose slots are locked as they are asked for: as good as all of them.
pub struct AllSlots<'w, 'k> {
    /// In ascending order. Before the global lock, so that they are let go first.
    open: Vec<SlotGuard<'w>>,
    global: ExclusiveGuard<'k>,
}

impl<'w, 'k: 'w> AllSlots<'w, 'k> {
    /// No slot is locked yet.
    pub fn new(global: ExclusiveGuard<'k>) -> AllSlots<'w, 'k> {
        AllSlots { open: Vec::new(), global }
    }

    /// These slots were locked before [`Keyspace::upgrade`].
    pub fn holding(global: ExclusiveGuard<'k>, slots: ManySlots<'w>) -> AllSlots<'w, 'k> {
        AllSlots { open: slots.into_sorted(), global }
    }

    /// The guard of a slot. It stays locked until the global lock is asked for.
    pub fn get(&mut self, slot: Slot) -> &mut SlotGuard<'w> {
        let at = match self.open.binary_search_by_key(&slot, |guard| guard.slot()) {
            Ok(at) => at,
            Err(at) => {
                // No other thread is under the global lock, so the order in which slots are locked
                // does not matter.
                self.open.insert(at, SlotGuard::new(self.global.0.keyspace, slot));
                at
            }
        };
        &mut self.open[at]
    }

    /// The guard of a slot that was asked for before, to be shared among readers.
    ///
    /// # Panics
    /// If it was not.
    pub fn peek(&self, slot: Slot) -> &SlotGuard<'w> {
        let at = self.open.binary_search_by_key(&slot, |guard| guard.slot());
        &self.open[at.expect("the slot was asked for before")]
    }

    /// The global lock itself; no slot is locked.
    pub fn global(&mut self) -> &mut ExclusiveGuard<'k> {
        self.open.clear();
        &mut self.global
    }

    /// Lets other threads in again, but to no slot: whoever holds all slots for long must not keep
    /// others from what needs none. `thread` chooses the shard of the lock, as for
    /// [`Keyspace::enter`].
    pub fn let_others_in(&mut self, thread: usize) {
        if matches!(self.global.0.hold, Hold::Shard(_)) {
            return;
        }
        let keyspace = self.global.0.keyspace;
        // No other thread is under the global lock, so all slots are free but for those that are
        // open.
        let mut open = std::mem::take(&mut self.open).into_iter().peekable();
        let all = Slot::all().map(|slot| {
            open.next_if(|guard| guard.slot() == slot)
                .unwrap_or_else(|| SlotGuard::new(keyspace, slot))
        });
        self.open = all.collect();
        let hold = std::mem::replace(&mut self.global.0.hold, Hold::Alone(Vec::new()));
        self.global.0.hold = hold.shared(thread);
    }

    /// Takes the exclusive global lock again, without letting go of a slot before that.
    ///
    /// # Errors
    /// If a batch of another thread does not come to its end.
    pub fn be_alone_again(&mut self, thread: usize) -> Result<(), Busy> {
        if matches!(self.global.0.hold, Hold::Shard(_)) {
            self.global = self.global.0.keyspace.upgrade(thread)?;
        }
        Ok(())
    }

    /// Gives the global lock back.
    pub fn into_shared(self) -> ExclusiveGuard<'k> {
        self.global
    }
}

impl Keyspace {
    /// As [`Keyspace::enter`], for a thread that then waits for slots without a limit. It stays
    /// outside while another has [all of them](AllSlots::let_others_in), since that one could not
    /// [be alone again](AllSlots::be_alone_again) otherwise.
    pub fn enter_to_wait(&self, thread: usize) -> SharedGuard<'_> {
        loop {
            let global = self.enter(thread);
            if Slot::all().any(|slot| global.try_lock(slot).is_some()) {
                return global;
            }
            drop(global);
            drop(self.cell(Slot::MIN).try_lock_for(LONGEST_GLOBAL_WAIT));
        }
    }

    /// The exclusive global lock, for a thread that is under the global lock already and keeps its
    /// slots.
    ///
    /// # Errors
    /// If a batch of another thread does not come to its end, or if this thread is in the middle of
    /// another command ([`Keyspace::interrupt`]).
    pub fn upgrade(&self, thread: usize) -> Result<ExclusiveGuard<'_>, Busy> {
        if self.is_interrupted(thread) {
            return Err(Busy::GLOBAL);
        }
        let _turnstile = self.turnstile.try_lock_for(GLOBAL_WAIT).ok_or(Busy::GLOBAL)?;
        let own = thread % self.global.len();
        let others = self.global.iter().enumerate().filter(|&(index, _)| index != own);
        let others: Option<Vec<_>> =
            others.map(|(_, shard)| shard.lock.try_write_for(LONG_GLOBAL_WAIT)).collect();
        let hold =
            Hold::Others(self.global[own].lock.read_recursive(), others.ok_or(Busy::GLOBAL)?);
        Ok(ExclusiveGuard(SharedGuard { keyspace: self, hold, _held: Held::new() }))
    }
}
