//! An HNSW graph whose links all go both ways.
//!
//! No node links to itself, or twice to another. Because each node knows who links to it, it can be
//! removed or renumbered in place. The graph holds only links: distances come from a [`Space`].
//!
//! Walks and new links need only `&Graph`. Walks read the lists without a lock, and each change of
//! a link takes a short one. Adding, removing and renumbering nodes need `&mut Graph`.

mod link;
mod repair;
mod walk;

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
pub(crate) use walk::{Scored, Walk};

use crate::pages::Pages;

/// The highest layer that a node can be in.
pub(crate) const MAX_LEVEL: usize = 15;

/// Fills the unused end of a list of links, and is the entry of an empty graph.
const NONE: u32 = u32::MAX;

/// Distances from one point to the nodes. Smaller is nearer, and none is NaN.
pub(crate) trait Target {
    fn distance(&self, node: u32) -> f32;
    /// Replaces the content of `out` by `nodes` with their distances. It is faster than one by one.
    fn score(&self, nodes: &[u32], out: &mut Vec<Scored>);
}

/// The distances between nodes. They are symmetric, not negative, and grow like squared lengths.
pub(crate) trait Space {
    fn around(&self, node: u32) -> impl Target;
}

/// The links of nodes that are numbered from 0.
pub(crate) struct Graph {
    /// The most links of a node in an upper layer. Layer 0 allows twice as many.
    m: usize,
    lowest: Pages<AtomicU32>,
    /// For each node, `m` links for each layer from 1 to its level.
    upper: Pages<Box<[AtomicU32]>>,
    upper_bytes: usize,
    /// Where walks start: a node of the highest layer.
    entry: AtomicU32,
    editing: Mutex<()>,
}

impl Graph {
    pub(crate) fn new(m: usize) -> Self {
        Graph {
            m,
            lowest: Pages::new(2 * m),
            upper: Pages::new(1),
            upper_bytes: 0,
            entry: AtomicU32::new(NONE),
            editing: Mutex::new(()),
        }
    }

    pub(crate) fn len(&self) -> u32 {
        self.lowest.len()
    }

    pub(crate) fn memory(&self) -> usize {
        self.lowest.memory() + self.upper.memory() + self.upper_bytes
    }

    /// Appends a node of level 0 without links.
    pub(crate) fn push(&mut self) {
        self.lowest.push();
        self.upper.push();
        self.lowest.row_mut(self.len() - 1).fill_with(|| AtomicU32::new(NONE));
    }

    /// Drops the last node, which has no links.
    pub(crate) fn pop(&mut self) {
        self.set_level(self.len() - 1, 0);
        self.lowest.pop();
        self.upper.pop();
    }

    /// The level that a random number draws: each layer has one in `m` nodes of the layer below.
    pub(crate) fn draw_level(&self, mut random: u64) -> usize {
        let mut level = 0;
        while level < MAX_LEVEL && random.is_multiple_of(self.m as u64) {
            random /= self.m as u64;
            level += 1;
        }
        level
    }

    /// Sets the highest layer of a node that has no links.
    pub(crate) fn set_level(&mut self, node: u32, level: usize) {
        let lists = self.upper.item_mut(node);
        self.upper_bytes -= size_of_val(&**lists);
        *lists = (0..level * self.m).map(|_| AtomicU32::new(NONE)).collect();
        self.upper_bytes += size_of_val(&**lists);
    }

    pub(crate) fn level(&self, node: u32) -> usize {
        self.upper.item(node).len() / self.m
    }

    pub(crate) fn entry(&self) -> Option<u32> {
        Some(self.entry.load(Relaxed)).filter(|&entry| entry != NONE)
    }

    /// Makes `node` the entry if there is none, or if the entry has a lower level.
    pub(crate) fn promote(&self, node: u32) {
        let _editing = self.editing.lock();
        if self.entry().is_none_or(|entry| self.level(entry) < self.level(node)) {
            self.entry.store(node, Relaxed);
        }
    }

    /// The entry, which is `node` itself if the graph was empty.
    pub(crate) fn entry_or(&self, node: u32) -> u32 {
        self.entry.compare_exchange(NONE, node, Relaxed, Relaxed).err().unwrap_or(node)
    }

    /// Whether `node` has joined the graph, and belongs to the layer.
    pub(crate) fn contains(&self, node: u32, level: usize) -> bool {
        node < self.len()
            && (level == 0 || level <= self.level(node))
            && (self.has_more_links_than(node, 0, 0) || self.entry() == Some(node))
    }

    /// The list of a node in a layer. It is empty if either does not exist, as can happen to a walk
    /// that has paused.
    #[inline(always)]
    fn list(&self, node: u32, level: usize) -> &[AtomicU32] {
        match level {
            _ if node >= self.len() => &[],
            0 => self.lowest.row(node),
            _ => self.upper.item(node).get((level - 1) * self.m..level * self.m).unwrap_or(&[]),
        }
    }

    #[inline]
    pub(crate) fn links(&self, node: u32, level: usize) -> impl Iterator<Item = u32> {
        self.list(node, level).iter().map(|link| link.load(Relaxed)).take_while(|&n| n != NONE)
    }

    fn has_more_links_than(&self, node: u32, level: usize, count: usize) -> bool {
        self.list(node, level).get(count).is_some_and(|link| link.load(Relaxed) != NONE)
    }

    fn has_room(&self, node: u32, level: usize) -> bool {
        self.list(node, level).last().is_some_and(|link| link.load(Relaxed) == NONE)
    }

    fn are_linked(&self, a: u32, b: u32, level: usize) -> bool {
        self.links(a, level).any(|link| link == b)
    }

    /// Links two nodes if both belong to the layer and have room. Returns whether they are linked.
    pub(crate) fn connect(&self, a: u32, b: u32, level: usize) -> bool {
        let _editing = self.editing.lock();
        self.add(a, b, level)
    }

    /// Does the work of `connect`. The caller holds `editing` or has the graph to itself.
    fn add(&self, a: u32, b: u32, level: usize) -> bool {
        if self.are_linked(a, b, level) {
            return true;
        }
        if a == b || !self.has_room(a, level) || !self.has_room(b, level) {
            return false;
        }
        self.replace(a, level, NONE, b);
        self.replace(b, level, NONE, a);
        true
    }

    /// Removes a link, if it exists. The caller holds `editing` or has the graph to itself.
    fn cut(&self, a: u32, b: u32, level: usize) {
        for (node, other) in [(a, b), (b, a)] {
            let list = &self.list(node, level)[..self.links(node, level).count()];
            if let Some(last) = list.last()
                && self.replace(node, level, other, last.load(Relaxed))
            {
                last.store(NONE, Relaxed);
            }
        }
    }

    /// Overwrites the first `old` in a list. Returns whether there was one.
    fn replace(&self, node: u32, level: usize, old: u32, new: u32) -> bool {
        let place = self.list(node, level).iter().find(|link| link.load(Relaxed) == old);
        place.map(|link| link.store(new, Relaxed)).is_some()
    }

    /// Gives the level and links of `from` to `to`, which has no links.
    pub(crate) fn renumber(&mut self, from: u32, to: u32) {
        self.set_level(to, self.level(from));
        for level in 0..=self.level(from) {
            for (old, new) in self.list(from, level).iter().zip(self.list(to, level)) {
                let neighbor = old.swap(NONE, Relaxed);
                new.store(neighbor, Relaxed);
                self.replace(neighbor, level, from, to);
            }
        }
        if self.entry() == Some(from) {
            self.entry.store(to, Relaxed);
        }
    }

    /// Panics unless every link is two-way, single, and between different nodes of its layer.
    pub(crate) fn validate(&self) {
        let _editing = self.editing.lock();
        assert!(self.entry().is_none_or(|entry| entry < self.len()), "the entry does not exist");
        for node in 0..self.len() {
            for level in 0..=self.level(node) {
                let links: Vec<u32> = self.links(node, level).collect();
                let unused = &self.list(node, level)[links.len()..];
                assert!(unused.iter().all(|link| link.load(Relaxed) == NONE), "{node} has a gap");
                for (at, &other) in links.iter().enumerate() {
                    assert_ne!(node, other, "a node links to itself");
                    assert!(!links[..at].contains(&other), "{node} links to {other} twice");
                    assert!(self.are_linked(other, node, level), "{node} to {other} is one-way");
                }
            }
        }
    }
}
