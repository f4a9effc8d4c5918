//! Changes of entries without a handover: in a new cluster, on an operator's command, and in mixed
//! clusters.

use crate::LogLevel;
use crate::context::Step;
use crate::core::Cluster;
use crate::node::ShardId;
use crate::ownership::entry::{Entry, Owner};
use crate::ownership::placement::primary_of;
use crate::ownership::table::SlotTable;
use crate::slot_sets::common;
use tessera_slot::SlotSet;

impl Cluster {
    /// Divides the slots among the first shards, which the cluster has agreed on.
    pub(crate) fn assign_first_slots(&mut self, shards: &[ShardId]) {
        let mut entries = SlotTable::default();
        for (number, &shard) in shards.iter().enumerate() {
            let slots = tessera_plan::even_share(number, shards.len());
            let entry = Entry { version: 1, owner: Owner::Shard(shard) };
            entries = entries.merged(&entries.map(&slots, |_| Some(entry)));
        }
        self.learn(&entries);
        self.context.want(Step::Announce);
    }

    /// The released slots that ADDSLOTS may take here. Their target has no primary that replies,
    /// and no other shard that replies has their keys.
    pub(crate) fn stranded_slots(&self) -> SlotSet {
        let is_silent = |shard| primary_of(&self.nodes, shard).is_none_or(|it| !it.is_healthy());
        self.entries().slots(|owner| {
            let Owner::Released { from, to, .. } = owner else { return false };
            is_silent(to) && (from == self.nodes.me().shard || is_silent(from))
        })
    }

    /// ADDSLOTS: these slots are this shard's, whatever their entries say.
    pub(crate) fn override_owner(&mut self, slots: &SlotSet) {
        let slots = common(slots, self.open.versions.binding());
        let warning = "on command. Writes that their last owner or target has taken may be lost.";
        self.log_slots(LogLevel::Warning, "Overriding the owner of", &slots, warning);
        let mine = self.nodes.me().shard;
        self.learn(&self.entries().map(&slots, |entry| Some(entry?.overridden(mine))));
    }

    /// Lets claims and config epochs decide the owner of these slots, unless they are released.
    pub(crate) fn leave_to_epochs(&mut self, slots: &SlotSet) {
        let entries = self.entries().map(slots, |entry| entry?.left_to_epochs());
        self.log_slots(LogLevel::Notice, "Leaving", &entries.slots(|_| true), "to config epochs.");
        self.learn(&entries);
    }

    /// Slots move from or to this node by Redis' rule.
    pub(crate) fn move_by_epoch(&mut self, slots: &SlotSet) {
        self.open.note_unversioned_move(&self.nodes);
        if !self.nodes.is_mixed() {
            let warning = "without a handover. A failover may undo this move.";
            self.log_slots(LogLevel::Warning, "Overriding the owner of", slots, warning);
        }
        self.leave_to_epochs(slots);
    }

    /// A node without slot versions may claim any slot, and all nodes must judge that alike.
    pub(super) fn leave_to_epochs_if_mixed(&mut self) {
        if self.open.versions.by_shard().is_empty() && !self.open.has_unversioned_moves() {
            return;
        }
        match self.nodes.is_mixed() {
            true => self.leave_to_epochs(&SlotSet::FULL),
            false => self.open.forget_unversioned_moves(),
        }
    }
}
