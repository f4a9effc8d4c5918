//! In durable mode no fault causes an anomaly.

use super::rounds::{Fault, Harness};
use super::verifier::Verdict;

fn start(replicas: u8, more: &[&str]) -> Harness {
    let durable = ["target-sync-replicas -1", "sync-replica-timeout 1000"];
    Harness::start(replicas, &[&durable, more].concat())
}

#[test]
fn rounds_without_files() {
    let harness = start(1, &[]);
    harness.suffer(2, Verdict::assert_clean);
}

#[test]
fn rounds_with_synced_files() {
    let harness = start(1, &["appendonly yes", "appendfsync always"]);
    harness.suffer(1, Verdict::assert_clean);
}

/// A killed node comes back with a file that lacks its last writes.
#[test]
fn rounds_with_two_replicas_and_lagging_files() {
    let harness = start(2, &["appendonly yes", "appendfsync everysec"]);
    harness.suffer(1, Verdict::assert_clean);
}

#[test]
fn a_shard_waits_for_the_primary_that_went_on_alone() {
    let harness = start(1, &[]);
    harness.verify(|| harness.lone_primary(harness.settle()[0], Fault::Halt)).assert_clean();
}
