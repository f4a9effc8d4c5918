//! Named voters: which rule is in force, and who votes under it.
//!
//! The voters are the witnesses of a register of the whole cluster, whose content is the rule.
//! Every node follows the newest record that it has (`electorate.rs`). Both the voters and the rule
//! change through a record that needs the old and the new majority:
//!
//! - Redis' rule follows when a quorum of the voters has stored that record.
//! - Named voters follow when every member has stored it without objecting. From then on no member
//!   admits a node that knows only Redis' rule.
//!
//! docs/internals/protocols.md gives the reasons. Not here: the pings (`core/voters.rs`).

mod announcement;
mod choice;
mod electorate;
mod survival;

use crate::context::{Context, Step};
use crate::node::{Node, Support};
use crate::nodes::Nodes;
use crate::register::{Ballot, ClusterRegister, Record};
use crate::rng::Rng;
use crate::{Unreadable, WantedVoters};
pub(crate) use announcement::Announcement;
pub(crate) use choice::choose;
pub use electorate::{Electorate, VoterRule};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use tessera_slot::{Millis, NodeId, SLOT_COUNT};

/// Members that delay a change are pinged this often, in milliseconds.
const POLL_EVERY: u64 = 90;

/// The register of the voters, and this node's work on it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Voters {
    pub(crate) register: ClusterRegister<VoterRule>,
    /// When an operator sent TAKEOVER, as long as no majority has replied since.
    pub(crate) takeover_at: Option<Millis>,
    poll_at: Millis,
    /// The name of the register, once autopilot has run. No other register can replace it then.
    pub(crate) cluster_id: Option<NodeId>,
    /// When autopilot asked for a majority's confirmation of this node's ballot, until it comes.
    asked_at: Option<Millis>,
    /// The last ballot that was confirmed, and when.
    confirmed: Option<(Ballot, Millis)>,
}

impl Voters {
    /// Reads the variable of nodes.conf; `None` if it is malformed.
    pub(crate) fn read_register(&mut self, text: &str) -> Option<()> {
        self.register = ClusterRegister::parse(text)?;
        Some(())
    }

    /// The variables for nodes.conf, each after a blank.
    pub(crate) fn to_vars(&self) -> String {
        let id = self.cluster_id.map(|id| format!(" clusterId {id}")).unwrap_or_default();
        match self.register.text() {
            "" => id,
            text => format!(" voters {text}{id}"),
        }
    }

    /// This node belongs to a cluster for good. It drops the register of a competing founder.
    pub(crate) fn join_cluster(&mut self, id: NodeId) {
        self.cluster_id = Some(id);
        if self.register.record().is_some() && self.register.name() != id {
            self.register.clear();
        }
    }

    /// Takes the next step toward the first record of a cluster without slots, which needs no
    /// switch from Redis' rule. Returns the nodes to ping.
    pub(crate) fn found_named(
        &mut self,
        founders: &[NodeId],
        nodes: &Nodes,
        context: &mut Context,
    ) -> BTreeSet<NodeId> {
        if !self.register.is_in_use(context.now())
            && self.register.prepare_founding(nodes.my_id(), founders)
        {
            let voters = choose(nodes, context, &[nodes.my_id()], fitness);
            self.register.found(context.rng().node_id(), VoterRule::Named, voters);
        }
        self.register.nodes_to_ask(founders, context.now())
    }

    /// Whether this node is the first of the voters in reach.
    pub(crate) fn is_maintained_here(&self, nodes: &Nodes, context: &Context) -> bool {
        let is_fit = |id| nodes.get(id).is_some_and(|node| fitness(node) == Support::Yes);
        self.register.is_maintained_here(nodes, context, is_fit)
    }

    /// The term of this node's ballot, if a majority has confirmed it `within` so many
    /// milliseconds. Otherwise the majority is asked.
    pub(crate) fn confirmed_term(&mut self, within: u64, context: &mut Context) -> Option<u64> {
        if let Some((ballot, at)) = self.confirmed
            && ballot == self.register.promised()
            && context.now().since(at) <= within
        {
            return Some(ballot.term);
        }
        self.asked_at = Some(context.now());
        context.want(Step::Voters);
        None
    }

    pub(crate) fn electorate(&self) -> Electorate {
        match self.register.record() {
            Some(record) if record.content != VoterRule::Primaries => Electorate {
                rule: record.content,
                voters: record.witnesses.clone(),
                joining: record.joining.clone(),
            },
            _ => Electorate::default(),
        }
    }

    /// Merges the register that a node has sent.
    pub(crate) fn take(&mut self, sender: NodeId, text: &str, context: &mut Context) {
        if text == self.register.text() {
            if self.register.confirm(sender) {
                context.want(Step::Voters);
            }
            return;
        }
        // A late packet has replaced the announcement that came with a confirmation.
        self.register.doubt(sender);
        let Some(theirs) = ClusterRegister::parse(text) else {
            context.log_unreadable("voters", sender, Unreadable::Malformed);
            return;
        };
        if theirs.record().is_some() && self.cluster_id.is_some_and(|id| id != theirs.name()) {
            return;
        }
        if self.register.is_foreign_to(&theirs) {
            // Two clusters have met. The one with more voters keeps them.
            let rank = |it: &ClusterRegister<VoterRule>| {
                (it.record().map(|record| record.witnesses.len()), Reverse(it.name()))
            };
            if rank(&self.register) > rank(&theirs) {
                return;
            }
            self.register.clear();
        }
        if self.register.merge(sender, &theirs, context) {
            context.want(Step::Voters);
        }
    }

    /// Takes the steps that are due, and returns the nodes to ping.
    pub(crate) fn proceed(&mut self, nodes: &Nodes, context: &mut Context) -> BTreeSet<NodeId> {
        let is_in_charge = match self.register.record() {
            Some(_) => self.register.is_busy() || self.is_maintained_here(nodes, context),
            None => is_named_wanted(nodes) && is_founder(nodes, context, |_| true),
        };
        if !is_in_charge
            || self.register.is_in_use(context.now()) && !self.register.has_used_ballot()
        {
            return BTreeSet::new();
        }
        let members: Vec<NodeId> = nodes.members().map(|node| node.id).collect();
        if self.register.record().is_none()
            && may_switch_to_named(nodes, context)
            && self.register.prepare_founding(nodes.my_id(), &members)
        {
            let voters = choose(nodes, context, &[nodes.my_id()], fitness);
            let name = self.cluster_id.unwrap_or_else(|| context.rng().node_id());
            self.register.found(name, VoterRule::Switching, voters);
        }
        self.write_changes(nodes, context);
        let needs_all = self.register.record().is_none_or(|it| it.content == VoterRule::Switching);
        let others = if needs_all { &members[..] } else { &[] };
        let mut asked = self.register.nodes_to_ask(others, context.now());
        asked.extend(self.members_to_poll(nodes, context));
        asked
    }

    fn write_changes(&mut self, nodes: &Nodes, context: &mut Context) {
        if !self.register.is_busy() && !self.has_work(nodes, context) {
            return;
        }
        while let Some(record) = self.register.lead(nodes.my_id(), 0) {
            let next = self.successor(&record, nodes, context);
            if next != record {
                self.register.write(next);
                continue;
            }
            if record.content != VoterRule::Switching {
                self.register.finish();
                self.asked_at = None;
                self.confirmed = Some((record.ballot, context.now()));
                context.want(Step::Announce);
            }
            return;
        }
    }

    fn has_work(&self, nodes: &Nodes, context: &Context) -> bool {
        let Some(record) = self.register.record() else { return false };
        if self.asked_at == Some(context.now()) && !self.register.is_in_use(context.now()) {
            return true;
        }
        let is_unfinished = record.content == VoterRule::Switching || !record.joining.is_empty();
        match is_unfinished {
            true => !self.register.is_in_use(context.now()),
            false => self.successor(record, nodes, context) != *record,
        }
    }

    /// The record that should follow a committed one. It changes the voters or the rule, not both.
    fn successor(
        &self,
        record: &Record<VoterRule>,
        nodes: &Nodes,
        context: &Context,
    ) -> Record<VoterRule> {
        let mut next = record.clone();
        next.approach(next_voters(nodes, context, &record.witnesses));
        if next != *record {
            return next;
        }
        let is_unanimous = || {
            may_switch_to_named(nodes, context)
                && nodes.members().all(|node| self.register.is_confirmed_by(node.id))
        };
        let can_succeed =
            || is_named_wanted(nodes) && nodes.members().all(|node| is_ready(node, nodes, context));
        next.content = match record.content {
            VoterRule::Primaries if may_switch_to_named(nodes, context) => VoterRule::Switching,
            VoterRule::Switching if is_unanimous() => VoterRule::Named,
            VoterRule::Switching if !can_succeed() => VoterRule::Primaries,
            VoterRule::Named if is_redis_rule_wanted(nodes) => VoterRule::Switching,
            rule => rule,
        };
        next
    }

    /// The members whose next announcement may allow a change, while a node has just joined.
    fn members_to_poll(&mut self, nodes: &Nodes, context: &Context) -> Vec<NodeId> {
        if context.now() < self.poll_at || !is_named_wanted(nodes) {
            return Vec::new();
        }
        let has_newcomer = nodes.members().any(|node| is_new(node, context));
        let pause = if has_newcomer { POLL_EVERY } else { 10 * POLL_EVERY };
        self.poll_at = context.now().plus(pause + 10 * nodes.pace());
        let is_due = |node: &&Node| node.heartbeat.ping_sent.is_none() && !shares_view(node, nodes);
        nodes.members().filter(is_due).map(|node| node.id).collect()
    }

    /// Whether this node sees no change of the rule or the voters that is still due.
    pub(crate) fn is_settled(&self, nodes: &Nodes, context: &Context) -> bool {
        let Electorate { rule, voters, joining } = nodes.electorate();
        let will_be_fit = |node: &Node| match fitness(node) {
            Support::No if is_new(node, context) => node.dialect.named_voters,
            known => known,
        };
        match rule {
            VoterRule::Primaries => !is_named_wanted(nodes),
            VoterRule::Switching => false,
            VoterRule::Named => {
                joining.is_empty()
                    && !self.register.is_busy()
                    && !is_redis_rule_wanted(nodes)
                    && choose(nodes, context, voters, will_be_fit) == *voters
            }
        }
    }
}

/// Whether a node can be a voter. One that was reset still replies, but announces nothing.
fn fitness(node: &Node) -> Support {
    match node.announced.voting {
        Some(_) => Support::Yes,
        None if node.links.reached => Support::No,
        None => Support::Unknown,
    }
}

/// The rule that a node needs, if that is known.
fn wish_of(node: &Node) -> Option<WantedVoters> {
    match node.lacks_named_voters() {
        true => Some(WantedVoters::Primaries),
        false => node.announced.voting.as_ref().map(|it| it.wants),
    }
}

/// Whether a node is known to accept named voters.
pub(crate) fn accepts_named(node: &Node) -> bool {
    wish_of(node).is_some_and(|wish| wish != WantedVoters::Primaries)
}

fn anyone_wants(nodes: &Nodes, wanted: WantedVoters) -> bool {
    nodes.members().any(|node| wish_of(node) == Some(wanted))
}

fn is_named_wanted(nodes: &Nodes) -> bool {
    anyone_wants(nodes, WantedVoters::Named) && !anyone_wants(nodes, WantedVoters::Primaries)
}

/// Unlike the opposite of [`is_named_wanted`], this waits for the members that are yet to be heard.
fn is_redis_rule_wanted(nodes: &Nodes) -> bool {
    let is_known = |node: &Node| fitness(node) != Support::Unknown || node.has_failed();
    anyone_wants(nodes, WantedVoters::Primaries)
        || !anyone_wants(nodes, WantedVoters::Named) && nodes.members().all(is_known)
}

fn is_ready(node: &Node, nodes: &Nodes, context: &Context) -> bool {
    accepts_named(node) && nodes.reaches(node.id, context)
}

/// Whether a node has heard from the same members as this one.
fn shares_view(node: &Node, nodes: &Nodes) -> bool {
    let members = |node: &Node| node.announced.voting.as_ref().map(|it| it.members);
    members(node) == members(nodes.me())
}

fn may_switch_to_named(nodes: &Nodes, context: &Context) -> bool {
    is_named_wanted(nodes)
        && nodes.members().all(|node| is_ready(node, nodes, context) && shares_view(node, nodes))
}

fn is_new(node: &Node, context: &Context) -> bool {
    context.now().since(node.handshake.created) < context.config().node_timeout
}

/// The best voters, unless some member may not know one of them yet and would miss its majority.
fn next_voters(nodes: &Nodes, context: &Context, present: &[NodeId]) -> Vec<NodeId> {
    let best = choose(nodes, context, present, fitness);
    let mut added = best.iter().filter(|id| !present.contains(id)).filter_map(|id| nodes.get(*id));
    let lags = |node: &Node| {
        accepts_named(node) && nodes.reaches(node.id, context) && !shares_view(node, nodes)
    };
    let must_wait = added.any(|node| is_new(node, context)) && nodes.members().any(lags);
    if must_wait { present.to_vec() } else { best }
}

/// Whether this node is to write a register's first record: it is the first fit primary of a
/// cluster that has been formed.
pub(crate) fn is_founder(nodes: &Nodes, context: &Context, is_fit: impl Fn(&Node) -> bool) -> bool {
    let primaries = || nodes.iter().filter(|node| node.serves_slots());
    let is_covered = primaries().map(|node| node.slots.len()).sum::<usize>() == SLOT_COUNT;
    let is_stable = || nodes.len() > 1 && !nodes.iter().any(|node| is_new(node, context));
    let is_formed = is_covered || !context.config().require_full_coverage && is_stable();
    let first = primaries().filter(|node| is_fit(node)).map(|node| node.id).min();
    is_formed && first == Some(nodes.my_id())
}

/// The rule that this node's configuration asks for.
fn configured(nodes: &Nodes, context: &Context) -> WantedVoters {
    let is_explicit = context.config().is_durable && !context.config().is_automatic;
    let is_durable = is_explicit || nodes.me().failover.needs_voters;
    let has_autopilot = context.config().autopilot.is_some() || nodes.me().failover.has_cluster_id;
    match context.config().voters {
        WantedVoters::Auto if is_durable || has_autopilot => WantedVoters::Named,
        wanted => wanted,
    }
}

/// This node's announcement. It needs Redis' rule for any node that lacks named voters, even for
/// one in a handshake.
pub(crate) fn own_announcement(nodes: &Nodes, context: &Context) -> Announcement {
    let wants = match nodes.iter().any(Node::lacks_named_voters) {
        true => WantedVoters::Primaries,
        false => configured(nodes, context),
    };
    let mut members = 0;
    if wants == WantedVoters::Named || anyone_wants(nodes, WantedVoters::Named) {
        for node in nodes.members() {
            let is_heard = node.id == nodes.my_id() || node.links.reached || node.has_failed();
            let word = node.id.0.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
            members ^= Rng::new(word ^ u64::from(is_heard)).next();
        }
    }
    Announcement::new(wants, members, &context.config().host_id)
}

/// The members that prevent the named voters which this node or another one wants.
pub(crate) fn obstacles(nodes: &Nodes, context: &Context) -> Vec<NodeId> {
    let is_wanted = configured(nodes, context) == WantedVoters::Named || is_named_wanted(nodes);
    if !is_wanted || nodes.electorate().rule == VoterRule::Named {
        return Vec::new();
    }
    let is_mixed = nodes.members().any(Node::lacks_named_voters);
    let prevents = |node: &&Node| match is_mixed {
        true => node.lacks_named_voters(),
        false => !is_ready(node, nodes, context),
    };
    nodes.members().filter(prevents).map(|node| node.id).collect()
}
