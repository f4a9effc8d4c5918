//! How a voter votes: once in an epoch, for the replica of a failed primary, if its claim is not
//! stale. The vote is sent by the caller.

#[cfg(test)]
mod tests;

use crate::bus::{Header, MessageFlags};
use crate::context::Context;
use crate::election::{better_replica, fast_path};
use crate::epochs::Epochs;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::slot_sets::{common, minus, parse_range, union};
use crate::{LogLevel, LogTopic};
use std::cmp::Reverse;
use tessera_slot::{Epoch, Millis, NodeId, SlotSet};

/// No vote for another replica of the same primary for this many node timeouts, unless the primary
/// has won an election since.
const VOTE_PAUSE: u64 = 2;
/// How long a new primary waits at most for its predecessor to follow it before it votes, in
/// milliseconds.
const FAILOVER_GRACE: u64 = 1000;

/// A request for a vote that waits, because a replica with more data may ask too.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Deferred {
    pub(crate) candidate: NodeId,
    pub(crate) header: Header,
}

/// A vote by which a candidate may win these slots.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Cast {
    candidate: NodeId,
    epoch: Epoch,
    slots: SlotSet,
    /// By then the winner has announced its victory to all nodes.
    until: Millis,
}

impl Cast {
    /// Whether the candidate may still win by it.
    fn is_open(&self, nodes: &Nodes, now: Millis) -> bool {
        now < self.until && self.epoch > nodes.epoch_of(self.candidate)
    }
}

/// The state that a voter keeps between two requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Voting {
    /// Requests that wait for a better replica's.
    deferred: Vec<Deferred>,
    /// The primary that this node has replaced, and when.
    predecessor: Option<(NodeId, Millis)>,
    /// The latest vote for each candidate.
    cast: Vec<Cast>,
}

impl Voting {
    /// This node has replaced a primary.
    pub(crate) fn succeed(&mut self, predecessor: NodeId, now: Millis) {
        self.predecessor = Some((predecessor, now));
    }

    /// Whether this replica has lately voted for a sibling that is still alive. If it stood too,
    /// each could end up with the other's vote and without its own.
    pub(crate) fn backs_sibling(&self, nodes: &Nodes, context: &Context) -> bool {
        let Some(primary) = nodes.me().primary().and_then(|id| nodes.get(id)) else { return false };
        let is_sibling = |node: &Node| node.is_replica_of(primary.id) && node.is_healthy();
        pause_left(primary, context).is_some()
            && self.cast.iter().any(|vote| nodes.get(vote.candidate).is_some_and(is_sibling))
    }

    /// The candidates that may still take slots of this claim by this node's vote.
    pub(crate) fn contenders(
        &self,
        nodes: &Nodes,
        claim: &Header,
        now: Millis,
    ) -> impl Iterator<Item = NodeId> {
        let may_win = move |vote: &&Cast| {
            vote.is_open(nodes, now)
                && vote.epoch >= claim.config_epoch
                && !common(&vote.slots, &claim.slots).is_empty()
        };
        self.cast.iter().filter(may_win).map(|vote| vote.candidate)
    }

    /// The open votes for nodes.conf, each as `candidate:epoch:7:9-12`, with commas between them.
    /// A voter that forgot them at a restart could accept a claim against its own vote.
    pub(crate) fn to_text(&self, nodes: &Nodes, now: Millis) -> String {
        let of_one = |vote: &Cast| {
            let head = format!("{}:{}", vote.candidate, vote.epoch);
            vote.slots.ranges().fold(head, |text, range| format!("{text}:{range}"))
        };
        let open = self.cast.iter().filter(|vote| vote.is_open(nodes, now));
        open.map(of_one).collect::<Vec<_>>().join(",")
    }

    /// Reads [`Voting::to_text`]; `None` if it is malformed. The votes count as cast `now`.
    pub(crate) fn parse(text: &str, now: Millis, node_timeout: u64) -> Option<Voting> {
        let until = now.plus(node_timeout.saturating_mul(VOTE_PAUSE));
        let vote = |text: &str| {
            let mut fields = text.split(':');
            let candidate = fields.next()?.parse().ok()?;
            let epoch = Epoch(fields.next()?.parse().ok()?);
            let add = |all, range| Some(union(&all, &parse_range(range)?));
            Some(Cast { candidate, epoch, slots: fields.try_fold(SlotSet::EMPTY, add)?, until })
        };
        let cast = text.split(',').map(vote).collect::<Option<_>>()?;
        Some(Voting { cast, ..Voting::default() })
    }

    /// The requests that wait, those with the most data first. From here on none waits.
    pub(crate) fn take_deferred(&mut self) -> Vec<Deferred> {
        let mut requests = std::mem::take(&mut self.deferred);
        requests.sort_by_key(|request| Reverse(request.header.offset));
        requests
    }
}

/// The reply to a request for a vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum Verdict {
    /// The vote is given: it leaves once it is on disk.
    Granted,
    /// It is too early to say.
    Deferred,
    /// There is no vote, and no word of it.
    Denied,
}

/// Changes this node's vote: the epoch of the last one, and when it was about which primary.
pub(crate) struct Voter<'a> {
    pub(crate) voting: &'a mut Voting,
    pub(crate) epochs: &'a mut Epochs,
    pub(crate) nodes: &'a mut Nodes,
    pub(crate) context: &'a mut Context,
    /// Slots that their owner, by our table, no longer claims.
    pub(crate) disowned: &'a SlotSet,
    /// Since when this node itself wants to be replaced.
    pub(crate) gives_way_since: Option<Millis>,
}

impl Voter<'_> {
    /// A replica asks for this node's vote.
    pub(crate) fn take_request(&mut self, candidate: NodeId, header: &Header) -> Verdict {
        if !self.nodes.has_own_vote() {
            return Verdict::Denied;
        }
        let primary = match self.check_candidate(candidate, header) {
            Ok(primary) => primary,
            Err(reason) => {
                let name = self.nodes.name_of(candidate);
                let text = format!("Failover auth denied to {name}: {reason}");
                self.context.log_limited(LogTopic::Vote, LogLevel::Warning, text);
                return Verdict::Denied;
            }
        };
        if let Some(why) = self.why_too_early(primary, candidate, header) {
            self.defer(candidate, header, &why);
            return Verdict::Deferred;
        }
        self.epochs.vote();
        // A vote for this node itself needs no pause: it withdraws when it votes for a sibling.
        if candidate != self.nodes.my_id() {
            self.begin_pause(primary, candidate);
            self.note_vote(candidate, header);
        }
        self.context.changed_durably();
        let (name, epoch) = (self.nodes.name_of(candidate), self.epochs.current());
        let text = format!("Failover auth granted to {name} for epoch {epoch}");
        self.context.log(LogLevel::Notice, text);
        Verdict::Granted
    }

    /// Defers the request of a replica that may not take the fast path. True if so.
    pub(crate) fn defer_if_stale(&mut self, candidate: NodeId, header: &Header) -> bool {
        if !self.nodes.has_own_vote()
            || self.check_candidate(candidate, header).is_err()
            || !fast_path::voter_must_wait(self.nodes, header, self.context)
        {
            return false;
        }
        // The request must lapse if the primary returns.
        let mut header = header.clone();
        header.message_flags.set(MessageFlags::FORCE_ACK, false);
        self.defer(candidate, &header, "it lacks writes of its primary, which may be restarting");
        true
    }

    /// Begins the pause for the primary's other replicas. A repeated vote does not extend it: two
    /// candidates that go on asking would keep half of the voters each, for ever.
    fn begin_pause(&mut self, primary: NodeId, candidate: NodeId) {
        let now = self.context.now();
        let is_repeated = self.last_vote_for(candidate).is_some_and(|vote| now < vote.until);
        let Some(node) = self.nodes.get_mut(primary) else { return };
        if !is_repeated || node.failover.voted.is_none_or(|(_, epoch)| epoch < node.config_epoch) {
            node.failover.voted = Some((now, node.config_epoch));
        }
    }

    /// The last vote in a candidate's shard, if it was for this candidate.
    fn last_vote_for(&self, candidate: NodeId) -> Option<&Cast> {
        let is_of_shard = |vote: &&Cast| self.nodes.same_shard(vote.candidate, candidate);
        self.voting.cast.iter().rfind(is_of_shard).filter(|vote| vote.candidate == candidate)
    }

    fn note_vote(&mut self, candidate: NodeId, header: &Header) {
        let (now, epoch) = (self.context.now(), self.epochs.current());
        let until = now.plus(self.context.config().node_timeout.saturating_mul(VOTE_PAUSE));
        self.voting.cast.retain(|vote| vote.candidate != candidate && now < vote.until);
        self.voting.cast.push(Cast { candidate, epoch, slots: header.slots.clone(), until });
    }

    /// Whether a vote can still be given in the epoch of a request that has waited.
    pub(crate) fn is_open(&self, header: &Header) -> bool {
        let current = self.epochs.current();
        header.current_epoch >= current && self.epochs.last_vote() < current
    }

    /// Whether the primary that this node has replaced, which lives, has not shown yet that it
    /// knows: it may have voted in the same epoch, and then the shard would have two votes.
    fn predecessor_may_vote(&self) -> bool {
        let Some((predecessor, at)) = self.voting.predecessor else { return false };
        let node = self.nodes.get(predecessor).filter(|node| node.is_healthy());
        node.is_some_and(Node::is_primary) && self.context.now().since(at) < FAILOVER_GRACE
    }

    /// Keeps a request for a while.
    fn defer(&mut self, candidate: NodeId, header: &Header, why: &str) {
        let deferred = &mut self.voting.deferred;
        deferred.retain(|request| request.candidate != candidate);
        deferred.push(Deferred { candidate, header: header.clone() });
        let Some(node) = self.nodes.get_mut(candidate) else { return };
        if node.failover.deferred_in.replace(header.current_epoch) != Some(header.current_epoch) {
            let name = self.nodes.name_of(candidate);
            self.context.log(LogLevel::Notice, format!("Failover auth of {name} deferred: {why}"));
        }
    }

    /// A better replica is alive: the vote is for that one as soon as it asks. An operator who
    /// insists on this one has it.
    fn why_too_early(&self, primary: NodeId, candidate: NodeId, header: &Header) -> Option<String> {
        if self.nodes.electorate().named().is_none() && self.predecessor_may_vote() {
            return Some("my predecessor may not know yet that I have its vote".to_owned());
        }
        if header.message_flags.contains(MessageFlags::FORCE_ACK) {
            return None;
        }
        let gives_way = self.gives_way_since.filter(|_| primary == self.nodes.my_id());
        let since = self.nodes.get(primary)?.failed_since().or(gives_way)?;
        let (candidate, now) = ((candidate, header.offset), self.context.now());
        let better = better_replica(self.nodes, primary, candidate, since, now)?;
        Some(format!("{} has more data", self.nodes.name_of(better)))
    }

    /// The primary that the candidate may replace, or why it may not.
    fn check_candidate(&self, candidate: NodeId, header: &Header) -> Result<NodeId, String> {
        let current = self.epochs.current();
        let asked = header.current_epoch;
        if asked < current {
            return Err(format!("reqEpoch ({asked}) < curEpoch({current})"));
        }
        if self.epochs.has_voted() {
            return Err(format!("already voted for epoch {current}"));
        }
        let Some(node) = self.nodes.get(candidate) else { return Err("it is unknown".to_owned()) };
        if node.is_primary() {
            return Err("it is a primary node".to_owned());
        }
        if node.lacks_named_voters() && !self.nodes.follows_redis_rule() {
            return Err("it counts the votes of primaries, which do not decide yet".to_owned());
        }
        let primary = node.primary().and_then(|id| self.nodes.get(id));
        let Some(primary) = primary else { return Err("I don't know its primary".to_owned()) };
        let gives_way = primary.id == self.nodes.my_id() && self.gives_way_since.is_some();
        if !primary.has_failed()
            && !gives_way
            && !header.message_flags.contains(MessageFlags::FORCE_ACK)
        {
            return Err("its primary is up".to_owned());
        }

        // A candidate that asks again has not won. Voters that took turns would never elect it.
        let asks_again = self.last_vote_for(candidate).is_some();
        if !asks_again && let Some(left) = pause_left(primary, self.context) {
            return Err(format!("can't vote about this primary before {left} milliseconds"));
        }
        let mut contenders = self.voting.contenders(self.nodes, header, self.context.now());
        if contenders.any(|other| !self.nodes.same_shard(other, candidate)) {
            return Err("a replica of another shard has my vote for its slots".to_owned());
        }
        let stale = |owner: &&Node| {
            owner.config_epoch > header.config_epoch
                && !minus(&common(owner.slots.set(), &header.slots), self.disowned).is_empty()
        };
        if let Some(owner) = self.nodes.iter().find(stale) {
            let (epoch, claimed) = (owner.config_epoch, header.config_epoch);
            return Err(format!("slot epoch ({epoch}) > reqEpoch ({claimed})"));
        }
        Ok(primary.id)
    }
}

/// The milliseconds until another replica of this primary can get a vote, if there are any.
fn pause_left(primary: &Node, context: &Context) -> Option<u64> {
    // The pause gives the winner time to tell everybody. A primary whose epoch has grown since
    // has been replaced and was elected again, so the vote before is over.
    let (at, _) = primary.failover.voted.filter(|(_, epoch)| primary.config_epoch <= *epoch)?;
    let pause = context.config().node_timeout.saturating_mul(VOTE_PAUSE);
    pause.checked_sub(context.now().since(at)).filter(|left| *left > 0)
}
