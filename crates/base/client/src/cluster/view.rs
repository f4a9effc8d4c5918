//! One node's view of its cluster. All tools parse CLUSTER NODES and CLUSTER SLOTS here.

use tessera_slot::{Slot, SlotSet};

use crate::Reply;

/// A node, as another one sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeenNode {
    /// Its id, 40 hexadecimal digits.
    pub id: String,
    /// Its address; empty if the node that was asked does not know it.
    pub host: String,
    /// The host name that it announces; empty if it has none.
    pub hostname: String,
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
    /// When the ping that it has yet to answer was sent, by the same clock; 0 if there is none.
    pub ping_sent: u64,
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

    /// Whether it has this flag, such as `noaddr`.
    pub fn has_flag(&self, flag: &str) -> bool {
        self.flags.iter().any(|own| own == flag)
    }

    /// Whether it has completed its handshake and has a port for clients.
    pub fn is_listening_member(&self) -> bool {
        self.port != 0 && !self.handshake
    }

    /// Its host, or else `asked`: the host at which the describing node was reached.
    pub fn host_or<'a>(&'a self, asked: &'a str) -> &'a str {
        if self.host.is_empty() { asked } else { &self.host }
    }
}

/// The entry of the node that was asked.
pub fn myself(nodes: &[SeenNode]) -> Option<&SeenNode> {
    nodes.iter().find(|node| node.myself)
}

/// A primary with slots, and its replicas. `N` identifies a node; by default it is the port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard<N = u16> {
    /// First and last slots of its ranges.
    pub ranges: Vec<(u16, u16)>,
    /// The node that serves them.
    pub primary: N,
    /// The nodes that follow it.
    pub replicas: Vec<N>,
}

impl<N> Shard<N> {
    /// The shards among these nodes, in their order.
    pub fn all_of(nodes: &[SeenNode], identify: impl Fn(&SeenNode) -> N) -> Vec<Shard<N>> {
        let shard = |primary: &SeenNode| {
            let follows = |node: &&SeenNode| node.primary.as_ref() == Some(&primary.id);
            let replicas = nodes.iter().filter(follows).map(&identify).collect();
            Shard { ranges: primary.ranges.clone(), primary: identify(primary), replicas }
        };
        let serves = |node: &&SeenNode| node.primary.is_none() && !node.ranges.is_empty();
        nodes.iter().filter(serves).map(shard).collect()
    }

    /// Whether the slot is in its ranges.
    pub fn serves(&self, slot: Slot) -> bool {
        self.ranges.iter().any(|&(first, last)| (first..=last).contains(&slot.number()))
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
    let mut names = fields.next()?.split(',');
    let address = names.next()?;
    let (address, bus_port) = address.split_once('@').unwrap_or((address, "0"));
    let (host, port) = address.rsplit_once(':')?;
    let flags: Vec<&str> = fields.next()?.split(',').collect();
    let primary = Some(fields.next()?).filter(|id| *id != "-").map(str::to_owned);
    let ping_sent = fields.next()?.parse().unwrap_or(0);
    let pong_received = fields.next()?.parse().unwrap_or(0);
    let epoch = fields.next()?.parse().ok()?;
    let linked = fields.next()? == "connected";
    let has = |flag: &str| flags.contains(&flag);
    let (open, ranges): (Vec<&str>, Vec<&str>) = fields.partition(|field| field.starts_with('['));
    let open = |arrow: &str| open.iter().filter_map(|text| parse_open(text, arrow)).collect();
    Some(SeenNode {
        id,
        host: host.to_owned(),
        hostname: names.next().unwrap_or_default().to_owned(),
        port: port.parse().ok()?,
        bus_port: bus_port.parse().ok()?,
        flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        myself: has("myself"),
        primary,
        failing: has("fail") || has("fail?"),
        handshake: has("handshake"),
        ping_sent,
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

/// Reads the reply to CLUSTER SLOTS, which gives only ids, addresses, primaries and ranges. A
/// replica gets the ranges of its primary.
pub fn parse_slots(reply: &Reply) -> Option<Vec<SeenNode>> {
    let number = |reply: &Reply| u16::try_from(reply.integer()?).ok();
    let mut nodes: Vec<SeenNode> = Vec::new();
    for range in reply.array()? {
        let [first, last, members @ ..] = range.array()? else { return None };
        let range = (number(first)?, number(last)?);
        let mut primary = None;
        for member in members {
            let [host, port, others @ ..] = member.array()? else { return None };
            let node = SeenNode {
                id: others.first().and_then(Reply::text).unwrap_or_default(),
                host: host.text().unwrap_or_default(),
                port: number(port)?,
                primary: primary.clone(),
                ranges: vec![range],
                ..SeenNode::default()
            };
            primary.get_or_insert_with(|| node.id.clone());
            match nodes.iter_mut().find(|it| it.host == node.host && it.port == node.port) {
                Some(known) => known.ranges.push(range),
                None => nodes.push(node),
            }
        }
    }
    Some(nodes)
}
