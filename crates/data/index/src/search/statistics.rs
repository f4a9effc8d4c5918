//! The counts on which scores depend.

use super::candidates::expand;
use crate::error::{Meter, Result, invalid};
use crate::index::PARTITIONS;
use crate::index::partition::{Partition, clipped};
use crate::index::postings::Postings;
use crate::query::Clause;
use crate::{Index, Query, Scope};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The distinct words that the patterns of a scored query may match in one index.
const EXPANSIONS_MAX: usize = 200_000;

/// The counts of all documents that one query needs. The sum over shards gives the same scores as
/// one index with all of their documents.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statistics {
    pub(super) documents: u64,
    /// The sum of their weighted numbers of words.
    pub(super) length: u64,
    /// The number of documents with each term.
    terms: BTreeMap<Vec<u8>, u64>,
}

impl Statistics {
    /// Adds those of another shard.
    pub fn add(&mut self, other: &Statistics) {
        self.documents = self.documents.saturating_add(other.documents);
        self.length = self.length.saturating_add(other.length);
        other.terms.iter().for_each(|(term, &count)| self.add_term(term, count));
    }

    fn add_term(&mut self, term: &[u8], count: u64) {
        if let Some(own) = self.terms.get_mut(term) {
            *own = own.saturating_add(count);
        } else if count > 0 {
            self.terms.insert(term.to_vec(), count);
        }
    }

    pub(super) fn documents_with(&self, term: &[u8]) -> u64 {
        self.terms.get(clipped(term)).copied().unwrap_or(0)
    }
}

/// The documents of a scope, or all, and the units of work to count them.
fn count(partition: &Partition, postings: &Postings, scope: Option<&Scope<'_>>) -> (u64, usize) {
    let Some(scope) = scope else { return (postings.len() as u64, 4) };
    let is_inside = |id: &u32| {
        partition.get(*id).is_some_and(|(entry, slot)| match scope.is_private {
            true => scope.admits(entry, slot),
            false => scope.slots.contains(slot),
        })
    };
    (postings.iter().filter(is_inside).count() as u64, 4 + postings.len() / 4)
}

impl Index {
    /// The statistics of a query for the documents of a scope.
    ///
    /// # Errors
    /// If its patterns match too many words, or if it is stopped.
    pub fn statistics(&self, query: &Query, scope: &Scope<'_>) -> Result<Statistics> {
        if !query.needs_statistics() {
            return Ok(Statistics::default());
        }
        let meter = Meter::new(scope.stop);
        let is_partial = scope.is_private || !self.census.lock().is_within(scope.slots);
        let partial = is_partial.then_some(scope);
        let all = self.count(scope, &meter)?;
        let mut terms: Vec<&[u8]> = Vec::new();
        let mut patterns = Vec::new();
        query.root.visit_positive(&mut |node| match &node.clause {
            Clause::Word { term, .. } => terms.push(clipped(&query.terms[*term])),
            Clause::Tags { terms: all, .. } => {
                terms.extend(all.iter().map(|&it| clipped(&query.terms[it])))
            }
            Clause::Pattern(pattern) => patterns.push(&**pattern),
            _ => {}
        });
        let mut total =
            Statistics { documents: all.documents, length: all.length, ..Statistics::default() };
        // A term that several clauses have is counted again, and the new count replaces the old.
        for pattern in patterns {
            let mut own = Statistics::default();
            for number in 0..PARTITIONS {
                expand(
                    self,
                    number,
                    pattern,
                    usize::MAX,
                    &meter,
                    &mut |partition, term, postings| {
                        let (documents, units) = count(partition, postings, partial);
                        if own.terms.len() <= EXPANSIONS_MAX {
                            own.add_term(term, documents);
                        }
                        units
                    },
                )?;
            }
            total.terms.extend(own.terms);
            if total.terms.len() > EXPANSIONS_MAX {
                return Err(invalid!(
                    "The patterns of a query may match {EXPANSIONS_MAX} words at most"
                ));
            }
        }
        for term in terms {
            total.terms.remove(term);
            for partition in &self.partitions {
                let partition = partition.read();
                let counted = partition.postings(term).map(|it| count(&partition, it, partial));
                drop(partition);
                let (documents, units) = counted.unwrap_or((0, 4));
                total.add_term(term, documents);
                meter.spend(units)?;
            }
        }
        Ok(total)
    }
}
