//! Changes of `cluster-bus-secret` and `cluster-bus-trusted` in a cluster that runs.

use crate::common::eventually;
use crate::common::primaries::await_compact_packets;
use std::time::Duration;
use tessera_testkit::{Cluster, Server, await_well, join};

const CLUSTER: [&str; 4] = ["--cluster-enabled", "yes", "--cluster-node-timeout", "3000"];

fn set(nodes: &[Server], directive: &str, value: &str) {
    for node in nodes {
        assert_eq!(node.wire().ask(&["CONFIG", "SET", directive, value]).text(), "OK");
    }
}

/// Waits until the cluster's table at this node has so many lines with a word.
#[track_caller]
fn await_count(node: &Server, word: &str, count: usize) {
    eventually(word, || {
        let table = node.say("CLUSTER NODES").text();
        if table.matches(word).count() == count { Ok(()) } else { Err(table) }
    });
}

/// The time at a node, in Unix milliseconds.
fn clock(node: &Server) -> u64 {
    let micros = node.wire().info("server", "server_time_usec");
    micros.parse::<u64>().expect("a number") / 1000
}

/// Waits until each node has a pong of every other that is later than `time`, in Unix milliseconds.
#[track_caller]
fn await_pongs_after(nodes: &[Server], time: u64) {
    let is_later = |line: &str| {
        let pong = line.split(' ').nth(5).and_then(|pong| pong.parse::<u64>().ok());
        line.contains("myself") || pong > Some(time)
    };
    for node in nodes {
        eventually("all others have answered", || {
            let table = node.say("CLUSTER NODES").text();
            if table.lines().all(is_later) { Ok(()) } else { Err(table) }
        });
    }
}

#[test]
fn a_node_that_is_no_longer_trusted_loses_its_links() {
    let temp = tempfile::tempdir().expect("a directory");
    let nodes = [(); 2].map(|()| Server::tessera(temp.path(), &CLUSTER));
    set(&nodes[..1], "cluster-bus-trusted", "127.0.0.1");
    set(&nodes[..1], "cluster-bus-secret", "a secret");
    join(&nodes.each_ref());
    set(&nodes[..1], "cluster-bus-trusted", "");
    nodes.iter().for_each(|node| await_count(node, "fail", 1));
}

/// The procedure of docs/guides/security.md.
#[test]
fn a_secret_is_introduced_and_changed_without_a_failover() {
    // Given: three primaries, and a replica of the first.
    let (_temp, nodes) =
        Cluster::shards(3).replicas_of(&[0]).args(&CLUSTER).start().into_parts::<4>();
    let primary = &nodes[0];

    for secret in ["the first", "the second"] {
        // When the primary alone has the new secret, for longer than the usual timeout.
        set(&nodes, "cluster-node-timeout", "60000");
        set(&nodes[..1], "cluster-bus-secret", secret);
        await_count(primary, "disconnected", 3);
        std::thread::sleep(Duration::from_secs(4));
        assert_eq!(primary.say("SET b 1").text(), "OK");
        let shared_at = clock(primary);
        set(&nodes[1..], "cluster-bus-secret", secret);
        nodes.iter().for_each(|node| await_count(node, "disconnected", 0));
        await_pongs_after(&nodes, shared_at);
        set(&nodes, "cluster-node-timeout", "3000");

        // Then it is still the primary when that timeout has passed again.
        await_pongs_after(&nodes, clock(primary) + 3000);
        await_well(&nodes.each_ref());
        assert_eq!(primary.say("SET b 2").text(), "OK");
        await_compact_packets(primary);
    }
}
