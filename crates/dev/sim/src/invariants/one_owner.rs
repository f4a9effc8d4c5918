//! A slot has one owner, also while it moves.
//!
//! - Two shards with durable writes never take writes for one slot, not even for a moment.
//! - No two primaries claim one slot in one config epoch, unless a release or its decline lies in
//!   between.
//!
//! The second rule has an exception. A primary raises its epoch for a move without a vote, so its
//! replica may be elected in that very epoch before anybody has heard of it.

use crate::net::HostId;
use crate::process::Host;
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
    /// The slots whose move has been ordered.
    ordered: SlotSet,
}

/// Two hosts take writes for this slot right now.
pub(super) fn check_writers(pair: [HostId; 2], hosts: &[Host], slot: Slot, now: u64, seed: u64) {
    let [one, other] = pair.map(|host| &hosts[host]);
    let are_durable = one.commits_writes() && other.commits_writes();
    assert!(
        !are_durable || one.shard_id() == other.shard_id(),
        "the shards of {pair:?} both own slot {slot} at {now}, seed {seed}"
    );
}

impl OneOwner {
    pub(crate) fn move_ordered(&mut self, slots: &SlotSet) {
        self.ordered = self.ordered.combined(slots, |old, new| old | new);
    }

    /// A release ends the earlier claims, but only if somebody has ordered the move.
    pub(crate) fn released(&mut self, slots: &SlotSet) {
        let released = slots.combined(&self.ordered, |slots, ordered| slots & ordered);
        for claimed in self.claimed.values_mut().flat_map(BTreeMap::values_mut) {
            *claimed = claimed.combined(&released, |claimed, released| claimed & !released);
        }
    }

    pub(crate) fn check(&mut self, claims: &Claims<'_>, exempt: &SlotSet, seed: u64) {
        let (epoch, id) = (claims.config_epoch, claims.id);
        if !claims.is_primary {
            self.primaries.remove(&id);
            return;
        }
        let is_raised = self.primaries.insert(id, epoch).is_some_and(|before| before < epoch);
        if is_raised && !self.ordered.is_empty() {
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
            let is_shared = |slot: &Slot| slots.contains(*slot) && !exempt.contains(*slot);
            if let Some(slot) = claims.slots.iter().find(is_shared) {
                panic!("slot {slot} is claimed by {id} and {other} in epoch {epoch}, seed {seed}");
            }
        }
        in_epoch.insert(id, claims.slots.clone());
    }
}
