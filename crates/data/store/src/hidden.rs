//! Slots whose keys are here, but are not this node's to show. Another node is still handing them
//! over, or they have left and their keys are not deleted yet.
//!
//! Whatever walks through the keyspace for clients, or chooses keys by itself, passes over them:
//! counting, SCAN, random keys, eviction, expiry. Commands that name a key are kept out by the
//! slot's state. Snapshots and flushes take these slots as any others.

use crate::keyspace::Keyspace;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

const WORDS: usize = SLOT_COUNT / 64;

/// A set of slots that is nearly always empty.
pub(crate) struct HiddenSlots {
    any: AtomicBool,
    /// Bit `n % 64` of word `n / 64` is that of slot `n`.
    words: Box<[AtomicU64; WORDS]>,
}

impl Default for HiddenSlots {
    fn default() -> HiddenSlots {
        let words = Box::new([const { AtomicU64::new(0) }; WORDS]);
        HiddenSlots { any: AtomicBool::new(false), words }
    }
}

impl HiddenSlots {
    #[inline]
    fn has(&self, slot: Slot) -> bool {
        self.any.load(Relaxed)
            && self.words[slot.index() / 64].load(Relaxed) & (1 << (slot.index() % 64)) != 0
    }
}

impl Keyspace {
    /// Hides these slots from now on, and shows all others.
    pub fn hide_only(&self, slots: &SlotSet) {
        for (word, bytes) in self.hidden().words.iter().zip(slots.to_bitmap().as_chunks::<8>().0) {
            word.store(u64::from_le_bytes(*bytes), Relaxed);
        }
        self.hidden().any.store(!slots.is_empty(), Relaxed);
        self.counts().invalidate_all();
    }

    /// Whether any slot is hidden.
    pub fn hides_slots(&self) -> bool {
        self.hidden().any.load(Relaxed)
    }

    /// Whether a slot is hidden.
    #[inline]
    pub fn is_hidden(&self, slot: Slot) -> bool {
        self.hidden().has(slot)
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        Among, Keyspace, KeyspaceOptions, Lookup, NewValue, Placement, ScanCursor, Survey,
        WaitBudget,
    };
    use tessera_slot::{Millis, Slot, SlotSet};

    #[test]
    fn walks_pass_over_hidden_slots_until_they_are_shown() {
        // Given: a key that expires in each of two slots.
        let options =
            KeyspaceOptions { databases: 1, placement: Placement::Cluster, seed: 1, threads: 1 };
        let keyspace = Keyspace::new(options);
        for key in [&b"{06S}"[..], b"{6ZJ}"] {
            let hash = keyspace.locate(key);
            let mut global = keyspace.enter(0);
            let mut guard = global.lock(hash.slot());
            let Lookup::Vacant(vacant) = guard.lookup(0, key, hash) else { panic!("it is new") };
            vacant.insert(NewValue::Integer(1), Some(Millis(1 << 40)), 0);
        }
        let walks = || {
            let (mut global, mut scanned) = (keyspace.enter(0), 0);
            let counted = global.count(0..1, &WaitBudget::none())[0].keys;
            let cursor = ScanCursor::default();
            let end = global.scan(0, cursor, 100, Slot::MAX, &WaitBudget::none(), |_| scanned += 1);
            assert_eq!(end, Ok(cursor));
            let drawn = [Among::All, Among::Expiring].map(|among| {
                let mut survey = Survey::default();
                survey.take(&mut global, among, true);
                let mut slots = Vec::new();
                survey.sample(&mut global, &WaitBudget::none(), |at, _| slots.push(at.slot()));
                slots.into_iter().min()
            });
            (counted, scanned, drawn)
        };
        let all = (2, 2, [Some(Slot::MIN); 2]);
        assert_eq!(walks(), all);

        // When the first slot is hidden, then walks find the other alone.
        keyspace.hide_only(&SlotSet::from_iter([Slot::MIN]));
        assert!(keyspace.is_hidden(Slot::MIN) && !keyspace.is_hidden(Slot::MAX));
        assert_eq!(walks(), (1, 1, [Some(Slot::MAX); 2]));

        // When both are, then they find nothing, and do not take that for the truth.
        keyspace.hide_only(&SlotSet::FULL);
        assert_eq!(walks(), (0, 0, [None; 2]));
        keyspace.hide_only(&SlotSet::EMPTY);
        assert_eq!(walks(), all);
    }
}
