//! The table of nodes, and the questions that are asked of the whole of it.

use crate::node::{Health, Node, ShardId, Stage, Support};
use crate::slot_sets::{minus, union};
use crate::table::Table;
use crate::voters::{Electorate, VoterRule};
use std::collections::BTreeSet;
use tessera_slot::{Epoch, Millis, NodeId, SlotSet};

/// A cluster of more nodes than this spares them work on shards in which they have no part.
const LARGE: usize = 32;

/// Every node that is known, this one included. Slots belong to at most one of them.
#[derive(Clone, Debug)]
pub(crate) struct Nodes {
    table: Table,
    my_id: NodeId,
    /// The nodes that are not proven. They are few, so a stranger's packet may go through all of
    /// them.
    unproven: BTreeSet<NodeId>,
    /// The nodes that this one suspects: all others hear of them with each ping.
    suspected: BTreeSet<NodeId>,
    electorate: Electorate,
    /// Counts the changes of the slots that each shard lists. 0: no slot has ever had an owner.
    slots_revision: u64,
}

impl Nodes {
    pub(crate) fn new(me: Node) -> Nodes {
        let my_id = me.id;
        let (unproven, suspected) = (BTreeSet::new(), BTreeSet::new());
        let slots_revision = u64::from(!me.slots.is_empty());
        let mut table = Table::default();
        table.insert(me);
        let electorate = Electorate::default();
        Nodes { table, my_id, unproven, suspected, electorate, slots_revision }
    }

    pub(crate) fn my_id(&self) -> NodeId {
        self.my_id
    }

    pub(crate) fn me(&self) -> &Node {
        self.table.get(&self.my_id).expect("this node is always in its own table")
    }

    pub(crate) fn me_mut(&mut self) -> &mut Node {
        self.table.get_mut(&self.my_id).expect("this node is always in its own table")
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Node> {
        self.table.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Node> {
        self.table.get_mut(&id)
    }

    /// The name of a node as log lines give it: the id, then the human name in brackets.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        let human = self.get(id).map_or("", |node| node.announced.human_name.as_str());
        format!("{id} ({human})")
    }

    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    pub(crate) fn is_large(&self) -> bool {
        self.len() > LARGE
    }

    /// Whether this node has no vote in a large cluster. Other shards do not depend on it then.
    pub(crate) fn is_bystander(&self) -> bool {
        self.is_large()
            && self.electorate.rule == VoterRule::Named
            && !self.electorate.names(self.my_id)
    }

    /// Whether this node and another have no part in each other's shards.
    pub(crate) fn is_unrelated(&self, other: &Node) -> bool {
        self.is_bystander() && !self.electorate.names(other.id) && other.shard != self.me().shard
    }

    pub(crate) fn slots_revision(&self) -> u64 {
        self.slots_revision
    }

    /// Whether any slot has an owner.
    pub(crate) fn knows_slots(&self) -> bool {
        self.slots_revision > 0 && self.iter().any(Node::serves_slots)
    }

    /// The least time between two runs of work that looks at all nodes, or tells them all, in
    /// milliseconds: none in a small cluster, and a tick with 1,000 nodes.
    pub(crate) fn pace(&self) -> u64 {
        self.len() as u64 / 10
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Node> {
        self.table.values()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.table.values_mut()
    }

    /// All nodes but this one.
    pub(crate) fn others(&self) -> impl Iterator<Item = &Node> {
        self.table.values().filter(|node| node.id != self.my_id)
    }

    /// All nodes whose handshake is complete, this one included.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Node> {
        self.iter().filter(|node| !node.in_handshake())
    }

    pub(crate) fn electorate(&self) -> &Electorate {
        &self.electorate
    }

    /// Changes the voters. The failure reports of former ones no longer count.
    pub(crate) fn set_electorate(&mut self, electorate: Electorate) {
        self.electorate = electorate;
        let voters: BTreeSet<NodeId> =
            self.iter().filter(|it| self.votes(it)).map(|it| it.id).collect();
        for node in self.table.values_mut() {
            node.reports.retain(|reporter, _| voters.contains(reporter));
        }
    }

    pub(crate) fn other_ids(&self) -> Vec<NodeId> {
        self.others().map(|node| node.id).collect()
    }

    pub(crate) fn insert(&mut self, node: Node) {
        if node.is_unproven() {
            self.unproven.insert(node.id);
        }
        self.slots_revision += u64::from(!node.slots.is_empty());
        self.table.insert(node);
    }

    /// The nodes that this one suspects.
    pub(crate) fn suspected(&self) -> impl Iterator<Item = &Node> {
        let nodes = self.suspected.iter().filter_map(|id| self.table.get(id));
        nodes.filter(|node| node.is_suspected())
    }

    pub(crate) fn set_health(&mut self, id: NodeId, health: Health) {
        let Some(node) = self.table.get_mut(&id) else { return };
        node.health = health;
        match health {
            Health::Suspected { .. } => self.suspected.insert(id),
            Health::Ok | Health::Failed { .. } => self.suspected.remove(&id),
        };
    }

    /// A node by its place in no order: there are [`Nodes::len`] places.
    pub(crate) fn at(&self, place: usize) -> Option<&Node> {
        self.table.at(place)
    }

    /// The nodes that are not proven.
    pub(crate) fn unproven(&self) -> impl Iterator<Item = &Node> {
        self.unproven.iter().filter_map(|id| self.table.get(id))
    }

    /// A node has answered to its name.
    pub(crate) fn prove(&mut self, id: NodeId) {
        if self.unproven.remove(&id)
            && let Some(node) = self.table.get_mut(&id)
        {
            node.handshake.stage = Stage::Known;
            node.handshake.source = None;
        }
    }

    /// Takes a node out, and what the others have heard from it.
    pub(crate) fn remove(&mut self, id: NodeId) -> Option<Node> {
        assert_ne!(id, self.my_id, "a node never removes itself");
        let node = self.table.remove(&id)?;
        self.slots_revision += u64::from(!node.slots.is_empty());
        self.unproven.remove(&id);
        self.suspected.remove(&id);
        if node.in_handshake() {
            // No other node knows a name that was made up here.
            return Some(node);
        }
        for other in self.table.values_mut() {
            other.reports.remove(&id);
            if other.is_replica_of(id) {
                other.role = crate::node::Role::Replica { of: None };
            }
        }
        Some(node)
    }

    /// Gives a node the name it has announced. Its links must be told too.
    pub(crate) fn rename(&mut self, old: NodeId, new: NodeId) {
        if let Some(mut node) = self.table.remove(&old) {
            node.id = new;
            if self.unproven.remove(&old) {
                self.unproven.insert(new);
            }
            if old == self.my_id {
                self.my_id = new;
            }
            self.insert(node);
        }
    }

    /// Gives slots to a node, taking them from their owners.
    pub(crate) fn assign(&mut self, slots: &SlotSet, to: Option<NodeId>) {
        self.slots_revision += 1;
        for node in self.table.values_mut() {
            if Some(node.id) == to {
                node.slots.replace(union(node.slots.set(), slots));
            } else if node.slots.meets(slots) {
                node.slots.replace(minus(node.slots.set(), slots));
            }
        }
    }

    /// Every slot that has an owner.
    pub(crate) fn assigned(&self) -> SlotSet {
        self.table.values().fold(SlotSet::EMPTY, |all, node| {
            if node.slots.is_empty() { all } else { union(&all, node.slots.set()) }
        })
    }

    /// Whether a member is known to lack slot versions. All slots follow Redis' rule then.
    pub(crate) fn is_mixed(&self) -> bool {
        self.without_slot_versions().is_some()
    }

    pub(crate) fn without_slot_versions(&self) -> Option<&Node> {
        self.iter().find(|node| node.dialect.slot_versions == Support::No && !node.in_handshake())
    }

    /// `cluster_size`: the primaries with slots.
    pub(crate) fn size(&self) -> usize {
        self.table.values().filter(|node| node.serves_slots()).count()
    }

    /// How many of the primaries with slots are a majority.
    pub(crate) fn majority_of_primaries(&self) -> usize {
        self.size() / 2 + 1
    }

    pub(crate) fn max_epoch(&self) -> Epoch {
        self.table.values().map(|node| node.config_epoch).max().unwrap_or_default()
    }

    /// The config epoch that counts for a node: a replica has its primary's.
    pub(crate) fn epoch_of(&self, id: NodeId) -> Epoch {
        let Some(node) = self.get(id) else { return Epoch(0) };
        node.primary().and_then(|primary| self.get(primary)).unwrap_or(node).config_epoch
    }

    /// The replicas of a primary, in the order of their names.
    pub(crate) fn replicas_of(&self, primary: NodeId) -> impl Iterator<Item = &Node> {
        self.table.values().filter(move |node| node.is_replica_of(primary))
    }

    pub(crate) fn same_shard(&self, a: NodeId, b: NodeId) -> bool {
        match (self.get(a), self.get(b)) {
            (Some(a), Some(b)) => a.shard == b.shard,
            _ => false,
        }
    }

    /// Sets a node's shard; if it is our primary, ours too. True if anything changed.
    pub(crate) fn set_shard(&mut self, id: NodeId, shard: ShardId) -> bool {
        let mine = self.me().is_replica_of(id).then_some(self.my_id);
        let mut changed = false;
        for id in [Some(id), mine].into_iter().flatten() {
            if let Some(node) = self.table.get_mut(&id).filter(|node| node.shard != shard) {
                node.shard = shard;
                self.slots_revision += u64::from(!node.slots.is_empty());
                changed = true;
            }
        }
        changed
    }

    /// The reports against a node that are still valid; older ones are dropped.
    pub(crate) fn failure_reports(&mut self, id: NodeId, now: Millis, validity: u64) -> usize {
        let Some(node) = self.get_mut(id) else { return 0 };
        node.reports.retain(|_, reported| now.since(*reported) <= validity);
        node.reports.len()
    }
}
