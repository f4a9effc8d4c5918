//! Large values in snapshots: they are shown part by part, and change meanwhile.
//!
//! A value is large from [`LARGE`] bytes on, if it is not one block that commands read and write as
//! a whole anyhow. When a snapshot comes to it, or a command that is about to change it, a capture
//! begins, which takes no time: collections keep their old parts themselves
//! ([`tessera_collections::capture`]), and [`TextCapture`] does it for strings. From then on the
//! value is on the list of large values, found by the address of its allocation, until the walk has
//! shown all of it.
//!
//! The walk finds the value by the key that it has now. So a command that moves it says so
//! ([`LargeValues::moved`]), and one that is about to free it gives it to the list instead
//! ([`LargeValues::keep`]). One that may be rolled back shares it with the list ([`Aside`]).
//!
//! Deliberately not here: when the walk goes on with a large value (the parent), and how parts are
//! written.

use super::text::TextCapture;
use crate::discard::SAMPLES;
use crate::entry::{Entry, StringRef};
use crate::hash::KeyHash;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tessera_collections::capture::OldParts;
use tessera_collections::hasher::KeyHasher;
use tessera_collections::module::{Module, ModuleId};
use tessera_collections::table::{Item, Table};
use tessera_collections::{CopyLimit, Kind};
use tessera_slot::{Millis, Slot};

/// Bytes from which a value is large: what a slot may be locked for to be shown at once.
pub(crate) const LARGE: usize = 128 << 10;

/// A large value without its parts, as it was when the snapshot started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LargeHead {
    /// The number of its database at the start.
    pub db: usize,
    /// Its key.
    pub key: Box<[u8]>,
    /// When it expires, Unix ms.
    pub expiry: Option<Millis>,
    /// Its access clock.
    pub access: u32,
    /// Its type.
    pub kind: Kind,
    /// The id of its type, if it is a module's value.
    pub module: Option<ModuleId>,
    /// Whether some of its elements expire by themselves.
    pub is_aging: bool,
    /// Bytes, if it is a string.
    pub len: usize,
}

/// The address of a value: its key's hash, its database's number at the start of the snapshot, its
/// key.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) hash: KeyHash,
    pub(super) home: usize,
    pub(super) key: Arc<[u8]>,
}

impl LargeHead {
    /// The head of an entry's value, in this database.
    pub(crate) fn of(db: usize, entry: &Entry) -> LargeHead {
        let len = match entry.string() {
            Some(StringRef::Bytes(bytes)) => bytes.len(),
            _ => 0,
        };
        LargeHead {
            db,
            key: entry.key().into(),
            expiry: entry.expiry(),
            access: entry.access(),
            kind: entry.kind(),
            module: entry.collection::<Module>().map(|module| module.value().id()),
            is_aging: entry.is_aging(),
            len,
        }
    }

    /// Whether the value is a string.
    pub fn is_string(&self) -> bool {
        self.kind == Kind::String
    }
}

/// An entry that the walk and a journal share. It is locked after a slot, and before the list.
pub(super) type SharedEntry = Arc<Mutex<Option<Entry>>>;

/// An entry that has left the keyspace, and may come back.
pub(crate) enum Aside {
    Own(Entry),
    /// Its value is captured, and the walk goes on showing it.
    Shared(SharedEntry),
}

impl Aside {
    /// Hands the entry to `place`, which puts it into the keyspace or lets go of it.
    #[inline]
    pub(crate) fn take(self, place: impl FnOnce(Entry)) {
        match self {
            Aside::Own(entry) => place(entry),
            Aside::Shared(shared) => {
                // The walk waits until the list knows the new place.
                let mut locked = shared.lock();
                place(locked.take().expect("only the journal takes it"));
            }
        }
    }
}

/// An entry that has left the keyspace.
pub(super) struct Kept {
    pub(super) entry: Entry,
    /// Counts its bytes until it is freed, or the discards count them.
    _count: OldParts,
}

enum Place {
    Slot(Address),
    Kept(Kept),
    /// A journal has it.
    Aside(SharedEntry),
    /// The walk has taken what was kept.
    Taken,
}

/// A large value that the walk has still to show, or to finish.
struct Large {
    head: Arc<LargeHead>,
    place: Place,
    /// The capture of a string.
    text: TextCapture,
}

impl Large {
    /// The slot in which it is, if it is in one.
    fn slot(&self) -> Option<Slot> {
        match &self.place {
            Place::Slot(address) => Some(address.hash.slot),
            Place::Kept(_) | Place::Aside(_) | Place::Taken => None,
        }
    }
}

/// The large values of a snapshot.
#[derive(Default)]
pub(crate) struct LargeValues {
    /// How many there are. The caller that asks for a value holds the lock of its slot, under which
    /// it was counted.
    count: AtomicUsize,
    /// About how many bytes are kept: deleted values, old parts of changed ones, flushed tables.
    old_parts: Arc<AtomicU64>,
    /// A leaf: nothing is locked under it, and nothing is copied or freed.
    values: RwLock<Values>,
}

/// Large values by the addresses of their allocations.
#[derive(Default)]
struct Values {
    by_address: BTreeMap<usize, Large>,
    /// The addresses of those that are in slots.
    by_slot: BTreeSet<(Slot, usize)>,
}

impl Values {
    /// Puts a value into another place; gives the one that it had. `None`: there is no such value.
    fn put(&mut self, value: usize, place: Place) -> Option<Place> {
        let large = self.by_address.get_mut(&value)?;
        if let Place::Slot(new) = &place {
            self.by_slot.insert((new.hash.slot, value));
        }
        let old = std::mem::replace(&mut large.place, place);
        if let Place::Slot(old) = &old
            && large.slot() != Some(old.hash.slot)
        {
            self.by_slot.remove(&(old.hash.slot, value));
        }
        Some(old)
    }

    fn remove(&mut self, value: usize) -> Option<Large> {
        let removed = self.by_address.remove(&value)?;
        if let Some(slot) = removed.slot() {
            self.by_slot.remove(&(slot, value));
        }
        Some(removed)
    }
}

/// Whether the value is read part by part. One that somebody reads so already is not: others read
/// it at once.
pub(crate) fn is_large(entry: &Entry) -> bool {
    value_size(entry) >= LARGE && entry.any_collection().is_none_or(|any| any.is_capturable())
}

/// The approximate bytes of an entry's value.
pub(super) fn value_size(entry: &Entry) -> usize {
    match (entry.string(), entry.any_collection()) {
        (Some(StringRef::Bytes(bytes)), _) => bytes.len(),
        (None, Some(any)) => any.memory(SAMPLES),
        _ => 0,
    }
}

impl LargeValues {
    /// Whether there are none: then nothing else need be asked.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.count.load(Relaxed) == 0
    }

    /// Begins the capture of a large value.
    pub(super) fn begin(
        &self,
        home: usize,
        hash: KeyHash,
        entry: &mut Entry,
        limit: Option<&Arc<CopyLimit>>,
    ) {
        let old_parts = || self.old_parts().with_limit(limit);
        let head = LargeHead::of(home, entry);
        let len = head.len;
        entry.edit_collection(|any| any.begin_capture(old_parts()));
        let large = Large {
            head: Arc::new(head),
            place: Place::Taken,
            text: TextCapture::new(len, old_parts()),
        };
        let address = entry.value_address().expect("a large value has an allocation of its own");
        let mut values = self.values.write();
        let old = values.by_address.insert(address, large);
        assert!(old.is_none(), "what is captured lives, so its address is its own");
        values.put(address, Place::Slot(Address { hash, home, key: entry.key().into() }));
        self.count.fetch_add(1, Relaxed);
    }

    /// A new count that is included in [`LargeValues::kept_bytes`].
    pub(super) fn old_parts(&self) -> OldParts {
        OldParts::within(&self.old_parts)
    }

    /// About how many bytes have left the keyspace, and are kept until they have been shown.
    pub(crate) fn kept_bytes(&self) -> u64 {
        self.old_parts.load(Relaxed)
    }

    /// Takes an entry that leaves the keyspace, if its value is captured; else gives it back.
    #[inline]
    pub(crate) fn keep(&self, entry: Entry) -> Result<(), Entry> {
        if self.is_empty() { Err(entry) } else { self.keep_captured(entry) }
    }

    #[cold]
    fn keep_captured(&self, entry: Entry) -> Result<(), Entry> {
        let Some(address) = entry.value_address().filter(|&value| self.has(value)) else {
            return Err(entry);
        };
        let bytes = entry.allocated(SAMPLES);
        self.values.write().put(address, self.kept(entry, bytes));
        Ok(())
    }

    /// Prepares an entry that leaves the keyspace for a journal.
    #[inline]
    pub(crate) fn put_aside(&self, entry: Entry) -> Aside {
        if self.is_empty() { Aside::Own(entry) } else { self.share_captured(entry) }
    }

    #[cold]
    fn share_captured(&self, entry: Entry) -> Aside {
        let Some(address) = entry.value_address().filter(|&value| self.has(value)) else {
            return Aside::Own(entry);
        };
        let shared = Arc::new(Mutex::new(Some(entry)));
        self.values.write().put(address, Place::Aside(Arc::clone(&shared)));
        Aside::Shared(shared)
    }

    /// The entry of a value that a journal has.
    pub(super) fn aside(&self, value: usize) -> Option<SharedEntry> {
        match &self.values.read().by_address.get(&value)?.place {
            Place::Aside(shared) => Some(Arc::clone(shared)),
            Place::Slot(_) | Place::Kept(_) | Place::Taken => None,
        }
    }

    pub(super) fn has(&self, value: usize) -> bool {
        self.values.read().by_address.contains_key(&value)
    }

    fn kept(&self, entry: Entry, bytes: usize) -> Place {
        let mut count = self.old_parts();
        count.add(bytes);
        Place::Kept(Kept { entry, _count: count })
    }

    /// A value has come to this entry; it may be one that is captured.
    #[cold]
    pub(crate) fn moved(&self, home: usize, hash: KeyHash, entry: &Entry) {
        let Some(address) = entry.value_address().filter(|&value| self.has(value)) else { return };
        let place = Place::Slot(Address { hash, home, key: entry.key().into() });
        self.values.write().put(address, place);
    }

    /// These bytes of a string, whose slot is locked, are about to change.
    #[cold]
    pub(crate) fn before_edit(&self, entry: &Entry, ranges: impl Iterator<Item = Range<usize>>) {
        let Some(address) = entry.value_address().filter(|&value| self.has(value)) else { return };
        let Some(StringRef::Bytes(bytes)) = entry.string() else { return };
        let mut text = self.take_text(address);
        ranges.for_each(|range| text.put_aside(bytes, range));
        self.put_text(address, text);
    }

    /// Takes the captured values out of a table of this slot that is flushed.
    pub(crate) fn rescue(&self, slot: Slot, table: &mut Table<Entry>, hasher: &KeyHasher) {
        if self.is_empty() {
            return;
        }
        let mut values = self.values.write();
        let of_slot = values.by_slot.range((slot, 0)..=(slot, usize::MAX));
        let of_slot: Vec<usize> = of_slot.map(|&(_, value)| value).collect();
        for value in of_slot {
            let Place::Slot(Address { hash, key, .. }) = &values.by_address[&value].place else {
                continue;
            };
            let found = table.find(key, hash.code);
            // SAFETY: the place was just found, with this hash. A table does not shrink while it is
            // walked.
            let taken = found.and_then(|place| unsafe {
                let is_it = table.item(place).value_address() == Some(value);
                is_it.then(|| table.remove(place, hash.code, false, hasher))
            });
            if let Some(entry) = taken {
                let bytes = entry.allocated(SAMPLES);
                values.put(value, self.kept(entry, bytes));
            }
        }
    }

    /// Some value, if there is one: its address and head.
    pub(super) fn first(&self) -> Option<(usize, Arc<LargeHead>)> {
        if self.is_empty() {
            return None;
        }
        let values = self.values.read();
        values
            .by_address
            .first_key_value()
            .map(|(&address, large)| (address, Arc::clone(&large.head)))
    }

    /// The present address of a value.
    pub(super) fn address_of(&self, value: usize) -> Option<Address> {
        match &self.values.read().by_address.get(&value)?.place {
            Place::Slot(address) => Some(address.clone()),
            Place::Kept(_) | Place::Aside(_) | Place::Taken => None,
        }
    }

    /// Takes a value that has left the keyspace.
    pub(super) fn take_kept(&self, value: usize) -> Option<Kept> {
        let mut values = self.values.write();
        if !matches!(values.by_address.get(&value)?.place, Place::Kept(_)) {
            return None;
        }
        match values.put(value, Place::Taken)? {
            Place::Kept(kept) => Some(kept),
            Place::Slot(_) | Place::Aside(_) | Place::Taken => None,
        }
    }

    /// Takes the capture of a string while a block is shown: its slot is locked, or it has left the
    /// keyspace.
    pub(super) fn take_text(&self, value: usize) -> TextCapture {
        let mut values = self.values.write();
        values
            .by_address
            .get_mut(&value)
            .map(|large| std::mem::take(&mut large.text))
            .unwrap_or_default()
    }

    pub(super) fn put_text(&self, value: usize, text: TextCapture) {
        if let Some(large) = self.values.write().by_address.get_mut(&value) {
            large.text = text;
        }
    }

    /// A value has been shown.
    pub(super) fn remove(&self, value: usize) {
        if self.values.write().remove(value).is_some() {
            self.count.fetch_sub(1, Relaxed);
        }
    }

    /// Frees the values that have left the keyspace. The walk must not read any further.
    pub(super) fn free_kept(&self) {
        let mut values = self.values.write();
        let is_kept = |_: &usize, large: &mut Large| matches!(large.place, Place::Kept(_));
        let kept: Vec<(usize, Large)> = values.by_address.extract_if(.., is_kept).collect();
        drop(values);
        self.count.fetch_sub(kept.len(), Relaxed);
    }

    /// Gives the list up. No other thread is under the global lock. The values that are left may
    /// take long to free.
    pub(super) fn drain(&self) -> LeftValues {
        self.count.store(0, Relaxed);
        LeftValues(std::mem::take(&mut *self.values.write()).by_address)
    }
}

/// Large values that have not been shown when a snapshot was given up.
pub(super) struct LeftValues(BTreeMap<usize, Large>);

impl LeftValues {
    /// The entries that journals have.
    pub(super) fn aside(&self) -> impl Iterator<Item = &SharedEntry> {
        self.0.values().filter_map(|large| match &large.place {
            Place::Aside(shared) => Some(shared),
            Place::Slot(_) | Place::Kept(_) | Place::Taken => None,
        })
    }

    /// The values that are in slots, with their addresses.
    pub(super) fn in_slots(&self) -> impl Iterator<Item = (usize, &Address)> {
        self.0.iter().filter_map(|(&value, large)| match &large.place {
            Place::Slot(address) => Some((value, address)),
            Place::Kept(_) | Place::Aside(_) | Place::Taken => None,
        })
    }
}
