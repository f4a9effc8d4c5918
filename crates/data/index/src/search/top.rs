//! The first hits in an order, and the number of all.

use super::Run;
use super::hit::{Match, Rank, stored};
use crate::error::{Meter, Result};
use crate::{Hit, Index, Order, Query, Record, Scope, Statistics};
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Which hits [`Index::find`] returns.
pub struct Top<'a> {
    /// Their order.
    pub order: Order,
    /// How many at most. With 0, they are only counted.
    pub count: usize,
    /// Reads a key, to sort by a field that the index does not store.
    pub load: &'a dyn Fn(&[u8]) -> Option<Record>,
}

/// The result of [`Index::find`].
#[derive(Debug, Clone)]
pub struct Found {
    /// The number of all hits.
    pub total: u64,
    /// The first of them, in order.
    pub hits: Vec<Hit>,
}

struct Ranked(Order, Hit);

impl Ord for Ranked {
    fn cmp(&self, other: &Ranked) -> Ordering {
        self.0.compare(&self.1, &other.1)
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Ranked) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Ranked) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}

/// The best hits so far, with the worst of them on top.
struct Best {
    order: Order,
    count: usize,
    heap: BinaryHeap<Ranked>,
}

impl Best {
    fn new(order: Order, count: usize) -> Best {
        Best { order, count, heap: BinaryHeap::new() }
    }

    fn offer(&mut self, found: &Match<'_>, rank: Option<Rank<'_>>, meter: &Meter<'_>) -> bool {
        if self.heap.len() == self.count {
            let Some(Ranked(order, worst)) = self.heap.peek() else { return true };
            let by_rank = order.compare_ranks(rank, order.rank(worst));
            if by_rank.then_with(|| found.entry.key().cmp(worst.key())).is_ge() {
                return true;
            }
            self.heap.pop();
        }
        let mut hit = found.to_hit();
        if self.order != Order::Score {
            hit.sort_value = rank.map(Rank::to_value);
        }
        self.heap.push(Ranked(self.order, hit));
        meter.allows(8)
    }

    fn into_sorted(mut self, meter: &Meter<'_>) -> Result<Vec<Hit>> {
        let mut hits = Vec::with_capacity(self.heap.len());
        while let Some(Ranked(_, hit)) = self.heap.pop() {
            meter.spend(8)?;
            hits.push(hit);
        }
        hits.reverse();
        Ok(hits)
    }
}

impl Index {
    /// Counts the hits of a query, and returns the first of them. Without statistics all scores are
    /// 0. The hits of a KNN query are its k nearest.
    ///
    /// # Errors
    /// If it is stopped.
    pub fn find(
        &self,
        query: &Query,
        statistics: Option<&Statistics>,
        scope: &Scope<'_>,
        top: &Top<'_>,
    ) -> Result<Found> {
        let meter = Meter::new(scope.stop);
        let statistics = statistics.filter(|_| top.count > 0);
        let mut best = Best::new(top.order, top.count);
        let mut total = 0;
        Run::new(self, query, statistics, scope, &meter)?.matches(top.count > 0, &mut |found| {
            total += 1;
            let loaded;
            let rank = match top.order {
                _ if top.count == 0 => return true,
                Order::Score => Some(Rank::Number(found.score)),
                Order::Key => None,
                Order::Distance { position, .. } => found.distance(position).map(Rank::Number),
                Order::Field { field, .. } if self.definition.fields[field].is_stored() => {
                    stored(found.entry, field, &self.definition.fields[field])
                }
                Order::Field { field, .. } => {
                    meter.allows(64);
                    let record = (top.load)(found.entry.key());
                    loaded = record.and_then(|record| self.definition.sort_value(field, &record));
                    loaded.as_ref().map(|value| value.rank())
                }
            };
            best.offer(found, rank, &meter)
        })?;
        Ok(Found { total, hits: best.into_sorted(&meter)? })
    }
}
