//! Nodes by their names.
//!
//! Each gossip entry is one lookup, and a node among 1,000 gets 40,000 of them in a second. So the
//! search runs over a small sorted index, and touches only the record that it finds.

use crate::node::Node;
use tessera_slot::NodeId;

/// A map from names to nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    /// The records, in no order.
    nodes: Vec<Node>,
    /// For each record the start of its name and its place, in the order of the names.
    index: Vec<(u32, u32)>,
}

fn prefix(&NodeId([a, b, c, d, ..]): &NodeId) -> u32 {
    u32::from_be_bytes([a, b, c, d])
}

impl Table {
    /// The position of a name in the index, or where it would stand.
    fn search(&self, id: &NodeId) -> Result<usize, usize> {
        let mut at = self.index.partition_point(|(start, _)| *start < prefix(id));
        while let Some(&(_, place)) = self.index.get(at) {
            match &self.nodes[place as usize].id {
                found if found == id => return Ok(at),
                found if found > id => break,
                _ => at += 1,
            }
        }
        Err(at)
    }

    fn place_of(&self, id: &NodeId) -> Option<usize> {
        self.search(id).ok().map(|at| self.index[at].1 as usize)
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&Node> {
        self.at(self.place_of(id)?)
    }

    /// The caller must not change the node's name.
    pub(crate) fn get_mut(&mut self, id: &NodeId) -> Option<&mut Node> {
        self.place_of(id).map(|place| &mut self.nodes[place])
    }

    /// A node by its place, which is below [`Table::len`].
    pub(crate) fn at(&self, place: usize) -> Option<&Node> {
        self.nodes.get(place)
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// All nodes, in the order of their names.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Node> {
        self.index.iter().map(|&(_, place)| &self.nodes[place as usize])
    }

    /// All nodes, in no order.
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nodes.iter_mut()
    }

    /// Adds a node, or replaces the one of the same name.
    pub(crate) fn insert(&mut self, node: Node) {
        match self.search(&node.id) {
            Ok(at) => self.nodes[self.index[at].1 as usize] = node,
            Err(at) => {
                self.index.insert(at, (prefix(&node.id), self.nodes.len() as u32));
                self.nodes.push(node);
            }
        }
    }

    pub(crate) fn remove(&mut self, id: &NodeId) -> Option<Node> {
        let (at, last) = (self.search(id).ok()?, self.search(&self.nodes.last()?.id).ok()?);
        let place = self.index[at].1;
        self.index[last].1 = place;
        self.index.remove(at);
        Some(self.nodes.swap_remove(place as usize))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::ShardId;
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use tessera_slot::Millis;

    proptest! {
        #[test]
        fn it_is_a_sorted_map(steps in prop::collection::vec((0u8..4, 0u8..4, 0u64..3), 0..60)) {
            let (mut table, mut model) = (Table::default(), BTreeMap::new());
            for (start, end, time) in steps {
                let mut id = NodeId([start; 20]);
                id.0[19] = end;
                prop_assert_eq!(table.get(&id).map(|node| &node.handshake.created), model.get(&id));
                if time == 0 {
                    prop_assert_eq!(table.remove(&id).map(|node| node.handshake.created), model.remove(&id));
                } else {
                    table.insert(Node::new(id, ShardId(id), Millis(time)));
                    model.insert(id, Millis(time));
                }
                prop_assert!(table.values().map(|node| (&node.id, &node.handshake.created)).eq(&model));
            }
        }
    }
}
