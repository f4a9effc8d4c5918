//! Lists slots under the primary of the shard that their entry names.
//!
//! Entries choose the shard. Claims and config epochs only choose the primary within it.

use super::entry::{Entry, Owner};
use super::table::SlotTable;
use super::versions::Versions;
use super::{Outcome, Ownership};
use crate::context::Context;
use crate::node::{Node, ShardId};
use crate::nodes::Nodes;
use crate::slot_sets::{common, minus, union};
use tessera_slot::{NodeId, SlotSet};

/// The primary of a shard, as far as this node knows.
pub(crate) fn primary_of(nodes: &Nodes, shard: ShardId) -> Option<&Node> {
    let me = nodes.me();
    let own = me.primary().unwrap_or(me.id);
    let primaries = nodes.iter().filter(|node| node.shard == shard && node.is_primary());
    primaries.max_by_key(|node| (node.id == own, node.config_epoch, node.serves_slots()))
}

impl Ownership<'_> {
    /// Takes committed entries that are newer than the known ones.
    pub(crate) fn take_entries(&mut self, news: &SlotTable) {
        let before = std::mem::take(&mut self.open.versions);
        self.open.versions = Versions::new(before.table().merged(news));
        // A slot may have moved once more before it was left to Redis' rule.
        let skipped = news.zip(before.table(), |new, old| {
            let old = old.filter(|old| old.owner.is_binding())?;
            new.filter(|new| !new.owner.is_binding() && new.version > old.version)
        });
        for (range, Entry { owner, .. }) in skipped.iter() {
            let primary = primary_of(self.nodes, owner.listed_at()).map(|node| node.id);
            self.nodes.assign(&range.slots().collect(), primary);
        }
        self.open.end_claims(&news.slots(Owner::is_binding));
        self.place();
        self.context.changed();
    }

    /// Moves the slots that are listed outside their shard.
    pub(crate) fn place(&mut self) {
        let revision = Some(self.nodes.slots_revision());
        if self.open.versions.placed_at == revision {
            debug_assert!(self.misplaced().is_empty(), "a change of slots has not been counted");
            return;
        }
        let misplaced = self.misplaced();
        self.open.versions.placed_at = revision.filter(|_| misplaced.is_empty());
        for (shard, slots) in misplaced {
            let primary = primary_of(self.nodes, shard).map(|node| node.id);
            if primary.is_some() || self.nodes.iter().any(|node| node.slots.meets(&slots)) {
                let own = self.nodes.me().shard;
                let is_loser = |node: &Node| node.shard == own && node.slots.meets(&slots);
                let can_wait =
                    self.nodes.is_bystander() && shard != own && !self.nodes.iter().any(is_loser);
                self.nodes.assign(&slots, primary);
                self.open.changed_hands(&slots);
                self.note_change(can_wait, Context::changed);
            }
        }
    }

    /// The slots of each shard that none of its nodes lists.
    fn misplaced(&self) -> Vec<(ShardId, SlotSet)> {
        let by_shard = self.open.versions.by_shard();
        if by_shard.is_empty() {
            return Vec::new();
        }
        let owners = self.nodes.iter().filter(|node| !node.slots.is_empty());
        let mut owners: Vec<(ShardId, &Node)> = owners.map(|node| (node.shard, node)).collect();
        owners.sort_unstable_by_key(|(shard, _)| *shard);
        let mut misplaced = Vec::new();
        for (shard, ranges) in by_shard {
            let first = owners.partition_point(|(other, _)| other < shard);
            let own = || owners[first..].iter().take_while(|(other, _)| other == shard);
            if own().any(|(_, node)| ranges.iter().all(|range| node.slots.covers(*range))) {
                continue;
            }
            let slots = ranges.iter().copied().collect();
            let slots = own().fold(slots, |left, (_, node)| minus(&left, node.slots.set()));
            if !slots.is_empty() {
                misplaced.push((*shard, slots));
            }
        }
        misplaced
    }

    /// A node's claim, corrected by the entries. It neither takes a slot from another shard nor
    /// gives one up. With `is_shard_sure` it covers all slots of the node's shard, since the node
    /// may not have heard of them yet.
    pub(crate) fn corrected_claim(
        &self,
        id: NodeId,
        claimed: &SlotSet,
        is_shard_sure: bool,
    ) -> SlotSet {
        let Some(node) = self.nodes.get(id) else { return claimed.clone() };
        let versions = &self.open.versions;
        let mut fixed = versions.binding().clone();
        if node.shard != self.nodes.me().shard {
            fixed = union(&fixed, &self.open.undecided.proposed);
        }
        let mut of_shard = versions.listed_at(node.shard);
        if !is_shard_sure {
            of_shard = common(&of_shard, claimed);
        }
        let unchanged = common(node.slots.set(), &fixed);
        union(&union(&minus(claimed, &fixed), &unchanged), &of_shard)
    }

    /// Another shard has acquired slots of this one. If they were the last, this node may follow
    /// that shard's primary. `None`: it stays where it is.
    pub(crate) fn follow_acquirer(&mut self, lost: &SlotSet) -> Option<Vec<Outcome>> {
        let winner = self.nodes.others().find(|node| node.slots.meets(lost))?.id;
        let outcomes = self.follow_if_empty(winner, &SlotSet::EMPTY);
        if self.nodes.me().is_primary() {
            self.log_if_emptied(winner);
        }
        outcomes
    }
}
