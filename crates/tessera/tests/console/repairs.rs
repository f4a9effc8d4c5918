//! `tessera cluster` hides no keys, keeps them durable, and reports what it could not do.

use std::path::Path;

use crate::common::eventually;
use crate::common::primaries::{await_well, id, join, slots_of};
use crate::common::server::{Server, start};
use crate::operations::{nodes, place, run, run_well};

/// The first of them has slot 3300 (`{b}`).
fn durable_pair(root: &Path) -> [Server; 2] {
    let options = "--cluster-enabled yes --cluster-databases 4 --target-sync-replicas -1";
    let options: Vec<&str> = options.split(' ').collect();
    let nodes = [(); 2].map(|()| Server::tessera(root, &options));
    join(&nodes.each_ref());
    nodes.iter().for_each(|node| node.await_info("durable_writes", "yes"));
    nodes
}

/// Puts three keys into database 2 of slot 3300. It moves the first, and copies the second.
fn interrupt_move(source: &Server, target: &Server) {
    source.run_all(&["SELECT 2", "MSET {b}1 old {b}2 old {b}3 old"]);
    target.run_all(&[&format!("CLUSTER SETSLOT 3300 IMPORTING {}", id(source))]);
    source.run_all(&[
        &format!("CLUSTER SETSLOT 3300 MIGRATING {}", id(target)),
        "SELECT 2",
        &format!("MIGRATE 127.0.0.1 {} {{b}}1 2 5000", target.port),
        &format!("MIGRATE 127.0.0.1 {} {{b}}2 2 5000 COPY", target.port),
    ]);
}

fn values(node: &Server) -> [String; 3] {
    let mut wire = node.wire();
    wire.say("SELECT 2");
    [1, 2, 3].map(|number| wire.say(&format!("GET {{b}}{number}")).text())
}

#[track_caller]
fn assert_fails(line: &str, why: &str) {
    let (is_well, text) = run(line);
    assert!(!is_well && text.contains(why), "{line}: {text}");
}

#[test]
fn an_interrupted_durable_move_is_finished_forwards() {
    let temp = tempfile::tempdir().expect("a directory");
    let [one, other] = &durable_pair(temp.path());
    for (tool, source, target) in [("fix", one, other), ("apply rebalance", other, one)] {
        interrupt_move(source, target);
        target.run_all(&["SELECT 2", "ASKING", "SET {b}2 stale"]);
        run_well(&format!("{tool} {} --cluster-yes", place(source)));
        assert_eq!(values(target), ["old"; 3], "{tool}");
    }
}

#[test]
fn unreachable_keys_are_reported_and_brought_back_without_undoing_a_write() {
    let temp = tempfile::tempdir().expect("a directory");
    let [owner, other] = &durable_pair(temp.path());
    interrupt_move(owner, other);
    other.run_all(&["SELECT 2", "ASKING", "SET {b}3 old", "CLUSTER SETSLOT 3300 STABLE"]);
    owner.run_all(&["CLUSTER SETSLOT 3300 STABLE", "SELECT 2", "SET {b}2 new"]);
    let at = place(owner);
    assert_fails(&format!("doctor {at}"), "has 3 key(s) that no client can reach");
    assert_fails(&format!("apply shrink {at} {} --cluster-yes", place(other)), "would be lost");
    assert_fails(&format!("rebalance {at} --cluster-weight {}=0", id(other)), "would be lost");
    let all = format!("--cluster-from all --cluster-to {} --cluster-slots 8192", id(owner));
    assert_fails(&format!("reshard {at} {all} --cluster-yes"), "would be lost");
    assert_fails(&format!("fix {at}"), "Found 1 key(s) in both");
    assert_eq!(values(owner), ["old", "new", "old"]);
    other.run_all(&["SELECT 2", "ASKING", "DEL {b}2"]);
    run_well(&format!("fix {at}"));
    run_well(&format!("doctor {at}"));
}

#[test]
fn durable_keys_go_to_a_weaker_node_only_by_request() {
    let temp = tempfile::tempdir().expect("a directory");
    let [one, other] = &durable_pair(temp.path());
    let [weak] = &nodes(temp.path());
    let [at, new] = [one, weak].map(place);
    let refused =
        |line: &str| assert_fails(&format!("{line} --cluster-yes"), "no longer be durable");
    let text = run_well(&format!("apply grow {at} {new} --cluster-simulate --cluster-yes"));
    assert!(text.contains(&format!("[WARNING] {new} lacks durable writes")), "{text}");
    refused(&format!("apply grow {at} {new}"));
    refused(&format!("apply replace {at} {at} {new}"));
    run_well(&format!("add-node {new} {at}"));
    await_well(&[one, other, weak]);
    refused(&format!("rebalance {at} --cluster-use-empty-masters"));
    let reshard =
        format!("reshard {at} --cluster-from all --cluster-slots 1 --cluster-to {}", id(weak));
    refused(&reshard);
    run_well(&format!("{reshard} --cluster-yes --cluster-allow-durability-loss"));
    assert_eq!(slots_of(weak), 1);
}

#[test]
fn limits_are_obeyed_and_a_dead_node_fails_a_call() {
    let (temp, single) = start(&[]);
    let [one, mut other] = durable_pair(temp.path());
    let at = place(&one);
    single.run_all(&["MSET b 1 c 1"]);
    run_well(&format!("import {at} --cluster-from {} --pattern b*", place(&single)));
    run_well(&format!("call {at} flushdb -n 2"));
    assert_eq!([&single, &one].map(|node| node.say("DBSIZE").integer()), [1, 1]);
    other.kill();
    assert_fails(&format!("call {at} echo -1"), &format!("not sent to {}", place(&other)));
    assert_fails(&format!("set-timeout {at} 9000 --json"), "\"ok\": false");
}

#[test]
fn a_cluster_is_not_done_until_its_replicas_can_log_in() {
    let temp = tempfile::tempdir().expect("a directory");
    let all: [Server; 2] = nodes(temp.path());
    for node in &all {
        node.run_all(&["CONFIG SET requirepass pw repl-diskless-sync-delay 0"]);
    }
    let [one, other] = all.each_ref().map(place);
    let line = format!("apply create {one} {other} --cluster-replicas 1 --cluster-yes -a pw");
    assert_fails(&line, "set primaryauth");
    run_well(&format!("call {one} config set primaryauth pw -a pw"));
    run_well(&line);
    assert!(run_well(&format!("call {one} info replication -a pw")).contains("link_status:up"));
}

#[test]
fn slots_released_to_a_lost_shard_wait_for_the_command_that_doctor_names() {
    let temp = tempfile::tempdir().expect("a directory");
    let [source, mut target] = durable_pair(temp.path());
    let patient = "CONFIG SET cluster-manual-failover-timeout 600000";
    source.run_all(&["SET b old", patient]);
    target.run_all(&["DEBUG SLOTMIGRATION PREVENT-FAILOVER 1"]);
    source.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", id(&target))]);
    let awaits = |line: &str, wanted: &str| {
        eventually(wanted, || {
            let reply = source.say(line).text();
            if reply.contains(wanted) { Ok(()) } else { Err(reply) }
        })
    };
    awaits("CLUSTER INFO", "cluster_slots_released:3300");
    let command = "CLUSTER ADDSLOTSRANGE 3300 3300";
    assert!(source.say(command).text().contains("already busy"));

    target.kill();
    assert_fails(&format!("doctor {}", place(&source)), command);
    awaits(command, "OK");
    assert_eq!(source.say("CLUSTER COUNTKEYSINSLOT 3300").integer(), 1);
    awaits("GET b", "old");
}

#[test]
fn a_durable_source_releases_only_an_empty_slot_and_only_if_it_replies() {
    let temp = tempfile::tempdir().expect("a directory");
    let [mut source, target] = durable_pair(temp.path());
    interrupt_move(&source, &target);
    let take =
        |slot: u16| target.say(&format!("CLUSTER SETSLOT {slot} NODE {}", id(&target))).text();
    assert!(take(3300).contains("still has keys"));
    assert_eq!(take(1), "OK");
    source.kill();
    assert!(take(2).contains("is not committed"));
    assert_eq!(slots_of(&target), 8193);
}
