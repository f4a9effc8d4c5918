//! `--cluster fix` of stock clients: it gives slots that nobody serves an owner and closes open
//! slots, in transactions of CLUSTER commands.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::common::cluster::{seen_by, tag_in};
use crate::common::{eventually, installed, own_client, valkey_server};
use crate::mixed::THIRDS;
use tempfile::TempDir;
use tessera_testkit::{Cluster, Reply, Server, await_well, field_of};

/// Three primaries that serve all slots.
fn three_primaries() -> (TempDir, [Server; 3]) {
    let config = ["--cluster-node-timeout", "2000", "--enable-debug-command", "yes"];
    let cluster = Cluster::shards(3).slot_ranges(&THIRDS).args(&config).start();
    await_assigned(&cluster.all(), 16_384);
    cluster.into_parts()
}

/// Waits until all of these nodes know of so many slots' owners, and each other.
#[track_caller]
fn await_assigned(servers: &[&Server], slots: usize) {
    for server in servers {
        eventually("all know who serves what", || {
            let info = server.say("CLUSTER INFO").text();
            let is_so = field_of(&info, "cluster_slots_assigned") == slots.to_string()
                && field_of(&info, "cluster_known_nodes") == servers.len().to_string();
            if is_so { Ok(()) } else { Err(format!("{}: {info}", server.port)) }
        });
    }
}

/// How many slots the node on a port serves, as the one on another port sees it.
fn slots_of(port: u16, asked: u16) -> usize {
    let seen = seen_by(asked).expect("it answers");
    let ranges = seen.iter().filter(|node| node.port == port).flat_map(|node| &node.ranges);
    ranges.map(|&(first, last)| usize::from(last - first) + 1).sum()
}

#[track_caller]
fn fix(cli: &Path, port: u16, expected: &str) {
    let address = format!("127.0.0.1:{port}");
    let mut client = Command::new(cli)
        .args(["--cluster", "fix", &address, "--cluster-yes"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the client runs");
    // It asks all the same before it covers a slot.
    let mut replies = client.stdin.take().expect("it is piped");
    replies.write_all(b"yes\nyes\n").expect("it reads");
    drop(replies);
    let output = client.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}: {text}", output.status);
    assert!(text.contains(expected), "{text}");
}

/// A slot that everybody has deleted gets an owner, and so do those of a primary that is gone.
fn covers_what_nobody_serves(cli: &Path) {
    // Given: three primaries, and a slot that nobody serves.
    let (_temp, mut servers) = three_primaries();
    for server in &servers {
        assert_eq!(server.say("CLUSTER DELSLOTS 7").text(), "OK");
    }
    await_assigned(&servers.each_ref(), 16_383);
    // When the client fixes it, then all know its owner.
    fix(cli, servers[1].port, ">>> Covering slot");
    await_assigned(&servers.each_ref(), 16_384);

    // Given: a primary dies and is forgotten, with few slots, since the client gives them away one
    // by one.
    let dead = servers[2].say("CLUSTER MYID").text();
    // A late ping of the owner gives it the slots back where they were deleted already.
    eventually("the slots have changed hands", || {
        for server in servers.iter().rev() {
            server.say("CLUSTER DELSLOTSRANGE 10923 16283");
        }
        let add = servers[1].say("CLUSTER ADDSLOTSRANGE 10923 16283").text();
        if add == "OK" { Ok(()) } else { Err(add) }
    });
    await_assigned(&servers.each_ref(), 16_384);
    // A hundred, and slot 7 if the client's choice, which is random, has fallen on it.
    let left = slots_of(servers[2].port, servers[1].port);
    assert!((100..=101).contains(&left), "{left}");
    servers[2].kill();
    let living = [&servers[0], &servers[1]];
    for server in living {
        assert_eq!(server.say(&format!("CLUSTER FORGET {dead}")).text(), "OK");
    }
    await_assigned(&living, 16_384 - left);
    // When the client fixes that, then the others serve its slots.
    fix(cli, servers[0].port, ">>> Covering slot");
    await_assigned(&living, 16_384);
    for server in living {
        let seen = seen_by(server.port).expect("it answers");
        assert_eq!(seen.iter().filter(|node| !node.ranges.is_empty()).count(), 2, "{seen:?}");
    }
}

#[test]
fn redis_cli_covers_slots_that_nobody_serves() {
    let cli = installed("redis-cli");
    covers_what_nobody_serves(&cli);
}

#[test]
fn valkey_cli_covers_slots_that_nobody_serves() {
    let server = valkey_server();
    let cli: PathBuf = server.with_file_name("valkey-cli");
    assert!(cli.is_file(), "{} is not beside its server", cli.display());
    covers_what_nobody_serves(&cli);
}

#[test]
fn the_own_client_covers_slots_that_nobody_serves() {
    covers_what_nobody_serves(&own_client("redis-cli"));
}

/// Opens a slot of `source` with seven keys, and moves one of them. Gives the keys.
fn move_one_key(slot: u16, source: &Server, target: &Server) -> [String; 7] {
    let tag = tag_in(&[(slot, slot)]);
    let keys = std::array::from_fn(|number| format!("{{{tag}}}:{number}"));
    for key in &keys {
        assert_eq!(source.say(&format!("SET {key} v")).text(), "OK");
    }
    for (node, line) in [
        (target, format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id())),
        (source, format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id())),
        (source, format!("MIGRATE 127.0.0.1 {} {} 0 5000", target.port, keys[0])),
    ] {
        assert_eq!(node.say(&line).text(), "OK", "{line}");
    }
    keys
}

#[test]
fn redis_cli_ends_an_interrupted_move_with_all_keys() {
    let cli = installed("redis-cli");
    let (_temp, servers) = three_primaries();
    await_well(&servers.each_ref());
    for slot in [16_000, 16_001] {
        let keys = move_one_key(slot, &servers[2], &servers[0]);
        fix(&cli, servers[2].port, ">>> Fixing open slot");
        let found =
            |node: &Server, key| node.say(&format!("GET {key}")) == Reply::Bulk(b"v".into());
        assert!(keys.iter().all(|key| servers.iter().any(|node| found(node, key))));
    }
}

#[test]
fn a_move_is_ended_though_a_key_is_on_both_nodes() {
    let (_temp, servers) = three_primaries();
    await_well(&servers.each_ref());
    let [target, _, source] = &servers;
    let clients = [installed("redis-cli"), own_client("redis-cli")];
    for (slot, cli) in (16_000..).zip(clients) {
        // Given: the reply to a MIGRATE was lost, so the source has kept the key.
        let keys = move_one_key(slot, source, target);
        let copy = format!("MIGRATE 127.0.0.1 {} {} 0 5000 COPY", target.port, keys[1]);
        assert_eq!(source.say(&copy).text(), "OK");
        // When the client has compared both values, then it goes on.
        fix(&cli, source.port, "Replacing target keys");
        let count = |node: &Server| node.say(&format!("CLUSTER COUNTKEYSINSLOT {slot}")).integer();
        assert_eq!(count(source) + count(target), 7);
        await_well(&servers.each_ref());
    }
}

#[test]
fn redis_cli_gives_a_slot_to_the_target_that_has_most_of_its_keys() {
    let cli = installed("redis-cli");
    let (_temp, servers) = three_primaries();
    await_well(&servers.each_ref());
    let [target, _, source] = &servers;
    let is_whole = |&slot: &u16| {
        let keys = move_one_key(slot, source, target);
        let more = keys[1..5].join(" ");
        let line = format!("MIGRATE 127.0.0.1 {} _ 0 5000 KEYS {more}", target.port);
        let words: Vec<_> = line.split(' ').map(|word| word.trim_matches('_')).collect();
        assert_eq!(source.wire().ask(&words).text(), "OK");
        // Announcements have a least distance, which must not hide one.
        std::thread::sleep(std::time::Duration::from_millis(150));
        fix(&cli, source.port, ">>> Fixing open slot");
        target.say(&format!("CLUSTER COUNTKEYSINSLOT {slot}")).integer() == 7
    };
    // A regular ping can overtake the client, as in Redis. That is rare.
    let whole = (16_000..16_010).filter(is_whole).count();
    assert!(whole >= 7, "{whole} of 10 slots have all their keys");
}

#[test]
fn nobody_hears_of_a_slot_that_one_transaction_deletes_and_adds() {
    // Given: a half-moved slot. Its target would take it if the source gave it up.
    let (_temp, servers) = three_primaries();
    await_well(&servers.each_ref());
    let [target, _, source] = &servers;
    let keys = move_one_key(16_000, source, target);

    // When the source deletes and adds it, for long enough that pings would fall in between.
    let mut wire = source.wire();
    for _ in 0..20 {
        wire.say("MULTI");
        for _ in 0..20 {
            wire.say("CLUSTER DELSLOTS 16000");
            wire.say("CLUSTER ADDSLOTS 16000");
        }
        assert!(wire.say("EXEC").array().iter().all(|reply| reply.text() == "OK"));
    }

    // Then it still has the slot and its keys, after the target has heard it.
    source.say("CLUSTER DELSLOTS 16001");
    target.say("CLUSTER DELSLOTS 16001");
    source.say("CLUSTER ADDSLOTS 16001");
    await_well(&servers.each_ref());
    assert_eq!(slots_of(target.port, target.port), 5461);
    assert_eq!(source.say(&format!("GET {}", keys[1])).text(), "v");
}

#[test]
fn a_transaction_with_cluster_commands_is_answered_when_its_change_is_on_disk() {
    // Given: a node with a slot, and a key in it.
    let temp = tempfile::tempdir().expect("a directory");
    let server = Server::tessera(temp.path(), &["--cluster-enabled", "yes"]);
    assert_eq!(server.say("CLUSTER ADDSLOTSRANGE 0 16383").text(), "OK");
    eventually("it serves", || match server.say("SET a 1") {
        Reply::Status(_) => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    let mut wire = server.wire();
    for line in ["MULTI", "INCR a", "CLUSTER DELSLOTS 7", "CLUSTER DELSLOTS 7", "INCR a"] {
        wire.say(line);
    }
    assert_eq!(wire.say("CLUSTER BUMPEPOCH").text(), "QUEUED");
    // When it runs, then each command has its reply in its place...
    let reply = wire.say("EXEC");
    let [one, deleted, again, two, epoch] = reply.array() else { panic!("{reply:?}") };
    assert_eq!((one.integer(), two.integer()), (2, 3));
    assert_eq!(deleted.text(), "OK");
    assert!(again.is_error("ERR Slot 7 is already unassigned"), "{again:?}");
    assert_eq!(epoch.text(), "BUMPED 1");
    // ...and the file says so, though the next moment may be the last one.
    let conf = std::fs::read_to_string(server.dir.join("nodes.conf")).expect("it is there");
    assert!(conf.contains(" 1 connected 0-6 8-16383"), "{conf}");
    assert!(conf.contains("vars currentEpoch 1 "), "{conf}");
    assert_eq!(wire.say("PING").text(), "PONG");
}
