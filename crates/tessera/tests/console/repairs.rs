//! `tessera cluster` hides no keys, keeps them durable, and reports what it could not do.

use std::process::Command;

use crate::common::primaries::slots_of;
use crate::common::{TESSERA, eventually};
use crate::operations::{nodes, run, run_well};
use tempfile::TempDir;
use tessera_testkit::{Cluster, Server, await_well, start};

const DURABLE: [&str; 8] = [
    "--cluster-enabled",
    "yes",
    "--cluster-databases",
    "4",
    "--target-sync-replicas",
    "-1",
    "--enable-debug-command",
    "yes",
];

/// The first of them has slot 3300 (`{b}`).
fn durable_pair() -> (TempDir, [Server; 2]) {
    let cluster = Cluster::shards(2).args(&DURABLE).start();
    cluster.nodes.iter().for_each(|node| node.await_info("durable_writes", "yes"));
    cluster.into_parts()
}

/// Puts three keys into database 2 of slot 3300. It moves the first, and copies the second.
fn interrupt_move(source: &Server, target: &Server) {
    source.run_all(&["SELECT 2", "MSET {b}1 old {b}2 old {b}3 old"]);
    target.run_all(&[&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id())]);
    source.run_all(&[
        &format!("CLUSTER SETSLOT 3300 MIGRATING {}", target.id()),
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
    let (_temp, pair) = durable_pair();
    let [one, other] = &pair;
    for (tool, source, target) in [("fix", one, other), ("apply rebalance", other, one)] {
        interrupt_move(source, target);
        target.run_all(&["SELECT 2", "ASKING", "SET {b}2 stale"]);
        run_well(&format!("{tool} {} --cluster-yes", source.address()));
        assert_eq!(values(target), ["old"; 3], "{tool}");
    }
}

#[test]
fn unreachable_keys_are_reported_and_brought_back_without_undoing_a_write() {
    let (_temp, pair) = durable_pair();
    let [owner, other] = &pair;
    interrupt_move(owner, other);
    other.run_all(&["SELECT 2", "ASKING", "SET {b}3 old", "CLUSTER SETSLOT 3300 STABLE"]);
    owner.run_all(&["CLUSTER SETSLOT 3300 STABLE", "SELECT 2", "SET {b}2 new"]);
    let at = owner.address();
    assert_fails(&format!("doctor {at}"), "has 3 key(s) that no client can reach");
    assert_fails(&format!("apply shrink {at} {} --cluster-yes", other.address()), "would be lost");
    assert_fails(&format!("rebalance {at} --cluster-weight {}=0", other.id()), "would be lost");
    let all = format!("--cluster-from all --cluster-to {} --cluster-slots 8192", owner.id());
    assert_fails(&format!("reshard {at} {all} --cluster-yes"), "would be lost");
    assert_fails(&format!("fix {at}"), "Found 1 key(s) in both");
    assert_eq!(values(owner), ["old", "new", "old"]);
    other.run_all(&["SELECT 2", "ASKING", "DEL {b}2"]);
    run_well(&format!("fix {at}"));
    run_well(&format!("doctor {at}"));
}

#[test]
fn durable_keys_go_to_a_weaker_node_only_by_request() {
    let (temp, pair) = durable_pair();
    let [one, other] = &pair;
    let [weak] = &nodes(temp.path());
    let [at, new] = [one, weak].map(Server::address);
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
        format!("reshard {at} --cluster-from all --cluster-slots 1 --cluster-to {}", weak.id());
    refused(&reshard);
    run_well(&format!("{reshard} --cluster-yes --cluster-allow-durability-loss"));
    assert_eq!(slots_of(weak), 1);
}

#[test]
fn limits_are_obeyed_and_a_dead_node_fails_a_call() {
    let (_own, single) = start(&[]);
    let (_temp, [one, mut other]) = durable_pair();
    let at = one.address();
    single.run_all(&["MSET b 1 c 1"]);
    run_well(&format!("import {at} --cluster-from {} --pattern b*", single.address()));
    run_well(&format!("call {at} flushdb -n 2"));
    assert_eq!([&single, &one].map(|node| node.say("DBSIZE").integer()), [1, 1]);
    other.kill();
    assert_fails(&format!("call {at} echo -1"), &format!("not sent to {}", other.address()));
    assert_fails(&format!("set-timeout {at} 9000 --json"), "\"ok\": false");
}

#[test]
fn a_cluster_is_not_done_until_its_replicas_can_log_in() {
    let temp = tempfile::tempdir().expect("a directory");
    let all: [Server; 2] = nodes(temp.path());
    for node in &all {
        node.run_all(&["CONFIG SET requirepass pw repl-diskless-sync-delay 0"]);
    }
    let [one, other] = all.each_ref().map(Server::address);
    let line = format!("apply create {one} {other} --cluster-replicas 1 --cluster-yes -a pw");
    assert_fails(&line, "set primaryauth");
    run_well(&format!("call {one} config set primaryauth pw -a pw"));
    run_well(&line);
    assert!(run_well(&format!("call {one} info replication -a pw")).contains("link_status:up"));
}

#[track_caller]
fn await_reply(node: &Server, line: &str, wanted: &str) {
    eventually(wanted, || {
        let reply = node.say(line).text();
        if reply.contains(wanted) { Ok(()) } else { Err(reply) }
    });
}

/// Releases a range of slots, which the target does not decide.
fn release(source: &Server, target: &Server, range: &str) {
    source.run_all(&["SET b old", "CONFIG SET cluster-manual-failover-timeout 600000"]);
    target.run_all(&["DEBUG SLOTMIGRATION PREVENT-FAILOVER 1"]);
    source.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {}", target.id())]);
    await_reply(source, "CLUSTER INFO", "cluster_slots_released:");
    await_reply(target, "CLUSTER INFO", "cluster_slots_incoming:");
}

#[test]
fn slots_released_to_a_lost_shard_wait_for_the_command_that_doctor_names() {
    let (_temp, [source, mut target]) = durable_pair();
    release(&source, &target, "3300 3300");
    let command = "CLUSTER ADDSLOTSRANGE 3300 3300";
    assert!(source.say(command).text().contains("already busy"));

    let doctor = format!("doctor {}", source.address());
    let remove = format!("del-node {} {}", source.address(), target.id());
    target.kill();
    assert_fails(&doctor, command);
    assert_fails(&remove, command);

    // Another node starts at the target's address.
    target.restart_with(&["--cluster-config-file", "other.conf"]);
    await_reply(&source, "CLUSTER NODES", "noaddr");
    let (_, text) = run(&doctor);
    assert!(text.contains(command) && !text.contains(&target.address()), "{text}");
    await_reply(&source, command, "OK");
    assert_eq!(source.say("CLUSTER COUNTKEYSINSLOT 3300").integer(), 1);
    source.run_all(&["CONFIG SET cluster-allow-reads-when-down yes"]);
    await_reply(&source, "GET b", "old");
}

#[test]
fn a_dead_source_of_released_slots_is_removed_only_after_a_takeover() {
    let (temp, [mut source, mut target]) = durable_pair();
    let replica = Server::tessera(temp.path(), &DURABLE);
    let [at, dead] = [&replica, &source].map(Server::address);
    let dead_id = source.id();
    run_well(&format!("add-node {at} {dead} --cluster-slave --cluster-master-id {dead_id}"));
    replica.await_info("sync_state", "in-sync");
    release(&source, &target, "0 8191");
    await_reply(&replica, "CLUSTER INFO", "cluster_slots_released:0-8191");
    target.kill();
    source.kill();

    let remove = format!("del-node {at} {dead_id}");
    assert_fails(&remove, "TAKEOVER");
    assert_fails(&format!("doctor {at}"), &format!("Its best replica, {at}, is in sync"));
    for line in [format!("fix {at}"), format!("apply shrink {at} {dead} --cluster-yes")] {
        assert_fails(&line, "[0-8191] are released");
    }
    replica.run_all(&["CLUSTER FAILOVER TAKEOVER"]);
    run_well(&remove);
    target.restart();
    // The target has no data files, so it waits for the operator too.
    await_reply(&target, "CLUSTER FAILOVER TAKEOVER", "OK");
    await_reply(&replica, "CLUSTER NODES", "0-8191\n");
    await_reply(&replica, "GET b", "old");
}

#[test]
fn released_slots_that_only_the_target_reports_are_found() {
    let (_temp, [mut source, target]) = durable_pair();
    release(&source, &target, "3300 3300");
    let at = target.address();
    let remove = format!("del-node {at} {}", source.id());
    source.kill();
    assert_fails(&remove, "only copy of the released slots [3300]");
    for tool in ["doctor", "check"] {
        assert_fails(&format!("{tool} {at}"), "[3300] are released");
    }
}

#[test]
fn the_slots_of_a_dead_shard_are_covered_in_ranges() {
    let (_temp, [one, other, mut dead]) = Cluster::shards(3).start().into_parts();
    dead.kill();
    one.run_all(&["CLUSTER DELSLOTS 11000"]);
    let at = one.address();
    let script = format!("echo yes | $0 cluster fix {at} --cluster-fix-with-unreachable-masters");
    let output = Command::new("sh").args(["-c", &script, TESSERA]).output().expect("a shell");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout).matches("Covering slot").count(), 5462);
    await_reply(&other, "CLUSTER NODES", " 0-5460 10922-13652\n");
    await_reply(&one, "CLUSTER NODES", " 5461-10921 13653-16383\n");
}

#[test]
fn a_removed_node_joins_again_when_its_ban_ends() {
    let (_temp, all) = Cluster::shards(3).start().into_parts::<3>();
    for node in &all {
        node.run_all(&["CONFIG SET cluster-blacklist-ttl 7"]);
    }
    for change in ["shrink", "grow"] {
        run_well(&format!(
            "apply {change} {} {} --cluster-yes",
            all[0].address(),
            all[2].address()
        ));
    }
    assert!(slots_of(&all[2]) > 5000);
}

#[test]
fn a_durable_source_releases_only_an_empty_slot_and_only_if_it_replies() {
    let (_temp, [mut source, target]) = durable_pair();
    interrupt_move(&source, &target);
    let take =
        |slot: u16| target.say(&format!("CLUSTER SETSLOT {slot} NODE {}", target.id())).text();
    assert!(take(3300).contains("still has keys"));
    assert_eq!(take(1), "OK");
    source.kill();
    assert!(take(2).contains("is not committed"));
    assert_eq!(slots_of(&target), 8193);
}
