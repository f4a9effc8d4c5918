//! Slots that have come to this shard, while their former shard may still claim them.
//!
//! SETSLOT NODE takes an epoch without a vote, so the source's epoch may be higher. The source's
//! replica may also be elected before it hears of the move. By the rule of epochs the slot would go
//! back, and the target would delete the only copy of its keys.
//!
//! So each node of the source's shard is a *stale claimant* until it has spoken without the slot. A
//! stale claimant's claim does not take the slot from this node, which takes a higher epoch
//! instead. Replicas note stale claimants too, for the case that they take over. nodes.conf keeps
//! them in a variable, which Redis and Valkey pass over. A full synchronization brings them in a
//! field of the payload.
//!
//! Slots that come as a whole have stale claimants once their claim is confirmed
//! (`provisional.rs`).

use crate::Unreadable;
use crate::nodes::Nodes;
use crate::slot_sets::{common, minus, parse_range, union};
use std::collections::BTreeMap;
use tessera_slot::{NodeId, SlotSet};

/// How often a stale claimant is outbid. Two nodes that were both given a slot must not go on for
/// ever.
const BIDS: u8 = 8;

#[derive(Clone, PartialEq, Debug, Default)]
struct StaleClaimant {
    slots: SlotSet,
    bids: u8,
    /// The slots that this replica has heard its primary claim since they came.
    claimed: SlotSet,
}

/// The nodes that may still claim slots of this shard.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct StaleClaimants(BTreeMap<NodeId, StaleClaimant>);

impl StaleClaimants {
    /// This shard has got slots from the shard of `former`.
    pub(super) fn add(&mut self, nodes: &Nodes, former: NodeId, slots: &SlotSet) {
        let shard = nodes.get(former).map(|node| node.shard);
        for node in nodes.others().filter(|node| Some(node.shard) == shard) {
            let claimant = self.0.entry(node.id).or_default();
            let claimed = minus(&claimant.claimed, slots);
            *claimant = StaleClaimant { slots: union(&claimant.slots, slots), bids: 0, claimed };
        }
    }

    /// Takes the stale claimants for these slots over from `other`.
    pub(super) fn take_from(&mut self, other: &mut StaleClaimants, slots: &SlotSet) {
        for (id, given) in &other.0 {
            let added = common(&given.slots, slots);
            if !added.is_empty() {
                let claimant = self.0.entry(*id).or_default();
                (claimant.slots, claimant.bids) = (union(&claimant.slots, &added), 0);
            }
        }
        other.give_up(slots);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The slots that have any stale claimant.
    pub(super) fn slots(&self) -> SlotSet {
        self.0.values().fold(SlotSet::EMPTY, |all, claimant| union(&all, &claimant.slots))
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.0.keys().copied().collect()
    }

    /// The slots for which a node is a stale claimant.
    pub(super) fn slots_of(&self, id: NodeId) -> Option<&SlotSet> {
        self.0.get(&id).map(|claimant| &claimant.slots)
    }

    /// A node is not a stale claimant for these slots any more. True if it was one.
    pub(super) fn release(&mut self, id: NodeId, slots: &SlotSet) -> bool {
        let Some(claimant) = self.0.get_mut(&id) else { return false };
        let was_claimant = !common(&claimant.slots, slots).is_empty();
        claimant.slots = minus(&claimant.slots, slots);
        if claimant.slots.is_empty() {
            self.0.remove(&id);
        }
        was_claimant
    }

    /// These slots are not defended any more.
    pub(super) fn give_up(&mut self, slots: &SlotSet) {
        for id in self.ids() {
            self.release(id, slots);
        }
    }

    /// This replica's primary claims slots. Gives all defended slots that it has claimed so far.
    pub(super) fn note_claim(&mut self, slots: &SlotSet) -> SlotSet {
        let mut all = SlotSet::EMPTY;
        for claimant in self.0.values_mut() {
            claimant.claimed = common(&claimant.slots, &union(&claimant.claimed, slots));
            all = union(&all, &claimant.claimed);
        }
        all
    }

    /// This replica takes the stale claimants of its primary, which has claimed all their slots.
    pub(super) fn adopt(&mut self, text: &str) -> Result<(), Unreadable> {
        *self = match text {
            "" => StaleClaimants::default(),
            _ => StaleClaimants::parse(text).ok_or(Unreadable::Malformed)?,
        };
        self.note_claim(&SlotSet::FULL);
        Ok(())
    }

    /// This replica has another primary, which has claimed nothing yet.
    pub(super) fn forget_claims(&mut self) {
        self.0.values_mut().for_each(|claimant| claimant.claimed = SlotSet::EMPTY);
    }

    /// Counts a bid against a stale claimant. False if there were too many: it is not a stale
    /// claimant from now on.
    pub(super) fn bid(&mut self, id: NodeId) -> bool {
        let Some(claimant) = self.0.get_mut(&id).filter(|claimant| claimant.bids < BIDS) else {
            self.0.remove(&id);
            return false;
        };
        claimant.bids += 1;
        true
    }

    /// The value of the variable in nodes.conf, such as `id:7:9-12:+7,id:7`. Empty without stale
    /// claimants. A range with a plus sign names slots that this replica's primary has claimed.
    pub(super) fn to_text(&self) -> String {
        let of_one = |(id, claimant): (&NodeId, &StaleClaimant)| {
            let slots = claimant.slots.ranges().map(|range| format!(":{range}"));
            let claimed = claimant.claimed.ranges().map(|range| format!(":+{range}"));
            slots.chain(claimed).fold(id.to_string(), |text, range| text + &range)
        };
        self.0.iter().map(of_one).collect::<Vec<_>>().join(",")
    }

    /// Reads [`StaleClaimants::to_text`]; `None` if it is malformed.
    pub(super) fn parse(text: &str) -> Option<StaleClaimants> {
        let claimant = |text: &str| {
            let (id, ranges) = text.split_once(':')?;
            let mut claimant = StaleClaimant::default();
            for text in ranges.split(':') {
                let (slots, text) = match text.strip_prefix('+') {
                    Some(text) => (&mut claimant.claimed, text),
                    None => (&mut claimant.slots, text),
                };
                *slots = union(slots, &parse_range(text)?);
            }
            Some((id.parse().ok()?, claimant))
        };
        text.split(',').map(claimant).collect::<Option<_>>().map(StaleClaimants)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{id, slots, three_shards};

    #[test]
    fn stale_claimants_survive_as_text() {
        let mut claimants = StaleClaimants::default();
        claimants.add(&three_shards(2), id(1), &slots(7..=12));
        claimants.release(id(1), &slots(8..=8));
        let text = claimants.to_text();
        assert!(text.starts_with(&format!("{}:7:9-12,{}:7-12", id(1), id(4))), "{text}");
        assert_eq!(StaleClaimants::parse(&text), Some(claimants));
        for wrong in ["", ":", ":9-7", ":16384", "0:1"] {
            assert_eq!(StaleClaimants::parse(&format!("{}{wrong}", id(1))), None, "{wrong}");
        }
    }
}
