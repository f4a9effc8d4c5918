//! Roles, and the owners of slots.
//!
//! A slot that has been handed over has a versioned entry (`entry.rs`), which names its shard
//! (`placement.rs`). Everything else follows the claims of nodes: the higher config epoch wins.
//! The caller acts on the [`Outcome`] of a claim.
//!
//! Not here: the steps of a handover (`core/handover`) and their commit (`in_sync`).

mod by_epoch;
pub(crate) mod entry;
pub(crate) mod open_slots;
pub(crate) mod orphaned_keys;
pub(crate) mod placement;
mod slots;
pub(crate) mod table;
mod terms;
#[cfg(test)]
mod tests;
pub(crate) mod versions;

use crate::bus::{Body, Header, MessageFlags};
use crate::context::Context;
use crate::epochs::Epochs;
use crate::node::{Node, Role, ShardId, Support};
use crate::nodes::Nodes;
use crate::ownership::open_slots::{Hearsay, OpenSlots};
use crate::slot_sets::{common, minus};
use crate::{Effect, LogLevel};
use slots::Claim;
use tessera_slot::{Epoch, NodeId, SlotSet};

/// How long a node may take to say itself what others have said of it, in milliseconds.
const CONFIRM_TIMEOUT: u64 = 1000;

/// The consequence of a claim.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Outcome {
    /// This node replicates another from now on: whatever it did in its former role is over.
    NowReplica,
    /// This node keeps keys of slots that it has lost. They go unless it becomes a replica soon.
    HasOrphans,
    /// Another shard has claimed these slots of a durable one, without a handover.
    Overridden(Box<SlotSet>),
    /// A node must hear at once what this one is now.
    Announce(NodeId),
    /// All nodes must hear of the change.
    AnnounceToAll,
    /// A node is asked what it claims.
    Ask(NodeId),
    /// A node's claim is stale, and it is to hear this UPDATE.
    Correct { node: NodeId, update: Body },
}

/// Changes the roles, the owners of slots, and the epochs by which they are claimed.
pub(crate) struct Ownership<'a> {
    pub(crate) nodes: &'a mut Nodes,
    pub(crate) open: &'a mut OpenSlots,
    pub(crate) epochs: &'a mut Epochs,
    pub(crate) context: &'a mut Context,
    /// This node may have been replaced without knowing it, or its claim is provisional. A new
    /// epoch could then take slots from a node that a majority has elected.
    pub(crate) is_behind: bool,
    /// A replica of this node is taking over.
    pub(crate) is_contested: bool,
}

impl Ownership<'_> {
    /// Takes role and slots from a known node's ping.
    pub(crate) fn take_claims(&mut self, sender: NodeId, header: &Header) -> Vec<Outcome> {
        let Some(node) = self.nodes.get(sender) else { return Vec::new() };
        let was_replica = node.is_replica();
        // An election has one winner. The former primary may have taken the same epoch by itself.
        let me = self.nodes.me();
        let has_replaced_me =
            node.is_replica_of(me.id) && me.failover.elected_in != Some(header.config_epoch);
        // Also as a replica it refutes what a third node has said of its slots.
        self.open.hear_from(sender, header.config_epoch);
        match header.primary {
            None => self.make_primary(sender),
            Some(primary) => return self.take_replica_role(sender, primary, header.config_epoch),
        }
        let Some(node) = self.nodes.get(sender) else { return Vec::new() };
        let forgetful = header.config_epoch < node.config_epoch && !node.slots.is_empty();
        let is_news = was_replica
            || *node.slots.set() != header.slots
            || self.open.awaits_claim(&header.slots);
        let mut outcomes = self.hear_counterpart(sender, header);
        let may_be_provisional = header.message_flags.contains(MessageFlags::PROVISIONAL);
        if is_news {
            let (epoch, slots) = (header.config_epoch, &header.slots);
            let claim = Claim { epoch, slots, has_replaced_me, may_be_provisional };
            outcomes.extend(self.take_slots(sender, claim));
            outcomes.extend(self.correct_stale_claim(sender, header));
        }
        if forgetful {
            outcomes.extend(self.remind(sender));
        } else if !may_be_provisional {
            outcomes.extend(self.follow_if_replaced(sender, header));
            outcomes.extend(self.drop_kept(sender, &header.slots));
        }
        outcomes
    }

    /// Notes a change by `note`, unless it can wait. In a large cluster each node would otherwise
    /// build its view and its file again for each other node that joins, fails over or gets slots.
    ///
    /// A newcomer's epochs, slots and role can wait, since they replace nothing and its pings
    /// repeat them. So can the news of a shard to which this node has promised nothing.
    fn note_change(&mut self, can_wait: bool, note: fn(&mut Context)) {
        match can_wait && self.nodes.is_large() {
            true => self.context.learned(),
            false => note(self.context),
        }
    }

    /// Whether this node is in another shard than that one, and has no vote in its elections.
    fn is_bystander_of(&self, id: NodeId) -> bool {
        self.nodes.is_bystander() && !self.nodes.same_shard(id, self.nodes.my_id())
    }

    fn take_replica_role(&mut self, sender: NodeId, claimed: NodeId, epoch: Epoch) -> Vec<Outcome> {
        let known_primary = self.nodes.get(claimed).map(|node| node.id).filter(|id| *id != sender);
        let Some(node) = self.nodes.get(sender) else { return Vec::new() };
        let is_newcomer = node.slots.is_empty()
            && node.primary().is_none()
            && !node.failover.had_replicas
            && claimed != self.nodes.my_id();
        let can_wait = is_newcomer || self.is_bystander_of(sender) && self.is_bystander_of(claimed);
        // A node that has not announced its role yet may have been given slots by a command.
        if !node.is_replica() {
            match known_primary.filter(|primary| self.nodes.same_shard(*primary, sender)) {
                Some(_) if node.config_epoch > epoch && !node.slots.is_empty() => {
                    return self.remind(sender).into_iter().collect();
                }
                Some(primary) if primary != self.nodes.my_id() => {
                    self.follow_failover(sender, primary, epoch);
                }
                _ => {}
            }
            self.release_all_slots(sender);
            self.note_change(can_wait, Context::changed);
        }
        let own_shard = self.nodes.me().shard;
        let new_role = Role::Replica { of: known_primary };
        let Some(node) = self.nodes.get_mut(sender) else { return Vec::new() };
        let keeps = matches!(node.role, Role::Replica { of: Some(_) }) && known_primary.is_none();
        if node.role != new_role && !keeps {
            node.role = new_role;
            self.note_change(can_wait, Context::changed);
            if let Some(primary) = known_primary {
                self.joined_shard(sender, primary);
            }
        }
        let left =
            known_primary.and_then(|above| self.leave_replica_chain(sender, above, own_shard));
        left.into_iter().collect()
    }

    /// A primary speaks by a view older than its own claim: the message was overtaken, or the node
    /// came back with an old disk. It is told what it owns.
    fn remind(&mut self, id: NodeId) -> Option<Outcome> {
        let name = self.nodes.name_of(id);
        self.context.log(LogLevel::Verbose, format!("Ignore stale message from {name}"));
        let node = self.nodes.get(id)?;
        let slots = Box::new(node.slots.set().clone());
        let update = Body::Update { node: id, config_epoch: node.config_epoch, slots };
        Some(Outcome::Correct { node: id, update })
    }

    /// UPDATE has arrived: a node's claim, by the word of another.
    ///
    /// If a node of another shard is said to claim this node's slots, it is asked directly. Slots
    /// move between shards by command, and the sender may not know yet that this node has received
    /// them. A replica that has replaced this node is believed at once.
    pub(crate) fn take_update(
        &mut self,
        owner: NodeId,
        epoch: Epoch,
        slots: &SlotSet,
    ) -> Vec<Outcome> {
        let slots = &self.corrected_claim(owner, slots, false);
        let me = self.nodes.me();
        let is_remote = !self.nodes.same_shard(owner, me.id) && !self.open.must_outdo(owner);
        let is_beaten = me.is_primary() && me.config_epoch < epoch;
        let lost = common(slots, me.slots.set());
        // Whether a claim from this shard beats the latest term depends on the claimant's kind.
        let is_unknown = |node: &Node| node.dialect.durable_writes == Support::Unknown;
        let needs_kind = me.failover.is_latest_primary
            && self.nodes.same_shard(owner, me.id)
            && self.nodes.get(owner).is_some_and(is_unknown);
        if !(is_remote || needs_kind) || !is_beaten || lost.is_empty() {
            return self.believe_update(owner, epoch, slots);
        }
        let claim = Hearsay { epoch, slots: slots.clone(), since: self.context.now() };
        match self.open.hear_of(owner, claim) {
            true => vec![Outcome::Ask(owner)],
            false => Vec::new(),
        }
    }

    /// A node that was asked what it claims has kept silent: the others are believed.
    pub(crate) fn take_overdue_update(&mut self) -> Vec<Outcome> {
        match self.open.take_overdue(self.context.now(), CONFIRM_TIMEOUT) {
            Some((owner, claim)) => self.believe_update(owner, claim.epoch, &claim.slots),
            None => Vec::new(),
        }
    }

    fn believe_update(&mut self, owner: NodeId, epoch: Epoch, slots: &SlotSet) -> Vec<Outcome> {
        // Entries may have come while the owner was asked.
        let slots = &self.corrected_claim(owner, slots, false);
        if owner == self.nodes.my_id() {
            return self.take_reminder(epoch, slots).into_iter().collect();
        }
        let Some(node) = self.nodes.get_mut(owner) else { return Vec::new() };
        if node.config_epoch >= epoch {
            // A node that has the highest epoch takes more slots without a new one.
            if node.config_epoch == epoch && node.is_primary() {
                self.place_disowned(owner, slots);
            }
            return Vec::new();
        }
        node.config_epoch = epoch;
        self.epochs.see(epoch, self.context);
        self.make_primary(owner);
        self.note_change(self.is_bystander_of(owner), Context::changed_durably);
        let mut outcomes = self.outdo(owner, epoch);
        let claim = Claim { epoch, slots, has_replaced_me: false, may_be_provisional: true };
        outcomes.extend(self.take_slots(owner, claim));
        outcomes
    }

    /// The others hold this node for the owner of slots by a claim that it does not remember. Where
    /// no node has a newer claim, it takes its place again; otherwise the slots would stay without
    /// service.
    fn take_reminder(&mut self, epoch: Epoch, slots: &SlotSet) -> Option<Outcome> {
        let me = self.nodes.me();
        // Its replica may be winning an election without these slots. They are offered to it then.
        let is_replaced = me.serves_slots() && me.reported.is_out_of_sync;
        if me.config_epoch >= epoch || is_replaced {
            return None;
        }
        let newer = self.nodes.others().filter(|node| node.config_epoch >= epoch);
        let taken = newer.fold(slots.clone(), |left, node| minus(&left, node.slots.set()));
        if taken.is_empty() {
            return None;
        }
        let me = self.nodes.my_id();
        let text = format!("I own slots by a forgotten claim of epoch {epoch}");
        self.context.log(LogLevel::Warning, text);
        self.make_primary(me);
        self.nodes.me_mut().config_epoch = epoch;
        self.epochs.see(epoch, self.context);
        self.nodes.assign(&taken, Some(me));
        self.open.changed_hands(&taken);
        self.context.changed_durably();
        Some(Outcome::AnnounceToAll)
    }

    /// A node is a primary from now on. Its slots do not change.
    fn make_primary(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(id).filter(|node| !node.is_primary()) else { return };
        node.failover.had_replicas |= node.primary().is_some();
        let is_new = node.role == Role::Unknown && id != self.nodes.my_id();
        if let Some(node) = self.nodes.get_mut(id) {
            node.role = Role::Primary;
        }
        match is_new {
            true => self.context.learned(),
            false => self.note_change(self.is_bystander_of(id), Context::changed),
        }
    }

    /// A primary of a shard says that another node has taken over from it: with its role go its
    /// slots, so that they are not without owner until the new primary is heard.
    fn follow_failover(&mut self, former: NodeId, primary: NodeId, epoch: Epoch) {
        self.make_primary(primary);
        if let Some(slots) = self.nodes.get(former).map(|node| node.slots.set().clone()) {
            self.nodes.assign(&slots, Some(primary));
            self.open.inherited(&slots);
        }
        self.epochs.see(epoch, self.context);
        if let Some(node) = self.nodes.get_mut(primary)
            && epoch > node.config_epoch
        {
            node.config_epoch = epoch;
            self.note_change(self.is_bystander_of(primary), Context::changed_durably);
        }
    }

    fn joined_shard(&mut self, replica: NodeId, primary: NodeId) {
        let (name, of) = (self.nodes.name_of(replica), self.nodes.name_of(primary));
        self.context.log(LogLevel::Notice, format!("Node {name} is now a replica of node {of}"));
        if let Some(node) = self.nodes.get_mut(primary) {
            node.failover.had_replicas = true;
        }
        let own_shard = self.nodes.me().shard;
        if let Some(shard) = self.nodes.get(primary).map(|node| node.shard) {
            let has_moved = self.nodes.set_shard(replica, shard);
            if has_moved && shard == own_shard {
                // After a restart, this node must know which nodes may have taken over.
                self.context.save_durably();
            }
        }
    }

    /// A replica of a replica follows that one's primary instead. Its slots stay open if that is a
    /// failover within `own_shard`.
    ///
    /// Only a packet in which `sender` itself names the node `above` it counts. The role that this
    /// node remembers may be old, and lead into another shard.
    fn leave_replica_chain(
        &mut self,
        sender: NodeId,
        above: NodeId,
        own_shard: ShardId,
    ) -> Option<Outcome> {
        if self.nodes.me().primary() != Some(sender) || above == self.nodes.my_id() {
            return None;
        }
        let name = self.nodes.name_of(above);
        let text = format!("I'm a sub-replica! Reconfiguring myself as a replica of {name}");
        self.context.log(LogLevel::Notice, text);
        let leaves_shard = self.nodes.get(above).is_none_or(|node| node.shard != own_shard);
        Some(self.replicate(above, leaves_shard))
    }

    /// This node, which owns no slots (any more), replicates another from now on.
    pub(crate) fn replicate(&mut self, primary: NodeId, close_open_slots: bool) -> Outcome {
        let me = self.nodes.my_id();
        assert!(self.nodes.me().slots.is_empty(), "a replica owns no slots");
        assert_ne!(primary, me, "a node does not replicate itself");
        self.open.note_new_primary(self.nodes.same_shard(primary, me));
        if close_open_slots {
            self.open.end_all();
        }
        self.nodes.me_mut().role = Role::Replica { of: Some(primary) };
        if let Some(shard) = self.nodes.get(primary).map(|node| node.shard) {
            self.nodes.set_shard(me, shard);
        }
        if let Some(node) = self.nodes.get_mut(primary) {
            node.failover.had_replicas = true;
        }
        self.context.changed_durably();
        Outcome::NowReplica
    }

    /// This replica takes role and slots of its primary, whose name is given, as it has been
    /// elected in this epoch, or ordered to.
    pub(crate) fn replace_primary(&mut self, elected_in: Option<Epoch>) -> Option<NodeId> {
        let me = self.nodes.me_mut();
        if let Some(epoch) = elected_in.filter(|epoch| me.config_epoch < *epoch) {
            (me.config_epoch, me.failover.elected_in) = (epoch, elected_in);
            let text = format!("configEpoch set to {epoch} after successful failover");
            self.context.log(LogLevel::Notice, text);
        }
        let (me, former) = (self.nodes.my_id(), self.nodes.me().primary()?);
        let slots = self.nodes.get(former)?.slots.set().clone();
        self.make_primary(me);
        self.nodes.assign(&slots, Some(me));
        self.open.changed_hands(&slots);
        self.context.changed_durably();
        Some(former)
    }

    /// Two primaries with one config epoch: the one with the smaller name takes a new one. Within a
    /// durable shard it is the leader, since a deposed primary stays behind.
    pub(crate) fn resolve_epoch_collision(&mut self, sender: NodeId, epoch: Epoch) {
        let collides = self.nodes.get(sender).is_some_and(|node| node.is_primary())
            && self.nodes.me().is_primary()
            && epoch == self.nodes.me().config_epoch;
        if !collides || self.challenge_by_term(sender) {
            return;
        }
        let me = self.nodes.me();
        let may_be_replaced = self.is_behind && me.serves_slots() && me.failover.had_replicas;
        if sender <= me.id || may_be_replaced || self.open.has_provisional_claim() {
            return;
        }
        let epoch = self.raise_own_epoch();
        let name = self.nodes.name_of(sender);
        let text = format!("configEpoch collision with node {name}. configEpoch set to {epoch}");
        self.context.log(LogLevel::Notice, text);
    }

    /// Takes a new epoch without asking the other nodes.
    fn raise_own_epoch(&mut self) -> Epoch {
        let epoch = self.epochs.advance();
        self.nodes.me_mut().config_epoch = epoch;
        self.context.changed_durably();
        epoch
    }

    /// Takes a new epoch unless this node has the highest already. True if it has taken one.
    pub(crate) fn bump_epoch(&mut self) -> bool {
        let highest = self.nodes.max_epoch().max(self.epochs.current());
        let mine = self.nodes.me().config_epoch;
        if mine != Epoch(0) && mine == highest || highest >= Epoch::HIGHEST {
            return false;
        }
        let epoch = self.raise_own_epoch();
        self.context.log(LogLevel::Notice, format!("New configEpoch set to {epoch}"));
        true
    }

    /// Takes the config epoch that an operator has chosen.
    pub(crate) fn set_epoch(&mut self, epoch: Epoch) {
        self.nodes.me_mut().config_epoch = epoch;
        self.epochs.see(epoch, self.context);
        let text = format!("configEpoch set to {epoch} via CLUSTER SET-CONFIG-EPOCH");
        self.context.log(LogLevel::Notice, text);
        self.context.changed_durably();
    }

    /// This replica becomes an empty primary of a new shard (CLUSTER REPLICATE NO ONE).
    pub(crate) fn leave_for(&mut self, shard: ShardId) {
        let versions = std::mem::take(&mut self.open.versions);
        self.become_empty_primary();
        self.open.versions = versions;
        self.nodes.set_shard(self.nodes.my_id(), shard);
        self.context.log(LogLevel::Notice, format!("Moving myself to a new shard {}", shard.0));
        self.context.changed_durably();
    }

    /// Gives up the role, all slots and their moves (CLUSTER RESET). A replica's keys go too, and
    /// so do those that a primary is still deleting.
    pub(crate) fn reset(&mut self) {
        self.become_empty_primary();
        self.nodes.assign(&SlotSet::FULL, None);
    }

    fn become_empty_primary(&mut self) {
        let me = self.nodes.me_mut();
        me.failover.had_replicas = false;
        me.role = Role::Primary;
        self.context.push(Effect::DropAllKeys);
        *self.open = OpenSlots::default();
    }

    /// Begins again as a node that has heard of no epoch.
    pub(crate) fn reset_epochs(&mut self) {
        self.epochs.reset();
        self.nodes.me_mut().config_epoch = Epoch(0);
    }

    /// The config epoch that a node's header tells, and the current one.
    pub(crate) fn take_epochs(&mut self, sender: NodeId, header: &Header) {
        let Some(node) = self.nodes.get_mut(sender) else { return };
        let is_claim = header.primary.is_none() && header.config_epoch > node.config_epoch;
        let has_no_slots = node.slots.is_empty();
        node.reported.current_epoch = header.current_epoch;
        if is_claim {
            node.config_epoch = header.config_epoch;
        }
        self.epochs.see(header.current_epoch.max(header.config_epoch), self.context);
        if is_claim {
            self.note_change(
                has_no_slots || self.is_bystander_of(sender),
                Context::changed_durably,
            );
        }
    }
}
