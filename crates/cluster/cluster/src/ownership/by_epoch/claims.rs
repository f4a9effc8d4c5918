//! Takes slots by a config epoch, yields them to one, and takes them back.

use crate::bus::Header;
use crate::context::Step;
use crate::node::Node;
use crate::ownership::slots::Claim;
use crate::ownership::{Outcome, Ownership};
use crate::slot_sets::{common, minus, union};
use crate::{Effect, LogLevel};
use tessera_slot::{Epoch, NodeId, SlotSet};

impl Ownership<'_> {
    /// This node has the data of slots that another one hands over, and claims them by `epoch`.
    pub(crate) fn take_over(&mut self, slots: &SlotSet, from: NodeId, epoch: Epoch) {
        let (me, name) = (self.nodes.my_id(), self.nodes.name_of(from));
        let text =
            format!("Taking {} slot(s) over from node {name}, by epoch {epoch}", slots.len());
        self.context.log(LogLevel::Notice, text);
        self.nodes.assign(slots, Some(me));
        self.open.changed_hands(slots);
        self.open.end_imports_of(slots);
        // The new owner must win over the old one's claim.
        self.open.note_former_owner(from);
        self.nodes.me_mut().config_epoch = epoch;
        self.context.changed_durably();
    }

    /// The owner of slots that this node imports from it claims them no longer: it has given them
    /// to the primary that this node has replaced since, or whose claim it has forgotten. True if
    /// this node owns them now.
    pub(crate) fn take_released(&mut self, former: NodeId, released: &SlotSet) -> bool {
        // The import may name the node that `former` has replaced.
        let imports = self.open.importing().iter();
        let from_shard = imports.filter(|(_, from)| self.nodes.same_shard(**from, former));
        let imported: SlotSet = from_shard.map(|(slot, _)| *slot).collect();
        let mine = minus(&common(released, &imported), &self.open.promised);
        // Between durable shards only a committed release gives a slot away.
        let needs_release = self.nodes.me().failover.is_durable && !self.nodes.is_mixed();
        if mine.is_empty() || needs_release || self.is_behind || self.open.by_epoch.has_successor {
            return false;
        }
        let name = self.nodes.name_of(former);
        for slot in mine.iter() {
            let text = format!("Slot {slot} is mine, as node {name} does not claim it any longer");
            self.context.log(LogLevel::Notice, text);
        }
        self.open.by_epoch.claimants.add(self.nodes, former, &mine);
        self.add_slots(&mine);
        self.bump_epoch();
        true
    }

    /// The slots that this node leaves to a claim whose epoch does not beat its own.
    pub(crate) fn conceded(&self, sender: NodeId, claim: Claim<'_>) -> SlotSet {
        // A Redis or Valkey node defends nothing. It may be yielding to this node's epoch just now.
        let defends = self.nodes.get(sender).is_some_and(|node| node.has_durable_writes());
        let granted = match defends && !claim.may_be_provisional {
            true => self.open.by_epoch.grants.to(sender, claim.epoch),
            false => SlotSet::EMPTY,
        };
        // The source's shard does not yield to an equal epoch, so a provisional claim must.
        let is_equal = self.nodes.me().config_epoch == claim.epoch;
        let provisional =
            self.open.by_epoch.provisional.sources.slots_of(sender).filter(|_| is_equal);
        union(&granted, provisional.unwrap_or(&SlotSet::EMPTY))
    }

    /// A primary's claim is not provisional. The keys that were kept in its slots can go.
    pub(crate) fn drop_kept(&mut self, owner: NodeId, claimed: &SlotSet) -> Vec<Outcome> {
        let owns_kept = |node: &&Node| node.slots.meets(&self.open.by_epoch.kept);
        let Some(node) = self.nodes.get(owner).filter(owns_kept) else { return Vec::new() };
        let moved = common(&common(&self.open.by_epoch.kept, claimed), node.slots.set());
        let me = self.nodes.me();
        // A deposed primary that has got slots back gives them up. The only copy is here then.
        let is_sibling = me.failover.is_durable && self.nodes.same_shard(owner, me.id);
        if moved.is_empty() || me.is_replica_of(owner) || is_sibling {
            return Vec::new();
        }
        self.open.by_epoch.kept = minus(&self.open.by_epoch.kept, &moved);
        self.context.want(Step::View);
        if let Some(outcomes) = self.follow_if_empty(owner, &moved) {
            return outcomes;
        }
        if self.is_contested {
            return vec![Outcome::HasOrphans];
        }
        if self.nodes.me().is_primary() {
            self.context.push(Effect::DropKeys(Box::new(moved)));
        }
        Vec::new()
    }

    /// Takes the header of a primary that this node may have granted slots to, or taken them from.
    pub(crate) fn hear_counterpart(&mut self, sender: NodeId, header: &Header) -> Vec<Outcome> {
        if self.nodes.get(sender).is_some_and(|node| header.config_epoch >= node.config_epoch) {
            self.open.by_epoch.grants.note_claim(sender, header, self.context.now());
        }
        let outcomes = self.outdo(sender, header.config_epoch);
        // A packet that still claims the slots by a lower epoch may be an old one.
        if self.open.must_outdo(sender)
            && (!outcomes.is_empty() || !self.nodes.me().slots.meets(&header.slots))
        {
            self.open.by_epoch.outdone.remove(&sender);
        }
        outcomes
    }

    /// The former owner of slots that this node has taken over turns out to have a higher epoch.
    /// This node takes the very next one, which a later election still beats (`provisional.rs`).
    pub(crate) fn outdo(&mut self, former: NodeId, epoch: Epoch) -> Vec<Outcome> {
        let me = self.nodes.me();
        let is_beaten = me.is_primary() && me.config_epoch <= epoch;
        if !self.open.must_outdo(former) || !is_beaten || epoch >= Epoch::HIGHEST {
            return Vec::new();
        }
        let epoch = epoch.next();
        self.epochs.see(epoch, self.context);
        self.nodes.me_mut().config_epoch = epoch;
        self.context.changed_durably();
        self.context.log(LogLevel::Notice, format!("New configEpoch set to {epoch}"));
        vec![Outcome::AnnounceToAll]
    }

    /// Takes an epoch that beats the claim of a node that was allowed to take slots of this one. A
    /// Valkey node may have taken the next epoch for that, and not said so yet.
    pub(crate) fn reclaim(&mut self) {
        if self.epochs.current().next() < Epoch::HIGHEST {
            self.epochs.advance();
            let epoch = self.raise_own_epoch();
            self.context.log(LogLevel::Notice, format!("My slots stay mine, by epoch {epoch}"));
        }
    }
}
