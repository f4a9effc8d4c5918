//! A primary fails over to a replica: FAILOVER, and at its end.

use crate::common::cluster::{UpCluster, tag_in};
use crate::common::eventually;
use crate::common::load::Writer;
use rustix::process::{Pid, Signal, kill_process};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;
use tessera_testkit::{Reply, Server, Wire};

fn follow(replica: &Server, primary: &Server) {
    replica.say(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    await_link(replica);
}

fn await_link(replica: &Server) {
    eventually("the replica is linked", || {
        let status = replica.wire().info("replication", "master_link_status");
        if status == "up" { Ok(()) } else { Err(status) }
    });
}

fn await_end(of: &Server) {
    eventually("the failover is over", || {
        let state = of.wire().info("replication", "master_failover_state");
        if state == "no-failover" { Ok(()) } else { Err(state) }
    });
}

fn role(server: &Server) -> String {
    server.wire().info("replication", "role")
}

/// Writes numbers to whichever of the two is the primary; gives the last one that was acknowledged.
fn write_until(over: &AtomicBool, servers: [u16; 2]) -> u64 {
    let mut wires = servers.map(|port| Wire::connect(port).expect("it answers"));
    let (mut number, mut at) = (0, 0);
    while !over.load(Relaxed) {
        match wires[at].say(&format!("SET number {}", number + 1)) {
            Reply::Error(text) => {
                assert!(text.starts_with("READONLY"), "{text}");
                at = 1 - at;
            }
            reply => {
                assert_eq!(reply.text(), "OK");
                number += 1;
            }
        }
    }
    number
}

/// Hands over from one to the other under load: the other has every write, and both go on in one
/// replication log.
fn fail_over(from: &Server, to: &Server) {
    let over = AtomicBool::new(false);
    let full_syncs = to.wire().info("stats", "sync_full");
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&over, [from.port, to.port]));
        eventually("something is written", || match from.say("GET number") {
            Reply::Null => Err("nothing".to_owned()),
            _ => Ok(()),
        });
        assert_eq!(from.say(&format!("FAILOVER TO 127.0.0.1 {}", to.port)).text(), "OK");
        await_end(from);
        assert_eq!((role(from), role(to)), ("slave".to_owned(), "master".to_owned()));
        over.store(true, Relaxed);
        let written = writer.join().expect("it has ended well");
        assert_eq!(to.say("GET number").text(), written.to_string());
    });
    await_link(from);
    assert_eq!(to.wire().info("stats", "sync_full"), full_syncs, "it resumes partially");
    let mut writer = to.wire();
    writer.say("SET last word");
    assert_eq!(writer.say("WAIT 1 10000").integer(), 1);
    assert_eq!(from.say("GET last").text(), "word");
}

#[test]
fn the_replica_takes_over_with_every_write_and_back_again() {
    let temp = tempfile::tempdir().expect("a directory");
    let (one, other) = (Server::tessera(temp.path(), &[]), Server::tessera(temp.path(), &[]));
    follow(&other, &one);
    fail_over(&one, &other);
    other.say("DEL number");
    fail_over(&other, &one);
}

#[test]
fn redis_takes_over_and_hands_back() {
    let program = crate::common::installed("redis-server");
    let temp = tempfile::tempdir().expect("a directory");
    let ours = Server::tessera(temp.path(), &[]);
    let theirs = Server::peer(&program, temp.path(), &[]);
    follow(&theirs, &ours);
    fail_over(&ours, &theirs);
    theirs.say("DEL number");
    fail_over(&theirs, &ours);
}

#[test]
fn a_primary_whose_replica_is_too_slow_stays_the_primary() {
    let temp = tempfile::tempdir().expect("a directory");
    let (one, other) = (Server::tessera(temp.path(), &[]), Server::tessera(temp.path(), &[]));
    for (command, refusal) in [
        ("FAILOVER", "ERR FAILOVER requires connected replicas."),
        ("FAILOVER ABORT", "ERR No failover in progress."),
        ("FAILOVER TIMEOUT 0", "ERR FAILOVER timeout must be greater than 0"),
        ("FAILOVER TO", "ERR syntax error"),
    ] {
        assert_eq!(one.say(command), Reply::Error(refusal.to_owned()), "{command}");
    }
    follow(&other, &one);
    let to = format!("FAILOVER TO 127.0.0.1 {}", other.port);
    assert!(one.say(&format!("{to} FORCE")).is_error("ERR FAILOVER with force"));
    assert!(one.say("FAILOVER TO 127.0.0.1 1").is_error("ERR FAILOVER target HOST and PORT"));
    assert!(other.say("FAILOVER").is_error("ERR FAILOVER is not valid"));

    // Given a replica that is halted, with a write that it does not have.
    other.signal(Signal::STOP);
    crate::common::await_halted(other.pid());
    one.say("SET key value");
    assert_eq!(one.say(&format!("{to} TIMEOUT 300")).text(), "OK");
    // Then a write waits for the end of it, which comes by itself.
    assert_eq!(one.say("SET key other").text(), "OK");
    await_end(&one);
    assert_eq!(role(&one), "master");

    // Another one is ended by a client.
    assert_eq!(one.say(&to).text(), "OK");
    assert_eq!(one.wire().info("replication", "master_failover_state"), "waiting-for-sync");
    assert!(one.say("FAILOVER").is_error("ERR FAILOVER already in progress."));
    assert!(one.say("REPLICAOF NO ONE").is_error("ERR REPLICAOF not allowed"));
    assert_eq!(one.say("FAILOVER ABORT").text(), "OK");
    assert_eq!(one.wire().info("replication", "master_failover_state"), "no-failover");
    other.signal(Signal::CONT);
    assert_eq!(one.say("SET key again").text(), "OK");
    eventually("the replica has it", || {
        let found = other.say("GET key");
        if found == Reply::Bulk(b"again".to_vec()) { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[test]
fn a_primary_of_a_cluster_that_is_told_to_end_fails_over_first() {
    // The replicas announce another address to their primaries than the cluster knows.
    let mut cluster =
        UpCluster::start(&["shutdown-on-sigterm failover", "replica-announce-ip localhost"]);
    let shard = cluster.shards().swap_remove(0);
    let (old, new) = (shard.primary, shard.replicas[0]);
    let tag = tag_in(&shard.ranges);
    let writer = Writer::start(&tag, &[old, new]);
    writer.await_acknowledged(100);
    let pid = cluster.nodes.pid(old).expect("it runs").expect("it runs");
    let ended_at = Instant::now();
    let pid = Pid::from_raw(pid as i32).expect("a process");
    kill_process(pid, Signal::TERM).expect("it is there");
    writer.await_write_elsewhere(old, ended_at);
    let writes = writer.stop();

    // Then every write that was answered is there, whether a replica had acknowledged it or not.
    let mut wire = Wire::connect(new).expect("it runs");
    for write in &writes {
        assert_eq!(wire.ask(&["GET", &write.key]).text(), write.value, "{write:?}");
    }
    let log = std::fs::read_to_string(cluster.log(new)).expect("it logs");
    assert!(log.contains("Forced failover primary request accepted"), "{log}");
}

#[test]
fn a_primary_that_ends_passes_over_a_replica_that_may_not_take_over() {
    // Given: a primary whose only replica is barred, and a long time limit for failovers.
    let barred = "cluster-replica-no-failover yes";
    let mut cluster = UpCluster::start(&[barred, "cluster-manual-failover-timeout 600000"]);
    let old = cluster.shards()[0].primary;

    // When it is asked to hand its slots over and end.
    let mut wire = Wire::connect(old).expect("it runs");
    wire.send(b"SHUTDOWN NOSAVE FAILOVER\r\n").expect("it is connected");

    // Then it does not ask that replica, and does not wait for it.
    assert!(wire.is_closed_by_peer());
    let log = std::fs::read_to_string(cluster.log(old)).expect("it logs");
    assert!(log.contains("No replica has taken over") && !log.contains("auto failover"), "{log}");
}
