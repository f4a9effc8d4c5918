//! No two primaries claim one slot in one config epoch.
//!
//! The protocol has two exceptions once an operator moves slots. The owners of a moved slot may
//! have the same epoch. And a primary raises its epoch for a move without a vote, so its replica
//! may be elected in that very epoch before anybody has heard of it.

use std::collections::{BTreeMap, BTreeSet};
use tessera_cluster::Claims;
use tessera_slot::{Epoch, NodeId, Slot, SlotSet};

/// The claims: which node has claimed which slots in which epoch.
#[derive(Debug, Default)]
pub(crate) struct OneOwner {
    claimed: BTreeMap<Epoch, BTreeMap<NodeId, SlotSet>>,
    /// The nodes that were primaries when they were last seen, with their epochs.
    primaries: BTreeMap<NodeId, Epoch>,
    /// The epochs that primaries have taken without a vote, since the first move.
    unvoted: BTreeSet<(Epoch, NodeId)>,
}

impl OneOwner {
    pub(crate) fn check(&mut self, claims: &Claims<'_>, moved: &SlotSet, seed: u64) {
        let (epoch, id) = (claims.config_epoch, claims.id);
        if !claims.is_primary {
            self.primaries.remove(&id);
            return;
        }
        let is_raised = self.primaries.insert(id, epoch).is_some_and(|before| before < epoch);
        if is_raised && !moved.is_empty() {
            self.unvoted.insert((epoch, id));
        }
        let in_epoch = self.claimed.entry(epoch).or_default();
        if claims.slots.is_empty() || in_epoch.get(&id) == Some(claims.slots) {
            return;
        }
        for (&other, slots) in in_epoch.iter().filter(|(other, _)| **other != id) {
            if [id, other].iter().any(|node| self.unvoted.contains(&(epoch, *node))) {
                continue;
            }
            let is_shared = |slot: &Slot| slots.contains(*slot) && !moved.contains(*slot);
            if let Some(slot) = claims.slots.iter().find(is_shared) {
                panic!("slot {slot} is claimed by {id} and {other} in epoch {epoch}, seed {seed}");
            }
        }
        in_epoch.insert(id, claims.slots.clone());
    }
}
