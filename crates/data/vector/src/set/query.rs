//! Finding the nearest nodes, through the graph or by a scan.

use super::change::MAX_EF;
use super::vectors::Probe;
use super::{Quantization, SharedIndex};
use crate::graph::{Lists, Scored, Walk, descend};

/// A walk costs as much as a scan of about this many nodes for each of its candidates.
const SCANNED_PER_CANDIDATE: usize = 8;

/// A node costs a walk about as much as this many cost a scan.
const SCANNED_PER_VISIT: usize = 4;

/// A search in a [`SharedIndex`].
#[derive(Clone, Copy)]
pub struct Query<'a> {
    /// The vector to compare with.
    pub components: &'a [f32],
    /// The most nodes to return, at least 1.
    pub count: usize,
    /// The candidates that a walk keeps. With `usize::MAX`, the result is exact.
    pub ef: usize,
    /// Tells which nodes may be returned.
    pub filter: Option<&'a dyn Fn(u32) -> bool>,
    /// With a filter, a search gives up after it has seen about this many full lists of links.
    pub effort: usize,
}

impl SharedIndex {
    /// The nearest nodes and their distances as Redis reports them, nearest first. Among equals,
    /// higher numbers come first.
    pub fn nearest(&self, query: &Query<'_>) -> Vec<(u32, f32)> {
        let point = self.vectors.quantize(query.components);
        let probe = self.vectors.toward(&point);
        let mut ranking = Ranking { count: query.count, nearest: Vec::new(), limit: f32::INFINITY };
        let mut offer = |node| ranking.offer(node, probe.reported(node));
        match self.walk(&probe, query) {
            Some(found) => found.iter().for_each(|scored| offer(scored.node())),
            None => {
                let admits = |&node: &u32| query.filter.is_none_or(|filter| filter(node));
                (0..self.len()).filter(admits).for_each(offer);
            }
        }
        ranking.finish()
    }

    /// The candidates that a walk finds; `None` if a scan is cheaper, or is needed.
    fn walk(&self, probe: &Probe<'_>, query: &Query<'_>) -> Option<Vec<Scored>> {
        let graph = &self.graph;
        let len = self.len() as usize;
        let ef = query.ef.max(query.count);
        let most_seen = match query.filter {
            // As in Redis, reaching the first node takes one unit of the effort.
            Some(_) => query.effort.saturating_sub(1).saturating_mul(2 * graph.m()),
            None => usize::MAX,
        };
        if ef > MAX_EF || len <= most_seen.min(ef * SCANNED_PER_CANDIDATE) {
            return None;
        }
        let share = if self.quantization() == Quantization::Bit { 2 } else { 8 };
        let most_ties = query.count.max(ef / share);
        let start = descend(graph, probe, graph.entry()?, 0);
        let mut walk = Walk::among_duplicates(graph, start, 0, ef, most_ties);
        walk.give_up_after(most_seen);
        while !walk.step(graph, probe, query.filter.unwrap_or(&|_| true)) {
            if query.filter.is_some() && len <= most_seen.min(walk.measured() * SCANNED_PER_VISIT) {
                return None;
            }
        }
        // A loaded graph may have parts that no link leads to.
        Some(walk.finish()).filter(|found| found.len() >= query.count || len > most_seen)
    }
}

/// The nearest of the nodes that are offered.
struct Ranking {
    count: usize,
    /// The numbers are reversed here, so that higher ones sort first.
    nearest: Vec<Scored>,
    /// A farther node cannot be among the result.
    limit: f32,
}

impl Ranking {
    #[inline]
    fn offer(&mut self, node: u32, distance: f32) {
        if distance > self.limit {
            return;
        }
        self.nearest.push(Scored::new(distance, SharedIndex::MAX_LEN - node));
        if self.nearest.len() / 2 >= self.count {
            self.cut();
            self.limit = self.nearest[self.count - 1].distance();
        }
    }

    fn cut(&mut self) {
        self.nearest.sort_unstable();
        self.nearest.truncate(self.count);
    }

    fn finish(mut self) -> Vec<(u32, f32)> {
        self.cut();
        let hit = |scored: &Scored| (SharedIndex::MAX_LEN - scored.node(), scored.distance());
        self.nearest.iter().map(hit).collect()
    }
}
