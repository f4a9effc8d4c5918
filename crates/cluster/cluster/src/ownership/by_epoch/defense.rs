//! Defends imported slots against their former shard (`stale_claimants.rs` says why).

use crate::LogLevel;
use crate::bus::Header;
use crate::node::Node;
use crate::ownership::terms::beats;
use crate::ownership::{Outcome, Ownership};
use crate::slot_sets::{common, minus};
use tessera_slot::{Epoch, NodeId, SlotSet};

impl Ownership<'_> {
    /// Takes a higher epoch if a stale claimant's is as high as this node's.
    pub(crate) fn outbid_claimants(&mut self) -> Option<Outcome> {
        let (me, mut is_beaten) = (self.nodes.me(), false);
        for id in self
            .open
            .by_epoch
            .claimants
            .ids()
            .into_iter()
            .filter(|_| me.is_primary() && !self.is_behind)
        {
            self.open.by_epoch.claimants.release(id, &minus(&SlotSet::FULL, me.slots.set()));
            is_beaten |= self.nodes.get(id).is_some_and(|claimant| beats(claimant, me))
                && self.open.by_epoch.claimants.bid(id);
        }
        if !is_beaten || self.epochs.current() >= Epoch::HIGHEST {
            return None;
        }
        let epoch = self.raise_own_epoch();
        self.context.log(LogLevel::Notice, format!("Imported slots stay mine, by epoch {epoch}"));
        Some(Outcome::AnnounceToAll)
    }

    /// Whether a stale claimant's epoch is as high as this node's.
    pub(crate) fn is_beaten_by_claimant(&self) -> bool {
        let mut claimants =
            self.open.by_epoch.claimants.ids().into_iter().filter_map(|id| self.nodes.get(id));
        claimants.any(|claimant| beats(claimant, self.nodes.me()))
    }

    /// A node is not a stale claimant any more for the slots of this shard that its header leaves
    /// out.
    pub(crate) fn hear_claimant(&mut self, sender: NodeId, header: &Header) {
        if self.open.by_epoch.claimants.slots_of(sender).is_none() {
            return;
        }
        let me = self.nodes.me();
        let Some(mine) = self.nodes.get(me.primary().unwrap_or(me.id)) else { return };
        let known = self.nodes.epoch_of(sender);
        let released = match header.primary {
            Some(primary) if primary == mine.id => SlotSet::FULL,
            // The packet was overtaken.
            None if header.config_epoch < known => return,
            // An older packet may still come over the other link, and its claim would win.
            None if me.is_primary() && known >= me.config_epoch => return,
            _ => minus(&minus(mine.slots.set(), self.open.disowned()), &header.slots),
        };
        if self.open.by_epoch.claimants.release(sender, &released) {
            self.context.save_lazily();
        }
    }

    /// A replica ends the defense of slots that its primary has claimed and then left to another
    /// node. Slots that the primary has never claimed may still be on their way to it.
    pub(crate) fn hear_own_primary(&mut self, sender: NodeId, header: &Header) {
        let is_mine = self.nodes.me().is_replica_of(sender) && header.primary.is_none();
        let is_current = |node: &&Node| is_mine && header.config_epoch >= node.config_epoch;
        let Some(primary) = self.nodes.get(sender).filter(is_current) else { return };
        let before = self.open.by_epoch.claimants.clone();
        let claimed = self.open.by_epoch.claimants.note_claim(&header.slots);
        let gone = minus(&minus(&claimed, &header.slots), primary.slots.set());
        self.open.by_epoch.claimants.give_up(&gone);
        if self.open.by_epoch.claimants != before {
            self.context.save_lazily();
        }
    }

    /// The slots of this node that a claim would take, but for those that are defended.
    pub(crate) fn undefended(&mut self, sender: NodeId, lost: SlotSet) -> SlotSet {
        if self.challenge_by_term(sender) {
            return SlotSet::EMPTY;
        }
        let rest =
            minus(&lost, self.open.by_epoch.claimants.slots_of(sender).unwrap_or(&SlotSet::EMPTY));
        if !rest.is_empty() && self.nodes.same_shard(sender, self.nodes.my_id()) {
            // This node was replaced. Its successor has the keys.
            self.open.by_epoch.has_successor = true;
            self.open.by_epoch.claimants.give_up(&minus(&SlotSet::FULL, &lost));
            return lost;
        }
        rest
    }

    /// The primary that this node has replaced has won slots that this node imports: it had ended
    /// their import just before it failed. They are this node's, like all its other slots.
    pub(crate) fn inherit_imports(&mut self, former: NodeId, won: &SlotSet) -> bool {
        let me = self.nodes.me();
        if !me.serves_slots()
            || self.open.by_epoch.has_successor
            || !self.nodes.same_shard(former, me.id)
        {
            return false;
        }
        let imports = self.open.importing().keys().copied().collect();
        let ended = minus(&common(won, &imports), &self.open.imports_from(former));
        if ended.is_empty() {
            return false;
        }
        for slot in ended.iter() {
            let source = self.open.importing()[&slot];
            self.open.by_epoch.claimants.add(self.nodes, source, &SlotSet::from_iter([slot]));
            let text = format!("Slot {slot} is mine, as my former primary has imported it");
            self.context.log(LogLevel::Notice, text);
        }
        self.open.by_epoch.claimants.add(self.nodes, former, &ended);
        self.add_slots(&ended);
        true
    }
}
