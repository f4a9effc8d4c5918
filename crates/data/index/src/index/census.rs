//! The number and length of an index's documents by slot, and its failures.

use std::collections::BTreeMap;
use tessera_slot::{Slot, SlotSet};

#[derive(Clone, Copy, Default)]
pub(crate) struct Count {
    pub(crate) documents: u64,
    /// The sum of their weighted numbers of words.
    pub(crate) length: u64,
}

pub(crate) struct Census {
    pub(super) all: Count,
    by_slot: BTreeMap<Slot, Count>,
    occupied: SlotSet,
    pub(super) failures: u64,
    /// The error and the key.
    pub(super) last_failure: Option<(String, Vec<u8>)>,
}

impl Default for Census {
    fn default() -> Census {
        Census {
            all: Count::default(),
            by_slot: BTreeMap::new(),
            occupied: SlotSet::EMPTY,
            failures: 0,
            last_failure: None,
        }
    }
}

impl Census {
    pub(super) fn add(&mut self, slot: Slot, length: u64) {
        for count in [&mut self.all, self.by_slot.entry(slot).or_default()] {
            count.documents += 1;
            count.length += length;
        }
        self.occupied.insert(slot);
    }

    pub(super) fn subtract(&mut self, slot: Slot, length: u64) {
        for count in [&mut self.all, self.by_slot.entry(slot).or_default()] {
            count.documents -= 1;
            count.length -= length;
        }
        if self.by_slot[&slot].documents == 0 {
            self.by_slot.remove(&slot);
            self.occupied.remove(slot);
        }
    }

    /// Whether all documents are in these slots.
    pub(crate) fn is_within(&self, slots: &SlotSet) -> bool {
        self.occupied.combined(slots, |own, given| own & !given).is_empty()
    }

    pub(crate) fn count(&self, slots: &SlotSet) -> Count {
        let mut count = self.all;
        for slot in self.occupied.combined(slots, |own, given| own & !given).iter() {
            let outside = self.by_slot[&slot];
            count.documents -= outside.documents;
            count.length -= outside.length;
        }
        count
    }

    /// The slots from `first` on that have documents, each with its part of them.
    pub(super) fn shares(&self, first: Slot) -> impl Iterator<Item = (Slot, f64)> {
        let all = self.all.documents as f64;
        self.by_slot.range(first..).map(move |(slot, count)| (*slot, count.documents as f64 / all))
    }

    pub(super) fn memory(&self) -> usize {
        self.by_slot.len() * 32
    }
}
