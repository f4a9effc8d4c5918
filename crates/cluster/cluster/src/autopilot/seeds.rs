//! The addresses of the `cluster-seeds`, and the nodes that have replied there.

use super::message::Standing;
use crate::Effect;
use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tessera_slot::{Millis, NodeId};

/// Why a seed cannot take part in founding a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum SeedFault {
    #[error("has not been resolved to an address")]
    Unresolved,
    #[error("does not reply on the cluster bus, or has another cluster-bus-secret")]
    Silent,
    #[error("does not have cluster-autopilot on")]
    Off,
    #[error("is loading, or has keys or slots of its own")]
    NotEmpty,
    #[error("is in a cluster that has not admitted this node yet")]
    InCluster,
}

/// This node's knowledge of its seeds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seeds {
    addresses: BTreeMap<(String, u16), Vec<SocketAddr>>,
    replies: BTreeMap<SocketAddr, (NodeId, Standing)>,
    resolved_at: Option<Millis>,
}

impl Seeds {
    /// Has the names resolved, at most once in `interval` milliseconds.
    pub(crate) fn resolve(&mut self, interval: u64, context: &mut Context) {
        if self.resolved_at.is_some_and(|at| context.now().since(at) < interval) {
            return;
        }
        self.resolved_at = Some(context.now());
        for (host, port) in context.config().seeds.clone() {
            context.push(Effect::Resolve { host, port });
        }
    }

    pub(crate) fn note_addresses(&mut self, host: String, found: &[SocketAddr], context: &Context) {
        if let Some(first) = found.first() {
            self.addresses.insert((host, first.port()), found.to_vec());
        }
        self.addresses.retain(|seed, _| context.config().seeds.contains(seed));
        self.replies.retain(|address, _| self.addresses.values().any(|it| it.contains(address)));
    }

    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        self.addresses.values().any(|addresses| addresses.contains(&address))
    }

    pub(crate) fn note_reply(&mut self, address: SocketAddr, node: NodeId, standing: Standing) {
        if self.contains(address) {
            self.replies.insert(address, (node, standing));
        }
    }

    /// The bus address of a seed that has another cluster id.
    pub(crate) fn foreign_to(&self, standing: Standing) -> Option<SocketAddr> {
        self.replies.iter().find(|(_, reply)| reply.1.is_foreign_to(standing)).map(|it| *it.0)
    }

    /// Drops an earlier node's reply from an address that a member has now.
    pub(crate) fn note_member(&mut self, address: SocketAddr, member: NodeId) {
        self.replies.retain(|at, reply| *at != address || reply.0 == member);
    }

    /// Whether other nodes could use this address too. A machine's own name often stands for a
    /// loopback address there.
    pub(crate) fn is_common(&self, address: SocketAddr, context: &Context) -> bool {
        let is_local = |seed: &(String, u16)| {
            self.addresses.get(seed).is_some_and(|all| all.iter().all(|it| it.ip().is_loopback()))
        };
        !address.ip().is_loopback() || context.config().seeds.iter().all(is_local)
    }

    /// The member that replies at an address, which may be this node.
    pub(crate) fn member_at(
        &self,
        address: SocketAddr,
        nodes: &Nodes,
        context: &Context,
    ) -> Option<NodeId> {
        let replied = self.replies.get(&address).map(|reply| reply.0);
        let is_there = |node: &&Node| {
            Some(node.id) == replied || node.links.reached && node.address.bus() == Some(address)
        };
        nodes.members().filter(is_there).map(|it| it.id).find(|id| nodes.reaches(*id, context))
    }

    /// The members that a seed stands for. Its name may have addresses of both IP versions, of
    /// which one is enough.
    pub(crate) fn members_of(
        &self,
        seed: &(String, u16),
        nodes: &Nodes,
        context: &Context,
    ) -> Result<Vec<NodeId>, SeedFault> {
        let addresses = self.addresses.get(seed).ok_or(SeedFault::Unresolved)?;
        let member_at = |address: &SocketAddr| self.member_at(*address, nodes, context);
        for is_ipv4 in [true, false] {
            let of_version = addresses.iter().filter(|address| address.is_ipv4() == is_ipv4);
            let members: Option<Vec<NodeId>> = of_version.map(member_at).collect();
            if let Some(members) = members.filter(|members| !members.is_empty()) {
                return Ok(members);
            }
        }
        let mut missing = addresses.iter().filter(|address| member_at(address).is_none());
        Err(match missing.find_map(|address| self.replies.get(address)) {
            Some((_, standing)) if !standing.is_on => SeedFault::Off,
            Some((id, _)) if nodes.get(*id).is_some() => SeedFault::Silent,
            Some((_, standing)) if standing.cluster.is_some() => SeedFault::InCluster,
            Some((_, standing)) if standing.has_own_data || standing.knows_slots => {
                SeedFault::NotEmpty
            }
            _ => SeedFault::Silent,
        })
    }
}
