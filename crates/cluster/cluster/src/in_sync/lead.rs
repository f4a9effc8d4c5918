//! This node's own ballots and records: when it stands, and what it writes as a primary.

use super::loads::Load;
use super::register::{Record, Shard};
use super::{CommitMark, Exit, InSync, Loads, Stance, witnesses};
use crate::LogLevel;
use crate::context::{Context, Step};
use crate::node::Node;
use crate::nodes::Nodes;
use crate::register::{Ballot, is_majority};

use crate::ownership::table::SlotTable;
use tessera_slot::{DataCopy, InSyncSet, NodeId, Offset, SyncRole};

/// Witnesses that have not replied are asked again this often, in milliseconds.
const ASK_EVERY: u64 = 200;
/// How long a primary leaves the shard to a node with a higher ballot, in milliseconds. That node
/// wins the usual election meanwhile, unless it has failed or given up.
const GRACE: u64 = 1500;
/// A shard is salvaged only after its register has stalled this long, in milliseconds. Two
/// nodes that both seem to have the best copy would otherwise outbid each other without end.
const SALVAGE_AFTER: u64 = 300;
/// An override skips so many terms. It must beat ballots that this node has not heard of.
pub(super) const OVERRIDE_STEP: u64 = 1000;

/// The work that is left for the caller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub(crate) struct Next {
    /// These nodes are to be pinged.
    pub(crate) ask: Vec<NodeId>,
    /// A record was committed. The voters and this shard's nodes are to hear it.
    pub(crate) announces: bool,
    /// The slot entries of that record.
    pub(crate) committed: SlotTable,
    /// This primary leads its shard, and is to outbid the node that has claimed its slots.
    pub(crate) outbids: bool,
    /// This primary was deposed long ago, and is to follow its successor.
    pub(crate) follows: Option<NodeId>,
    /// This node has made its incomplete copy the shard's.
    pub(crate) has_salvaged: bool,
}

/// Changes this node's ballot, and the record of its shard.
pub(crate) struct Lead<'a> {
    pub(crate) in_sync: &'a mut InSync,
    pub(crate) nodes: &'a Nodes,
    pub(crate) context: &'a mut Context,
    /// This primary lets a replica go first: in a manual failover, or since that has more data.
    pub(crate) defers: bool,
    /// The shard has no keys that must survive, so any of its nodes may lead it.
    pub(crate) is_empty: bool,
}

impl Lead<'_> {
    /// Takes the steps that are due. `is_challenged`: a node of this shard has claimed its slots.
    pub(crate) fn proceed(&mut self, is_challenged: bool) -> Next {
        let mut next = Next::default();
        self.note_role();
        self.in_sync.choose_mode(self.nodes, self.context);
        self.in_sync.publish_deposition(self.context);
        if self.in_sync.copy.incarnation().is_none() {
            return next;
        }
        if self.nodes.me().is_primary() {
            self.stand_as_primary(&mut next);
        } else {
            self.give_up_under_foreign_primary();
        }
        let needs_no_copy = self.is_empty && self.nodes.me().is_primary();
        let salvages = !needs_no_copy && self.in_sync.has_best_remnant(self.nodes, self.context);
        if salvages {
            self.stand_to_salvage();
        }
        self.count_promises(needs_no_copy || salvages);
        next.has_salvaged = salvages && self.write_salvage();
        if self.nodes.me().is_primary() {
            self.begin_to_lead();
            self.in_sync.begin_exit();
            // A primary that is its own only witness takes several steps at once.
            while self.count_confirmations(&mut next) | self.write_change(is_challenged, &next) {}
        }
        next.ask = self.witnesses_to_ask(salvages);
        next
    }

    /// Ends what belongs to another shard, or to another role.
    fn note_role(&mut self) {
        let (me, in_sync) = (self.nodes.me(), &mut *self.in_sync);
        if me.shard != in_sync.shard {
            (in_sync.shard, in_sync.stance) = (me.shard, Stance::None);
            in_sync.agreed.clear();
            in_sync.hands_over = false;
            in_sync.proposed_in = None;
            in_sync.restart = None;
            in_sync.loads = Loads::default();
            in_sync.is_newcomer = true;
            in_sync.lineage.followed = None;
            in_sync.end_reign();
            if in_sync.copy.incarnation().is_some() {
                in_sync.copy.renew(self.context);
            }
        }
        in_sync.has_written_ending &= me.is_primary();
        if !me.is_primary() && (in_sync.wanted.is_some() || in_sync.active().is_none()) {
            in_sync.stance = Stance::None;
            in_sync.end_reign();
        }
    }

    fn stand_as_primary(&mut self, next: &mut Next) {
        let (me, now) = (self.nodes.me(), self.context.now());
        let Some(record) = self.in_sync.active() else {
            self.stand_without_members();
            return;
        };
        let is_over = now.since(self.in_sync.changed_at) >= GRACE;
        let other = self.nodes.others().find(|node| node.serves_slots() && node.shard == me.shard);
        if let Some(successor) = other.filter(|node| node.id == record.ballot.node) {
            next.follows = is_over.then_some(successor.id);
        } else if !self.in_sync.is_member(me.id) {
            if !self.is_empty || other.is_some() || !is_over {
                return;
            }
            // The witnesses may know of slots that another node of the shard has acquired.
            if self.nodes.others().all(|node| node.shard != me.shard && !record.has_node(node.id)) {
                self.take_over();
            } else if self.in_sync.stance == Stance::None {
                self.stand();
            }
        } else if self.in_sync.stance == Stance::None
            && !self.defers
            && (is_over || self.in_sync.is_latest_primary(me.id))
        {
            self.stand();
        }
    }

    /// Stands in an asynchronous shard, to turn durable writes on or to commit slot entries.
    fn stand_without_members(&mut self) {
        let in_sync = &*self.in_sync;
        let is_durable = in_sync.wants_durable_writes() || in_sync.committed.is_some();
        let hands_over = in_sync.hands_over || in_sync.slots_of(in_sync.shard).is_some();
        let is_free = in_sync.register().is_none_or(|it| it.promised.node == self.nodes.my_id())
            || self.context.now().since(in_sync.changed_at) >= GRACE;
        match in_sync.stance {
            Stance::None if !self.defers && (is_durable || hands_over && is_free) => self.stand(),
            Stance::Leading { .. } if is_durable && in_sync.wanted.is_none() => self.stand(),
            Stance::Standing { .. } if !is_durable && !hands_over => {
                self.in_sync.stance = Stance::None;
            }
            Stance::Standing { .. } => {
                self.in_sync.stance = Stance::Standing { first: self.first_witnesses() };
            }
            _ => {}
        }
    }

    fn first_witnesses(&self) -> Vec<NodeId> {
        let others = witnesses::for_first_record(self.nodes);
        match self.in_sync.wants_durable_writes() {
            true => others,
            false => witnesses::wanted(self.nodes, self.context, &others),
        }
    }

    /// Asks the witnesses for a higher ballot. This node is a member, or the shard has none.
    pub(crate) fn stand(&mut self) {
        let ballot = self.in_sync.next_ballot(self.nodes.my_id(), 1, self.context);
        self.in_sync.stance = Stance::Standing { first: self.first_witnesses() };
        self.context
            .log(LogLevel::Notice, format!("Standing for term {} of my shard.", ballot.term));
        self.context.want(Step::InSync);
    }

    /// Stands without being a member. A ballot so far ahead disturbs a shard that has a leader, so
    /// the witnesses must first have shown that they know of none.
    fn stand_to_salvage(&mut self) {
        let in_sync = &mut *self.in_sync;
        in_sync.agreed.insert(self.nodes.my_id());
        let is_confirmed = in_sync.active().is_some_and(|it| it.is_quorum(&in_sync.agreed));
        let is_calm = self.context.now().since(in_sync.changed_at) >= SALVAGE_AFTER;
        if in_sync.stance == Stance::None && is_confirmed && is_calm {
            let term = in_sync.next_ballot(self.nodes.my_id(), OVERRIDE_STEP, self.context).term;
            in_sync.stance = Stance::Standing { first: Vec::new() };
            let text = format!("Standing for term {term} of my shard, with its best copy.");
            self.context.log(LogLevel::Notice, text);
        }
    }

    /// Writes a record whose only member is this node, if it has won that ballot. True if it has.
    fn write_salvage(&mut self) -> bool {
        let (in_sync, me) = (&mut *self.in_sync, self.nodes.my_id());
        let Stance::Won { .. } = in_sync.stance else { return false };
        let (Some(register), Some(copy)) = (in_sync.register().cloned(), in_sync.own_copy(me))
        else {
            return false;
        };
        let Some(Record { witnesses, joining, .. }) = register.record else { return false };
        in_sync.report_loss(self.nodes, self.context);
        in_sync.end_reign();
        in_sync.stance = Stance::None;
        self.write_first(register.promised, vec![copy], witnesses, joining);
        self.context.want(Step::InSync);
        true
    }

    /// Makes this node's data the shard's, without asking anybody.
    pub(crate) fn take_over(&mut self) {
        let Some(copy) = self.in_sync.own_copy(self.nodes.my_id()) else { return };
        self.in_sync.end_reign();
        self.in_sync.publish_deposition(self.context);
        self.write_override(vec![copy]);
        self.in_sync.restart = None;
        self.begin_reign(Vec::new());
    }

    fn write_override(&mut self, members: Vec<DataCopy>) {
        let me = self.nodes.my_id();
        let ballot = self.in_sync.next_ballot(me, OVERRIDE_STEP, self.context);
        self.write_first(ballot, members, vec![me], Vec::new());
        self.in_sync.stance = Stance::None;
        self.context.want(Step::InSync);
    }

    /// Writes the first record of a ballot. It inherits the slot entries.
    fn write_first(
        &mut self,
        ballot: Ballot,
        members: Vec<DataCopy>,
        witnesses: Vec<NodeId>,
        joining: Vec<NodeId>,
    ) {
        let slots = self.in_sync.slots_of(self.in_sync.shard).cloned().unwrap_or_default();
        let record =
            Record { ballot, version: 1, content: Shard { members, slots }, witnesses, joining };
        self.in_sync.write(record, self.context);
    }

    /// A primary that does not know durable writes has taken the shard over. The record is void
    /// then, and would keep this replica from following it.
    fn give_up_under_foreign_primary(&mut self) {
        let primary = self.nodes.me().primary().and_then(|id| self.nodes.get(id));
        if let Some(primary) = primary.filter(|node| node.lacks_durable_writes())
            && self.in_sync.active().is_some()
        {
            let name = self.nodes.name_of(primary.id);
            let text = format!(
                "Durable writes end in my shard: its primary {name} does not know them. Writes that \
                 it lacks are lost."
            );
            self.context.log(LogLevel::Warning, text);
            self.write_override(Vec::new());
        }
    }

    fn count_promises(&mut self, needs_no_copy: bool) {
        let in_sync = &mut *self.in_sync;
        let Stance::Standing { first } = &in_sync.stance else { return };
        let has_won = match in_sync.active() {
            Some(_) if !in_sync.is_member(self.nodes.my_id()) && !needs_no_copy => {
                in_sync.stance = Stance::None;
                return;
            }
            Some(record) => record.is_quorum(&in_sync.agreed),
            // The primary that has written the last record may not have turned the mode off yet.
            None => {
                let last = in_sync.register().and_then(|it| it.record.as_ref());
                let may_lead =
                    last.filter(|it| in_sync.committed.is_some() || !it.content.slots.is_empty());
                may_lead.map_or_else(
                    || is_majority(first, &in_sync.agreed),
                    |it| it.is_quorum(&in_sync.agreed),
                )
            }
        };
        if has_won {
            in_sync.stance = Stance::Won { first: first.clone() };
            self.context.want(Step::Election);
        }
    }

    /// Writes the first record of a ballot that this primary has won. The witnesses stay.
    fn begin_to_lead(&mut self) {
        let Stance::Won { first } = self.in_sync.stance.clone() else { return };
        let (me, nodes) = (self.nodes.my_id(), self.nodes);
        let Some(register) = self.in_sync.register() else { return };
        let ballot = register.promised;
        let is_continued = self.in_sync.committed.is_some() || register.slots().is_some();
        let basis =
            register.record.clone().filter(|it| is_continued || !it.content.members.is_empty());
        let (members, witnesses, joining) = match basis {
            Some(Record { content, witnesses, joining, .. }) => {
                (content.members, witnesses, joining)
            }
            None => (Vec::new(), first, Vec::new()),
        };
        let mark = self.in_sync.mark_of(self.in_sync.shard).filter(|_| self.in_sync.is_member(me));
        if self.in_sync.is_out_of_sync(me) {
            self.begin_reign(Vec::new());
        } else if self.in_sync.wanted.is_some() {
            // The reign goes on under the new ballot.
        } else if members.is_empty() && self.in_sync.wants_durable_writes() {
            let is_suspended = self.in_sync.is_suspended();
            let replicas =
                if is_suspended { self.in_sync.first_replicas(nodes) } else { Vec::new() };
            self.begin_reign(replicas);
        } else if !members.is_empty() {
            // A member that has shut down stays for a moment, since the whole cluster may follow.
            let may_stay = |node: &Node| !node.has_failed() || node.status.is_stopping;
            let lives = |copy: &DataCopy| nodes.get(copy.node).is_some_and(may_stay);
            self.begin_reign(members.into_iter().filter(|it| it.node != me && lives(it)).collect());
        }
        let (members, request) = self.wanted_members();
        self.write_first(ballot, members, witnesses, joining);
        if let Some(mark) = mark {
            let mark = CommitMark { ballot, ..mark };
            self.in_sync.take_mark(self.in_sync.shard, mark, me);
        }
        self.in_sync.stance = Stance::Leading { is_committed: false, request };
        self.in_sync.proof = None;
    }

    fn begin_reign(&mut self, replicas: Vec<DataCopy>) {
        self.in_sync.reigns += 1;
        self.in_sync.exit = None;
        let term = self.in_sync.register().map_or(0, |register| register.promised.term);
        self.in_sync.is_newcomer = false;
        let restart = self.in_sync.restart.take().filter(|it| it.offset > Offset(0));
        self.in_sync.leads_after_restart = restart.is_some();
        if let Some(restart) = restart {
            self.in_sync.loads.push(Load { term, run: self.context.run(), offset: restart.offset });
        }
        self.in_sync.wanted = Some(InSyncSet { reign: self.in_sync.reigns, request: 0, replicas });
        self.in_sync.stance = Stance::Leading { is_committed: false, request: 0 };
    }

    /// The members of the next record, and the number of the request for them.
    fn wanted_members(&self) -> (Vec<DataCopy>, u64) {
        let Some(wanted) = &self.in_sync.wanted else { return (Vec::new(), 0) };
        let mut members = Vec::new();
        if self.in_sync.exit != Some(Exit::Proposed) {
            members.extend(self.in_sync.own_copy(self.nodes.my_id()));
            members.extend(&wanted.replicas);
            members.sort_unstable();
        }
        (members, wanted.request)
    }

    /// Notes that the record is committed, if a quorum has it. True if that is new.
    fn count_confirmations(&mut self, next: &mut Next) -> bool {
        let in_sync = &mut *self.in_sync;
        let Stance::Leading { is_committed: false, request } = in_sync.stance else { return false };
        let record = in_sync.register().and_then(|it| it.record.clone());
        let Some(record) = record.filter(|it| it.is_quorum(&in_sync.agreed)) else { return false };
        next.announces = true;
        next.committed = record.content.slots;
        if in_sync.wanted.is_none() {
            in_sync.stance = Stance::Leading { is_committed: true, request };
            return true;
        }
        if record.content.members.is_empty() {
            self.context.log(LogLevel::Notice, "Durable writes are off in my shard.");
            in_sync.stance = Stance::None;
            in_sync.end_reign();
            in_sync.publish_role(SyncRole::Off, self.context);
            return true;
        }
        let mut replicas = record.content.members;
        replicas.retain(|copy| copy.node != self.nodes.my_id());
        if in_sync.committed.as_ref().is_none_or(|set| set.replicas != replicas) {
            let names: Vec<_> = replicas.iter().map(|it| self.nodes.name_of(it.node)).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            let text = format!("In-sync replicas in term {}: {names}", record.ballot.term);
            self.context.log(LogLevel::Notice, text);
        }
        in_sync.committed = Some(InSyncSet { reign: in_sync.reigns, request, replicas });
        in_sync.stance = Stance::Leading { is_committed: true, request };
        next.outbids |= in_sync.proof.take_if(|version| *version <= record.version).is_some();
        true
    }

    /// Writes the next record, if the current one is not what is wanted. True if it has.
    fn write_change(&mut self, is_challenged: bool, next: &Next) -> bool {
        let Stance::Leading { is_committed, request: written } = self.in_sync.stance else {
            return false;
        };
        let Some(present) = self.in_sync.register().and_then(|it| it.record.as_ref()) else {
            return false;
        };
        if self.in_sync.is_probing && !present.is_quorum(&self.in_sync.agreed) {
            return false;
        }
        let (members, request) = self.wanted_members();
        let mut record = present.clone();
        record.content.members = members;
        // Fewer witnesses could not finish the exit after one failure.
        if is_committed && self.in_sync.exit.is_none() {
            record.approach(witnesses::wanted(self.nodes, self.context, &present.witnesses));
        }
        let needs_proof = is_challenged && !next.outbids && self.in_sync.proof.is_none();
        let is_same = record == *present && request == written && !needs_proof;
        self.in_sync.is_probing = false;
        if is_same {
            return false;
        }
        record.version += 1;
        if needs_proof {
            self.in_sync.proof = Some(record.version);
        }
        self.in_sync.write(record, self.context);
        self.in_sync.stance = Stance::Leading { is_committed: false, request };
        true
    }

    /// The witnesses that are due for a ping.
    fn witnesses_to_ask(&mut self, salvages: bool) -> Vec<NodeId> {
        let now = self.context.now();
        let primary = self.nodes.me().primary().and_then(|id| self.nodes.get(id));
        // The witnesses may have a newer record, which makes this replica a member.
        let is_needed = primary.is_some_and(Node::has_failed)
            && self.in_sync.is_out_of_sync(self.nodes.my_id());
        let awaited = self.in_sync.awaited_witnesses(is_needed || salvages);
        if awaited.is_empty() || now.since(self.in_sync.asked_at) < ASK_EVERY {
            return Vec::new();
        }
        self.in_sync.asked_at = now;
        awaited
    }
}

impl InSync {
    /// The witnesses whose reply this node waits for. `always`: also without a ballot of its own.
    pub(super) fn awaited_witnesses(&self, always: bool) -> Vec<NodeId> {
        let record = self.register().and_then(|it| it.record.as_ref());
        let of_record = record.into_iter().flat_map(Record::all_witnesses);
        let mut awaited: Vec<NodeId> = match &self.stance {
            Stance::Standing { first } if self.active().is_none() => {
                of_record.chain(first.iter().copied()).collect()
            }
            Stance::Standing { .. } | Stance::Leading { is_committed: false, .. } => {
                of_record.collect()
            }
            _ if always || self.is_probing => of_record.collect(),
            _ => Vec::new(),
        };
        awaited.retain(|id| !self.agreed.contains(id));
        awaited.sort_unstable();
        awaited.dedup();
        awaited
    }
}
