//! A whole core for the tests beside its handlers.

use super::Cluster;
use crate::testing::{SLOTS, context, id};
use crate::{ClusterConfig, Effect, Event};
use tessera_slot::Offset;

/// Primaries 1 to 3 in the shards `a1…` to `a3…`, and replica 4 of primary 1. This node is `me`,
/// and has loaded its files. `vars` are further variables of its nodes.conf.
pub(super) fn start(me: u8, config: ClusterConfig, vars: &str) -> Cluster {
    let mut text = String::new();
    for byte in 1..=4 {
        let myself = if byte == me { "myself," } else { "" };
        let (shard, role, slots) = match SLOTS.get(usize::from(byte) - 1) {
            Some(slots) => {
                (byte, "master -".to_owned(), format!("{}-{}", slots.start(), slots.end()))
            }
            None => (1, format!("slave {}", id(1)), String::new()),
        };
        let address = format!("10.0.0.{byte}:7000@17000,,shard-id={}", id(0xA0 + shard));
        text += &format!("{} {address} {myself}{role} 0 0 {shard} connected {slots}\n", id(byte));
    }
    text += &format!("vars currentEpoch 3 lastVoteEpoch 0 {vars}\n");
    let now = context().clocks();
    let mut cluster = Cluster::new(config, Some(&text), now, 1).expect("the file is sound");
    cluster.handle(now, Event::Loaded { offset: Offset(0) });
    effects(&mut cluster);
    cluster
}

/// The effects since the last call.
pub(super) fn effects(cluster: &mut Cluster) -> Vec<Effect> {
    cluster.settle();
    std::iter::from_fn(|| cluster.poll_batch()).flat_map(|batch| batch.then).collect()
}
