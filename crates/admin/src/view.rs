//! The cluster as a node describes it (CLUSTER NODES).

use tessera_slot::{Slot, SlotSet};

/// A node, as another one sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenNode {
    /// Its id, 40 hexadecimal digits.
    pub id: String,
    /// Its address; empty if the node that was asked does not know it.
    pub host: String,
    /// Its port for clients.
    pub port: u16,
    /// Its port for other nodes; 0 if that is not said.
    pub bus_port: u16,
    /// Its flags, such as `master` and `fail?`.
    pub flags: Vec<String>,
    /// Whether it is the node that was asked.
    pub myself: bool,
    /// The id of the primary that it follows; `None` for a primary.
    pub primary: Option<String>,
    /// Whether it is taken for failed by all (`fail`) or suspected (`fail?`).
    pub failing: bool,
    /// Whether it has not yet introduced itself.
    pub handshake: bool,
    /// When its last pong came, in Unix milliseconds of the node that was asked.
    pub pong_received: u64,
    /// Its configuration epoch.
    pub epoch: u64,
    /// Whether the node that was asked is connected to it.
    pub linked: bool,
    /// First and last slots of the ranges that it serves.
    pub ranges: Vec<(u16, u16)>,
    /// Slots that it gives away, each with the id of the node that gets it.
    pub migrating: Vec<(u16, String)>,
    /// Slots that it gets, each with the id of the node that gives it away.
    pub importing: Vec<(u16, String)>,
}

impl SeenNode {
    /// The slots that it serves.
    pub fn slots(&self) -> SlotSet {
        let slots = self.ranges.iter().flat_map(|&(first, last)| first..=last);
        slots.filter_map(Slot::new).collect()
    }
}

/// Reads the reply to CLUSTER NODES; `None` if it has another form.
///
/// A line: `id ip:port@bus[,hostname] flags primary|- ping pong epoch link [range…]`. Of the node
/// that was asked there are also slots on their way: `[slot->-id]` and `[slot-<-id]`.
pub fn parse_nodes(text: &str) -> Option<Vec<SeenNode>> {
    text.lines().filter(|line| !line.trim().is_empty()).map(parse_node).collect()
}

fn parse_node(line: &str) -> Option<SeenNode> {
    let mut fields = line.split_ascii_whitespace();
    let id = fields.next()?.to_owned();
    let address = fields.next()?.split(',').next()?;
    let (address, bus_port) = address.split_once('@').unwrap_or((address, "0"));
    let (host, port) = address.rsplit_once(':')?;
    let flags: Vec<&str> = fields.next()?.split(',').collect();
    let primary = Some(fields.next()?).filter(|id| *id != "-").map(str::to_owned);
    let pong_received = fields.nth(1)?.parse().unwrap_or(0);
    let epoch = fields.next()?.parse().ok()?;
    let linked = fields.next()? == "connected";
    let has = |flag: &str| flags.contains(&flag);
    let (open, ranges): (Vec<&str>, Vec<&str>) = fields.partition(|field| field.starts_with('['));
    let open = |arrow: &str| open.iter().filter_map(|text| parse_open(text, arrow)).collect();
    Some(SeenNode {
        id,
        host: host.to_owned(),
        port: port.parse().ok()?,
        bus_port: bus_port.parse().ok()?,
        flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        myself: has("myself"),
        primary,
        failing: has("fail") || has("fail?"),
        handshake: has("handshake"),
        pong_received,
        epoch,
        linked: linked || has("myself"),
        ranges: ranges.into_iter().map(parse_range).collect::<Option<_>>()?,
        migrating: open("->-"),
        importing: open("-<-"),
    })
}

/// A slot on its way, and the other node.
fn parse_open(text: &str, arrow: &str) -> Option<(u16, String)> {
    let (slot, id) = text.strip_prefix('[')?.strip_suffix(']')?.split_once(arrow)?;
    Some((slot.parse().ok()?, id.to_owned()))
}

fn parse_range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some((first.parse().ok()?, last.parse().ok()?))
}

/// A primary with slots, and its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// First and last slots of its ranges.
    pub ranges: Vec<(u16, u16)>,
    /// The primary's port.
    pub primary: u16,
    /// The replicas' ports, ascending.
    pub replicas: Vec<u16>,
}

/// The shards among the nodes, by their first slot.
pub fn shards(nodes: &[SeenNode]) -> Vec<Shard> {
    let serving = |node: &&SeenNode| node.primary.is_none() && !node.ranges.is_empty();
    let mut shards: Vec<Shard> =
        nodes.iter().filter(serving).map(|node| shard(node, nodes)).collect();
    shards.sort_by_key(|shard| shard.ranges[0]);
    shards
}

fn shard(primary: &SeenNode, nodes: &[SeenNode]) -> Shard {
    let replica_of = |node: &&SeenNode| node.primary.as_deref() == Some(primary.id.as_str());
    let mut replicas: Vec<u16> = nodes.iter().filter(replica_of).map(|node| node.port).collect();
    replicas.sort_unstable();
    Shard { ranges: primary.ranges.clone(), primary: primary.port, replicas }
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
