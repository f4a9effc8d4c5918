//! `status`, `doctor` and `watch` on a cluster with durable writes.

use std::process::Command;

use serde_json::Value;

use crate::common::cluster::UpCluster;
use crate::common::{TESSERA, eventually};
use crate::running::Running;
use tessera_testkit::Wire;

/// The output of a subcommand of `tessera cluster`, which asks the node at this port.
fn run(port: u16, words: &[&str]) -> String {
    let mut command = Command::new(TESSERA);
    let output = command.arg("cluster").args(words).arg(format!("127.0.0.1:{port}")).output();
    String::from_utf8_lossy(&output.expect("it runs").stdout).into_owned()
}

#[track_caller]
fn await_text(port: u16, subcommand: &str, wanted: &str) {
    eventually(wanted, || {
        let text = run(port, &[subcommand]);
        text.contains(wanted).then_some(()).ok_or(text)
    });
}

#[test]
fn the_tools_follow_a_shard_that_loses_its_replica_and_then_its_primary() {
    let mut cluster = UpCluster::start(&[]);
    let ports = cluster.ports();
    let (primary, other, replica) = (ports[0], ports[1], ports[3]);
    let [at_primary, at_replica] = [primary, replica].map(|port| format!("127.0.0.1:{port}"));
    let set = |port: u16, words: &str| {
        let reply = Wire::connect(port).expect("it runs").say(&format!("CONFIG SET {words}"));
        assert!(!reply.is_error(""), "{reply:?}");
    };
    for words in [&["status"][..], &["status", "--json"]] {
        let text = run(other, words);
        assert!(text.contains(&at_primary) && !text.contains("durab"), "{text}");
    }

    ports[..5].iter().for_each(|port| set(*port, "target-sync-replicas -1"));
    await_text(other, "doctor", &format!("some nodes, but not on 127.0.0.1:{}\n", ports[5]));
    set(ports[5], "target-sync-replicas -1");
    await_text(other, "status", &format!(" ms  {at_primary}, {at_replica}\n"));
    let watch = Running::start(&format!("cluster watch 127.0.0.1:{other} --json"));
    watch.await_line(|line| {
        let all: Value = serde_json::from_str(line).expect(line);
        let report = &all["nodes"][0]["durability"];
        all["nodes"][5].is_object() && report["holds"] == true && report["in_sync"][1].is_string()
    });

    cluster.nodes.pause(replica).expect("it runs");
    let left = format!("node {at_replica} has left the in-sync set of {at_primary}");
    watch.await_line(|line| line.contains(&left));
    cluster.nodes.unpause(replica).expect("it runs");
    watch.await_line(|line| line.contains(&left.replace("left", "joined")));

    cluster.nodes.kill(replica).expect("it runs");
    let alone = "is the only in-sync copy of its shard, and has no append-only file";
    await_text(other, "doctor", &format!("{at_primary} {alone}"));
    set(primary, "min-sync-replicas 1");
    await_text(other, "doctor", "refuses writes: min-sync-replicas is 1, and it has 0 in sync");

    cluster.nodes.kill(primary).expect("it runs");
    cluster.nodes.restart(replica).expect("it starts");
    let waits = format!("shard of {at_primary} waits for {at_primary}");
    watch.await_line(|line| line.contains(&waits));
    await_text(other, "doctor", &format!("{waits}. Of its nodes that answer, {at_replica} has"));
    Wire::connect(replica).expect("it runs").say("CLUSTER FAILOVER TAKEOVER");
    watch.await_line(|line| line.contains("waits no more"));
}
