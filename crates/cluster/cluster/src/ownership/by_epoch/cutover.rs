//! The state changes of a cutover by config epoch. `provisional.rs` has the target's rules,
//! `grants.rs` the source's, and `core/handover/by_epoch.rs` sends the packets.

use super::provisional::{HEADROOM, epoch_to_reserve};
use crate::LinkId;
use crate::bus::{Body, Header};
use crate::links::Links;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::ownership::open_slots::OpenSlots;
use tessera_slot::{Epoch, Millis, NodeId, SlotSet};

/// The target's side.
impl OpenSlots {
    /// The epoch for the next claim.
    pub(crate) fn reserved_epoch(&self) -> Option<Epoch> {
        self.by_epoch.provisional.reserved
    }

    /// Reserves an epoch above `current`. Returns the higher one that a majority must see before
    /// the claim, or `None` if there are no more epochs.
    pub(crate) fn reserve_epoch(&mut self, nodes: &Nodes, current: Epoch) -> Option<Epoch> {
        let epoch = epoch_to_reserve(nodes, current);
        let higher = Some(Epoch(epoch.0 + HEADROOM)).filter(|next| *next < Epoch::HIGHEST)?;
        self.by_epoch.provisional.reserved = Some(epoch);
        Some(higher)
    }

    /// Adds slots that `from` hands over to the provisional claim.
    pub(crate) fn add_to_claim(
        &mut self,
        nodes: &Nodes,
        links: &Links,
        from: NodeId,
        slots: &SlotSet,
    ) {
        self.by_epoch.provisional.add(nodes, links, from, slots);
    }

    /// The nodes of the shards that the provisional slots have come from.
    pub(crate) fn claim_sources(&self) -> Vec<NodeId> {
        self.by_epoch.provisional.sources.ids()
    }

    /// Takes the verdict from the `nth` pong of a link. Returns the slots whose keys its sender, a
    /// Redis or Valkey source, has deleted.
    pub(crate) fn take_verdict(
        &mut self,
        nodes: &Nodes,
        (link, nth): (LinkId, u64),
        header: &Header,
        now: Millis,
    ) -> SlotSet {
        let claim = &mut self.by_epoch.provisional;
        claim.take_pong((link, nth), header, nodes.me().config_epoch, now);
        claim.deleted_by(header, nodes.my_id())
    }

    /// Whether the provisional claim stands, and a majority of the primaries has accepted it.
    pub(crate) fn is_claim_accepted(&self, nodes: &Nodes, is_accepted_here: bool) -> bool {
        let claim = &self.by_epoch.provisional;
        let others = nodes.others().filter(|node| node.serves_slots());
        let accepting = others.filter(|node| claim.is_accepted_by(node.id)).count();
        claim.is_open()
            && claim.to_give_back(nodes).is_empty()
            && accepting + usize::from(is_accepted_here) >= nodes.majority_of_primaries()
    }

    /// The claim to these slots is confirmed, so they are defended from now on.
    pub(crate) fn confirm_slots(&mut self, slots: &SlotSet) {
        self.by_epoch.claimants.take_from(&mut self.by_epoch.provisional.sources, slots);
    }

    /// The provisional slots are to go back, although this node was not replaced.
    pub(crate) fn withdraw_claim(&mut self) {
        self.by_epoch.provisional.is_withdrawn = true;
    }

    /// Stops outdoing the sources that are to get slots back, and returns a packet for each.
    pub(crate) fn give_slots_back(&mut self, nodes: &Nodes) -> Vec<(NodeId, Body)> {
        let claim = &self.by_epoch.provisional;
        // An UPDATE about a node itself makes it claim the slots, by this epoch.
        let update = |source: &Node| {
            let slots = Box::new(claim.sources.slots_of(source.id)?.clone());
            let config_epoch = nodes.me().config_epoch.max(source.config_epoch).next();
            let update = Body::Update { node: source.id, config_epoch, slots };
            claim.has_replied(source.id).then_some((source.id, update))
        };
        let updates: Vec<_> = claim.to_give_back(nodes).into_iter().filter_map(update).collect();
        for (source, _) in &updates {
            self.by_epoch.outdone.remove(source);
        }
        updates
    }
}

/// The source's side.
impl OpenSlots {
    /// Allows `to` to claim slots of this node. True if they were defended against it.
    pub(crate) fn grant(&mut self, nodes: &Nodes, to: NodeId, slots: &SlotSet) -> bool {
        let was_defended = self.by_epoch.claimants.release(to, slots);
        let mut stale_up_to = nodes.me().config_epoch;
        if !was_defended {
            // The target may not have heard this node's epoch, and choose a lower one.
            stale_up_to = stale_up_to.min(nodes.epoch_of(to));
        }
        self.by_epoch.grants.add(to, slots, stale_up_to);
        was_defended
    }

    /// When granted slots were last claimed by their target.
    pub(crate) fn grant_claimed_at(&self, slots: &SlotSet) -> Option<Millis> {
        self.by_epoch.grants.claimed_at(slots)
    }

    pub(crate) fn end_grants(&mut self, slots: &SlotSet) {
        self.by_epoch.grants.end(slots);
    }
}
