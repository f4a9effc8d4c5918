//! SLOTS and SHARDS: the topology for clients.

use super::context::{CommandContext, CommandResult};
use crate::core::Cluster;
use crate::node::{Address, Node, ShardId};
use crate::{ClientWay, PreferredEndpoint};
use std::collections::BTreeMap;
use tessera_resp::Value;
use tessera_slot::SlotRange;

fn integer(number: impl Into<i64>) -> Value {
    Value::Integer(number.into())
}

impl Cluster {
    fn offset_of(&self, node: &Node) -> u64 {
        if node.id == self.id() { self.progress.offset().0 } else { node.reported.offset.0 }
    }

    /// Whether a replica has data to read: it has applied something, or there was nothing to apply.
    fn has_loaded(&self, replica: &Node) -> bool {
        let primary = replica.primary().and_then(|id| self.nodes.get(id));
        self.offset_of(replica) != 0 || primary.is_some_and(|node| self.offset_of(node) == 0)
    }

    /// The endpoint that clients should connect to.
    fn endpoint_value(&self, node: &Node, way: ClientWay) -> Value {
        match self.context.config().preferred_endpoint {
            PreferredEndpoint::Unknown => Value::Null,
            PreferredEndpoint::Ip | PreferredEndpoint::Hostname => {
                Value::bulk(node.endpoint(self.context.config(), way))
            }
        }
    }
}

pub(super) fn slots(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    let mut owned: Vec<(SlotRange, &Node)> = cluster
        .nodes
        .iter()
        .flat_map(|node| node.slots.ranges().iter().map(move |range| (*range, node)))
        .collect();
    owned.sort_unstable_by_key(|(range, _)| range.start);
    let entry = |(range, owner): (SlotRange, &Node)| {
        let start = integer(range.start.number());
        let end = integer(range.end.number());
        let mut fields = vec![start, end, slots_node(cluster, owner, context)];
        let readable = |node: &&Node| !node.has_failed() && cluster.has_loaded(node);
        let replicas = cluster.nodes.replicas_of(owner.id).filter(readable);
        fields.extend(replicas.map(|node| slots_node(cluster, node, context)));
        Value::Array(fields)
    };
    Ok(Value::Array(owned.into_iter().map(entry).collect()))
}

/// Endpoint, port, name, and the addresses that are not the endpoint.
fn slots_node(cluster: &Cluster, node: &Node, context: &CommandContext<'_>) -> Value {
    let preferred = cluster.context.config().preferred_endpoint;
    let mut others = Vec::new();
    if preferred != PreferredEndpoint::Ip {
        others.push((Value::bulk("ip"), Value::bulk(node.client_ip_text(context.way))));
    }
    if preferred != PreferredEndpoint::Hostname && !node.announced.hostname.is_empty() {
        others.push((Value::bulk("hostname"), Value::bulk(node.announced.hostname.as_str())));
    }
    if !node.announced.zone.is_empty() {
        others.push((Value::bulk("availability-zone"), Value::bulk(node.announced.zone.as_str())));
    }
    Value::Array(vec![
        cluster.endpoint_value(node, context.way),
        integer(node.client_port(context.way)),
        Value::bulk(node.id.to_hex()),
        Value::Map(others),
    ])
}

pub(super) fn shards(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    _: &[&[u8]],
) -> CommandResult {
    let mut shards: BTreeMap<ShardId, Vec<&Node>> = BTreeMap::new();
    for node in cluster.nodes.iter().filter(|node| !node.in_handshake()) {
        // A replica tells its shard when it pings next, its role at once: it is in its primary's.
        let primary = node.primary().and_then(|id| cluster.nodes.get(id));
        shards.entry(primary.unwrap_or(node).shard).or_default().push(node);
    }
    let entry = |nodes: Vec<&Node>| {
        let served = nodes.iter().flat_map(|node| node.slots.ranges());
        let numbers =
            served.flat_map(|range| [integer(range.start.number()), integer(range.end.number())]);
        let slots = Value::Array(numbers.collect());
        let nodes = nodes.iter().map(|node| shards_node(cluster, node, context.way));
        let nodes = Value::Array(nodes.collect());
        Value::Map(vec![(Value::bulk("slots"), slots), (Value::bulk("nodes"), nodes)])
    };
    Ok(Value::Array(shards.into_values().map(entry).collect()))
}

fn shards_node(cluster: &Cluster, node: &Node, way: ClientWay) -> Value {
    let mut fields = Vec::new();
    let mut field = |name: &str, value| fields.push((Value::bulk(name), value));
    field("id", Value::bulk(node.id.to_hex()));
    let Address { port, tls_port, .. } = node.address;
    for (name, port, tls) in [("port", port, false), ("tls-port", tls_port, true)] {
        if port != 0 {
            field(name, integer(node.announced.for_clients.port(tls).unwrap_or(port)));
        }
    }
    field("ip", Value::bulk(node.client_ip_text(way)));
    field("endpoint", Value::bulk(node.endpoint(cluster.context.config(), way)));
    if !node.announced.hostname.is_empty() {
        field("hostname", Value::bulk(node.announced.hostname.as_str()));
    }
    field("role", Value::bulk(if node.is_replica() { "replica" } else { "master" }));
    let offset = i64::try_from(cluster.offset_of(node)).unwrap_or(i64::MAX);
    field("replication-offset", Value::Integer(offset));
    let health = if node.has_failed() {
        "fail"
    } else if node.is_replica() && !cluster.has_loaded(node) {
        "loading"
    } else {
        "online"
    };
    field("health", Value::bulk(health));
    if !node.announced.zone.is_empty() {
        field("availability-zone", Value::bulk(node.announced.zone.as_str()));
    }
    Value::Map(fields)
}
