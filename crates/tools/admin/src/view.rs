//! The cluster as a node describes it (CLUSTER NODES).

pub use tessera_client::cluster::{SeenNode, Shard, myself, parse_nodes};
use tessera_slot::SlotSet;

/// The shards of nodes on one host, which their ports identify. They are sorted by their first
/// slot, and their replicas by port, so that the views of two nodes can be compared.
pub fn shards(nodes: &[SeenNode]) -> Vec<Shard> {
    let mut shards = Shard::all_of(nodes, |node| node.port);
    shards.iter_mut().for_each(|shard| shard.replicas.sort_unstable());
    shards.sort_by_key(|shard| shard.ranges[0]);
    shards
}

/// Ranges as people write them.
pub fn show_ranges(ranges: &[(u16, u16)]) -> String {
    let show = |&(first, last): &(u16, u16)| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    ranges.iter().map(show).collect::<Vec<_>>().join(", ")
}

/// Slots as redis-cli shows them: `[0-10],[20]`.
pub fn show_slots(slots: &SlotSet) -> String {
    slots.ranges().map(|range| format!("[{range}]")).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
aaa 127.0.0.1:7001@17001 master - 0 1700000000000 2 connected 5461-10922 [93->-bbb]
bbb 127.0.0.1:7000@17000,host,shard-id=1 myself,master - 0 0 1 connected 0-5459 5460
ccc 127.0.0.1:7003@17003 slave bbb 0 1700000000000 1 connected
ddd 127.0.0.1:7004@17004 slave,fail? aaa 5 1700000000000 2 disconnected
eee :0@0 master,noaddr,fail - 0 0 3 disconnected
";

    #[test]
    fn nodes_and_shards() {
        let nodes = parse_nodes(NODES).expect("five nodes");
        assert_eq!(nodes.len(), 5);
        assert!(nodes[1].myself && nodes[1].linked && nodes[1].primary.is_none());
        assert_eq!(nodes[1].ranges, [(0, 5459), (5460, 5460)]);
        assert_eq!((nodes[1].host.as_str(), nodes[1].bus_port), ("127.0.0.1", 17_000));
        assert_eq!(nodes[0].migrating, [(93, "bbb".to_owned())]);
        assert_eq!((nodes[0].epoch, nodes[0].importing.len()), (2, 0));
        assert!(nodes[3].failing && !nodes[3].linked);
        let shard = |ranges, primary, replica| Shard { ranges, primary, replicas: vec![replica] };
        let first = shard(vec![(0, 5459), (5460, 5460)], 7000, 7003);
        assert_eq!(shards(&nodes), [first, shard(vec![(5461, 10_922)], 7001, 7004)]);
        assert_eq!(parse_nodes("nonsense"), None);
        assert_eq!(parse_nodes(""), Some(vec![]));
    }
}
