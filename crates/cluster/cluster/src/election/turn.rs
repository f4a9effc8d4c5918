//! Candidates of different shards ask for votes in turn, in the order of their primaries' names.
//!
//! A voter has one vote in an epoch. Candidates that asked at the same moment would take the same
//! epoch, and all but one would have to try again. A later epoch that overtakes a request voids it
//! too. So each asks when the one before it has won. A candidate that takes long is passed over.

use crate::node::Node;
use crate::nodes::Nodes;
use std::collections::BTreeSet;
use tessera_slot::{Millis, NodeId};

/// How long a shard has for its turn, in milliseconds.
const TURN: u64 = 100;

/// The last request for votes that this node has heard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Request {
    /// The primary that was to be replaced.
    pub(super) primary: NodeId,
    pub(super) at: Millis,
}

/// How long after the last request the shard of this primary may ask, in milliseconds.
pub(super) fn wait_for_turn(nodes: &Nodes, primary: NodeId, last: Option<Request>) -> u64 {
    let asking = last.map(|last| last.primary).filter(|asking| *asking != primary);
    let passed = asking.filter(|passed| *passed < primary);
    let is_ahead = |id: &NodeId| {
        (Some(*id) == asking || *id < primary && passed.is_none_or(|passed| *id > passed))
            && nodes.get(*id).is_some_and(|node| node.has_failed() && node.serves_slots())
    };
    let candidates = nodes.others().filter(|node| node.is_healthy() && node.may_stand());
    let ahead: BTreeSet<NodeId> = candidates.filter_map(Node::primary).filter(is_ahead).collect();
    ahead.len() as u64 * TURN
}
