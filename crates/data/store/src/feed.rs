//! The feed of changes: the hashes and module values of database 0 that indexes must read again.
//!
//! A writer only notes the key, and a reader looks at its value later, under the slot's lock. So a
//! key may be noted before its edit, or for an edit that is rolled back. It is in the feed at most
//! once. Flushes and swaps do not note keys: they report whole slots.
//!
//! A slot notes nothing until [`SlotGuard::join_feed`], so a server without indexes pays nothing.

use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::slot::SlotGuard;
use crossbeam_utils::CachePadded;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use tessera_collections::Kind;
use tessera_memory::Scope;
use tessera_slot::{Slot, SlotSet};

/// The feed has so many parts, so that writers rarely meet.
pub const FEED_PARTS: usize = 32;

/// The changes of a keyspace. Its mutexes are leaves.
pub struct Feed {
    parts: Box<[CachePadded<FeedPart>]>,
    emptied: Mutex<SlotSet>,
}

#[derive(Default)]
struct FeedPart {
    notes: Mutex<Notes>,
    /// The number of its last change, and the number of its keys.
    last: AtomicU64,
    len: AtomicUsize,
}

#[derive(Default)]
struct Notes {
    /// Sorted, and none begins with another.
    prefixes: Arc<[Vec<u8>]>,
    /// Each key with the number of its first change.
    keys: BTreeMap<Box<[u8]>, u64>,
}

impl Notes {
    fn is_wanted(&self, key: &[u8]) -> bool {
        let behind = self.prefixes.partition_point(|prefix| **prefix <= *key);
        behind > 0 && key.starts_with(&self.prefixes[behind - 1])
    }
}

/// The keys that were taken from a part of the feed.
#[derive(Debug)]
pub struct Changes {
    /// Each key with the number of its first change.
    pub keys: BTreeMap<Box<[u8]>, u64>,
    /// The number of the part's last change.
    pub last: u64,
}

impl Default for Feed {
    fn default() -> Feed {
        let parts = (0..FEED_PARTS).map(|_| CachePadded::default()).collect();
        Feed { parts, emptied: Mutex::new(SlotSet::EMPTY) }
    }
}

impl Feed {
    /// The part that has the keys of a slot.
    pub fn part_of(slot: Slot) -> usize {
        slot.index() % FEED_PARTS
    }

    /// From now on the keys with these prefixes are noted, in the slots that have joined.
    pub fn set_prefixes(&self, mut prefixes: Vec<Vec<u8>>) {
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        let prefixes: Arc<[Vec<u8>]> = prefixes.into();
        for part in &self.parts {
            part.notes.lock().prefixes = Arc::clone(&prefixes);
        }
    }

    /// Whether changes of this key are noted.
    pub fn is_wanted(&self, slot: Slot, key: &[u8]) -> bool {
        self.parts[Feed::part_of(slot)].notes.lock().is_wanted(key)
    }

    /// The number of a part's last change.
    pub fn last(&self, part: usize) -> u64 {
        self.parts[part].last.load(Acquire)
    }

    /// The number of keys that wait to be taken.
    pub fn backlog(&self) -> usize {
        self.parts.iter().map(|part| part.len.load(Relaxed)).sum()
    }

    /// Takes the keys of a part.
    pub fn take(&self, part: usize) -> Changes {
        let part = &self.parts[part];
        let mut notes = part.notes.lock();
        part.len.store(0, Relaxed);
        Changes { keys: std::mem::take(&mut notes.keys), last: part.last.load(Relaxed) }
    }

    /// Takes the slots whose keys have vanished without being noted. If these are all slots, other
    /// keys may have taken their place.
    pub fn take_emptied(&self) -> SlotSet {
        std::mem::replace(&mut self.emptied.lock(), SlotSet::EMPTY)
    }

    pub(crate) fn note_emptied(&self, slot: Slot) {
        self.emptied.lock().insert(slot);
    }

    /// Database 0 is about to be emptied, or replaced.
    pub(crate) fn note_replaced(&self) {
        *self.emptied.lock() = SlotSet::FULL;
    }

    /// Notes a key if it is wanted. False: no key is.
    fn note(&self, slot: Slot, key: &[u8]) -> bool {
        let part = &self.parts[Feed::part_of(slot)];
        let mut notes = part.notes.lock();
        if notes.is_wanted(key) && !notes.keys.contains_key(key) {
            let (_scope, number) = (Scope::working(), part.last.load(Relaxed) + 1);
            notes.keys.insert(key.into(), number);
            part.len.store(notes.keys.len(), Relaxed);
            part.last.store(number, Release);
        }
        !notes.prefixes.is_empty()
    }
}

/// Whether an index may have a value of this type.
pub fn may_be_indexed(kind: Kind) -> bool {
    matches!(kind, Kind::Hash | Kind::Module)
}

impl SlotGuard<'_> {
    /// Lets the slot note its changes in the feed, for as long as that has prefixes.
    pub fn join_feed(&mut self) {
        self.data.set_fed(true);
    }

    /// Calls `see` with the hashes and module values in some buckets of database 0, from `cursor`
    /// on. Returns the next cursor, 0 at the end. A key that exists from the first call to the last
    /// is shown at least once.
    pub fn documents_from(&self, cursor: u64, buckets: usize, mut see: impl FnMut(&[u8])) -> u64 {
        let Some(table) = self.data.table(0).filter(|table| !table.is_empty()) else { return 0 };
        let mut left = buckets;
        let show = |entry: &Entry| {
            if may_be_indexed(entry.kind()) {
                see(entry.key());
            }
        };
        table.scan_on(cursor, show, || {
            left -= 1;
            left > 0
        })
    }

    /// A value that [may be indexed](may_be_indexed) is about to change, or has been added.
    pub(crate) fn feed(&mut self, db: usize, key: &[u8]) {
        if db == 0 && self.data.is_fed() && !self.keyspace.feed().note(self.slot(), key) {
            self.data.set_fed(false);
        }
    }
}

impl Keyspace {
    /// The feed of changes for indexes.
    pub fn feed(&self) -> &Feed {
        &self.feed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KeyspaceOptions, Lookup, NewValue, Placement, Value};
    use tessera_collections::Hash;

    fn keyspace(prefixes: &[&str]) -> Keyspace {
        let options =
            KeyspaceOptions { databases: 2, placement: Placement::Cluster, seed: 1, threads: 1 };
        let keyspace = Keyspace::new(options);
        keyspace.feed().set_prefixes(prefixes.iter().map(|it| it.as_bytes().to_vec()).collect());
        Slot::all().for_each(|slot| keyspace.enter(0).lock(slot).join_feed());
        keyspace
    }

    fn put(keyspace: &Keyspace, db: usize, key: &str, kind: Kind) {
        let value = match kind {
            Kind::Hash => NewValue::Owned(Value::Collection(Hash::new().into())),
            _ => NewValue::Integer(1),
        };
        let hash = keyspace.locate(key.as_bytes());
        match keyspace.enter(0).lock(hash.slot()).lookup(db, key.as_bytes(), hash) {
            Lookup::Vacant(vacant) => vacant.insert(value, None, 0),
            Lookup::Found(mut found) => found.replace(value, None, 0),
        }
    }

    fn taken(keyspace: &Keyspace) -> Vec<String> {
        let keys = (0..FEED_PARTS).flat_map(|part| keyspace.feed().take(part).keys.into_keys());
        let mut keys: Vec<_> = keys.map(|key| key.escape_ascii().to_string()).collect();
        keys.sort();
        keys
    }

    #[test]
    fn only_hashes_of_database_0_with_a_prefix_are_noted() {
        let keyspace = keyspace(&["doc:a", "doc:", "user:"]);
        for key in ["doc:b", "doc:b", "doc", "other", "user:1"] {
            put(&keyspace, 0, key, Kind::Hash);
        }
        put(&keyspace, 0, "doc:string", Kind::String);
        put(&keyspace, 1, "doc:elsewhere", Kind::Hash);
        assert_eq!(keyspace.feed().backlog(), 2);
        assert_eq!(taken(&keyspace), ["doc:b", "user:1"]);

        // A change of the type counts in both directions.
        put(&keyspace, 0, "doc:b", Kind::String);
        put(&keyspace, 0, "doc:string", Kind::Hash);
        assert_eq!(taken(&keyspace), ["doc:b", "doc:string"]);
    }

    #[test]
    fn flushes_and_swaps_report_slots() {
        let keyspace = keyspace(&[""]);
        put(&keyspace, 0, "a", Kind::Hash);
        let (slot, mut global) = (Slot::of_key(b"a"), keyspace.enter_exclusive());
        drop(global.flush(Some(1)));
        assert!(keyspace.feed().take_emptied().is_empty());
        global.flush_slot(slot, None, &mut Default::default());
        assert_eq!(keyspace.feed().take_emptied(), SlotSet::from_iter([slot]));
        global.swap(1, 0, tessera_slot::Millis(0));
        assert_eq!(keyspace.feed().take_emptied(), SlotSet::FULL);
    }
}
