//! Founds a cluster, which is the one decision without a quorum. Every seed takes part in each of
//! its steps: the voters' register, the cluster id, the shared settings, and the slots.

use super::{DEFAULT_REPLICAS, DEFAULT_SHARDS};
use crate::WantedVoters;
use crate::core::Cluster;
use crate::node::Node;
use crate::voters::accepts_named;
use tessera_slot::NodeId;

impl Cluster {
    /// The members behind all seeds, or a sentence about the missing ones.
    fn seed_members(&self) -> Result<Vec<NodeId>, String> {
        let mut members = Vec::new();
        let mut faults = Vec::new();
        for seed @ (host, port) in &self.context.config().seeds {
            match self.autopilot.seeds.members_of(seed, &self.nodes, &self.context) {
                Ok(found) => members.extend(found),
                Err(fault) => faults.push(format!("{} {fault}", seed_name(host, *port))),
            }
        }
        if !faults.is_empty() {
            return Err(format!("Waiting for every seed: {}", faults.join("; ")));
        }
        if members.is_empty() {
            return Err("Waiting for cluster-seeds to be set".to_owned());
        }
        Ok(members)
    }

    fn reached_members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.members().filter(|node| self.reaches(node.id))
    }

    /// The nodes that must promise a new cluster's first ballot, or why there is none yet.
    pub(super) fn founders(&self) -> Result<Vec<NodeId>, String> {
        if self.context.config().voters == WantedVoters::Primaries {
            return Err("Waiting for named voters, which cluster-voters forbids".to_owned());
        }
        self.seed_members()?;
        let config = self.context.config().autopilot;
        let shards = config.and_then(|it| it.shards).unwrap_or(DEFAULT_SHARDS);
        let replicas = config.and_then(|it| it.replicas).unwrap_or(DEFAULT_REPLICAS);
        let needed = usize::from(shards) * (1 + usize::from(replicas));
        let found = self.reached_members().filter(|node| !node.announced.is_arbiter).count();
        if found < needed {
            return Err(format!(
                "Waiting for more empty nodes: cluster-shards {shards} and cluster-replicas \
                 {replicas} need {needed} nodes, and {found} have found each other"
            ));
        }
        let is_fit = |node: &&Node| {
            let standing = self.autopilot.peers.get(&node.id);
            node.id == self.id()
                || accepts_named(node) && standing.is_some_and(|it| it.is_on && it.is_vacant)
        };
        match self.reached_members().find(|node| !is_fit(node)) {
            Some(node) => Err(format!("Waiting for {} to take part", self.place_of(node.id))),
            None => Ok(self.reached_members().map(|node| node.id).collect()),
        }
    }

    pub(super) fn found_voters(&mut self) {
        if self.nodes.size() > 0 || self.voters.register.record().is_some() || !self.may_join() {
            return;
        }
        // Gossip and announcements would otherwise wait for the usual pings. They pass through the
        // founder, since pings between all pairs would starve the handshakes of a large cluster.
        let now = self.context.now();
        let interval = self.poll_interval(true);
        let founder = self.reached_members().map(|node| node.id).min();
        let is_founder = founder == Some(self.id());
        self.ping_all(|node| {
            let is_due = node.heartbeat.pong_received.is_none_or(|at| now.since(at) >= interval);
            (is_founder || founder == Some(node.id)) && is_due && node.heartbeat.ping_sent.is_none()
        });
        if self.voters.cluster_id.is_none()
            && let Ok(founders) = self.founders()
            && founders.iter().min() == Some(&self.id())
        {
            let asked = self.voters.found_named(&founders, &self.nodes, &mut self.context);
            self.follow_register();
            asked.into_iter().for_each(|id| self.ping(id));
        }
    }

    /// The leader's steps before a new cluster may get slots. The error says what they wait for.
    pub(super) fn continue_founding(&mut self) -> Result<(), String> {
        const FOUNDING: &str = "Founding the cluster";
        let mut seeds = self.seed_members()?;
        seeds.retain(|id| *id != self.id());
        // A node reports only to a leader whose register it has stored.
        let leader = self.autopilot.leader.as_ref();
        if !seeds.iter().all(|id| leader.is_some_and(|it| it.reports.contains_key(id))) {
            return Err(FOUNDING.to_owned());
        }
        let id = self.voters.register.name();
        self.adopt_cluster_id(id);
        let peers = &self.autopilot.peers;
        if !seeds.iter().all(|seed| peers.get(seed).is_some_and(|it| it.cluster == Some(id))) {
            return Err(FOUNDING.to_owned());
        }
        if !self.settings.is_founded() {
            let founders: Vec<NodeId> = self.reached_members().map(|node| node.id).collect();
            self.settings.found_with(&founders, Some(id), &self.nodes, &mut self.context);
            return Err(FOUNDING.to_owned());
        }
        Ok(())
    }
}

/// A seed as it is usually configured, with the port that must be open.
fn seed_name(host: &str, bus_port: u16) -> String {
    match bus_port.checked_sub(crate::ClusterConfig::BUS_PORT_OFFSET) {
        Some(port) => format!("{host}:{port}@{bus_port}"),
        None => format!("{host}@{bus_port}"),
    }
}
