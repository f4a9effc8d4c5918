//! The state of durable writes in this node's shard, for INFO.

use super::{AutoRule, InSync, Mode, SyncLoss, mode};
use crate::context::Context;
use crate::node::Node;
use crate::nodes::Nodes;
use tessera_slot::{Impairment, NodeId, SyncRole};

/// Witnesses count as missed after this many milliseconds without their reply.
const MISSED_AFTER: u64 = 1000;

/// This node's part in the durable writes of its shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SyncState {
    /// The shard replicates asynchronously.
    #[default]
    Off,
    /// A primary whose term is not committed yet.
    Starting,
    /// A primary that commits writes.
    Leading,
    /// A primary that lacks an in-sync copy.
    Waiting,
    /// A replica that has every committed write.
    InSync,
    /// Any other replica.
    OutOfSync,
}

impl SyncState {
    /// The word of INFO.
    pub fn word(self) -> &'static str {
        match self {
            SyncState::Off => "off",
            SyncState::Starting => "starting",
            SyncState::Leading => "leading",
            SyncState::Waiting => "waiting",
            SyncState::InSync => "in-sync",
            SyncState::OutOfSync => "out-of-sync",
        }
    }
}

/// Why a failover may lose acknowledged writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum SyncFlaw {
    #[error("off")]
    Off,
    #[error("the witnesses have not stored the in-sync set yet")]
    NotYet,
    #[error("replica {0} is not a Tessera that knows durable writes")]
    Replica(NodeId),
    #[error("primary {0} votes but is not a Tessera that knows durable writes")]
    Voter(NodeId),
    #[error("the shard has no replicas")]
    NoReplicas,
    #[error("maxmemory-policy may evict any key")]
    Cache,
    #[error("node {0} does not run Tessera 0.5.0 or later")]
    Older(NodeId),
    #[error("node {0} has not told its version yet")]
    Unheard(NodeId),
    #[error("cluster-config-save-behavior best-effort lets this node forget its promises")]
    BestEffort,
    #[error("slots have moved by config epoch because node {0} lacks slot versions")]
    MovedByEpoch(NodeId),
}

/// The state of durable writes in this node's shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SyncStatus {
    /// This node's part.
    pub state: SyncState,
    /// Why the promise does not hold; `None`: it holds.
    pub flaw: Option<SyncFlaw>,
    /// The term of the newest record.
    pub term: u64,
    /// The in-sync set, with the primary.
    pub set: Vec<NodeId>,
    /// The nodes for want of which the shard is down, or cannot change its set.
    pub waiting_for: Vec<NodeId>,
    /// Why this node is a poor primary.
    pub impairment: Option<Impairment>,
    /// `None`: `target-sync-replicas` is not `auto`.
    pub auto_rule: Option<AutoRule>,
    /// This primary's replicas that are over 10 ms away.
    pub far: Vec<NodeId>,
    /// Its replicas for which writes do not wait, because a better one is in sync.
    pub left_out: Vec<NodeId>,
    /// The last time that this process has restarted its shard without a complete copy.
    pub last_loss: Option<SyncLoss>,
}

impl InSync {
    pub(crate) fn status(&self, nodes: &Nodes, context: &Context) -> SyncStatus {
        let me = nodes.me();
        let state = match self.published.role {
            SyncRole::Off => SyncState::Off,
            SyncRole::Starting => SyncState::Starting,
            SyncRole::Waiting => SyncState::Waiting,
            SyncRole::Leading(_) => SyncState::Leading,
            SyncRole::Following(_) if self.is_member(me.id) => SyncState::InSync,
            SyncRole::Following(_) => SyncState::OutOfSync,
        };
        let mut set: Vec<NodeId> = match (&self.committed, self.active()) {
            (Some(set), _) => set.replicas.iter().map(|copy| copy.node).chain([me.id]).collect(),
            (None, Some(record)) => record.content.members.iter().map(|copy| copy.node).collect(),
            (None, None) => Vec::new(),
        };
        set.sort_unstable();
        let is_late = self.is_on() && context.now().since(self.changed_at) >= MISSED_AFTER;
        let missed = if is_late { self.awaited_witnesses(false) } else { Vec::new() };
        let far = nodes.replicas_of(me.id).filter(|node| node.heartbeat.distance.is_far());
        SyncStatus {
            state,
            flaw: self.flaw(nodes),
            term: self.active().map_or(0, |record| record.ballot.term),
            waiting_for: self.awaited_copies(nodes).unwrap_or(missed),
            set,
            impairment: None,
            auto_rule: self.auto_rule(nodes, context.config()),
            far: far.map(|node| node.id).collect(),
            left_out: self.left_out().collect(),
            last_loss: self.salvage.last_loss,
        }
    }

    /// The nodes with an in-sync copy, if the shard is down and this node has none.
    pub(crate) fn awaited_copies(&self, nodes: &Nodes) -> Option<Vec<NodeId>> {
        let me = nodes.me();
        let primary = me.primary().and_then(|id| nodes.get(id));
        let is_down = me.serves_slots() || primary.is_some_and(Node::has_failed);
        if self.lacks_last_writes {
            return self.awaited_holders(me).filter(|_| is_down && me.is_replica());
        }
        let record = self.active().filter(|_| is_down && self.is_out_of_sync(me.id))?;
        Some(record.content.members.iter().map(|copy| copy.node).collect())
    }

    fn flaw(&self, nodes: &Nodes) -> Option<SyncFlaw> {
        let me = nodes.me();
        let primary = me.primary().and_then(|id| nodes.get(id));
        let is_first = self.committed.is_none() && self.wanted.is_some();
        match self.mode {
            // A shard has the mode of its primary.
            Mode::Asynchronous(SyncFlaw::Off | SyncFlaw::Cache)
                if me.is_replica() && self.is_on() =>
            {
                mode::stock_obstacle(nodes, None)
            }
            Mode::Asynchronous(flaw) => Some(flaw),
            _ if primary.is_some_and(|it| it.status.is_suspended) => Some(SyncFlaw::NotYet),
            _ if me.is_replica() && !self.is_on() => Some(SyncFlaw::Off),
            _ if self.active().is_none() || is_first || self.exit.is_some() => {
                Some(SyncFlaw::NotYet)
            }
            Mode::Durable => None,
        }
    }
}
