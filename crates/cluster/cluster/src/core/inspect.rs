//! The node's state as plain data, for tests, simulation and metrics.

use super::Cluster;
use crate::node::{Address, Node};
use crate::{ClusterState, RoutingView, ViewRole};
use std::net::IpAddr;
use std::sync::Arc;
use tessera_slot::{Epoch, NodeId, Offset, SlotSet};

/// One member of the cluster, as a node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its name.
    pub id: NodeId,
    /// Its role; a node that has not told counts as a primary.
    pub role: ViewRole,
    /// The config epoch that counts for it.
    pub config_epoch: Epoch,
    /// Its slots.
    pub slots: SlotSet,
    /// Its flags as CLUSTER NODES shows them, `myself` left out.
    pub flags: String,
}

/// The cluster, as a node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// The node's own name.
    pub id: NodeId,
    /// `cluster_state`.
    pub state: ClusterState,
    /// The current epoch.
    pub current_epoch: Epoch,
    /// The epoch of the last vote.
    pub last_vote_epoch: Epoch,
    /// Every node whose handshake is complete, this one included, in the order of their names.
    pub members: Vec<Member>,
}

impl Snapshot {
    /// The member with this name.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The node itself, as it sees itself.
    pub fn myself(&self) -> &Member {
        self.member(self.id).expect("a node is a member of its own cluster")
    }
}

/// A node's claims for itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Claims<'a> {
    /// The node's own name.
    pub id: NodeId,
    /// Whether it is a primary.
    pub is_primary: bool,
    /// Its own config epoch.
    pub config_epoch: Epoch,
    /// The current epoch.
    pub current_epoch: Epoch,
    /// The slots it owns.
    pub slots: &'a SlotSet,
}

impl Cluster {
    /// The slots on the move, for a replica that gets this node's data: the field
    /// `cluster-slot-states` of the payload.
    pub fn open_slots(&self) -> String {
        self.open.to_field()
    }

    /// The nodes that may still claim imported slots, for a replica that gets this node's data: the
    /// field `cluster-slot-rivals` of the payload.
    pub fn stale_claimants(&self) -> String {
        self.open.claimants_field()
    }

    /// Other shards' slots in which this node may have keys that came by MIGRATE. Such keys may be
    /// the only copy.
    pub fn retained_slots(&self) -> &SlotSet {
        self.orphans.retained()
    }

    /// The retained slots whose import is closed, for a replica that gets this node's data: the
    /// field `cluster-slots-spared` of the payload.
    pub fn retained_field(&self) -> String {
        self.orphans.to_text(&self.open)
    }

    /// Whether this node is a replica whose primary does not reply on the bus.
    pub fn suspects_primary(&self) -> bool {
        let primary = self.nodes.me().primary().and_then(|id| self.nodes.get(id));
        primary.is_some_and(|node| !node.is_healthy())
    }

    /// This node's present claims.
    pub fn claims(&self) -> Claims<'_> {
        let me = self.nodes.me();
        Claims {
            id: me.id,
            is_primary: me.is_primary(),
            config_epoch: me.config_epoch,
            current_epoch: self.epochs.current(),
            slots: me.slots.set(),
        }
    }

    /// This node's role.
    pub fn role(&self) -> ViewRole {
        let me = self.nodes.me();
        if me.is_replica() { ViewRole::Replica(me.primary()) } else { ViewRole::Primary }
    }

    /// Whether this node has a replica of this name.
    pub fn has_replica(&self, id: NodeId) -> bool {
        self.nodes.replicas_of(self.id()).any(|node| node.id == id)
    }

    /// The other nodes that hold this shard's data, each with the replication offset that it last
    /// announced. A node that is unreachable or loading has none.
    pub fn shard_offsets(&self) -> Vec<(NodeId, Option<Offset>)> {
        let me = self.nodes.me();
        let primary = me.primary().unwrap_or(me.id);
        // A primary that was replaced while it was down is known only by its shard.
        let is_member = |node: &&Node| {
            node.id == primary || node.is_replica_of(primary) || node.shard == me.shard
        };
        let offset = |node: &Node| {
            let is_heard = !node.is_unheard() && node.is_healthy();
            let is_linked = node.links.outbound.is_some() && !node.links.hung_up;
            (is_heard && is_linked && !node.reported.is_loading).then_some(node.reported.offset)
        };
        let members = self.nodes.others().filter(is_member);
        members.filter(|node| !node.announced.is_arbiter).map(|it| (it.id, offset(it))).collect()
    }

    /// Whether a node takes over only on an operator's command (`cluster-replica-no-failover`).
    pub fn is_barred(&self, id: NodeId) -> bool {
        self.nodes.get(id).is_some_and(|node| node.failover.no_failover)
    }

    /// This node's replica whose clients' port is at this address.
    pub fn replica_at(&self, ip: IpAddr, port: u16) -> Option<NodeId> {
        let mut replicas = self.nodes.replicas_of(self.id());
        // Replicas tell their primary the port by which they would be followed.
        let tls = self.context.config().tls_replication;
        let is_there =
            |address: &Address| address.ip == Some(ip) && address.client_port(tls) == port;
        let found = replicas.find(|node| is_there(&node.address));
        found.map(|node| node.id)
    }

    /// The cluster as this node sees it now.
    pub fn snapshot(&self) -> Snapshot {
        let members = self.nodes.iter().filter(|node| !node.in_handshake()).map(|node| Member {
            id: node.id,
            role: if node.is_replica() {
                ViewRole::Replica(node.primary())
            } else {
                ViewRole::Primary
            },
            config_epoch: self.nodes.epoch_of(node.id),
            slots: node.slots.set().clone(),
            flags: node.flag_names(false),
        });
        Snapshot {
            id: self.id(),
            state: self.state.get(),
            current_epoch: self.epochs.current(),
            last_vote_epoch: self.epochs.last_vote(),
            members: members.collect(),
        }
    }

    /// `cluster_state`.
    pub fn state(&self) -> ClusterState {
        self.state.get()
    }

    /// The picture that commands are routed by now.
    pub fn routing_view(&self) -> Option<Arc<RoutingView>> {
        self.published.view().cloned()
    }

    /// Whether this node must not let others synchronize with it: a replica may still have the data
    /// that it has lost.
    pub fn withholds_data(&self) -> bool {
        self.lost_data.withholds_data(&self.nodes)
    }

    /// Whether a replica of this name may mean another node, which had this address before.
    ///
    /// A node that has lost its disk comes back under a new name, without slots. The replicas of
    /// its former self must not get its empty data, since one of them is to take over.
    pub fn may_be_mistaken_by(&self, replica: NodeId) -> bool {
        let me = self.nodes.me();
        me.is_primary() && me.slots.is_empty() && !self.has_replica(replica)
    }
}
