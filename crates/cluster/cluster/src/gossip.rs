//! The body of a ping: gossip about some of the other nodes, and this node's own names.

use crate::bus::{Extension, Gossip};
use crate::context::Context;
use crate::digest::BucketSet;
use crate::forgotten::Forgotten;
use crate::node::{Address, Node};
use crate::nodes::Nodes;
use crate::rng::Rng;
use crate::unverified::PLACES_OF_ONE;
use crate::{ClientAddress, ClusterConfig, Now};
use tessera_slot::{Millis, NodeId};

/// The fewest random entries in a gossip section, where there are that many nodes.
const MIN_GOSSIP: usize = 3;
/// The share of the nodes that a gossip section carries: a tenth, so that within two node timeouts,
/// in which at least eight packets pass between any two nodes, a report reaches the majority.
const GOSSIP_SHARE: usize = 10;

/// From this number of nodes on, a gossip section is chosen without a look at all of them.
const MANY: usize = 50;
/// How often it is tried then to find an entry.
const TRIES: usize = 3;

/// The extensions of a ping to a node that understands them; with `knows_clients` those, too, that
/// Valkey has and Redis takes for something else.
pub(crate) fn extensions(
    me: &Node,
    forgotten: &Forgotten,
    now: Millis,
    knows_clients: bool,
) -> Vec<Extension> {
    let mut extensions = Vec::new();
    if knows_clients {
        let ClientAddress { ipv4, ipv6, port, tls_port } = me.announced.for_clients.clone();
        extensions.extend((!ipv4.is_empty()).then_some(Extension::ClientIpv4(ipv4)));
        extensions.extend((!ipv6.is_empty()).then_some(Extension::ClientIpv6(ipv6)));
        extensions.extend((port != 0).then_some(Extension::ClientPort(port)));
        extensions.extend((tls_port != 0).then_some(Extension::ClientTlsPort(tls_port)));
        if !me.announced.zone.is_empty() {
            extensions.push(Extension::AvailabilityZone(me.announced.zone.clone()));
        }
    }
    if !me.announced.hostname.is_empty() {
        extensions.push(Extension::Hostname(me.announced.hostname.clone()));
    }
    if !me.announced.human_name.is_empty() {
        extensions.push(Extension::HumanNodename(me.announced.human_name.clone()));
    }
    for (node, until) in forgotten.iter() {
        let ttl = until.since(now) / 1000;
        if ttl > 0 {
            extensions.push(Extension::ForgottenNode { node, ttl });
        }
    }
    extensions.push(Extension::ShardId(me.shard.0));
    extensions
}

/// A random choice of nodes, and every suspected one: those must become known fast.
pub(crate) fn section(
    nodes: &Nodes,
    context: &mut Context,
    receiver: Option<NodeId>,
) -> Vec<Gossip> {
    let fits = |node: &&Node| {
        is_worth_telling(node)
            && (node.links.outbound.is_some() || !node.slots.is_empty())
            && Some(node.id) != receiver
    };
    let wanted = (nodes.len() / GOSSIP_SHARE).max(MIN_GOSSIP);
    let chosen = match nodes.len() > MANY {
        true => choose(nodes, context.rng(), wanted, fits),
        false => choose_from_all(nodes, context.rng(), wanted, fits),
    };
    with_suspected(chosen, nodes, context)
}

/// The nodes in the buckets in which the receiver's view differs, and every suspected one. Of too
/// many it is a random choice, and the next heartbeats bring the rest.
pub(crate) fn difference(
    nodes: &Nodes,
    context: &mut Context,
    receiver: NodeId,
    buckets: BucketSet,
) -> Vec<Gossip> {
    let fits = |node: &&Node| buckets.has(node.id) && is_worth_telling(node) && node.id != receiver;
    let wanted = (nodes.len() / GOSSIP_SHARE).max(PLACES_OF_ONE);
    let chosen = match buckets.is_empty() {
        true => Vec::new(),
        false => choose_from_all(nodes, context.rng(), wanted, fits),
    };
    with_suspected(chosen, nodes, context)
}

/// Whether a node that is not suspected can be told of.
fn is_worth_telling(node: &Node) -> bool {
    !node.is_unproven() && (node.address.ip.is_some() || node.has_failed()) && !node.is_suspected()
}

fn with_suspected(chosen: Vec<&Node>, nodes: &Nodes, context: &Context) -> Vec<Gossip> {
    let suspected = nodes.suspected().filter(|node| !node.is_unproven());
    let (config, now) = (context.config(), context.clocks());
    chosen.into_iter().chain(suspected).map(|node| entry(node, config, now)).collect()
}

/// A choice of the nodes for which `fits` holds, of a few.
fn choose_from_all<'n>(
    nodes: &'n Nodes,
    rng: &mut Rng,
    wanted: usize,
    fits: impl Fn(&&'n Node) -> bool,
) -> Vec<&'n Node> {
    let mut chosen: Vec<&Node> = nodes.others().filter(fits).collect();
    let wanted = wanted.min(chosen.len());
    for index in 0..wanted {
        let left = (chosen.len() - index) as u64;
        let other = index + rng.below(left) as usize;
        chosen.swap(index, other);
    }
    chosen.truncate(wanted);
    chosen
}

/// The same of many nodes, without a look at all of them. It may find fewer than are wanted where
/// few fit.
fn choose<'n>(
    nodes: &'n Nodes,
    rng: &mut Rng,
    wanted: usize,
    fits: impl Fn(&&'n Node) -> bool,
) -> Vec<&'n Node> {
    let (mut chosen, mut is_tried) = (Vec::with_capacity(wanted), vec![false; nodes.len()]);
    for _ in 0..TRIES * wanted {
        let place = rng.below(nodes.len() as u64) as usize;
        if std::mem::replace(&mut is_tried[place], true) {
            continue;
        }
        chosen.extend(nodes.at(place).filter(|node| node.id != nodes.my_id()).filter(&fits));
        if chosen.len() == wanted {
            break;
        }
    }
    chosen
}

fn entry(node: &Node, config: &ClusterConfig, now: Now) -> Gossip {
    let seconds = |moment: Option<Millis>| {
        moment.map_or(0, |at| u32::try_from(now.unix_of(at).0 / 1000).unwrap_or(u32::MAX))
    };
    let (port, secondary_port) = node.address.wire_ports(config.base_port_is_tls());
    Gossip {
        node: node.id,
        ping_sent: seconds(node.heartbeat.ping_sent),
        pong_received: seconds(node.heartbeat.pong_received),
        ip: node.address.ip,
        port,
        bus_port: node.address.bus_port,
        flags: node.flags(false),
        secondary_port,
    }
}

/// The address that an entry gives.
pub(crate) fn address_in(entry: &Gossip, config: &ClusterConfig) -> Address {
    let ports = (entry.port, entry.secondary_port);
    Address::from_wire(entry.ip, ports, entry.bus_port, config.base_port_is_tls())
}
