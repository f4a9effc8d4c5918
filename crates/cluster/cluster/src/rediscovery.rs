//! Nodes that have moved. All nodes of a cluster may restart with new addresses at once, as in
//! Kubernetes: then nobody is left who could tell where the others are.
//!
//! A node that cannot be reached is looked for at the host name that it has announced, and at the
//! `cluster-seeds`. The driver resolves the names ([`Effect::Resolve`]). Whoever listens there is
//! asked for its name. Only a node that is known already is taken in: an address may belong to
//! another cluster by now, and the two must not become one.

use crate::Effect;
use crate::context::Context;
use crate::links::Links;
use crate::node::Node;
use crate::nodes::Nodes;
use std::net::SocketAddr;
use tessera_slot::Millis;

/// A node is looked for when it was not reached for so long, in milliseconds.
const LOST_AFTER: u64 = 1000;
/// The pause between two searches, in milliseconds, while at least half of the others are lost...
const PAUSE: u64 = 1000;
/// ...and while fewer are: they have probably failed, or gossip tells where they are.
const LONG_PAUSE: u64 = 15_000;
/// Addresses of one name that are tried.
pub(crate) const ADDRESSES: usize = 1024;

/// The search for nodes that have moved.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rediscovery {
    last: Option<Millis>,
}

impl Rediscovery {
    /// Has names resolved, if it is time.
    pub(crate) fn tick(&mut self, nodes: &Nodes, links: &Links, context: &mut Context) {
        let now = context.now();
        let is_lost = |node: &&Node| {
            let is_silent = node.heartbeat.ping_sent.is_some_and(|at| now.since(at) >= LOST_AFTER);
            (is_silent || node.address.ip.is_none()) && links.to(node).is_none()
        };
        let others = || nodes.others().filter(|node| !node.in_handshake());
        let lost: Vec<&Node> = others().filter(is_lost).collect();
        let pause = if 2 * lost.len() >= others().count() { PAUSE } else { LONG_PAUSE };
        if lost.is_empty() || self.last.is_some_and(|last| now.since(last) < pause) {
            return;
        }
        self.last = Some(now);
        let named = lost.iter().filter(|node| !node.announced.hostname.is_empty());
        let names = named.map(|node| (node.announced.hostname.clone(), node.address.bus_port));
        let mut places: Vec<(String, u16)> = names.chain(context.config().seeds.clone()).collect();
        places.sort_unstable();
        places.dedup();
        for (host, port) in places {
            context.push(Effect::Resolve { host, port });
        }
    }
}

/// Whether it is known who listens at an address of the bus, or a link is about to show that.
pub(crate) fn is_known(nodes: &Nodes, address: SocketAddr) -> bool {
    let is_there = |node: &Node| node.address.bus() == Some(address);
    // The own address is that of before the restart until another node has reached this one.
    is_there(nodes.me()) && nodes.me().links.reached
        || nodes.others().any(|node| is_there(node) && node.links.outbound.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, effects, id, node, three_shards};
    use std::collections::BTreeSet;

    /// The places that are looked up in a search at this time.
    fn places(
        rediscovery: &mut Rediscovery,
        nodes: &Nodes,
        context: &mut Context,
    ) -> BTreeSet<String> {
        rediscovery.tick(nodes, &Links::default(), context);
        let effects = effects(context).0.into_iter();
        let place = |effect| match effect {
            Effect::Resolve { host, port } => Some(format!("{host}:{port}")),
            _ => None,
        };
        effects.filter_map(place).collect()
    }

    #[test]
    fn lost_nodes_are_looked_for_by_name_and_at_the_seeds() {
        let (mut nodes, mut context, mut rediscovery) =
            (three_shards(2), context(), Rediscovery::default());
        let mut config = context.config().clone();
        config.seeds = vec![("seed".to_owned(), 17_000)];
        context.set_config(config);
        let now = context.now();
        let ids = nodes.other_ids();
        for &other in &ids {
            let node = nodes.get_mut(other).expect("it is one of them");
            (node.heartbeat.ping_sent, node.address.ip) = (Some(now), Some([10, 0, 0, 1].into()));
        }
        assert!(places(&mut rediscovery, &nodes, &mut context).is_empty(), "they have a second");

        // When they were not reached for so long.
        for &other in &ids {
            nodes.get_mut(other).expect("it is one of them").address.ip = None;
        }
        node(&mut nodes, 1).announced.hostname = "one.example".to_owned();
        node(&mut nodes, 1).address.bus_port = 17_001;
        let wanted = ["one.example:17001", "seed:17000"].map(str::to_owned);
        assert_eq!(places(&mut rediscovery, &nodes, &mut context), BTreeSet::from(wanted));
        assert!(places(&mut rediscovery, &nodes, &mut context).is_empty(), "not again at once");
        assert_ne!(nodes.my_id(), id(1));
    }
}
