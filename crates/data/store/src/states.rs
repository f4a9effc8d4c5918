//! The kind of each slot's state, and when it last changed, for readers that lock no slot.
//!
//! A query spans all slots and takes time. It uses these stamps to learn which slots have been in
//! the same state from its beginning to its end.

use crate::keyspace::Keyspace;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;
use tessera_slot::{SLOT_COUNT, Slot, SlotSet, SlotState};

/// The low bits of a slot's word say what kind its state is. The others count its changes.
const KIND_BITS: u32 = 2;
const SERVED: u32 = 0;
const MIGRATING: u32 = 1;
const IMPORTING: u32 = 2;
const ELSEWHERE: u32 = 3;

pub(crate) struct StateStamps {
    words: Box<[AtomicU32]>,
    changes: AtomicU32,
}

impl Default for StateStamps {
    fn default() -> StateStamps {
        let words = (0..SLOT_COUNT).map(|_| AtomicU32::new(SERVED)).collect();
        StateStamps { words, changes: AtomicU32::new(0) }
    }
}

impl StateStamps {
    /// A locked slot gets another state.
    pub(crate) fn note(&self, slot: Slot, state: SlotState) {
        let kind = match state {
            SlotState::Served => SERVED,
            SlotState::Migrating { .. } => MIGRATING,
            SlotState::Importing { .. } => IMPORTING,
            SlotState::Provisional | SlotState::Remote { .. } => ELSEWHERE,
        };
        let word = &self.words[slot.index()];
        let count = (word.load(SeqCst) >> KIND_BITS) + 1;
        word.store(count << KIND_BITS | kind, SeqCst);
        self.changes.fetch_add(1, SeqCst);
    }
}

/// The states of all slots, each at some moment of [`Keyspace::slot_states`].
#[derive(Debug)]
pub struct SlotStates {
    /// The slots that have all of their keys here.
    pub served: SlotSet,
    /// The slots whose keys are leaving one by one.
    pub migrating: SlotSet,
    /// The slots whose keys are arriving one by one.
    pub importing: SlotSet,
    words: Box<[u32]>,
    changes: u32,
}

impl SlotStates {
    /// A number that differs after any change.
    pub fn version(&self) -> u32 {
        self.changes
    }

    /// Whether no slot's state has changed since.
    pub fn are_current(&self, keyspace: &Keyspace) -> bool {
        keyspace.stamps().changes.load(SeqCst) == self.changes
    }

    /// The slots among these whose state has changed since, even if it has changed back.
    pub fn changed(&self, keyspace: &Keyspace, slots: &SlotSet) -> SlotSet {
        if self.are_current(keyspace) {
            return SlotSet::EMPTY;
        }
        let now = &keyspace.stamps().words;
        slots.iter().filter(|it| now[it.index()].load(SeqCst) != self.words[it.index()]).collect()
    }
}

impl Keyspace {
    /// The states of all slots. It locks nothing.
    pub fn slot_states(&self) -> SlotStates {
        let changes = self.stamps().changes.load(SeqCst);
        let words: Box<[u32]> = self.stamps().words.iter().map(|it| it.load(SeqCst)).collect();
        let of_kind = |kind| {
            Slot::all().filter(|slot| words[slot.index()] % (1 << KIND_BITS) == kind).collect()
        };
        SlotStates {
            served: of_kind(SERVED),
            migrating: of_kind(MIGRATING),
            importing: of_kind(IMPORTING),
            words,
            changes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KeyspaceOptions, Placement};

    #[test]
    fn a_slot_that_has_left_and_come_back_has_changed() {
        let options =
            KeyspaceOptions { databases: 1, placement: Placement::Cluster, seed: 1, threads: 1 };
        let keyspace = Keyspace::new(options);
        let before = keyspace.slot_states();
        keyspace.set_state_soon(Slot::MAX, SlotState::Served);
        assert!(before.are_current(&keyspace), "the same state is no change");

        keyspace.set_state_soon(Slot::MIN, SlotState::Remote { owner: None });
        assert_eq!(keyspace.slot_states().served.len(), SLOT_COUNT - 1);
        keyspace.set_state_soon(Slot::MIN, SlotState::Served);
        assert_eq!(keyspace.slot_states().served, SlotSet::FULL);
        assert_eq!(before.changed(&keyspace, &SlotSet::FULL), SlotSet::from_iter([Slot::MIN]));
    }
}
