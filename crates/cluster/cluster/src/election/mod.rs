//! How a replica replaces its failed primary: when it stands, how it asks, when it has won. Packets
//! are sent, and the role is taken, by the caller, whom a [`Move`] says what is due.

pub(crate) mod fast_path;
#[cfg(test)]
mod tests;
mod turn;

use crate::LogLevel;
use crate::context::{Context, Step};
use crate::epochs::Epochs;
use crate::in_sync::Eligibility;
use crate::lost_data::gives_way;
use crate::manual_failover::ManualFailover;
use crate::node::{Health, Node};
use crate::nodes::Nodes;
use crate::progress::Progress;
use std::collections::BTreeSet;
use tessera_slot::{Epoch, Millis, NodeId, Offset};

/// An attempt lasts at least this long, in milliseconds.
const MIN_ATTEMPT: u64 = 2000;
/// The first attempt under fast failover; each further one takes twice as long.
const FAST_ATTEMPT: u64 = 1000;
/// How long after a primary's failure worse replicas, and the voters, wait for a better replica, in
/// ms: its disk may be slow. They do not wait for one that was not heard since the failure, or is
/// suspected.
const BETTER_REPLICA_TIMEOUT: u64 = 2000;
/// How often a worse replica looks whether it is still waited for a better one, in milliseconds.
const LOOK_EVERY: u64 = 50;
/// The same reason for not standing is logged again after this long, in milliseconds.
const RELOG_AFTER: u64 = 10_000;

/// The wait before a replica asks for votes, in milliseconds: a fixed part in which FAIL and the
/// replicas' offsets spread, a random part against ties, and a part for each better replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Delay {
    fixed: u64,
    random: u64,
    per_rank: u64,
}

/// The delays of the original.
const DELAY: Delay = Delay { fixed: 500, random: 500, per_rank: 1000 };
/// FAIL is broadcast at once and offsets are exchanged when an election is scheduled, so a few
/// round trips are enough.
const FAST_DELAY: Delay = Delay { fixed: 150, random: 150, per_rank: 400 };
/// The same if the primary's process is known to be gone: all nodes see that at once.
const GONE_DELAY: Delay = Delay { fixed: 50, random: 50, per_rank: 200 };

/// How far an election has come.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum Phase {
    /// No election is called for.
    #[default]
    Idle,
    /// Votes will be asked for at this time.
    Waiting { at: Millis, rank: u64, per_rank: u64 },
    /// The candidates of other shards go first, until this time at the latest.
    Queued { since: Millis, until: Millis },
    /// The witnesses of a shard with durable writes have been asked for a ballot.
    Standing { until: Millis },
    /// Votes have been asked for.
    Asking { epoch: Epoch, until: Millis, votes: BTreeSet<NodeId> },
}

/// This replica's candidacy.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Election {
    phase: Phase,
    attempts: u32,
    complained_at: Option<Millis>,
    last_request: Option<turn::Request>,
    /// The request of another shard that may have taken the votes of the present attempt: the
    /// primary that it is about, and its epoch.
    rival: Option<(NodeId, Epoch)>,
}

impl Election {
    /// Gives up the votes of the present attempt. The next one takes a new epoch.
    pub(crate) fn withdraw(&mut self) {
        if let Phase::Asking { .. } = self.phase {
            self.phase = Phase::Idle;
        }
    }

    /// When something is to be done.
    pub(crate) fn due(&self) -> Option<Millis> {
        match self.phase {
            Phase::Idle => None,
            Phase::Waiting { at, .. } => Some(at),
            Phase::Queued { until, .. }
            | Phase::Standing { until }
            | Phase::Asking { until, .. } => Some(until),
        }
    }
}

/// The next step of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Move {
    /// There is nothing to do yet.
    Wait,
    /// The other replicas of this primary must know this one's offset to know their ranks.
    NotifyReplicasOf(NodeId),
    /// The witnesses are to be asked for a ballot.
    Stand,
    /// The voters are to be asked.
    AskForVotes,
    /// A majority has voted for this node, in this epoch.
    Won(Epoch),
}

/// Changes how far this replica's election has come. Asking for votes takes a new epoch.
pub(crate) struct Candidacy<'a> {
    pub(crate) election: &'a mut Election,
    pub(crate) epochs: &'a mut Epochs,
    pub(crate) context: &'a mut Context,
    pub(crate) nodes: &'a Nodes,
    pub(crate) progress: &'a Progress,
    pub(crate) manual: &'a ManualFailover,
    pub(crate) eligibility: Eligibility,
    /// This node has voted for another replica of its shard, which may still win.
    pub(crate) backs_sibling: bool,
}

impl Candidacy<'_> {
    /// Takes the next step of an election, if one is called for.
    pub(crate) fn proceed(&mut self) -> Move {
        let Some(primary) = self.primary_to_replace() else {
            // A recent complaint is not repeated at once.
            let complained_at = self.election.complained_at;
            *self.election = Election { complained_at, ..Election::default() };
            return Move::Wait;
        };
        match self.election.phase.clone() {
            Phase::Idle => self.schedule(primary),
            Phase::Waiting { at, rank, per_rank } => self.wait(primary, at, rank, per_rank),
            Phase::Queued { since, .. } => self.stand_in_turn(primary, Some(since)),
            Phase::Standing { .. } if self.eligibility != Eligibility::InSync => {
                self.ask_for_votes()
            }
            Phase::Standing { until } if self.context.now() < until => Move::Wait,
            Phase::Standing { .. } => {
                self.election.attempts = self.election.attempts.saturating_add(1);
                self.schedule(primary)
            }
            // Another node has got a higher ballot since.
            Phase::Asking { .. } if self.eligibility == Eligibility::InSync => {
                self.schedule(primary)
            }
            Phase::Asking { epoch, votes, .. } if self.is_elected_by(&votes) => {
                self.context.log(LogLevel::Notice, "Failover election won: I'm the new primary.");
                Move::Won(epoch)
            }
            Phase::Asking { until, votes, .. } if self.context.now() >= until => {
                let (needed, got) = (self.nodes.least_votes(), votes.len());
                let text = format!(
                    "Currently unable to failover: Failover attempt expired. Needed quorum: \
                     {needed}. Number of votes received so far: {got}"
                );
                self.context.log(LogLevel::Notice, text);
                self.schedule(primary)
            }
            Phase::Asking { epoch, .. } => self.resolve_rivalry(primary, epoch),
        }
    }

    /// Named voters may be candidates themselves, and need each other's vote. After a tie one of
    /// them asks again at once, and the other when that one has won.
    fn resolve_rivalry(&mut self, primary: NodeId, epoch: Epoch) -> Move {
        match self.election.rival {
            Some((other, theirs)) if theirs == epoch && primary < other => self.ask_for_votes(),
            Some((other, _)) if !self.nodes.get(other).is_some_and(Node::serves_slots) => {
                self.stand_in_turn(primary, None)
            }
            _ => Move::Wait,
        }
    }

    fn is_elected_by(&self, votes: &BTreeSet<NodeId>) -> bool {
        match self.nodes.follows_redis_rule() {
            true => votes.len() >= self.nodes.least_votes(),
            false => self.nodes.is_quorum(|node| votes.contains(&node.id)),
        }
    }

    /// The primary that this node may and should replace now.
    fn primary_to_replace(&mut self) -> Option<NodeId> {
        let primary = self.nodes.me().primary()?;
        let node = self.nodes.get(primary)?;
        if self.progress.is_incomplete() {
            // It does not stand on command either: the data that only the primary has would be
            // lost.
            if node.has_failed() || self.manual.can_start() {
                self.complain(
                    "The data is not whole: a full synchronization has not ended well, or a \
                     command of the primary could not be applied.",
                );
            }
            return None;
        }
        if self.eligibility == Eligibility::OutOfSync {
            if node.has_failed() || self.manual.can_start() {
                self.complain("This replica is not in the in-sync set of its shard.");
            }
            return None;
        }
        if self.manual.can_start() {
            return Some(primary);
        }
        let stands = !self.context.config().replica_no_failover && !self.backs_sibling;
        if !node.has_failed() || node.slots.is_empty() || !stands {
            return None;
        }
        if self.context.config().no_failover_if_empty && self.progress.offset() == Offset(0) {
            self.complain(
                "This replica has received no data, and 'cluster-replica-no-failover' is if-empty.",
            );
            return None;
        }
        // Old data is better than what a primary has that asks to be replaced.
        let is_wanted =
            gives_way(node, self.context.now()) && self.progress.offset() > node.reported.offset;
        // An in-sync replica has every committed write, however long ago it heard the last one.
        if self.data_is_too_old() && !is_wanted && self.eligibility == Eligibility::Anyone {
            self.complain(
                "Disconnected from primary for longer than allowed. Please check the \
                 'cluster-replica-validity-factor' configuration option.",
            );
            return None;
        }
        if self.eligibility == Eligibility::Anyone
            && fast_path::replica_must_wait(self.nodes, node, *self.progress, self.context)
        {
            self.complain(
                "This replica may have missed writes, so its primary has until \
                 'cluster-node-timeout' to return.",
            );
            return None;
        }
        Some(primary)
    }

    /// `cluster-replica-validity-factor`: how long ago this replica may have lost its primary.
    fn data_is_too_old(&self) -> bool {
        let config = self.context.config();
        let (factor, timeout) = (config.replica_validity_factor, config.node_timeout);
        let age = self.progress.age(self.context.now());
        let limit = config.repl_ping_period.saturating_add(timeout.saturating_mul(factor));
        factor != 0 && age.saturating_sub(timeout) > limit
    }

    /// Says, now and then, why there is no election.
    fn complain(&mut self, why: &str) {
        let now = self.context.now();
        if self.election.complained_at.is_some_and(|at| now.since(at) < RELOG_AFTER) {
            return;
        }
        self.election.complained_at = Some(now);
        self.context.log(LogLevel::Notice, format!("Currently unable to failover: {why}"));
    }

    fn schedule(&mut self, primary: NodeId) -> Move {
        let now = self.context.now();
        if self.manual.can_start() {
            self.election.phase = Phase::Waiting { at: now, rank: 0, per_rank: 0 };
            self.context.log(LogLevel::Notice, "Start of election for a manual failover.");
            return self.wait(primary, now, 0, 0);
        }
        let delay = self.delay(primary);
        let rank = self.rank(primary);
        let wait = delay.fixed + self.context.rng().below(delay.random) + rank * delay.per_rank;
        let at = now.plus(wait);
        self.election.phase = Phase::Waiting { at, rank, per_rank: delay.per_rank };
        let offset = self.progress.offset();
        let text = format!(
            "Start of election delayed for {wait} milliseconds (rank #{rank}, offset {offset})."
        );
        self.context.log(LogLevel::Notice, text);
        Move::NotifyReplicasOf(primary)
    }

    fn delay(&self, primary: NodeId) -> Delay {
        let health = self.nodes.get(primary).map(|node| node.health);
        match (self.context.config().fast_failover, health) {
            (false, _) => DELAY,
            (true, Some(Health::Failed { gone: true, .. })) => GONE_DELAY,
            (true, _) => FAST_DELAY,
        }
    }

    /// How many replicas of the primary should stand before this one: those with more data, and of
    /// those with as much the ones with a smaller name. In-sync replicas have all that counts, so
    /// among them the fit ones go first.
    fn rank(&self, primary: NodeId) -> u64 {
        let me = self.nodes.my_id();
        let is_last = |node: &Node| node.status.is_unfit && self.eligibility != Eligibility::Anyone;
        let mine = (is_last(self.nodes.me()), std::cmp::Reverse(self.progress.offset()), me);
        let better = |node: &&Node| {
            node.id != me
                && node.may_stand()
                && !node.has_failed()
                && (is_last(node), std::cmp::Reverse(node.reported.offset), node.id) < mine
        };
        self.nodes.replicas_of(primary).filter(better).count() as u64
    }

    fn wait(&mut self, primary: NodeId, at: Millis, rank: u64, per_rank: u64) -> Move {
        let (mut at, now) = (at, self.context.now());
        if !self.manual.can_start() {
            let new_rank = self.rank(primary);
            if new_rank != rank {
                let base = at.0.saturating_sub(rank * per_rank);
                at = Millis(base).plus(new_rank * per_rank);
                self.election.phase = Phase::Waiting { at, rank: new_rank, per_rank };
                let text = format!("Replica rank updated to #{new_rank}.");
                self.context.log(LogLevel::Notice, text);
            }
        }
        if now < at {
            return Move::Wait;
        }
        if !self.manual.can_start() && self.waits_for_better(primary) {
            let (at, rank) = (now.plus(LOOK_EVERY), self.rank(primary));
            self.election.phase = Phase::Waiting { at, rank, per_rank };
            return Move::Wait;
        }
        self.stand_in_turn(primary, None)
    }

    /// Another node asks for votes, to replace this primary.
    pub(crate) fn hear_request(&mut self, primary: Option<NodeId>, in_epoch: Epoch) {
        if let Some(primary) = primary
            && self.election.phase != Phase::Idle
        {
            self.election.last_request = Some(turn::Request { primary, at: self.context.now() });
            let competes =
                matches!(self.election.phase, Phase::Asking { epoch, .. } if in_epoch >= epoch);
            let is_of_other_shard = !self.nodes.same_shard(primary, self.nodes.my_id())
                && self.nodes.get(primary).is_some_and(Node::serves_slots);
            if competes && is_of_other_shard && !self.nodes.follows_redis_rule() {
                self.election.rival = Some((primary, in_epoch));
            }
            self.context.want(Step::Election);
        }
    }

    /// Stands, unless the candidates of other shards go first. They do for a node timeout at most.
    fn stand_in_turn(&mut self, primary: NodeId, queued_since: Option<Millis>) -> Move {
        let (now, config) = (self.context.now(), self.context.config());
        if config.fast_failover && !self.manual.can_start() {
            let (since, last) = (queued_since.unwrap_or(now), self.election.last_request);
            // The replicas of a shard get its turn at the same moment. The better one goes first.
            let behind_better = queued_since.map_or(0, |_| self.rank(primary));
            let wait = turn::wait_for_turn(self.nodes, primary, last)
                + behind_better * self.delay(primary).per_rank;
            let from = last.map_or(since, |last| last.at.max(since));
            let until = from.plus(wait).min(since.plus(config.node_timeout));
            if now < until {
                self.election.phase = Phase::Queued { since, until };
                return Move::Wait;
            }
        }
        if self.eligibility == Eligibility::Anyone {
            return self.ask_for_votes();
        }
        self.election.phase = Phase::Standing { until: now.plus(self.attempt_length()) };
        Move::Stand
    }

    fn waits_for_better(&self, primary: NodeId) -> bool {
        let candidate = (self.nodes.my_id(), self.progress.offset());
        let failed = self.nodes.get(primary).and_then(Node::failed_since);
        let counts = |id| {
            self.eligibility == Eligibility::Anyone
                || self.nodes.get(id).is_some_and(|node| !node.status.is_unfit)
        };
        let better = |since| {
            let now = self.context.now();
            better_replica(self.nodes, primary, candidate, since, now).is_some_and(counts)
        };
        failed.is_some_and(better)
    }

    fn ask_for_votes(&mut self) -> Move {
        let epoch = self.epochs.advance();
        self.election.rival = None;
        let until = self.context.now().plus(self.attempt_length());
        self.election.attempts = self.election.attempts.saturating_add(1);
        self.election.phase = Phase::Asking { epoch, until, votes: BTreeSet::new() };
        let text = format!("Starting a failover election for epoch {epoch}.");
        self.context.log(LogLevel::Notice, text);
        self.context.changed_durably();
        Move::AskForVotes
    }

    /// How long votes are waited for before the next attempt.
    fn attempt_length(&self) -> u64 {
        let config = self.context.config();
        let longest = config.node_timeout.saturating_mul(2).max(MIN_ATTEMPT).saturating_mul(2);
        if !config.fast_failover {
            return longest;
        }
        let length = FAST_ATTEMPT.saturating_mul(1 << self.election.attempts.min(20)).min(longest);
        // Voters may defer their votes for a node timeout. The replicas then stand again, by rank.
        let primary = self.nodes.me().primary().and_then(|id| self.nodes.get(id));
        let deferred_until =
            primary.and_then(Node::failed_since).map(|since| since.plus(config.node_timeout));
        match deferred_until.map(|until| until.since(self.context.now())) {
            Some(left) if left > 0 => length.min(left.max(MIN_ATTEMPT)),
            _ => length,
        }
    }

    /// A voter has voted for this node.
    pub(crate) fn take_vote(&mut self, voter: NodeId, in_epoch: Epoch) {
        let votes_count = self.nodes.is_voter(voter);
        if let Phase::Asking { epoch, votes, .. } = &mut self.election.phase
            && votes_count
            && in_epoch == *epoch
        {
            votes.insert(voter);
            self.context.want(Step::Election);
        }
    }
}

/// A replica of a primary that has failed, or gives way, since a moment, which has more data than
/// the candidate, lives, and is still worth waiting for.
pub(crate) fn better_replica(
    nodes: &Nodes,
    primary: NodeId,
    candidate: (NodeId, Offset),
    since: Millis,
    now: Millis,
) -> Option<NodeId> {
    if now.since(since) >= BETTER_REPLICA_TIMEOUT {
        return None;
    }
    live_better_replica(nodes, primary, candidate, since)
}

fn live_better_replica(
    nodes: &Nodes,
    primary: NodeId,
    (candidate, offset): (NodeId, Offset),
    since: Millis,
) -> Option<NodeId> {
    let better = |node: &&Node| {
        let is_live = match node.id == nodes.my_id() {
            true => node.failover.is_candidate,
            false => node.heartbeat.data_received.is_some_and(|heard| heard >= since),
        };
        node.id != candidate
            && node.reported.offset > offset
            && node.is_healthy()
            && node.may_stand()
            && is_live
    };
    nodes.replicas_of(primary).find(better).map(|node| node.id)
}
