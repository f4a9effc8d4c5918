//! Keys that clients have read and may have cached (client-side caching).
//!
//! They hang off their slot, as marks do ([`crate::marks`]): `lookup.rs` notes changes of entries
//! at the cost of one look at a byte of the slot's cache line, and [`SlotGuard::settle`] gives the
//! keys that a command has changed, each with those who had read it. After that nobody is known to
//! have the key. Databases do not matter: a client's cache does not know them.
//!
//! Somebody may also want to hear of every change ([`Keyspace::hear_all_changes`]).

use crate::hash::KeyHash;
use crate::keyspace::Keyspace;
use crate::marks::Change;
use crate::slot::SlotGuard;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::ptr::NonNull;
use tessera_collections::hasher::KeyHasher;
use tessera_collections::table::{Item, Table, prefetch};

/// A client that has read a key. What it wants to hear is the caller's business.
pub type ReaderId = u64;

/// A key that has changed, or is no longer tracked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangedKey {
    /// The key.
    pub key: Box<[u8]>,
    /// The clients that may have the key in their caches.
    pub readers: Vec<ReaderId>,
}

/// The record that [`SlotGuard::track`] has added.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tracking {
    /// The reader was there.
    Known,
    /// A reader of a key that others have read.
    Reader,
    /// A key with its first reader.
    Key,
}

/// A tracked key with its readers. A short key and its first readers take 64 bytes together.
struct TrackedKey(Box<Record>);

struct Record {
    key: SmallVec<u8, 24>,
    readers: SmallVec<ReaderId, 3>,
}

// SAFETY: the address is that of a box from the allocator of all items, aligned for its words. The
// key never changes.
unsafe impl Item for TrackedKey {
    fn into_raw(self) -> NonNull<u8> {
        NonNull::from(Box::leak(self.0)).cast()
    }

    // SAFETY: as the trait says.
    unsafe fn from_raw(pointer: NonNull<u8>) -> TrackedKey {
        // SAFETY: the pointer came from `into_raw`.
        TrackedKey(unsafe { Box::from_raw(pointer.cast().as_ptr()) })
    }

    fn key(&self) -> &[u8] {
        &self.0.key
    }
}

/// The tracked keys of one slot.
#[derive(Default)]
pub(crate) struct Tracked {
    /// Keys have the same hash as in the keyspace, so a batch can prefetch them.
    keys: Table<TrackedKey>,
    /// Keys that the command under way has touched; true: it has certainly changed them.
    touched: BTreeMap<Box<[u8]>, bool>,
}

impl Tracked {
    /// Prefetches the table, the bucket, the key and its readers, as steps 0 to 3.
    pub(crate) fn prefetch(&self, step: u8, hash: KeyHash) {
        if step < 3 {
            self.keys.prefetch_step(step, hash.code);
        } else if let Some(tracked) = self.keys.probable(hash.code) {
            tracked.0.readers.chunks(8).take(4).for_each(|line| prefetch(line.as_ptr().cast()));
        }
    }

    /// Stops tracking a key.
    fn remove(&mut self, key: Box<[u8]>, hasher: &KeyHasher) -> ChangedKey {
        let tracked = self.keys.take(&key, hasher.hash(&key), hasher);
        ChangedKey {
            key,
            readers: tracked.map_or(Vec::new(), |tracked| tracked.0.readers.into_vec()),
        }
    }

    /// Whether nobody needs this.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.touched.is_empty()
    }

    /// Whether the command under way has touched a key.
    pub(crate) fn is_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    /// A key changes, or may. `all`: it counts though nobody has read it.
    pub(crate) fn note(&mut self, key: &[u8], change: Change, all: bool, hasher: &KeyHasher) {
        let is_certain = change == Change::New;
        if let Some(certain) = self.touched.get_mut(key) {
            *certain |= is_certain;
        } else if all || self.keys.find(key, hasher.hash(key)).is_some() {
            self.touched.insert(key.into(), is_certain);
        }
    }

    fn settle(&mut self, has_changed: bool, hasher: &KeyHasher, changed: &mut Vec<ChangedKey>) {
        for (key, is_certain) in std::mem::take(&mut self.touched) {
            if is_certain || has_changed {
                changed.push(self.remove(key, hasher));
            }
        }
    }
}

impl Keyspace {
    /// Prefetches for [`SlotGuard::track`] of these keys, whose slots were prefetched before.
    pub fn prefetch_tracked(&self, hashes: &[KeyHash]) {
        for step in 0..5 {
            hashes.iter().for_each(|hash| self.cell(hash.slot()).prefetch_tracked(step, *hash));
        }
    }

    /// Has [`SlotGuard::settle`] tell of the changes of all keys, read or not, in all slots that
    /// are locked from now on; or not any more.
    pub fn hear_all_changes(&self, on: bool) {
        self.wanted_states().hear_all(on);
    }
}

impl SlotGuard<'_> {
    /// [`Keyspace::hear_all_changes`] holds for this slot too, which was locked before.
    pub fn hear_all_changes(&mut self) {
        self.data.hear_all(true);
    }

    /// A client has read a key, and is to hear when it changes.
    pub fn track(&mut self, key: &[u8], hash: KeyHash, reader: ReaderId) -> Tracking {
        let keys = &mut self.data.tracked_or_new().keys;
        let Some(mut tracked) = keys.get_mut(key, hash.code) else {
            let record = Record { key: SmallVec::from(key), readers: SmallVec::from([reader]) };
            keys.insert(hash.code, TrackedKey(Box::new(record)), self.keyspace.hasher());
            return Tracking::Key;
        };
        let readers = &mut tracked.0.readers;
        if readers.contains(&reader) {
            return Tracking::Known;
        }
        readers.push(reader);
        Tracking::Reader
    }

    /// Forgets tracked keys, as many as `most`, as if they had changed.
    pub fn untrack(&mut self, most: usize, changed: &mut Vec<ChangedKey>) {
        let Some(tracked) = self.data.tracked_mut() else { return };
        let mut some: Vec<Box<[u8]>> = Vec::new();
        for bucket in (0..tracked.keys.bucket_count()).rev() {
            tracked.keys.for_bucket(bucket, |item| some.push(item.key().into()));
            if some.len() >= most {
                break;
            }
        }
        let hasher = self.keyspace.hasher();
        changed.extend(some.into_iter().take(most).map(|key| tracked.remove(key, hasher)));
        self.data.drop_tracked_if_empty();
    }

    /// As the part of [`SlotGuard::settle`] that is about tracked keys.
    #[cold]
    pub fn settle_tracked(&mut self, has_changed: bool, changed: &mut Vec<ChangedKey>) {
        if let Some(tracked) = self.data.tracked_mut() {
            tracked.settle(has_changed, self.keyspace.hasher(), changed);
            self.data.update_touched();
            self.data.drop_tracked_if_empty();
        }
    }
}
