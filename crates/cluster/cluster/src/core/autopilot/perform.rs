//! Takes the leader's orders. Each is checked against this node's own state first.

use crate::autopilot::VALID_FOR;
use crate::autopilot::message::{Order, Task};
use crate::bus::Body;
use crate::core::Cluster;
use crate::node::{Node, ShardId};
use crate::register::Ballot;
use crate::{Export, Hindrance, LogLevel, PrimaryLink};
use tessera_slot::{NodeId, Slot, SlotRange, SlotSet};

/// The error says why a step is not taken.
type Outcome = Result<(), &'static str>;

fn require(condition: bool, otherwise: &'static str) -> Outcome {
    if condition { Ok(()) } else { Err(otherwise) }
}

impl Cluster {
    pub(super) fn take_order(&mut self, leader: NodeId, order: Order) {
        let outcome = self.check_order(leader, &order).and_then(|()| {
            self.autopilot.ordered_at = self.context.now();
            self.perform(order.task)
        });
        self.autopilot.refusal = outcome.err().map(str::to_owned);
        if let Err(why) = outcome {
            let text = format!("Autopilot: Refusing an order of {}: {why}.", self.place_of(leader));
            self.context.log(LogLevel::Notice, text);
        }
    }

    fn check_order(&self, leader: NodeId, order: &Order) -> Outcome {
        let now = self.context.now().0;
        let earliest = self.autopilot.ordered_at.0.max(now.saturating_sub(VALID_FOR));
        let ballot = Ballot { term: order.term, node: leader };
        require(self.is_autopilot_on() && self.pause().is_none(), "autopilot is stopped")?;
        require(ballot == self.voters.register.promised(), "another node leads by now")?;
        require((earliest..=now).contains(&order.report), "the order has come too late")?;
        require(!self.is_operated(), "an operator is changing the node")?;
        require(!self.is_changing(), "another step is under way")
    }

    fn perform(&mut self, task: Task) -> Outcome {
        match task {
            Task::Replicate { primary } => self.replicate_on_order(primary),
            Task::TakeOver { from } => self.take_over_on_order(from),
            Task::Dismiss { replica, remaining } => self.dismiss(replica, &remaining),
            Task::Leave { primary: Some(primary) } => self.leave_primary(primary),
            Task::Leave { primary: None } => self.leave_slotless_shard(),
            Task::Move { target, ranges, room } => self.export_on_order(target, &ranges, room),
        }
    }

    /// Another node that replies and can hold data.
    fn live_primary(&self, id: NodeId) -> Result<&Node, &'static str> {
        let is_fit = |node: &&Node| node.is_primary() && !node.announced.is_arbiter;
        match self.nodes.get(id).filter(is_fit) {
            Some(node) if id != self.id() && self.reaches(id) => Ok(node),
            _ => Err("the other node is not a primary that replies"),
        }
    }

    fn replicate_on_order(&mut self, id: NodeId) -> Outcome {
        let me = self.nodes.me();
        let primary = self.live_primary(id)?;
        let stays_in_shard = primary.shard == me.shard && primary.serves_slots();
        let is_spare = self.is_empty_primary() && self.is_shard_empty();
        require(me.slots.is_empty() && !me.announced.is_arbiter, "the node cannot be a replica")?;
        require(is_spare || stays_in_shard, "the node is not empty")?;
        require(!self.hindrance().is_some_and(Hindrance::bars_copies), "the node is unfit")?;
        self.become_replica_of(id);
        if !stays_in_shard {
            self.progress.set_link(PrimaryLink::Down { since: None }, self.context.now());
        }
        self.broadcast_pong(|_| true);
        Ok(())
    }

    fn take_over_on_order(&mut self, from: NodeId) -> Outcome {
        self.live_primary(from)?;
        require(self.nodes.me().is_replica_of(from), "the node has another primary")?;
        let is_fit = self.hindrance().is_none() && !self.fitness.is_unfit(&self.context);
        let is_in_sync = self.unreadiness().is_none() && !self.in_sync.is_out_of_sync(self.id());
        require(is_in_sync, "the node is not in sync")?;
        require(self.is_eligible() && is_fit, "the node is unfit")?;
        self.context.log(LogLevel::Notice, "Manual failover request of autopilot accepted.");
        self.manual.begin(&mut self.context);
        self.send_to(from, Body::MfStart);
        Ok(())
    }

    fn dismiss(&mut self, replica: NodeId, remaining: &[NodeId]) -> Outcome {
        let is_in_sync = |node: &Node| {
            node.is_replica_of(self.id())
                && self.reaches(node.id)
                && self.in_sync.has_member(node) != Some(false)
        };
        let is_safe = remaining.iter().all(|id| self.nodes.get(*id).is_some_and(is_in_sync));
        require(self.has_replica(replica), "the replica has another primary")?;
        require(self.unreadiness().is_none(), "the node does not lead its shard")?;
        require(is_safe, "the other replicas are not in sync")?;
        self.in_sync.dismiss(replica, &mut self.context);
        Ok(())
    }

    fn require_other_copy(&mut self) -> Outcome {
        let may_drop = self.only_copy.allows_dropping(&SlotSet::FULL, &mut self.context);
        require(may_drop, "it is setting its data aside")
    }

    fn leave_primary(&mut self, id: NodeId) -> Outcome {
        let primary = self.live_primary(id)?;
        let has_data = primary.is_healthy() && !primary.reported.is_out_of_sync;
        require(self.nodes.me().is_replica_of(id), "the node has another primary")?;
        require(has_data && !self.in_sync.is_member(self.id()), "its copy may be needed")?;
        self.require_other_copy()?;
        self.leave_shard();
        Ok(())
    }

    fn leave_slotless_shard(&mut self) -> Outcome {
        let me = self.nodes.me();
        let is_own = |node: &&Node| node.shard == me.shard || me.is_replica_of(node.id);
        let is_slotless = self.nodes.iter().filter(is_own).all(|node| node.slots.is_empty());
        let is_new = self.nodes.size() == 0 && self.autopilot.record.replicas.is_none();
        require(is_slotless && self.is_shard_empty(), "its shard has slots")?;
        require(is_new || self.are_slots_served(), "some slots are not served")?;
        require(self.retained_slots().is_empty(), "it has keys of an unfinished move")?;
        if me.is_replica() {
            self.require_other_copy()?;
            self.leave_shard();
            return Ok(());
        }
        // Its register cannot commit any more. In a new shard it deletes orphaned keys as usual.
        let shard = ShardId(self.context.rng().node_id());
        self.nodes.set_shard(self.id(), shard);
        self.context.changed_durably();
        self.broadcast_pong(|_| true);
        Ok(())
    }

    fn export_on_order(&mut self, target: NodeId, ranges: &[(Slot, Slot)], room: u64) -> Outcome {
        self.live_primary(target)?;
        let is_ascending = ranges.iter().flat_map(|&(start, end)| [start, end]).is_sorted();
        require(is_ascending && !ranges.is_empty(), "the order is malformed")?;
        let ranges = ranges.iter().map(|&(start, end)| SlotRange { start, end });
        let slots: Box<SlotSet> = Box::new(ranges.flat_map(SlotRange::slots).collect());
        let serves = self.serves(&slots) && self.unreadiness().is_none();
        require(serves, "the node does not serve the slots")?;
        let name = self.context.rng().node_id();
        self.autopilot.export = Some(Export { name, target, slots, room });
        Ok(())
    }
}
