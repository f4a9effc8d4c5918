//! The cut of `cluster backup`, under writes, transactions across shards, moves and failovers.

use super::faults::durable;
use super::{Shards, assert_has, run, show};
use crate::common::{eventually, installed, valkey_server};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_slot::Slot;
use tessera_testkit::{Cluster, Server, Wire};

fn spawn_backup(node: &Server, directory: &Path) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tessera"));
    command.args(["cluster", "backup", &format!("127.0.0.1:{}", node.port)]).arg(directory);
    command.arg("--json").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// The report of a backup that succeeds, and its text for people.
fn finish(backup: Child) -> (Value, String) {
    let output = backup.wait_with_output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{text}");
    (serde_json::from_slice::<Value>(&output.stdout).unwrap()["backup"].take(), text)
}

/// The numbers in a backup, by their keys. No key is in two files.
fn numbers(report: &Value, directory: &Path) -> BTreeMap<String, u64> {
    let (mut all, temp) = (BTreeMap::new(), tempfile::tempdir().unwrap());
    for file in report["files"].as_array().unwrap().iter().filter(|it| it["node"].is_string()) {
        let (name, dir) = (file["name"].as_str().unwrap(), directory.to_str().unwrap());
        assert_eq!(directory.join(name).metadata().unwrap().len(), file["bytes"]);
        let flags = ["--dir", dir, "--dbfilename", name, "--save", ""];
        let server = Server::tessera(temp.path(), &flags);
        server.await_info("loading", "0");
        let mut wire = server.wire();
        for key in wire.say("KEYS *").array().iter().map(|key| key.text()) {
            let number = wire.ask(&["GET", &key]).text().parse().unwrap();
            assert!(all.insert(key.clone(), number).is_none(), "{key} is in two files");
        }
    }
    all
}

/// Repeats each piece of work on a thread of its own while `then` runs.
fn during(works: Vec<Box<dyn FnMut() + Send + '_>>, then: impl FnOnce()) {
    let is_done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for mut work in works {
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    work();
                }
            });
        }
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(then));
        is_done.store(true, Relaxed);
        assert!(outcome.is_ok());
    });
}

/// Counts in each shard, one after the other. Each write begins when the last is acknowledged.
fn chain(nodes: &[Server]) -> Box<dyn FnMut() + Send> {
    let mut wires: Vec<Wire> = nodes.iter().map(Server::wire).collect();
    let mut count = move || {
        for at in [2, 0, 1] {
            assert!(wires[at].say(&format!("INCR {{{}}}chain", super::KEYS[at])).integer() > 0);
        }
    };
    count();
    Box::new(count)
}

fn assert_chain(numbers: &BTreeMap<String, u64>) {
    let [first, second, third] = ["a", "b", "c"].map(|tag| numbers[&format!("{{{tag}}}chain")]);
    assert!(first >= second && second >= third && third + 1 >= first, "{numbers:?}");
}

/// Moves a slot key by key, as redis-cli does.
fn move_by_key(slot: Slot, from: &Server, to: &Server) {
    let (source, target) = (from.id(), to.id());
    eventually("the target opens the slot", || {
        let reply = to.say(&format!("CLUSTER SETSLOT {slot} IMPORTING {source}")).text();
        if reply == "OK" { Ok(()) } else { Err(reply) }
    });
    from.run_all(&[&format!("CLUSTER SETSLOT {slot} MIGRATING {target}")]);
    let mut wire = from.wire();
    for key in wire.say(&format!("CLUSTER GETKEYSINSLOT {slot} 1000")).array() {
        let line = format!("MIGRATE 127.0.0.1 {} {} 0 30000", to.port, key.text());
        assert_eq!(wire.say(&line).text(), "OK");
    }
    [to, from]
        .iter()
        .for_each(|it| it.run_all(&[&format!("CLUSTER SETSLOT {slot} NODE {target}")]));
}

#[test]
fn a_backup_is_one_cut_of_writes_transactions_and_keys_that_move() {
    let shards = Shards::start("");
    let (mut client, directory) = (shards.client(1), shards.root().join("backup"));
    let slot = Slot::of_key(b"f");
    (0..200).for_each(|key| drop(run(&mut client, &format!("SET {{f}}{key} {key}"))));
    let mut transaction = move || {
        assert!(run(&mut client, "MULTI; INCR a; INCR b; INCR c; EXEC").starts_with('['));
    };
    transaction();
    let mut ends = [&shards.nodes[0], &shards.nodes[1]];
    let moves = move || {
        move_by_key(slot, ends[0], ends[1]);
        ends.reverse();
    };
    during(vec![chain(&shards.nodes), Box::new(transaction), Box::new(moves)], || {
        for _ in 0..crate::common::chance::rounds(5) {
            let (report, _) = finish(spawn_backup(&shards.nodes[0], &directory));
            assert_eq!(report["cut"], "consistent");
            let numbers = numbers(&report, &directory);
            assert_chain(&numbers);
            assert_eq!([numbers["b"], numbers["c"]], [numbers["a"]; 2]);
            assert_eq!(numbers.len(), 206);
        }
    });
}

#[test]
fn a_slot_that_moves_whole_is_in_a_backup_once() {
    let shards = Shards::start("--enable-debug-command yes");
    let (mut client, directory) = (shards.client(1), shards.root().join("backup"));
    let (slot, target) = (Slot::of_key(b"f"), shards.nodes[1].id());
    (0..50).for_each(|key| drop(run(&mut client, &format!("SET {{f}}{key} {key}"))));
    shards.nodes[0].run_all(&[
        "DEBUG SLOTMIGRATION PREVENT-PAUSE 1",
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {target}"),
    ]);
    eventually("the target has the keys", || {
        let jobs = show(&shards.nodes[0].say("CLUSTER GETSLOTMIGRATIONS"));
        if jobs.contains("waiting-to-pause") { Ok(()) } else { Err(jobs) }
    });
    let (report, _) = finish(spawn_backup(&shards.nodes[0], &directory));
    assert_eq!(numbers(&report, &directory).len(), 50);
}

#[test]
fn writes_go_on_when_a_hold_has_run_out_and_its_cut_fails() {
    let shards = Shards::start("");
    let (mut backup, mut other) = (shards.nodes[0].wire(), shards.nodes[0].wire());
    assert_eq!(backup.say("CLUSTER CUT HOLD 10000").integer(), 1);
    assert_has(&other.say("CLUSTER CUT HOLD 10").text(), "Another backup");
    assert_eq!(run(&mut other, "CLIENT UNPAUSE; GET b"), "nil");
    assert_eq!(other.info("clients", "paused_reason"), "backup_in_progress");
    assert_has(&backup.say("CLUSTER CUT RELEASE").text(), "has not begun");

    assert_eq!(backup.say("CLUSTER CUT HOLD 100").integer(), 1);
    assert_eq!(run(&mut other, "SET b 1"), "OK");
    assert_has(&backup.say("CLUSTER CUT RELEASE").text(), "run out");
    assert_has(&backup.say("CLUSTER CUT HOLD 0").text(), "from 1 to 10000");
}

#[test]
fn a_backup_starts_again_after_a_failover() {
    let mut shards = durable();
    let directory = shards.root().join("backup");
    assert_eq!(run(&mut shards.client(1), "MSET a 1 b 2 c 3"), "OK");
    shards.nodes[0].run_all(&["CONFIG SET rdb-key-save-delay 60000000"]);
    let backup = spawn_backup(&shards.nodes[0], &directory);
    eventually("the transfer has begun", || {
        let mut files = directory.read_dir().into_iter().flatten();
        files.next().map(drop).ok_or_else(String::new)
    });
    shards.nodes[0].kill();
    let (report, text) = finish(backup);
    assert_has(&text, "Starting again");
    assert_has(&report.to_string(), &shards.nodes[3].id());
    assert_eq!(numbers(&report, &directory).into_values().collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(directory.read_dir().unwrap().count(), 5, "nothing of the first attempt is left");
}

#[test]
fn a_backup_that_lacks_a_shard_says_so_and_replaces_no_whole_one() {
    let mut shards = Shards::start("");
    let [whole, other] = ["whole", "other"].map(|name| shards.root().join(name));
    let stale = whole.join(format!("redis-node-old-host-7000-{}.rdb", "a".repeat(40)));
    let foreign = whole.join("dump.rdb");
    std::fs::create_dir(&whole).unwrap();
    [&stale, &foreign].iter().for_each(|path| std::fs::write(path, "").unwrap());
    finish(spawn_backup(&shards.nodes[0], &whole));
    assert!(!stale.exists() && foreign.exists());
    shards.nodes[2].kill();
    let refused = spawn_backup(&shards.nodes[0], &whole).wait_with_output().unwrap();
    assert!(!refused.status.success());
    assert_has(&String::from_utf8_lossy(&refused.stderr), "name another directory");
    assert_has(&std::fs::read_to_string(whole.join("manifest.json")).unwrap(), "consistent");
    shards.nodes[..2].iter().for_each(|it| it.run_all(&["CONFIG SET repl-diskless-sync-delay 0"]));
    let partial = spawn_backup(&shards.nodes[0], &other).wait_with_output().unwrap();
    let report: Value = serde_json::from_slice(&partial.stdout).unwrap();
    assert!(!partial.status.success() && report["ok"] == false, "{report}");
    assert_eq!(report["backup"]["cut"], "partial");
    assert_has(&String::from_utf8_lossy(&partial.stderr), "PARTIAL");
}

#[test]
fn nodes_of_redis_and_valkey_are_paused_for_the_cut() {
    let redis = installed("redis-server");
    let valkey = valkey_server();
    let (temp, nodes) =
        Cluster::shards(3).peer(0, &*redis).peer(1, &*valkey).start().into_parts::<3>();
    let directory = temp.path().join("backup");
    nodes[0].run_all(&["CONFIG SET repl-diskless-sync-delay 7"]);
    during(vec![chain(&nodes)], || {
        let (report, text) = finish(spawn_backup(&nodes[0], &directory));
        assert_eq!(report["cut"], "paused", "{text}");
        assert_chain(&numbers(&report, &directory));
    });
    assert_has(&show(&nodes[0].say("CONFIG GET repl-diskless-sync-delay")), " 7]");

    nodes[0].run_all(&["CONFIG SET repl-diskless-sync-delay 0"]);
    nodes[1].run_all(&["CONFIG SET repl-diskless-sync-delay 0", "ACL SETUSER default -client"]);
    let (report, text) = finish(spawn_backup(&nodes[0], &directory));
    assert_eq!(report["cut"], "separate");
    assert_has(&text, "not one cut");
}
