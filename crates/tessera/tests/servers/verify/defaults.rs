//! A cluster of plain servers, none of which is told about durable writes.

use super::rounds::{Fault, Harness, Peers};
use crate::common::eventually;
use crate::network::{Block, Direction};

#[test]
fn a_partition_and_killed_processes_lose_no_acknowledged_write() {
    let harness = Harness::with_default_mode(1, &["appendonly yes"]);
    let network = &harness.network;
    let replace = |fault| {
        let primary = harness.settle()[0];
        let replica = if primary == 1 { 4 } else { 1 };
        harness.during(fault, primary, || {
            eventually("the replica takes over", || {
                network.has(replica, "INFO replication", &[("role", "master")])
            });
            harness.await_writes(replica);
        });
    };
    let verdict = harness.verify(|| {
        replace(Fault::Cut(Peers::All, Direction::Both, Block::Drop));
        replace(Fault::Kill);
        harness.await_writes(harness.settle()[0]);
        network.nodes().for_each(|node| network.kill(node));
        network.nodes().for_each(|node| network.restart(node));
    });
    verdict.assert_clean();
    for node in network.nodes() {
        let info = network.say(node, "INFO replication").text();
        assert!(info.contains("sync_auto_rule:all-replicas"), "{info}");
        assert!(!info.contains("sync_last_loss"), "{info}");
    }
}
