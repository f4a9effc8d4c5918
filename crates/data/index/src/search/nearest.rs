//! KNN and VECTOR_RANGE.
//!
//! A KNN query first searches among the candidates of the postings, and matches only the neighbors
//! that it gets. If too few of them pass, it matches all candidates and searches among those. If
//! even the postings take long, as for a wide range of numbers, it tries without them first.
//!
//! The path through a graph depends on all of its vectors, so a private scope uses no graph.
//!
//! A vector index knows only ids, and an id may pass to another key at any time. So the distance of
//! a document that has changed during the query is computed again.

use super::candidates::changed_pages;
use super::hit::Match;
use super::{RangeDistances, Run, within};
use crate::entry::Entry;
use crate::error::{Result, invalid};
use crate::index::partition::PAGE_IDS;
use crate::index::{PARTITIONS, split_vector_id, vector_id};
use crate::query::{Clause, Near, Probe};
use crate::{Error, Kind};
use roaring::RoaringBitmap;
use tessera_slot::Slot;
use tessera_vector::{Algorithm, Filter, QueryError, QueryInput};

/// With fewer candidates, it costs little to match them all before the search.
const FEW_CANDIDATES: usize = 512;

/// Ids by partition.
#[derive(Default)]
struct Ids([RoaringBitmap; PARTITIONS]);

impl Filter for Ids {
    fn contains(&self, id: u32) -> bool {
        let (partition, id) = split_vector_id(id);
        self.0[partition].contains(id)
    }

    fn count(&self) -> usize {
        self.0.iter().map(|ids| ids.len() as usize).sum()
    }

    fn ids(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        let partitions = self.0.iter().enumerate();
        Box::new(partitions.flat_map(|(at, ids)| ids.iter().map(move |id| vector_id(at, id))))
    }
}

struct Neighbor {
    id: u32,
    entry: Entry,
    slot: Slot,
    score: f64,
    ranges: RangeDistances,
    distance: f64,
}

fn failed(error: QueryError) -> Error {
    match error {
        QueryError::Stopped => Error::Timeout,
        QueryError::Invalid(_) => invalid!("Error parsing vector similarity query: {error}"),
    }
}

impl Run<'_> {
    /// The ids within the radius of a VECTOR_RANGE clause, and their distances.
    pub(super) fn range(&self, probe: &Probe) -> Result<[Vec<(u32, f64)>; PARTITIONS]> {
        let mut lists: [Vec<(u32, f64)>; PARTITIONS] = Default::default();
        let Near::Radius { radius, epsilon } = probe.near else { return Ok(lists) };
        if self.scope.is_private {
            self.measure_all(probe, &mut |id, distance| {
                let (partition, id) = split_vector_id(id);
                lists[partition].extend(within(probe, Some(distance)).map(|it| (id, it)));
            })?;
            return Ok(lists);
        }
        let search = QueryInput { query: &probe.vector, filter: None, stop: self.scope.stop };
        let found =
            self.index.vectors(probe.field).within(search, radius, epsilon).map_err(failed)?;
        for (id, distance) in found {
            let (partition, id) = split_vector_id(id);
            lists[partition].push((id, distance));
        }
        for list in &mut lists {
            self.meter.spend(list.len())?;
            list.sort_unstable_by_key(|it| it.0);
        }
        Ok(lists)
    }

    /// Visits the id and the distance of each document of the scope, by ascending id in each
    /// partition.
    fn measure_all(&self, probe: &Probe, visit: &mut dyn FnMut(u32, f64)) -> Result<()> {
        for (number, partition) in self.index.partitions.iter().enumerate() {
            let live = partition.read().live.clone();
            for local in live {
                self.meter.spend(1)?;
                let found = partition.read().get(local).map(|(entry, slot)| (entry.clone(), slot));
                let id = vector_id(number, local);
                if let Some((entry, slot)) = found
                    && self.scope.admits(&entry, slot)
                    && let Some(distance) = self.distance(probe, id, &entry)
                {
                    visit(id, distance);
                }
            }
        }
        Ok(())
    }

    /// The k nearest that match, by measuring all that do.
    fn exact_neighbors(&self, probe: &Probe, k: usize) -> Result<Vec<Neighbor>> {
        let mut all = Vec::new();
        self.scan(false, true, &mut |found| {
            let distance = self.distance(probe, found.id, found.entry);
            all.extend(distance.map(|it| (it + 0.0, found.entry.clone(), found.id)));
            true
        })?;
        all.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then_with(|| a.1.key().cmp(b.1.key())));
        let current = |(distance, entry, id): (f64, Entry, u32)| {
            self.neighbor(probe, id, distance).filter(|it| it.entry.key() == entry.key())
        };
        Ok(all.into_iter().filter_map(current).take(k).collect())
    }

    #[inline]
    pub(super) fn range_distances(
        &self,
        id: u32,
        entry: &Entry,
        has_changed: bool,
    ) -> RangeDistances {
        let mut distances = RangeDistances::new();
        let (partition, local) = split_vector_id(id);
        for (probe, lists) in self.query.ranges.iter().zip(&self.ranges) {
            let list = &lists[partition];
            distances.push(if has_changed {
                within(probe, self.distance(probe, id, entry))
            } else {
                list.binary_search_by_key(&local, |it| it.0).ok().map(|at| list[at].1)
            });
        }
        distances
    }

    /// The current distance of an entry's key, unless that has been removed.
    fn distance(&self, probe: &Probe, id: u32, entry: &Entry) -> Option<f64> {
        self.meter.allows(8 + probe.vector.len() / 64);
        let distance = self.index.vectors(probe.field).distance(id, &probe.vector)?;
        let (partition, id) = split_vector_id(id);
        let is_same = self.index.partitions[partition].read().get(id)?.0.key() == entry.key();
        is_same.then_some(distance)
    }

    pub(super) fn nearest(
        &self,
        probe: &Probe,
        visit: &mut dyn FnMut(&Match<'_>) -> bool,
    ) -> Result<()> {
        let Near::Count { k: k @ 1.., .. } = probe.near else { return Ok(()) };
        let mut neighbors = None;
        if self.scope.is_private {
            neighbors = Some(self.exact_neighbors(probe, k)?);
        } else if self.has_graph(probe) && self.has_filter() && self.is_costly()? {
            neighbors = self.neighbors(probe, k, None, 2)?;
        }
        if neighbors.is_none() {
            let candidates = self.has_filter().then(|| self.candidates()).transpose()?;
            if candidates.as_ref().is_none_or(|ids| ids.count() > FEW_CANDIDATES) {
                neighbors = self.neighbors(probe, k, candidates.as_ref(), 2)?;
            }
        }
        if neighbors.is_none() {
            let mut ids = Ids::default();
            self.scan(false, false, &mut |found| {
                let (partition, id) = split_vector_id(found.id);
                ids.0[partition].insert(id);
                true
            })?;
            neighbors = self.neighbors(probe, k, Some(&ids), usize::MAX)?;
        }
        for neighbor in neighbors.iter().flatten() {
            let Neighbor { id, ref entry, slot, score, ref ranges, distance } = *neighbor;
            let knn = Some(distance);
            if !visit(&Match { query: self.query, id, entry, slot, score, ranges, knn }) {
                break;
            }
        }
        Ok(())
    }

    fn has_graph(&self, probe: &Probe) -> bool {
        let kind = &self.index.definition.fields[probe.field].kind;
        matches!(kind, Kind::Vector(options) if options.algorithm != Algorithm::Flat)
    }

    fn has_filter(&self) -> bool {
        !matches!(self.query.root.clause, Clause::Everything | Clause::Optional(_))
    }

    /// A superset of the ids that pass the filter.
    fn candidates(&self) -> Result<Ids> {
        let mut all = Ids::default();
        for (partition, ids) in all.0.iter_mut().enumerate() {
            let since = if self.ranges.is_empty() { self.index.now() } else { self.began_at };
            *ids = self.select(partition)?.ids;
            let changed = changed_pages(&self.index.partitions[partition].read(), since);
            for page in changed {
                ids.insert_range(page * PAGE_IDS..(page + 1) * PAGE_IDS);
            }
        }
        Ok(all)
    }

    /// The k nearest that match. While too few do, it asks for more, up to so many times.
    fn neighbors(
        &self,
        probe: &Probe,
        k: usize,
        ids: Option<&Ids>,
        attempts: usize,
    ) -> Result<Option<Vec<Neighbor>>> {
        let ef = if let Near::Count { ef, .. } = probe.near { ef } else { None };
        let filter = ids.map(|ids| ids as &dyn Filter);
        let search = QueryInput { query: &probe.vector, filter, stop: self.scope.stop };
        let mut wanted = k.min(u32::MAX as usize);
        for _ in 0..attempts {
            let found =
                self.index.vectors(probe.field).nearest(search, wanted, ef).map_err(failed)?;
            let is_exhausted = found.len() < wanted || wanted == u32::MAX as usize;
            let reach = found.last().map_or(f64::INFINITY, |it| it.1);
            let mut neighbors = Vec::with_capacity(found.len());
            for (id, distance) in found {
                self.meter.spend(8)?;
                neighbors.extend(self.neighbor(probe, id, distance));
            }
            self.meter.spend(0)?;
            // A key that was removed and added again has had two ids.
            neighbors.sort_by(|a, b| a.entry.key().cmp(b.entry.key()));
            neighbors.dedup_by(|a, b| a.entry.key() == b.entry.key());
            neighbors.sort_by(|a, b| (a.distance + 0.0).total_cmp(&(b.distance + 0.0)));
            neighbors.truncate(k);
            if is_exhausted || neighbors.get(k - 1).is_some_and(|last| last.distance <= reach) {
                return Ok(Some(neighbors));
            }
            wanted = wanted.saturating_mul(4).saturating_add(16).min(u32::MAX as usize);
        }
        Ok(None)
    }

    /// The document with this id, if it matches now.
    fn neighbor(&self, probe: &Probe, id: u32, distance: f64) -> Option<Neighbor> {
        let (partition, local) = split_vector_id(id);
        let partition = self.index.partitions[partition].read();
        let (entry, slot) = partition.get(local)?;
        let entry = entry.clone();
        let has_changed = partition.shelves[(local / PAGE_IDS) as usize].changed_at > self.began_at;
        drop(partition);
        if !self.scope.admits(&entry, slot) {
            return None;
        }
        let ranges = self.range_distances(id, &entry, has_changed);
        let score = self.matcher.score(&entry, &ranges)?;
        let distance = if has_changed { self.distance(probe, id, &entry)? } else { distance };
        Some(Neighbor { id, entry, slot, score, ranges, distance })
    }
}
