//! The cluster in numbers, for CLUSTER INFO and metrics.

use super::Cluster;
use crate::ClusterState;
use crate::node::Support;
use tessera_slot::{Epoch, NodeId};

/// The cluster in numbers, as a node sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterFigures {
    /// Whether it serves commands.
    pub state: ClusterState,
    /// Slots whose owner is well.
    pub slots_ok: usize,
    /// Slots whose owner may have failed.
    pub slots_suspected: usize,
    /// Slots whose owner has failed.
    pub slots_failed: usize,
    /// Slots that this node owns.
    pub my_slots: usize,
    /// The cluster would stop serving if this node's host failed.
    pub is_host_critical: bool,
    /// The Unix time in seconds of the last complete backup that this node was told of, or 0.
    pub last_backup: u64,
    /// Nodes, this one included.
    pub known_nodes: usize,
    /// Primaries with slots.
    pub size: usize,
    /// The current epoch.
    pub current_epoch: Epoch,
    /// The config epoch of this node, or of its primary.
    pub my_epoch: Epoch,
    /// Packets sent over the bus.
    pub sent: u64,
    /// Packets received over the bus.
    pub received: u64,
    /// This replica stands for an election, or is about to.
    pub is_electing: bool,
    /// CLUSTER FAILOVER is under way, with this node as the old or the new primary.
    pub is_handing_over: bool,
    /// A member that is not known to run Tessera 0.5.0 or later.
    pub older_member: Option<NodeId>,
}

impl Cluster {
    /// Sets the counters of the bus to zero (CONFIG RESETSTAT).
    pub fn reset_stats(&mut self) {
        self.links.reset_stats();
    }

    /// The cluster in numbers.
    pub fn figures(&self) -> ClusterFigures {
        let (mut fine, mut suspected, mut failed) = (0, 0, 0);
        for node in self.nodes.iter() {
            let slots = node.slots.len();
            match (node.has_failed(), node.is_suspected()) {
                (true, _) => failed += slots,
                (_, true) => suspected += slots,
                _ => fine += slots,
            }
        }
        let stats = self.links.stats();
        let config = self.context.config();
        let is_durable = self.in_sync.wants_durable_writes();
        let least_replicas = if is_durable { config.min_sync_replicas } else { 0 };
        let mut others = self.nodes.members().filter(|node| node.id != self.id());
        let older = others.find(|node| node.knows_automatic_mode() != Support::Yes);
        ClusterFigures {
            state: self.state.get(),
            slots_ok: fine,
            slots_suspected: suspected,
            slots_failed: failed,
            my_slots: self.nodes.me().slots.len(),
            is_host_critical: self.nodes.depend_on_own_host(least_replicas as usize),
            last_backup: self.last_backup,
            known_nodes: self.nodes.iter().filter(|node| !node.is_probe()).count(),
            size: self.nodes.size(),
            current_epoch: self.epochs.current(),
            my_epoch: self.nodes.epoch_of(self.id()),
            sent: stats.sent.iter().sum(),
            received: stats.received.iter().sum(),
            is_electing: self.election.due().is_some(),
            is_handing_over: self.manual.is_under_way(),
            older_member: older.map(|node| node.id),
        }
    }
}
