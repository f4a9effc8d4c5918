//! Adds, replaces and removes documents.
//!
//! A document gets its vectors first, then its new postings, then its entry, and loses its old
//! postings last. So a query that sees an entry also sees vectors that are at least as new.

use super::partition::{Feature, clipped, number_key};
use super::{Index, PARTITIONS, vector_id};
use crate::entry::Entry;
use crate::error::{Result, invalid};
use crate::record::Contents;
use crate::{Kind, Record};
use std::sync::atomic::Ordering;
use tessera_slot::Slot;

/// The postings that are changed while a partition stays locked.
const EDITS_PER_STEP: usize = 512;
/// The ids of a partition, so that those of vectors fit 32 bits.
const IDS_MAX: u32 = u32::MAX / PARTITIONS as u32;

#[derive(Clone, Copy)]
enum Edit<'a> {
    Add(Feature<'a>),
    Store,
    Drop(Feature<'a>),
}

/// Where a document is.
#[derive(Clone, Copy)]
struct Place {
    partition: usize,
    hash: u32,
    id: u32,
    slot: Slot,
}

impl Index {
    /// Indexes a document in place of any with the same key. If one of its values is invalid, the
    /// key is removed and counted as a failure. A record without indexed changes costs little.
    pub fn put(&self, key: &[u8], slot: Slot, record: &Record) {
        if let Err(error) = self.try_put(key, slot, record) {
            self.remove(key);
            let mut census = self.census.lock();
            census.failures += 1;
            census.last_failure = Some((error.to_string(), key[..key.len().min(1024)].to_vec()));
        }
    }

    /// Removes the document with this key, if there is one.
    pub fn remove(&self, key: &[u8]) {
        let Some((place, old)) = self.lookup(key) else { return };
        self.replace(place, Some(&old), None);
        for (_, vectors) in &self.vectors {
            vectors.remove(vector_id(place.partition, place.id));
        }
        self.partitions[place.partition].write().release(place.id);
        self.outlived.add_entry(old);
    }

    /// A hash of a record's indexed values. If a hit has the same, the record still matches.
    pub fn fingerprint(&self, record: &Record) -> u64 {
        Contents::of(&self.definition, &record.value).map_or(0, |it| it.fingerprint(self.seed))
    }

    fn lookup(&self, key: &[u8]) -> Option<(Place, Entry)> {
        let (partition, hash) = self.locate(key);
        let locked = self.partitions[partition].read();
        let (id, entry, slot) = locked.find(hash, key)?;
        Some((Place { partition, hash, id, slot }, entry.clone()))
    }

    fn try_put(&self, key: &[u8], slot: Slot, record: &Record) -> Result<()> {
        let contents = Contents::of(&self.definition, &record.value)?;
        let fingerprint = contents.fingerprint(self.seed);
        let mut old = self.lookup(key);
        if let Some((place, old)) = old.take_if(|(_, old)| old.fingerprint() == fingerprint) {
            if old.deadline() != record.deadline {
                self.edit(place, &[Edit::Store], Some(&old.with_deadline(record.deadline)));
                self.outlived.add_entry(old);
            }
            return Ok(());
        }
        let entry = Entry::new(&self.definition, key, &contents, fingerprint, record.deadline)?;
        let place = match &old {
            Some((place, _)) => *place,
            None => {
                let (partition, hash) = self.locate(key);
                let id = self.partitions[partition].write().reserve(IDS_MAX);
                Place {
                    partition,
                    hash,
                    id: id.ok_or_else(|| invalid!("The index is full"))?,
                    slot,
                }
            }
        };
        let id = vector_id(place.partition, place.id);
        for (field, vectors) in &self.vectors {
            match contents.vectors(*field) {
                [] => vectors.remove(id),
                bytes => vectors.set(id, bytes).expect("contents have only valid vectors"),
            }
        }
        self.replace(place, old.as_ref().map(|it| &it.1), Some(&entry));
        old.into_iter().for_each(|(_, old)| self.outlived.add_entry(old));
        Ok(())
    }

    fn replace(&self, place: Place, old: Option<&Entry>, new: Option<&Entry>) {
        let before = old.map(|entry| self.features(entry)).unwrap_or_default();
        let after = new.map(|entry| self.features(entry)).unwrap_or_default();
        let mut edits = Vec::with_capacity(before.len() + after.len() + 1);
        edits.extend(difference(&after, &before).map(Edit::Add));
        edits.push(Edit::Store);
        edits.extend(difference(&before, &after).map(Edit::Drop));
        // The census counts a slot for as long as a query can find a document in it.
        if let Some(new) = new {
            self.census.lock().add(place.slot, new.view().length);
        }
        self.edit(place, &edits, new);
        if let Some(old) = old {
            self.census.lock().subtract(place.slot, old.view().length);
        }
    }

    /// Sorted and distinct.
    fn features<'a>(&self, entry: &'a Entry) -> Vec<Feature<'a>> {
        let view = entry.view();
        let mut all: Vec<_> = view.terms(b"").map(|it| Feature::Term(clipped(it.0))).collect();
        let terms = all.len();
        for (at, stored) in view.all_values() {
            let field = &self.definition.fields[at];
            let feature = |key| Feature::Number(at, key);
            match field.kind {
                _ if field.no_index => {}
                Kind::Numeric => all.extend(stored.numbers().map(number_key).map(feature)),
                Kind::Geo => all.extend(stored.points().map(|point| feature(point.key()))),
                _ => {}
            }
        }
        all[terms..].sort_unstable();
        all.dedup();
        all
    }

    fn edit(&self, place: Place, edits: &[Edit<'_>], entry: Option<&Entry>) {
        let Place { id, .. } = place;
        let (last, mut former_page) = ((edits.len() - 1) / EDITS_PER_STEP, None);
        for (nth, step) in edits.chunks(EDITS_PER_STEP).enumerate() {
            let mut partition = self.partitions[place.partition].write();
            let before = partition.tally;
            partition.touch(id, self.clock.fetch_add(1, Ordering::SeqCst) + 1);
            for edit in step {
                match *edit {
                    Edit::Add(feature) => partition.post(id, feature, true),
                    Edit::Store => former_page = partition.store(id, place.hash, place.slot, entry),
                    Edit::Drop(feature) => partition.post(id, feature, false),
                }
            }
            partition.editing.retain(|&other| other != id);
            if nth < last {
                partition.editing.push(id);
            }
            let after = partition.tally;
            self.bytes.fetch_add(after.document_bytes + after.inverted_bytes, Ordering::Relaxed);
            self.bytes.fetch_sub(before.document_bytes + before.inverted_bytes, Ordering::Relaxed);
            let deadline = partition.deadlines.first().map_or(u64::MAX, |it| it.0);
            self.deadlines[place.partition].store(deadline, Ordering::Release);
        }
        former_page.into_iter().for_each(|page| self.outlived.add_page(page));
    }
}

/// The features of one sorted list that the other lacks.
fn difference<'a>(
    own: &[Feature<'a>],
    mut other: &[Feature<'a>],
) -> impl Iterator<Item = Feature<'a>> {
    own.iter().copied().filter(move |feature| {
        while other.first().is_some_and(|it| it < feature) {
            other = &other[1..];
        }
        other.first() != Some(feature)
    })
}
