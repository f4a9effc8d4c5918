//! Whether the cluster depends on this node's host, as far as the bus tells.

use super::choice::host_of;
use crate::node::Node;
use crate::nodes::Nodes;
use std::collections::BTreeMap;
use tessera_slot::NodeId;

impl Nodes {
    /// Whether the loss of this host would leave no majority, or a shard without an electable copy
    /// and `least_replicas` others. Nodes that are down count as lost already.
    pub(crate) fn depend_on_own_host(&self, least_replicas: usize) -> bool {
        let own = host_of(self.me());
        let survives = |node: &Node| node.is_healthy() && host_of(node) != own;
        let mut shards: BTreeMap<NodeId, Vec<&Node>> = BTreeMap::new();
        for node in self.members().filter(|node| survives(node)) {
            shards.entry(node.primary().unwrap_or(node.id)).or_default().push(node);
        }
        let stops = |primary: &Node| {
            let left = shards.get(&primary.id).map_or(&[][..], Vec::as_slice);
            let can_lead = |node: &&Node| node.id == primary.id || node.may_stand();
            left.len() <= least_replicas || !left.iter().any(can_lead)
        };
        let mut primaries = self.iter().filter(|node| node.serves_slots());
        self.size() > 0 && (!self.is_quorum(survives) || primaries.any(stops))
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{context, fail, node, three_shards};

    #[test]
    fn a_host_matters_for_its_last_copy_or_its_votes() {
        assert!(three_shards(2).depend_on_own_host(0), "it has no replica");
        let mut nodes = three_shards(1);
        assert!(!nodes.depend_on_own_host(0));
        assert!(nodes.depend_on_own_host(2), "min-sync-replicas");
        for byte in [1, 4] {
            node(&mut nodes, byte).address.ip = Some([10, 0, 0, 1].into());
        }
        assert!(!nodes.depend_on_own_host(0), "replica 5 is elsewhere");
        node(&mut nodes, 5).reported.is_out_of_sync = true;
        assert!(nodes.depend_on_own_host(0));

        let mut nodes = three_shards(4);
        let voters = [3, 4, 5].map(crate::testing::id).to_vec();
        let rule = crate::VoterRule::Named;
        nodes.set_electorate(crate::voters::Electorate { rule, voters, joining: Vec::new() });
        assert!(!nodes.depend_on_own_host(0));
        fail(&mut nodes, 5, &context());
        assert!(nodes.depend_on_own_host(0), "one voter would be left");
    }
}
