//! The timers: connections, pings, suspicion, ends of waiting.

use super::Cluster;
use crate::bus::PingKind;
use crate::context::Step;
use crate::failure::{Silence, may_be_restarting, silence_of};
use crate::node::Node;
use crate::replica_migration::orphan_to_join;
use crate::unverified::{handshake_timeout, is_due_for_meet};
use tessera_slot::{Millis, NodeId};

/// One random node is pinged this often, in ms...
const RANDOM_PING_EVERY: u64 = 1000;
/// ...the one heard from longest ago among so many.
const RANDOM_PING_CHOICE: usize = 5;
/// A failed node that has restarted is pinged this often, in milliseconds. A pong clears FAIL.
const RESTARTED_PING_EVERY: u64 = 200;
/// A new node whose host has accepted the link gets so many times the usual time to reply.
const SLOW_HANDSHAKE: u64 = 4;
/// A node that may not know this one yet is pinged this often, in milliseconds, because until its
/// reply a CLUSTER RESET there would look like a lost MEET...
const UNCONFIRMED_PING_EVERY: u64 = 200;
/// ...or after this many for each node, since most pairs of a large, new cluster are like that.
const UNCONFIRMED_PER_NODE: u64 = 5;
/// A named voter pings each primary this often, in milliseconds...
const VOTER_PING_EVERY: u64 = 250;
/// ...or after this many for each node of a large cluster. So do nodes that are unrelated.
const PER_NODE: u64 = 25;
/// An unrelated node has so many node timeouts to reply. Reports and new links would only add to
/// the load that has made it slow.
const UNRELATED_PATIENCE: u64 = 4;
/// A save at leisure follows the last save after this many milliseconds for each node, since the
/// file grows with the cluster.
const SAVE_PAUSE_PER_NODE: u64 = 10;

impl Cluster {
    pub(super) fn tick(&mut self) {
        self.notice_sleep();
        if self.is_duplicate() {
            return;
        }
        let now = self.context.now();
        self.forgotten.expire(now);
        self.links.forget_refusals(&self.nodes);
        for id in self.unconnected() {
            self.keep_connected(id);
        }
        if self.last_random_ping.is_some_and(|last| now.since(last) >= RANDOM_PING_EVERY) {
            self.last_random_ping = Some(now);
            self.ping_someone();
        }
        for id in self.to_watch() {
            self.watch(id);
        }
        let outcomes = self.ownership().take_overdue_update();
        self.act_on_claims(outcomes);
        self.take_postponed_entries();
        self.ask_former_owners();
        if self.open.follow_demoted_targets(&self.nodes) {
            self.context.changed_durably();
        }
        self.tick_claim();
        self.rediscovery.tick(&self.nodes, &self.links, &mut self.context);
        self.tick_manual_failover();
        self.tick_lost_data();
        self.drop_orphans();
        self.retry_deferred_votes();
        self.migrate_to_orphan();
        self.in_sync.end_dismissal(&self.nodes, now);
        self.tick_autopilot();
        self.tick_health();
        self.in_sync.save_marks(&mut self.context);
        self.in_sync.sweep(&self.nodes, &mut self.context);
        self.context.want(Step::Voters);
        self.context.want(Step::Settings);
        self.context.want(Step::InSync);
        self.context.want(Step::Election);
        if now.since(self.saved_at) >= SAVE_PAUSE_PER_NODE * self.nodes.len() as u64 {
            self.context.want(Step::Write);
        }
        // Silence is no event, and a node that hears no other must not serve.
        self.context.want(Step::State);
        if self.context.take_wanted(Step::LaterView) {
            self.context.want(Step::View);
        }
    }

    /// The nodes that may be due for a connection, or for the end of their handshake.
    fn unconnected(&self) -> Vec<NodeId> {
        let is_due = |node: &&Node| node.links.outbound.is_none() || node.in_handshake();
        self.nodes.others().filter(is_due).map(|node| node.id).collect()
    }

    /// The nodes that may be due for a ping, or have one to reply. The others of a large cluster
    /// are not looked at more closely.
    fn to_watch(&self) -> Vec<NodeId> {
        let now = self.context.now();
        let shortest = self.shortest_ping_interval();
        let is_due = |node: &&Node| {
            let is_old = |age| age > shortest && age > self.least_ping_interval(node);
            node.heartbeat.pong_received.is_none_or(|pong| is_old(now.since(pong)))
                || node.has_failed()
                || node.heartbeat.ping_sent.is_some()
                || node.handshake.met_at.is_some()
                || node.handshake.is_unconfirmed
        };
        self.nodes.others().filter(is_due).map(|node| node.id).collect()
    }

    /// A primary that was stopped for long may have been replaced: it asks around before it serves.
    fn notice_sleep(&mut self) {
        if self.has_overslept() {
            self.state.distrust(&self.nodes, &mut self.context);
        }
        self.attention.tick(self.context.now());
    }

    /// Whether the tick is overdue by so long that others may take this node for failed. Packets
    /// and commands can come before that tick.
    pub(super) fn has_overslept(&self) -> bool {
        let slept = self.attention.slept(self.context.now());
        slept.is_some_and(|slept| slept > self.context.config().node_timeout)
            && self.nodes.len() > 1
    }

    fn migrate_to_orphan(&mut self) {
        // A shard whose primary is silent may need this node's copy.
        let is_needed = self.in_sync.is_member(self.id()) && self.suspects_primary();
        let is_ok = self.state.is_ok() && !is_needed;
        if let Some(orphan) =
            orphan_to_join(&mut self.nodes, &self.in_sync, &mut self.context, is_ok)
        {
            self.become_replica_of(orphan);
        }
    }

    fn keep_connected(&mut self, id: NodeId) {
        let now = self.context.now();
        let Some(node) = self.nodes.get(id) else { return };
        let link = node.links.outbound.and_then(|link| self.links.get(link));
        let patience = if link.is_some_and(|it| it.has_stalled(now)) { SLOW_HANDSHAKE } else { 1 };
        let timeout = handshake_timeout(self.context.config()).saturating_mul(patience);
        if node.in_handshake() && now.since(node.handshake.created) > timeout {
            self.remove_node(id);
        } else if node.links.outbound.is_none() && now >= node.links.retry_at {
            self.open_link(id);
        } else if node.in_handshake()
            && node.lacks_named_voters()
            && node.heartbeat.ping_sent.is_none()
        {
            // Its handshake was postponed.
            self.ping(id);
        }
    }

    fn ping_someone(&mut self) {
        let ids = self.nodes.other_ids();
        if ids.is_empty() {
            return;
        }
        let mut oldest: Option<(Option<Millis>, NodeId)> = None;
        for _ in 0..RANDOM_PING_CHOICE {
            let id = ids[self.context.rng().below(ids.len() as u64) as usize];
            let Some(node) = self.nodes.get(id) else { continue };
            if node.in_handshake()
                || node.heartbeat.ping_sent.is_some()
                || self.links.to(node).is_none()
            {
                continue;
            }
            if oldest.is_none_or(|(pong, _)| node.heartbeat.pong_received < pong) {
                oldest = Some((node.heartbeat.pong_received, id));
            }
        }
        if let Some((_, id)) = oldest {
            self.ping(id);
        }
    }

    /// How long after a pong the next ping is due. The failure of a primary, or of a node of our
    /// own shard, is to be noticed soon after the timeout; with the original's half timeout it
    /// takes one and a half.
    fn ping_interval(&self, node: &Node) -> u64 {
        if may_be_restarting(node, self.context.now()) {
            return RESTARTED_PING_EVERY;
        }
        if node.handshake.is_unconfirmed {
            let interval = UNCONFIRMED_PER_NODE * self.nodes.len() as u64;
            return interval.max(UNCONFIRMED_PING_EVERY).min(self.shortest_ping_interval());
        }
        let least = self.least_ping_interval(node);
        if node.serves_slots() && self.context.config().fast_failover {
            return self.shortest_ping_interval().max(least);
        }
        let near = self.nodes.votes(node) || node.shard == self.nodes.me().shard;
        let config = self.context.config();
        let share = if config.fast_failover && near { 4 } else { 2 };
        (config.node_timeout / share).max(least)
    }

    /// The voters find failures and announce them. Two unrelated nodes only make sure of their
    /// link.
    fn is_left_to_voters(&self, node: &Node) -> bool {
        node.is_healthy() && node.address.ip.is_some() && self.nodes.is_unrelated(node)
    }

    /// Keeps a node's pings from growing with the cluster.
    fn least_ping_interval(&self, node: &Node) -> u64 {
        match self.is_left_to_voters(node) {
            true => self.context.config().node_timeout.max(PER_NODE * self.nodes.len() as u64),
            false => 0,
        }
    }

    /// Named voters are few, so they can watch the primaries closely.
    fn shortest_ping_interval(&self) -> u64 {
        let usual = self.context.config().node_timeout / 4;
        match self.nodes.electorate().names(self.id()) {
            true => usual.min(VOTER_PING_EVERY.max(PER_NODE * self.nodes.len() as u64)),
            false => usual,
        }
    }

    /// Pings a node that has not replied for a while, and judges its silence.
    fn watch(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(id) else { return };
        if node.in_handshake() {
            return;
        }
        let (now, timeout) = (self.context.now(), self.context.config().node_timeout);
        if node.address.ip.is_none() {
            // Another node has its address, so it cannot be pinged. If it lives, it pings us.
            let silent_for =
                now.since(node.heartbeat.data_received.unwrap_or(node.handshake.created));
            if silent_for > timeout && self.attention.may_suspect(now) {
                self.suspect(id, false);
            } else if node.is_superseded(now)
                && self.context.config().fast_failover
                && self.context.config().autopilot.is_some()
            {
                self.suspect(id, true);
            }
            return;
        }
        let pong_age = node.heartbeat.pong_received.map_or(u64::MAX, |pong| now.since(pong));
        if node.heartbeat.ping_sent.is_none() && pong_age > self.ping_interval(node) {
            self.ping(id);
            return;
        }
        self.introduce_again(id);
        let Some(node) = self.nodes.get(id) else { return };
        let link = node.links.outbound.and_then(|link| self.links.get(link));
        let patience = if self.is_left_to_voters(node) { UNRELATED_PATIENCE } else { 1 };
        match silence_of(node, link, &self.attention, (now, timeout.saturating_mul(patience))) {
            Silence::No => {}
            Silence::Reconnect => self.links.reconnect(&mut self.nodes, &mut self.context, id),
            Silence::Suspect => self.suspect(id, false),
        }
    }

    /// A node that this one has met, but that has not opened a link in return, has had no place for
    /// one more unverified node: it gets another MEET.
    fn introduce_again(&mut self, id: NodeId) {
        let (now, longest) = (self.context.now(), handshake_timeout(self.context.config()));
        let Some(link) = self.link_to(id) else { return };
        let Some(node) = self.nodes.get_mut(id) else { return };
        if is_due_for_meet(node, now, longest) {
            node.handshake.met_at = Some(now);
            self.send_ping(link, PingKind::Meet);
        }
    }
}
