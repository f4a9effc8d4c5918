//! The nodes that the clients know, and the slots that these serve.

use std::sync::{Arc, Mutex, MutexGuard};

use tessera_slot::Slot;

use super::{Link, LinkError, SeenNode, Shard};
use crate::{Redirection, info_field};

/// Numbers the nodes, so that an operation need not carry an address. Clones share the numbers.
#[derive(Clone, Default)]
pub struct Addresses(Arc<Mutex<Vec<(String, u16)>>>);

impl Addresses {
    fn all(&self) -> MutexGuard<'_, Vec<(String, u16)>> {
        self.0.lock().expect("no client panics")
    }

    /// The number of the node at this address.
    pub fn number(&self, host: &str, port: u16) -> usize {
        let mut all = self.all();
        all.iter().position(|known| known.0 == host && known.1 == port).unwrap_or_else(|| {
            all.push((host.to_owned(), port));
            all.len() - 1
        })
    }

    /// The number of the node that `source` redirects to.
    pub fn target_of(&self, source: usize, to: &Redirection) -> usize {
        self.number(to.host_or(&self.get(source).0), to.port)
    }

    /// A node's host and port.
    pub fn get(&self, node: usize) -> (String, u16) {
        self.all()[node].clone()
    }

    /// How many nodes have a number.
    pub fn count(&self) -> usize {
        self.all().len()
    }

    /// Each node as `host:port`.
    pub fn names(&self) -> Vec<String> {
        self.all().iter().map(|(host, port)| format!("{host}:{port}")).collect()
    }
}

/// The numbers of the nodes that serve each slot, according to one node. A single server is one
/// shard.
#[derive(Clone)]
pub struct RoutingTable {
    /// False for a single server.
    pub is_cluster: bool,
    /// Empty if no node serves a slot.
    pub shards: Vec<Shard<usize>>,
}

impl RoutingTable {
    /// Asks a server that may or may not be a node of a cluster.
    pub fn discover(link: &mut Link, addresses: &Addresses) -> Result<RoutingTable, LinkError> {
        let info = link.call(&["INFO", "cluster"])?.text().unwrap_or_default();
        if info_field(&info, "cluster_enabled") == Some("1") {
            return RoutingTable::of_cluster(link, addresses);
        }
        let primary = addresses.number(&link.host, link.port);
        let ranges = vec![(Slot::MIN.number(), Slot::MAX.number())];
        let shards = vec![Shard { primary, replicas: Vec::new(), ranges }];
        Ok(RoutingTable { is_cluster: false, shards })
    }

    /// Asks a node of a cluster.
    pub fn of_cluster(link: &mut Link, addresses: &Addresses) -> Result<RoutingTable, LinkError> {
        let mut seen = link.view()?;
        seen.retain(SeenNode::is_listening_member);
        let number = |node: &SeenNode| addresses.number(node.host_or(&link.host), node.port);
        Ok(RoutingTable { is_cluster: true, shards: Shard::all_of(&seen, number) })
    }

    /// The shard that serves a slot.
    pub fn shard_of(&self, slot: Slot) -> Option<&Shard<usize>> {
        self.shards.iter().find(|shard| shard.serves(slot))
    }

    /// All nodes, the primaries first.
    pub fn nodes(&self) -> Vec<usize> {
        let replicas = self.shards.iter().flat_map(|shard| &shard.replicas).copied();
        self.shards.iter().map(|shard| shard.primary).chain(replicas).collect()
    }
}
