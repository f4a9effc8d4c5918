//! The nodes that the clients know, and the slots that these serve.

use std::sync::{Mutex, MutexGuard};

use tessera_admin::Refusal;
use tessera_admin::view::{SeenNode, parse_nodes};
use tessera_client::{Reply, info_field};
use tessera_slot::Slot;

use crate::console::session::{Failure, Session};

/// Numbers the nodes, so that an operation need not carry an address.
#[derive(Default)]
pub(super) struct Addresses(Mutex<Vec<(String, u16)>>);

impl Addresses {
    fn all(&self) -> MutexGuard<'_, Vec<(String, u16)>> {
        self.0.lock().expect("no client panics")
    }

    /// The number of the node at this address.
    pub(super) fn number(&self, host: &str, port: u16) -> usize {
        let mut all = self.all();
        all.iter().position(|known| known.0 == host && known.1 == port).unwrap_or_else(|| {
            all.push((host.to_owned(), port));
            all.len() - 1
        })
    }

    pub(super) fn get(&self, node: usize) -> (String, u16) {
        self.all()[node].clone()
    }

    pub(super) fn count(&self) -> usize {
        self.all().len()
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.all().iter().map(|(host, port)| format!("{host}:{port}")).collect()
    }
}

/// A primary with slots, and its replicas.
#[derive(Clone)]
pub(super) struct Shard {
    pub(super) primary: usize,
    pub(super) replicas: Vec<usize>,
    pub(super) ranges: Vec<(u16, u16)>,
}

impl Shard {
    pub(super) fn serves(&self, slot: Slot) -> bool {
        self.ranges.iter().any(|&(first, last)| (first..=last).contains(&slot.number()))
    }
}

/// The shards, as one node sees them. A single server is one shard.
#[derive(Clone)]
pub(super) struct Topology {
    pub(super) is_cluster: bool,
    pub(super) shards: Vec<Shard>,
}

impl Topology {
    /// Asks a server that may or may not be a node of a cluster.
    pub(super) fn discover(
        session: &mut Session,
        addresses: &Addresses,
    ) -> Result<Topology, Failure> {
        if info_field(&ask(session, &["INFO", "cluster"])?, "cluster_enabled") == Some("1") {
            return Topology::of_cluster(session, addresses);
        }
        let primary = addresses.number(&session.options.host, session.options.port);
        let ranges = vec![(Slot::MIN.number(), Slot::MAX.number())];
        let shards = vec![Shard { primary, replicas: Vec::new(), ranges }];
        Ok(Topology { is_cluster: false, shards })
    }

    /// Asks a node of a cluster.
    pub(super) fn of_cluster(
        session: &mut Session,
        addresses: &Addresses,
    ) -> Result<Topology, Failure> {
        let mut seen = parse_nodes(&ask(session, &["CLUSTER", "NODES"])?).unwrap_or_default();
        seen.retain(|node| node.port != 0 && !node.handshake);
        let number = |node: &SeenNode| {
            let host = if node.host.is_empty() { &session.options.host } else { &node.host };
            addresses.number(host, node.port)
        };
        let shard = |primary: &SeenNode| {
            let follows = |node: &&SeenNode| node.primary.as_ref() == Some(&primary.id);
            let replicas = seen.iter().filter(follows).map(number).collect();
            Shard { primary: number(primary), replicas, ranges: primary.ranges.clone() }
        };
        let serving = seen.iter().filter(|node| node.primary.is_none() && !node.ranges.is_empty());
        let shards: Vec<Shard> = serving.map(shard).collect();
        if shards.is_empty() {
            let why = format!("[ERR] {} knows no node that serves a slot.", place(session));
            return Err(Failure::Said(why));
        }
        Ok(Topology { is_cluster: true, shards })
    }

    /// All nodes, the primaries first.
    pub(super) fn nodes(&self) -> Vec<usize> {
        let replicas = self.shards.iter().flat_map(|shard| &shard.replicas).copied();
        self.shards.iter().map(|shard| shard.primary).chain(replicas).collect()
    }
}

fn ask(session: &mut Session, words: &[&str]) -> Result<String, Failure> {
    match session.ask(words)? {
        Reply::Error(why) => Err(Refusal::new(place(session), &why).into()),
        reply => Ok(reply.text().unwrap_or_default()),
    }
}

fn place(session: &Session) -> String {
    format!("{}:{}", session.options.host, session.options.port)
}
