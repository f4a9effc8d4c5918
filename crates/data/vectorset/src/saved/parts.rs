//! The layout of a set that moves to another node in parts.
//!
//! The first part begins with the header. Each part holds whole nodes, and each node has:
//! 1. Its name, its attributes and its vector.
//! 2. Its level * 2, plus 1 if it is the entry.
//! 3. For each layer from 0: the count of its links to earlier nodes, and their numbers.
//! 4. The range and the norm.
//!
//! No node refers to a later one, so the set is valid after every part.

use super::{Loaded, Node, Put, save_step, save_texts, scales};
use crate::set::VectorSet;
use tessera_datatype::{Item, Items, Progress};

pub(crate) fn save(set: &VectorSet, progress: &mut Progress, put: Put<'_>) -> bool {
    save_step(set, progress, put, save_node)
}

fn save_node(set: &VectorSet, node: u32, put: Put<'_>) {
    let index = set.index();
    let level = index.level(node);
    save_texts(set, node, true, put);
    put(Item::Unsigned(2 * level as u64 + u64::from(index.entry() == Some(node))));
    for layer in 0..=level {
        let neighbors = index.neighbors(node, layer);
        let earlier = &neighbors[..neighbors.partition_point(|&other| other < node)];
        put(Item::Unsigned(earlier.len() as u64));
        earlier.iter().for_each(|&other| put(Item::Unsigned(other.into())));
    }
    put(scales(set, node));
}

/// Appends the nodes of a part.
pub(crate) fn load(set: &mut VectorSet, items: &mut Items) -> Loaded<()> {
    while !items.is_empty() {
        let mut node = Node::load_texts(items, true)?;
        let rank = u8::try_from(items.unsigned()?).map_err(|_| "a level is too high")?;
        for _ in 0..=rank / 2 {
            let mut earlier = Vec::new();
            for _ in 0..items.unsigned()? {
                earlier.push(u32::try_from(items.unsigned()?).unwrap_or(u32::MAX));
            }
            node.layers.push(earlier);
        }
        node.add_to(set, items.unsigned()?, rank % 2 == 1)?;
    }
    Ok(())
}
