//! Defends imported slots against their former shard (`rivals.rs` says why).

use super::{Outcome, Ownership};
use crate::LogLevel;
use crate::bus::Header;
use crate::node::Node;
use crate::slot_sets::{common, minus};
use tessera_slot::{Epoch, NodeId, SlotSet};

fn beats(rival: &Node, me: &Node) -> bool {
    rival.is_primary() && rival.config_epoch >= me.config_epoch
}

impl Ownership<'_> {
    /// Takes a higher epoch if a rival's is as high as this node's.
    pub(crate) fn outbid_rivals(&mut self) -> Option<Outcome> {
        let (me, mut is_beaten) = (self.nodes.me(), false);
        for id in self.open.rivals.ids().into_iter().filter(|_| me.is_primary() && !self.is_behind)
        {
            self.open.rivals.release(id, &minus(&SlotSet::FULL, me.slots.set()));
            is_beaten |= self.nodes.get(id).is_some_and(|rival| beats(rival, me))
                && self.open.rivals.bid(id);
        }
        if !is_beaten || self.epochs.current() >= Epoch::HIGHEST {
            return None;
        }
        let epoch = self.raise_own_epoch();
        self.around.log(LogLevel::Notice, format!("Imported slots stay mine, by epoch {epoch}"));
        Some(Outcome::TellAll)
    }

    /// Whether a rival's epoch is as high as this node's.
    pub(crate) fn is_beaten_by_rival(&self) -> bool {
        let mut rivals = self.open.rivals.ids().into_iter().filter_map(|id| self.nodes.get(id));
        rivals.any(|rival| beats(rival, self.nodes.me()))
    }

    /// A node is no rival any more for the slots of this shard that its header leaves out.
    pub(crate) fn hear_rival(&mut self, sender: NodeId, header: &Header) {
        if self.open.rivals.slots_of(sender).is_none() {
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
        if self.open.rivals.release(sender, &released) {
            self.around.save_lazily();
        }
    }

    /// A replica ends the defence of slots that its primary has claimed and then left to another
    /// node. Slots that the primary has never claimed may still be on their way to it.
    pub(crate) fn hear_own_primary(&mut self, sender: NodeId, header: &Header) {
        let is_mine = self.nodes.me().is_replica_of(sender) && header.primary.is_none();
        let is_current = |node: &&Node| is_mine && header.config_epoch >= node.config_epoch;
        let Some(primary) = self.nodes.get(sender).filter(is_current) else { return };
        let before = self.open.rivals.clone();
        let claimed = self.open.rivals.note_claim(&header.slots);
        let gone = minus(&minus(&claimed, &header.slots), primary.slots.set());
        self.open.rivals.give_up(&gone);
        if self.open.rivals != before {
            self.around.save_lazily();
        }
    }

    /// The slots of this node that a claim would take, but for those that are defended.
    pub(super) fn undefended(&mut self, sender: NodeId, lost: SlotSet) -> SlotSet {
        let rest = minus(&lost, self.open.rivals.slots_of(sender).unwrap_or(&SlotSet::EMPTY));
        if !rest.is_empty() && self.nodes.same_shard(sender, self.nodes.my_id()) {
            // This node was replaced. Its successor has the keys.
            self.open.has_successor = true;
            self.open.rivals.give_up(&minus(&SlotSet::FULL, &lost));
            return lost;
        }
        rest
    }

    /// The primary that this node has replaced has won slots that this node imports: it had ended
    /// their import just before it failed. They are this node's, like all its other slots.
    pub(super) fn inherit_imports(&mut self, former: NodeId, won: &SlotSet) -> bool {
        let me = self.nodes.me();
        if !me.is_voter() || self.open.has_successor || !self.nodes.same_shard(former, me.id) {
            return false;
        }
        let imports = self.open.importing().keys().copied().collect();
        let ended = minus(&common(won, &imports), &self.open.imports_from(former));
        if ended.is_empty() {
            return false;
        }
        for slot in ended.iter() {
            let source = self.open.importing()[&slot];
            self.open.rivals.add(self.nodes, source, &SlotSet::from_iter([slot]));
            let text = format!("Slot {slot} is mine, as my former primary has imported it");
            self.around.log(LogLevel::Notice, text);
        }
        self.open.rivals.add(self.nodes, former, &ended);
        self.add_slots(&ended);
        true
    }
}
