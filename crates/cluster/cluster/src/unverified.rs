//! Nodes that are not proven: those in a handshake, and those that another node has introduced but
//! which have not replied yet.
//!
//! Each process that reaches the bus can introduce any number of them. Each of them takes a
//! connection and a place in the table, so their number is limited, in all and from one source. A
//! node that is turned away is not lost: it introduces itself again, and gossip repeats itself.
//! Nodes that the operator asks for are not limited.

use crate::ClusterConfig;
use crate::context::Context;
use crate::node::{Address, Node, Source};
use crate::nodes::Nodes;
use tessera_slot::{Millis, NodeId};

/// Places for unproven nodes of the same kind: more than a cluster needs at a time, since an
/// acquaintance takes milliseconds.
const PLACES: usize = 64;
/// The number of places that one source may take.
pub(crate) const PLACES_OF_ONE: usize = 40;
/// How long a node that was met is waited for before it gets a second MEET, in milliseconds.
const FIRST_PAUSE: u64 = 1000;
/// The longest pause between two attempts to connect to an unproven node, in milliseconds.
const LONGEST_PAUSE: u64 = 2000;
/// The same for a seed, whose start a new cluster may be waiting for.
const LONGEST_PROBE_PAUSE: u64 = 500;
/// A handshake is given up after the node timeout, but not before this, in ms.
const MIN_HANDSHAKE: u64 = 1000;

/// Whether one more unproven node can be taken in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) is_free: bool,
    /// The node that goes for the new one: gossip has brought it, and it has had its time without
    /// answering.
    pub(crate) stale: Option<NodeId>,
}

/// The place for one more node from this source, where an acquaintance may take so long.
pub(crate) fn place_for(nodes: &Nodes, source: Source, now: Millis, timeout: u64) -> Place {
    let (mut all, mut of_one, mut stale) = (0, 0, None);
    for node in nodes.unproven() {
        let Some(other) = node.handshake.source.filter(|other| other.is_like(source)) else {
            continue;
        };
        all += 1;
        of_one += usize::from(other == source);
        if !node.in_handshake() && now.since(node.handshake.created) > timeout {
            stale = Some(node.id);
        }
    }
    if all < PLACES && of_one < PLACES_OF_ONE {
        return Place { is_free: true, stale: None };
    }
    let is_free = stale.is_some() && all <= PLACES && of_one <= PLACES_OF_ONE;
    Place { is_free, stale }
}

/// How long an acquaintance may take.
pub(crate) fn handshake_timeout(config: &ClusterConfig) -> u64 {
    config.node_timeout.max(MIN_HANDSHAKE)
}

fn handshakes_with<'a>(nodes: &'a Nodes, address: &'a Address) -> impl Iterator<Item = &'a Node> {
    nodes.unproven().filter(|node| {
        node.in_handshake()
            && node.address.ip == address.ip
            && node.address.bus_port == address.bus_port
    })
}

/// Whether a node at this address is being met, or with `or_probed` looked for.
pub(crate) fn handshake_in_progress(nodes: &Nodes, address: &Address, or_probed: bool) -> bool {
    handshakes_with(nodes, address).any(|node| or_probed || !node.is_probe())
}

/// The handshake of an earlier MEET for this address, if half of its time is over.
pub(crate) fn expiring_meet(nodes: &Nodes, address: &Address, context: &Context) -> Option<NodeId> {
    let is_expiring = |node: &&Node| {
        let age = context.now().since(node.handshake.created);
        node.handshake.source.is_none() && age > handshake_timeout(context.config()) / 2
    };
    handshakes_with(nodes, address).find(is_expiring).map(|node| node.id)
}

/// How long to wait before the next attempt to connect to a node: the longer, the longer an
/// unproven one has not been there.
pub(crate) fn pause_before_retry(node: &Node, now: Millis, shortest: u64) -> u64 {
    let age = now.since(node.handshake.created);
    let longest = if node.is_probe() { LONGEST_PROBE_PAUSE } else { LONGEST_PAUSE };
    if node.is_unproven() { age.clamp(shortest, longest) } else { shortest }
}

/// Whether a node that this one has met, but that has not opened a link in return, is due for
/// another MEET: it has had no place for one more unverified node. It gets them later and later.
pub(crate) fn is_due_for_meet(node: &Node, now: Millis, longest: u64) -> bool {
    let pause = (now.since(node.handshake.created) / 2).clamp(FIRST_PAUSE, longest);
    node.handshake.met_at.is_some_and(|at| now.since(at) >= pause)
}

/// The link from a node has ended. If it had only one packet in about a handshake's `timeout`, that
/// node has given its side of the handshake up, and gets another MEET after a pause. A node that
/// knows this one pings it within half of that time. So only a CLUSTER FORGET before its first
/// such ping can be mistaken for that.
pub(crate) fn note_lost_return(node: &mut Node, now: Millis, timeout: u64) {
    if node.handshake.returned_at.take().is_some_and(|at| now.since(at) >= timeout / 4 * 3) {
        node.handshake.met_at = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::ShardId;

    fn introduced_by(sources: impl Iterator<Item = Source>) -> Nodes {
        let id = |number: usize| NodeId([number as u8; 20]);
        let mut nodes = Nodes::new(Node::new(id(0), ShardId(id(0)), Millis(0)));
        for (index, source) in sources.enumerate() {
            let mut node = Node::new(id(index + 1), ShardId(id(0)), Millis(index as u64));
            node.handshake.source = Some(source);
            nodes.insert(node);
        }
        nodes
    }

    #[test]
    fn one_source_does_not_take_all_places() {
        let (talker, other) =
            (Source::Gossip(NodeId([200; 20])), Source::Gossip(NodeId([201; 20])));
        let nodes = introduced_by((0..40).map(|_| talker));
        let timeout = 1000;
        let place = |source, now| place_for(&nodes, source, Millis(now), timeout);
        assert_eq!(place(talker, 500), Place { is_free: false, stale: None });
        assert_eq!(place(other, 500), Place { is_free: true, stale: None });
        assert_eq!(place(Source::Unverified([127, 0, 0, 1].into()), 500).stale, None);
        // The last of those that have had their time goes.
        let stale = Some(NodeId([6; 20]));
        assert_eq!(place(talker, 1006), Place { is_free: true, stale });
    }

    #[test]
    fn all_sources_together_have_their_limit() {
        let source = |index: u8| Source::Gossip(NodeId([200 + index % 4; 20]));
        let nodes = introduced_by((0..64).map(source));
        let place = place_for(&nodes, Source::Gossip(NodeId([250; 20])), Millis(100), 1000);
        assert_eq!(place, Place { is_free: false, stale: None });
    }
}
