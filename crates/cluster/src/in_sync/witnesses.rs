//! Chooses the witnesses of a shard among the voters.
//!
//! The choice matters only for availability. Safety rests on the lists in the record.

use super::register::MOST_WITNESSES;
use crate::node::{Node, ShardId};
use crate::nodes::Nodes;
use tessera_slot::NodeId;

/// The witnesses that this primary wants. A present one stays as long as it is a voter.
pub(super) fn wanted(nodes: &Nodes, present: &[NodeId]) -> Vec<NodeId> {
    let me = nodes.me();
    let is_fit = |node: &&Node| match present.contains(&node.id) {
        true => !node.lacks_durable_writes(),
        false => node.has_durable_writes() && node.is_healthy(),
    };
    let mut chosen = first(nodes, MOST_WITNESSES - 1, is_fit);
    if me.is_voter() || chosen.is_empty() {
        chosen.push(me.id);
    }
    chosen.sort_unstable();
    chosen
}

/// The witnesses of a shard that turns durable writes on. They leave this node out: a primary and
/// its successor then choose the same ones, and only one of the two wins.
pub(super) fn for_first_record(nodes: &Nodes) -> Vec<NodeId> {
    let mut chosen = first(nodes, MOST_WITNESSES, |node| !node.lacks_durable_writes());
    if chosen.is_empty() {
        chosen.push(nodes.my_id());
    }
    chosen.sort_unstable();
    chosen
}

/// The first voters of other shards that fit. Each shard has an order of its own, so the records of
/// a large cluster are spread evenly.
fn first(nodes: &Nodes, count: usize, is_fit: impl Fn(&&Node) -> bool) -> Vec<NodeId> {
    let mine = nodes.me().shard;
    let voters = nodes.others().filter(|node| node.is_voter() && node.shard != mine);
    let mut chosen: Vec<_> =
        voters.filter(is_fit).map(|node| (distance(mine, node.id), node.id)).collect();
    chosen.sort_unstable();
    chosen.into_iter().take(count).map(|(_, id)| id).collect()
}

fn distance(shard: ShardId, node: NodeId) -> [u8; 20] {
    std::array::from_fn(|at| shard.0.0[at] ^ node.0[at])
}
