//! The nodes and the ids that have them, which the index's lock protects.
//!
//! A node is one distinct vector, and is shared by the ids that have it. A node without ids is
//! dead: walks still pass through it until it is retired. Its number is then vacant, until a new
//! vector or the last node takes it.

use std::collections::{BTreeSet, VecDeque};

use parking_lot::Mutex;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::pairs::Pairs;
use crate::graph::{Graph, Lists};
use crate::options::{Algorithm, Options};
use crate::pages::Pages;
use crate::storage::{Point, Storage};

/// More ids with one vector get a further node. This bounds the time to read or renumber a node.
const MAX_IDS_PER_NODE: u32 = 4096;

/// The nodes with the same short hash that are compared with a new vector.
const MAX_COLLISIONS: usize = 8;

/// The changes that a running query can catch up with.
const RECENT_CHANGES: usize = 1024;

/// The bytes of a node number in a B-tree that is about half full.
const BYTES_PER_NUMBER: usize = 10;

/// Identifies a vector, also in saved graphs.
pub(super) fn hash(vector: &[u8]) -> u64 {
    xxh3_64(vector)
}

#[derive(Clone, Copy, Default)]
pub(super) struct Node {
    pub(super) hash: u64,
    /// How many ids have this vector.
    pub(super) ids: u32,
    /// One of them. The others are in `State::further_ids`.
    first_id: u32,
}

/// The nodes that queries must scan, because a walk may not reach them.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) waiting: BTreeSet<u32>,
    /// Threads are linking these, so they are neither retired nor renumbered.
    pub(super) linking: Vec<u32>,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.linking.len()
    }
}

pub(super) struct State {
    pub(super) storage: Storage,
    /// `None` in a flat index.
    pub(super) graph: Option<Graph>,
    pub(super) nodes: Pages<Node>,
    pub(super) nodes_of_id: Pairs,
    further_ids: Pairs,
    /// The nodes that can take further ids, by the low half of their hash.
    by_hash: Pairs,
    /// The ids that have vectors.
    pub(super) ids: usize,
    pub(super) dead: BTreeSet<u32>,
    pub(super) vacant: BTreeSet<u32>,
    pub(super) backlog: Mutex<Backlog>,
    /// Counts the times that an id has got a new node, or its node a new number.
    pub(super) changes: u64,
    /// The ids of the latest changes, the newest last.
    recent: VecDeque<u32>,
    seed: u64,
}

impl State {
    pub(super) fn new(options: &Options, seed: u64) -> Self {
        State {
            storage: Storage::new(options),
            graph: match options.algorithm {
                Algorithm::Flat => None,
                Algorithm::Hnsw { m, .. } => Some(Graph::new(m.clamp(4, 128))),
            },
            nodes: Pages::new(1),
            nodes_of_id: Pairs::default(),
            further_ids: Pairs::default(),
            by_hash: Pairs::default(),
            ids: 0,
            dead: BTreeSet::new(),
            vacant: BTreeSet::new(),
            backlog: Mutex::default(),
            changes: 0,
            recent: VecDeque::new(),
            seed,
        }
    }

    pub(super) fn memory(&self, backlog: &Backlog) -> usize {
        let pairs = self.nodes_of_id.memory() + self.further_ids.memory() + self.by_hash.memory();
        let numbers = self.dead.len() + self.vacant.len() + backlog.len();
        let graph = self.graph.as_ref().map_or(0, Graph::memory);
        let recent = self.recent.capacity() * size_of::<u32>();
        self.storage.memory()
            + self.nodes.memory()
            + graph
            + pairs
            + recent
            + numbers * BYTES_PER_NUMBER
    }

    /// The ids of a node; none if it does not exist.
    pub(super) fn ids_of(&self, node: u32) -> impl Iterator<Item = u32> {
        let found = if node < self.nodes.len() { *self.nodes.item(node) } else { Node::default() };
        let further = (found.ids > 1).then(|| self.further_ids.values(node));
        (found.ids > 0).then_some(found.first_id).into_iter().chain(further.into_iter().flatten())
    }

    /// The nodes that have this hash and can take further ids.
    pub(super) fn with_hash(&self, hash: u64) -> impl Iterator<Item = u32> {
        let candidates = self.by_hash.values(hash as u32).take(MAX_COLLISIONS);
        candidates.filter(move |&node| self.nodes.item(node).hash == hash)
    }

    /// The ids that have changed since `self.changes` was `then`, as far as they are remembered.
    pub(super) fn changed_since(&self, then: u64) -> impl Iterator<Item = u32> {
        self.recent.iter().rev().take((self.changes - then) as usize).copied()
    }

    fn note_change(&mut self, id: u32) {
        if self.recent.len() == RECENT_CHANGES {
            self.recent.pop_front();
        }
        self.recent.push_back(id);
        self.changes += 1;
    }

    /// Replaces the vectors of `id`. Each comes with its hash.
    pub(super) fn set(&mut self, id: u32, points: &[(u64, Point<'_>)]) {
        let old: Vec<u32> = self.nodes_of_id.values(id).collect();
        let mut new = BTreeSet::new();
        for (hash, point) in points {
            let is_same = |&node: &u32| self.storage.vector(node).bytes == point.vector.bytes;
            let kept = old.iter().copied().take(MAX_COLLISIONS).find(is_same);
            let known = kept.or_else(|| self.with_hash(*hash).find(is_same));
            let node = known.unwrap_or_else(|| self.create(*hash, point));
            self.add_id(node, id);
            new.insert(node);
        }
        self.ids = self.ids + usize::from(!new.is_empty()) - usize::from(!old.is_empty());
        for node in old.into_iter().filter(|node| !new.contains(node)) {
            self.remove_id(node, id);
        }
    }

    fn create(&mut self, hash: u64, point: &Point<'_>) -> u32 {
        let node = self.vacant.pop_first().unwrap_or_else(|| {
            self.nodes.push();
            self.storage.push();
            self.graph.iter_mut().for_each(Graph::push);
            self.nodes.len() - 1
        });
        *self.nodes.item_mut(node) = Node { hash, ..Node::default() };
        self.storage.put(node, point);
        self.by_hash.insert(hash as u32, node);
        if let Some(graph) = &mut self.graph {
            let random = xxh3_64_with_seed(&self.changes.to_le_bytes(), self.seed);
            graph.set_level(node, graph.draw_level(random));
            self.backlog.get_mut().waiting.insert(node);
        }
        node
    }

    fn add_id(&mut self, node: u32, id: u32) {
        if !self.nodes_of_id.insert(id, node) {
            return;
        }
        let entry = self.nodes.item_mut(node);
        entry.ids += 1;
        if entry.ids == 1 {
            entry.first_id = id;
            self.dead.remove(&node);
        } else {
            self.further_ids.insert(node, id);
        }
        if entry.ids == MAX_IDS_PER_NODE {
            self.by_hash.remove(entry.hash as u32, node);
        }
        self.note_change(id);
    }

    fn remove_id(&mut self, node: u32, id: u32) {
        self.nodes_of_id.remove(id, node);
        let entry = self.nodes.item_mut(node);
        if entry.ids == MAX_IDS_PER_NODE {
            self.by_hash.insert(entry.hash as u32, node);
        }
        entry.ids -= 1;
        if entry.ids > 0 {
            if entry.first_id == id {
                entry.first_id = self.further_ids.values(node).next().expect("ids are counted");
                self.further_ids.remove(node, entry.first_id);
            } else {
                self.further_ids.remove(node, id);
            }
        } else if self.graph.is_some() {
            self.dead.insert(node);
        } else {
            self.vacate(node);
        }
    }

    /// Frees the number of a node that has neither ids nor links.
    pub(super) fn vacate(&mut self, node: u32) {
        self.by_hash.remove(self.nodes.item(node).hash as u32, node);
        self.dead.remove(&node);
        self.backlog.get_mut().waiting.remove(&node);
        self.vacant.insert(node);
    }

    /// Whether more than an eighth of the numbers is vacant. Fewer are left to new vectors.
    pub(super) fn is_sparse(&self) -> bool {
        self.vacant.len() > self.nodes.len() as usize / 8
    }

    /// The part of the nodes that retiring and compaction are going to remove.
    pub(super) fn surplus(&self) -> f64 {
        let nodes = self.nodes.len() as usize;
        (self.dead.len() + self.vacant.len()).saturating_sub(nodes / 8) as f64 / nodes.max(1) as f64
    }

    /// Gives up the last number, whose node takes a vacant one. Returns the ids that have moved,
    /// or `None` if the node is being linked.
    pub(super) fn shrink(&mut self) -> Option<usize> {
        let last = self.nodes.len().checked_sub(1)?;
        if self.backlog.get_mut().linking.contains(&last) {
            return None;
        }
        if !self.vacant.remove(&last) {
            let to = self.vacant.pop_first()?;
            self.renumber(last, to);
        }
        let moved = self.nodes.item(last).ids as usize;
        self.nodes.pop();
        self.storage.pop();
        self.graph.iter_mut().for_each(Graph::pop);
        Some(moved)
    }

    fn renumber(&mut self, from: u32, to: u32) {
        let entry = *self.nodes.item(from);
        for id in self.ids_of(from).collect::<Vec<u32>>() {
            self.nodes_of_id.remove(id, from);
            self.nodes_of_id.insert(id, to);
            self.note_change(id);
            if self.further_ids.remove(from, id) {
                self.further_ids.insert(to, id);
            }
        }
        if self.by_hash.remove(entry.hash as u32, from) {
            self.by_hash.insert(entry.hash as u32, to);
        }
        for set in [&mut self.dead, &mut self.backlog.get_mut().waiting] {
            if set.remove(&from) {
                set.insert(to);
            }
        }
        *self.nodes.item_mut(to) = entry;
        self.storage.copy(from, to);
        self.graph.iter_mut().for_each(|graph| graph.renumber(from, to));
    }

    /// Panics unless the maps and the graph agree with the nodes.
    pub(super) fn validate(&self) {
        self.graph.iter().for_each(Graph::validate);
        let backlog = self.backlog.lock();
        let mut pairs = 0;
        for node in 0..self.nodes.len() {
            let entry = self.nodes.item(node);
            let is_vacant = self.vacant.contains(&node);
            assert_eq!(self.ids_of(node).count(), entry.ids as usize, "the ids of {node}");
            assert!(self.ids_of(node).all(|id| self.nodes_of_id.contains(id, node)));
            assert_eq!(entry.ids == 0, is_vacant || self.dead.contains(&node), "node {node}");
            let is_open = !is_vacant && entry.ids < MAX_IDS_PER_NODE;
            assert_eq!(self.by_hash.contains(entry.hash as u32, node), is_open, "node {node}");
            if let Some(graph) = &self.graph {
                let is_pending = backlog.waiting.contains(&node) || backlog.linking.contains(&node);
                assert_eq!(graph.contains(node, 0) || is_pending, !is_vacant, "node {node}");
            }
            pairs += entry.ids as usize;
        }
        assert_eq!(pairs, self.nodes_of_id.len(), "an id has a node that does not know it");
    }
}
