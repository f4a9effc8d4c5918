//! Failovers and moves under transactions. The simulator tries each step.

use super::everything::{fill, scan};
use super::{Shards, await_reply, counter, run, show};
use crate::common::eventually;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tessera_testkit::{Wire, join};

const INCREMENT: &str = "MULTI; INCR a; INCR b; INCR c; EXEC";

pub(super) fn durable() -> Shards {
    let mut shards = Shards::start("--target-sync-replicas auto --cluster-node-timeout 3000");
    for primary in 0..3 {
        shards.add();
        shards.replicate(primary);
        shards.nodes[primary].await_info("sync_replicas", "1");
    }
    shards
}

/// Runs `fault` while a client counts in all shards. Gives how many outcomes were unknown.
fn count_through(mut client: Wire, fault: impl FnOnce()) -> u64 {
    let (is_done, acknowledged) = (AtomicBool::new(false), AtomicU64::new(0));
    let await_more = || {
        let enough = acknowledged.load(Relaxed) + 20;
        eventually("it counts", || {
            (acknowledged.load(Relaxed) > enough).then_some(()).ok_or_else(String::new)
        });
    };
    let count = || {
        let mut unknown = 0;
        while !is_done.load(Relaxed) {
            let reply = run(&mut client, INCREMENT);
            if reply.starts_with("UNCOMMITTED") {
                unknown += 1;
                continue;
            }
            let value: u64 = reply[1..].split(' ').next().unwrap().parse().expect(&reply);
            assert_eq!(reply, format!("[{value} {value} {value}]"));
            let least = acknowledged.fetch_add(1, Relaxed) + 1;
            assert!((least..=least + unknown).contains(&value), "{value} after {least}");
        }
        unknown
    };
    std::thread::scope(|scope| {
        let counting = scope.spawn(count);
        let steps = std::panic::AssertUnwindSafe(|| (await_more(), fault(), await_more()));
        let is_well = std::panic::catch_unwind(steps).is_ok();
        is_done.store(true, Relaxed);
        let unknown = counting.join().unwrap();
        assert!(is_well);
        unknown
    })
}

#[test]
fn transactions_and_a_scan_go_on_through_a_failover() {
    let mut shards = durable();
    let (mut scanner, client) = (shards.client(4), shards.client(4));
    let keys = fill(&mut scanner, 600);
    let unknown = count_through(client, || {
        let found = scan(&mut scanner, |step| {
            if step == 1 {
                shards.nodes[0].kill();
            }
        });
        assert!(found.is_superset(&keys));
    });
    assert!(unknown <= 1, "{unknown}");
}

#[test]
fn a_transaction_whose_coordinator_dies_is_all_or_nothing() {
    let mut shards = durable();
    let (mut client, mut witness) = (shards.client(3), shards.client(4));
    run(&mut client, INCREMENT);
    // The shard with the highest id decides. The others are prepared while it is paused.
    let decider = (0..3).max_by_key(|&at| shards.nodes[at].id()).unwrap();
    let prepared = (decider + 1) % 3;
    shards.nodes[decider].run_all(&["CLIENT PAUSE 600000 WRITE"]);
    super::send(&mut client, &[INCREMENT; 100].join(";"));
    let mut gauge = shards.nodes[prepared].wire();
    eventually("a part is in doubt", || {
        let count = counter(&mut gauge, "proxy_transactions_in_doubt");
        (count > 0).then_some(()).ok_or(count.to_string())
    });
    shards.nodes[3].kill();
    shards.nodes[decider].run_all(&["CLIENT UNPAUSE"]);
    assert_eq!(run(&mut witness, "MGET a b c"), "[1 1 1]");
    assert_eq!(run(&mut witness, INCREMENT), "[2 2 2]");
    shards.nodes[prepared].await_info("proxy_transactions_in_doubt", "0");
}

#[test]
fn the_log_and_doctor_name_a_transaction_in_doubt() {
    let shards = Shards::start("--cluster-node-timeout 600000 --proxy-max-hold-time 60000");
    let decider = (0..3).max_by_key(|&at| shards.nodes[at].id()).unwrap();
    let prepared = &shards.nodes[(decider + 1) % 3];
    let mut client = shards.client((decider + 1) % 3);
    run(&mut client, INCREMENT);
    // A paused decider grants its intent, and then cannot decide.
    shards.nodes[decider].run_all(&["CLIENT PAUSE 600000 WRITE"]);
    super::send(&mut client, INCREMENT);
    prepared.await_info("proxy_transactions_in_doubt", "1");
    shards.nodes[decider].signal(rustix::process::Signal::STOP);
    prepared.run_all(&["CONFIG SET proxy-max-hold-time 1500"]);

    prepared.await_log("is in doubt");
    let transaction = prepared.say("CLUSTER TRANSACTIONS").array()[0].array()[1].text();
    eventually("doctor names it", || {
        let mut doctor = std::process::Command::new(crate::common::TESSERA);
        doctor.args(["cluster", "doctor", &format!("127.0.0.1:{}", prepared.port)]);
        let said = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
        if said.contains(&transaction) { Ok(()) } else { Err(said) }
    });

    shards.nodes[decider].signal(rustix::process::Signal::CONT);
    shards.nodes[decider].run_all(&["CLIENT UNPAUSE"]);
    await_reply(&mut prepared.wire(), "CLUSTER TRANSACTIONS", "[]");
}

#[test]
fn a_script_at_the_target_of_a_move_does_not_miss_an_undeclared_key_of_the_source() {
    let shards = Shards::start("--target-sync-replicas -1");
    let (source, target, mut client) = (&shards.nodes[1], &shards.nodes[2], shards.client(0));
    await_reply(&mut client, "MSET a 0 c 5", "OK");
    await_reply(
        &mut target.wire(),
        &format!("CLUSTER SETSLOT 7365 IMPORTING {}", source.id()),
        "OK",
    );
    source.run_all(&[&format!("CLUSTER SETSLOT 7365 MIGRATING {}", target.id())]);
    // The declared key is missing, so the source sends the script to the target.
    let increment = |key| ["EVAL", "return redis.call('INCR', ARGV[1])", "1", "{c}new", key];
    assert_eq!(show(&client.ask(&increment("c"))), "6");

    let mut direct = target.wire();
    for (key, reply) in [("c", "undeclared keys"), ("{c}new", "1")] {
        direct.say("ASKING");
        let got = show(&direct.ask(&increment(key)));
        assert!(got.contains(reply), "{got}");
    }
    assert_eq!(run(&mut client, "MGET c {c}new"), "[6 1]");
}

#[test]
fn transactions_go_on_through_both_kinds_of_move() {
    let shards = Shards::start("");
    let unknown = count_through(shards.client(1), || {
        shards.migrate(15_000, 16_000, 2, 0);
        let (source, target) = (&shards.nodes[1], &shards.nodes[2]);
        target.run_all(&[&format!("CLUSTER SETSLOT 7365 IMPORTING {}", source.id())]);
        source.run_all(&[&format!("CLUSTER SETSLOT 7365 MIGRATING {}", target.id())]);
        let mut client = shards.client(0);
        assert_eq!(run(&mut client, "MSET {c}new 1 a2 2; EXISTS {c}new c"), "2");
        let migrate = format!("MIGRATE 127.0.0.1 {} c 0 5000", target.port);
        assert_eq!(show(&source.say(&migrate)), "OK");
        await_reply(&mut client, "EXISTS {c}new c a", "3");
        for node in [target, source] {
            node.run_all(&[&format!("CLUSTER SETSLOT 7365 NODE {}", target.id())]);
        }
    });
    assert_eq!(unknown, 0);
}

#[test]
fn a_durable_primary_with_a_full_disk_hands_its_shard_over() {
    let mut shards =
        Shards::none("--target-sync-replicas -1 --appendonly yes --cluster-node-timeout 600000");
    let dir = shards.root().join("small");
    let _disk = crate::process::faults::SmallDisk::mount(&dir, "2m");
    (0..3).for_each(|_| shards.spawn(&[]));
    shards.nodes[0].kill();
    shards.nodes[0].restart_with(&["--dir", dir.to_str().unwrap()]);
    join(&shards.all());
    shards.add();
    shards.replicate(0);
    shards.nodes[0].await_info("sync_replicas", "1");

    let mut client = shards.client(1);
    let value = "v".repeat(100_000);
    for number in 0..40 {
        await_reply(&mut client, &format!("SET {{b}}{number} {value}"), "OK");
    }
    shards.nodes[3].await_info("role", "master");
    assert_eq!(run(&mut client, "DBSIZE"), "40");
    await_reply(&mut shards.nodes[0].wire(), "GET b", "MOVED");

    // A replica that connects only after the disk has failed takes over too.
    shards.nodes[0].await_info("master_link_status", "up");
    shards.nodes[0].run_all(&["CLUSTER FAILOVER"]);
    shards.nodes[0].await_info("role", "master");
    await_reply(&mut client, "SET b again", "OK");
}
