//! Moves by Redis' rule: the target claims the slots, and the higher config epoch wins.
//!
//! Redis, Valkey and Tessera nodes without slot versions know no other way. These modules make such
//! moves as safe as the rule allows. A long partition can still undo one.

mod claims;
mod defence;
mod grants;
pub(crate) mod provisional;
mod stale_claimants;

use crate::Unreadable;
use crate::bus::Header;
use crate::nodes::Nodes;
use crate::slot_sets::{minus, union};
use grants::Grants;
use provisional::ProvisionalClaim;
use stale_claimants::StaleClaimants;
use std::collections::BTreeSet;
use tessera_slot::{Millis, NodeId, SlotSet};

/// The state of this node's moves by config epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct EpochMoves {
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

impl EpochMoves {
    /// The variables for nodes.conf, each after a blank.
    pub(crate) fn to_vars(&self, has_imports: bool) -> String {
        let mut text = String::new();
        let claimants = self.claimants.to_text();
        if !claimants.is_empty() {
            text.push_str(&format!(" slotRivals {claimants}"));
        }
        if self.provisional.is_open() {
            text.push_str(&format!(" provisionalSlots {}", self.provisional.sources.to_text()));
        }
        if self.has_successor && has_imports {
            text.push_str(" hasSuccessor 1");
        }
        text
    }

    /// Reads a variable of nodes.conf, whose name is in lowercase. Unknown ones are skipped.
    pub(crate) fn read_var(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        match name {
            "hassuccessor" => self.has_successor = value == "1",
            "provisionalslots" => {
                self.provisional.sources =
                    StaleClaimants::parse(value).ok_or("provisionalSlots is malformed")?;
                self.provisional.is_withdrawn = true;
            }
            "slotrivals" => {
                self.claimants = StaleClaimants::parse(value).ok_or("slotRivals is malformed")?;
            }
            _ => {}
        }
        Ok(())
    }

    /// The stale claimants, as a replica learns them in a full resync.
    pub(crate) fn to_field(&self) -> String {
        self.claimants.to_text()
    }

    /// Takes the stale claimants of this replica's primary.
    pub(crate) fn take_field(&mut self, text: &str) -> Result<(), Unreadable> {
        self.claimants.adopt(text)
    }

    /// Whether this node has a claim that waits for a majority.
    pub(crate) fn is_provisional(&self) -> bool {
        self.provisional.is_open()
    }

    pub(crate) fn provisional_slots(&self) -> SlotSet {
        self.provisional.sources.slots()
    }

    /// The provisional claim, for the cutover.
    pub(crate) fn claim(&self) -> &ProvisionalClaim {
        &self.provisional
    }

    pub(crate) fn claim_mut(&mut self) -> &mut ProvisionalClaim {
        &mut self.provisional
    }

    /// The claim to these slots is confirmed, so they are defended from now on.
    pub(crate) fn confirm(&mut self, slots: &SlotSet) {
        self.claimants.take_from(&mut self.provisional.sources, slots);
    }

    /// This shard has got slots, which the shard of `former` may still claim.
    pub(crate) fn defend(&mut self, nodes: &Nodes, former: NodeId, slots: &SlotSet) {
        self.claimants.add(nodes, former, slots);
    }

    pub(crate) fn defended_against(&self, node: NodeId) -> Option<&SlotSet> {
        self.claimants.slots_of(node)
    }

    pub(crate) fn stop_defending(&mut self, slots: &SlotSet) {
        self.claimants.give_up(slots);
    }

    /// Allows `to` to claim slots of this node. True if they were defended against it.
    pub(crate) fn grant(&mut self, nodes: &Nodes, to: NodeId, slots: &SlotSet) -> bool {
        let was_defended = self.claimants.release(to, slots);
        let mut stale_up_to = nodes.me().config_epoch;
        if !was_defended {
            // The target may not have heard this node's epoch, and choose a lower one.
            stale_up_to = stale_up_to.min(nodes.epoch_of(to));
        }
        self.grants.add(to, slots, stale_up_to);
        was_defended
    }

    /// Notes it if a header claims slots that were granted to its sender.
    pub(crate) fn note_claim(&mut self, sender: NodeId, header: &Header, now: Millis) {
        self.grants.note_claim(sender, header, now);
    }

    /// When granted slots were last claimed by their target.
    pub(crate) fn claimed_at(&self, slots: &SlotSet) -> Option<Millis> {
        self.grants.claimed_at(slots)
    }

    pub(crate) fn end_grants(&mut self, slots: &SlotSet) {
        self.grants.end(slots);
    }

    /// The lost slots whose keys stay, since the claim to them may be provisional.
    pub(crate) fn kept(&self) -> &SlotSet {
        &self.kept
    }

    pub(crate) fn keep(&mut self, slots: &SlotSet) {
        self.kept = union(&self.kept, slots);
    }

    /// Only slots that this node owns are provisional. Slots that its shard owns or imports are
    /// not kept for another.
    pub(crate) fn match_owned(&mut self, nodes: &Nodes, imported: &SlotSet) {
        let me = nodes.me();
        self.provisional.sources.give_up(&minus(&SlotSet::FULL, me.slots.set()));
        let primary = me.primary().and_then(|id| nodes.get(id)).unwrap_or(me);
        self.kept = minus(&minus(&self.kept, primary.slots.set()), imported);
    }

    /// Entries decide the owner of these slots from now on.
    pub(crate) fn end_claims(&mut self, slots: &SlotSet) {
        self.claimants.give_up(slots);
        self.provisional.sources.give_up(slots);
        self.kept = minus(&self.kept, slots);
    }

    /// This node has a new primary.
    pub(crate) fn follow(&mut self, stays_in_shard: bool) {
        self.has_successor = false;
        self.claimants.forget_claims();
        if !stays_in_shard {
            self.kept = SlotSet::EMPTY;
        }
    }

    /// A node is no longer in the table.
    pub(crate) fn forget(&mut self, id: NodeId) {
        self.outdone.remove(&id);
        self.claimants.release(id, &SlotSet::FULL);
        self.provisional.sources.release(id, &SlotSet::FULL);
    }

    pub(crate) fn has_moved(&self) -> bool {
        self.has_moved
    }

    /// The cluster is no longer mixed.
    pub(crate) fn forget_moves(&mut self) {
        self.has_moved = false;
    }

    /// Slots move from or to this shard without a handover.
    pub(crate) fn note_move(&mut self, nodes: &Nodes) {
        self.has_moved |= nodes.is_mixed();
    }

    /// The nodes that are yet to show that they have given slots up.
    pub(crate) fn former_owners(&self) -> Vec<NodeId> {
        self.outdone.iter().copied().chain(self.claimants.ids()).collect()
    }

    /// This node has a slot that was another's.
    pub(crate) fn outdo(&mut self, former: NodeId) {
        self.outdone.insert(former);
    }

    /// Whether this node has a slot that was this one's, and may not have outdone it.
    pub(crate) fn must_outdo(&self, former: NodeId) -> bool {
        self.outdone.contains(&former)
    }

    /// Whether a healthy primary may still have to be outdone.
    pub(crate) fn awaits_former_owner(&self, nodes: &Nodes) -> bool {
        let mut formers = self.outdone.iter().filter_map(|id| nodes.get(*id));
        formers.any(|node| node.is_primary() && node.is_healthy())
    }

    /// The former owner of slots has given them up, or was beaten.
    pub(crate) fn has_outdone(&mut self, former: NodeId) {
        self.outdone.remove(&former);
    }

    /// This node may have been replaced: whatever it has got is perhaps another's by now.
    pub(crate) fn outdo_nobody(&mut self) {
        self.outdone.clear();
    }
}
