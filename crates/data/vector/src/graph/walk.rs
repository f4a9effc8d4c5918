//! Searching the graph.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::visited::Visited;
use super::{Link, Lists, NONE, Target};
use crate::simd;

/// The nodes that a walk expands before it lets its caller pause.
const HOPS_PER_STEP: usize = 32;

/// A node and its distance, packed so that integers compare by distance first. The lowest bit is
/// set only within a walk, on nodes whose links it has followed. That leaves 31 bits for the node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scored(i64);

impl Scored {
    #[inline]
    pub(crate) fn new(distance: f32, node: u32) -> Self {
        Scored(i64::from(reverse_negatives(distance.to_bits() as i32)) << 32 | i64::from(node) << 1)
    }

    #[inline]
    pub(crate) fn node(self) -> u32 {
        self.0 as u32 >> 1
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

/// Moves greedily from `entry` through the layers above `level`.
pub(crate) fn descend(graph: &impl Lists, target: &impl Target, entry: u32, level: usize) -> u32 {
    let mut best = Scored::new(target.distance(entry), entry);
    let mut neighbors = Vec::with_capacity(graph.m());
    let mut scored = Vec::with_capacity(graph.m());
    for level in (level + 1..=graph.level(entry)).rev() {
        loop {
            let from = best.node();
            neighbors.clear();
            neighbors.extend(graph.links(from, level));
            target.score(&neighbors, &mut scored);
            best = scored.iter().copied().fold(best, Scored::min);
            if best.node() == from {
                break;
            }
        }
    }
    best.node()
}

/// A best-first search of one layer for the `ef` nearest admitted nodes.
///
/// It borrows nothing, so the graph may change between steps. The result can then name nodes that
/// are gone, or whose numbers have been reused.
pub(crate) struct Walk {
    level: usize,
    ef: usize,
    /// The most nodes in `best` that may have the same distance.
    most_ties: usize,
    visited: Visited,
    /// Nodes that have been reached, and have no distance yet.
    fresh: Vec<u32>,
    /// Space for their distances.
    scored: Vec<Scored>,
    /// The nearest admitted nodes, sorted.
    best: Vec<Scored>,
    /// The links of all nodes before this position in `best` have been followed.
    cursor: usize,
    /// Nodes that are not admitted, and whose links have not been followed yet.
    passing: BinaryHeap<Reverse<Scored>>,
    /// The farthest of `best` once it has `ef` nodes.
    limit: Scored,
    measured: usize,
    /// The walk ends early once it has computed more distances than this.
    most_measured: usize,
}

impl Walk {
    /// A walk from `start`. It also knows the entry, in case `start` has lost its links.
    pub(crate) fn new(graph: &impl Lists, start: u32, level: usize, ef: usize) -> Self {
        Walk::with_visited(graph, start, level, ef, Visited::bits(graph.len()))
    }

    /// A walk for graphs in which many nodes can have the same vector. It skips those beyond
    /// `most_ties`, which would crowd out all other ways. Its memory does not grow with the graph.
    pub(crate) fn among_duplicates(
        graph: &impl Lists,
        start: u32,
        level: usize,
        ef: usize,
        most_ties: usize,
    ) -> Self {
        let visited = Visited::for_candidates(graph.len(), ef);
        Walk { most_ties, ..Walk::with_visited(graph, start, level, ef, visited) }
    }

    fn with_visited(
        graph: &impl Lists,
        start: u32,
        level: usize,
        ef: usize,
        mut visited: Visited,
    ) -> Self {
        let mut fresh = Vec::with_capacity(2 * graph.m());
        let starts = [start].into_iter().filter(|&start| start < graph.len()).chain(graph.entry());
        visited.collect_new(starts, 2, &mut fresh);
        Walk {
            level,
            ef,
            most_ties: ef,
            visited,
            fresh,
            scored: Vec::with_capacity(2 * graph.m()),
            best: Vec::with_capacity(ef + 1),
            cursor: 0,
            passing: BinaryHeap::new(),
            limit: Scored(i64::MAX),
            measured: 0,
            most_measured: usize::MAX,
        }
    }

    /// Ends the walk early, once it has computed more than `distances`.
    pub(crate) fn give_up_after(&mut self, distances: usize) {
        self.most_measured = distances;
    }

    /// The distances computed so far.
    pub(crate) fn measured(&self) -> usize {
        self.measured
    }

    /// Walks a little further, and returns whether the walk has ended. It passes through nodes
    /// that `admits` denies, but does not count them. The first step must follow `new` directly.
    pub(crate) fn step(
        &mut self,
        graph: &impl Lists,
        target: &impl Target,
        admits: impl Fn(u32) -> bool,
    ) -> bool {
        self.visited.cover(graph.len());
        self.measure(graph, target, &admits);
        // Several nodes at once keep more loads from memory in flight. With many candidates,
        // nearly all of them would get their turn anyway.
        let width = (self.ef / 16).clamp(1, 4);
        for _ in 0..HOPS_PER_STEP / width {
            if self.measured > self.most_measured {
                return true;
            }
            for taken in 0..width {
                match self.take_next() {
                    Some(node) => self.expand(graph, node),
                    None if taken == 0 => return true,
                    None => break,
                }
            }
            self.measure(graph, target, &admits);
        }
        false
    }

    /// The nearest node whose links have not been followed, if it is within the limit.
    #[inline]
    fn take_next(&mut self) -> Option<u32> {
        while self.best.get(self.cursor).is_some_and(|scored| scored.0 & 1 == 1) {
            self.cursor += 1;
        }
        let admitted = self.best.get_mut(self.cursor);
        let bound = admitted.as_deref().copied().unwrap_or(self.limit);
        if self.passing.peek().is_some_and(|passing| passing.0 < bound) {
            return self.passing.pop().map(|passing| passing.0.node());
        }
        admitted.map(|scored| {
            scored.0 |= 1;
            scored.node()
        })
    }

    /// Collects the unvisited neighbors of `node`.
    #[inline]
    fn expand(&mut self, graph: &impl Lists, node: u32) {
        let list = graph.list(node, self.level);
        let neighbors = list.iter().map(Link::node).take_while(|&n| n != NONE);
        self.visited.collect_new(neighbors, list.len(), &mut self.fresh);
    }

    #[inline]
    fn measure(&mut self, graph: &impl Lists, target: &impl Target, admits: &impl Fn(u32) -> bool) {
        self.measured += self.fresh.len();
        target.score(&self.fresh, &mut self.scored);
        self.fresh.clear();

        // Few are within the limit, and no branch could predict which.
        let scored = &mut self.scored[..];
        let mut near = 0;
        for at in 0..scored.len() {
            scored[near] = scored[at];
            near += usize::from(scored[at] < self.limit);
        }
        for &scored in &scored[..near] {
            let at = self.best.partition_point(|&other| other < scored);
            if self.most_ties < self.ef && ties(&self.best, at, scored) >= self.most_ties {
                continue;
            }
            let list = graph.list_to_prefetch(scored.node(), self.level);
            list.iter().step_by(16).chain(list.last()).for_each(simd::prefetch);
            if !admits(scored.node()) {
                self.passing.push(Reverse(scored));
                continue;
            }
            self.best.insert(at, scored);
            self.cursor = self.cursor.min(at);
        }
        self.best.truncate(self.ef);
        self.limit = self.best.get(self.ef - 1).copied().unwrap_or(self.limit);
    }

    /// The admitted nodes that were found, nearest first.
    pub(crate) fn finish(mut self) -> Vec<Scored> {
        self.best.iter_mut().for_each(|scored| scored.0 &= !1);
        self.best
    }
}

/// The number of nodes in a sorted list that have the same distance as `scored`, which belongs at
/// the position `at`.
#[inline]
fn ties(sorted: &[Scored], at: usize, scored: Scored) -> usize {
    let is_tie = |other: &&Scored| other.0 >> 32 == scored.0 >> 32;
    let (below, above) = sorted.split_at(at);
    below.iter().rev().take_while(is_tie).count() + above.iter().take_while(is_tie).count()
}
