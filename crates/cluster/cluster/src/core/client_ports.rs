//! The client ports of other primaries, which a proxy port needs and the bus says nothing about.
//!
//! The driver probes them only while something suggests a fault, so a healthy cluster has no
//! traffic for this. `health.rs` counts the slots behind a closed port as missed.

use super::Cluster;
use crate::LogLevel;
use crate::node::Node;
use tessera_slot::NodeId;

impl Cluster {
    /// The primaries whose client ports the driver is to probe. `has_bad_link`: a link of the proxy
    /// port has failed or stalled. The reply is [`Event::ClosedPorts`](crate::Event::ClosedPorts).
    pub fn ports_to_probe(&self, has_bad_link: bool) -> Vec<NodeId> {
        if !self.context.config().has_proxy_port {
            return Vec::new();
        }
        let reached = || self.nodes.others().filter(|it| self.nodes.reaches(it.id, &self.context));
        let doubts_all = has_bad_link || reached().any(|node| node.status.missed_slots > Some(0));
        let is_doubted = |node: &&Node| {
            doubts_all
                || self.closed_ports.contains(&node.id)
                || self.nodes.me().is_replica_of(node.id) && !self.progress.is_up()
        };
        reached().filter(|node| node.serves_slots()).filter(is_doubted).map(|it| it.id).collect()
    }

    pub(super) fn take_closed_ports(&mut self, nodes: Vec<NodeId>) {
        for id in nodes.iter().filter(|id| !self.closed_ports.contains(id)) {
            let name = self.nodes.name_of(*id);
            let text =
                format!("Node {name} replies on the cluster bus, but not on its client port.");
            self.context.log(LogLevel::Warning, text);
        }
        self.closed_ports = nodes;
    }
}
