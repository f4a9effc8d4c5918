//! The inverses of changes of entries, so that they can be rolled back.
//!
//! A lookup that has a journal records every change that is made through it:
//! - A deleted or overwritten entry is moved aside, and a renamed one is noted.
//! - A long string records the bytes that are overwritten.
//! - A large collection records its changes by element ([`tessera_collections::undo`]).
//! - A short string or a compact collection is copied.
//!
//! Once the journal has a key's whole entry, or knows that there was none, the key is *saved*, and
//! later changes record nothing. A value is also copied when its inverses have outgrown it. The
//! journal's size is therefore bounded by the data that it covers, however many writes there are.
//!
//! Deliberately not here: the log, events, and access clocks.

use crate::discard::SAMPLES;
use crate::entry::{Entry, NewValue, StringRef, Value};
use crate::hash::KeyHash;
use crate::keyspace::Keyspace;
use crate::lookup::{Found, Lookup};
use crate::slot::SlotGuard;
use crate::snapshot::Aside;
use std::collections::BTreeMap;
use std::ops::Range;
use tessera_collections::module::Module;
use tessera_collections::undo::{self, Inverse};
use tessera_collections::{Collection, Hash, Kind, List, Set, SortedSet, Stream};
use tessera_memory::{Adjustment, Scope};
use tessera_slot::{Millis, Slot};

/// The number of keys that are searched without an index.
const UNINDEXED: usize = 16;
/// The length up to which a string is copied, in bytes.
const SHORT: usize = 1024;
/// The bytes of inverses that a key may have, however small its value is.
const ALLOWANCE: usize = 64 << 10;
/// The bytes up to which an emptied journal keeps its buffers.
const REUSED: usize = 16 << 10;

/// The locked slots in which a journal is rolled back.
pub trait LockedSlots<'k> {
    /// The guard of a slot that has a key of the journal.
    fn guard(&mut self, slot: Slot) -> &mut SlotGuard<'k>;
}

/// A key that has changed.
struct Changed {
    db: usize,
    hash: KeyHash,
    /// Its place in [`Journal::names`].
    name: Range<usize>,
    is_saved: bool,
    /// The bytes of its inverses.
    recorded: usize,
    /// The value of `recorded` at which it is next compared with the size of the value.
    allowance: usize,
}

/// The inverse of a change of one key.
enum Step {
    /// The key had this entry, or none.
    Entry(Option<Aside>),
    /// The entry came from the key with this number.
    MovedFrom(usize),
    Expiry(Option<Millis>),
    /// The string had this length, and these bytes at these offsets.
    Text(usize, Vec<(usize, Vec<u8>)>),
    /// The collection's inverses begin at this place in [`Journal::inverses`].
    Elements(usize),
}

/// The inverses of a series of changes. Nothing else may change its keys before a rollback.
#[derive(Default)]
pub struct Journal {
    names: Vec<u8>,
    keys: Vec<Changed>,
    /// The numbers of the keys after the first [`UNINDEXED`], by hash and database.
    index: BTreeMap<(u64, usize), usize>,
    /// Each with the number of its key.
    steps: Vec<(usize, Step)>,
    inverses: Vec<Inverse>,
    /// The key whose value was taken out, and goes to the next key that is created.
    moving: Option<usize>,
    bytes: usize,
    /// The bytes of the old values and inverses, which are working memory unless they return.
    departed: usize,
    departing: Adjustment,
}

impl Journal {
    /// The approximate bytes that it has copied. Data that was only moved aside does not count.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The approximate bytes of old values and inverses that it keeps, whether copied or moved.
    #[inline]
    pub fn kept(&self) -> usize {
        self.departed
    }

    /// The keys that have changed.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|key| &self.names[key.name.clone()])
    }

    /// Keeps all changes, and becomes empty. Large values are freed in the background.
    pub fn commit(&mut self, keyspace: &Keyspace) {
        while let Some((_, step)) = self.steps.pop() {
            if let Step::Entry(Some(aside)) = step {
                aside.take(|entry| {
                    keyspace.let_go(entry);
                });
            }
        }
        self.departed = 0;
        self.departing.set_departing(0);
        if self.bytes + size_of_val(&self.inverses[..]) > REUSED {
            *self = Journal::default();
        }
        if self.keys.len() > UNINDEXED {
            self.index.clear();
        }
        self.names.clear();
        self.keys.clear();
        self.inverses.clear();
        self.bytes = 0;
    }

    /// Takes all changes back.
    pub fn roll_back<'k>(self, slots: &mut dyn LockedSlots<'k>) {
        let Journal { names, keys, steps, mut inverses, departing: _departing, .. } = self;
        for (key, step) in steps.into_iter().rev() {
            let key = &keys[key];
            match (step, key.lookup(&names, slots)) {
                (Step::Entry(old), lookup) => {
                    let vacant = match lookup {
                        Lookup::Found(found) => found.vacate(&names[key.name.clone()]),
                        Lookup::Vacant(vacant) => vacant,
                    };
                    let Some(old) = old else { continue };
                    old.take(|entry| {
                        let expiry = entry.expiry();
                        let access = entry.access();
                        vacant.insert(NewValue::Owned(entry.into_value()), expiry, access);
                    });
                }
                (Step::MovedFrom(source), Lookup::Found(found)) => {
                    let access = found.entry().access();
                    let (value, expiry) = found.remove();
                    let Lookup::Vacant(vacant) = keys[source].lookup(&names, slots) else {
                        unreachable!("later changes of the source are undone");
                    };
                    vacant.insert(NewValue::Owned(value), expiry, access);
                }
                (Step::Expiry(old), Lookup::Found(mut found)) => found.set_expiry(old),
                (Step::Text(len, old), Lookup::Found(found)) => restore_text(found, len, &old),
                (Step::Elements(first), Lookup::Found(found)) => {
                    restore_elements(found, inverses.split_off(first));
                }
                // The key has expired for good, or the node has dropped its data.
                (Step::Elements(first), Lookup::Vacant(_)) => inverses.truncate(first),
                (_, Lookup::Vacant(_)) => {}
            }
        }
    }

    /// The number of a key, which is added if it is new.
    #[inline]
    fn number_of(&mut self, db: usize, hash: KeyHash, name: &[u8]) -> usize {
        let is_it = |key: &Changed| {
            key.hash == hash && key.db == db && self.names[key.name.clone()] == *name
        };
        if let Some(number) = self.keys.iter().take(UNINDEXED).position(is_it) {
            return number;
        }
        let (_scope, number) = (Scope::working(), self.keys.len());
        if number >= UNINDEXED {
            let known = self.index.entry((hash.code.0, db)).or_insert(number);
            if self.keys.get(*known).is_some_and(is_it) {
                return *known;
            }
            // After a collision the other key is added again, and only records more than it must.
            *known = number;
        }
        let start = self.names.len();
        self.names.extend_from_slice(name);
        self.bytes += size_of::<Changed>() + name.len();
        let name = start..self.names.len();
        self.keys.push(Changed {
            db,
            hash,
            name,
            is_saved: false,
            recorded: 0,
            allowance: ALLOWANCE,
        });
        number
    }

    /// The number of a key that is about to change, unless it is saved.
    pub(crate) fn unsaved(&mut self, db: usize, hash: KeyHash, name: &[u8]) -> Option<usize> {
        let key = self.number_of(db, hash, name);
        (!self.keys[key].is_saved).then_some(key)
    }

    /// As [`Journal::unsaved`], for an edit. Saves a value that its inverses have outgrown.
    fn needs_inverse(&mut self, db: usize, hash: KeyHash, entry: &Entry) -> Option<usize> {
        let key = self.unsaved(db, hash, entry.key())?;
        let changed = &mut self.keys[key];
        if changed.recorded > changed.allowance {
            changed.allowance = 2 * changed.recorded;
            if changed.recorded > entry.memory(SAMPLES) {
                self.save_copy(key, entry);
                return None;
            }
        }
        Some(key)
    }

    #[inline]
    fn push(&mut self, key: usize, step: Step, bytes: usize) {
        let _scope = Scope::working();
        self.steps.push((key, step));
        self.count(key, size_of::<(usize, Step)>() + bytes);
    }

    #[inline]
    fn count(&mut self, key: usize, bytes: usize) {
        self.keys[key].recorded += bytes;
        self.bytes += bytes;
    }

    /// Notes further bytes of data that are kept only for a rollback.
    #[inline]
    pub(crate) fn note_departure(&mut self, bytes: usize) {
        self.departed += bytes;
        self.departing.set_departing(self.departed);
    }

    /// Takes over the former entry of a key.
    #[inline]
    pub(crate) fn save(&mut self, key: usize, old: Option<Aside>) {
        self.keys[key].is_saved = true;
        self.push(key, Step::Entry(old), 0);
    }

    fn save_copy(&mut self, key: usize, entry: &Entry) {
        self.bytes += entry.memory(SAMPLES);
        let _scope = Scope::data();
        self.note_departure(entry.allocated(SAMPLES));
        self.save_value(key, entry, entry.clone_value());
    }

    fn save_value(&mut self, key: usize, entry: &Entry, value: Value) {
        let copy = Entry::new(b"", NewValue::Owned(value), entry.expiry(), entry.access());
        self.save(key, Some(Aside::Own(copy)));
    }

    /// The value of a key is taken out, and goes to the next key that is created.
    pub(crate) fn on_taken(&mut self, db: usize, hash: KeyHash, name: &[u8]) {
        debug_assert!(self.moving.is_none(), "a value that was taken out has been placed");
        self.moving = self.unsaved(db, hash, name);
    }

    /// A key is created.
    pub(crate) fn on_created(&mut self, db: usize, hash: KeyHash, name: &[u8]) {
        let key = self.number_of(db, hash, name);
        if let Some(source) = self.moving.take() {
            // The source needs this value back as it is now.
            self.keys[key].is_saved = false;
            self.push(key, Step::MovedFrom(source), 0);
        } else if !self.keys[key].is_saved {
            self.save(key, None);
        }
    }

    /// The expiry of an entry is about to change.
    pub(crate) fn before_expiry(&mut self, db: usize, hash: KeyHash, entry: &Entry) {
        if let Some(key) = self.needs_inverse(db, hash, entry) {
            self.push(key, Step::Expiry(entry.expiry()), 0);
        }
    }

    /// A string is about to change in these ranges, and may grow.
    pub(crate) fn before_text(
        &mut self,
        db: usize,
        hash: KeyHash,
        entry: &Entry,
        ranges: &[Range<usize>],
    ) {
        let Some(key) = self.needs_inverse(db, hash, entry) else { return };
        let Some(StringRef::Bytes(text)) = entry.string() else {
            unreachable!("an integer is replaced before it is edited");
        };
        let len = text.len();
        if len <= SHORT || ranges.iter().any(|range| range.start == 0 && range.end >= len) {
            return self.save_copy(key, entry);
        }
        let _scope = Scope::working();
        let within = ranges.iter().filter(|range| range.start < len);
        let old: Vec<_> = within
            .map(|range| (range.start, text[range.start..range.end.min(len)].to_vec()))
            .collect();
        let bytes = old.iter().map(|part| size_of_val(part) + part.1.len()).sum();
        self.push(key, Step::Text(len, old), bytes);
    }

    /// A collection is about to change. True: [`Journal::after_elements`] must follow.
    pub(crate) fn before_elements(&mut self, db: usize, hash: KeyHash, entry: &Entry) -> bool {
        let Some(key) = self.needs_inverse(db, hash, entry) else { return false };
        if !entry.any_collection().is_some_and(|value| undo::has_inverses(&value)) {
            self.save_copy(key, entry);
            return false;
        }
        if !matches!(self.steps.last(), Some((last, Step::Elements(_))) if *last == key) {
            self.push(key, Step::Elements(self.inverses.len()), 0);
        }
        undo::begin(std::mem::take(&mut self.inverses));
        true
    }

    /// The change of a collection is complete.
    pub(crate) fn after_elements(&mut self, entry: &Entry) {
        let key = self.steps.last().expect("the change has its step").0;
        let recording = undo::end();
        self.inverses = recording.inverses;
        self.count(key, recording.bytes);
        self.note_departure(recording.bytes);
        if let Some(whole) = recording.whole {
            self.save_value(key, entry, Value::Collection(whole));
        }
    }
}

impl Changed {
    fn lookup<'g, 'k, 'n>(
        &self,
        names: &'n [u8],
        slots: &'g mut dyn LockedSlots<'k>,
    ) -> Lookup<'g, 'k, 'n> {
        slots.guard(self.hash.slot()).lookup(self.db, &names[self.name.clone()], self.hash)
    }
}

fn restore_text(mut found: Found<'_, '_>, len: usize, old: &[(usize, Vec<u8>)]) {
    let ranges = old.iter().map(|(at, bytes)| *at..at + bytes.len());
    found.edit_string(ranges.chain(std::iter::once(len..usize::MAX)), |text| {
        if text.len() > 2 * len {
            *text = text[..len].to_vec();
        }
        text.truncate(len);
        for (at, bytes) in old {
            text[*at..][..bytes.len()].copy_from_slice(bytes);
        }
    });
}

fn restore_elements(found: Found<'_, '_>, inverses: Vec<Inverse>) {
    fn apply<T: Collection + 'static>(mut found: Found<'_, '_>, inverses: Vec<Inverse>) {
        let mut value = found.edit::<T>().expect("the caller has looked at the type");
        inverses.into_iter().rev().for_each(|inverse| inverse(&mut *value));
    }
    match found.kind() {
        Kind::List => apply::<List>(found, inverses),
        Kind::Set => apply::<Set>(found, inverses),
        Kind::Hash => apply::<Hash>(found, inverses),
        Kind::SortedSet => apply::<SortedSet>(found, inverses),
        Kind::Stream => apply::<Stream>(found, inverses),
        Kind::Module => apply::<Module>(found, inverses),
        Kind::String => unreachable!("later changes of the key are undone"),
    }
}

#[cfg(test)]
mod tests;
