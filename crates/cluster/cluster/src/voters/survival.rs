//! Whether the cluster depends on this node's host, as far as the bus tells.

use super::choice::host_of;
use crate::node::Node;
use crate::nodes::Nodes;
use tessera_plan::survival::{Survivor, outages};

impl Nodes {
    /// Whether the loss of this host would leave no majority, or a shard without an electable copy
    /// and `least_replicas` others. Nodes that are down count as lost already.
    pub(crate) fn depend_on_own_host(&self, least_replicas: usize) -> bool {
        let own = host_of(self.me());
        let survives = |node: &Node| node.is_healthy() && host_of(node) != own;
        let survivors = self.members().filter(|node| survives(node)).map(|node| Survivor {
            id: node.id,
            primary: node.primary().unwrap_or(node.id),
            is_electable: node.may_stand(),
            required_replicas: least_replicas,
        });
        let primaries = self.iter().filter(|node| node.serves_slots()).map(|node| node.id);
        self.size() > 0 && (!self.is_quorum(survives) || !outages(primaries, survivors).is_empty())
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
