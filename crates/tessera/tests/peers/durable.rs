//! Durable writes through a migration and back, with Redis 7.0, Redis 8.8 and Valkey 9.1.

use crate::await_same_offset;
use crate::common::cluster::tag_in;
use crate::common::load::{Write, Writer, assert_holds};
use crate::common::{TESSERA, await_halted, eventually, installed, redis8_server, valkey_server};
use crate::mixed::{CLUSTER, THIRDS, await_link, await_seen, await_state_ok};
use crate::mixed::{deal_slots, meet, replicate};
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;
use std::time::Instant;
use tessera_testkit::{Server, field_of};

/// Replicas stay in their shards, and get their data at once.
const SETTLED: [&str; 4] =
    ["--cluster-allow-replica-migration", "no", "--repl-diskless-sync-delay", "0"];

/// Runs a story with each stock server.
fn with_each_peer(story: impl Fn(&Path)) {
    for program in [installed("redis-server"), redis8_server(), valkey_server()] {
        println!("With {}", program.display());
        story(&program);
    }
}

fn tessera(root: &Path, minimum: &str) -> Server {
    let durable = ["--target-sync-replicas", "-1", "--min-sync-replicas", minimum];
    Server::tessera(root, &[&CLUSTER[..], &SETTLED, &durable, &["--appendonly", "yes"]].concat())
}

fn stock(program: &Path, root: &Path) -> Server {
    Server::peer(program, root, &[CLUSTER, SETTLED].concat())
}

fn id(server: &Server) -> String {
    server.say("CLUSTER MYID").text()
}

fn writer(shard: usize, servers: &[&Server]) -> Writer {
    let ports: Vec<u16> = servers.iter().map(|server| server.port).collect();
    Writer::start(&tag_in(&[THIRDS[shard]]), &ports)
}

/// Some writes, which end before the caller goes on.
fn some_writes(name: &str, shard: usize, primary: &Server) -> Vec<Write> {
    let (mut wire, tag) = (primary.wire(), tag_in(&[THIRDS[shard]]));
    let write = |number: usize| {
        let (key, value) = (format!("{{{tag}}}{name}:{number}"), number.to_string());
        assert_eq!(wire.say(&format!("SET {key} {value}")).text(), "OK");
        Write { key, value, at: Instant::now(), port: primary.port, replicas: 0 }
    };
    (0..100).map(write).collect()
}

/// Makes a node a replica, and waits until all know that.
#[track_caller]
fn attach(replica: &Server, primary: &Server, all: &[&Server]) {
    replicate(replica, primary);
    await_known_as_replica(replica, primary, all);
}

#[track_caller]
fn await_known_as_replica(replica: &Server, primary: &Server, all: &[&Server]) {
    let (replica, primary) = (id(replica), Some(id(primary)));
    await_seen(all, "all know the replica", |seen| {
        seen.iter().any(|node| node.id == replica && node.primary == primary)
    });
}

/// One CLUSTER FAILOVER, which must succeed.
#[track_caller]
fn fail_over(replica: &Server, primary: &Server, all: &[&Server]) {
    await_link(replica, primary);
    assert_eq!(replica.say("CLUSTER FAILOVER").text(), "OK");
    replica.await_info("role", "master");
    await_link(primary, replica);
    await_known_as_replica(primary, replica, all);
}

/// Waits until a node reports asynchronous replication, because of one of these nodes.
#[track_caller]
fn await_asynchronous(server: &Server, culprits: &[&Server]) {
    let culprits: Vec<String> = culprits.iter().copied().map(id).collect();
    eventually("the shard is asynchronous", || {
        let info = server.say("INFO replication").text();
        let is_so = field_of(&info, "durable_writes") == "no"
            && field_of(&info, "sync_state") == "off"
            && culprits.iter().any(|id| field_of(&info, "durable_writes_reason").contains(id));
        if is_so { Ok(()) } else { Err(info) }
    });
}

#[track_caller]
fn await_durable(primary: &Server) {
    primary.await_info("sync_replicas", "1");
    primary.await_info("durable_writes", "yes");
}

#[track_caller]
fn await_promotion(replica: &Server) {
    replica.await_info("role", "master");
    await_state_ok(&[replica]);
}

fn doctor(server: &Server) -> String {
    let place = format!("127.0.0.1:{}", server.port);
    let output = Command::new(TESSERA).args(["cluster", "doctor", &place]).output();
    String::from_utf8(output.expect("it runs").stdout).expect("it is text")
}

/// Three primaries and their replicas with durable writes. The last nodes only join.
fn form_durable(ours: &[Server; 6], others: &[Server]) {
    let all: Vec<&Server> = ours.iter().collect();
    meet(&all);
    deal_slots([&ours[0], &ours[1], &ours[2]]);
    (0..3).for_each(|shard| attach(&ours[shard + 3], &ours[shard], &all));
    ours[..3].iter().for_each(await_durable);
    meet(&ours.iter().chain(others).collect::<Vec<_>>());
}

#[test]
fn a_shard_fails_over_beside_a_stock_primary() {
    with_each_peer(|program| {
        let temp = tempfile::tempdir().expect("a directory");
        let [mut first, second, mut replica] = [(); 3].map(|()| tessera(temp.path(), "1"));
        let third = stock(program, temp.path());
        let all = [&first, &second, &third, &replica];
        meet(&all);
        deal_slots([&first, &second, &third]);
        attach(&replica, &first, &all);
        for server in [&first, &second, &replica] {
            await_asynchronous(server, &[&third]);
        }
        let findings = doctor(&first);
        let reason = format!("are not durable: primary 127.0.0.1:{}", third.port);
        assert!(
            findings.contains(&reason) && !findings.contains("min-sync-replicas"),
            "{findings}"
        );

        // A primary without replicas takes writes, whatever min-sync-replicas says.
        some_writes("alone", 1, &second);
        let mut writes = some_writes("before", 0, &first);
        await_same_offset(&first, &replica);
        first.kill();
        await_promotion(&replica);
        writes.extend(some_writes("after", 0, &replica));
        assert_holds(replica.port, &writes);

        first.restart();
        attach(&first, &replica, &[&first, &second, &third, &replica]);
        await_same_offset(&replica, &first);
        replica.kill();
        await_promotion(&first);
        assert_holds(first.port, &writes);
    });
}

#[test]
fn a_migrated_cluster_becomes_durable() {
    with_each_peer(|program| {
        let temp = tempfile::tempdir().expect("a directory");
        let mut old = [(); 3].map(|()| stock(program, temp.path()));
        let mut ours = [(); 6].map(|()| tessera(temp.path(), "1"));
        let all: Vec<&Server> = old.iter().chain(&ours).collect();
        meet(&all);
        deal_slots(old.each_ref());
        let writers = [0, 1, 2].map(|shard| writer(shard, &all));
        for shard in 0..3 {
            attach(&ours[shard], &old[shard], &all);
            fail_over(&ours[shard], &old[shard], &all);
            attach(&ours[shard + 3], &ours[shard], &all);
            await_asynchronous(&ours[shard], &old.each_ref());
            writers[shard].await_acknowledged(10);
        }

        for server in &mut old {
            let name = id(server);
            server.kill();
            // A node may have heard of it from another already.
            ours.iter().for_each(|node| drop(node.say(&format!("CLUSTER FORGET {name}"))));
        }
        ours[..3].iter().for_each(await_durable);
        assert!(!doctor(&ours[0]).contains("not durable"));
        ours[0].await_log("The voters are");

        // Every write counts, also one that is acknowledged at the moment of the kill.
        ours[0].kill();
        await_promotion(&ours[3]);
        ours[0].restart();
        await_durable(&ours[3]);
        writers[0].await_acknowledged(10);
        for (writer, primary) in writers.into_iter().zip([3, 1, 2]) {
            await_state_ok(&[&ours[primary]]);
            assert_holds(ours[primary].port, &writer.stop());
        }
    });
}

#[test]
fn a_durable_cluster_migrates_back() {
    with_each_peer(|program| {
        let temp = tempfile::tempdir().expect("a directory");
        let mut ours = ["0", "1", "0", "0", "1", "0"].map(|minimum| tessera(temp.path(), minimum));
        let old = [(); 3].map(|()| stock(program, temp.path()));
        form_durable(&ours, &old);
        let all: Vec<&Server> = ours.iter().chain(&old).collect();
        let writers = [0, 1, 2].map(|shard| writer(shard, &all));
        writers.iter().for_each(|writer| writer.await_acknowledged(10));

        // A stock replica ends the durable writes of its own shard only.
        attach(&old[0], &ours[0], &all);
        await_asynchronous(&ours[0], &[&old[0]]);
        await_durable(&ours[1]);
        for shard in 0..3 {
            attach(&old[shard], &ours[shard], &all);
            fail_over(&old[shard], &ours[shard], &all);
            ours.iter().for_each(|server| await_asynchronous(server, &old.each_ref()));
            writers[shard].await_acknowledged(10);
        }

        let writes = writers.map(Writer::stop);
        ours.iter_mut().for_each(Server::kill);
        for (primary, writes) in old.iter().zip(&writes) {
            assert_holds(primary.port, writes);
        }
    });
}

#[test]
fn a_primary_is_killed_when_a_stock_node_gets_a_slot() {
    with_each_peer(|program| {
        let temp = tempfile::tempdir().expect("a directory");
        let mut ours = [(); 6].map(|()| tessera(temp.path(), "1"));
        let old = [stock(program, temp.path())];
        form_durable(&ours, &old);
        await_known_as_replica(&ours[3], &ours[0], &[&old[0]]);
        await_state_ok(&[&old[0]]);
        await_durable(&ours[0]);
        let mut writes = some_writes("durable", 0, &ours[0]);

        let (source, target) = (id(&ours[2]), id(&old[0]));
        old[0].run_all(&[&format!("CLUSTER SETSLOT 16383 IMPORTING {source}")]);
        ours[2].run_all(&[&format!("CLUSTER SETSLOT 16383 MIGRATING {target}")]);
        old[0].run_all(&[&format!("CLUSTER SETSLOT 16383 NODE {target}")]);
        ours[0].kill();

        await_promotion(&ours[3]);
        await_asynchronous(&ours[3], &[&old[0]]);
        writes.extend(some_writes("asynchronous", 0, &ours[3]));
        assert_holds(ours[3].port, &writes);
    });
}

#[test]
fn a_stock_replica_without_the_durable_writes_gets_no_vote() {
    with_each_peer(|program| {
        // Given: the stock replica's full resync never starts, and the in-sync replica is halted.
        let temp = tempfile::tempdir().expect("a directory");
        let mut ours = [(); 6].map(|()| tessera(temp.path(), "1"));
        let old = [stock(program, temp.path())];
        form_durable(&ours, &old);
        let writes = some_writes("durable", 0, &ours[0]);
        old[0].run_all(&["CONFIG SET masterauth wrong", "CONFIG SET masteruser nobody"]);
        old[0].run_all(&[&format!("CLUSTER REPLICATE {}", id(&ours[0]))]);
        await_known_as_replica(&old[0], &ours[0], &ours.iter().chain(&old).collect::<Vec<_>>());
        await_asynchronous(&ours[0], &[&old[0]]);
        ours[3].signal(Signal::STOP);
        await_halted(ours[3].pid());

        assert_eq!(old[0].say("CLUSTER FAILOVER FORCE").text(), "OK");
        let denial =
            format!("Failover auth denied to {} (): it is not in the in-sync", id(&old[0]));
        ours[..3].iter().for_each(|voter| voter.await_log(&denial));
        ours[0].kill();
        ours[3].signal(Signal::CONT);
        await_promotion(&ours[3]);
        assert_holds(ours[3].port, &writes);
    });
}
