//! The vectors and the graph of a vector set.
//!
//! Nodes are numbered from 0 without gaps, and the caller keeps their names. A change is complete
//! when its method returns. It depends only on its arguments and on what is saved: the vectors in
//! their order, the levels, the links and the entry. So replicas build the same graph.

mod change;
mod quantize;
mod query;
mod vectors;

use std::fmt;

pub use quantize::{Quantization, StoredVector};
pub use query::Query;
use tessera_datatype::Defrag;
use vectors::Vectors;

use crate::graph::{Editor, Lists, SharedGraph};

/// More links make changes slow and recall no better, so a higher `m` counts as this.
const MAX_M: usize = 128;

/// The longest list that Redis loads.
const MAX_LINKS: usize = 16_384;

/// The highest level that Redis gives a node.
const MAX_RESTORED_LEVEL: usize = 16;

/// An HNSW index for the cosine, whose clones share their memory until it is changed.
///
/// Its methods panic if a node does not exist, or if a vector has the wrong dimension.
#[derive(Clone)]
pub struct SharedIndex {
    vectors: Vectors,
    graph: SharedGraph,
}

impl fmt::Debug for SharedIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} vectors of {} dimensions", self.len(), self.dimension())
    }
}

impl SharedIndex {
    /// The most components of a vector. The products of more bytes could overflow.
    pub const MAX_DIMENSION: usize = 65_536;
    /// The most nodes.
    pub const MAX_LEN: u32 = i32::MAX as u32;
    /// The number of arrays that [`SharedIndex::defrag`] goes through.
    pub const ARRAYS: usize = 4;

    /// An empty index. A node gets up to `m` links in each layer, and twice as many in layer 0.
    pub fn new(quantization: Quantization, dimension: usize, m: usize) -> Self {
        assert!((1..=Self::MAX_DIMENSION).contains(&dimension), "the caller limits the dimension");
        let graph = SharedGraph::new(m.clamp(4, MAX_M));
        SharedIndex { vectors: Vectors::new(quantization, dimension), graph }
    }

    /// The form of its vectors.
    pub fn quantization(&self) -> Quantization {
        self.vectors.quantization
    }

    /// The number of components of each vector.
    pub fn dimension(&self) -> usize {
        self.vectors.dimension
    }

    /// The number of nodes.
    pub fn len(&self) -> u32 {
        self.graph.len()
    }

    /// Whether it has no nodes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The vector of a node.
    pub fn stored(&self, node: u32) -> StoredVector<'_> {
        self.vectors.stored(node)
    }

    /// The original components of a node's vector, as far as its quantization has kept them.
    pub fn components(&self, node: u32) -> Vec<f32> {
        self.quantization().decode(self.stored(node), self.dimension())
    }

    /// The distance between two nodes as Redis reports it, from 0 to 2.
    pub fn distance(&self, a: u32, b: u32) -> f32 {
        self.vectors.probe(a).reported(b)
    }

    /// The node where searches start. No node has a higher level.
    pub fn entry(&self) -> Option<u32> {
        self.graph.entry()
    }

    /// The highest layer of a node.
    pub fn level(&self, node: u32) -> usize {
        self.graph.level(node)
    }

    /// The nodes that a node is linked to in a layer, in ascending order.
    pub fn neighbors(&self, node: u32, level: usize) -> &[u32] {
        self.graph.neighbors(node, level)
    }

    /// Appends a saved node, which anybody may have written. `layers` has its links to earlier
    /// nodes, from layer 0 up. It becomes the entry if it has the highest level so far, or shares
    /// that level and `is_preferred`.
    ///
    /// # Errors
    /// The fault of the node. The index must then be discarded, or the node dropped by
    /// [`SharedIndex::undo_restore`].
    pub fn restore(
        &mut self,
        vector: StoredVector<'_>,
        layers: &[Vec<u32>],
        is_preferred: bool,
    ) -> Result<(), &'static str> {
        let node = self.len();
        if vector.bytes.len() != self.vectors.size() {
            return Err("a vector has the wrong size");
        }
        if node == Self::MAX_LEN || !(1..=MAX_RESTORED_LEVEL + 1).contains(&layers.len()) {
            return Err("a vector set has too many elements or layers");
        }
        self.vectors.push(&self.vectors.point(vector));
        let mut graph = &mut self.graph;
        let level = layers.len() - 1;
        if node == 0 || level + usize::from(is_preferred) > graph.top_level() {
            graph.set_entry(Some(node));
        }
        graph.push();
        graph.set_level(node, level);
        for (layer, links) in layers.iter().enumerate() {
            for &other in links {
                let is_valid = other < node
                    && (layer == 0 || layer <= graph.level(other))
                    && links.len() <= MAX_LINKS
                    && !graph.has_more_links_than(other, layer, MAX_LINKS - 1)
                    && !graph.are_linked(node, other, layer);
                if !is_valid {
                    return Err("a vector set has an invalid link");
                }
                graph.join(node, other, layer);
            }
        }
        Ok(())
    }

    /// Drops the nodes that were restored since it had `len` nodes and this entry.
    pub fn undo_restore(&mut self, len: u32, entry: Option<u32>) {
        let mut graph = &mut self.graph;
        for node in (len..graph.len()).rev() {
            for layer in 0..=graph.level(node) {
                while let Some(&other) = graph.neighbors(node, layer).last() {
                    graph.cut(node, other, layer);
                }
            }
            graph.set_level(node, 0);
            graph.swap_remove(node);
            self.vectors.swap_remove(node);
        }
        graph.set_entry(entry);
    }

    /// The bytes of its allocations, shared or not. It takes constant time.
    pub fn memory(&self) -> usize {
        self.vectors.memory() + self.graph.memory()
    }

    /// Copies everything that it shares.
    pub fn unshare(&mut self) {
        self.vectors.unshare();
        self.graph.unshare();
    }

    /// Moves allocations of one of its arrays, as `SharedRows::defrag` does.
    pub fn defrag(&mut self, array: usize, next_page: &mut usize, defrag: &mut Defrag) -> bool {
        match array {
            0 => self.vectors.defrag_rows(next_page, defrag),
            1 => self.vectors.defrag_scales(next_page, defrag),
            2 => self.graph.defrag_rows(next_page, defrag),
            _ => self.graph.defrag_blocks(next_page, defrag),
        }
    }

    /// Panics unless the links are valid and the entry has the highest level.
    pub fn validate(&self) {
        self.graph.validate_links();
        let top = (0..self.len()).map(|node| self.level(node)).max();
        assert_eq!(self.entry().map(|entry| self.level(entry)), top, "the entry is not on top");
        assert_eq!(self.graph.top_level(), top.unwrap_or(0), "the levels are miscounted");
    }
}
