//! Chooses the witnesses of a shard among the voters.
//!
//! The choice matters only for availability. Safety rests on the lists in the record.

use crate::context::Context;
use crate::node::{Node, ShardId};
use crate::nodes::Nodes;
use crate::register::MOST_WITNESSES;
use tessera_slot::NodeId;

/// The witnesses that this primary wants. A current one stays as long as it is a voter.
pub(super) fn wanted(nodes: &Nodes, context: &Context, present: &[NodeId]) -> Vec<NodeId> {
    if let Some(voters) = nodes.electorate().named() {
        let can_commit = nodes.reaches_most_of(voters, context);
        return if can_commit { voters } else { present }.to_vec();
    }
    let me = nodes.me();
    let is_fit = |node: &&Node| match present.contains(&node.id) {
        true => !node.lacks_durable_writes(),
        false => node.has_durable_writes() && node.is_healthy(),
    };
    let mut chosen = first(nodes, MOST_WITNESSES - 1, is_fit);
    if me.serves_slots() || chosen.is_empty() {
        chosen.push(me.id);
    }
    chosen.sort_unstable();
    chosen
}

/// The witnesses of a shard that turns durable writes on. A primary and its successor must choose
/// the same ones, so that only one of the two wins. Under Redis' rule each leaves itself out.
pub(super) fn for_first_record(nodes: &Nodes) -> Vec<NodeId> {
    if let Some(voters) = nodes.electorate().named() {
        return voters.to_vec();
    }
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
    let voters = nodes.others().filter(|node| node.serves_slots() && node.shard != mine);
    let mut chosen: Vec<_> =
        voters.filter(is_fit).map(|node| (distance(mine, node.id), node.id)).collect();
    chosen.sort_unstable();
    chosen.into_iter().take(count).map(|(_, id)| id).collect()
}

fn distance(shard: ShardId, node: NodeId) -> [u8; 20] {
    std::array::from_fn(|at| shard.0.0[at] ^ node.0[at])
}
