//! Failure detection: suspicion by one node (PFAIL), agreement of a majority (FAIL), and the way
//! back. Others are told by the caller, whom a [`Finding`] says what there is to tell.

mod news;
#[cfg(test)]
mod tests;

pub(crate) use news::News;

use crate::attention::Attention;
use crate::backoff::GIVEN_UP_AFTER;
use crate::context::{Context, Step};
use crate::digest::BucketSet;
use crate::links::Link;
use crate::lost_data::gives_way;
use crate::node::{Health, Node, ShardId};
use crate::nodes::Nodes;
use crate::{LogLevel, LogTopic};
use tessera_slot::{Millis, NodeId};

/// A report counts for this many node timeouts.
const REPORT_VALIDITY: u64 = 2;
/// A failed primary that still owns its slots is taken back after this many node timeouts.
const UNDO_AFTER: u64 = 2;
/// The same in milliseconds, if it was failed because its process had ended. A replica that may
/// take the fast path has won by then.
const UNDO_GONE_AFTER: u64 = 1000;

/// A connection gets at least this long to come about, in milliseconds.
const MIN_CONNECT: u64 = 1000;

/// A node's silence, as the timers judge it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Silence {
    /// The node was heard recently.
    No,
    /// The connection may be broken: try a new one.
    Reconnect,
    /// Nothing was heard for the node timeout.
    Suspect,
}

/// The news about a node that the other nodes must be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Finding {
    /// Nothing beside what pings tell.
    Nothing,
    /// This voter suspects the node: those that decide must not wait for the next ping to hear of
    /// it, nor must its shard.
    Suspected { shard: ShardId },
    /// The node has failed: a majority agrees, by what this node knows. All must hear of it.
    Agreed,
    /// The node has failed, by the word of another node.
    Reported,
}

/// Changes the nodes' health, and the reports about it.
pub(crate) struct FailureDetection<'a> {
    pub(crate) nodes: &'a mut Nodes,
    pub(crate) context: &'a mut Context,
}

impl FailureDetection<'_> {
    /// How many voters report a node as unreachable. Older reports are dropped.
    pub(crate) fn reports_about(&mut self, id: NodeId) -> usize {
        let validity = self.context.config().node_timeout.saturating_mul(REPORT_VALIDITY);
        self.nodes.failure_reports(id, self.context.now(), validity)
    }

    /// This node cannot reach another. `gone`: its host says that the process is not there.
    pub(crate) fn suspect(&mut self, id: NodeId, gone: bool) -> Finding {
        let Some(node) = self.nodes.get_mut(id) else { return Finding::Nothing };
        if !node.is_healthy() {
            return Finding::Nothing;
        }
        let shard = node.shard;
        self.set_health(id, Health::Suspected { gone });
        let name = self.nodes.name_of(id);
        self.context.log(LogLevel::Notice, format!("NODE {name} possibly failing."));
        match self.fail_if_agreed(id, self.nodes.least_votes()) {
            Finding::Nothing
                if self.context.config().fast_failover && self.nodes.has_own_vote() =>
            {
                Finding::Suspected { shard }
            }
            finding => finding,
        }
    }

    /// A voter says whether it can reach a node.
    pub(crate) fn take_report(&mut self, from: NodeId, about: NodeId, is_unreachable: bool) {
        let now = self.context.now();
        if let Some(voter) = self.nodes.get_mut(from) {
            voter.reported.has_reported_failures |= is_unreachable;
        }
        let Some(node) = self.nodes.get_mut(about) else { return };
        let was_reported = match is_unreachable {
            true => node.reports.insert(from, now).is_some(),
            false => node.reports.remove(&from).is_some(),
        };
        if was_reported != is_unreachable {
            let (from, about) = (self.nodes.name_of(from), self.nodes.name_of(about));
            let what = if is_unreachable { "as not reachable" } else { "is back online" };
            let text = format!("Node {from} reported node {about} {what}.");
            self.context.log_limited(LogTopic::Report, LogLevel::Notice, text);
        }
    }

    /// A node has this one's view outside the `differing` buckets. So it reaches the nodes there
    /// that are healthy here.
    pub(crate) fn withdraw_reports_about_healthy(&mut self, from: NodeId, differing: BucketSet) {
        if !self.nodes.get(from).is_some_and(|node| node.reported.has_reported_failures) {
            return;
        }
        let reported = self.nodes.others().filter(|node| node.reports.contains_key(&from));
        let (healthy, unhealthy): (Vec<&Node>, _) =
            reported.partition(|node| node.is_healthy() && !differing.has(node.id));
        let has_more = !unhealthy.is_empty();
        for about in healthy.iter().map(|node| node.id).collect::<Vec<_>>() {
            self.take_report(from, about, false);
        }
        if let Some(node) = self.nodes.get_mut(from) {
            node.reported.has_reported_failures = has_more;
        }
    }

    /// Turns suspicion into failure once a majority of the voters agree.
    pub(crate) fn fail_if_agreed(&mut self, id: NodeId, quorum: usize) -> Finding {
        let Some(node) = self.nodes.get(id) else { return Finding::Nothing };
        let Health::Suspected { gone } = node.health else { return Finding::Nothing };
        // A refused primary may still be serving, and a failover would lose its latest writes.
        if node.dialect.is_outdated {
            return Finding::Nothing;
        }
        let needed = quorum - usize::from(self.nodes.has_own_vote());
        // The age of the reports is looked at only when they could be enough.
        if node.reports.len() < needed || self.reports_about(id) < needed {
            return Finding::Nothing;
        }
        let agrees = |voter: &Node| {
            voter.id == self.nodes.my_id()
                || self.nodes.get(id).is_some_and(|node| node.reports.contains_key(&voter.id))
        };
        if !self.nodes.follows_redis_rule() && !self.nodes.is_quorum(agrees) {
            return Finding::Nothing;
        }
        let name = self.nodes.name_of(id);
        let text = format!("Marking node {name} as failing (quorum reached).");
        self.context.log(LogLevel::Notice, text);
        self.mark_failed(id, gone);
        Finding::Agreed
    }

    fn mark_failed(&mut self, id: NodeId, gone: bool) {
        self.set_health(id, Health::Failed { since: self.context.now(), gone });
        self.context.want(Step::Election);
    }

    /// The health of an unrelated node is shown with the next tick. Hundreds of them may fail or
    /// return at once.
    fn set_health(&mut self, id: NodeId, health: Health) {
        self.nodes.set_health(id, health);
        match self.nodes.get(id).is_some_and(|node| self.nodes.is_unrelated(node)) {
            true => self.context.learned(),
            false => self.context.changed(),
        }
    }

    /// FAIL has arrived.
    pub(crate) fn take_fail(&mut self, sender: NodeId, failing: NodeId) -> Finding {
        // A node that speaks of its own failure is not going to serve.
        let is_self_reported = sender == failing;
        if is_self_reported && let Some(node) = self.nodes.get_mut(failing) {
            node.failover.gave_way_at = Some(self.context.now());
        }
        // No gossip will bring the sender's report: both nodes have the same digest from now on.
        let sender_votes = self.nodes.is_voter(sender);
        if sender_votes && !is_self_reported && failing != self.nodes.my_id() {
            self.take_report(sender, failing, true);
        }
        let Some(node) = self.nodes.get(failing) else { return Finding::Nothing };
        if failing == self.nodes.my_id() || node.has_failed() {
            return Finding::Nothing;
        }
        let seen_gone = node.health == Health::Suspected { gone: true }
            || (node.links.refusals.is_some() && node.links.hung_up);
        let gone = is_self_reported || seen_gone;
        let (from, about) = (self.nodes.name_of(sender), self.nodes.name_of(failing));
        let text = format!("FAIL message received from {from} about {about}");
        self.context.log(LogLevel::Notice, text);
        self.mark_failed(failing, gone);
        Finding::Reported
    }

    /// A node has replied: it is there.
    pub(crate) fn clear_suspicion(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(id) else { return };
        match node.health {
            Health::Ok => {}
            Health::Suspected { .. } => self.set_health(id, Health::Ok),
            Health::Failed { since, .. } => self.clear_failure_if_due(id, since),
        }
    }

    /// A primary has shown that it leads a shard with durable writes, or that no other node can.
    /// Waiting for its replacement would keep the shard down for nothing.
    pub(crate) fn clear_failure_of_leader(&mut self, id: NodeId) {
        let is_back = |node: &Node| node.has_failed() && !node.reported.is_out_of_sync;
        if self.nodes.get(id).is_some_and(is_back) {
            self.clear_failure(id, "it leads its shard again.");
        }
    }

    /// A failed node has replied. A replica or a primary without slots is back at once; a primary
    /// with slots only if no other node has taken them over for a while, and if it would serve.
    fn clear_failure_if_due(&mut self, id: NodeId, since: Millis) {
        let Some(node) = self.nodes.get(id) else { return };
        let undo_after = match may_be_restarting(node, self.context.now()) {
            true => UNDO_GONE_AFTER,
            false => self.context.config().node_timeout.saturating_mul(UNDO_AFTER),
        };
        let waited = self.context.now().since(since) > undo_after;
        let refuses = gives_way(node, self.context.now()) || node.reported.is_out_of_sync;
        let reason = match (node.serves_slots(), node.is_replica()) {
            (true, _) if !waited || refuses => return,
            (true, _) => "is reachable again and nobody is serving its slots after some time.",
            (false, true) => "replica is reachable again.",
            (false, false) => "primary without slots is reachable again.",
        };
        self.clear_failure(id, reason);
    }

    fn clear_failure(&mut self, id: NodeId, reason: &str) {
        let name = self.nodes.name_of(id);
        self.context.log(LogLevel::Notice, format!("Clear FAIL state for node {name}: {reason}"));
        self.set_health(id, Health::Ok);
    }
}

/// Whether a node was failed because its process had ended, and does not ask to be replaced.
pub(crate) fn may_be_restarting(node: &Node, now: Millis) -> bool {
    matches!(node.health, Health::Failed { gone: true, .. })
        && !gives_way(node, now)
        && !node.reported.is_out_of_sync
}

/// Judges a node by how long it has been silent while a ping was waiting for its reply. `link` is
/// the node's own.
pub(crate) fn silence_of(
    node: &Node,
    link: Option<&Link>,
    attention: &Attention,
    (now, timeout): (Millis, u64),
) -> Silence {
    let Some(pinged) = node.heartbeat.ping_sent else { return Silence::No };
    let ping_age = now.since(pinged);
    let heard_age = node.heartbeat.data_received.map_or(ping_age, |heard| now.since(heard));
    let silent_for = heard_age.min(ping_age);
    if silent_for > timeout && node.is_healthy() && attention.may_suspect(now) {
        return Silence::Suspect;
    }
    let Some(link) = link else { return Silence::No };
    let age = now.since(link.created);
    if link.has_stalled(now) && age < GIVEN_UP_AFTER {
        return Silence::No;
    }
    let never_connected = !link.up && age > (timeout / 2).max(MIN_CONNECT);
    let broken = silent_for > timeout / 2 && age > timeout;
    // The peer speaks over its own link, yet does not answer over ours.
    let one_sided = ping_age.min(age) > timeout.saturating_mul(2);
    if never_connected || broken || one_sided { Silence::Reconnect } else { Silence::No }
}
