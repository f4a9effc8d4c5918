//! INFO, NODES, LINKS, MYID, MYSHARDID.

use super::context::{CommandContext, CommandResult};
use crate::bus::MessageType;
use crate::core::Cluster;
use crate::describe::Reader;
use crate::links::Link;
use crate::{ClusterState, LinkId, slot_sets, voters};
use std::fmt::Write;
use tessera_resp::Value;
use tessera_slot::NodeId;

pub(super) fn my_id(cluster: &mut Cluster, _: &CommandContext<'_>, _: &[&[u8]]) -> CommandResult {
    Ok(Value::bulk(cluster.id().to_hex()))
}

pub(super) fn my_shard_id(
    cluster: &mut Cluster,
    _: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    Ok(Value::bulk(cluster.nodes.me().shard.0.to_hex()))
}

pub(super) fn nodes(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    let reader = Reader::Client(context.way);
    let nodes = cluster.nodes.iter().filter(|node| !node.is_probe());
    let lines = nodes.map(|node| cluster.register().line(node, reader) + "\n");
    Ok(Value::Verbatim("txt", lines.collect()))
}

pub(super) fn info(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    let figures = cluster.figures();
    let state = if figures.state == ClusterState::Ok { "ok" } else { "fail" };
    let assigned = figures.slots_ok + figures.slots_suspected + figures.slots_failed;
    let mut text = String::new();
    let mut line = |name: &str, value: &dyn std::fmt::Display| {
        write!(text, "{name}:{value}\r\n").expect("writing to a string does not fail");
    };
    line("cluster_state", &state);
    line("cluster_slots_assigned", &assigned);
    line("cluster_slots_ok", &figures.slots_ok);
    line("cluster_slots_pfail", &figures.slots_suspected);
    line("cluster_slots_fail", &figures.slots_failed);
    for (name, voters_only) in [("nodes", false), ("voting_nodes", true)] {
        let nodes =
            || cluster.nodes.iter().filter(|node| !voters_only || cluster.nodes.votes(node));
        let suspected = nodes().filter(|node| node.is_suspected() && !node.has_failed());
        line(&format!("cluster_{name}_pfail"), &suspected.count());
        line(&format!("cluster_{name}_fail"), &nodes().filter(|node| node.has_failed()).count());
    }
    line("cluster_known_nodes", &figures.known_nodes);
    line("cluster_size", &figures.size);
    line("cluster_current_epoch", &figures.current_epoch);
    line("cluster_my_epoch", &figures.my_epoch);
    let stats = cluster.links.stats();
    for (counts, way) in [(&stats.sent, "sent"), (&stats.received, "received")] {
        for kind in MessageType::ALL {
            let count = counts[kind as usize];
            if count > 0 {
                line(&format!("cluster_stats_messages_{}_{way}", kind.name()), &count);
            }
        }
        line(&format!("cluster_stats_messages_{way}"), &counts.iter().sum::<u64>());
    }
    for (prefix, kinds) in [
        ("", &MessageType::ALL[..]),
        ("pubsub_", &[MessageType::Publish, MessageType::PublishShard]),
        ("module_", &[MessageType::Module]),
    ] {
        for (bytes, way) in [(&stats.sent_bytes, "sent"), (&stats.received_bytes, "received")] {
            let sum: u64 = kinds.iter().map(|kind| bytes[*kind as usize]).sum();
            line(&format!("cluster_stats_{prefix}bytes_{way}"), &sum);
        }
    }
    line("cluster_slot_migration_active_tasks", &context.keyspace.slot_migrations());
    let handover = if cluster.nodes.is_mixed() { "by-epoch" } else { "committed" };
    line("cluster_slot_handover", &handover);
    let undecided = &cluster.open.undecided;
    for (name, slots) in [("released", &undecided.outgoing), ("incoming", &undecided.incoming)] {
        if !slots.is_empty() {
            line(&format!("cluster_slots_{name}"), &slot_sets::to_text(slots));
        }
    }
    for (name, value) in voter_fields(cluster).into_iter().chain(settings_fields(cluster)) {
        line(name, &value);
    }
    let autopilot = cluster.autopilot_status();
    line("cluster_autopilot", &autopilot.state.word());
    if let Some(id) = autopilot.cluster_id {
        line("cluster_id", &id);
    }
    line("cluster_last_backup_time", &figures.last_backup);
    line("total_cluster_links_buffer_limit_exceeded", &stats.overfull);
    Ok(Value::Verbatim("txt", text))
}

fn voter_fields(cluster: &Cluster) -> Vec<(&'static str, String)> {
    let list = |ids: &[NodeId]| ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",");
    let nodes = &cluster.nodes;
    let arbiters = nodes.members().filter(|node| node.announced.is_arbiter);
    let host = match cluster.context.config().host_id.as_str() {
        "" => nodes.me().ip_text(),
        id => id.to_owned(),
    };
    let mut fields = vec![
        ("cluster_voter_rule", nodes.electorate().rule.word().to_owned()),
        ("cluster_voters", list(&nodes.electorate().voters)),
        ("cluster_voters_joining", list(&nodes.electorate().joining)),
        ("cluster_voters_settled", u8::from(cluster.are_voters_settled()).to_string()),
        ("cluster_voters_waiting_for", list(&voters::obstacles(nodes, &cluster.context))),
        ("cluster_arbiters", list(&arbiters.map(|node| node.id).collect::<Vec<_>>())),
        ("cluster_my_host", host),
    ];
    fields.retain(|(_, value)| !value.is_empty());
    fields
}

fn settings_fields(cluster: &Cluster) -> Vec<(&'static str, String)> {
    let is_on = cluster.context.config().settings_key.is_some();
    let mut fields = if is_on { cluster.settings.info() } else { Vec::new() };
    let state = if !is_on {
        "no"
    } else if !cluster.shares_settings() {
        "mixed"
    } else if fields.is_empty() {
        "forming"
    } else {
        "yes"
    };
    fields.insert(0, ("cluster_shared_settings", state.to_owned()));
    fields
}

pub(super) fn links(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    let describe = |(node, is_incoming, id, link): (NodeId, bool, LinkId, &Link)| {
        let unsent = context.keyspace.unsent(id) as i64;
        let created = link.since.0 as i64;
        let pair = |name: &str, value| (Value::bulk(name), value);
        Value::Map(vec![
            pair("direction", Value::bulk(if is_incoming { "from" } else { "to" })),
            pair("node", Value::bulk(node.to_hex())),
            pair("create-time", Value::Integer(created)),
            pair("events", Value::bulk(if link.up { "r" } else { "w" })),
            pair("send-buffer-allocated", Value::Integer(unsent)),
            pair("send-buffer-used", Value::Integer(unsent)),
        ])
    };
    let of_peers = cluster.links.iter().filter_map(|(id, link)| {
        let is_incoming = !matches!(id, LinkId::Outgoing(_));
        Some((link.node?, is_incoming, id, link))
    });
    let mut links: Vec<_> = of_peers.collect();
    // Clients take the two links of a node as a pair.
    links.sort_by_key(|&(node, is_incoming, ..)| (node, is_incoming));
    Ok(Value::Array(links.into_iter().map(describe).collect()))
}
