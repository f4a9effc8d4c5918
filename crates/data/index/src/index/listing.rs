//! The keys and tags of an index, and the numbers of FT.INFO.

use super::census::Count;
use super::partition::PAGE_IDS;
use super::{Index, PARTITIONS, Scope};
use crate::Kind;
use crate::entry::{Entry, Space, text_of};
use crate::error::{Meter, Result, invalid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tessera_slot::{Slot, SlotSet};

const PAGES_PER_STEP: usize = 8;
/// The bytes of the result of FT.TAGVALS, with 32 for each tag.
const TAG_BYTES_MAX: usize = 256 << 20;

/// The numbers of FT.INFO. Only `documents` is limited to a scope.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Info {
    /// The documents.
    pub documents: u64,
    /// The words, stems and tags. Each partition counts its own.
    pub terms: u64,
    /// The pairs of a document and a term, a number or a point.
    pub records: u64,
    /// The bytes of the postings.
    pub inverted_bytes: u64,
    /// The bytes of the documents' entries.
    pub document_bytes: u64,
    /// The bytes of the vectors and their graphs.
    pub vector_bytes: u64,
    /// How often a document could not be indexed.
    pub failures: u64,
    /// The error and the key of the latest failure.
    pub last_failure: Option<(String, Vec<u8>)>,
}

impl Info {
    /// Adds the numbers of another shard.
    pub fn add(&mut self, other: &Info) {
        for (own, more) in [
            (&mut self.documents, other.documents),
            (&mut self.terms, other.terms),
            (&mut self.records, other.records),
            (&mut self.inverted_bytes, other.inverted_bytes),
            (&mut self.document_bytes, other.document_bytes),
            (&mut self.vector_bytes, other.vector_bytes),
            (&mut self.failures, other.failures),
        ] {
            *own = own.saturating_add(more);
        }
        self.last_failure = self.last_failure.take().or_else(|| other.last_failure.clone());
    }
}

impl Index {
    /// Some keys of these slots, and the cursor for more. The first cursor is 0. A key that exists
    /// throughout is returned once.
    pub fn keys(&self, cursor: u64, slots: &SlotSet) -> (Vec<Vec<u8>>, Option<u64>) {
        let number = cursor >> 32;
        let Some(partition) = self.partitions.get(number as usize) else {
            return (Vec::new(), None);
        };
        let partition = partition.read();
        let shelves = partition.shelves.iter().skip(cursor as u32 as usize).take(PAGES_PER_STEP);
        let pages: Vec<_> = shelves.map(|shelf| shelf.page.clone()).collect();
        drop(partition);
        let mut keys = Vec::new();
        for page in pages.iter().flatten() {
            let documents = (0..PAGE_IDS).filter_map(|id| page.get(id));
            keys.extend(documents.filter(|it| slots.contains(it.1)).map(|it| it.0.key().to_vec()));
        }
        if pages.len() == PAGES_PER_STEP {
            return (keys, Some(cursor + PAGES_PER_STEP as u64));
        }
        (keys, (number + 1 < PARTITIONS as u64).then_some((number + 1) << 32))
    }

    /// The number and length of a scope's documents.
    pub(crate) fn count(&self, scope: &Scope<'_>, meter: &Meter<'_>) -> Result<Count> {
        if !scope.is_private {
            return Ok(self.census.lock().count(scope.slots));
        }
        let mut count = Count::default();
        self.each_entry(scope, meter, &mut |entry| {
            count.documents += 1;
            count.length += entry.view().length;
            Ok(())
        })?;
        Ok(count)
    }

    /// The numbers of FT.INFO. The documents are those of the scope, and a private one gets no
    /// other number.
    ///
    /// # Errors
    /// If it is stopped.
    pub fn info(&self, scope: &Scope<'_>) -> Result<Info> {
        let documents = self.count(scope, &Meter::new(scope.stop))?.documents;
        if scope.is_private {
            return Ok(Info { documents, ..Info::default() });
        }
        let census = self.census.lock();
        let mut info = Info {
            documents,
            failures: census.failures,
            last_failure: census.last_failure.clone(),
            ..Info::default()
        };
        drop(census);
        info.vector_bytes = self.vector_memory() as u64;
        for partition in &self.partitions {
            let partition = partition.read();
            info.terms += partition.terms.len() as u64;
            info.records += partition.tally.records as u64;
            info.inverted_bytes += partition.tally.inverted_bytes as u64;
            info.document_bytes += partition.tally.document_bytes as u64;
        }
        Ok(info)
    }

    /// The distinct tags of a field in the documents of a scope, sorted.
    ///
    /// # Errors
    /// If it is no tag field, if there are too many, or if it is stopped.
    pub fn tag_values(&self, field: usize, scope: &Scope<'_>) -> Result<Vec<Vec<u8>>> {
        if !self.definition.fields.get(field).is_some_and(|it| matches!(it.kind, Kind::Tag { .. }))
        {
            return Err(invalid!("Not a tag field"));
        }
        let start = Space::Tag(field).term(b"");
        let meter = Meter::new(scope.stop);
        let mut tags: BTreeSet<Vec<u8>> = BTreeSet::new();
        let mut bytes = 0;
        self.each_entry(scope, &meter, &mut |entry| {
            for (term, _) in entry.view().terms(&start) {
                meter.spend(2)?;
                if !tags.contains(text_of(term)) {
                    bytes += 32 + term.len();
                    tags.insert(text_of(term).to_vec());
                }
            }
            if bytes > TAG_BYTES_MAX {
                return Err(invalid!("The tags of a field are limited to {TAG_BYTES_MAX} bytes"));
            }
            Ok(())
        })?;
        Ok(tags.into_iter().collect())
    }

    fn each_entry(
        &self,
        scope: &Scope<'_>,
        meter: &Meter<'_>,
        visit: &mut dyn FnMut(&Entry) -> Result<()>,
    ) -> Result<()> {
        for partition in &self.partitions {
            let pages: Vec<_> =
                partition.read().shelves.iter().flat_map(|it| it.page.clone()).collect();
            for page in pages {
                meter.spend(PAGE_IDS as usize)?;
                let documents = (0..PAGE_IDS).filter_map(|id| page.get(id));
                documents.filter(|it| scope.admits(it.0, it.1)).try_for_each(|it| visit(it.0))?;
            }
        }
        Ok(())
    }
}

impl Scope<'_> {
    #[inline]
    pub(crate) fn admits(&self, entry: &Entry, slot: Slot) -> bool {
        self.slots.contains(slot) && self.may_read.is_none_or(|may_read| may_read(entry.key()))
    }
}
