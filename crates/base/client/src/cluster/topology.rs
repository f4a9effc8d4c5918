//! The nodes that the clients know, and the slots that these serve.

use std::sync::{Arc, Mutex, MutexGuard};

use tessera_slot::Slot;

use super::{Link, LinkError, SeenNode};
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

    /// The same for an address that the node `source` has named. An empty host is its own.
    pub fn named_by(&self, source: usize, host: &str, port: u16) -> usize {
        match host {
            "" => self.number(&self.get(source).0, port),
            host => self.number(host, port),
        }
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

/// A primary with slots, and its replicas.
#[derive(Clone)]
pub struct Shard {
    /// The primary's number.
    pub primary: usize,
    /// The replicas' numbers.
    pub replicas: Vec<usize>,
    /// First and last slots of its ranges.
    pub ranges: Vec<(u16, u16)>,
}

impl Shard {
    /// Whether the slot is in its ranges.
    pub fn serves(&self, slot: Slot) -> bool {
        self.ranges.iter().any(|&(first, last)| (first..=last).contains(&slot.number()))
    }
}

/// The shards, as one node sees them. A single server is one shard.
#[derive(Clone)]
pub struct Topology {
    /// False for a single server.
    pub is_cluster: bool,
    /// Empty if no node serves a slot.
    pub shards: Vec<Shard>,
}

impl Topology {
    /// Asks a server that may or may not be a node of a cluster.
    pub fn discover(link: &mut Link, addresses: &Addresses) -> Result<Topology, LinkError> {
        let info = link.call(&["INFO", "cluster"])?.text().unwrap_or_default();
        if info_field(&info, "cluster_enabled") == Some("1") {
            return Topology::of_cluster(link, addresses);
        }
        let primary = addresses.number(&link.host, link.port);
        let ranges = vec![(Slot::MIN.number(), Slot::MAX.number())];
        let shards = vec![Shard { primary, replicas: Vec::new(), ranges }];
        Ok(Topology { is_cluster: false, shards })
    }

    /// Asks a node of a cluster.
    pub fn of_cluster(link: &mut Link, addresses: &Addresses) -> Result<Topology, LinkError> {
        let mut seen = link.view()?;
        seen.retain(|node| node.port != 0 && !node.handshake);
        let number = |node: &SeenNode| {
            let host = if node.host.is_empty() { &link.host } else { &node.host };
            addresses.number(host, node.port)
        };
        let shard = |primary: &SeenNode| {
            let follows = |node: &&SeenNode| node.primary.as_ref() == Some(&primary.id);
            let replicas = seen.iter().filter(follows).map(number).collect();
            Shard { primary: number(primary), replicas, ranges: primary.ranges.clone() }
        };
        let serving = seen.iter().filter(|node| node.primary.is_none() && !node.ranges.is_empty());
        Ok(Topology { is_cluster: true, shards: serving.map(shard).collect() })
    }

    /// All nodes, the primaries first.
    pub fn nodes(&self) -> Vec<usize> {
        let replicas = self.shards.iter().flat_map(|shard| &shard.replicas).copied();
        self.shards.iter().map(|shard| shard.primary).chain(replicas).collect()
    }
}
