//! Moves by Redis' rule: the target claims the slots, and the higher config epoch wins.
//!
//! Redis, Valkey and Tessera nodes without slot versions know no other way. These modules make such
//! moves as safe as the rule allows. A long partition can still undo one.

mod claims;
mod defence;
pub(crate) mod grants;
pub(crate) mod provisional;
pub(crate) mod stale_claimants;

use crate::nodes::Nodes;
use grants::Grants;
use provisional::ProvisionalClaim;
use stale_claimants::StaleClaimants;
use std::collections::BTreeSet;
use tessera_slot::{NodeId, SlotSet};

/// The state of this node's moves by config epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct EpochMoves {
    /// The former owners of slots that this node has taken over as a whole, as long as one of them
    /// may have a higher epoch that this node has not heard of. A restart forgets them on purpose:
    /// such an owner keeps its keys until it is beaten, and serves them again after a while.
    outdone: BTreeSet<NodeId>,
    pub(crate) claimants: StaleClaimants,
    pub(crate) provisional: ProvisionalClaim,
    pub(crate) grants: Grants,
    /// Slots that this shard has lost to a claim which may be provisional. Their keys stay until
    /// the new owner says that it is not. After a restart they are orphaned keys
    /// (`orphaned_keys.rs`).
    pub(crate) kept: SlotSet,
    /// Another node of this shard has replaced this one, which may have kept a few slots. The
    /// imports are the successor's to end. nodes.conf says so as long as there are any.
    pub(crate) has_successor: bool,
    /// Slots have moved from or to this shard since the cluster became mixed.
    pub(crate) has_moved: bool,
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
