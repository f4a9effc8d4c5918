//! The calls by which a migration of whole slots hands them over. Drain [`Cluster::poll_batch`]
//! after each one that changes the node.

use super::CannotTake;
use crate::core::Cluster;
use crate::ownership::entry::{Owner, Transfer};
use crate::slot_sets::common;
use crate::{LogLevel, Now};
use tessera_slot::{NodeId, SlotSet};

/// The result of [`Cluster::release_slots`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// The release is written. Only the target's shard can undo it once it is committed.
    Proposed,
    /// The cluster is mixed, so the target has to claim the slots ([`Cluster::grant_slots`]).
    ByEpoch,
    /// This node cannot write a record now. The caller may try again.
    NotYet,
}

/// How far a proposed release has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReleaseProgress {
    /// It is not known to be committed.
    Proposed,
    /// The target has yet to decide.
    Committed,
    /// Another shard has the slots.
    Moved,
    /// This shard has the slots.
    Returned,
}

fn is_of_migration(owner: Owner, name: NodeId) -> bool {
    matches!(owner, Owner::Released { transfer, .. } if transfer == Transfer::Whole(name))
}

impl Cluster {
    /// Prepares a handover with `peer`, so that writes need not wait for a ballot. False if the
    /// slots will move by config epoch.
    pub(crate) fn prepare_handover(&mut self, peer: NodeId) -> bool {
        let hands_over = self.nodes.get(peer).is_some_and(|node| self.hands_over_with(node));
        if hands_over && self.nodes.me().is_primary() {
            self.in_sync.prepare_proposals(&mut self.context);
        }
        hands_over
    }

    /// This node begins to send slots to `target`.
    pub fn offer_slots(&mut self, now: Now, target: NodeId) {
        self.context.set_now(now);
        let lacking = self.lacking_witnesses(target);
        if self.prepare_handover(target) && !lacking.is_empty() {
            let text = format!(
                "No slot can be handed over without these witnesses: {}. Start them, or remove \
                 them with CLUSTER FORGET if they are gone for good.",
                self.names_of(&lacking)
            );
            self.context.log(LogLevel::Warning, text);
        }
        self.settle();
    }

    /// The silent witnesses without which this shard or the target's cannot commit its step.
    fn lacking_witnesses(&self, target: NodeId) -> Vec<NodeId> {
        let parties = [Some(self.nodes.me()), self.nodes.get(target)].into_iter().flatten();
        let mut all = parties.map(|node| self.in_sync.lacking_witnesses(node.shard, &self.nodes));
        all.find(|lacking| !lacking.is_empty()).unwrap_or_default()
    }

    /// The migration `name` is bringing slots of `source`. A release of it is not declined for now.
    pub fn expect_slots(&mut self, now: Now, source: NodeId, name: NodeId) {
        self.context.set_now(now);
        if !self.prepare_handover(source) && !self.open.has_provisional_claim() {
            self.reserve_epoch(source);
        }
        for (release, idle_since) in &mut self.handovers.releases {
            if is_of_migration(*release, name) {
                *idle_since = now.mono;
            }
        }
        self.settle();
    }

    /// Releases the slots of the migration `name`. Their writes are held back, and both shards
    /// have committed the earlier ones.
    pub fn release_slots(
        &mut self,
        now: Now,
        slots: &SlotSet,
        target: NodeId,
        name: NodeId,
    ) -> Release {
        self.context.set_now(now);
        let Some(node) = self.nodes.get(target) else { return Release::NotYet };
        let to = node.shard;
        let is_fit = node.is_primary() && node.has_slot_versions() && to != self.nodes.me().shard;
        // Nobody would serve slots whose target can neither acquire nor decline them.
        let can_decide = self.in_sync.lacking_witnesses(to, &self.nodes).is_empty();
        let release = if !self.prepare_handover(target) {
            Release::ByEpoch
        } else if is_fit && can_decide && self.may_propose() && self.serves(slots) {
            self.propose_release(slots, to, Transfer::Whole(name));
            Release::Proposed
        } else {
            Release::NotYet
        };
        self.settle();
        release
    }

    /// How far the release of these slots has come.
    pub fn release_progress(&self, slots: &SlotSet, target: NodeId) -> ReleaseProgress {
        let meets = |other: &SlotSet| !common(slots, other).is_empty();
        // A source that has given its last slot away may have joined the target's shard.
        let has_joined = self.nodes.same_shard(self.id(), target) && self.nodes.me().is_replica();
        if meets(&self.open.undecided.proposed) {
            ReleaseProgress::Proposed
        } else if meets(&self.open.undecided.outgoing) {
            ReleaseProgress::Committed
        } else if meets(&self.held_slots()) && !has_joined {
            ReleaseProgress::Returned
        } else {
            ReleaseProgress::Moved
        }
    }

    /// Acquires the slots that the migration `name` has brought, and that its source has released.
    ///
    /// # Errors
    /// If this node has not heard of the release, or cannot write a record.
    pub fn acquire_slots(
        &mut self,
        now: Now,
        slots: &SlotSet,
        name: NodeId,
    ) -> Result<(), CannotTake> {
        self.context.set_now(now);
        let me = self.nodes.me();
        if !me.is_primary() {
            return Err(CannotTake::Replica);
        }
        let is_ours = |owner: Owner| owner.is_released_to(me.shard) && is_of_migration(owner, name);
        if !self.may_propose() || self.entries().slots(is_ours) != *slots {
            return Err(CannotTake::NotYet);
        }
        self.propose("Acquiring", slots, |entry| entry?.acquired());
        self.settle();
        Ok(())
    }
}
