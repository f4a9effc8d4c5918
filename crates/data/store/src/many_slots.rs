//! Several locked slots, each of which is found in constant time.

use crate::slot::SlotGuard;
use tessera_slot::Slot;

/// Up to this many guards are searched one by one.
const FEW: usize = 2;
/// The size of the smallest index, which serves a pipeline without growing.
const LEAST_PLACES: usize = 128;

/// Several locked slots, in the order in which they were added.
#[derive(Default)]
pub struct ManySlots<'k> {
    guards: Vec<SlotGuard<'k>>,
    /// A hash table with linear probing, at most a quarter full. An entry is a position in `guards`
    /// plus one, or 0. It is empty while there have been only [`FEW`] guards.
    index: Box<[u16]>,
}

impl<'k> ManySlots<'k> {
    /// No slots, and room for so many.
    pub(crate) fn with_capacity(slots: usize) -> ManySlots<'k> {
        let mut many = ManySlots { guards: Vec::with_capacity(slots), index: Box::default() };
        if slots > FEW {
            many.resize_index(slots);
        }
        many
    }

    /// Adds a slot that is not among them.
    #[inline]
    pub fn add(&mut self, guard: SlotGuard<'k>) {
        self.guards.push(guard);
        let count = self.guards.len();
        if 4 * count <= self.index.len() {
            self.enter(count - 1);
        } else if count > FEW {
            self.resize_index(2 * count);
        }
    }

    /// Unlocks all slots, and keeps the memory for the next ones.
    #[inline]
    pub fn clear(&mut self) {
        self.guards.clear();
        self.index.fill(0);
    }

    fn resize_index(&mut self, slots: usize) {
        self.index = vec![0; (4 * slots).next_power_of_two().max(LEAST_PLACES)].into();
        self.guards.reserve(slots.max(LEAST_PLACES / 4) - self.guards.len());
        (0..self.guards.len()).for_each(|at| self.enter(at));
    }

    /// The place of the index at which the search for a slot begins. Multiplying spreads a range of
    /// slots, which would otherwise form one long run.
    #[inline]
    fn home(&self, slot: Slot) -> usize {
        let spread = u64::from(u32::from(slot.number()).wrapping_mul(0x9e37_79b1));
        ((spread * self.index.len() as u64) >> 32) as usize
    }

    #[inline]
    fn enter(&mut self, at: usize) {
        let mut place = self.home(self.guards[at].slot());
        while self.index[place] != 0 {
            place = (place + 1) & (self.index.len() - 1);
        }
        self.index[place] = at as u16 + 1;
    }

    #[inline]
    fn position(&self, slot: Slot) -> Option<usize> {
        if self.index.is_empty() {
            return self.guards.iter().position(|guard| guard.slot() == slot);
        }
        let mut place = self.home(slot);
        loop {
            let at = usize::from(self.index[place].checked_sub(1)?);
            if self.guards[at].slot() == slot {
                return Some(at);
            }
            place = (place + 1) & (self.index.len() - 1);
        }
    }

    /// The guards of all locked slots.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut SlotGuard<'k>> {
        self.guards.iter_mut()
    }

    /// Whether this slot is among them.
    #[inline]
    pub fn has(&self, slot: Slot) -> bool {
        self.position(slot).is_some()
    }

    /// The guard of one of the slots.
    ///
    /// # Panics
    /// If the slot is not among them.
    #[inline]
    pub fn get(&mut self, slot: Slot) -> &mut SlotGuard<'k> {
        let at = self.position(slot).expect("the slot was locked with the others");
        &mut self.guards[at]
    }

    /// The guard of one of the slots, to be shared among readers.
    ///
    /// # Panics
    /// If the slot is not among them.
    #[inline]
    pub fn peek(&self, slot: Slot) -> &SlotGuard<'k> {
        &self.guards[self.position(slot).expect("the slot was locked with the others")]
    }

    /// The guards in ascending order of their slots.
    pub(crate) fn into_sorted(mut self) -> Vec<SlotGuard<'k>> {
        self.guards.sort_unstable_by_key(SlotGuard::slot);
        self.guards
    }
}

impl<'k> FromIterator<SlotGuard<'k>> for ManySlots<'k> {
    fn from_iter<I: IntoIterator<Item = SlotGuard<'k>>>(guards: I) -> ManySlots<'k> {
        let mut many = ManySlots::default();
        guards.into_iter().for_each(|guard| many.add(guard));
        many
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Keyspace, KeyspaceOptions, Placement};

    #[test]
    fn every_slot_is_found_while_the_set_grows_and_after_it_is_cleared() {
        let options =
            KeyspaceOptions { databases: 1, threads: 1, seed: 1, placement: Placement::Cluster };
        let keyspace = Keyspace::new(options);
        let mut many = ManySlots::default();
        for (count, step) in [(2, 5), (3, 1), (16_384, 7), (100, 128), (1, 1)] {
            let slots = (0..count).map(|at: u16| Slot::from_low_bits(at.wrapping_mul(step)));
            for slot in slots.clone() {
                assert!(!many.has(slot));
                many.add(SlotGuard::new(&keyspace, slot));
                assert_eq!(many.get(slot).slot(), slot);
            }
            assert!(slots.clone().all(|slot| many.peek(slot).slot() == slot));
            many.clear();
            assert!(slots.clone().all(|slot| keyspace.is_free(slot) && !many.has(slot)));
        }
    }
}
