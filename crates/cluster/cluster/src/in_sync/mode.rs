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

/// The rule of `target-sync-replicas auto` that applies to a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AutoRule {
    /// Writes wait for every replica that keeps up.
    AllReplicas,
    /// They do not wait for those that are far away or may not be elected.
    NearReplicas,
    /// The shard is asynchronous, because it has no replica.
    NoReplicas,
    /// It is asynchronous, because any key may be evicted.
    Cache,
    /// It is asynchronous until every member runs Tessera 0.5.0 or later.
    OlderMember,
}

impl AutoRule {
    /// The word of INFO.
    pub fn word(self) -> &'static str {
        match self {
            AutoRule::AllReplicas => "all-replicas",
            AutoRule::NearReplicas => "near-replicas",
            AutoRule::NoReplicas => "no-replicas",
            AutoRule::Cache => "cache",
            AutoRule::OlderMember => "older-member",
        }
    }
}

/// The earlier state on which the choice of a mode depends.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Past {
    /// This node keeps the shard asynchronous until it is heard again.
    stock_node: Option<NodeId>,
    /// The shard has a record with members.
    is_durable: bool,
}

/// Chooses the mode of this node's shard.
pub(super) fn choose(nodes: &Nodes, config: &ClusterConfig, past: Past) -> Mode {
    let obstacle = match config.is_automatic {
        _ if !config.is_durable => Some(SyncFlaw::Off),
        false => stock_obstacle(nodes, past.stock_node),
        true if config.is_cache => Some(SyncFlaw::Cache),
        true => automatic_obstacle(nodes, config, past),
    };
    obstacle.map_or(Mode::Durable, Mode::Asynchronous)
}

/// The reason for which `auto` leaves a shard asynchronous that is no cache.
///
/// An older node would neither help to restart the shard after a power failure, nor keep it durable
/// as its primary. A member that is yet to be heard may be one, but that ends no durable writes.
fn automatic_obstacle(nodes: &Nodes, config: &ClusterConfig, past: Past) -> Option<SyncFlaw> {
    let others = || nodes.others().filter(|node| !node.in_handshake());
    let is_older = |node: &&Node| match node.knows_automatic_mode() {
        Support::Unknown => past.stock_node == Some(node.id),
        known => known == Support::No,
    };
    if let Some(node) = others().find(is_older) {
        return Some(SyncFlaw::Older(node.id));
    }
    let me = nodes.me();
    // With `min-sync-replicas`, the operator wants no writes rather than a single copy.
    let needs_replica = me.is_primary() && config.min_sync_replicas == 0;
    if needs_replica && !others().any(|node| node.shard == me.shard || node.is_replica_of(me.id)) {
        return Some(SyncFlaw::NoReplicas);
    }
    let is_unheard =
        |node: &&Node| node.knows_automatic_mode() == Support::Unknown && !node.has_failed();
    others().filter(|_| !past.is_durable).find(is_unheard).map(|node| SyncFlaw::Unheard(node.id))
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
        let is_durable = self.active().is_some() || self.committed.is_some();
        let mode =
            choose(nodes, context.config(), Past { stock_node: self.stock_node, is_durable });
        let has_first_record_pending = self.wanted.is_some() && self.committed.is_none();
        if !has_first_record_pending {
            self.awaits_first_set = context.config().is_automatic && !is_durable;
        }
        let stock_node = match mode {
            _ if has_first_record_pending => self.stock_node,
            _ if is_durable => None,
            Mode::Asynchronous(
                SyncFlaw::Replica(id) | SyncFlaw::Voter(id) | SyncFlaw::Older(id),
            ) => Some(id),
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

    /// Whether this node asks for durable writes as the primary of a shard with replicas.
    pub(crate) fn would_be_durable(&self, config: &ClusterConfig) -> bool {
        config.is_durable
            && !matches!(self.mode, Mode::Asynchronous(SyncFlaw::Cache | SyncFlaw::Older(_)))
    }

    /// Whether the shard has durable writes, or this primary is about to turn them on.
    pub(crate) fn needs_voters(&self, me: &Node) -> bool {
        self.is_on() || self.active().is_some() || me.is_primary() && self.wants_durable_writes()
    }

    /// The replicas that this primary keeps out of its set, because a better one is in it.
    pub(crate) fn left_out(&self) -> impl Iterator<Item = NodeId> {
        let is_member =
            |id| self.committed.iter().flat_map(|it| &it.replicas).any(|it| it.node == id);
        let has_better = self.peers.iter().any(|it| !it.is_second_choice && is_member(it.node));
        let others = self.peers.iter().filter(move |it| has_better && it.is_second_choice);
        others.map(|peer| peer.node).filter(move |id| !is_member(*id))
    }

    /// The rule that applies, if this node has `auto`.
    pub(super) fn auto_rule(&self, nodes: &Nodes, config: &ClusterConfig) -> Option<AutoRule> {
        let primary = nodes.me().primary().and_then(|id| nodes.get(id));
        let is_left_out = primary.is_some_and(|primary| primary.status.leaves_out);
        config.is_automatic.then(|| match self.mode {
            Mode::Asynchronous(SyncFlaw::Cache) => AutoRule::Cache,
            Mode::Asynchronous(SyncFlaw::NoReplicas) => AutoRule::NoReplicas,
            Mode::Asynchronous(SyncFlaw::Older(_)) => AutoRule::OlderMember,
            _ if is_left_out || self.left_out().next().is_some() => AutoRule::NearReplicas,
            _ => AutoRule::AllReplicas,
        })
    }

    /// Whether a stock node or `auto` keeps the shard asynchronous, or did so and no in-sync set is
    /// committed yet. Replies do not wait for that commit, since a witness may have failed.
    pub(crate) fn is_suspended(&self) -> bool {
        (self.stock_node.is_some() || self.awaits_first_set) && self.committed.is_none()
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
            let past = Past { stock_node: was_stock.then_some(id(other)), is_durable: false };
            assert_eq!(choose(&nodes, &durable, past), expected, "{me}, {other}, {support:?}");
            let off = choose(&nodes, &ClusterConfig::default(), past);
            assert_eq!(off, Mode::Asynchronous(SyncFlaw::Off));
        }
    }

    #[test]
    fn auto_is_durable_in_a_shard_with_replicas_once_all_members_know_it() {
        use Support::{No, Unknown, Yes};
        use SyncFlaw::{Cache, NoReplicas, Older, Unheard};
        let auto = ClusterConfig { is_durable: true, is_automatic: true, ..Default::default() };
        let cache = ClusterConfig { is_cache: true, ..auto.clone() };
        let minimum = ClusterConfig { min_sync_replicas: 1, ..auto.clone() };
        let (fresh, durable) = (Past::default(), Past { stock_node: None, is_durable: true });
        let was_older = Past { stock_node: Some(id(3)), is_durable: false };
        // This node, its directives, whether node 3 knows `auto`, the past, and the obstacle.
        let cases = [
            (1, &auto, Yes, fresh, None),
            (4, &auto, Yes, was_older, None),
            (2, &auto, Yes, durable, Some(NoReplicas)),
            (2, &minimum, Yes, fresh, None),
            (1, &cache, Yes, durable, Some(Cache)),
            (1, &auto, No, durable, Some(Older(id(3)))),
            (1, &auto, Unknown, was_older, Some(Older(id(3)))),
            (1, &auto, Unknown, fresh, Some(Unheard(id(3)))),
            (1, &auto, Unknown, durable, None),
        ];
        for (me, config, support, past, obstacle) in cases {
            let mut nodes = three_shards(me);
            nodes.iter_mut().for_each(|node| node.dialect.automatic_mode = Yes);
            node(&mut nodes, 3).dialect.automatic_mode = support;
            let expected = obstacle.map_or(Mode::Durable, Mode::Asynchronous);
            assert_eq!(choose(&nodes, config, past), expected, "{me}, {support:?}, {past:?}");
        }
    }
}
