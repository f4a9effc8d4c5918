//! Adding, replacing and removing vectors.
//!
//! Nodes with the same vector are *twins*. Linked as usual, many twins would fill each other's
//! lists and those of their neighbors, and form a trap for walks. So only the first is linked as
//! usual, and the few that raise the top level. The others hang from them in a chain in layer 0. A
//! twin inherits the links of one that is removed.

use xxhash_rust::xxh3::xxh3_64;

use super::{Quantization, SharedIndex};
use crate::graph::{Editor, Lists, Scored, Walk, descend, link, repair};

/// A walk keeps its candidates in a sorted list, which gets slow beyond this length.
pub(super) const MAX_EF: usize = 4096;

/// The candidates for a node that has lost its links to a removal.
const REPAIR_EF: usize = 100;

/// The distance between twins is 0, but for rounding.
const TWIN_DISTANCE: f32 = 1e-5;

impl SharedIndex {
    /// Appends a node. Its level follows from `name`, and its links are chosen among `ef` nodes.
    pub fn push(&mut self, components: &[f32], name: &[u8], ef: usize) {
        self.vectors.push(&self.vectors.quantize(components));
        self.graph.push();
        self.insert(self.len() - 1, name, ef);
    }

    /// Gives a node another vector, and links it as [`SharedIndex::push`] does.
    pub fn replace(&mut self, node: u32, components: &[f32], name: &[u8], ef: usize) {
        let point = self.vectors.quantize(components);
        if self.vectors.toward(&point).is_twin(node) {
            return self.vectors.put(node, &point);
        }
        self.detach(node);
        self.vectors.put(node, &point);
        self.insert(node, name, ef);
    }

    /// Removes a node, and gives its number to the last one.
    pub fn swap_remove(&mut self, node: u32) {
        self.detach(node);
        self.graph.swap_remove(node);
        self.vectors.swap_remove(node);
    }

    /// Links a node that has level 0 and no links.
    fn insert(&mut self, node: u32, name: &[u8], ef: usize) {
        let level = self.graph.draw_level(xxh3_64(name));
        let layers = self.candidates(node, level, ef);
        let probe = self.vectors.probe(node);
        let nearest = layers.first().into_iter().flatten();
        let mut close = nearest.take_while(|scored| scored.distance() <= TWIN_DISTANCE);
        let is_highest = self.entry().is_none() || level > self.graph.top_level();
        if !is_highest && let Some(&twin) = close.find(|scored| probe.is_twin(scored.node())) {
            return self.chain(node, twin);
        }
        self.graph.set_level(node, level);
        self.link_layers(node, &layers);
        if is_highest {
            self.graph.set_entry(Some(node));
        }
    }

    /// The nodes that are nearest to `node` in each layer from 0 to `level` that exists.
    fn candidates(&self, node: u32, level: usize, ef: usize) -> Vec<Vec<Scored>> {
        let graph = &self.graph;
        let Some(entry) = graph.entry() else { return Vec::new() };
        let ef = ef.max(graph.m()).clamp(8, MAX_EF);
        // Bits have so few distances that most ties are between different vectors.
        let is_coarse = self.quantization() == Quantization::Bit;
        let most_ties = if is_coarse { (ef / 4).max(graph.m()) } else { graph.fewest_links() };
        let target = self.vectors.probe(node);
        let top = level.min(graph.level(entry));
        let mut start = descend(graph, &target, entry, top);
        let mut layers = vec![Vec::new(); top + 1];
        for level in (0..=top).rev() {
            let mut walk = Walk::among_duplicates(graph, start, level, ef, most_ties);
            let admits: &dyn Fn(u32) -> bool = &|other| other != node;
            while !walk.step(graph, &target, admits) {}
            layers[level] = walk.finish();
            start = layers[level].first().map_or(start, |scored| scored.node());
        }
        layers
    }

    fn link_layers(&mut self, node: u32, layers: &[Vec<Scored>]) {
        for (level, candidates) in layers.iter().enumerate() {
            link(&mut &mut self.graph, &self.vectors, node, level, candidates);
        }
    }

    /// The twins that `node` is linked to.
    fn linked_twins(&self, node: u32) -> impl Iterator<Item = u32> {
        let probe = self.vectors.probe(node);
        self.graph.links(node, 0).filter(move |&other| probe.is_twin(other))
    }

    /// Puts `node` into the chain of its twins.
    fn chain(&mut self, node: u32, twin: Scored) {
        let Some(next) = self.linked_twins(twin.node()).next() else {
            return self.link_layers(node, &[vec![twin]]);
        };
        let mut graph = &mut self.graph;
        graph.cut(twin.node(), next, 0);
        graph.join(node, twin.node(), 0);
        graph.join(node, next, 0);
    }

    /// A twin that has room for the links of `node`.
    fn heir(&self, node: u32) -> Option<u32> {
        let count = |node| self.neighbors(node, 0).len();
        self.linked_twins(node).find(|&twin| {
            self.level(node).min(self.level(twin)) == 0
                && count(node) + count(twin) - 2 <= 2 * self.graph.m()
        })
    }

    /// Leaves `node` with level 0 and no links, and repairs the graph around it.
    fn detach(&mut self, node: u32) {
        if let Some(heir) = self.heir(node) {
            return self.graph.hand_over(node, heir);
        }
        let successor = repair::successor(&self.graph, node);
        let lowest = repair::survey(&self.graph, &self.vectors, node, 0);
        let weak = repair::unlink(&mut &mut self.graph, &self.vectors, node, lowest);
        self.graph.set_level(node, 0);
        if self.entry() == Some(node) {
            // Loading finds the entry among the highest nodes. The successor is one of them,
            // unless the top layer has fallen apart.
            let is_on_top = |&other: &u32| self.level(other) == self.graph.top_level();
            let others = (0..self.len()).filter(|&other| other != node);
            self.graph.set_entry(successor.into_iter().chain(others).find(is_on_top));
        }
        for other in weak {
            let layers = self.candidates(other, self.level(other), REPAIR_EF);
            self.link_layers(other, &layers);
        }
    }
}
