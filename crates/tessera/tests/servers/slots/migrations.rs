//! Slots that move as a whole (CLUSTER MIGRATESLOTS): under load, with every type of value, to
//! Valkey and back. `faults.rs` has nodes that fail in the middle.

use crate::common::cluster::tag_in;
use crate::common::primaries::{Counters, await_orphan_check, contents};
use crate::common::values::fill;
use crate::common::{eventually, installed, valkey_server};
use rustix::process::Signal;
use tessera_testkit::{Cluster, Reply, Server, Wire, field_of, join, meet, replicate};

pub(crate) const CLUSTER: [&str; 8] = [
    "--cluster-enabled",
    "yes",
    "--cluster-node-timeout",
    "3000",
    "--enable-debug-command",
    "yes",
    "--cluster-allow-replica-migration",
    "no",
];

/// The newest migration of a node, as pairs of names and values; `None`: it has none.
fn newest(wire: &mut Wire) -> Option<Vec<(String, String)>> {
    let reply = wire.say("CLUSTER GETSLOTMIGRATIONS");
    let texts: Vec<String> = reply.array().first()?.array().iter().map(Reply::text).collect();
    Some(texts.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect())
}

/// A field of a node's newest migration; empty if there is none.
pub(crate) fn field(port: u16, name: &str) -> String {
    let Ok(mut wire) = Wire::connect(port) else { return String::new() };
    let found = newest(&mut wire).unwrap_or_default().into_iter().find(|(field, _)| field == name);
    found.map(|(_, value)| value).unwrap_or_default()
}

#[track_caller]
pub(crate) fn await_state(port: u16, state: &str) {
    eventually("the migration comes so far", || {
        let now = field(port, "state");
        if now == state { Ok(()) } else { Err(format!("{now}: {}", field(port, "message"))) }
    });
}

/// Moves slots, and waits until both nodes say that it is done.
#[track_caller]
pub(crate) fn migrate(from: u16, to: u16, slots: (u16, u16)) {
    let mut wire = Wire::connect(from).expect("the node is there");
    let target = Wire::connect(to).expect("the node is there").say("CLUSTER MYID").text();
    let (first, last) = slots;
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {target}");
    assert_eq!(wire.say(&line).text(), "OK");
    await_state(from, "success");
    await_state(to, "success");
}

pub(crate) fn keys_in(port: u16, slot: u16) -> i64 {
    let mut wire = Wire::connect(port).expect("the node is there");
    wire.say(&format!("CLUSTER COUNTKEYSINSLOT {slot}")).integer()
}

#[track_caller]
pub(crate) fn await_keys(port: u16, slot: u16, count: i64) {
    eventually("the slot has so many keys", || {
        let now = keys_in(port, slot);
        if now == count { Ok(()) } else { Err(format!("{now} of {count} at {port}")) }
    });
}

/// Both have the same keys with the same values.
#[track_caller]
fn assert_same(found: &[(String, Vec<String>)], wanted: &[(String, Vec<String>)]) {
    assert_eq!(found.len(), wanted.len());
    for ((key, value), (wanted_key, wanted)) in found.iter().zip(wanted) {
        assert_eq!(key, wanted_key);
        let difference = value.iter().zip(wanted).find(|(part, wanted)| part != wanted);
        assert!(difference.is_none() && value.len() == wanted.len(), "{key}: {difference:?}");
    }
}

#[test]
fn the_only_copy_of_a_moved_key_stays_until_an_operator_moves_it_back() {
    // Given: a key has moved, and then its slot was closed on both sides.
    let temp = tempfile::tempdir().expect("a directory");
    let [source, mut target, replica] = [(); 3].map(|()| Server::tessera(temp.path(), &CLUSTER));
    join(&[&source, &target]);
    let key = format!("{{{}}}", tag_in(&[(7, 7)]));
    for (node, line) in [
        (&source, format!("SET {key} v")),
        (&target, format!("CLUSTER SETSLOT 7 IMPORTING {}", source.id())),
        (&source, format!("CLUSTER SETSLOT 7 MIGRATING {}", target.id())),
        (&source, format!("MIGRATE 127.0.0.1 {} {key} 0 5000", target.port)),
        (&target, "CLUSTER SETSLOT 7 STABLE".to_owned()),
        (&source, "CLUSTER SETSLOT 7 STABLE".to_owned()),
        (&target, "SAVE".to_owned()),
    ] {
        assert_eq!(node.say(&line).text(), "OK", "{line}");
    }

    // When the target restarts, and a new replica replaces it. Each looks for orphaned keys.
    target.kill();
    target.restart();
    meet(&[&source, &target], &[&replica]);
    await_orphan_check(&target);
    assert_eq!(keys_in(target.port, 7), 1);
    replicate(&replica, &target);
    assert_eq!(replica.say("CLUSTER FAILOVER").text(), "OK");
    await_orphan_check(&replica);

    // Then the key is there, and the slot does not come as a whole before the key is back.
    let order = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 9 NODE {}", replica.id());
    assert_eq!(source.say(&order).text(), "OK");
    await_state(source.port, "failed");
    assert!(field(source.port, "message").contains("CLUSTER FLUSHSLOT 7"));
    assert_eq!(keys_in(replica.port, 7), 1);
    for line in [
        format!("CLUSTER SETSLOT 7 IMPORTING {}", source.id()),
        format!("MIGRATE 127.0.0.1 {} {key} 0 5000", source.port),
        "CLUSTER SETSLOT 7 STABLE".to_owned(),
    ] {
        assert_eq!(replica.say(&line).text(), "OK", "{line}");
    }
    eventually("the empty slot is not spared", || {
        let conf = std::fs::read_to_string(target.dir.join("nodes.conf")).expect("it is there");
        if conf.contains("sparedSlots") { Err(conf) } else { Ok(()) }
    });
    migrate(source.port, replica.port, (0, 9));
    assert_eq!(replica.say(&format!("GET {key}")).text(), "v");
}

#[test]
fn every_value_moves_and_nobody_sees_it_before() {
    // Given: two primaries and a replica of each. The first has values of every type in one slot.
    let cluster = Cluster::shards(2).replicas_of(&[0, 1]).args(&CLUSTER).start();
    let [source, target, source_replica, target_replica] = cluster.each();
    let (slot, tag) = (7, tag_in(&[(7, 7)]));
    fill(source, &format!("{{{tag}}}"));
    let before = contents(source);
    let count = before.len() as i64;
    target.say("CONFIG SET notify-keyspace-events KA");
    let mut events = target.wire();
    events.say("PSUBSCRIBE __key*");

    // When the slot is on its way, but may not be handed over yet.
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 5 9 NODE {}", target.id());
    assert_eq!(source.say(&line).text(), "OK");
    await_state(source.port, "waiting-to-pause");

    // Then the target and its replica have the keys, and show them to nobody.
    assert!(source.say(&line).is_error("ERR I am already migrating slot 5"));
    assert!(target.say("CLUSTER SETSLOT 20 STABLE").is_error("ERR Slot import in progress"));
    assert!(source.say("CLUSTER SETSLOT 20 STABLE").is_error("ERR Slot export in progress"));
    for node in [target, target_replica] {
        await_keys(node.port, slot, count);
        assert_eq!(node.say("DBSIZE").integer(), 0);
        assert_eq!(node.say("KEYS *").array().len(), 0);
        assert_eq!(node.say("RANDOMKEY"), Reply::Null);
        assert!(node.say(&format!("GET {{{tag}}}:x")).is_error("MOVED 7 "));
    }
    // New writes, including transactions, arrive after the snapshot's keys.
    let mut wire = source.wire();
    for line in [format!("SET {{{tag}}}:late 1"), "MULTI".to_owned()] {
        assert_eq!(wire.say(&line).text(), "OK");
    }
    wire.say(&format!("INCR {{{tag}}}:late"));
    wire.say(&format!("DEL {{{tag}}}:nothing"));
    assert_eq!(wire.say("EXEC").array().len(), 2);
    await_keys(target_replica.port, slot, count + 1);

    // When it may be, then it has all moved, to the replica too, and nothing is left.
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    await_state(source.port, "success");
    assert_eq!(target.say(&format!("GETDEL {{{tag}}}:late")).text(), "2");
    let first = events.read_reply().expect("an event comes");
    assert_eq!(first.array()[2].text(), format!("__keyspace@0__:{{{tag}}}:late"));
    assert_eq!(first.array()[3].text(), "del", "nobody has heard of the keys before");
    assert_same(&contents(target), &before);
    await_keys(source.port, slot, 0);
    await_keys(source_replica.port, slot, 0);
    await_keys(target_replica.port, slot, count);
    assert_eq!(target_replica.say("DBSIZE").integer(), count);
    assert_eq!(field(target.port, "operation"), "IMPORT");
    assert_eq!(field(target.port, "slot_ranges"), "5-9");
    assert_eq!(field(target_replica.port, "state"), "success");
}

#[test]
fn clients_that_count_notice_nothing_while_slots_go_to_and_fro() {
    let cluster = Cluster::shards(2).args(&CLUSTER).start();
    let [first, second] = cluster.each();
    let tags = [(0, 0), (50, 99), (5000, 5100)].map(|range| tag_in(&[range]));
    let counters = Counters::start(&[first, second], &tags);
    for (from, to) in [(first, second), (second, first), (first, second)] {
        migrate(from.port, to.port, (0, 99));
    }
    counters.stop();
    assert_eq!(second.say("DBSIZE").integer(), 2);
    eventually("the old owner has deleted what is not its own", || {
        match first.say("DBSIZE").integer() {
            1 => Ok(()),
            keys => Err(keys.to_string()),
        }
    });
}

#[test]
fn slots_move_to_valkey_and_back_with_every_value() {
    let valkey = valkey_server();
    let (_temp, [ours, theirs]) =
        Cluster::shards(2).peer(1, &*valkey).args(&CLUSTER).start().into_parts();

    // Given: values of every type in one slot.
    let (slot, tag) = (7, tag_in(&[(7, 7)]));
    fill(&ours, &format!("{{{tag}}}"));
    // Valkey forgets that an entry is pending if it was deleted.
    let forgotten = format!("XACK {{{tag}}}:stream:large readers 77-0");
    assert_eq!(ours.say(&forgotten).integer(), 1);
    let before = contents(&ours);
    assert!(before.len() > 25, "{}", before.len());

    for (from, to) in [(&ours, &theirs), (&theirs, &ours)] {
        // When it moves, while clients count in that slot, beside it, and in one that stays.
        let tags = [tag.clone(), tag_in(&[(50, 99)]), tag_in(&[(5000, 5100)])];
        let counters = Counters::start(&[from, to], &tags);
        migrate(from.port, to.port, (0, 99));
        counters.stop();

        // Then the other has all of it, and no write was lost.
        for tag in &tags {
            let owner = if *tag == tags[2] { &ours } else { to };
            assert_eq!(owner.say(&format!("DEL {{{tag}}}:counter")).integer(), 1, "{tag}");
        }
        assert_same(&contents(to), &before);
        await_keys(from.port, slot, 0);
    }
}

/// Replaces a primary by its replica.
fn fail_over(replica: &Server) {
    eventually("the replica takes over", || {
        let role = replica.wire().info("replication", "role");
        if role == "master" { Ok(()) } else { Err(replica.say("CLUSTER FAILOVER").text()) }
    });
}

#[test]
fn a_replica_of_valkey_follows_an_import_that_is_under_way() {
    // Given: Valkey imports a slot, whose hash has a field that expires. Both need RDB 80.
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let [source, replica] = [(); 2].map(|()| Server::tessera(temp.path(), &CLUSTER));
    let target = Server::peer(&valkey, temp.path(), &CLUSTER);
    target.say("CONFIG SET repl-diskless-sync-delay 0");
    join(&[&source, &target]);
    source.say(&format!("HSETEX {{{}}} EX 1000 FIELDS 1 f v", tag_in(&[(3, 3)])));
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    source.say(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 5 NODE {}", target.id()));
    await_state(source.port, "waiting-to-pause");

    // When a replica comes, then it has the key, and shows it once the import has ended.
    meet(&[&target, &source], &[&replica]);
    replicate(&replica, &target);
    assert_eq!((keys_in(replica.port, 3), replica.say("DBSIZE").integer()), (1, 0));
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    await_state(replica.port, "success");
    assert_eq!(replica.say("DBSIZE").integer(), 1);
}

#[test]
fn an_import_ends_after_a_failover_to_redis_and_back() {
    let redis = installed("redis-server");
    let (temp, [source, target]) = begun();
    let replica = Server::peer(&redis, temp.path(), &CLUSTER);
    meet(&[&target, &source], &[&replica]);
    replicate(&replica, &target);
    fail_over(&replica);
    eventually("the old primary follows", || {
        let info = target.say("INFO replication").text();
        if info.contains("master_link_status:up") { Ok(()) } else { Err(info) }
    });
    fail_over(&target);
    await_state(target.port, "failed");
    assert_eq!(keys_in(target.port, 3), 0);
}

#[test]
fn a_saved_import_ends_though_some_of_its_slots_have_moved_on() {
    // Given: the target's file tells of an import of two slots. One of them has gone back since.
    let (_temp, [source, mut target]) = Cluster::shards(2).args(&CLUSTER).start().into_parts();
    // A file tells of imports only if the node has a replication log. An export begins one.
    migrate(target.port, source.port, (16_000, 16_000));
    (3..=4).for_each(|slot| drop(source.say(&format!("SET {{{}}} v", tag_in(&[(slot, slot)])))));
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    source.say(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 4 NODE {}", target.id()));
    await_state(source.port, "waiting-to-pause");
    assert_eq!(target.say("SAVE").text(), "OK");
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    await_state(source.port, "success");
    migrate(target.port, source.port, (4, 4));

    // When it restarts, then it shows the key of the slot that it has kept.
    target.kill();
    target.restart();
    await_state(target.port, "success");
    await_keys(target.port, 4, 0);
    eventually("the key counts", || match target.say("DBSIZE").integer() {
        1 => Ok(()),
        keys => Err(keys.to_string()),
    });
}

#[test]
fn pending_entries_that_were_trimmed_do_not_count_as_deleted_after_a_move() {
    let (_temp, [source, target]) = Cluster::shards(2).args(&CLUSTER).start().into_parts();
    let keys = [0, 2].map(|kept| (format!("{{{}}}{kept}", tag_in(&[(3, 3)])), kept));
    for (key, kept) in &keys {
        (1..=5).for_each(|id| drop(source.say(&format!("XADD {key} {id} a b"))));
        source.say(&format!("XGROUP CREATE {key} g 0"));
        source.say(&format!("XREADGROUP GROUP g c COUNT 2 STREAMS {key} >"));
        assert_eq!(source.say(&format!("XTRIM {key} MAXLEN {kept}")).integer(), 5 - kept);
    }
    let seen = |node: &Server| {
        let about = |line: &str| keys.each_ref().map(|(key, _)| node.say(&line.replace('#', key)));
        let history = about("XINFO STREAM #").map(|info| info.array()[6..].to_vec());
        (history, about("XINFO GROUPS #"), about("XPENDING # g"))
    };
    let before = seen(&source);
    migrate(source.port, target.port, (3, 3));
    assert_eq!(seen(&target), before);
}

/// A migration that stands before its last step, of slot 3 with 100 keys.
pub(crate) fn begun() -> (tempfile::TempDir, [Server; 2]) {
    let (temp, nodes) = Cluster::shards(2).args(&CLUSTER).start().into_parts();
    let tag = tag_in(&[(3, 3)]);
    let mut wire = nodes[0].wire();
    (0..100).for_each(|key| assert_eq!(wire.say(&format!("SET {{{tag}}}:{key} x")).text(), "OK"));
    for node in &nodes {
        node.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    }
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", nodes[1].id());
    assert_eq!(wire.say(&line).text(), "OK");
    await_state(nodes[0].port, "waiting-to-pause");
    await_keys(nodes[1].port, 3, 100);
    (temp, nodes)
}

#[test]
fn no_keys_are_evicted_for_writes_that_wait_for_the_target() {
    let (_temp, [source, target]) = begun();
    let used: u64 = field_of(&source.say("INFO memory").text(), "used_memory").parse().unwrap();
    let limit = used + (20 << 20);
    let line = format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {limit}");
    assert_eq!(source.say(&line).text(), "OK");

    // When 50 MB are written to one key, and the target takes nothing. On a busy machine that takes
    // longer than these tests' node timeout.
    source.run_all(&["CONFIG SET cluster-node-timeout 60000"]);
    target.signal(Signal::STOP);
    let (mut wire, value) = (source.wire(), "x".repeat(50_000));
    let key = format!("{{{}}}:0", tag_in(&[(3, 3)]));
    (0..1000).for_each(|_| assert_eq!(wire.ask(&["SET", &key, &value]).text(), "OK"));
    target.signal(Signal::CONT);
    assert_eq!(keys_in(source.port, 3), 100);
}

#[test]
fn a_replica_that_leaves_its_primary_ends_the_import_that_it_has_heard_of() {
    let (temp, [source, target]) = begun();
    let replica = Server::tessera(temp.path(), &[&CLUSTER[..], &["--appendonly", "yes"]].concat());
    meet(&[&target, &source], &[&replica]);
    replicate(&replica, &target);
    await_state(replica.port, "occurring-on-primary");
    eventually("its file has the keys", || {
        let info = replica.say("INFO persistence").text();
        let is_done = |name| field_of(&info, name) == "0";
        let names = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"];
        if names.into_iter().all(is_done) { Ok(()) } else { Err(info) }
    });

    assert_eq!(replica.say("CLUSTER REPLICATE NO ONE").text(), "OK");
    await_state(replica.port, "failed");
    assert_eq!(keys_in(replica.port, 3), 0);
    assert_eq!(replica.say("DEBUG LOADAOF").text(), "OK");
    assert_eq!(keys_in(replica.port, 3), 0, "its file has brought them back");
    assert_eq!(field(replica.port, "state"), "failed");
}

#[test]
fn a_target_waits_for_a_replica_as_long_as_it_catches_up() {
    // Given: a target whose replica acknowledges only what this test tells it to.
    let cluster = Cluster::shards(2).args(&CLUSTER).start();
    let [source, target] = cluster.each();
    source.say(&format!("SET {{{}}} {}", tag_in(&[(3, 3)]), "x".repeat(10_000)));
    let mut replica = target.wire();
    replica.send(b"PSYNC ? -1\r\n").expect("sent");
    let mut acknowledge = |offset: u64| {
        replica.send(format!("REPLCONF ACK {offset}\r\n").as_bytes()).expect("sent");
    };
    eventually("the replica is online", || {
        acknowledge(0);
        let info = target.say("INFO replication").text();
        if info.contains("state=online") { Ok(()) } else { Err(info) }
    });

    // When it takes twice as long as a replica may stall, the slot stays.
    source.say(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", target.id()));
    await_keys(target.port, 3, 1);
    for offset in 1..=40 {
        acknowledge(offset);
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    assert_eq!(field(target.port, "state"), "receiving-snapshot");

    // And it moves when the replica stalls.
    await_state(source.port, "success");
}

#[test]
fn what_came_is_deleted_when_a_migration_ends_early() {
    let (_temp, [source, target]) = begun();
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", target.id());
    for (who, order, states, message) in [
        (
            &source,
            "CLUSTER CANCELSLOTMIGRATIONS",
            ["cancelled", "failed"],
            "Connection lost to source",
        ),
        (&target, "FLUSHALL", ["failed", "failed"], "Data was flushed"),
        (&target, "CLUSTER FLUSHSLOT 3", ["failed", "failed"], "Data was flushed"),
        (&target, "CONFIG SET maxmemory 1", ["failed", "failed"], "OOM"),
    ] {
        // When somebody ends it, on either side.
        assert_eq!(who.say(order).text(), "OK");
        if order.contains("maxmemory") {
            let tag = tag_in(&[(3, 3)]);
            assert_eq!(source.say(&format!("SET {{{tag}}}:0 y")).text(), "OK");
        }

        // Then the source has what it had, and the target nothing.
        await_state(source.port, states[0]);
        await_state(target.port, states[1]);
        assert_eq!((keys_in(source.port, 3), keys_in(target.port, 3)), (100, 0));
        let text = field(target.port, "message");
        assert!(text.contains(message), "{text}");
        assert_eq!(target.say("CONFIG SET maxmemory 0").text(), "OK");

        // And it can begin again.
        assert_eq!(source.say(&line).text(), "OK");
        await_state(source.port, "waiting-to-pause");
        await_keys(target.port, 3, 100);
    }
    // Finished migrations are forgotten.
    assert_eq!(target.say("CONFIG SET cluster-slot-migration-log-max-len 0").text(), "OK");
    eventually("one is left", || {
        let left = target.say("CLUSTER GETSLOTMIGRATIONS").array().len();
        if left == 1 { Ok(()) } else { Err(left.to_string()) }
    });
    // FLUSHALL at the source, too, ends it.
    assert_eq!(source.say("FLUSHALL").text(), "OK");
    await_state(source.port, "failed");
    await_keys(target.port, 3, 0);
    assert_eq!(keys_in(source.port, 3), 0);
}

#[test]
fn a_migration_ends_when_its_target_is_forgotten() {
    let (_temp, [source, target]) = begun();
    assert_eq!(source.say(&format!("CLUSTER FORGET {}", target.id())).text(), "OK");
    await_state(source.port, "failed");
    await_keys(target.port, 3, 0);
    assert_eq!(keys_in(source.port, 3), 100);
}

#[test]
fn memory_is_given_back_after_a_cancelled_and_after_a_finished_migration() {
    const MEGABYTES: i64 = 30;
    let port = crate::common::free_ports(1);
    let port_text = port.to_string();
    let cluster = Cluster::shards(2).args(&CLUSTER).node_args(0, &["--metrics-port", &port_text]);
    let (_temp, [source, target]) = cluster.start().into_parts();
    let used = |node: &Server| {
        node.wire().info("memory", "used_memory").parse::<i64>().expect("bytes") >> 20
    };
    let before = [used(&source), used(&target)];
    let await_freed = |node: &Server, before: i64| {
        eventually("the memory is free", || {
            // The backlog of the replication log keeps some.
            let more = used(node) - before;
            if more < MEGABYTES / 2 { Ok(()) } else { Err(format!("{more} MiB more")) }
        });
    };
    let (tag, mut wire) = (tag_in(&[(3, 3)]), source.wire());
    for key in 0..MEGABYTES {
        wire.say(&format!("SETRANGE {{{tag}}}:{key} {} x", 1 << 20));
    }

    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    wire.say(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", target.id()));
    await_state(source.port, "waiting-to-pause");
    assert!(used(&target) - before[1] >= MEGABYTES);
    eventually("monitoring shows the phase", || {
        let (_, text) = crate::common::http::get(port, "/metrics").map_err(|e| e.to_string())?;
        let is_shown = |line: &str| {
            line.starts_with("redis_slot_migration") && line.contains("waiting-to-pause")
        };
        if text.lines().any(is_shown) { Ok(()) } else { Err(text) }
    });
    wire.say("CLUSTER CANCELSLOTMIGRATIONS");
    await_state(target.port, "failed");
    await_freed(&target, before[1]);

    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    migrate(source.port, target.port, (3, 3));
    await_freed(&source, before[0]);
}

#[test]
fn a_target_that_does_not_claim_the_slots_leaves_them_where_they_are() {
    let (_temp, [source, target]) = begun();
    source.say("CONFIG SET cluster-manual-failover-timeout 100");
    target.say("DEBUG SLOTMIGRATION PREVENT-FAILOVER 1");
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    await_state(source.port, "failed");
    assert_eq!(field(source.port, "message"), "Unpaused before migration completed");
    await_state(target.port, "failed");
    // Writes go on.
    let tag = tag_in(&[(3, 3)]);
    assert_eq!(source.say(&format!("SET {{{tag}}}:0 y")).text(), "OK");
    assert_eq!((keys_in(source.port, 3), keys_in(target.port, 3)), (100, 0));
}

#[test]
fn databases_move_with_their_slots() {
    // Given: keys of one slot in three databases, of which the last has its key by MOVE.
    let config = [&CLUSTER[..], &["--cluster-databases", "4"]].concat();
    let cluster = Cluster::shards(2).replicas_of(&[1]).args(&config).start();
    let [source, target, replica] = cluster.each();
    let tag = tag_in(&[(3, 3)]);
    let mut wire = source.wire();
    for (db, line) in [(0, "SET {t}a 0"), (1, "SET {t}a 1"), (1, "SET {t}b 1"), (1, "MOVE {t}b 3")]
    {
        assert_eq!(wire.say(&format!("SELECT {db}")).text(), "OK");
        assert!(!wire.say(&line.replace("{t}", &format!("{{{tag}}}"))).is_error(""), "{line}");
    }
    let seen = |node: &Server| -> Vec<String> {
        let mut wire = node.wire();
        wire.say("READONLY");
        let size = |db| {
            assert_eq!(wire.say(&format!("SELECT {db}")).text(), "OK");
            wire.say("DBSIZE").text()
        };
        (0..4).map(size).collect()
    };
    assert_eq!(seen(source), ["1", "1", "0", "1"]);

    // When the slot moves as a whole, they go with it, and so do writes that come late.
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", target.id());
    assert_eq!(source.say(&line).text(), "OK");
    await_state(source.port, "waiting-to-pause");
    assert_eq!(wire.say("SELECT 2").text(), "OK");
    assert_eq!(wire.say(&format!("SET {{{tag}}}late 2")).text(), "OK");
    source.say("DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    await_state(source.port, "success");
    for node in [target, replica] {
        eventually("all databases are there", || match seen(node) {
            sizes if sizes == ["1", "1", "1", "1"] => Ok(()),
            sizes => Err(format!("{sizes:?}")),
        });
    }
    eventually("nothing is left", || match seen(source) {
        sizes if sizes == ["0", "0", "0", "0"] => Ok(()),
        sizes => Err(format!("{sizes:?}")),
    });

    // When a key moves by itself, it goes into the database that is named.
    for (node, way) in [(source, "IMPORTING"), (target, "MIGRATING")] {
        let other = if way == "IMPORTING" { target.id() } else { source.id() };
        assert_eq!(node.say(&format!("CLUSTER SETSLOT 3 {way} {other}")).text(), "OK");
    }
    let mut wire = target.wire();
    assert_eq!(wire.say("SELECT 1").text(), "OK");
    let line = format!("MIGRATE 127.0.0.1 {} {{{tag}}}a 1 5000", source.port);
    assert_eq!(wire.say(&line).text(), "OK");
    assert_eq!(seen(source), ["0", "1", "0", "0"]);
}

/// Has this connection to the target of a pair pass for a source that sends slot 7.
fn establish(wire: &mut Wire, source: &Server) {
    let (source, name) = (source.id(), "a".repeat(40));
    let line = format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {source} NAME {name} SLOTSRANGE 7 7");
    assert_eq!(wire.say(&line).text(), "OK");
}

#[test]
fn a_source_has_only_the_rights_of_its_user() {
    let cluster = Cluster::shards(2).args(&CLUSTER).start();
    let [source, target] = cluster.each();
    let mut wire = target.wire();
    wire.say("ACL SETUSER mover on nopass +cluster");
    wire.say("AUTH mover any");
    establish(&mut wire, source);
    wire.send(b"ACL SETUSER intruder on nopass +@all\r\n").expect("sent");
    await_state(target.port, "failed");
    assert!(field(target.port, "message").contains("NOPERM"));
    assert_eq!(target.say("ACL GETUSER intruder"), Reply::Null);
}

#[test]
fn an_import_has_a_thread_until_its_connection_is_killed() {
    let cluster = Cluster::shards(2).args(&CLUSTER).start();
    let [source, target] = cluster.each();
    let await_thread = |wanted: bool| {
        eventually("the thread has begun or ended", || {
            let tasks = std::fs::read_dir(format!("/proc/{}/task", target.pid())).expect("it runs");
            let name = |task: std::fs::DirEntry| std::fs::read_to_string(task.path().join("comm"));
            let names: String = tasks.flatten().flat_map(name).collect();
            if names.contains("import") == wanted { Ok(()) } else { Err(names) }
        });
    };
    for _ in 0..2 {
        let mut wire = target.wire();
        let client = wire.say("CLIENT ID").integer();
        establish(&mut wire, source);
        wire.send(format!("SET {{{}}} v\r\n", tag_in(&[(7, 7)])).as_bytes()).expect("sent");
        await_thread(true);
        assert!(target.say("CLIENT LIST FLAGS i").text().starts_with(&format!("id={client} ")));
        assert_eq!(target.say(&format!("CLIENT KILL ID {client}")).integer(), 1);
        await_thread(false);
        await_state(target.port, "failed");
    }
}

#[test]
fn a_former_source_that_loads_refuses_setslot_as_any_replica_does() {
    let flags = [&CLUSTER[..], &["--key-load-delay", "100000"]].concat();
    let (temp, [target]) = Cluster::shards(1).args(&flags).start().into_parts();
    let source = Server::tessera(temp.path(), &flags);
    (0..1000).for_each(|key| target.run_all(&[&format!("SET {key} value")]));
    meet(&[&target], &[&source]);
    source.run_all(&[&format!("CLUSTER REPLICATE {}", target.id())]);
    source.await_info("loading", "1");
    let reply = source.say(&format!("CLUSTER SETSLOT 0 NODE {}", target.id()));
    assert_eq!(reply.text(), "ERR Please use SETSLOT only with masters.");
}
