//! This node's health: its status in pings, the offer of its role, and damaged files.

use super::Cluster;
use crate::context::Step;
use crate::in_sync::Loads;
use crate::lost_data::gives_way;
use crate::node::{Exclusion, Node};
use crate::status::Status;
use tessera_slot::{CommitHealth, Impairment, NodeId};

/// Every node knows within this many milliseconds that a silent one does not reply, once it has
/// pinged it.
const NOTICED_WITHIN: u64 = 2000;

impl Cluster {
    /// This node's status, apart from what depends on the receiver.
    pub(super) fn status(&self) -> Status {
        let register = &self.voters.register;
        Status {
            run: Some(self.context.run()),
            knows_automatic_mode: self.context.config().automatic_mode,
            has_restarted: self.in_sync.has_restarted()
                || self.fitness.health.impairment == Some(Impairment::Restarted),
            recoveries: register.record().map(|_| (register.name(), register.recoveries())),
            ..self.nodes.me().status.clone()
        }
    }

    pub(super) fn status_for(&self, receiver: &Node) -> Status {
        let is_of_shard = receiver.shard == self.nodes.me().shard;
        let is_told = |replica: &NodeId| *replica == receiver.id || self.needs_relay(*replica);
        let primary = receiver.primary().and_then(|id| self.nodes.get(id));
        let has_offered = |primary: &&Node| {
            primary.status.offer == Some(receiver.id)
                && self.nodes.reaches(primary.id, &self.context)
        };
        Status {
            offer: self.offer().filter(is_told),
            stamp: self.stamp().filter(|_| is_of_shard),
            inheritance: self.inheritance().filter(|_| is_of_shard),
            relayed_offer: primary.filter(has_offered).map(|primary| primary.id),
            loads: if is_of_shard { self.in_sync.loads().clone() } else { Loads::default() },
            marks: self.in_sync.marks_for(receiver),
            endings: self.in_sync.endings_for(receiver),
            has_data_files: is_of_shard && self.context.config().has_data_files,
            remnant: self.in_sync.remnant().filter(|_| is_of_shard),
            leaves_out: self.in_sync.left_out().any(|id| id == receiver.id),
            is_suspended: is_of_shard && self.in_sync.is_suspended(),
            copy: self.offered_copy(receiver),
            ..self.status()
        }
    }

    fn needs_relay(&self, replica: NodeId) -> bool {
        !self.nodes.reaches(replica, &self.context)
    }

    pub(super) fn announce_to_shard(&mut self) {
        let shard = self.nodes.me().shard;
        self.broadcast_pong(|node| node.shard == shard && node.has_durable_writes());
    }

    pub(super) fn announce_stop(&mut self, is_stopping: bool) {
        self.nodes.me_mut().status.is_stopping = is_stopping;
        self.announce_to_shard();
    }

    pub(super) fn take_health(&mut self, health: CommitHealth) {
        let has_slow_disk = health.impairment == Some(Impairment::SlowDisk);
        self.fitness.health = health;
        self.tick_fitness();
        let said = &mut self.nodes.me_mut().status.has_slow_disk;
        // Any node's proxy port may be waiting for this one's replies.
        if !std::mem::replace(said, has_slow_disk) && has_slow_disk {
            self.broadcast_pong(Node::has_durable_writes);
        }
    }

    pub(super) fn tick_health(&mut self) {
        self.tick_fitness();
        self.review_inheriting();
        let missed = self.context.config().has_proxy_port.then(|| self.missed_slots());
        self.nodes.me_mut().status.missed_slots = missed;
        let since = self.misses_slots_since.unwrap_or(self.context.now());
        self.misses_slots_since = (missed > Some(0)).then_some(since);
    }

    fn tick_fitness(&mut self) {
        let members = self.in_sync.committed_replicas();
        let asked = self.fitness.tick(&members, &self.nodes, &mut self.context);
        // A replica accepts a relayed offer only after the node timeout. No pause lasts that long.
        if let Some(replica) = asked.filter(|replica| !self.needs_relay(*replica)) {
            self.pause_for_offer(replica);
        }
        self.review_pause(&members);
        let is_unfit = self.fitness.is_unfit(&self.context);
        let is_resting = self.fitness.is_resting(&self.context);
        let status = &mut self.nodes.me_mut().status;
        if (status.is_unfit, status.is_resting) != (is_unfit, is_resting) {
            (status.is_unfit, status.is_resting) = (is_unfit, is_resting);
            self.announce_to_shard();
        } else if let Some(replica) = asked.and(self.offer()) {
            self.ping(replica);
        }
        if asked.is_some_and(|replica| self.needs_relay(replica)) {
            self.broadcast_pong(self.voter_filter());
        }
    }

    /// Accepts an offer of this node's primary, and relays an offer to another.
    pub(super) fn take_offer(&mut self, sender: NodeId) {
        let Some(status) = self.nodes.get(sender).map(|node| &node.status) else { return };
        let primary = match status.offer {
            Some(replica) if replica != self.id() => return self.ping(replica),
            Some(_) => Some(sender),
            // A replica that has just started may yet reach its primary.
            None => status.relayed_offer.filter(|_| self.suspects_primary()),
        };
        let me = self.nodes.me();
        if !primary.is_some_and(|id| me.is_replica_of(id)) || self.manual.is_under_way() {
            return;
        }
        let primary = primary.and_then(|id| self.nodes.get(id));
        let skips_rest = me.status.is_resting && primary.is_some_and(|it| it.status.has_restarted);
        let is_fit =
            (!self.fitness.is_unfit(&self.context) || skips_rest) && !me.status.is_stopping;
        if let Some(primary) = primary.filter(|_| is_fit)
            && me.may_stand()
            && self.in_sync.is_member(me.id)
        {
            self.accept_offer(primary.id);
        }
    }

    /// The slots whose primaries do not reply, on the bus or on their client ports.
    fn missed_slots(&self) -> usize {
        let is_missed = |node: &&Node| {
            !self.nodes.reaches(node.id, &self.context) || self.closed_ports.contains(&node.id)
        };
        self.nodes.others().filter(is_missed).map(|node| node.slots.len()).sum()
    }

    /// Whether another node's proxy port reaches more slots than this one's. If a primary is down
    /// for everybody, all have said so by then.
    fn has_better_proxy(&self) -> bool {
        let patience = self.context.config().node_timeout / 2 + NOTICED_WITHIN;
        let is_lasting = |since| self.context.now().since(since) >= patience;
        let own = self.nodes.me().status.missed_slots;
        let is_better = |node: &Node| {
            node.status.missed_slots.is_some_and(|missed| Some(missed) < own)
                && node.reported.is_serving
                && self.nodes.reaches(node.id, &self.context)
        };
        self.misses_slots_since.is_some_and(is_lasting) && self.nodes.others().any(is_better)
    }

    /// Why clients should use other nodes, although this one may be up to date.
    pub fn unhealthiness(&self) -> Option<&'static str> {
        match self.nodes.me().failover.exclusion {
            Some(Exclusion::Duplicate) => Some("another process runs under this node's name"),
            Some(Exclusion::Retired) => Some("the cluster has been recovered without this node"),
            None if self.has_damaged_files() => {
                Some("this node's files are damaged, and no other copy serves its shard")
            }
            None if self.fitness.health.impairment == Some(Impairment::SlowDisk) => {
                Some(Impairment::SlowDisk.description())
            }
            None => self
                .has_better_proxy()
                .then_some("this node cannot reach some primaries that other nodes reach"),
        }
    }

    pub(super) fn damaged(&mut self) {
        self.lost_data.damaged(self.context.now());
        self.context.want(Step::State);
        self.context.want(Step::Announce);
    }

    /// Whether this node waits until it may set its damaged files aside.
    pub fn has_damaged_files(&self) -> bool {
        self.lost_data.damaged_since().is_some()
    }

    /// Whether another node may have this one's data. A node without nodes.conf asks its seeds.
    pub fn may_have_other_copy(&self) -> bool {
        let me = self.nodes.me();
        !me.serves_slots() || self.nodes.others().any(|node| node.shard == me.shard)
    }

    /// Whether this node's damaged files may be set aside, since a healthy copy serves its slots.
    pub fn may_replace_files(&self) -> bool {
        let Some(since) = self.lost_data.damaged_since() else { return false };
        // Until then the others may take this node's former process for a live primary.
        let noticed_at = since.plus(self.context.config().node_timeout / 2 + NOTICED_WITHIN);
        if self.served_without_me_at.is_some_and(|at| at >= noticed_at) {
            return true;
        }
        let me = self.nodes.me();
        let primary = me.primary().and_then(|id| self.nodes.get(id)).unwrap_or(me);
        if primary.slots.is_empty() {
            return self.are_slots_served();
        }
        primary.id != me.id
            && primary.is_healthy()
            && primary.reported.is_serving
            && !primary.reported.is_out_of_sync
            && !gives_way(primary, self.context.now())
            && self.nodes.reaches(primary.id, &self.context)
    }
}
