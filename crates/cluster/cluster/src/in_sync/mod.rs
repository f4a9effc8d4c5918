//! Durable writes: who is in a shard's in-sync set, and who may lead the shard.
//!
//! Each shard has a register (`register.rs`), which a few named *witnesses* store. It is Paxos with
//! reconfiguration by joint consensus. The witnesses follow the voters (`witnesses.rs`), but safety
//! does not depend on who the voters are. Every ping carries the registers of its sender's and its
//! receiver's shard, so there are no further packets.
//!
//! 1. A member of the newest record *stands* with a higher ballot. It has won when a quorum of the
//!    witnesses has exactly its register.
//! 2. A replica then wins the usual election, which decides where clients are sent (`election/`).
//! 3. The new primary *leads*: it writes a record under its ballot. That record is *committed* when
//!    a quorum has it and has promised nothing higher. Only then may the primary commit writes.
//! 4. Each change of the members, the witnesses or the slots (`slots.rs`) is a further record.
//! 5. A record without members makes the shard asynchronous (`mode.rs`, `ending.rs`).
//! 6. If every member has lost its copy, the best one that is left may stand (`salvage.rs`).
//!
//! docs/internals/protocols.md gives the reasons. Not here: the commit of writes, the lease, and
//! which replicas should be members (`tessera_replication::Commit`); the pings (`core/in_sync.rs`).

mod ending;
mod lead;
mod loads;
mod marks;
mod mode;
mod own_copy;
mod register;
mod removal;
mod restart;
mod salvage;
mod slots;
mod status;
mod witnesses;

use crate::context::{Context, Step};
use crate::node::{Node, ShardId};
use crate::nodes::Nodes;
use crate::register::Ballot;
use crate::{Effect, LogLevel, Unreadable};
pub(crate) use ending::Ending;
use ending::{Exit, Lineage};
pub(crate) use lead::Lead;
use lead::OVERRIDE_STEP;
pub(crate) use loads::Loads;
pub(crate) use marks::CommitMark;
pub use mode::AutoRule;
use mode::Mode;
pub(crate) use own_copy::{Kept, OwnCopy};
use register::{Record, Register};
use restart::Restart;
use salvage::Salvage;
pub use salvage::SyncLoss;
pub(crate) use salvage::{OwnData, Remnant};
pub use status::{SyncFlaw, SyncState, SyncStatus};
use std::collections::{BTreeMap, BTreeSet};
use tessera_slot::{
    DataCopy, Epoch, InSyncSet, Millis, NodeId, Offset, Presence, ShardPeer, SyncDuty, SyncRole,
};

/// The registers of shards without nodes are dropped this often, in milliseconds.
const SWEEP_EVERY: u64 = 10_000;

/// How far this node is with a ballot of its own.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum Stance {
    /// It has none, or a higher one has beaten it.
    #[default]
    None,
    /// It asks for promises. `first` are the witnesses, if durable writes are off so far.
    Standing { first: Vec<NodeId> },
    /// A quorum has promised.
    Won { first: Vec<NodeId> },
    /// The record is under its ballot. `request`: the request that the record carries out.
    Leading { is_committed: bool, request: u64 },
}

/// Whether a replica may ask for the votes of the usual election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Eligibility {
    /// Its shard replicates asynchronously.
    Anyone,
    /// It may lack committed writes.
    OutOfSync,
    /// It must win a ballot first.
    InSync,
    /// It has won a ballot.
    Won,
}

/// The registers of all shards, and this node's part in that of its own.
#[derive(Clone, Debug)]
pub(crate) struct InSync {
    registers: BTreeMap<ShardId, Register>,
    /// The shard to which the rest of the state belongs.
    shard: ShardId,
    pub(crate) copy: OwnCopy,
    stance: Stance,
    /// The nodes that have shown exactly this node's register of its shard.
    agreed: BTreeSet<NodeId>,
    /// When that register last changed, and when the witnesses were last asked for it.
    changed_at: Millis,
    asked_at: Millis,
    /// The set that is wanted. It is there from this primary's first record until it is deposed.
    wanted: Option<InSyncSet>,
    /// The last committed set of that time.
    committed: Option<InSyncSet>,
    reigns: u64,
    /// A member is to be removed, once a quorum has replied anew. A record that cannot be committed
    /// would still spread later, and bar a replica that has every committed write.
    is_probing: bool,
    /// The version whose commit shows that this primary may outbid a claim from its own shard.
    proof: Option<u64>,
    /// The duty that the driver knows.
    published: SyncDuty,
    sweep_at: Millis,
    /// This primary is about to hand slots over, or has done so.
    hands_over: bool,
    /// The last term in which this node has proposed slot entries.
    proposed_in: Option<u64>,
    /// The replica that is to leave the shard, and since when.
    dismissal: Option<(NodeId, Millis)>,
    /// The other nodes of the shard, as a leader's driver is told.
    peers: Vec<ShardPeer>,
    marks: BTreeMap<ShardId, CommitMark>,
    has_unsaved_marks: bool,
    restart: Option<Restart>,
    /// This node's last reign began with the data of its files.
    leads_after_restart: bool,
    /// The process before this one has committed no later write. Only a primary that has shut down
    /// knows such an offset.
    committed_at_stop: Offset,
    loads: Loads,
    /// This node has come from another shard, and has not had this one's [`Loads`] yet.
    is_newcomer: bool,
    mode: Mode,
    /// The node that keeps this shard asynchronous, or did so last.
    stock_node: Option<NodeId>,
    /// Under `auto`: the shard is asynchronous, or its first record is not committed yet.
    awaits_first_set: bool,
    salvage: Salvage,
    exit: Option<Exit>,
    endings: BTreeMap<ShardId, Ending>,
    /// This primary has ended its shard's durable writes, and has kept its role and its data since.
    pub(crate) has_written_ending: bool,
    lineage: Lineage,
    /// This replica of an asynchronous shard lacks writes from its durable time.
    pub(crate) lacks_last_writes: bool,
}

impl InSync {
    pub(crate) fn new(saved: Saved, me: &Node, now: Millis, seed: u64) -> InSync {
        let shard = me.shard;
        let record = saved.registers.get(&shard).and_then(Register::active);
        let is_clean = saved.kept.is_some_and(Kept::is_of_shutdown);
        let was_primary = record.is_some_and(|record| record.ballot.node == me.id);
        let committed_at_stop = match saved.marks.get(&shard) {
            Some(mark) if is_clean && was_primary => mark.offset,
            _ => Offset(u64::MAX),
        };
        InSync {
            committed_at_stop,
            registers: saved.registers,
            peers: Vec::new(),
            marks: saved.marks,
            has_unsaved_marks: false,
            restart: None,
            leads_after_restart: false,
            loads: saved.loads,
            is_newcomer: false,
            mode: Mode::Asynchronous(SyncFlaw::Off),
            stock_node: saved.stock_node,
            awaits_first_set: false,
            salvage: Salvage::default(),
            exit: None,
            endings: saved.endings,
            has_written_ending: false,
            lineage: Lineage::starting(saved.followed),
            lacks_last_writes: false,
            shard,
            copy: OwnCopy::starting(saved.kept, seed),
            stance: Stance::None,
            agreed: BTreeSet::new(),
            changed_at: now,
            asked_at: now,
            wanted: None,
            committed: None,
            reigns: 0,
            is_probing: false,
            proof: None,
            hands_over: false,
            dismissal: None,
            proposed_in: saved.proposed_in,
            published: SyncDuty::default(),
            sweep_at: now.plus(SWEEP_EVERY),
        }
    }

    /// The variables for nodes.conf, each behind a blank.
    pub(crate) fn to_vars(&self) -> String {
        let registers: Vec<_> = self.registers.iter().map(|(of, it)| it.to_text(of.0)).collect();
        let registers = (!registers.is_empty()).then(|| format!(" inSync {}", registers.join(",")));
        let kept = self.copy.kept().map(|kept| format!(" keptCopy {}", kept.to_text()));
        let proposed_in = self.proposed_in.map(|term| format!(" proposalTerm {term}"));
        let loads = (!self.loads.is_empty()).then(|| format!(" loads {}", self.loads.to_text()));
        let stock_node = self.stock_node.map(|id| format!(" stockNode {id}"));
        [registers, self.slot_records(), proposed_in, kept, self.marks_var(), loads]
            .into_iter()
            .chain([self.ending_vars(), stock_node])
            .flatten()
            .collect()
    }

    /// The term of this shard's newest record, if its writes are durable.
    pub(crate) fn term(&self) -> Option<u64> {
        self.active().map(|record| record.ballot.term)
    }

    /// Whether an override has written a record since one of this term. Its writer may not have
    /// heard of the last few terms.
    pub(crate) fn is_overridden_since(&self, term: u64) -> bool {
        let record = self.register().and_then(|register| register.record.as_ref());
        record.is_some_and(|record| record.ballot.term >= term + OVERRIDE_STEP / 2)
    }

    /// The replicas of the set that this primary has committed.
    pub(crate) fn committed_replicas(&self) -> Vec<NodeId> {
        self.committed.iter().flat_map(|set| &set.replicas).map(|copy| copy.node).collect()
    }

    /// Looks which nodes of a leader's shard are running. `successor` has asked for a manual
    /// failover, so it must be let into the set.
    pub(crate) fn note_peers(
        &mut self,
        nodes: &Nodes,
        successor: Option<NodeId>,
        context: &Context,
    ) {
        self.peers.clear();
        if self.wanted.is_none() {
            return;
        }
        for node in nodes.others().filter(|node| node.shard == self.shard) {
            let presence = if node.status.is_stopping {
                Presence::Stopping
            } else if node.has_failed() || node.reported.is_loading {
                Presence::Absent
            } else {
                Presence::Running
            };
            let run = node.running_process(context);
            let has_outlived_primary = self.leads_after_restart
                && !node.status.has_restarted
                && node.can_replace(nodes.me());
            self.peers.push(ShardPeer {
                node: node.id,
                presence,
                run,
                has_outlived_primary,
                is_impaired: node.status.is_unfit && !node.status.is_resting,
                is_second_choice: context.config().is_automatic
                    && node.is_second_choice()
                    && successor != Some(node.id),
            });
        }
    }

    /// The registers that a ping to this node carries. An unrelated node only needs to see that
    /// this one leads its shard.
    pub(crate) fn texts_for(&self, receiver: &Node, nodes: &Nodes) -> impl Iterator<Item = String> {
        // The witnesses follow the voters only after a while.
        let may_witness = |node: NodeId, shard: ShardId| {
            let register = self.registers.get(&shard);
            register.is_some_and(|it| it.record.as_ref().is_none_or(|it| it.has_witness(node)))
        };
        let is_related = !nodes.is_unrelated(receiver)
            || may_witness(nodes.my_id(), receiver.shard)
            || may_witness(receiver.id, self.shard);
        let own = (is_related || nodes.me().is_primary()).then_some(self.shard);
        let shards = [own, (is_related && receiver.shard != self.shard).then_some(receiver.shard)];
        shards.into_iter().flatten().filter_map(|shard| {
            let register = self.registers.get(&shard)?;
            let text = register.to_text(shard.0);
            Some(match register.slots() {
                Some(slots) if receiver.has_slot_versions() => {
                    format!("{text}/{}", slots.to_text())
                }
                _ => text,
            })
        })
    }

    /// Merges a register that a node has sent. True if it shows that the sender leads its shard
    /// now, or that nobody else can.
    pub(crate) fn take(
        &mut self,
        sender: NodeId,
        text: &str,
        nodes: &Nodes,
        context: &mut Context,
    ) -> bool {
        let Some((shard, theirs)) = Register::parse_with_slots(text) else {
            context.log_unreadable("in-sync", sender, Unreadable::Malformed);
            return false;
        };
        if self.registers.len() > 2 * nodes.len() && !self.registers.contains_key(&shard) {
            return false;
        }
        let mine = self.registers.entry(shard).or_default();
        let (is_newer, is_higher) =
            (mine.has_older_record_than(&theirs), theirs.promised > mine.promised);
        if is_newer && mine.slots() != theirs.slots() {
            context.want(Step::Hurry);
        }
        let has_changed = mine.merge_with_slots(&theirs);
        let agrees = mine.agrees_with(&theirs);
        let leads = |record: &Record| {
            agrees
                && record.ballot.node == sender
                && (is_newer || record.content.members.len() == 1)
        };
        let leads = mine.active().is_some_and(leads);
        // The reply of a witness is a promise. A shard without a record may ask any voter.
        let is_witness = |record: &Record| record.has_witness(nodes.my_id());
        let is_first = mine.active().is_none() && mine.slots().is_none();
        let is_promise = is_first || mine.record.as_ref().is_some_and(is_witness);
        match (has_changed, is_promise || shard == self.shard) {
            (true, true) => context.save_durably(),
            (true, false) => context.save_lazily(),
            (false, _) => {}
        }
        if shard == self.shard {
            if has_changed {
                self.hear_news(is_newer, is_higher, context.now());
            }
            self.agreed.insert(nodes.my_id());
            if (agrees && self.agreed.insert(sender)) || has_changed {
                context.want(Step::InSync);
            }
        }
        leads
    }

    /// Another node has a higher ballot, or a newer record, of this node's shard.
    fn hear_news(&mut self, is_newer_record: bool, is_higher_ballot: bool, now: Millis) {
        self.agreed.clear();
        self.changed_at = now;
        self.stance = match std::mem::take(&mut self.stance) {
            // The witnesses are asked again, since the record may name others.
            Stance::Standing { first } | Stance::Won { first } if !is_higher_ballot => {
                self.asked_at = Millis(0);
                Stance::Standing { first }
            }
            _ => Stance::None,
        };
        if is_newer_record {
            self.end_reign();
        }
    }

    fn end_reign(&mut self) {
        (self.wanted, self.committed, self.proof) = (None, None, None);
        self.exit = None;
        self.is_probing = false;
    }

    fn register(&self) -> Option<&Register> {
        self.registers.get(&self.shard)
    }

    /// The record of this node's shard, if its writes are durable.
    fn active(&self) -> Option<&Record> {
        self.register()?.active()
    }

    fn own_copy(&self, me: NodeId) -> Option<DataCopy> {
        Some(DataCopy { node: me, incarnation: self.copy.incarnation()? })
    }

    /// Whether this node's data is in the newest record, and is not known to be too old.
    pub(crate) fn is_member(&self, me: NodeId) -> bool {
        self.is_in_record(me) && !self.is_behind_mark()
    }

    fn is_in_record(&self, me: NodeId) -> bool {
        let found = self.active().zip(self.own_copy(me));
        found.is_some_and(|(record, copy)| record.content.members.contains(&copy))
    }

    /// Whether the shard's writes are durable, and this node may lack some of them.
    pub(crate) fn is_out_of_sync(&self, me: NodeId) -> bool {
        self.active().is_some() && self.copy.incarnation().is_some() && !self.is_member(me)
    }

    /// Whether this node's shard has, or is about to have, durable writes.
    pub(crate) fn is_on(&self) -> bool {
        self.published.role != SyncRole::Off
    }

    /// Whether this primary's data may differ from that of the shard's real primary.
    pub(crate) fn is_unsure(&self) -> bool {
        self.is_on() && self.committed.is_none()
    }

    pub(crate) fn eligibility(&self, me: NodeId) -> Eligibility {
        match self.stance {
            _ if self.lacks_last_writes => Eligibility::OutOfSync,
            _ if self.active().is_none() => Eligibility::Anyone,
            _ if !self.is_member(me) => Eligibility::OutOfSync,
            Stance::Won { .. } => Eligibility::Won,
            _ => Eligibility::InSync,
        }
    }

    /// Whether a node is in the in-sync set of its shard; `None`: the shard has no such set.
    pub(crate) fn has_member(&self, node: &Node) -> Option<bool> {
        let record = self.registers.get(&node.shard)?.active()?;
        Some(record.has_node(node.id) && !node.reported.is_out_of_sync)
    }

    /// Whether a node has written the newest record of its shard, and no other has stood since.
    pub(crate) fn is_leader(&self, node: &Node) -> bool {
        self.registers.get(&node.shard).is_some_and(|register| {
            register.promised.node == node.id
                && register.active().is_some_and(|record| record.ballot.node == node.id)
        })
    }

    /// Whether this voter knows that a candidate may lack committed writes. That stops a candidate
    /// which does not check it itself. A record is void under a primary without durable writes.
    pub(crate) fn bars(&self, candidate: &Node, nodes: &Nodes) -> bool {
        let primary = candidate.primary().and_then(|id| nodes.get(id));
        let record = self.registers.get(&candidate.shard).and_then(Register::active);
        let record = record.filter(|_| !primary.is_some_and(Node::lacks_durable_writes));
        record.is_some_and(|it| !it.has_node(candidate.id) || candidate.lacks_durable_writes())
    }

    /// Whether this node has written the newest record, and has not lost its data since.
    pub(crate) fn is_latest_primary(&self, me: NodeId) -> bool {
        self.is_member(me)
            && self.register().is_some_and(|it| it.promised.node == me)
            && self.active().is_some_and(|record| record.ballot.node == me)
    }

    /// Whether this node leads its shard, and has yet to commit the witnesses that it wants.
    pub(crate) fn is_changing_witnesses(&self, nodes: &Nodes, context: &Context) -> bool {
        let Stance::Leading { is_committed, .. } = self.stance else { return false };
        let record = self.register().and_then(|register| register.record.as_ref());
        let is_wanted =
            |it: &Record| witnesses::wanted(nodes, context, &it.witnesses) == it.witnesses;
        !is_committed || !record.is_some_and(is_wanted)
    }

    /// The driver wants another in-sync set.
    pub(crate) fn request(&mut self, set: InSyncSet, me: NodeId) {
        let Some(wanted) = self.wanted.as_mut().filter(|it| it.reign == set.reign) else { return };
        let removes = wanted.replicas.iter().any(|copy| !set.replicas.contains(copy));
        *wanted = set;
        if removes && !std::mem::replace(&mut self.is_probing, true) {
            (self.agreed, self.asked_at) = (BTreeSet::from([me]), Millis(0));
        }
    }

    /// An operator has removed a node from the cluster. It is no witness any more.
    pub(crate) fn forget(&mut self, node: NodeId, context: &mut Context) {
        if self.active().is_some_and(|record| record.has_node(node)) {
            self.salvage.forgotten.push(node);
        }
        let record = self.registers.get_mut(&self.shard).and_then(|it| it.record.as_mut());
        if record.is_some_and(|record| record.forget(node)) {
            context.save_durably();
            context.want(Step::InSync);
        }
    }

    /// Drops the registers of shards that have no nodes any more.
    pub(crate) fn sweep(&mut self, nodes: &Nodes, context: &mut Context) {
        if self.registers.is_empty() || context.now() < self.sweep_at {
            return;
        }
        self.sweep_at = context.now().plus(SWEEP_EVERY);
        let (shards, before) =
            (nodes.iter().map(|node| node.shard).collect::<BTreeSet<_>>(), self.registers.len());
        self.registers.retain(|shard, _| shards.contains(shard));
        self.marks.retain(|shard, _| shards.contains(shard));
        self.endings.retain(|shard, _| shards.contains(shard));
        if self.registers.len() < before {
            context.save_lazily();
        }
    }

    /// Tells the driver its duty, if that has changed.
    pub(crate) fn publish(&mut self, me: &Node, context: &mut Context) {
        let role = self.role(me);
        // A primary's replies must wait before it serves any slot.
        let begins = matches!(self.published.role, SyncRole::Off | SyncRole::Following(_))
            && matches!(role, SyncRole::Leading(_) | SyncRole::Waiting);
        if begins {
            self.publish_role(SyncRole::Starting, context);
        }
        let may_be_named =
            self.wants_durable_writes() || self.wanted.is_some() || self.active().is_some();
        let is_beginning = role == SyncRole::Off && me.is_primary() && may_be_named;
        self.publish_duty(role, is_beginning, context);
    }

    fn role(&self, me: &Node) -> SyncRole {
        let is_active = self.active().is_some();
        match &self.committed {
            _ if !me.is_primary() => {
                self.active().map_or(SyncRole::Off, |it| SyncRole::Following(it.ballot.node))
            }
            Some(set) => SyncRole::Leading(set.clone()),
            None if self.is_out_of_sync(me.id) => SyncRole::Waiting,
            None if self.is_suspended() => SyncRole::Off,
            None if is_active || self.wants_durable_writes() => SyncRole::Starting,
            // The mode is off only when that is committed. Until then the next record may name this
            // node again, so nodes.conf must go on vouching for its copy.
            None if matches!(self.stance, Stance::Leading { .. }) && self.wanted.is_some() => {
                SyncRole::Starting
            }
            None => SyncRole::Off,
        }
    }

    /// Whether this node leads in a reign that the driver has not been told of.
    pub(crate) fn begins_reign(&self) -> bool {
        self.committed.as_ref().is_some_and(|set| {
            !matches!(&self.published.role, SyncRole::Leading(told) if told.reign == set.reign)
        })
    }

    fn publish_role(&mut self, role: SyncRole, context: &mut Context) {
        self.publish_duty(role, false, context);
    }

    fn publish_duty(&mut self, role: SyncRole, is_beginning: bool, context: &mut Context) {
        let duty = match role {
            SyncRole::Off if self.copy.kept().is_none() && !is_beginning => SyncDuty::default(),
            role => SyncDuty {
                role,
                incarnation: self.copy.incarnation(),
                stored: self.copy.stored(),
                dismissed: self.dismissal.map(|(id, _)| id),
                is_beginning,
                is_ending: self.exit.is_some(),
                run: context.run(),
                peers: self.peers.clone(),
            },
        };
        if duty != self.published {
            self.published = duty.clone();
            context.push(Effect::InSync(duty));
        }
    }

    /// A reign has ended without this primary's will. Its held replies must not leave as usual,
    /// also if the shard replicates asynchronously from now on.
    fn publish_deposition(&mut self, context: &mut Context) {
        if self.committed.is_none() && matches!(self.published.role, SyncRole::Leading(_)) {
            context.log(LogLevel::Warning, "I do not lead my shard any more.");
            self.publish_role(SyncRole::Starting, context);
        }
    }

    /// Checks the invariants that hold between any two calls of the core.
    pub(crate) fn validate(&self, me: &Node) {
        assert!(self.committed.is_none() || self.wanted.is_some(), "a set outside of a reign");
        assert!(self.exit.is_none() || self.wanted.is_some(), "an exit outside of a reign");
        let Some(register) = self.register() else {
            assert_eq!(self.stance, Stance::None, "a ballot without a register");
            return;
        };
        let written = register.record.as_ref().map(|record| record.ballot);
        assert!(written <= Some(register.promised), "a record above the promised ballot");
        if self.stance != Stance::None {
            assert_eq!(register.promised.node, me.id, "this node stands by another's ballot");
        }
        if let Stance::Leading { .. } = self.stance {
            assert!(me.is_primary(), "a replica leads its shard");
            assert_eq!(written, Some(register.promised), "a leader without a record of its own");
            assert!(self.active().is_none() || self.is_member(me.id), "a leader outside the set");
        }
    }

    /// Takes a ballot above all that this node has heard of.
    fn next_ballot(&mut self, me: NodeId, step: u64, context: &mut Context) -> Ballot {
        let register = self.registers.entry(self.shard).or_default();
        register.promised = Ballot { term: register.promised.term + step, node: me };
        let ballot = register.promised;
        self.note_own_change(me, context);
        ballot
    }

    fn write(&mut self, record: Record, context: &mut Context) {
        let me = record.ballot.node;
        self.registers.entry(self.shard).or_default().record = Some(record);
        self.note_own_change(me, context);
    }

    fn note_own_change(&mut self, me: NodeId, context: &mut Context) {
        self.agreed = BTreeSet::from([me]);
        (self.changed_at, self.asked_at) = (context.now(), Millis(0));
        context.save_durably();
    }
}

/// The variables of nodes.conf that concern durable writes.
#[derive(Debug, Default)]
pub(crate) struct Saved {
    registers: BTreeMap<ShardId, Register>,
    marks: BTreeMap<ShardId, CommitMark>,
    pub(crate) kept: Option<Kept>,
    pub(crate) proposed_in: Option<u64>,
    pub(crate) loads: Loads,
    endings: BTreeMap<ShardId, Ending>,
    pub(crate) followed: Option<Epoch>,
    pub(crate) stock_node: Option<NodeId>,
}

impl Saved {
    /// Reads the value of `inSync`; `None` if it is malformed.
    pub(crate) fn read_registers(&mut self, text: &str) -> Option<()> {
        self.registers = text.split(',').map(Register::parse_with_slots).collect::<Option<_>>()?;
        Some(())
    }
}
