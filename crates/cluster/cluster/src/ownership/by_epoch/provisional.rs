//! A claim to slots that were handed over as a whole, until a majority has confirmed it.
//!
//! The target claims the slots without a vote. If the majority does not hear that, it may elect the
//! source's replica with the same slots. Only one of the two must ever serve them:
//!
//! 1. The target *reserves* an epoch. It claims by that epoch only when a majority has seen a
//!    higher one. So each later election beats the claim.
//! 2. The claim is *provisional*. The target's clients wait, and the source keeps its keys.
//! 3. A voter *accepts* the claim if it has saved it, and has not voted for another owner. From
//!    then on it tells each candidate of the source's shard that the slots have moved.
//! 4. A majority of such replies *confirms* the claim. The target serves the slots, and defends
//!    them against the source's shard (`stale_claimants.rs`). The source deletes its keys.
//!
//! The target gives the slots back to the source's shard in three cases:
//! - A replica that has not heard of the claim has replaced it.
//! - It has restarted, and may have lost the keys.
//! - It needs a new epoch to defend other slots. That epoch could beat an election.
//!
//! A Redis or Valkey source deletes its keys as soon as it hears the claim. So its own word
//! confirms the claim, and it gets nothing back.
//!
//! Not here: the packets of these steps (`core/handover/by_epoch.rs`).

use super::stale_claimants::StaleClaimants;
use crate::LinkId;
use crate::bus::{Header, MessageFlags};
use crate::links::Links;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::slot_sets::minus;
use std::collections::{BTreeMap, BTreeSet};
use tessera_slot::{Epoch, Millis, NodeId, SlotSet};

/// The epochs that stay free above a reserved one. A node that hands slots over may claim others at
/// the same moment, and its own target then needs the next epoch.
pub(super) const HEADROOM: u64 = 4;
/// How long a Redis or Valkey voter gets to tell of an election, in milliseconds.
const OBJECTS_WITHIN: u64 = 1000;

/// The next epoch above `current` that no other node reserves, if all know the same nodes.
pub(super) fn epoch_to_reserve(nodes: &Nodes, current: Epoch) -> Epoch {
    let rank = nodes.others().filter(|node| node.id < nodes.my_id()).count() as u64;
    let (count, next) = (nodes.len() as u64, current.next().0);
    Epoch(next + (rank + count - next % count) % count)
}

/// A voter's last reply to the claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Accepts,
    /// A Redis or Valkey voter has replied at this time with a newer epoch, perhaps an election's.
    Unclear(Millis),
}

/// This node's claim that waits for a majority.
#[derive(Clone, Debug, Default)]
pub(super) struct ProvisionalClaim {
    /// The slots, by the nodes of their former shards. nodes.conf keeps them.
    pub(super) sources: StaleClaimants,
    /// The nodes that have handed the slots over, since this node's start.
    givers: BTreeSet<NodeId>,
    /// The slots are to go back, although this node was not replaced.
    pub(super) is_withdrawn: bool,
    /// The epoch for the next claim.
    pub(super) reserved: Option<Epoch>,
    /// How many pings each link had carried before the claim. Their pongs do not count.
    earlier_pings: BTreeMap<LinkId, u64>,
    verdicts: BTreeMap<NodeId, Verdict>,
    /// Whether each node that has answered gives verdicts. Redis and Valkey do not.
    gives_verdicts: BTreeMap<NodeId, bool>,
}

impl ProvisionalClaim {
    pub(super) fn is_open(&self) -> bool {
        !self.sources.is_empty()
    }

    /// Adds slots that `from` hands over. The voters must answer again.
    pub(super) fn add(&mut self, nodes: &Nodes, links: &Links, from: NodeId, slots: &SlotSet) {
        if !self.is_open() {
            self.is_withdrawn = false;
            self.givers.clear();
        }
        self.givers.insert(from);
        self.sources.add(nodes, from, slots);
        self.earlier_pings = links.iter().map(|(id, link)| (id, link.pings)).collect();
        self.verdicts.clear();
        self.gives_verdicts.clear();
    }

    /// Takes the verdict from the `nth` pong of a link. `epoch` is the claim's.
    pub(super) fn take_pong(
        &mut self,
        (link, nth): (LinkId, u64),
        header: &Header,
        epoch: Epoch,
        now: Millis,
    ) {
        if self.earlier_pings.get(&link).is_some_and(|pings| nth <= *pings) {
            return;
        }
        let accepts = header.message_flags.contains(MessageFlags::ACCEPTS);
        let disputes = header.message_flags.contains(MessageFlags::DISPUTES);
        self.gives_verdicts.insert(header.sender, accepts || disputes);
        if disputes {
            self.verdicts.remove(&header.sender);
            return;
        }
        let verdict = self.verdicts.entry(header.sender).or_insert(Verdict::Unclear(now));
        if accepts
            || header.current_epoch.0 <= epoch.0 + HEADROOM
            || matches!(*verdict, Verdict::Unclear(since) if now.since(since) >= OBJECTS_WITHIN)
        {
            *verdict = Verdict::Accepts;
        }
    }

    /// The slots whose keys a Redis or Valkey source has deleted, as its pong shows.
    pub(super) fn deleted_by(&self, header: &Header, me: NodeId) -> SlotSet {
        let claimed = self.sources.slots_of(header.sender);
        match (claimed.filter(|_| self.is_foreign(header.sender)), header.primary) {
            (Some(claimed), None) => minus(claimed, &header.slots),
            (Some(claimed), Some(of)) if of == me && self.givers.contains(&header.sender) => {
                claimed.clone()
            }
            _ => SlotSet::EMPTY,
        }
    }

    /// Whether a node has answered without a verdict.
    fn is_foreign(&self, node: NodeId) -> bool {
        self.gives_verdicts.get(&node) == Some(&false)
    }

    /// The primaries that are to get slots back.
    pub(super) fn to_give_back<'n>(&self, nodes: &'n Nodes) -> Vec<&'n Node> {
        let is_replaced = |node: &Node| {
            let shard = nodes.iter().filter(|other| other.shard == node.shard);
            shard
                .filter(|other| other.serves_slots())
                .any(|other| other.config_epoch > node.config_epoch)
        };
        if !self.is_open() || !(self.is_withdrawn || is_replaced(nodes.me())) {
            return Vec::new();
        }
        let sources = self.sources.ids().into_iter().filter_map(|id| nodes.get(id));
        sources
            .filter(|node| {
                node.is_primary() && node.shard != nodes.me().shard && !is_replaced(node)
            })
            .filter(|node| !self.is_foreign(node.id))
            .collect()
    }

    pub(super) fn has_replied(&self, node: NodeId) -> bool {
        self.gives_verdicts.contains_key(&node)
    }

    pub(super) fn is_accepted_by(&self, voter: NodeId) -> bool {
        self.verdicts.get(&voter) == Some(&Verdict::Accepts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::three_shards;

    #[test]
    fn nodes_reserve_different_epochs_above_the_current_one() {
        for current in (0..20).map(Epoch) {
            let reserve = |me| epoch_to_reserve(&three_shards(me), current);
            let epochs: BTreeSet<_> = (1..=3).map(reserve).collect();
            assert!(epochs.len() == 3 && epochs.iter().all(|epoch| *epoch > current), "{epochs:?}");
        }
    }
}
