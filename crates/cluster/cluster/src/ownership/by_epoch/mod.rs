//! Moves by Redis' rule: the target claims the slots, and the higher config epoch wins.
//!
//! Redis and Valkey know no other way. These modules make such moves as safe as the rule allows. A
//! long partition can still undo one.
//!
//! The state is private to this folder. The rest of the crate uses the methods that it adds to
//! [`OpenSlots`], which owns that state, and to [`Ownership`](super::Ownership).

mod claims;
mod cutover;
mod defense;
mod grants;
mod provisional;
mod stale_claimants;

use super::open_slots::OpenSlots;
use crate::Unreadable;
use crate::nodes::Nodes;
use crate::slot_sets::{minus, union};
use grants::Grants;
use provisional::ProvisionalClaim;
use stale_claimants::StaleClaimants;
use std::collections::BTreeSet;
use tessera_slot::{NodeId, SlotSet};

/// The state of this node's moves by config epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct EpochMoves {
    /// The former owners of slots that this node has taken over as a whole, as long as one of them
    /// may have a higher epoch that this node has not heard of. A restart forgets them on purpose:
    /// such an owner keeps its keys until it is beaten, and serves them again after a while.
    outdone: BTreeSet<NodeId>,
    claimants: StaleClaimants,
    provisional: ProvisionalClaim,
    grants: Grants,
    /// Slots that this shard has lost to a claim which may be provisional. Their keys stay until
    /// the new owner says that it is not. After a restart they are orphaned keys
    /// (`orphaned_keys.rs`).
    kept: SlotSet,
    /// Another node of this shard has replaced this one, which may have kept a few slots. The
    /// imports are the successor's to end. nodes.conf says so as long as there are any.
    has_successor: bool,
    /// Slots have moved from or to this shard since the cluster became mixed.
    has_moved: bool,
}

/// The owner keeps this state in step with its own.
impl EpochMoves {
    /// Only slots that this node owns are provisional. Slots that its shard owns or imports are
    /// not kept for another.
    pub(super) fn match_owned(&mut self, nodes: &Nodes, imported: &SlotSet) {
        let me = nodes.me();
        self.provisional.sources.give_up(&minus(&SlotSet::FULL, me.slots.set()));
        let primary = me.primary().and_then(|id| nodes.get(id)).unwrap_or(me);
        self.kept = minus(&minus(&self.kept, primary.slots.set()), imported);
    }

    /// Entries decide the owner of these slots from now on.
    pub(super) fn end_claims(&mut self, slots: &SlotSet) {
        self.claimants.give_up(slots);
        self.provisional.sources.give_up(slots);
        self.kept = minus(&self.kept, slots);
    }

    /// A node is no longer in the table.
    pub(super) fn forget(&mut self, id: NodeId) {
        self.outdone.remove(&id);
        self.claimants.release(id, &SlotSet::FULL);
        self.provisional.sources.release(id, &SlotSet::FULL);
    }

    /// This shard has got slots, which the shard of `former` may still claim.
    pub(super) fn defend(&mut self, nodes: &Nodes, former: NodeId, slots: &SlotSet) {
        self.claimants.add(nodes, former, slots);
    }
}

/// The state in nodes.conf and in snapshots.
impl OpenSlots {
    /// The variables for nodes.conf, each after a space.
    pub(crate) fn claim_vars(&self) -> String {
        let (moves, mut text) = (&self.by_epoch, String::new());
        let claimants = moves.claimants.to_text();
        if !claimants.is_empty() {
            text.push_str(&format!(" slotRivals {claimants}"));
        }
        if moves.provisional.is_open() {
            text.push_str(&format!(" provisionalSlots {}", moves.provisional.sources.to_text()));
        }
        if moves.has_successor && !self.importing().is_empty() {
            text.push_str(" hasSuccessor 1");
        }
        text
    }

    /// Reads a variable of nodes.conf, whose name is in lowercase. Unknown ones are skipped.
    pub(crate) fn read_claim_var(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        let moves = &mut self.by_epoch;
        match name {
            "hassuccessor" => moves.has_successor = value == "1",
            "provisionalslots" => {
                moves.provisional.sources =
                    StaleClaimants::parse(value).ok_or("provisionalSlots is malformed")?;
                moves.provisional.is_withdrawn = true;
            }
            "slotrivals" => {
                moves.claimants = StaleClaimants::parse(value).ok_or("slotRivals is malformed")?;
            }
            _ => {}
        }
        Ok(())
    }

    /// The stale claimants, as a replica learns them in a full resync.
    pub(crate) fn claimants_field(&self) -> String {
        self.by_epoch.claimants.to_text()
    }

    /// Takes the stale claimants of this replica's primary.
    pub(crate) fn take_claimants_field(&mut self, text: &str) -> Result<(), Unreadable> {
        self.by_epoch.claimants.adopt(text)
    }
}

/// The effects of these moves on routing, commands and failovers.
impl OpenSlots {
    /// Whether this node has a claim that waits for a majority.
    pub(crate) fn has_provisional_claim(&self) -> bool {
        self.by_epoch.provisional.is_open()
    }

    pub(crate) fn provisional_slots(&self) -> SlotSet {
        self.by_epoch.provisional.sources.slots()
    }

    /// The lost slots whose keys stay, since the claim to them may be provisional.
    pub(crate) fn kept_slots(&self) -> &SlotSet {
        &self.by_epoch.kept
    }

    pub(super) fn keep_slots(&mut self, slots: &SlotSet) {
        self.by_epoch.kept = union(&self.by_epoch.kept, slots);
    }

    /// This shard has got slots, which the shard of `former` may still claim.
    pub(crate) fn defend(&mut self, nodes: &Nodes, former: NodeId, slots: &SlotSet) {
        self.by_epoch.defend(nodes, former, slots);
    }

    pub(crate) fn defended_against(&self, node: NodeId) -> Option<&SlotSet> {
        self.by_epoch.claimants.slots_of(node)
    }

    pub(crate) fn stop_defending(&mut self, slots: &SlotSet) {
        self.by_epoch.claimants.give_up(slots);
    }

    /// This node has a new primary.
    pub(super) fn note_new_primary(&mut self, stays_in_shard: bool) {
        self.by_epoch.has_successor = false;
        self.by_epoch.claimants.forget_claims();
        if !stays_in_shard {
            self.by_epoch.kept = SlotSet::EMPTY;
        }
    }

    /// Slots move from or to this shard without a handover.
    pub(crate) fn note_unversioned_move(&mut self, nodes: &Nodes) {
        self.by_epoch.has_moved |= nodes.is_mixed();
    }

    /// Whether slots have moved that way since the cluster became mixed.
    pub(crate) fn has_unversioned_moves(&self) -> bool {
        self.by_epoch.has_moved
    }

    /// The cluster is no longer mixed.
    pub(crate) fn forget_unversioned_moves(&mut self) {
        self.by_epoch.has_moved = false;
    }

    /// The nodes that are yet to show that they have given slots up.
    pub(crate) fn former_owners(&self) -> Vec<NodeId> {
        self.by_epoch.outdone.iter().copied().chain(self.by_epoch.claimants.ids()).collect()
    }

    /// This node has a slot that was another's.
    pub(super) fn note_former_owner(&mut self, former: NodeId) {
        self.by_epoch.outdone.insert(former);
    }

    /// Whether this node has a slot that was this one's, and may not have outdone it.
    pub(super) fn must_outdo(&self, former: NodeId) -> bool {
        self.by_epoch.outdone.contains(&former)
    }

    /// Whether a healthy primary may still have to be outdone.
    pub(crate) fn awaits_former_owner(&self, nodes: &Nodes) -> bool {
        let mut formers = self.by_epoch.outdone.iter().filter_map(|id| nodes.get(*id));
        formers.any(|node| node.is_primary() && node.is_healthy())
    }

    /// This node may have been replaced: whatever it has got is perhaps another's by now.
    pub(crate) fn outdo_nobody(&mut self) {
        self.by_epoch.outdone.clear();
    }
}
