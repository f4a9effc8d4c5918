//! The nodes whose majority decides failures, elections and whether a primary may serve.

use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::register::Content;
use tessera_slot::NodeId;

/// A node is out of reach when a ping has waited for this many milliseconds.
const UNANSWERED: u64 = 1000;

/// The rule that says who votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum VoterRule {
    /// Redis' rule: the primaries that serve slots.
    #[default]
    Primaries,
    /// A decision needs a majority under both rules.
    Switching,
    /// The nodes that the cluster has named.
    Named,
}

impl VoterRule {
    pub(crate) fn word(self) -> &'static str {
        match self {
            VoterRule::Primaries => "primaries",
            VoterRule::Switching => "switching",
            VoterRule::Named => "named",
        }
    }
}

impl Content for VoterRule {
    fn to_text(&self) -> String {
        self.word().to_owned()
    }

    fn parse(text: &str) -> Option<VoterRule> {
        let all = [VoterRule::Primaries, VoterRule::Switching, VoterRule::Named];
        all.into_iter().find(|rule| rule.word() == text)
    }
}

/// The rule and the voters, by the newest record that a node has, committed or not.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Electorate {
    /// The rule.
    pub rule: VoterRule,
    /// The named voters. There are none under Redis' rule.
    pub voters: Vec<NodeId>,
    /// The voters that take over. A decision needs a majority of these too.
    pub joining: Vec<NodeId>,
}

impl Electorate {
    /// The named voters, if they alone decide.
    pub(crate) fn named(&self) -> Option<&[NodeId]> {
        (self.rule == VoterRule::Named).then_some(&self.voters)
    }

    pub(crate) fn includes(&self, node: &Node) -> bool {
        self.names(node.id) || self.rule != VoterRule::Named && node.serves_slots()
    }

    pub(crate) fn names(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.joining.contains(&node)
    }
}

impl Nodes {
    /// Whether the primaries alone decide, as Redis and Valkey assume.
    pub(crate) fn follows_redis_rule(&self) -> bool {
        self.electorate().rule == VoterRule::Primaries
    }

    pub(crate) fn votes(&self, node: &Node) -> bool {
        self.electorate().includes(node)
    }

    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|node| self.votes(node))
    }

    pub(crate) fn has_own_vote(&self) -> bool {
        self.votes(self.me())
    }

    /// The fewest votes that can be a quorum. Under Redis' rule any so many are one.
    pub(crate) fn least_votes(&self) -> usize {
        match self.electorate().named() {
            Some(voters) => voters.len() / 2 + 1,
            None => self.majority_of_primaries(),
        }
    }

    /// Whether the nodes that agree are a majority under the present rule.
    pub(crate) fn is_quorum(&self, agrees: impl Fn(&Node) -> bool) -> bool {
        let Electorate { rule, voters, joining } = self.electorate();
        let has_majority = |ids: &[NodeId]| {
            let agreeing = ids.iter().filter(|id| self.get(**id).is_some_and(&agrees));
            ids.is_empty() || agreeing.count() > ids.len() / 2
        };
        has_majority(voters)
            && has_majority(joining)
            && (*rule == VoterRule::Named || self.is_majority_of_primaries(&agrees))
    }

    pub(crate) fn is_majority_of_primaries(&self, agrees: impl Fn(&Node) -> bool) -> bool {
        let agreeing = self.iter().filter(|node| node.serves_slots() && agrees(node));
        agreeing.count() >= self.majority_of_primaries()
    }

    /// Whether a node replies to pings, even if it is still flagged as failed.
    pub(crate) fn reaches(&self, id: NodeId, context: &Context) -> bool {
        let Some(node) = self.get(id) else { return false };
        let is_late =
            node.heartbeat.ping_sent.is_some_and(|at| context.now().since(at) > UNANSWERED);
        let has_link = node.links.outbound.is_some() && node.links.refusals.is_none();
        id == self.my_id() || node.links.reached && has_link && !is_late
    }

    pub(crate) fn reaches_most_of(&self, ids: &[NodeId], context: &Context) -> bool {
        ids.iter().filter(|id| self.reaches(**id, context)).count() > ids.len() / 2
    }
}
