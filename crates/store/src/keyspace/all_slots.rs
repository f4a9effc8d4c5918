//! The locks of a command, transaction or script that may use any key.

use super::{Hold, Keyspace, World, WorldExclusive};
use crate::held::Held;
use crate::patience::{Busy, LONG_WORLD_WAIT, WORLD_WAIT};
use crate::slot::{ManySlots, SlotGuard};
use tessera_slot::Slot;

/// The world alone, whose slots are locked as they are asked for: as good as all of them.
pub struct AllSlots<'w, 'k> {
    /// In ascending order. Before the world, so that they are let go first.
    open: Vec<SlotGuard<'w>>,
    world: WorldExclusive<'k>,
}

impl<'w, 'k: 'w> AllSlots<'w, 'k> {
    /// No slot is locked yet.
    pub fn new(world: WorldExclusive<'k>) -> AllSlots<'w, 'k> {
        AllSlots { open: Vec::new(), world }
    }

    /// These slots were locked before [`Keyspace::upgrade`].
    pub fn holding(world: WorldExclusive<'k>, slots: ManySlots<'w>) -> AllSlots<'w, 'k> {
        AllSlots { open: slots.0, world }
    }

    /// The guard of a slot. It stays locked until the world is asked for.
    pub fn get(&mut self, slot: Slot) -> &mut SlotGuard<'w> {
        let at = match self.open.binary_search_by_key(&slot, |guard| guard.slot()) {
            Ok(at) => at,
            Err(at) => {
                // No other thread is in the world, so the order in which slots are locked does not
                // matter.
                self.open.insert(at, SlotGuard::new(self.world.0.keyspace, slot));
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

    /// The world itself; no slot is locked.
    pub fn world(&mut self) -> &mut WorldExclusive<'k> {
        self.open.clear();
        &mut self.world
    }

    /// Lets other threads in again, but to no slot: whoever holds all slots for long must not keep
    /// others from what needs none. `thread` chooses the shard of the lock, as for
    /// [`Keyspace::enter`].
    pub fn let_others_in(&mut self, thread: usize) {
        if matches!(self.world.0.hold, Hold::Shard(_)) {
            return;
        }
        let keyspace = self.world.0.keyspace;
        // No other thread is in the world, so all slots are free but for those that are open.
        let mut open = std::mem::take(&mut self.open).into_iter().peekable();
        let all = Slot::all().map(|slot| {
            open.next_if(|guard| guard.slot() == slot)
                .unwrap_or_else(|| SlotGuard::new(keyspace, slot))
        });
        self.open = all.collect();
        let hold = std::mem::replace(&mut self.world.0.hold, Hold::Alone(Vec::new()));
        self.world.0.hold = hold.shared(thread);
    }

    /// Takes the world alone again, without letting go of a slot before that.
    ///
    /// # Errors
    /// If a batch of another thread does not come to its end.
    pub fn be_alone_again(&mut self, thread: usize) -> Result<(), Busy> {
        if matches!(self.world.0.hold, Hold::Shard(_)) {
            self.world = self.world.0.keyspace.upgrade(thread)?;
        }
        Ok(())
    }

    /// Gives the world back.
    pub fn into_world(self) -> WorldExclusive<'k> {
        self.world
    }
}

impl Keyspace {
    /// The world alone, for a thread that is in the world already and keeps its slots.
    ///
    /// # Errors
    /// If a batch of another thread does not come to its end, or if this thread is in the middle of
    /// another command ([`Keyspace::interrupt`]).
    pub fn upgrade(&self, thread: usize) -> Result<WorldExclusive<'_>, Busy> {
        if self.is_interrupted(thread) {
            return Err(Busy::WORLD);
        }
        let _turnstile = self.turnstile.try_lock_for(WORLD_WAIT).ok_or(Busy::WORLD)?;
        let own = thread % self.world.len();
        let others = self.world.iter().enumerate().filter(|&(index, _)| index != own);
        let others: Option<Vec<_>> =
            others.map(|(_, shard)| shard.lock.try_write_for(LONG_WORLD_WAIT)).collect();
        let hold = Hold::Others(self.world[own].lock.read_recursive(), others.ok_or(Busy::WORLD)?);
        Ok(WorldExclusive(World { keyspace: self, hold, _held: Held::new() }))
    }
}
