//! Tells autopilot which nodes a shard depends on, and takes a replica out on its order.

use super::{InSync, Record, Register, Stance};
use crate::context::{Context, Step};
use crate::node::ShardId;
use crate::nodes::Nodes;
use tessera_slot::{Millis, NodeId};

/// A dismissal is reported for this many milliseconds...
const REPORTED_FOR: u64 = 3000;
/// ...and keeps the replica out for this many. That outlasts any order that rests on a report.
const DISMISSED_FOR: u64 = 12_000;

impl InSync {
    /// The record of this node's shard, if it decides anything.
    fn binding(&self) -> Option<&Record> {
        self.register()?.binding()
    }

    /// The witnesses of any shard.
    pub(crate) fn witnesses_of(&self, shard: ShardId) -> impl Iterator<Item = NodeId> {
        let record = self.registers.get(&shard).and_then(Register::binding);
        record.into_iter().flat_map(Record::all_witnesses)
    }

    /// The number of copies in the in-sync set.
    pub(crate) fn size(&self) -> usize {
        self.active().map_or(0, |record| record.content.members.len())
    }

    /// The members and witnesses of this node's shard.
    pub(crate) fn counted(&self) -> Vec<NodeId> {
        let Some(record) = self.binding() else { return Vec::new() };
        record.content.members.iter().map(|copy| copy.node).chain(record.all_witnesses()).collect()
    }

    /// Whether no earlier record of this primary's shard can count any more.
    pub(crate) fn is_committed(&self) -> bool {
        self.binding().is_none()
            || matches!(self.stance, Stance::Leading { is_committed: true, .. })
    }

    /// Whether this primary leads its shard, and reaches a quorum of its witnesses.
    pub(crate) fn can_commit(&self, nodes: &Nodes, context: &Context) -> bool {
        let reaches_quorum = |record: &Record| {
            let reached = record.all_witnesses().filter(|id| nodes.reaches(*id, context));
            record.is_quorum(&reached.collect())
        };
        !self.is_unsure() && self.binding().is_none_or(reaches_quorum)
    }

    /// Keeps a replica out of the in-sync set for a while.
    pub(crate) fn dismiss(&mut self, replica: NodeId, context: &mut Context) {
        self.dismissal = Some((replica, context.now()));
        context.want(Step::InSync);
    }

    /// Ends a dismissal whose replica has left, or whose time is over.
    pub(crate) fn end_dismissal(&mut self, nodes: &Nodes, now: Millis) {
        self.dismissal.take_if(|(id, since)| {
            let is_here = nodes.get(*id).is_some_and(|node| node.is_replica_of(nodes.my_id()));
            !is_here || now.since(*since) >= DISMISSED_FOR
        });
    }

    /// The dismissed replica, once a record without it is committed.
    pub(crate) fn dismissed(&self, now: Millis) -> Option<NodeId> {
        let (id, since) = self.dismissal?;
        let is_wanted = self.wanted.iter().flat_map(|set| &set.replicas).any(|it| it.node == id);
        let is_member = is_wanted || self.active().is_some_and(|record| record.has_node(id));
        (self.is_committed() && !is_member && now.since(since) < REPORTED_FOR).then_some(id)
    }
}
