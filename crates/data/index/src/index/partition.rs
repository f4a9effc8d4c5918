//! The documents of an index whose keys share some bits of their hash, and their postings.
//!
//! A document has a small id, which it keeps while its key exists. Entries lie in pages that are
//! copied on write, so a query takes a snapshot by counting references.

use super::postings::Postings;
use super::term::Term;
use crate::entry::Entry;
use roaring::RoaringBitmap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tessera_slot::Slot;

/// The ids of one page.
pub(crate) const PAGE_IDS: u32 = 128;
/// The postings know only so much of a term. This bounds their memory and the work under a lock.
pub(crate) const TERM_BYTES_MAX: usize = 256;

/// Bytes in a B-tree whose nodes are a little more than half full.
const TERM_BYTES: usize = 92;
const PAIR_BYTES: usize = 28;
const KEY_BYTES: usize = 14;

pub(crate) fn clipped(term: &[u8]) -> &[u8] {
    &term[..term.len().min(TERM_BYTES_MAX)]
}

/// A key that sorts as the number does, and is the same for both zeros.
pub(crate) fn number_key(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}

/// Something by which the postings find a document.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature<'a> {
    Term(&'a [u8]),
    /// A field, and the key of a number or a point.
    Number(usize, u64),
}

#[derive(Clone, Default)]
pub(crate) struct Page {
    entries: Vec<Option<Entry>>,
    slots: Vec<Slot>,
}

impl Page {
    #[inline]
    pub(crate) fn get(&self, id: u32) -> Option<(&Entry, Slot)> {
        let at = (id % PAGE_IDS) as usize;
        Some((self.entries.get(at)?.as_ref()?, self.slots[at]))
    }

    pub(super) fn memory(&self) -> usize {
        64 + self.entries.len().next_power_of_two() * (size_of::<Entry>() + size_of::<Slot>())
    }
}

#[derive(Default)]
pub(crate) struct Shelf {
    /// The index's clock at the latest change of a document here, or of its postings.
    pub(crate) changed_at: u64,
    pub(crate) page: Option<Arc<Page>>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) document_bytes: usize,
    pub(super) inverted_bytes: usize,
    /// Pairs of a feature and a document.
    pub(super) records: usize,
}

#[derive(Default)]
pub(crate) struct Partition {
    pub(crate) shelves: Vec<Shelf>,
    /// The latest `changed_at` of any shelf.
    pub(crate) changed_at: u64,
    /// The ids that have an entry.
    pub(crate) live: RoaringBitmap,
    /// The ids whose postings are being changed in several steps.
    pub(crate) editing: Vec<u32>,
    pub(super) terms: BTreeMap<Term, Postings>,
    /// By field: keys and ids.
    pub(crate) numbers: Vec<BTreeSet<(u64, u32)>>,
    pub(super) deadlines: BTreeSet<(u64, u32)>,
    pub(super) tally: Tally,
    /// The hash of a key in the upper half, and its id in the lower.
    keys: BTreeSet<u64>,
    /// The unused ids below `ids`.
    free: RoaringBitmap,
    ids: u32,
}

impl Partition {
    pub(crate) fn get(&self, id: u32) -> Option<(&Entry, Slot)> {
        self.shelves.get((id / PAGE_IDS) as usize)?.page.as_ref()?.get(id)
    }

    pub(crate) fn find(&self, hash: u32, key: &[u8]) -> Option<(u32, &Entry, Slot)> {
        let first = u64::from(hash) << 32;
        self.keys.range(first..=first | u64::from(u32::MAX)).find_map(|&pair| {
            let (entry, slot) = self.get(pair as u32)?;
            (entry.key() == key).then_some((pair as u32, entry, slot))
        })
    }

    pub(crate) fn terms_from(&self, first: &[u8]) -> impl Iterator<Item = (&[u8], &Postings)> {
        self.terms.range(Term::new(first)..).map(|(term, postings)| (term.bytes(), postings))
    }

    pub(crate) fn postings(&self, term: &[u8]) -> Option<&Postings> {
        self.terms.get(&Term::new(term))
    }

    /// Takes the lowest unused id, if it is below `limit`.
    pub(super) fn reserve(&mut self, limit: u32) -> Option<u32> {
        if let Some(id) = self.free.min() {
            self.free.remove(id);
            return Some(id);
        }
        let id = self.ids;
        self.ids = limit.min(id + 1);
        (id < limit).then_some(id)
    }

    /// Gives back an id that has no entry and no postings.
    pub(super) fn release(&mut self, id: u32) {
        self.free.insert(id);
        if self.free.len() == u64::from(self.ids) {
            *self = Partition { changed_at: self.changed_at, ..Partition::default() };
        }
    }

    pub(super) fn touch(&mut self, id: u32, now: u64) {
        let shelf = (id / PAGE_IDS) as usize;
        if self.shelves.len() <= shelf {
            self.shelves.resize_with(shelf + 1, Shelf::default);
        }
        self.shelves[shelf].changed_at = now;
        self.changed_at = now;
    }

    /// Replaces or removes the entry of an id, which must have been touched. Returns its former
    /// page if a query has that.
    pub(super) fn store(
        &mut self,
        id: u32,
        hash: u32,
        slot: Slot,
        entry: Option<&Entry>,
    ) -> Option<Arc<Page>> {
        let shelf = &mut self.shelves[(id / PAGE_IDS) as usize];
        let former = shelf.page.as_ref().filter(|page| Arc::strong_count(page) > 1).cloned();
        let mut bytes = self.tally.document_bytes - shelf.page.as_deref().map_or(0, Page::memory);
        let page = Arc::make_mut(shelf.page.get_or_insert_default());
        let at = (id % PAGE_IDS) as usize;
        if page.entries.len() <= at {
            page.entries.resize((at + 1).next_power_of_two(), None);
            page.slots.resize(page.entries.len(), slot);
        }
        page.slots[at] = slot;
        let old = std::mem::replace(&mut page.entries[at], entry.cloned());
        if entry.is_none() && page.entries.iter().all(Option::is_none) {
            shelf.page = None;
        }
        bytes += shelf.page.as_deref().map_or(0, Page::memory);
        let key = u64::from(hash) << 32 | u64::from(id);
        if let Some(old) = &old {
            let had_deadline = old.deadline().is_some_and(|at| self.deadlines.remove(&(at, id)));
            bytes -= old.memory() + KEY_BYTES + usize::from(had_deadline) * PAIR_BYTES;
        } else {
            self.keys.insert(key);
            self.live.insert(id);
        }
        if let Some(new) = entry {
            let has_deadline = new.deadline().is_some_and(|at| self.deadlines.insert((at, id)));
            bytes += new.memory() + KEY_BYTES + usize::from(has_deadline) * PAIR_BYTES;
        } else {
            self.keys.remove(&key);
            self.live.remove(id);
        }
        self.tally.document_bytes = bytes;
        former
    }

    /// Adds a posting that is absent, or removes one that is present.
    pub(super) fn post(&mut self, id: u32, feature: Feature<'_>, is_present: bool) {
        let (before, after) = match feature {
            Feature::Term(term) => self.post_term(id, term, is_present),
            Feature::Number(field, key) if is_present => {
                if self.numbers.len() <= field {
                    self.numbers.resize_with(field + 1, BTreeSet::new);
                }
                self.numbers[field].insert((key, id));
                (0, PAIR_BYTES)
            }
            Feature::Number(field, key) => {
                self.numbers[field].remove(&(key, id));
                (PAIR_BYTES, 0)
            }
        };
        self.tally.inverted_bytes = self.tally.inverted_bytes + after - before;
        self.tally.records = self.tally.records + 2 * usize::from(is_present) - 1;
    }

    /// Returns the bytes of the term before and after.
    fn post_term(&mut self, id: u32, term: &[u8], is_present: bool) -> (usize, usize) {
        let term = Term::new(term);
        let fixed = TERM_BYTES + term.memory();
        let Some(postings) = self.terms.get_mut(&term) else {
            assert!(is_present, "the postings have every term of an entry");
            self.terms.insert(term, Postings::of(&[id]));
            return (0, fixed);
        };
        let before = fixed + postings.memory();
        postings.set(id, is_present);
        if is_present || postings.len() > 0 {
            return (before, fixed + postings.memory());
        }
        self.terms.remove(&term);
        (before, 0)
    }
}
