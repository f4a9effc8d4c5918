//! Runs queries.
//!
//! For each partition, `candidates` reads the postings and takes a snapshot of the pages that they
//! point to. `matcher` then judges the entries there. A key lies in one partition, and a snapshot
//! has it once, so it is counted once whatever is written meanwhile.

mod candidates;
mod hit;
mod matcher;
mod nearest;
mod proximity;
mod score;
mod sieve;
mod statistics;
mod top;

pub use hit::{Hit, Order, SortValue};
pub use score::Scorer;
pub use statistics::Statistics;
pub use top::{Found, Top};

use crate::entry::Entry;
use crate::error::{Meter, Result};
use crate::index::{PARTITIONS, vector_id};
use crate::query::{Near, Probe};
use crate::record::Contents;
use crate::{Index, Kind, Query, Record, Scope};
use hit::Match;
use matcher::Matcher;
use smallvec::SmallVec;
use tessera_slot::Slot;

/// About how much of an entry is read for its key and values, and to match it.
const HEAD_BYTES: usize = 96;
const MATCHED_BYTES: usize = 384;

/// The distances of a document for each VECTOR_RANGE clause, if it is within the radius.
type RangeDistances = SmallVec<Option<f64>, 2>;

/// One execution of a query.
struct Run<'a> {
    index: &'a Index,
    query: &'a Query,
    scope: &'a Scope<'a>,
    meter: &'a Meter<'a>,
    matcher: Matcher<'a>,
    /// The index's clock before the first vector search.
    began_at: u64,
    /// For each VECTOR_RANGE clause and partition: ids and distances, sorted by id.
    ranges: Vec<[Vec<(u32, f64)>; PARTITIONS]>,
}

impl Index {
    /// Calls `visit` for each hit, in no particular order, until it returns false. Without
    /// statistics all scores are 0. A KNN query yields its k nearest.
    ///
    /// # Errors
    /// If it is stopped.
    pub fn each(
        &self,
        query: &Query,
        statistics: Option<&Statistics>,
        scope: &Scope<'_>,
        visit: &mut dyn FnMut(Hit) -> bool,
    ) -> Result<()> {
        let meter = Meter::new(scope.stop);
        let run = Run::new(self, query, statistics, scope, &meter)?;
        run.matches(true, &mut |found| meter.allows(16) && visit(found.to_hit()))
    }

    /// The hit that a record would be, whatever the index has for its key. For a KNN query this
    /// says that the record passes the filter and has a distance, not that it is among the nearest.
    ///
    /// # Errors
    /// If it is stopped.
    pub fn recheck(
        &self,
        query: &Query,
        statistics: Option<&Statistics>,
        key: &[u8],
        record: &Record,
        stop: &dyn Fn() -> bool,
    ) -> Result<Option<Hit>> {
        let definition = &*self.definition;
        let Ok(contents) = Contents::of(definition, &record.value) else { return Ok(None) };
        let fingerprint = contents.fingerprint(self.seed);
        let Ok(entry) = Entry::new(definition, key, &contents, fingerprint, None) else {
            return Ok(None);
        };
        let distance = |probe: &Probe| match &definition.fields[probe.field].kind {
            Kind::Vector(options) => options.distance(&probe.vector, contents.vectors(probe.field)),
            _ => None,
        };
        let ranges: RangeDistances =
            query.ranges.iter().map(|it| within(it, distance(it))).collect();
        let knn = query.knn.as_ref().and_then(distance);
        let meter = Meter::new(stop);
        let score = Matcher::new(definition, query, statistics, &meter).score(&entry, &ranges);
        meter.spend(0)?;
        let Some(score) = score else { return Ok(None) };
        let slot = Slot::of_key(key);
        let found = Match { query, id: 0, entry: &entry, slot, score, ranges: &ranges, knn };
        Ok((knn.is_some() == query.knn.is_some()).then(|| found.to_hit()))
    }
}

fn within(probe: &Probe, distance: Option<f64>) -> Option<f64> {
    distance.filter(|&it| matches!(probe.near, Near::Radius { radius, .. } if it <= radius))
}

impl<'a> Run<'a> {
    fn new(
        index: &'a Index,
        query: &'a Query,
        statistics: Option<&'a Statistics>,
        scope: &'a Scope<'a>,
        meter: &'a Meter<'a>,
    ) -> Result<Run<'a>> {
        let matcher = Matcher::new(&index.definition, query, statistics, meter);
        let began_at = index.now();
        let mut run = Run { index, query, scope, meter, matcher, began_at, ranges: Vec::new() };
        for probe in &query.ranges {
            run.ranges.push(run.range(probe)?);
        }
        Ok(run)
    }

    /// Visits the results of the query until `visit` returns false. `reads` says whether it looks
    /// into their entries.
    fn matches(&self, reads: bool, visit: &mut dyn FnMut(&Match<'_>) -> bool) -> Result<()> {
        match &self.query.knn {
            Some(probe) => self.nearest(probe, visit)?,
            None => self.scan(self.matcher.wants_scores(), reads, visit)?,
        }
        self.meter.spend(0)
    }

    /// Visits the documents of the scope that satisfy the query's root.
    fn scan(
        &self,
        wants_scores: bool,
        reads: bool,
        visit: &mut dyn FnMut(&Match<'_>) -> bool,
    ) -> Result<()> {
        let query = self.query;
        for partition in 0..PARTITIONS {
            let snapshot = self.snapshot(partition)?;
            let is_settled = snapshot.is_exact && !wants_scores && query.ranges.is_empty();
            let bytes = if is_settled { usize::from(reads) * HEAD_BYTES } else { MATCHED_BYTES };
            let is_complete = snapshot.visit(bytes, &mut |id, entry, slot, has_changed| {
                if !self.meter.allows(1) {
                    return false;
                }
                if !self.scope.admits(entry, slot) {
                    return true;
                }
                let id = vector_id(partition, id);
                let found = Match { query, id, entry, slot, score: 0.0, ranges: &[], knn: None };
                if is_settled && !has_changed {
                    return visit(&found);
                }
                let ranges = self.range_distances(id, entry, has_changed);
                match self.matcher.score(entry, &ranges) {
                    Some(score) => visit(&Match { score, ranges: &ranges, ..found }),
                    None => true,
                }
            });
            if !is_complete {
                break;
            }
        }
        self.meter.spend(0)
    }
}
