//! Passes the outcome of one handler on to the other handlers, and to the other nodes.

use super::Cluster;
use super::handover::OVERRIDDEN_SLOTS;
use crate::autopilot::Autopilot;
use crate::bus::{Body, Header, MessageFlags, PingKind};
use crate::context::Step;
use crate::election::{Election, Move};
use crate::failure::Finding;
use crate::links::End;
use crate::lost_data::OwnFailure;
use crate::manual_failover::{ManualFailover, Next};
use crate::node::{Node, ShardId, Source, Support};
use crate::ownership::Outcome;
use crate::unverified::{handshake_timeout, place_for};
use crate::vote::{Deferred, Verdict, Voting};
use crate::{
    ClusterState, Effect, FailReason, LinkDownReason, LinkId, LogLevel, LogTopic, PrimaryLink,
};
use std::net::SocketAddr;
use tessera_slot::{Epoch, Millis, NodeId, Offset, SlotSet};

impl Cluster {
    // ---- nodes and their links

    pub(super) fn open_link(&mut self, id: NodeId) {
        self.links.open(&mut self.nodes, &mut self.context, id);
    }

    pub(super) fn close_link(&mut self, link: LinkId) {
        self.links.close(&mut self.nodes, &mut self.context, link);
    }

    pub(super) fn close_links(&mut self, id: NodeId, to: bool, from: bool) {
        let Some(node) = self.nodes.get(id) else { return };
        let links = [node.links.outbound.filter(|_| to), node.links.inbound.filter(|_| from)];
        links.into_iter().flatten().for_each(|link| self.close_link(link));
    }

    /// A link that this node has opened is up: it introduces itself.
    pub(super) fn link_connected(&mut self, link: LinkId, local: SocketAddr) {
        let Some(id) = self.links.connected(link, local) else { return };
        let Some(node) = self.nodes.get_mut(id) else { return };
        node.links.refusals = None;
        node.links.is_outbound_up = true;
        let kind = if node.handshake.send_meet { PingKind::Meet } else { PingKind::Ping };
        if node.handshake.send_meet {
            node.handshake.met_at = Some(self.context.now());
        }
        self.send_ping(link, kind);
    }

    pub(super) fn link_down(&mut self, link: LinkId, reason: LinkDownReason) {
        match self.links.down(&mut self.nodes, &mut self.context, link, reason) {
            End::Plain => {}
            End::Gone(id) => self.suspect(id, true),
            End::Probe(link) => self.send_ping(link, PingKind::Ping),
        }
    }

    /// Makes place for one more node from this source, if there is one to be had.
    pub(super) fn make_place(&mut self, source: Source) -> bool {
        let timeout = handshake_timeout(self.context.config());
        let place = place_for(&self.nodes, source, self.context.now(), timeout);
        if let Some(stale) = place.stale {
            self.remove_node(stale);
        }
        place.is_free
    }

    /// Takes a node out of the table, with its links and every reference to it.
    pub(super) fn remove_node(&mut self, id: NodeId) {
        self.links.close_of(&mut self.nodes, &mut self.context, id);
        if self.nodes.remove(id).is_some_and(|node| node.in_handshake()) {
            return;
        }
        self.open.forget(id);
        self.in_sync.forget(id, &mut self.context);
        self.settings.forget(id, &self.nodes);
        self.voters.register.forget(id, &self.nodes);
        self.follow_register();
        if self.manual.replica() == Some(id) {
            self.manual.reset(&mut self.context);
        }
        self.context.changed();
    }

    /// Forgets all other nodes, and drops this node's role and keys.
    pub(super) fn leave_cluster(&mut self) {
        self.end_former_role();
        self.voting = Voting::default();
        self.handovers = Default::default();
        self.ownership().reset();
        self.settings.leave();
        self.voters.register.clear();
        self.follow_register();
        for id in self.nodes.other_ids() {
            self.remove_node(id);
        }
        self.forgotten.clear();
        self.autopilot =
            Autopilot { steps: self.autopilot.steps, ..Autopilot::new(self.context.now()) };
        self.nodes.me_mut().failover.is_leaving = false;
        self.nodes.me_mut().failover.exclusion = None;
        self.only_copy.clear(&mut self.context);
    }

    /// This node is another from now on, in a shard of its own.
    pub(super) fn take_new_name(&mut self, new: NodeId) {
        let old = self.id();
        let shard = ShardId(self.context.rng().node_id());
        self.nodes.set_shard(old, shard);
        self.membership().rename(old, new);
        self.context.changed_durably();
    }

    // ---- failure detection

    pub(super) fn suspect(&mut self, id: NodeId, gone: bool) {
        let finding = self.detection().suspect(id, gone);
        self.act_on_finding(id, finding);
    }

    /// Tells others what was found about a node.
    pub(super) fn act_on_finding(&mut self, id: NodeId, finding: Finding) {
        match finding {
            Finding::Nothing => {}
            Finding::Suspected { shard } => self.suspicions.add(shard),
            Finding::Agreed => {
                self.ask_shard_of(id);
                self.failures.add(id);
            }
            Finding::Reported => self.ask_shard_of(id),
        }
    }

    /// Sends the suspicions and failures that are due.
    pub(super) fn tell_findings(&mut self) {
        let (now, pace) = (self.context.now(), self.nodes.pace());
        if let Some(shards) = self.suspicions.take_due(now, pace) {
            let votes = self.voter_filter();
            self.broadcast_pong(|node| {
                node.is_healthy() && (votes(node) || shards.contains(&node.shard))
            });
        }
        if let Some(mut failed) = self.failures.take_due(now, pace) {
            failed.retain(|id| self.nodes.get(*id).is_some_and(Node::has_failed));
            self.broadcast_failures(failed.into_iter().collect());
        }
    }

    /// A voter must know which replicas of a failed primary are alive, and how far each is. A
    /// replica must know that too, and whether it still reaches that primary.
    fn ask_shard_of(&mut self, primary: NodeId) {
        if self.nodes.me().is_replica_of(primary) {
            self.ping_all(|node| node.id == primary || node.is_replica_of(primary));
        } else if self.nodes.has_own_vote() {
            self.ping_all(|node| node.is_replica_of(primary));
        }
    }

    // ---- roles and slots

    /// Takes role and slots from a known node's ping.
    pub(super) fn take_claims(&mut self, sender: NodeId, header: &Header) {
        let primary = header.primary.and_then(|id| self.nodes.get(id));
        if let Some(leader) = primary.filter(|it| self.in_sync.is_leader(it)).map(|it| it.id) {
            self.ownership().hear_follower(sender, leader, header.config_epoch);
        }
        let outcomes = self.ownership().take_claims(sender, header);
        self.act_on_claims(outcomes);
        self.outbid_claimants();
        self.ownership().hear_claimant(sender, header);
        self.ownership().hear_own_primary(sender, header);
        if header.primary.is_none() && !self.may_share_epoch_with(sender, header) {
            self.ownership().resolve_epoch_collision(sender, header.config_epoch);
        }
    }

    /// Hundreds of primaries take the same config epoch when they get slots at once, and would
    /// need many minutes of rare pings to part. With slot entries, only a conflict requires that.
    fn may_share_epoch_with(&self, sender: NodeId, header: &Header) -> bool {
        let me = self.nodes.me();
        self.nodes.is_large()
            && self.nodes.electorate().named().is_some()
            && self.nodes.get(sender).is_some_and(|node| node.shard != me.shard)
            && !me.slots.meets(&header.slots)
    }

    fn outbid_claimants(&mut self) {
        let outcome = self.ownership().outbid_claimants();
        self.act_on_claims(outcome.into_iter().collect());
    }

    /// Asks the former owners of slots what they claim. The slots cannot move back to them before
    /// they have replied.
    pub(super) fn ask_former_owners(&mut self) {
        self.outbid_claimants();
        for id in self.open.former_owners() {
            if self.nodes.get(id).is_some_and(|node| node.heartbeat.ping_sent.is_none()) {
                self.ping(id);
            }
        }
    }

    pub(super) fn act_on_claims(&mut self, outcomes: Vec<Outcome>) {
        for outcome in outcomes {
            match outcome {
                Outcome::NowReplica => self.end_former_role(),
                Outcome::HasOrphans => self.orphans.look(self.context.now()),
                Outcome::Overridden(slots) => {
                    self.only_copy.mark(&slots, OVERRIDDEN_SLOTS, &mut self.context);
                }
                Outcome::Announce(id) => self.broadcast_pong(|node| node.id == id),
                Outcome::AnnounceToAll => self.broadcast_pong(|_| true),
                Outcome::Ask(id) => self.ping(id),
                Outcome::Correct { node, update } => self.send_to(node, update),
            }
        }
    }

    /// This node, which owns no slots (any more), replicates another from now on.
    pub(super) fn become_replica_of(&mut self, primary: NodeId) {
        let outcome = self.ownership().replicate(primary, true);
        self.act_on_claims(vec![outcome]);
    }

    /// This replica drops its keys, and becomes a primary without slots.
    pub(super) fn leave_shard(&mut self) {
        let shard = ShardId(self.context.rng().node_id());
        self.ownership().leave_for(shard);
        // After a restart, other nodes take its former primary's epoch for its own.
        self.ownership().bump_epoch();
        self.end_former_role();
        self.broadcast_pong(|_| true);
    }

    pub(super) fn end_former_role(&mut self) {
        self.contested_until = Millis(0);
        self.election = Election::default();
        self.manual.reset(&mut self.context);
    }

    /// Takes role and slots of this node's primary, and tells everybody.
    pub(super) fn replace_primary(&mut self, elected_in: Option<Epoch>) {
        let Some(former) = self.ownership().replace_primary(elected_in) else { return };
        self.note_promotion(former);
        self.voting.succeed(former, self.context.now());
        self.open.resume_unclaimed(&self.nodes);
        // A primary that was never heard may be a Redis, whose imported keys would pass for
        // orphaned keys.
        let is_known = |node: &Node| node.replicates_open_slots() != Support::Unknown;
        if self.nodes.get(former).is_some_and(is_known) {
            self.orphans.look(self.context.now());
        }
        self.end_former_role();
        self.update_state();
        self.broadcast_pong(|_| true);
    }

    // ---- elections and votes

    /// Takes the next step of an election, if one is called for.
    pub(super) fn run_election(&mut self) {
        match self.candidacy().proceed() {
            Move::Wait => {}
            Move::NotifyReplicasOf(primary) => {
                self.broadcast_pong(|node| node.is_replica_of(primary));
            }
            Move::Stand => {
                self.lead().stand();
                // The voters that are no witnesses must know the record that admits this node.
                let votes = self.voter_filter();
                self.broadcast_pong(|node| votes(node) && node.has_durable_writes());
            }
            Move::AskForVotes => {
                let mut flags = MessageFlags::default();
                if self.manual.is_under_way() {
                    flags |= MessageFlags::FORCE_ACK;
                }
                // A voter must know of the failure before it is asked.
                self.failures.hurry();
                self.tell_findings();
                self.broadcast_auth_request(flags);
                if self.nodes.has_own_vote() {
                    self.take_auth_request(self.id(), &self.header_with(flags));
                }
            }
            Move::Won(epoch) => {
                self.state.was_elected();
                self.replace_primary(Some(epoch));
            }
        }
    }

    pub(super) fn take_auth_request(&mut self, candidate: NodeId, header: &Header) {
        if header.primary == Some(self.id()) {
            // A forced failover is won or given up within this time.
            let timeout = self.context.config().manual_failover_timeout;
            self.contested_until = self.context.now().plus(timeout);
        }
        if self.nodes.has_own_vote() && self.is_out_of_sync(candidate, header.offset) {
            return;
        }
        // An in-sync replica has every acknowledged write, whatever its offset.
        let membership = self.nodes.get(candidate).and_then(|node| self.in_sync.has_member(node));
        if membership.is_none() && self.voter().defer_if_stale(candidate, header) {
            return;
        }
        let reply = self.voter().take_request(candidate, header);
        // A refused candidate is corrected too, since the new owner may be unable to tell it.
        if reply != Verdict::Deferred && self.nodes.has_own_vote() {
            let corrections = self.ownership().correct_candidate(candidate, header);
            self.act_on_claims(corrections);
        }
        if reply == Verdict::Granted {
            self.send_vote(candidate);
        }
    }

    fn send_vote(&mut self, candidate: NodeId) {
        let node = self.nodes.get(candidate);
        let has_promised =
            node.is_some_and(|node| self.in_sync.promise_by_vote(node, &mut self.context));
        if candidate == self.id() {
            let epoch = self.epochs.current();
            self.candidacy().take_vote(candidate, epoch);
            return;
        }
        if self.nodes.same_shard(candidate, self.id()) {
            self.election.withdraw();
        }
        // The candidate must have this node's registers before it counts the vote.
        if has_promised || self.voters.register.record().is_some() {
            self.broadcast_pong(|node| node.id == candidate);
        }
        self.send_to(candidate, Body::AuthAck);
    }

    /// Whether a candidate may lack durable writes of its shard. It is told so by a pong.
    fn is_out_of_sync(&mut self, candidate: NodeId, offset: Offset) -> bool {
        let is_barred = self.nodes.get(candidate).is_some_and(|node| {
            self.in_sync.bars(node, &self.nodes) || self.is_behind_ending(node, offset)
        });
        if is_barred {
            let name = self.nodes.name_of(candidate);
            let text = format!("Failover auth denied to {name}: it is not in the in-sync set");
            self.context.log_limited(LogTopic::Vote, LogLevel::Warning, text);
            self.broadcast_pong(|node| node.id == candidate);
        }
        is_barred
    }

    /// Looks again at the requests that wait.
    pub(super) fn retry_deferred_votes(&mut self) {
        for Deferred { candidate, header } in self.voting.take_deferred() {
            if self.voter().is_open(&header) {
                self.take_auth_request(candidate, &header);
            }
        }
    }

    // ---- manual failover and lost data

    /// A replica asks for this node's place. Slots that have just come must be safe first: a higher
    /// epoch for them would undo the failover, and without it their latest writes would be lost.
    pub(super) fn take_failover_start(&mut self, replica: NodeId) {
        match self.open.awaits_former_owner(&self.nodes) {
            true => self.manual.postpone(&self.nodes, &mut self.context, replica),
            false => self.manual.take_start(&self.nodes, &mut self.context, replica),
        }
    }

    pub(super) fn tick_manual_failover(&mut self) {
        self.prolong_pause();
        let next = self.manual.tick(&mut self.context);
        self.act_on_manual_failover(next);
        if let ManualFailover::Postponed { replica, .. } = self.manual
            && !self.open.awaits_former_owner(&self.nodes)
        {
            self.manual.take_start(&self.nodes, &mut self.context, replica);
        }
    }

    pub(super) fn act_on_manual_failover(&mut self, next: Next) {
        match next {
            Next::Wait => {}
            Next::Stand => {
                self.election = Election::default();
                self.context.want(Step::Election);
            }
            Next::Ping(replica) => self.ping(replica),
        }
    }

    pub(super) fn writes_paused(&mut self, offset: Offset, stamp: Millis) {
        self.progress.set_offset(offset);
        self.note_stamp(stamp);
        let next = self.manual.writes_paused();
        self.act_on_manual_failover(next);
    }

    pub(super) fn offset_moved(&mut self, offset: Offset) {
        self.progress.set_offset(offset);
        self.in_sync.note_progress(offset, self.progress.is_up());
        let next = self.manual.stand_if_caught_up(&self.progress, &mut self.context);
        self.act_on_manual_failover(next);
    }

    /// A node says that it has paused writes, and where its replication log ends.
    pub(super) fn primary_has_paused(&mut self, sender: NodeId, offset: Offset) {
        let (nodes, progress, context) = (&self.nodes, &self.progress, &mut self.context);
        let next = self.manual.primary_has_paused(nodes, progress, context, (sender, offset));
        self.act_on_manual_failover(next);
    }

    pub(super) fn loading(&mut self) {
        self.lost_data.loading();
        self.progress.set_link(PrimaryLink::Incomplete, self.context.now());
        self.apply_own_config();
    }

    pub(super) fn loaded(&mut self, offset: Offset) {
        self.lost_data.loaded(offset, &self.nodes, &self.context);
        self.in_sync.note_loaded(offset, &mut self.context);
        self.context.want(Step::InSync);
        self.progress.set_link(PrimaryLink::Down { since: None }, self.context.now());
        self.orphans.look(self.context.now());
        self.apply_own_config();
        self.offset_moved(offset);
        // A primary that has restarted too is waiting for this offset.
        if let Some(primary) = self.nodes.me().primary() {
            self.broadcast_pong(|node| node.id == primary);
        }
    }

    /// Has the keys deleted that this node holds in slots of others, as soon as it is sure of them.
    pub(super) fn drop_orphans(&mut self) {
        if !self.orphans.is_looking() || self.may_be_replaced() || self.in_sync.is_unsure() {
            return;
        }
        let found = self.orphans.take_found(&self.nodes, &self.open);
        if !found.is_empty() {
            self.drop_keys(found);
        }
    }

    /// Has the keys of these slots deleted, or first set aside. They are orphaned keys meanwhile.
    pub(super) fn drop_keys(&mut self, slots: SlotSet) {
        if self.only_copy.allows_dropping(&slots, &mut self.context) {
            self.context.push(Effect::DropKeys(Box::new(slots)));
        } else {
            self.orphans.look(self.context.now());
        }
    }

    pub(super) fn tick_lost_data(&mut self) {
        match self.lost_data.tick(&self.nodes, &mut self.context) {
            OwnFailure::Unannounced => {}
            OwnFailure::Announce => self.broadcast_failures(vec![self.id()]),
        }
    }

    // ---- the state

    /// Whether this node may not know who has replaced whom.
    pub(super) fn is_behind(&self) -> bool {
        let behind = [FailReason::Minority, FailReason::Settling].map(ClusterState::Fail);
        behind.contains(&self.state.get()) || self.has_overslept()
    }

    /// Whether this node may have a successor that it has not heard of. An epoch that it took
    /// without a vote would undo that failover.
    pub(super) fn may_be_replaced(&self) -> bool {
        self.is_behind() || self.is_contested()
    }

    /// Whether a replica of this node has asked for its place, and may still get it.
    pub(super) fn is_contested(&self) -> bool {
        self.manual.replica().is_some() || self.context.now() < self.contested_until
    }

    pub(super) fn update_state(&mut self) {
        let withholds_data = self.withholds_data();
        self.state.update(&self.nodes, &self.links, &mut self.context, withholds_data);
        if self.is_behind() {
            self.open.outdo_nobody();
        }
    }
}
