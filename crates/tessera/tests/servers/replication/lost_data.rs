//! A primary restarts without the data that its replica has.

use crate::common::eventually;
use tessera_testkit::{Cluster, Server, Wire, start};

const KEYS: i64 = 100;

fn write_to_both(primary: &Server, replica: &Server) {
    replica.await_info("master_link_status", "up");
    let mut wire = primary.wire();
    (0..KEYS).for_each(|key| assert_eq!(wire.say(&format!("SET k{key} v")).text(), "OK"));
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
}

#[test]
fn a_replica_that_is_still_loading_its_files_takes_over_afterwards() {
    // Given: a shard of which only the replica has files.
    let config = ["--cluster-enabled", "yes", "--cluster-node-timeout", "2000"];
    let (_temp, [mut primary, mut replica]) =
        Cluster::shards(1).replicas_of(&[0]).args(&config).start().into_parts();
    write_to_both(&primary, &replica);
    assert_eq!(primary.say("CLUSTER SAVECONFIG").text(), "OK");
    assert_eq!(replica.say("SAVE").text(), "OK");

    // When both restart, and loading takes 5 s. A silent replica would be awaited for 2 s.
    replica.kill();
    primary.kill();
    replica.respawn_with(&["--key-load-delay", "50000"]);
    replica.await_info("loading", "1");
    assert_eq!(replica.wire().info("replication", "master_port"), primary.port.to_string());
    primary.restart();

    // Then the roles are exchanged, and both have the data.
    primary.await_info("master_link_status", "up");
    for node in [&primary, &replica] {
        assert_eq!(node.say("DBSIZE").integer(), KEYS);
    }
}

#[test]
fn outside_a_cluster_the_primary_warns_of_what_its_replica_loses() {
    let [(_first, mut primary), (_second, replica)] = [(); 2].map(|()| start(&[]));
    replica.say(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    write_to_both(&primary, &replica);
    assert!(!primary.log_text().contains("DATA LOSS"), "a new replica loses nothing");

    primary.kill();
    primary.restart_with(&["--loglevel", "warning"]);
    eventually("the primary warns", || {
        let log = primary.log_text();
        if log.contains("DATA LOSS: replica") { Ok(()) } else { Err(log) }
    });
}

#[test]
fn a_replica_that_moves_to_a_quieter_shard_raises_no_alarm() {
    use crate::common::cluster::{UpCluster, tag_in};

    let mut cluster = UpCluster::start(&["cluster-allow-replica-migration no"]);
    let shards = cluster.shards();
    let (busy, quiet, replica) = (shards[0].primary, shards[1].primary, shards[0].replicas[0]);
    let say = |port, line: &str| Wire::connect(port).unwrap().say(line).text();
    let write = format!("SET {} {}", tag_in(&shards[0].ranges), "x".repeat(10_000));
    assert_eq!(say(busy, &write), "OK");
    cluster.await_same_data(busy, replica);
    assert_eq!(say(replica, &format!("CLUSTER REPLICATE {}", say(quiet, "CLUSTER MYID"))), "OK");
    cluster.await_replica_of(replica, quiet);
    let log = std::fs::read_to_string(cluster.log(quiet)).unwrap();
    assert!(log.contains("belongs to another history") && !log.contains("DATA LOSS"), "{log}");
}

/// The steps of "Restoring a shard" in docs/guides/persistence.md.
#[test]
fn a_backup_is_restored_on_a_shard_whose_replica_has_newer_data() {
    // Given: a shard with a backup, whose keys were deleted since.
    let config =
        ["--cluster-enabled", "yes", "--cluster-node-timeout", "2000", "--appendonly", "yes"];
    let (_temp, [mut primary, mut replica]) =
        Cluster::shards(1).replicas_of(&[0]).args(&config).start().into_parts();
    write_to_both(&primary, &replica);
    primary.run_all(&["SAVE"]);
    let backup = std::fs::read(primary.dir.join("dump.rdb")).expect("it was saved");
    primary.run_all(&["FLUSHALL", "WAIT 1 0"]);
    let stop = |node: &mut Server| {
        // A node refuses to end while it writes its first append-only file, as after a resync.
        eventually("it agrees to end", || {
            node.wire().try_ask(&["SHUTDOWN"]).map_or(Ok(()), |refusal| Err(refusal.text()))
        });
        node.await_end();
    };
    let remove_data = |node: &Server| {
        std::fs::remove_dir_all(node.dir.join("appendonlydir")).expect("it is there");
        let _ = std::fs::remove_file(node.dir.join("dump.rdb"));
    };
    let put_backup = |node: &Server| {
        remove_data(node);
        std::fs::write(node.dir.join("dump.rdb"), &backup).expect("there is room");
    };

    // When the replica keeps its files, then it wins, and the log says what that means.
    // After a rewrite its file has no backlog from which the backup could catch up.
    eventually("a new rewrite begins", || {
        let reply = replica.say("BGREWRITEAOF").text();
        reply.contains("started").then_some(()).ok_or(reply)
    });
    replica.await_info("aof_rewrite_in_progress", "0");
    [&mut replica, &mut primary].into_iter().for_each(stop);
    put_backup(&primary);
    [&mut replica, &mut primary].into_iter().for_each(Server::restart);
    primary.await_info("master_link_status", "up");
    primary.await_log("THE DATA THAT I HAVE LOADED IS GIVEN UP");
    primary.await_log("a full synchronization replaces its 100 keys");

    // When the steps are followed, then both have the keys.
    let (mut primary, mut replica) = (replica, primary);
    [&mut replica, &mut primary].into_iter().for_each(stop);
    put_backup(&primary);
    remove_data(&replica);
    [&mut replica, &mut primary].into_iter().for_each(Server::restart);
    replica.await_info("master_link_status", "up");
    for node in [&primary, &replica] {
        assert_eq!(node.say("DBSIZE").integer(), KEYS);
    }
}
