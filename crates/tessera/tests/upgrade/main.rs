//! A rolling upgrade from the previous release under load, as docs/guides/operating.md describes
//! it.
//!
//! `cargo test --workspace --test upgrade` runs it; a plain `cargo test` does not. The first run
//! builds the previous release from git. `TESSERA_UPGRADE_FROM` names a later commit.
//! `TESSERA_UPGRADE_PROGRAM` names a program that is already built.

#[path = "../common/mod.rs"]
mod common;
#[path = "../servers/network/mod.rs"]
#[allow(dead_code, reason = "the verifier uses only a part")]
mod network;
#[path = "../servers/verify/verifier.rs"]
#[allow(dead_code, reason = "this program uses only a part")]
mod verifier;

mod autopilot;
mod data;
mod moves;
mod nodes;
mod release;
mod search;

use std::collections::BTreeMap;
use std::path::Path;

use common::eventually;
use nodes::{Mode, Node, Nodes};
use verifier::Verifier;

/// Starts `cluster verify`, which checks every reply of its clients against all the others.
fn start_verifier(dir: &Path, node: &Node, more: &[&str]) -> Verifier {
    std::fs::create_dir(dir).unwrap();
    let options = [&["--keys", "32", "--clients", "6"], more].concat();
    Verifier::start_with(dir, ([127, 0, 0, 1], node.server.port).into(), &options)
}

fn start_verifiers(root: &Path, node: &Node, more: &[&str]) -> [Verifier; 2] {
    [
        start_verifier(&root.join("commands"), node, more),
        start_verifier(&root.join("transactions"), node, &[&["--transactions"], more].concat()),
    ]
}

/// Waits for more transactions across shards, so that no stage of the upgrade goes without load.
/// Clients leave a node that restarts, so each node also coordinates a transaction of the test's.
fn await_load(nodes: &Nodes, count: &mut i64) {
    let transactions = || nodes.all.iter().map(|it| it.number("proxy_transactions")).sum::<u64>();
    let wanted = transactions() + 50;
    eventually("transactions span shards", || {
        let now = transactions();
        if now >= wanted { Ok(()) } else { Err(format!("{now} of {wanted}")) }
    });
    for node in &nodes.all {
        let mut client = node.proxy();
        for line in ["MULTI", "INCR a", "INCR b", "INCR c"] {
            client.say(line);
        }
        *count += 1;
        let counters: Vec<i64> = client.say("EXEC").array().iter().map(|it| it.integer()).collect();
        assert_eq!(counters, [*count; 3], "through {}", node.server.port);
        data::extend(&mut client, *count);
        search::assert_queries(node);
        search::create_and_drop(nodes, node, *count);
    }
}

/// Lets the previous release lead a shard again, with named voters.
fn downgrade_and_return(nodes: &mut Nodes, previous: &Path, count: &mut i64) {
    nodes.switch_to("named");
    nodes.fail_over(2);
    await_load(nodes, count);
    nodes.restart_replica(2, previous);
    nodes.fail_over(2);
    await_load(nodes, count);
    nodes.fail_over(2);
    nodes.upgrade_replica(2);
    nodes.await_rule("named");
}

fn upgrade_under_load(mode: Mode) {
    // Given a cluster of the previous release, with data and clients.
    let program = release::program();
    let temp = tempfile::tempdir().unwrap();
    let mut nodes = Nodes::start(&program, temp.path(), mode);
    let ids = BTreeMap::from(nodes.all.each_ref().map(|node| (node.address(), node.server.id())));
    data::write(&mut nodes.all[0].proxy());
    search::write(&mut nodes.all[0].proxy());
    let verifiers = start_verifiers(temp.path(), &nodes.all[0], &[]);
    let counter = search::Counter::start(&nodes);
    let mut count = 0;
    await_load(&nodes, &mut count);

    // When the replicas are upgraded, and then each primary after a failover.
    for node in &nodes.all {
        node.tool(&["server", "--check-config", "redis.conf"]);
    }
    nodes.all[0].tool(&["cluster", "backup", &nodes.all[0].address(), "backup"]);
    for shard in 0..3 {
        nodes.upgrade_replica(shard);
        await_load(&nodes, &mut count);
    }
    moves::exchange_slots(&nodes, 0, 1);
    nodes.await_promise();
    for shard in 0..3 {
        nodes.fail_over(shard);
        await_load(&nodes, &mut count);
        // This shard has a new primary and an old replica. The next one has the opposite, except
        // in the last round.
        moves::exchange_slots(&nodes, shard, (shard + 1) % 3);
        nodes.await_promise();
        nodes.await_rule(nodes.usual_rule());
        nodes.upgrade_replica(shard);
        await_load(&nodes, &mut count);
    }
    moves::exchange_slots(&nodes, 0, 1);
    nodes.await_promise();
    nodes.await_rule(nodes.usual_rule());
    downgrade_and_return(&mut nodes, &program, &mut count);

    // Then no client has seen a lost write or a part of a transaction, and all data is there.
    for verifier in verifiers {
        verifier.interrupt().assert_clean();
    }
    counter.assert_clean();
    data::assert_intact(&nodes, count);
    for node in &nodes.all {
        assert!(node.is_upgraded());
        node.server.await_info("aof_enabled", "1");
        assert_eq!(node.server.id(), ids[&node.address()]);
    }
}

#[test]
fn a_durable_cluster_loses_nothing_in_a_rolling_upgrade() {
    upgrade_under_load(Mode::Durable);
}

#[test]
fn an_asynchronous_cluster_loses_nothing_in_a_rolling_upgrade() {
    upgrade_under_load(Mode::Asynchronous);
}

#[test]
fn a_default_cluster_becomes_durable_with_its_last_upgraded_node() {
    upgrade_under_load(Mode::Default);
}
