//! Commits slot entries as part of the shard's record.
//!
//! Every record inherits the entries of the one before. So a new primary knows each entry that a
//! predecessor may have committed, and commits it again.
//!
//! An asynchronous shard gets a record without members when it first hands a slot over. Its
//! replicas need no ballot to be elected, so a vote counts as a promise.

use super::register::Register;
use super::{InSync, Saved, Stance};
use crate::context::{Context, Step};
use crate::node::{Node, ShardId};
use crate::nodes::Nodes;
use crate::ownership::entry::Owner;
use crate::ownership::table::SlotTable;
use crate::register::Ballot;
use std::collections::BTreeSet;
use tessera_slot::NodeId;

impl InSync {
    /// The entries in the record of a shard, committed or not.
    pub(crate) fn slots_of(&self, shard: ShardId) -> Option<&SlotTable> {
        self.registers.get(&shard)?.slots()
    }

    /// Whether this node leads its shard, and its last record is committed.
    pub(crate) fn may_propose(&self) -> bool {
        matches!(self.stance, Stance::Leading { is_committed: true, .. })
    }

    /// The silent witnesses of a shard, if it cannot commit an entry without them. Nobody takes
    /// their place, since they may have stored an entry that no other node knows.
    pub(crate) fn lacking_witnesses(&self, shard: ShardId, nodes: &Nodes) -> Vec<NodeId> {
        let Some(record) = self.registers.get(&shard).and_then(Register::binding) else {
            return Vec::new();
        };
        let is_silent = |id: &NodeId| nodes.get(*id).is_some_and(|node| !node.is_healthy());
        let (silent, others): (BTreeSet<_>, _) = record.all_witnesses().partition(is_silent);
        if record.is_quorum(&others) { Vec::new() } else { silent.into_iter().collect() }
    }

    /// This primary is to lead its shard, even if that is asynchronous.
    pub(crate) fn prepare_proposals(&mut self, context: &mut Context) {
        if !std::mem::replace(&mut self.hands_over, true) {
            context.want(Step::InSync);
        }
    }

    /// Writes a record with these entries. Its older entries are replaced by the `committed` ones,
    /// which form longer ranges.
    pub(crate) fn propose(
        &mut self,
        entries: &SlotTable,
        committed: &SlotTable,
        context: &mut Context,
    ) {
        let Stance::Leading { is_committed: true, request } = self.stance else {
            unreachable!("only a leader proposes");
        };
        let record = self.register().and_then(|register| register.record.clone());
        let mut record = record.expect("a leader has a record");
        let updated = record.content.slots.zip(committed, |own, known| own.and(own.max(known)));
        record.content.slots = updated.merged(entries);
        record.version += 1;
        self.proposed_in = Some(record.ballot.term);
        self.write(record, context);
        self.stance = Stance::Leading { is_committed: false, request };
        context.want(Step::InSync);
        context.want(Step::Hurry);
    }

    /// Withdraws an acquire that this node had proposed when it stopped, since it may have lost
    /// the keys. Nobody has acted on it in that term: a leader saves the commit of an acquire
    /// first. If a successor has committed it, the successor's record replaces this one.
    pub(crate) fn withdraw_acquire(&mut self, me: &Node, committed: &SlotTable) {
        let ballot = self.proposed_in.map(|term| Ballot { term, node: me.id });
        let record = self.registers.get_mut(&me.shard).and_then(|it| it.record.as_mut());
        let Some(record) = record.filter(|record| Some(record.ballot) == ballot) else { return };
        record.content.slots = record.content.slots.zip(committed, |own, known| {
            let is_acquire =
                own?.owner == Owner::Shard(me.shard) && own == known.and_then(|it| it.acquired());
            if is_acquire { known } else { own }
        });
    }

    /// This node votes for a replica of an asynchronous shard. It confirms no further record of the
    /// primary's ballot. True if the shard has a register, which the candidate must hear.
    pub(crate) fn promise_by_vote(&mut self, candidate: &Node, context: &mut Context) -> bool {
        let register = self.registers.get_mut(&candidate.shard);
        let Some(register) = register.filter(|register| register.active().is_none()) else {
            return false;
        };
        register.promised = Ballot { term: register.promised.term + 1, node: candidate.id };
        if candidate.shard == self.shard {
            self.hear_news(false, true, context.now());
        }
        context.save_durably();
        true
    }

    /// The variable `slotRecords` for nodes.conf, after a blank.
    pub(super) fn slot_records(&self) -> Option<String> {
        let text = |(shard, register): (&ShardId, &Register)| {
            Some(format!("{}/{}", shard.0, register.slots()?.to_text()))
        };
        let texts: Vec<String> = self.registers.iter().filter_map(text).collect();
        (!texts.is_empty()).then(|| format!(" slotRecords {}", texts.join(",")))
    }
}

impl Saved {
    /// Reads the value of `slotRecords`, which follows `inSync`; `None` if it is malformed.
    pub(crate) fn read_slot_records(&mut self, text: &str) -> Option<()> {
        for text in text.split(',') {
            let (shard, slots) = text.split_once('/')?;
            let register = self.registers.get_mut(&ShardId(shard.parse().ok()?))?;
            register.record.as_mut()?.content.slots = SlotTable::parse(slots)?;
        }
        Some(())
    }
}
