//! Searching the graph.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Graph, Target};
use crate::simd;

/// The nodes that a walk expands before it lets its caller pause.
const HOPS_PER_STEP: usize = 32;

/// A node and its distance, packed so that integers compare by distance first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scored(i64);

impl Scored {
    #[inline]
    pub(crate) fn new(distance: f32, node: u32) -> Self {
        Scored(i64::from(reverse_negatives(distance.to_bits() as i32)) << 32 | i64::from(node))
    }

    #[inline]
    pub(crate) fn node(self) -> u32 {
        self.0 as u32
    }

    pub(crate) fn distance(self) -> f32 {
        f32::from_bits(reverse_negatives((self.0 >> 32) as i32) as u32)
    }
}

/// The bits of negative floats grow as the numbers fall. This is its own inverse.
#[inline]
fn reverse_negatives(bits: i32) -> i32 {
    bits ^ (bits >> 31 & i32::MAX)
}

impl Graph {
    /// Moves greedily from `entry` through the layers above `level`.
    pub(crate) fn descend(&self, target: &impl Target, entry: u32, level: usize) -> u32 {
        let mut best = Scored::new(target.distance(entry), entry);
        let mut neighbors = Vec::with_capacity(self.m);
        let mut scored = Vec::with_capacity(self.m);
        for level in (level + 1..=self.level(entry)).rev() {
            loop {
                let from = best.node();
                neighbors.clear();
                neighbors.extend(self.links(from, level));
                target.score(&neighbors, &mut scored);
                best = scored.iter().copied().fold(best, Scored::min);
                if best.node() == from {
                    break;
                }
            }
        }
        best.node()
    }
}

/// A best-first search of one layer for the `ef` nearest admitted nodes.
///
/// It borrows nothing, so the graph may change between steps. The result can then name nodes that
/// are gone, or whose numbers have been reused.
pub(crate) struct Walk {
    level: usize,
    ef: usize,
    /// A bit for each node.
    visited: Vec<u64>,
    /// Nodes that have been reached, and have no distance yet.
    fresh: Vec<u32>,
    scored: Vec<Scored>,
    /// Nodes whose links have not been followed yet.
    frontier: BinaryHeap<Reverse<Scored>>,
    best: BinaryHeap<Scored>,
    /// The farthest of `best` once it has `ef` nodes.
    limit: Scored,
    measured: usize,
}

impl Walk {
    /// A walk from `start`. It also knows the entry, in case `start` has lost its links.
    pub(crate) fn new(graph: &Graph, start: u32, level: usize, ef: usize) -> Self {
        let mut fresh = Vec::with_capacity(2 * graph.m);
        fresh.extend(Some(start).filter(|&start| start < graph.len()));
        fresh.extend(graph.entry().filter(|&entry| entry != start));
        let mut visited = vec![0; graph.len().div_ceil(64) as usize];
        for &node in &fresh {
            visited[node as usize / 64] |= 1 << (node % 64);
        }
        Walk {
            level,
            ef,
            visited,
            fresh,
            scored: Vec::with_capacity(2 * graph.m),
            frontier: BinaryHeap::with_capacity(4 * ef),
            best: BinaryHeap::with_capacity(ef),
            limit: Scored(i64::MAX),
            measured: 0,
        }
    }

    /// The distances computed so far.
    pub(crate) fn measured(&self) -> usize {
        self.measured
    }

    /// Walks a little further, and returns whether the walk has ended. It passes through nodes
    /// that `admits` denies, but does not count them. The first step must follow `new` directly.
    pub(crate) fn step(
        &mut self,
        graph: &Graph,
        target: &impl Target,
        admits: impl Fn(u32) -> bool,
    ) -> bool {
        self.visited.resize(self.visited.len().max(graph.len().div_ceil(64) as usize), 0);
        self.measure(target, &admits);
        for _ in 0..HOPS_PER_STEP {
            match self.frontier.pop() {
                Some(Reverse(next)) if next <= self.limit => self.expand(graph, next.node()),
                _ => return true,
            }
            if let Some(Reverse(likely_next)) = self.frontier.peek() {
                let list = graph.list(likely_next.node(), self.level);
                list.iter().step_by(16).for_each(simd::prefetch);
            }
            self.measure(target, &admits);
        }
        false
    }

    /// Collects the unvisited neighbors of `node`, without a branch that could be mispredicted.
    #[inline]
    fn expand(&mut self, graph: &Graph, node: u32) {
        self.fresh.resize(2 * graph.m, 0);
        let mut count = 0;
        for neighbor in graph.links(node, self.level) {
            let word = &mut self.visited[neighbor as usize / 64];
            let bit = 1 << (neighbor % 64);
            self.fresh[count] = neighbor;
            count += usize::from(*word & bit == 0);
            *word |= bit;
        }
        self.fresh.truncate(count);
    }

    #[inline]
    fn measure(&mut self, target: &impl Target, admits: &impl Fn(u32) -> bool) {
        self.measured += self.fresh.len();
        target.score(&self.fresh, &mut self.scored);
        for &scored in &self.scored {
            if scored >= self.limit {
                continue;
            }
            self.frontier.push(Reverse(scored));
            if !admits(scored.node()) {
                continue;
            }
            if self.best.len() < self.ef {
                self.best.push(scored);
            } else if let Some(mut farthest) = self.best.peek_mut() {
                *farthest = scored;
            }
            if self.best.len() == self.ef {
                self.limit = self.best.peek().copied().unwrap_or(self.limit);
            }
        }
        self.fresh.clear();
    }

    /// The admitted nodes that were found, nearest first.
    pub(crate) fn finish(self) -> Vec<Scored> {
        let mut found = self.best.into_vec();
        found.sort_unstable();
        found
    }
}
