//! The servers that a load goes to, and the slots that each serves.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use tessera_client::cluster::parse_slots;
use tessera_client::{Client, ConnectOptions, Reply};
use tessera_slot::{SLOT_COUNT, SlotSet};

use super::LoadError;

/// How long a question may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A server to send load to.
#[derive(Clone, Debug)]
pub struct Node {
    /// The address that it listens on.
    pub address: SocketAddr,
    /// A unix socket that is used instead.
    pub socket: Option<PathBuf>,
    /// The slots that it serves; `None`: all of them.
    pub slots: Option<SlotSet>,
    /// Its name in the cluster.
    pub id: String,
    /// Whether it is a replica.
    pub is_replica: bool,
    /// How to connect to it.
    pub connect_options: ConnectOptions,
}

impl fmt::Display for Node {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.socket {
            Some(path) => write!(out, "{}", path.display()),
            None => write!(out, "{}", self.address),
        }
    }
}

/// The nodes of a cluster that are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    /// Only primaries.
    Primaries,
    /// Only replicas.
    Replicas,
    /// Both.
    All,
}

impl Node {
    /// The node at this address, outside of any cluster.
    pub fn new(address: SocketAddr, connect_options: ConnectOptions) -> Node {
        let (socket, slots, id) = (None, None, String::new());
        Node { address, socket, slots, id, is_replica: false, connect_options }
    }
}

/// The node at this address, outside of any cluster.
///
/// # Errors
/// If it is no address.
pub fn single(address: &str) -> Result<Node, LoadError> {
    let wrong = || LoadError::Cluster(format!("'{address}' is no address; say host:port"));
    let first = address.to_socket_addrs().ok().and_then(|mut all| all.next());
    Ok(Node::new(first.ok_or_else(wrong)?, ConnectOptions::default()))
}

/// The primaries of the cluster that the node at this address belongs to.
///
/// # Errors
/// If the node does not reply, or knows of none.
pub fn cluster(address: &str) -> Result<Vec<Node>, LoadError> {
    let asked = single(address)?;
    let reply = Client::connect(asked.address, TIMEOUT)
        .and_then(|mut client| client.command(&["CLUSTER", "SLOTS"]));
    let reply = reply.map_err(|error| LoadError::Cluster(error.to_string()))?;
    of_slots(&reply, &asked, Roles::Primaries)
}

/// The nodes that the reply to CLUSTER SLOTS names; `asked` is the one that gave it.
pub fn of_slots(reply: &Reply, asked: &Node, roles: Roles) -> Result<Vec<Node>, LoadError> {
    let malformed = || LoadError::Cluster(format!("CLUSTER SLOTS answers {reply:?}"));
    let mut nodes: Vec<Node> = Vec::new();
    for seen in parse_slots(reply).ok_or_else(malformed)? {
        let is_replica = seen.primary.is_some();
        if roles == if is_replica { Roles::Primaries } else { Roles::Replicas } {
            continue;
        }
        // A node that does not know its own address says nothing: it is the one asked.
        let address = match seen.host.as_str() {
            "" => Some(SocketAddr::new(asked.address.ip(), seen.port)),
            host => (host, seen.port).to_socket_addrs().ok().and_then(|mut all| all.next()),
        };
        let node = Node::new(address.ok_or_else(malformed)?, asked.connect_options.clone());
        nodes.push(Node { slots: Some(seen.slots()), id: seen.id, is_replica, ..node });
    }
    if nodes.is_empty() {
        return Err(LoadError::Cluster(format!("no such node serves slots, says {asked}")));
    }
    for node in &mut nodes {
        // With all slots there is no need to look at keys.
        node.slots = node.slots.take().filter(|slots| slots.len() < SLOT_COUNT);
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_read_from_the_map_of_slots() {
        let host = |host: &str, port: i64, id: &str| {
            let host = Reply::Bulk(host.into());
            Reply::Array(vec![host, Reply::Integer(port), Reply::Bulk(id.into())])
        };
        let range = |first, last, hosts: Vec<Reply>| {
            let ends = vec![Reply::Integer(first), Reply::Integer(last)];
            Reply::Array([ends, hosts].concat())
        };
        let reply = Reply::Array(vec![
            range(0, 99, vec![host("", 7000, "a"), host("10.0.0.2", 7001, "b")]),
            range(100, 16_383, vec![host("10.0.0.3", 7000, "c")]),
            range(200, 201, vec![host("", 7000, "a"), host("10.0.0.2", 7001, "b")]),
        ]);
        let asked = single("10.0.0.1:7000").expect("an address");
        let found = |roles| {
            let nodes = of_slots(&reply, &asked, roles).expect("nodes");
            let shown = |node: &Node| {
                let slots = node.slots.as_ref().map_or(SLOT_COUNT, SlotSet::len);
                format!("{} {node} {slots} {}", node.id, node.is_replica)
            };
            nodes.iter().map(shown).collect::<Vec<_>>()
        };
        assert_eq!(
            found(Roles::Primaries),
            ["a 10.0.0.1:7000 102 false", "c 10.0.0.3:7000 16284 false"]
        );
        assert_eq!(found(Roles::Replicas), ["b 10.0.0.2:7001 102 true"]);
        assert_eq!(found(Roles::All).len(), 3);
        for (reply, roles) in [(Reply::Null, Roles::All), (Reply::Array(vec![]), Roles::All)] {
            assert!(of_slots(&reply, &asked, roles).is_err());
        }
    }
}
