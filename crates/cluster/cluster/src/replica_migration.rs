//! `cluster-allow-replica-migration`: a replica that its shard can spare goes to a primary that has
//! lost all of its own. A shard with durable writes keeps `min-sync-replicas` in-sync replicas, and
//! at least one.

use crate::context::Context;
use crate::in_sync::InSync;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::{ClusterConfig, LogLevel};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId};

/// A primary must be without replicas for this long first, in milliseconds.
const ORPHANED_FOR: u64 = 5000;

/// The orphaned primary that this node is to replicate from now on. Notes since when a primary is
/// without replicas.
pub(crate) fn orphan_to_join(
    nodes: &mut Nodes,
    in_sync: &InSync,
    context: &mut Context,
    cluster_is_ok: bool,
) -> Option<NodeId> {
    let primary = nodes.me().primary()?;
    let config = context.config();
    if !config.migrates() || !cluster_is_ok {
        return None;
    }
    // Without a second one its shard cannot spare it, whatever the others lack.
    nodes.replicas_of(primary).nth(1)?;
    let replicas = working_replicas(nodes);
    track_orphans(nodes, &replicas, context.now());
    let orphan = longest_orphan(nodes, context.now())?;
    // One replica goes: that of the largest shard, and then the one with the smallest name.
    let spares = replicas
        .values()
        .filter_map(|shard| Some((Reverse(shard.len()), spare_of(shard, nodes, in_sync, config)?)));
    let (_, chosen) = spares.min()?;
    if chosen != nodes.my_id() {
        return None;
    }
    let name = nodes.name_of(orphan);
    context.log(LogLevel::Notice, format!("Migrating to orphaned primary {name}"));
    Some(orphan)
}

/// The one of a shard's working replicas that may leave. One outside the in-sync set goes first.
fn spare_of(
    replicas: &[NodeId],
    nodes: &Nodes,
    in_sync: &InSync,
    config: &ClusterConfig,
) -> Option<NodeId> {
    if replicas.len() <= config.migration_barrier.max(1) as usize {
        return None;
    }
    let membership = |id: NodeId| in_sync.has_member(nodes.get(id)?);
    let spare = replicas.iter().copied().min_by_key(|id| (membership(*id), *id))?;
    if membership(spare).is_none() {
        return Some(spare);
    }
    let staying = replicas.iter().filter(|id| **id != spare && membership(**id) == Some(true));
    (staying.count() >= config.min_sync_replicas.max(1) as usize).then_some(spare)
}

/// The replicas that work, by their primary.
fn working_replicas(nodes: &Nodes) -> BTreeMap<NodeId, Vec<NodeId>> {
    let mut replicas: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
    for node in nodes.iter().filter(|node| node.is_healthy()) {
        if let Some(primary) = node.primary() {
            replicas.entry(primary).or_default().push(node.id);
        }
    }
    replicas
}

fn track_orphans(nodes: &mut Nodes, replicas: &BTreeMap<NodeId, Vec<NodeId>>, now: Millis) {
    for node in nodes.iter_mut() {
        let orphaned = node.serves_slots()
            && node.failover.had_replicas
            && !node.has_failed()
            && !replicas.contains_key(&node.id);
        node.failover.orphaned_since =
            orphaned.then(|| node.failover.orphaned_since.unwrap_or(now));
    }
}

fn longest_orphan(nodes: &Nodes, now: Millis) -> Option<NodeId> {
    let due = |node: &&Node| {
        node.failover.orphaned_since.is_some_and(|since| now.since(since) > ORPHANED_FOR)
    };
    nodes.others().filter(due).min_by_key(|node| node.failover.orphaned_since).map(|node| node.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_sync::Saved;
    use crate::testing::{context, id, node, pass, three_shards};

    /// Replica 4 or 5 of primary 1, which has both, beside primary 3, which has lost its own.
    fn spare(me: u8) -> (Nodes, Context) {
        let mut nodes = three_shards(me);
        node(&mut nodes, 3).failover.had_replicas = true;
        (nodes, context())
    }

    /// Where the node goes after it has seen an orphan for so long.
    fn goes_after(millis: u64, nodes: &mut Nodes, context: &mut Context) -> Option<NodeId> {
        let in_sync = InSync::new(Saved::default(), nodes.me(), context.now(), 1);
        assert_eq!(orphan_to_join(nodes, &in_sync, context, true), None, "not at first sight");
        pass(context, millis);
        orphan_to_join(nodes, &in_sync, context, true)
    }

    #[test]
    fn the_smallest_name_of_the_largest_shard_goes() {
        let (mut nodes, mut context) = spare(4);
        assert_eq!(goes_after(ORPHANED_FOR, &mut nodes, &mut context), None, "too early");
        let (mut nodes, mut context) = spare(4);
        assert_eq!(goes_after(ORPHANED_FOR + 1, &mut nodes, &mut context), Some(id(3)));
        let (mut nodes, mut context) = spare(5);
        assert_eq!(goes_after(ORPHANED_FOR + 1, &mut nodes, &mut context), None, "not both");
    }

    #[test]
    fn a_primary_that_never_had_replicas_is_no_orphan() {
        let (mut nodes, mut context) = (three_shards(4), context());
        assert_eq!(goes_after(ORPHANED_FOR + 1, &mut nodes, &mut context), None);
    }

    #[test]
    fn a_durable_shard_keeps_the_in_sync_replicas_that_it_needs() {
        // The members, `min-sync-replicas`, and the replica that may leave.
        let cases: [(&[u8], u32, Option<u8>); 5] = [
            (&[1, 4, 5], 1, Some(4)),
            (&[1, 4, 5], 2, None),
            (&[1, 4], 0, Some(5)),
            (&[1, 4], 2, None),
            (&[1], 0, None),
        ];
        for (members, min_sync_replicas, expected) in cases {
            let nodes = three_shards(4);
            let shard = nodes.me().shard;
            let copies: Vec<_> = members.iter().map(|byte| format!("{}.7", id(*byte))).collect();
            let register = format!("{0}/1/{1}/1/{1}/1/{2}/{1}/", shard.0, id(1), copies.join("+"));
            let mut saved = Saved::default();
            saved.read_registers(&register).expect("it is well formed");
            let in_sync = InSync::new(saved, nodes.me(), Millis(0), 1);
            let config = ClusterConfig { min_sync_replicas, ..ClusterConfig::default() };
            let spare = spare_of(&[id(4), id(5)], &nodes, &in_sync, &config);
            assert_eq!(spare, expected.map(id), "{members:?}, at least {min_sync_replicas}");
        }
    }

    #[test]
    fn the_last_working_replica_stays() {
        let (mut nodes, mut context) = spare(4);
        crate::testing::fail(&mut nodes, 5, &context);
        assert_eq!(goes_after(ORPHANED_FOR + 1, &mut nodes, &mut context), None);
    }
}
