//! The state of each node of a running cluster, and its shards as a table.

use tessera_admin::view::{SeenNode, Shard, myself, show_ranges};
use tessera_admin::watch::NodeState;

use super::RunningCluster;
use crate::table::columns;

/// Looks at every node of the cluster.
pub fn look(cluster: &mut RunningCluster) -> Vec<(u16, NodeState)> {
    cluster.nodes.iter_mut().map(|node| (node.port, state_of(node))).collect()
}

/// Looks at one node.
pub(super) fn state_of(node: &mut super::process::Node) -> NodeState {
    node.adopt_successor();
    match (node.cluster_nodes(), node.ended()) {
        (Ok(seen), _) => own_state(&seen),
        (Err(_), Some(status)) => NodeState::Ended(status.to_string()),
        (Err(_), None) => NodeState::Silent,
    }
}

fn own_state(seen: &[SeenNode]) -> NodeState {
    match myself(seen) {
        None => NodeState::Silent,
        Some(own) => match &own.primary {
            None => NodeState::Primary(own.ranges.clone()),
            Some(id) => {
                NodeState::Replica(seen.iter().find(|node| node.id == *id).map(|node| node.port))
            }
        },
    }
}

/// The shards as a table, indented by two.
pub(super) fn show_shards(shards: &[Shard]) -> String {
    let mut rows = vec![["shard", "slots", "primary", "replicas"].map(str::to_owned)];
    for (at, shard) in shards.iter().enumerate() {
        let replicas: Vec<String> = shard.replicas.iter().map(u16::to_string).collect();
        let (number, slots) = ((at + 1).to_string(), show_ranges(&shard.ranges));
        rows.push([number, slots, shard.primary.to_string(), replicas.join(", ")]);
    }
    columns(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_a_table() {
        let shard = |ranges, primary, replicas| Shard { ranges, primary, replicas };
        let first = shard(vec![(0, 5459), (5460, 5460)], 7000, vec![7003, 7004]);
        assert_eq!(
            show_shards(&[first, shard(vec![(5461, 10_922)], 7001, vec![])]),
            "  shard  slots         primary  replicas\n\
             \x20 1      0-5459, 5460  7000     7003, 7004\n\
             \x20 2      5461-10922    7001\n"
        );
    }
}
