//! Slots on the move, and slots whose owner no longer claims them.

use super::by_epoch::EpochMoves;
use super::placement::primary_of;
use super::versions::{Undecided, Versions};
use crate::LogLevel;
use crate::context::Context;
use crate::nodes::Nodes;
use crate::slot_sets::{common, minus, union};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use tessera_slot::{Epoch, Millis, NodeId, Slot, SlotSet};

/// A claim to this node's slots that somebody else has told of.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Hearsay {
    pub(crate) epoch: Epoch,
    pub(crate) slots: SlotSet,
    pub(crate) since: Millis,
}

/// The open slots of this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenSlots {
    migrating: BTreeMap<Slot, NodeId>,
    importing: BTreeMap<Slot, NodeId>,
    pub(crate) versions: Versions,
    pub(crate) undecided: Undecided,
    pub(super) by_epoch: EpochMoves,
    /// Slots whose owner, by our table, no longer claims them: the new owner has not spoken yet.
    disowned: SlotSet,
    /// Slots whose owner, by our table, was named by another node, and has not claimed them itself
    /// yet.
    unconfirmed: SlotSet,
    /// Slots that a command has given to a node which was not heard to claim them since. Its
    /// packets without them may be older than the command.
    pub(crate) promised: SlotSet,
    /// The claims of nodes of other shards to this node's slots, by the word of third ones.
    hearsay: BTreeMap<NodeId, Hearsay>,
}

impl OpenSlots {
    /// The slots that leave this node, and where they go.
    pub(crate) fn migrating(&self) -> &BTreeMap<Slot, NodeId> {
        &self.migrating
    }

    /// The slots that come to this node, and where they come from.
    pub(crate) fn importing(&self) -> &BTreeMap<Slot, NodeId> {
        &self.importing
    }

    /// The slots that come to this node.
    pub(crate) fn imported(&self) -> SlotSet {
        self.importing.keys().copied().collect()
    }

    pub(crate) fn disowned(&self) -> &SlotSet {
        &self.disowned
    }

    pub(crate) fn migrate(&mut self, slot: Slot, to: NodeId) {
        self.migrating.insert(slot, to);
    }

    pub(crate) fn import(&mut self, slot: Slot, from: NodeId) {
        self.importing.insert(slot, from);
    }

    pub(crate) fn end_migration(&mut self, slot: Slot) {
        self.migrating.remove(&slot);
    }

    /// Gives the node that the slot was being imported from.
    pub(crate) fn end_import(&mut self, slot: Slot) -> Option<NodeId> {
        self.importing.remove(&slot)
    }

    /// This node has replaced its primary. Imports are open again if the primary's claim was never
    /// heard, or was beaten. Otherwise their keys would be deleted as orphaned keys.
    pub(crate) fn resume_unclaimed(&mut self, nodes: &Nodes) {
        for node in nodes.others() {
            let Some(slots) = self.defended_against(node.id) else { continue };
            let unclaimed = common(slots, node.slots.set());
            self.importing.extend(unclaimed.iter().map(|slot| (slot, node.id)));
        }
    }

    /// Notes what another node says of the owner of some slots of this one. True if it is news.
    pub(crate) fn hear_of(&mut self, owner: NodeId, claim: Hearsay) -> bool {
        let known = self.hearsay.get(&owner);
        let is_news = known.is_none_or(|known| known.epoch < claim.epoch);
        if is_news {
            self.hearsay.insert(owner, claim);
        }
        is_news
    }

    /// Whether another node is said to claim slots of this one, and has not replied yet.
    pub(crate) fn has_hearsay(&self) -> bool {
        !self.hearsay.is_empty()
    }

    /// A node has spoken for itself, by this epoch.
    pub(crate) fn hear_from(&mut self, owner: NodeId, epoch: Epoch) {
        if self.hearsay.get(&owner).is_some_and(|claim| claim.epoch <= epoch) {
            self.hearsay.remove(&owner);
        }
    }

    /// Takes out a claim that is older than this many milliseconds: its owner has kept silent.
    pub(crate) fn take_overdue(&mut self, now: Millis, timeout: u64) -> Option<(NodeId, Hearsay)> {
        let is_due = |claim: &Hearsay| now.since(claim.since) >= timeout;
        let owner = self.hearsay.iter().find(|(_, claim)| is_due(claim)).map(|(id, _)| *id)?;
        self.hearsay.remove_entry(&owner)
    }

    pub(crate) fn end_migrations_of(&mut self, slots: &SlotSet) {
        self.migrating.retain(|slot, _| !slots.contains(*slot));
    }

    pub(crate) fn end_imports_of(&mut self, slots: &SlotSet) {
        self.importing.retain(|slot, _| !slots.contains(*slot));
    }

    /// Ends the provisional claims and the keeping of slots whose owner has changed.
    pub(crate) fn match_owned(&mut self, nodes: &Nodes) {
        let imported = self.imported();
        self.by_epoch.match_owned(nodes, &imported);
    }

    /// Ends every move.
    pub(crate) fn end_all(&mut self) {
        self.migrating.clear();
        self.importing.clear();
        self.stop_defending(&SlotSet::FULL);
    }

    /// Ends the moves from and to a node that is no longer in the table.
    pub(crate) fn forget(&mut self, id: NodeId) {
        self.migrating.retain(|_, to| *to != id);
        self.importing.retain(|_, from| *from != id);
        self.by_epoch.forget(id);
        self.hearsay.remove(&id);
    }

    /// The open slots as a replica learns them with the data of a full synchronization: a slot, `<`
    /// or `>`, the other node, and a comma, for each.
    pub(crate) fn to_field(&self) -> String {
        let mut field = String::new();
        for (mark, slots) in [('<', &self.importing), ('>', &self.migrating)] {
            for (slot, node) in slots {
                write!(field, "{slot}{mark}{node},").expect("writing to a string does not fail");
            }
        }
        field
    }

    /// Takes the open slots of this replica's primary. What is malformed is passed over.
    pub(crate) fn take_field(&mut self, field: &str) {
        self.migrating.clear();
        self.importing.clear();
        for part in field.split(',') {
            let Some((slot, node)) = part.split_once(['<', '>']) else { continue };
            let slot = slot.parse().ok().and_then(Slot::new);
            let (Some(slot), Ok(node)) = (slot, node.parse()) else { continue };
            let is_import = part.contains('<');
            let slots = if is_import { &mut self.importing } else { &mut self.migrating };
            slots.insert(slot, node);
        }
    }

    /// The slots that come from this node.
    pub(crate) fn imports_from(&self, node: NodeId) -> SlotSet {
        self.importing.iter().filter(|(_, from)| **from == node).map(|(slot, _)| *slot).collect()
    }

    /// A node claims slots, and owns some by our table: those that are in both are confirmed, those
    /// that it owns without claiming them are disowned.
    pub(crate) fn hear_claim(&mut self, owned: &SlotSet, claimed: &SlotSet) {
        let (confirmed, silent) = (common(claimed, owned), minus(owned, claimed));
        self.disowned = union(&minus(&self.disowned, &confirmed), &silent);
        self.unconfirmed = minus(&self.unconfirmed, owned);
        self.promised = minus(&self.promised, &confirmed);
    }

    /// Slots have a new owner, which claims them.
    pub(crate) fn changed_hands(&mut self, slots: &SlotSet) {
        self.disowned = minus(&self.disowned, slots);
        self.unconfirmed = minus(&self.unconfirmed, slots);
        self.promised = minus(&self.promised, slots);
        self.end_grants(slots);
    }

    /// Entries decide the owner of these slots from now on.
    pub(crate) fn end_claims(&mut self, slots: &SlotSet) {
        self.changed_hands(slots);
        self.by_epoch.end_claims(slots);
    }

    /// Slots have a new owner, by the word of the former one. It may have given some away.
    pub(crate) fn inherited(&mut self, slots: &SlotSet) {
        self.unconfirmed = union(&self.unconfirmed, slots);
    }

    /// Whether an owner of these slots is yet to claim some of them itself.
    pub(crate) fn awaits_claim(&self, slots: &SlotSet) -> bool {
        let meets = |awaited: &SlotSet| !awaited.is_empty() && !common(awaited, slots).is_empty();
        meets(&self.unconfirmed) || meets(&self.promised)
    }

    /// Slots of which nobody knows that their owner, by our table, claims them: whoever else does
    /// may have them.
    pub(crate) fn unclaimed(&self) -> SlotSet {
        union(&self.disowned, &self.unconfirmed)
    }

    /// Ends, or redirects, moves of slots that a node has taken.
    pub(crate) fn close_taken(
        &mut self,
        nodes: &Nodes,
        context: &mut Context,
        taker: NodeId,
        taken: &SlotSet,
    ) {
        if !nodes.same_shard(taker, nodes.my_id()) {
            let defended = self.defended_against(taker).unwrap_or(&SlotSet::EMPTY);
            self.stop_defending(&minus(taken, defended));
            self.migrating.retain(|slot, to| {
                // A slot with an entry has only changed its primary.
                let ended = taken.contains(*slot) && !self.versions.binding().contains(*slot);
                if ended {
                    let text = format!("Slot {slot} is no longer being migrated to node {to}");
                    context.log(LogLevel::Notice, text);
                }
                !ended
            });
        }
        self.importing.retain(|slot, from| {
            if !taken.contains(*slot) || *from == taker {
                return true;
            }
            if nodes.same_shard(taker, *from) {
                *from = taker;
                return true;
            }
            if self.versions.binding().contains(*slot) {
                return true;
            }
            if nodes.me().is_replica_of(taker) {
                // The primary's claim has overtaken its SETSLOT NODE.
                self.by_epoch.defend(nodes, *from, &SlotSet::from_iter([*slot]));
            }
            let text = format!("Slot {slot} is no longer being imported from node {from}");
            context.log(LogLevel::Notice, text);
            false
        });
    }

    /// The node that slots migrate to has been replaced by another of its shard, which claims slots
    /// by this epoch. True if a migration has a new target.
    pub(crate) fn follow_target(
        &mut self,
        nodes: &Nodes,
        successor: NodeId,
        epoch: Epoch,
        claimed: &SlotSet,
    ) -> bool {
        let mut moved = false;
        for (slot, to) in &mut self.migrating {
            let replaced = nodes
                .get(*to)
                .is_some_and(|target| target.config_epoch < epoch || target.is_replica());
            if !claimed.contains(*slot)
                && *to != successor
                && replaced
                && nodes.same_shard(*to, successor)
            {
                *to = successor;
                moved = true;
            }
        }
        moved
    }

    /// As [`OpenSlots::follow_target`], for targets that are replicas. ASK would lead to a node
    /// that redirects back. A SETSLOT may name one if it arrives after the claim of its successor.
    pub(crate) fn follow_demoted_targets(&mut self, nodes: &Nodes) -> bool {
        let targets: BTreeSet<NodeId> = self.migrating.values().copied().collect();
        let demoted = targets.iter().filter_map(|id| nodes.get(*id)).filter(|it| it.is_replica());
        let successors = demoted.filter_map(|target| primary_of(nodes, target.shard));
        let mut moved = false;
        for node in successors.filter(|node| node.shard != nodes.me().shard) {
            moved |= self.follow_target(nodes, node.id, node.config_epoch, node.slots.set());
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{id, three_shards};

    #[test]
    fn a_migration_to_a_replica_goes_to_its_primary_unless_that_is_of_this_shard() {
        let slot = Slot::new(6000).expect("a slot");
        for (me, target) in [(2, 1), (1, 4)] {
            let mut open = OpenSlots::default();
            open.migrate(slot, id(4));
            assert_eq!(open.follow_demoted_targets(&three_shards(me)), target != 4);
            assert_eq!(open.migrating()[&slot], id(target));
        }
    }

    #[test]
    fn open_slots_survive_as_a_field_and_what_is_malformed_is_passed_over() {
        let slot = |number| Slot::new(number).expect("a slot");
        let node = |byte| NodeId([byte; 20]);
        let mut open = OpenSlots::default();
        open.import(slot(7), node(1));
        open.import(slot(16_383), node(2));
        open.migrate(slot(0), node(3));
        let field = open.to_field();
        assert_eq!(field, format!("7<{},16383<{},0>{},", node(1), node(2), node(3)));

        let mut taken = OpenSlots::default();
        taken.migrate(slot(5), node(9));
        taken.take_field(&format!("{field}16384<{},x>{},3>y,8,,<>", node(1), node(1)));
        assert_eq!(taken.migrating(), open.migrating());
        assert_eq!(taken.importing(), open.importing());
    }
}
