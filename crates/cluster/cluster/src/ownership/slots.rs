//! The slots of a claim: which of them change hands, and what that means for this node.

use super::{Outcome, Ownership};
use crate::bus::{Body, Header};
use crate::context::{Context, Step};
use crate::node::Node;
use crate::slot_sets::{common, minus, union};
use crate::{Effect, LogLevel};
use tessera_slot::{Epoch, NodeId, Slot, SlotSet};

/// A primary's claim to slots.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'a> {
    pub(super) epoch: Epoch,
    pub(super) slots: &'a SlotSet,
    /// It was this node's replica until now. So it has been elected, and wins with the same epoch
    /// too: this node may have taken that one for a slot that it has got, without asking.
    pub(super) has_replaced_me: bool,
    /// The claim is provisional, or comes by an UPDATE, which does not say that.
    pub(super) may_be_provisional: bool,
}

/// The slots that a claim has taken.
#[derive(Default)]
struct Taken {
    /// Every slot that changed hands.
    all: SlotSet,
    /// The ones that were this node's own.
    mine: SlotSet,
    /// The ones that were this shard's.
    of_my_shard: SlotSet,
}

/// The UPDATE that tells `node` which slots `owner` claims.
fn correction(node: NodeId, owner: &Node, unclaimed: &SlotSet) -> Outcome {
    let slots = Box::new(minus(owner.slots.set(), unclaimed));
    let update = Body::Update { node: owner.id, config_epoch: owner.config_epoch, slots };
    Outcome::Correct { node, update }
}

impl Ownership<'_> {
    /// Gives a primary the slots that it claims and that no other node claims with the same epoch
    /// or a higher one.
    pub(super) fn take_slots(&mut self, sender: NodeId, claim: Claim<'_>) -> Vec<Outcome> {
        let Claim { epoch, slots: claimed, .. } = claim;
        let Some(node) = self.nodes.get(sender) else { return Vec::new() };
        self.open.hear_claim(node.slots.set(), claimed);
        let is_current = epoch >= node.config_epoch;
        let released = minus(node.slots.set(), claimed);
        let me = self.nodes.me();
        let my_primary = me.primary().unwrap_or(me.id);
        let mut takes_over = is_current && me.is_primary() && self.take_released(sender, &released);
        let taken = self.transfer(sender, claim, my_primary);
        if !taken.all.is_empty() {
            takes_over |= taken.mine.is_empty() && self.inherit_imports(sender, &taken.all);
            self.open.close_taken(self.nodes, self.context, sender, &taken.all);
        }
        if self.open.follow_target(self.nodes, sender, epoch, claimed) {
            self.context.changed_durably();
        }
        let is_override = !taken.mine.is_empty()
            && self.nodes.me().failover.is_durable
            && !self.nodes.is_mixed()
            && !self.nodes.same_shard(sender, self.nodes.my_id());
        let mut outcomes = self.after_transfer(sender, claim, &taken, is_override);
        outcomes.extend(is_override.then(|| Outcome::Overridden(Box::new(taken.mine))));
        outcomes.extend(takes_over.then_some(Outcome::AnnounceToAll));
        outcomes
    }

    fn transfer(&mut self, sender: NodeId, claim: Claim<'_>, my_primary: NodeId) -> Taken {
        let Claim { epoch, slots: claimed, has_replaced_me, .. } = claim;
        let me = self.nodes.my_id();
        let mut taken = Taken::default();
        let (mut unowned, unclaimed) = (claimed.clone(), self.open.unclaimed());
        for node in self.nodes.iter().filter(|node| node.slots.meets(claimed)) {
            let held = common(claimed, node.slots.set());
            unowned = minus(&unowned, &held);
            let wins = node.config_epoch < epoch
                || has_replaced_me && node.id == me && node.config_epoch == epoch;
            let held = match wins {
                true => held,
                false if node.id == me => {
                    common(&held, &union(&unclaimed, &self.conceded(sender, claim)))
                }
                // Whoever does not claim a slot any longer has given it away.
                false => common(&held, &unclaimed),
            };
            if node.id == sender || held.is_empty() {
                continue;
            }
            if self.nodes.same_shard(node.id, me) != self.nodes.same_shard(sender, me) {
                self.open.note_unversioned_move(self.nodes);
            }
            if node.id == me {
                taken.mine = held;
            } else {
                taken.all = union(&taken.all, &held);
                if node.id == my_primary {
                    taken.of_my_shard = held;
                }
            }
        }
        if !taken.mine.is_empty() {
            taken.mine = self.undefended(sender, taken.mine);
            taken.all = union(&taken.all, &taken.mine);
            taken.of_my_shard = taken.mine.clone();
        }
        taken.all = union(&taken.all, &unowned);
        if !taken.all.is_empty() {
            self.nodes.assign(&taken.all, Some(sender));
            self.open.changed_hands(&taken.all);
            let is_elsewhere = taken.of_my_shard.is_empty() && self.is_bystander_of(sender);
            self.note_change(taken.all == unowned || is_elsewhere, Context::changed_durably);
        }
        taken
    }

    /// The consequences of lost slots for this node.
    fn after_transfer(
        &mut self,
        sender: NodeId,
        claim: Claim<'_>,
        taken: &Taken,
        is_override: bool,
    ) -> Vec<Outcome> {
        let Claim { epoch, slots: claimed, .. } = claim;
        // The candidate whose turn it was may have won.
        self.context.want(Step::Election);
        let same_shard = self.nodes.same_shard(sender, self.nodes.my_id());
        let keeps_keys = claim.may_be_provisional && !same_shard;
        if keeps_keys {
            self.open.keep_slots(&taken.of_my_shard);
        }
        let me = self.nodes.me();
        let takes_empty_shard = me.primary() != Some(sender)
            && claimed.is_empty()
            && self.nodes.epoch_of(me.id) < epoch
            && same_shard;
        if (takes_empty_shard || !taken.of_my_shard.is_empty())
            && let Some(outcomes) = self.follow_if_empty(sender, &taken.of_my_shard)
        {
            return outcomes;
        }
        let is_behind = self.is_behind || self.nodes.me().failover.is_durable;
        if !taken.mine.is_empty() && same_shard && is_behind {
            // This node was replaced, and is yet to hear that its other slots have moved away.
            // Without its keys it would become a replica whose offset promises data that it lacks.
            return vec![Outcome::HasOrphans];
        }
        if !taken.mine.is_empty() && self.is_contested {
            // The replica may win these slots too. It may also have been told where the log ends.
            return vec![Outcome::HasOrphans];
        }
        if !taken.mine.is_empty() {
            self.log_if_emptied(sender);
            if is_override {
                return vec![Outcome::HasOrphans];
            }
            if !keeps_keys {
                self.context.push(Effect::DropKeys(Box::new(taken.mine.clone())));
            }
        }
        Vec::new()
    }

    /// Logs that this primary has lost its last slot, and stays a primary.
    pub(super) fn log_if_emptied(&mut self, winner: NodeId) {
        if self.nodes.me().slots.is_empty() && !self.context.config().migrates() {
            let name = self.nodes.name_of(winner);
            let text =
                format!("My last slot was migrated to node {name}. I am now an empty primary.");
            self.context.log(LogLevel::Notice, text);
        }
    }

    /// Follows another primary if this node's own has lost its last slots to `winner`. This node
    /// stays in its shard while that may get slots back. `None`: nothing changes.
    pub(super) fn follow_if_empty(
        &mut self,
        winner: NodeId,
        lost: &SlotSet,
    ) -> Option<Vec<Outcome>> {
        let me = self.nodes.me();
        let my_primary = me.primary().unwrap_or(me.id);
        if self.nodes.get(my_primary).is_some_and(|node| !node.slots.is_empty()) {
            return None;
        }
        // Without a shard id, a failover shows only in that the winner has exactly the lost slots.
        let is_failover = |node: &Node| node.reported.omits_shard && node.slots.set() == lost;
        let may_follow =
            self.context.config().migrates() || self.nodes.get(winner).is_some_and(is_failover);
        let may_leave =
            may_follow && self.open.kept_slots().is_empty() && self.open.undecided.all().is_empty();
        let next = match self.nodes.same_shard(winner, me.id) {
            true => winner,
            false => self.successor_of(my_primary).or(may_leave.then_some(winner))?,
        };
        let name = self.nodes.name_of(next);
        let text = format!(
            "Configuration change detected. Reconfiguring myself as a replica of node {name}"
        );
        self.context.log(LogLevel::Notice, text);
        let leaves_shard = !self.nodes.same_shard(next, me.id);
        // The successor takes over this node's vote as soon as it hears of the change.
        Some(vec![self.replicate(next, leaves_shard), Outcome::Announce(next)])
    }

    /// Follows the newer primary of this node's shard, if this primary has no slots. It may have
    /// lost the last ones by an entry, or while it could not leave, so that no claim takes any. In
    /// a durable shard the terms decide instead (`terms.rs`).
    pub(super) fn follow_if_replaced(&mut self, sender: NodeId, header: &Header) -> Vec<Outcome> {
        let me = self.nodes.me();
        let is_successor = |node: &Node| {
            node.shard == me.shard && !node.reported.omits_shard && node.serves_slots()
        };
        let is_replaced = me.is_primary()
            && !me.failover.is_durable
            && me.config_epoch < header.config_epoch
            && self.nodes.get(sender).is_some_and(is_successor);
        match is_replaced {
            true => self.follow_if_empty(sender, &SlotSet::EMPTY).unwrap_or_default(),
            false => Vec::new(),
        }
    }

    /// Another primary with slots in the shard of `former`. A primary that fails during a migration
    /// loses most slots to this successor, and may hear of the migrated ones only afterward.
    fn successor_of(&self, former: NodeId) -> Option<NodeId> {
        let mut voters = self.nodes.others().filter(|node| node.serves_slots()).map(|node| node.id);
        voters.find(|&id| id != former && self.nodes.same_shard(id, former))
    }

    /// Tells a node whose claim is stale who owns the slot now.
    pub(super) fn correct_stale_claim(&self, sender: NodeId, header: &Header) -> Option<Outcome> {
        let unclaimed = self.open.unclaimed();
        let owner = self.nodes.iter().find(|node| {
            node.id != sender
                && node.config_epoch > header.config_epoch
                && node.slots.meets(&header.slots)
                && !minus(&common(node.slots.set(), &header.slots), &unclaimed).is_empty()
        })?;
        Some(correction(sender, owner, &unclaimed))
    }

    /// Tells a candidate which of the slots that it asks for belong to other shards. It may have
    /// missed their move, and would win them back without their keys. The rule of epochs does not
    /// stop it if its primary has taken a higher epoch since. A candidate also hears of slots that
    /// its primary has just got, which would otherwise stay with the failed node.
    pub(crate) fn correct_candidate(&self, candidate: NodeId, header: &Header) -> Vec<Outcome> {
        let unclaimed = self.open.unclaimed();
        let wanted = minus(&header.slots, &unclaimed);
        let owners = self.nodes.iter().filter(|node| node.slots.meets(&wanted));
        let is_news = |node: &&Node| match header.primary == Some(node.id) {
            true => node.config_epoch > header.config_epoch,
            false => !self.nodes.same_shard(node.id, candidate),
        };
        owners.filter(is_news).map(|owner| correction(candidate, owner, &unclaimed)).collect()
    }

    /// A replica learns the new owner of slots that its primary no longer claims.
    pub(super) fn place_disowned(&mut self, owner: NodeId, slots: &SlotSet) {
        let Some(primary) = self.nodes.me().primary().and_then(|id| self.nodes.get(id)) else {
            return;
        };
        let moved = common(&common(slots, self.open.disowned()), primary.slots.set());
        // The loss of the last slot may change this node's role, so it needs the owner's own word.
        if !moved.is_empty() && moved != *primary.slots.set() && owner != primary.id {
            self.nodes.assign(&moved, Some(owner));
            self.open.changed_hands(&moved);
            self.open.close_taken(self.nodes, self.context, owner, &moved);
            self.context.changed_durably();
        }
    }

    /// A node that is a replica now serves nothing.
    pub(super) fn release_all_slots(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(id).filter(|node| !node.slots.is_empty()) else { return };
        let (lost, slots) = (node.slots.len(), node.slots.set().clone());
        self.nodes.assign(&slots, None);
        self.note_change(self.is_bystander_of(id), Context::changed_durably);
        let name = self.nodes.name_of(id);
        let text =
            format!("Node {name} is no longer primary; removed all {lost} slot(s) it used to own");
        self.context.log(LogLevel::Notice, text);
    }

    /// This node owns more slots by command.
    pub(crate) fn add_slots(&mut self, slots: &SlotSet) {
        let me = self.nodes.my_id();
        self.nodes.assign(slots, Some(me));
        self.open.changed_hands(slots);
        self.open.end_imports_of(slots);
        self.context.changed_durably();
    }

    /// Slots have no owner from now on, as far as this node knows.
    pub(crate) fn delete_slots(&mut self, slots: &SlotSet) {
        self.nodes.assign(slots, None);
        self.open.end_imports_of(slots);
        self.open.end_migrations_of(slots);
        self.context.changed_durably();
    }

    /// None of this node's slots has an owner from now on.
    pub(crate) fn flush_slots(&mut self) {
        let mine = self.nodes.me().slots.set().clone();
        self.nodes.assign(&mine, None);
        self.open.end_migrations_of(&SlotSet::FULL);
        self.context.changed_durably();
    }

    /// Gives one slot to a node by command. Its migration has ended if no key is left here.
    pub(crate) fn give_slot(&mut self, slot: Slot, to: NodeId, keys_left: usize) {
        let name = self.nodes.name_of(to);
        self.context.log(LogLevel::Notice, format!("Assigning slot {slot} to node {name}"));
        if keys_left == 0 {
            self.open.end_migration(slot);
        }
        let (me, slots) = (self.nodes.me(), SlotSet::from_iter([slot]));
        let is_for_my_shard = to == me.primary().unwrap_or(me.id);
        if is_for_my_shard && self.nodes.get(to).is_some_and(|node| !node.slots.contains(slot)) {
            // The former owner may have disowned the slot. Any old claim would then take it.
            self.open.changed_hands(&slots);
        }
        if self.nodes.others().any(|node| node.id == to && !node.slots.contains(slot)) {
            self.open.promised.insert(slot);
        }
        self.nodes.assign(&slots, Some(to));
    }
}
