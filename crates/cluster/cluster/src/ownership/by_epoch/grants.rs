//! Slots that this node has allowed another one to claim, until the outcome is known.
//!
//! The target's claim normally wins by its epoch. But this node may take a higher epoch before it
//! hears that claim, as when two nodes exchange slots. A majority may have confirmed the claim by
//! then, so the target may have served writes. The source must not serve the slots again:
//!
//! - It yields to a confirmed claim, although its own epoch is higher. The target defends such
//!   slots (`stale_claimants.rs`), so the two never yield to each other.
//! - It does not reclaim the slots while it hears the target claim them. A header only says that
//!   some of its slots are provisional, so these may be confirmed.
//!
//! A restart forgets the grants, as it forgets their moves.

use crate::bus::Header;
use crate::slot_sets::{common, minus, union};
use tessera_slot::{Epoch, Millis, NodeId, SlotSet};

#[derive(Clone, Debug)]
struct Grant {
    target: NodeId,
    slots: SlotSet,
    /// A claim up to this epoch may be from a time when the target owned the slots before.
    stale_up_to: Epoch,
    /// When the target's latest header came, if that has claimed the slots.
    claimed_at: Option<Millis>,
}

/// This node's open grants. A slot is in at most one.
#[derive(Clone, Debug, Default)]
pub(super) struct Grants(Vec<Grant>);

impl Grants {
    /// `target` may claim these slots, by an epoch above `stale_up_to`.
    pub(super) fn add(&mut self, target: NodeId, slots: &SlotSet, stale_up_to: Epoch) {
        self.end(slots);
        self.0.push(Grant { target, slots: slots.clone(), stale_up_to, claimed_at: None });
    }

    /// These slots have changed hands, or were reclaimed.
    pub(super) fn end(&mut self, slots: &SlotSet) {
        self.0.retain_mut(|grant| {
            grant.slots = minus(&grant.slots, slots);
            !grant.slots.is_empty()
        });
    }

    /// The slots that a node may claim by this epoch.
    pub(super) fn to(&self, target: NodeId, epoch: Epoch) -> SlotSet {
        let grants = self.0.iter().filter(|it| it.target == target && epoch > it.stale_up_to);
        grants.fold(SlotSet::EMPTY, |all, grant| union(&all, &grant.slots))
    }

    /// Records what a primary claims in a header that no other has overtaken.
    pub(super) fn note_claim(&mut self, sender: NodeId, header: &Header, now: Millis) {
        for grant in self.0.iter_mut().filter(|grant| grant.target == sender) {
            let is_claimed = header.config_epoch > grant.stale_up_to
                && !common(&grant.slots, &header.slots).is_empty();
            grant.claimed_at = is_claimed.then_some(now);
        }
    }

    /// When a target was last heard to claim some of these slots; `None`: none claims them.
    pub(super) fn claimed_at(&self, slots: &SlotSet) -> Option<Millis> {
        let grants = self.0.iter().filter(|grant| !common(&grant.slots, slots).is_empty());
        grants.filter_map(|grant| grant.claimed_at).max()
    }
}
