//! Redis' layout of a set.
//!
//! After the header, each element has its name, its attributes if any element has some, its vector,
//! and the count of these numbers:
//! 1. Its id, and its level + (version << 24).
//! 2. For each layer from 0: the number of links, their capacity, and the linked ids. Version 1
//!    adds a number about the longest link.
//! 3. The range and the norm.
//!
//! Version 0 is written. It needs no distances, and Redis computes what it lacks while loading.
//!
//! The layout does not name the entry. It is taken to be the highest node with the lowest id, so
//! the entry is saved with id 1.

use super::{Header, Loaded, Node, Put, load_header, save_step, save_texts, scales};
use crate::set::VectorSet;
use std::collections::HashMap;
use tessera_datatype::{Item, Items, Progress};

const WRONG_COUNT: &str = "an element of a vector set has the wrong count of numbers";

pub(crate) fn save(set: &VectorSet, progress: &mut Progress, put: Put<'_>) -> bool {
    save_step(set, progress, put, save_node)
}

fn save_node(set: &VectorSet, node: u32, put: Put<'_>) {
    let index = set.index();
    let entry = index.entry();
    let id = |node: u32| if Some(node) == entry { 1 } else { u64::from(node) + 2 };
    let level = index.level(node);
    let in_layers: usize = (0..=level).map(|layer| 2 + index.neighbors(node, layer).len()).sum();

    save_texts(set, node, set.with_attributes() > 0, put);
    put(Item::Unsigned(3 + in_layers as u64));
    put(Item::Unsigned(id(node)));
    put(Item::Unsigned(level as u64));
    for layer in 0..=level {
        let neighbors = index.neighbors(node, layer);
        let capacity = if layer == 0 { 2 * set.m() } else { set.m() };
        put(Item::Unsigned(neighbors.len() as u64));
        put(Item::Unsigned(capacity.max(neighbors.len()) as u64));
        neighbors.iter().for_each(|&other| put(Item::Unsigned(id(other))));
    }
    put(scales(set, node));
}

pub(crate) fn load(items: &mut Items) -> Loaded<VectorSet> {
    let Header { set, len, has_attributes } = load_header(items)?;
    let mut loader = Loader { set, nodes: HashMap::new(), entry_id: u64::MAX, unanswered: 0 };
    for _ in 0..len {
        let node = Node::load_texts(items, has_attributes)?;
        loader.load_node(node, items)?;
    }
    if loader.unanswered != 0 {
        return Err("a vector set has a one-way link");
    }
    Ok(loader.set)
}

/// A link is made in both directions when its later node is read. So the graph is valid whatever
/// the earlier node has listed, and a checksum is enough to notice damage.
struct Loader {
    set: VectorSet,
    /// The nodes so far, by their ids.
    nodes: HashMap<u64, u32>,
    entry_id: u64,
    /// The sum of the hashes of the links that only one end has listed so far.
    unanswered: u64,
}

impl Loader {
    fn load_node(&mut self, mut node: Node, items: &mut Items) -> Loaded<()> {
        let mut left = items.unsigned()?;
        let mut next = || {
            left = left.checked_sub(1).ok_or(WRONG_COUNT)?;
            items.unsigned()
        };
        let id = next()?;
        let [level, _, _, version, ..] = next()?.to_le_bytes();
        if version > 1 {
            return Err("an element of a vector set has an unknown version");
        }
        for layer in 0..=level {
            let count = next()?;
            if count > next()? {
                return Err("an element of a vector set has more links than room");
            }
            let mut earlier = Vec::new();
            for _ in 0..count {
                earlier.extend(self.resolve(id, next()?, layer));
            }
            node.layers.push(earlier);
            if version == 1 {
                next()?;
            }
        }
        let scales = next()?;
        if left > 0 {
            return Err(WRONG_COUNT);
        }

        let number = self.set.len();
        if self.nodes.insert(id, number).is_some() {
            return Err("a vector set has an id twice");
        }
        node.add_to(&mut self.set, scales, id < self.entry_id)?;
        if self.set.index().entry() == Some(number) {
            self.entry_id = id;
        }
        Ok(())
    }

    /// Notes a link of the node `id`, and returns its other end if that has been read.
    fn resolve(&mut self, id: u64, other: u64, layer: u8) -> Option<u32> {
        let earlier = self.nodes.get(&other).copied();
        self.unanswered = match earlier {
            Some(_) => self.unanswered.wrapping_sub(hash_link(other, id, layer)),
            None => self.unanswered.wrapping_add(hash_link(id, other, layer)),
        };
        earlier
    }
}

fn hash_link(earlier: u64, later: u64, layer: u8) -> u64 {
    [earlier, later, layer.into()].into_iter().fold(0, |hash, number| {
        let mixed = (hash ^ number).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ mixed >> 29
    })
}
