//! HNSW graphs whose links all go both ways.
//!
//! No node links to itself, or twice to another. Because each node knows who links to it, it can be
//! removed or renumbered in place. A graph holds only links: distances come from a [`Space`].
//!
//! The algorithms in `walk`, `link` and `repair` work on any [`Lists`]. Search indexes keep theirs
//! in a [`Graph`], which threads link at the same time. Vector sets use a [`SharedGraph`], whose
//! clones share their memory.

mod concurrent;
mod link;
pub(crate) mod repair;
mod shared;
mod visited;
mod walk;

use std::ops::Deref;

pub(crate) use concurrent::Graph;
pub(crate) use link::link;
pub(crate) use shared::SharedGraph;
pub(crate) use walk::{Scored, Walk, descend};

/// The highest layer that a node can draw.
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

/// A place in a list of links.
pub(crate) trait Link {
    /// The node that it leads to, or [`NONE`].
    fn node(&self) -> u32;
}

/// The links of nodes that are numbered from 0.
pub(crate) trait Lists {
    type Link: Link;

    /// The most links that a node gets in an upper layer. Layer 0 allows twice as many.
    fn m(&self) -> usize;

    fn len(&self) -> u32;

    /// The highest layer of a node.
    fn level(&self, node: u32) -> usize;

    /// Where walks start: a node of the highest layer.
    fn entry(&self) -> Option<u32>;

    /// The list of a node in a layer. Unused places may follow its links.
    fn list(&self, node: u32, level: usize) -> &[Self::Link];

    fn has_room(&self, node: u32, level: usize) -> bool;

    /// The memory that a walk should ask for before it follows the links of a node.
    #[inline(always)]
    fn list_to_prefetch(&self, node: u32, level: usize) -> &[Self::Link] {
        self.list(node, level)
    }

    #[inline]
    fn links(&self, node: u32, level: usize) -> impl Iterator<Item = u32> {
        self.list(node, level).iter().map(Link::node).take_while(|&n| n != NONE)
    }

    fn has_more_links_than(&self, node: u32, level: usize, count: usize) -> bool {
        self.list(node, level).get(count).is_some_and(|link| link.node() != NONE)
    }

    fn are_linked(&self, a: u32, b: u32, level: usize) -> bool {
        self.links(a, level).any(|link| link == b)
    }

    /// Whether `node` has joined the graph, and belongs to the layer.
    fn contains(&self, node: u32, level: usize) -> bool {
        node < self.len()
            && (level == 0 || level <= self.level(node))
            && (self.has_more_links_than(node, 0, 0) || self.entry() == Some(node))
    }

    /// The links that a node should have in each of its layers, if there are enough nodes.
    fn fewest_links(&self) -> usize {
        self.m() / 2
    }

    /// The level that a random number draws: each layer has one in `m` nodes of the layer below.
    fn draw_level(&self, mut random: u64) -> usize {
        let mut level = 0;
        while level < MAX_LEVEL && random.is_multiple_of(self.m() as u64) {
            random /= self.m() as u64;
            level += 1;
        }
        level
    }

    /// Panics unless every link is two-way, single, and between different nodes of its layer.
    fn validate_links(&self) {
        assert!(self.entry().is_none_or(|entry| entry < self.len()), "the entry does not exist");
        for node in 0..self.len() {
            for level in 0..=self.level(node) {
                let links: Vec<u32> = self.links(node, level).collect();
                let unused = &self.list(node, level)[links.len()..];
                assert!(unused.iter().all(|link| link.node() == NONE), "{node} has a gap");
                for (at, &other) in links.iter().enumerate() {
                    assert_ne!(node, other, "a node links to itself");
                    assert!(!links[..at].contains(&other), "{node} links to {other} twice");
                    assert!(self.are_linked(other, node, level), "{node} to {other} is one-way");
                }
            }
        }
    }
}

/// A reference through which links can be changed.
pub(crate) trait Editor: Deref<Target: Lists + Sized> + Sized {
    /// Runs `edit` while no other thread changes a link. The caller of `join`, `cut` and `add` must
    /// be within it, or have the graph to itself.
    fn exclusively<R>(&mut self, edit: impl FnOnce(&mut Self) -> R) -> R;

    /// Links two nodes that are not linked. Each has room, or has just lost a link.
    fn join(&mut self, a: u32, b: u32, level: usize);

    /// Removes a link. Returns whether it existed.
    fn cut(&mut self, a: u32, b: u32, level: usize) -> bool;

    /// Links two nodes if both belong to the layer and have room. Returns whether they are linked.
    fn add(&mut self, a: u32, b: u32, level: usize) -> bool {
        if self.are_linked(a, b, level) {
            return true;
        }
        if a == b || !self.has_room(a, level) || !self.has_room(b, level) {
            return false;
        }
        self.join(a, b, level);
        true
    }

    /// As `add`, for any caller.
    fn connect(&mut self, a: u32, b: u32, level: usize) -> bool {
        self.exclusively(|graph| graph.add(a, b, level))
    }
}
