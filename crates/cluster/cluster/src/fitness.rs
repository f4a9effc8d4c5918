//! Whether this node should be a primary, and to whom it offers its role if it should not.
//!
//! One rule covers disk errors, slow disks, bad links and wrong clocks. An impaired primary names
//! an in-sync replica in its pings, and that replica takes over unless it is unfit itself
//! (`core/succession.rs`). Other nodes relay the offer if the link between the two is down.
//!
//! A node that has given its role away stays unfit for a time that doubles. So a fault that moves
//! with the role, or that all nodes have, causes no series of failovers. A restart is no such
//! fault, so a resting node may still replace a primary that has restarted.

use crate::LogLevel;
use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use std::cmp::Reverse;
use tessera_slot::{CommitHealth, Impairment, Millis, NodeId};

/// How long a node is unfit after it has first given its role away, in milliseconds...
const FIRST_REST: u64 = 30_000;
/// ...and the longest such time.
const LONGEST_REST: u64 = 3_600_000;
/// With bad links, the offer comes this long after a replica has first been in reach, in
/// milliseconds. If it has just returned, its link will recover too.
const RECOVERS_WITHIN: u64 = 1000;
/// A clock that differs from the cluster's by more than this is wrong, in milliseconds.
pub(crate) const CLOCK_TOLERANCE: u64 = 60_000;
/// The cluster's time counts this long after it was heard, in milliseconds.
const CLOCK_VALID_FOR: u64 = 60_000;
/// A cluster's time that has fallen far back counts once it has been heard for this long, in
/// milliseconds. The polls that a long partition has held up arrive all at once.
const SETBACK_LASTS: u64 = 2000;

/// The replica that is to take over.
#[derive(Clone, Copy, Debug)]
struct Offer {
    to: NodeId,
    since: Millis,
    is_announced: bool,
    /// This node does not reach the replica, but it reaches a majority.
    is_relayed: bool,
}

/// This node's fitness to be a primary.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fitness {
    pub(crate) health: CommitHealth,
    /// The Unix time of most hosts, and when it was that.
    cluster_time: Option<(Millis, Millis)>,
    /// Since when the polls have had a much earlier time.
    set_back_at: Option<Millis>,
    offer: Option<Offer>,
    /// When a replica was first in reach since the links went bad. A lossy link keeps breaking.
    reached_at: Option<Millis>,
    /// When an offer was last announced.
    offered_at: Option<Millis>,
    /// The length of the last rest, and its end.
    rest: (u64, Millis),
    /// The impairment that was logged last.
    logged: Option<Impairment>,
}

impl Fitness {
    pub(crate) fn note_cluster_time(&mut self, unix: Millis, now: Millis) {
        let expected = self.cluster_time.map(|(unix, at)| unix.plus(now.since(at)));
        let is_set_back = expected.is_some_and(|it| it.since(unix) > CLOCK_TOLERANCE / 2);
        if !is_set_back || now.since(*self.set_back_at.get_or_insert(now)) >= SETBACK_LASTS {
            (self.cluster_time, self.set_back_at) = (Some((unix, now)), None);
        }
    }

    pub(crate) fn has_wrong_clock(&self, context: &Context) -> bool {
        let now = context.clocks();
        self.cluster_time.is_some_and(|(unix, at)| {
            let age = now.mono.since(at);
            age < CLOCK_VALID_FOR
                && unix.0.saturating_add(age).abs_diff(now.unix.0) > CLOCK_TOLERANCE
        })
    }

    pub(crate) fn impairment(&self, context: &Context) -> Option<Impairment> {
        self.health.impairment.or(self.has_wrong_clock(context).then_some(Impairment::WrongClock))
    }

    /// Whether another node should become the primary, if one can.
    pub(crate) fn is_unfit(&self, context: &Context) -> bool {
        self.impairment(context).is_some() || context.now() < self.rest.1
    }

    /// Whether this node is unfit only because it has given its role away.
    pub(crate) fn is_resting(&self, context: &Context) -> bool {
        self.is_unfit(context) && self.impairment(context).is_none()
    }

    pub(crate) fn offer(&self) -> Option<NodeId> {
        self.offer.filter(|offer| offer.is_announced).map(|offer| offer.to)
    }

    /// Lets the replica's time for accepting the offer begin again.
    pub(crate) fn renew_offer(&mut self, now: Millis) {
        self.offer.iter_mut().for_each(|offer| offer.since = now);
    }

    /// Looks at the offer. `members` are the replicas of the in-sync set that this node leads.
    /// Returns the replica that must be pinged, since the offer to it has just begun.
    pub(crate) fn tick(
        &mut self,
        members: &[NodeId],
        nodes: &Nodes,
        context: &mut Context,
    ) -> Option<NodeId> {
        let now = context.now();
        let impairment = self.impairment(context);
        self.log_change(impairment, context);
        let has_bad_links = impairment == Some(Impairment::FewReplicas);
        self.reached_at.take_if(|_| !has_bad_links);
        if nodes.me().is_replica() {
            self.offer = None;
            self.rest_after_offer(context);
            return None;
        }
        let wanted = match impairment {
            Some(Impairment::WrongClock) => members,
            _ => self.health.successors.as_slice(),
        };
        let is_fit = |node: &Node| {
            node.can_replace(nodes.me())
                && (!node.status.is_resting || impairment == Some(Impairment::Restarted))
        };
        let can_take_over =
            |id: &NodeId| members.contains(id) && nodes.get(*id).is_some_and(is_fit);
        let mut candidates: Vec<NodeId> = wanted.iter().copied().filter(can_take_over).collect();
        let is_reached = |id: &NodeId| nodes.reaches(*id, context);
        let is_relayed = !candidates.is_empty()
            && !candidates.iter().any(is_reached)
            && nodes.is_quorum(|node| is_reached(&node.id));
        candidates.retain(|id| is_relayed || is_reached(id));
        let timeout = context.config().manual_failover_timeout + RECOVERS_WITHIN;
        let before = self.offer.map(|offer| offer.to);
        self.offer.take_if(|it| it.is_relayed != is_relayed);
        self.offer.take_if(|it| !candidates.contains(&it.to) || now.since(it.since) >= timeout);
        // The others can resume from the replica with the most data. Then they are asked in turn.
        let offset = |id: &&NodeId| nodes.get(**id).map(|node| node.reported.offset);
        let next = match before {
            None => candidates.iter().min_by_key(|id| Reverse(offset(id)))?,
            Some(last) => candidates.iter().find(|id| **id > last).or(candidates.first())?,
        };
        let offer = self.offer.get_or_insert(Offer {
            to: *next,
            since: now,
            is_announced: false,
            is_relayed,
        });
        let may_recover = has_bad_links && nodes.get(offer.to).is_some_and(|it| !it.is_unheard());
        if may_recover && now.since(*self.reached_at.get_or_insert(now)) < RECOVERS_WITHIN {
            return None;
        }
        self.offered_at = Some(now);
        if std::mem::replace(&mut offer.is_announced, true) {
            return None;
        }
        let why = impairment?.description();
        let text = format!("Asking in-sync replica {} to take over, because {why}.", offer.to);
        context.log(LogLevel::Warning, text);
        Some(offer.to)
    }

    /// Begins a rest if this replica has lost its role by an offer. The slow disk that has caused
    /// the offer may have delayed the news.
    fn rest_after_offer(&mut self, context: &Context) {
        let now = context.now();
        if self.offered_at.take().is_none_or(|at| now.since(at) >= FIRST_REST) {
            return;
        }
        let (last, ended) = self.rest;
        let is_forgiven = now.since(ended) >= LONGEST_REST;
        let length = if is_forgiven { 0 } else { 2 * last }.clamp(FIRST_REST, LONGEST_REST);
        self.rest = (length, now.plus(length));
    }

    fn log_change(&mut self, impairment: Option<Impairment>, context: &mut Context) {
        if std::mem::replace(&mut self.logged, impairment) == impairment {
            return;
        }
        match impairment.map(Impairment::description) {
            Some(why) => context.log(LogLevel::Warning, format!("This node is impaired: {why}.")),
            None => context.log(LogLevel::Notice, "This node is no longer impaired."),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Role;
    use crate::testing::{context, id, node, pass, three_shards};
    use crate::{LinkId, status::Status};
    use tessera_slot::{Offset, RunToken};

    const MEMBERS: [NodeId; 2] = [NodeId([4; 20]), NodeId([5; 20])];

    /// Primary 1 with this impairment, which reaches both of its replicas.
    fn impaired(impairment: Impairment) -> (Fitness, Nodes, Context) {
        let mut nodes = three_shards(1);
        for byte in [4, 5] {
            let replica = node(&mut nodes, byte);
            replica.links.reached = true;
            replica.heartbeat.data_received = Some(Millis(0));
            replica.links.outbound = Some(LinkId::Outgoing(byte.into()));
            replica.status = Status { run: Some(RunToken(1)), ..Status::default() };
        }
        let (impairment, successors) = (Some(impairment), MEMBERS.to_vec());
        let health = CommitHealth { impairment, successors, is_busy: false };
        (Fitness { health, ..Fitness::default() }, nodes, context())
    }

    #[test]
    fn the_fit_replicas_are_asked_in_turn() {
        let (mut fitness, mut nodes, mut context) = impaired(Impairment::SlowDisk);
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), Some(id(4)));
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), None);
        assert_eq!(fitness.offer(), Some(id(4)));
        pass(&mut context, 6000);
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), Some(id(5)));

        [4, 5].into_iter().for_each(|byte| node(&mut nodes, byte).status.is_unfit = true);
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), None);
        assert_eq!(fitness.offer(), None);
    }

    #[test]
    fn the_replica_with_the_most_data_is_asked_first() {
        let (mut fitness, mut nodes, mut context) = impaired(Impairment::SlowDisk);
        node(&mut nodes, 5).reported.offset = Offset(9);
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), Some(id(5)));
        pass(&mut context, 6000);
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), Some(id(4)));
    }

    #[test]
    fn a_resting_replica_replaces_only_a_primary_that_has_restarted() {
        for (impairment, asked) in [(Impairment::SlowDisk, None), (Impairment::Restarted, Some(5))]
        {
            let (mut fitness, mut nodes, mut context) = impaired(impairment);
            [4, 5].into_iter().for_each(|byte| node(&mut nodes, byte).status.is_unfit = true);
            node(&mut nodes, 5).status.is_resting = true;
            assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), asked.map(id));
        }
    }

    #[test]
    fn a_replica_that_has_just_returned_gets_time_to_catch_up() {
        let (mut fitness, nodes, mut context) = impaired(Impairment::FewReplicas);
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), None);
        assert_eq!(fitness.offer(), None);
        pass(&mut context, RECOVERS_WITHIN);
        assert_eq!(fitness.tick(&MEMBERS, &nodes, &mut context), Some(id(4)));
    }

    #[test]
    fn a_link_that_keeps_breaking_does_not_put_the_offer_off() {
        let (mut fitness, mut nodes, mut context) = impaired(Impairment::FewReplicas);
        for (is_reached, asked) in [(true, None), (false, None), (true, Some(id(4)))] {
            node(&mut nodes, 4).links.reached = is_reached;
            assert_eq!(fitness.tick(&MEMBERS[..1], &nodes, &mut context), asked);
            pass(&mut context, RECOVERS_WITHIN / 2);
        }
    }

    #[test]
    fn each_handover_doubles_the_time_in_which_the_role_does_not_return() {
        let (mut fitness, mut nodes, mut context) = impaired(Impairment::SlowDisk);
        let sick = fitness.health.clone();
        for rest in [FIRST_REST, 2 * FIRST_REST, 4 * FIRST_REST] {
            nodes.me_mut().role = Role::Primary;
            fitness.health = sick.clone();
            assert!(fitness.tick(&MEMBERS, &nodes, &mut context).is_some());
            nodes.me_mut().role = Role::Replica { of: Some(id(4)) };
            fitness.health = CommitHealth::default();
            fitness.tick(&[], &nodes, &mut context);
            pass(&mut context, rest - 1);
            assert!(fitness.is_unfit(&context));
            pass(&mut context, 1);
            assert!(!fitness.is_unfit(&context));
        }
    }

    #[test]
    fn an_earlier_time_counts_only_if_it_is_more_than_a_delayed_poll() {
        let (mut fitness, mut context) = (Fitness::default(), context());
        let sent = context.clocks();
        fitness.note_cluster_time(sent.unix, sent.mono);
        for (wait, is_wrong) in [(CLOCK_TOLERANCE + 1, false), (1, false), (SETBACK_LASTS, true)] {
            pass(&mut context, wait);
            fitness.note_cluster_time(sent.unix, context.now());
            assert_eq!(fitness.has_wrong_clock(&context), is_wrong);
        }
    }

    #[test]
    fn a_clock_is_wrong_while_the_clusters_time_is_known_to_differ() {
        let (mut fitness, mut context) = (Fitness::default(), context());
        let now = context.clocks();
        fitness.note_cluster_time(now.unix.plus(CLOCK_TOLERANCE), now.mono);
        assert_eq!(fitness.impairment(&context), None);
        fitness.note_cluster_time(now.unix.plus(CLOCK_TOLERANCE + 1), now.mono);
        assert_eq!(fitness.impairment(&context), Some(Impairment::WrongClock));
        pass(&mut context, CLOCK_VALID_FOR);
        assert_eq!(fitness.impairment(&context), None);
    }
}
