//! Whether a shard is to be durable. [`choose`] is the only place that decides this.
//!
//! The primary follows its own choice by committing a record with members, or one without
//! (`ending.rs`). A *stock* node is one that does not know durable writes, such as Redis or Valkey.

use super::{InSync, SyncFlaw};
use crate::context::Context;
use crate::node::{Node, Support};
use crate::nodes::Nodes;
use crate::{ClusterConfig, LogLevel};
use tessera_slot::{DataCopy, Incarnation, NodeId};

/// The way in which a shard should replicate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    Durable,
    /// With the reason.
    Asynchronous(SyncFlaw),
}

/// Chooses the mode of this node's shard. `was_stock` counts as a stock node until it is heard.
pub(super) fn choose(nodes: &Nodes, config: &ClusterConfig, was_stock: Option<NodeId>) -> Mode {
    match config.is_durable {
        true => stock_obstacle(nodes, was_stock).map_or(Mode::Durable, Mode::Asynchronous),
        false => Mode::Asynchronous(SyncFlaw::Off),
    }
}

/// The stock node with which this node's shard cannot be durable.
///
/// A stock node of the shard would be elected without a ballot. A stock primary votes without a
/// look at the in-sync set, and is no witness, so the others could lose their majority with one
/// node. A stock replica of another shard does not matter.
pub(super) fn stock_obstacle(nodes: &Nodes, was_stock: Option<NodeId>) -> Option<SyncFlaw> {
    let me = nodes.me();
    let is_stock = |node: &&Node| match node.dialect.durable_writes {
        Support::Unknown => was_stock == Some(node.id),
        known => known == Support::No && !node.in_handshake(),
    };
    nodes.others().filter(is_stock).find_map(|node| {
        let is_sibling =
            node.shard == me.shard || node.is_replica_of(me.primary().unwrap_or(me.id));
        match node.serves_slots() {
            true => Some(SyncFlaw::Voter(node.id)),
            false => is_sibling.then_some(SyncFlaw::Replica(node.id)),
        }
    })
}

impl InSync {
    /// Chooses the mode again, and remembers a stock node until the shard is durable.
    pub(crate) fn choose_mode(&mut self, nodes: &Nodes, context: &mut Context) {
        let mode = choose(nodes, context.config(), self.stock_node);
        let has_first_record_pending = self.wanted.is_some() && self.committed.is_none();
        let stock_node = match mode {
            _ if has_first_record_pending => self.stock_node,
            _ if self.active().is_some() || self.committed.is_some() => None,
            Mode::Asynchronous(SyncFlaw::Replica(id) | SyncFlaw::Voter(id)) => Some(id),
            Mode::Asynchronous(_) => None,
            Mode::Durable => self.stock_node,
        };
        if let Mode::Asynchronous(flaw) = mode
            && self.stock_node.is_none()
            && stock_node.is_some()
        {
            let text = format!("My shard replicates asynchronously: {flaw}.");
            context.log(LogLevel::Warning, text);
        }
        if self.stock_node != stock_node {
            context.save_lazily();
        }
        (self.mode, self.stock_node) = (mode, stock_node);
    }

    /// Whether this node, as a primary, makes its shard durable.
    pub(crate) fn wants_durable_writes(&self) -> bool {
        self.mode == Mode::Durable
    }

    /// Whether a stock node keeps the shard asynchronous, or did so and no in-sync set is committed
    /// yet. Replies do not wait for that commit, since a witness may have failed meanwhile.
    pub(crate) fn is_suspended(&self) -> bool {
        self.stock_node.is_some() && self.committed.is_none()
    }

    /// The copy with which this replica can be in the first set after a suspension.
    pub(crate) fn offered_copy(&self, is_linked: bool) -> Option<Incarnation> {
        let is_offered = is_linked && self.active().is_none() && !self.lacks_last_writes;
        self.copy.incarnation().filter(|_| is_offered)
    }

    /// The replicas of that set. If the primary began alone, its shard could not fail over at
    /// first, and `min-sync-replicas` would refuse writes.
    pub(super) fn first_replicas(&self, nodes: &Nodes) -> Vec<DataCopy> {
        let replicas = nodes.replicas_of(nodes.my_id()).filter(|node| node.is_healthy());
        let copy = |node: &Node| Some(DataCopy { node: node.id, incarnation: node.status.copy? });
        let mut copies: Vec<DataCopy> =
            replicas.filter_map(copy).take(DataCopy::MOST - 1).collect();
        copies.sort_unstable();
        copies
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{id, node, three_shards};

    #[test]
    fn only_stock_primaries_and_stock_nodes_of_the_shard_prevent_durable_writes() {
        let durable = ClusterConfig { is_durable: true, ..ClusterConfig::default() };
        let voter = |number| Mode::Asynchronous(SyncFlaw::Voter(id(number)));
        // This node, another one, its support, whether it was stock before, and the mode.
        let cases = [
            (1, 2, Support::Yes, true, Mode::Durable),
            (1, 2, Support::No, false, voter(2)),
            (1, 2, Support::Unknown, false, Mode::Durable),
            (1, 2, Support::Unknown, true, voter(2)),
            (4, 1, Support::No, false, voter(1)),
            (1, 4, Support::No, false, Mode::Asynchronous(SyncFlaw::Replica(id(4)))),
            (5, 4, Support::No, false, Mode::Asynchronous(SyncFlaw::Replica(id(4)))),
            (2, 4, Support::No, true, Mode::Durable),
        ];
        for (me, other, support, was_stock, expected) in cases {
            let mut nodes = three_shards(me);
            node(&mut nodes, other).dialect.durable_writes = support;
            let was_stock = was_stock.then_some(id(other));
            assert_eq!(choose(&nodes, &durable, was_stock), expected, "{me}, {other}, {support:?}");
            let off = choose(&nodes, &ClusterConfig::default(), was_stock);
            assert_eq!(off, Mode::Asynchronous(SyncFlaw::Off));
        }
    }
}
