//! A member that restarts cleanly resumes, although it has missed many times the backlog.

use super::{SMALL_LIMITS, await_same, number, overwrite};
use crate::common::eventually;
use tempfile::TempDir;
use tessera_testkit::{Cluster, Server, start};

const DURABLE: [&str; 10] = [
    "--cluster-enabled",
    "yes",
    "--appendonly",
    "yes",
    "--target-sync-replicas",
    "-1",
    "--maxmemory",
    "64mb",
    "--cluster-node-timeout",
    "3000",
];

/// A shard that has the test's keys, and two more primaries that vote.
struct Shard {
    nodes: [Server; 3],
    _voters: [Server; 2],
    _temp: TempDir,
}

impl Shard {
    /// The first node is the primary.
    fn start() -> Shard {
        let cluster = Cluster::shards(3).replicas_of(&[1, 1]).args(&SMALL_LIMITS).args(&DURABLE);
        // The tag of the keys has a slot in the middle third.
        let (temp, [first, primary, third, one, other]) =
            cluster.until_in_sync().start().into_parts();
        let (nodes, voters) = ([primary, one, other], [first, third]);
        overwrite(&mut nodes[0].wire(), 100, 5);
        for node in &nodes {
            eventually("all know the shard", || {
                let replicas = node.say(&format!("CLUSTER REPLICAS {}", nodes[0].id()));
                if replicas.array().len() == 2 { Ok(()) } else { Err(format!("{replicas:?}")) }
            });
            node.run_all(&["CONFIG RESETSTAT"]);
        }
        Shard { nodes, _voters: voters, _temp: temp }
    }

    fn stop(&mut self, node: usize, how: &[&str]) {
        let _ = self.nodes[node].wire().try_ask(how);
        assert!(self.nodes[node].await_end().success());
    }

    /// Waits until one of these nodes takes writes, and has it take many.
    fn write_at_one_of(&self, candidates: &[usize]) -> usize {
        let primary = eventually("there is a primary", || {
            let takes = |&node: &usize| self.nodes[node].say("SET {k}probe 1").text() == "OK";
            candidates.iter().copied().find(takes).ok_or_else(|| "none".to_owned())
        });
        overwrite(&mut self.nodes[primary].wire(), 100, 20);
        primary
    }

    /// Starts a node again, which must resume with the log that its primary has kept on disk.
    fn must_resume(&mut self, node: usize, primary: usize) {
        self.nodes[node].restart();
        let (primary, node) = (&self.nodes[primary], &self.nodes[node]);
        primary.await_info("sync_replicas", "2");
        await_same(primary, node);
        assert_eq!(number(primary, "sync_full"), 0, "{}", primary.log_text());
        assert!(number(primary, "spill_written_bytes") > 0);
        for node in &self.nodes {
            eventually("the space is returned", || match number(node, "spill_disk_bytes") {
                0 => Ok(()),
                bytes => Err(format!("{}: {bytes}", node.port)),
            });
        }
    }
}

#[test]
fn a_replica_resumes() {
    let mut shard = Shard::start();
    shard.stop(1, &["SHUTDOWN"]);
    shard.write_at_one_of(&[0]);
    shard.must_resume(1, 0);
}

#[test]
fn a_replica_resumes_with_a_primary_that_was_promoted_meanwhile() {
    let mut shard = Shard::start();
    shard.stop(1, &["SHUTDOWN"]);
    shard.write_at_one_of(&[0]);
    shard.nodes[2].run_all(&["CLUSTER FAILOVER"]);
    shard.write_at_one_of(&[2]);
    shard.must_resume(1, 2);
}

#[test]
fn a_primary_that_has_handed_over_resumes() {
    let mut shard = Shard::start();
    shard.stop(0, &["SHUTDOWN", "FAILOVER"]);
    let primary = shard.write_at_one_of(&[1, 2]);
    shard.must_resume(0, primary);
}

#[test]
fn a_primary_that_was_replaced_after_its_stop_resumes() {
    let mut shard = Shard::start();
    shard.stop(0, &["SHUTDOWN"]);
    let primary = shard.write_at_one_of(&[1, 2]);
    shard.must_resume(0, primary);
}

/// A node that loads quickly is still a primary then, and gives its log a new name.
#[test]
fn a_primary_that_learns_of_its_successor_only_after_loading_resumes() {
    for (files, expires, full_resyncs) in [
        (["--appendonly", "yes"], false, 0),
        (["--save", "3600 1"], false, 0),
        // It leaves out an expired key of its snapshot, so its data is no longer that of the log.
        (["--save", "3600 1"], true, 1),
    ] {
        let (_a, mut old) = start(&[&SMALL_LIMITS[..], &files].concat());
        let (_b, new) = start(&SMALL_LIMITS);
        new.follow(&old);
        old.run_all(&["SET k v", "SET brief v"]);
        if expires {
            old.run_all(&["DEBUG SET-ACTIVE-EXPIRE 0", "PEXPIRE brief 1"]);
        }
        let _ = old.wire().try_ask(&["SHUTDOWN"]);
        old.await_end();
        new.run_all(&["REPLICAOF NO ONE", "SET later v"]);

        old.restart();
        old.follow(&new);
        assert_eq!(number(&new, "sync_full"), full_resyncs, "{files:?}");
        assert_eq!(old.say("GET later").text(), "v");
    }
}
