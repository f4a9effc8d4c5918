//! The client for whole clusters, which all tools share.
//!
//! | job | where |
//! | --- | --- |
//! | connect with TLS, log in, send commands | [`Connector`], which opens a [`Link`] |
//! | read one node's view | [`Link::view`], which gives [`SeenNode`]s; [`Shard`] groups them |
//! | keep a link to each node, find a slot's owner, follow MOVED and ASK | [`ClusterClient`] |
//! | find a slot's replicas too, ignoring redirections | [`RoutingTable`] |
//!
//! No command is ever sent twice, because only the caller knows whether that is safe: `restore`
//! repeats a write whose outcome is unknown, and `verify` must not.
//!
//! Deliberately not here: the state of all nodes together, which is `Survey` in `tessera-admin`.

mod link;
mod routing;
mod view;

use std::collections::hash_map::{Entry, HashMap};

use tessera_slot::{SLOT_COUNT, Slot};

use crate::{Redirection, Reply};
pub use link::{Connector, Link, LinkError, Refusal};
pub use routing::{Addresses, RoutingTable};
pub use view::{SeenNode, Shard, myself, parse_nodes, parse_slots};

/// Links to the nodes of a cluster, opened on demand. Nodes are given by their numbers.
pub struct ClusterClient {
    connector: Connector,
    /// The numbers of the nodes.
    pub addresses: Addresses,
    links: HashMap<usize, Link>,
    /// By slot; empty until an owner is known.
    owners: Vec<Option<u32>>,
}

impl ClusterClient {
    /// A client that has no links yet.
    pub fn new(connector: Connector, addresses: Addresses) -> ClusterClient {
        ClusterClient { connector, addresses, links: HashMap::new(), owners: Vec::new() }
    }

    /// Opens a separate link to a node.
    pub fn open(&self, node: usize) -> Result<Link, LinkError> {
        let (host, port) = self.addresses.get(node);
        self.connector.open(&host, port)
    }

    /// The link to a node. A caller that sees it fail must [`ClusterClient::disconnect`].
    pub fn link(&mut self, node: usize) -> Result<&mut Link, LinkError> {
        self.link_with(node, |_| Ok(()))
    }

    /// The same, but a new link must pass `prepare` first.
    pub fn link_with<E: From<LinkError>>(
        &mut self,
        node: usize,
        prepare: impl FnOnce(&mut Link) -> Result<(), E>,
    ) -> Result<&mut Link, E> {
        match self.links.entry(node) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(vacant) => {
                let (host, port) = self.addresses.get(node);
                let mut link = self.connector.open(&host, port)?;
                prepare(&mut link)?;
                Ok(vacant.insert(link))
            }
        }
    }

    /// Sends a command. An error reply is `Ok`. After a failure the next command reconnects.
    pub fn ask(&mut self, node: usize, words: &[&str]) -> Result<Reply, LinkError> {
        self.link(node)?.ask(words).inspect_err(|_| self.disconnect(node))
    }

    /// Closes the link to a node, since a late reply would pass for the next one.
    pub fn disconnect(&mut self, node: usize) {
        self.links.remove(&node);
    }

    /// Also forgets which slots the node owns.
    pub fn forget(&mut self, node: usize) {
        self.disconnect(node);
        for owner in &mut self.owners {
            owner.take_if(|owner| *owner as usize == node);
        }
    }

    /// The last known owner of a slot.
    pub fn owner(&self, slot: Slot) -> Option<usize> {
        self.owners.get(slot.index())?.map(|node| node as usize)
    }

    /// Notes the slots of a node that `source` has described, and returns that node's number.
    pub fn learn(&mut self, source: usize, seen: &SeenNode) -> usize {
        // The address at which a node has replied is better than the one that it announces.
        let node = match seen.myself {
            true => source,
            false => self.addresses.number(seen.host_or(&self.addresses.get(source).0), seen.port),
        };
        seen.slots().iter().for_each(|slot| self.set_owner(slot, node));
        node
    }

    fn set_owner(&mut self, slot: Slot, node: usize) {
        self.owners.resize(SLOT_COUNT, None);
        self.owners[slot.index()] = Some(node as u32);
    }

    /// The node that `source` redirects to. After MOVED it is the slot's owner.
    pub fn follow(&mut self, source: usize, slot: Slot, to: &Redirection) -> usize {
        let node = self.addresses.target_of(source, to);
        if !to.asks {
            self.set_owner(slot, node);
        }
        node
    }
}
