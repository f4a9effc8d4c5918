//! Clients while slots move as a whole: their state across the cutover, and a flood of writes.

use crate::common::cluster::tag_in;
use crate::common::{await_halted, eventually};
use crate::slots::migrations::{CLUSTER, await_keys, await_state, begun, field, keys_in};
use rustix::process::Signal;
use tessera_testkit::{Cluster, Reply, Server, Wire, command};

/// A key in the slot of [`begun`].
fn key(name: &str) -> String {
    format!("{{{}}}:{name}", tag_in(&[(3, 3)]))
}

#[track_caller]
fn ok(server: &Server, line: &str) {
    assert_eq!(server.say(line).text(), "OK", "{line}");
}

#[track_caller]
fn cut_over(source: &Server) {
    ok(source, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    await_state(source.port, "success");
}

fn figure(server: &Server, name: &str) -> u64 {
    server.wire().info("default", name).parse().expect("a number")
}

fn limit_output(source: &Server) {
    let words = ["CONFIG", "SET", "client-output-buffer-limit", "replica 256kb 0 0"];
    assert_eq!(source.wire().ask(&words).text(), "OK");
}

#[test]
fn clients_that_watch_wait_subscribe_or_cache_hear_of_the_cutover() {
    let (_temp, [source, target]) = begun();
    let [mut watching, mut blocked, mut subscribed, mut caching] = [(); 4].map(|()| source.wire());
    for line in [format!("WATCH {}", key("0")), "MULTI".into(), format!("SET {} y", key("0"))] {
        assert!(!watching.say(&line).is_error(""));
    }
    blocked.send(&command(&["BLPOP", &key("list"), "0"])).expect("it is connected");
    eventually("the client waits", || match figure(&source, "blocked_clients") {
        1 => Ok(()),
        count => Err(count.to_string()),
    });
    subscribed.say(&format!("SSUBSCRIBE {}", key("channel")));
    for line in ["HELLO 3", "CLIENT TRACKING ON", &format!("GET {}", key("1"))] {
        assert!(!caching.say(line).is_error(""));
    }

    cut_over(&source);

    let moved = Reply::Error(format!("MOVED 3 127.0.0.1:{}", target.port));
    let next = |wire: &mut Wire| wire.read_reply().expect("it is told");
    assert_eq!(next(&mut blocked), moved);
    assert_eq!(next(&mut subscribed).array()[0].text(), "sunsubscribe");
    assert_eq!(next(&mut caching).array()[0].text(), "invalidate");
    assert_eq!(watching.say("EXEC"), moved);
    assert_eq!(target.say(&format!("GET {}", key("0"))).text(), "x");
}

#[test]
fn caches_forget_the_keys_of_the_slots_that_have_moved_and_no_others() {
    let (_temp, [source, _target]) = begun();
    let [mut caching, mut broadcast] = [(); 2].map(|()| source.wire());
    let (staying, missing) = (tag_in(&[(5000, 6000)]), key("missing"));
    for line in ["HELLO 3", "CLIENT TRACKING ON", &format!("GET {staying}")] {
        assert!(!caching.say(line).is_error(""));
    }
    caching.say(&format!("GET {missing}"));
    for line in ["HELLO 3", "CLIENT TRACKING ON BCAST PREFIX other"] {
        assert!(!broadcast.say(line).is_error(""));
    }

    cut_over(&source);

    let forgotten = |wire: &mut Wire| wire.read_reply().expect("it is told").array()[1].clone();
    assert_eq!(forgotten(&mut broadcast), Reply::Null);
    assert_eq!(forgotten(&mut caching).array()[0].text(), missing);
    await_keys(source.port, 3, 0);
    ok(&source, &format!("SET {staying} x"));
    assert_eq!(forgotten(&mut caching).array()[0].text(), staying);
}

#[test]
fn expiry_and_eviction_at_the_source_reach_the_target() {
    let (_temp, [source, target]) = begun();
    source.say(&format!("PEXPIRE {} 20", key("0")));
    await_keys(target.port, 3, 99);
    source.say(&format!("EXPIRE {} 1000", key("1")));
    ok(&source, "CONFIG SET maxmemory-policy volatile-random maxmemory 1");
    eventually("the key is evicted", || {
        source.say(&format!("SET {} x", key("9")));
        if keys_in(target.port, 3) == 98 { Ok(()) } else { Err("it is there".to_owned()) }
    });
    ok(&source, "CONFIG SET maxmemory 0");
    ok(&source, "DEBUG SET-ACTIVE-EXPIRE 0");
    source.say(&format!("PEXPIRE {} 20", key("2")));
    source.say(&format!("PEXPIREAT {} 4102444800000", key("3")));

    cut_over(&source);

    // The new owner deletes the key that the old one has left to it.
    await_keys(target.port, 3, 97);
    assert_eq!(target.say(&format!("PEXPIRETIME {}", key("3"))).integer(), 4_102_444_800_000);
}

#[test]
fn the_target_evicts_no_key_that_is_not_its_own_yet() {
    let (_temp, [source, target]) = begun();
    let write = format!("SET {} x", tag_in(&[(9000, 16_000)]));
    ok(&target, &write);
    ok(&target, "CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    eventually("nothing is left to evict", || match target.say(&write) {
        reply if reply.is_error("OOM") => Ok(()),
        reply => Err(reply.text()),
    });
    ok(&target, "CONFIG SET maxmemory 0");
    cut_over(&source);
    assert_eq!(keys_in(target.port, 3), 100);
}

#[test]
fn the_writes_of_a_function_move_and_its_library_stays() {
    let (_temp, [source, target]) = begun();
    let code = "#!lua name=counting\n\
                redis.register_function('count', function(k) return redis.call('INCR', k[1]) end)";
    let load = |node: &Server| node.wire().ask(&["FUNCTION", "LOAD", code]).text();
    let call = format!("FCALL count 1 {}", key("counter"));
    assert_eq!(load(&source), "counting");
    assert_eq!(source.say(&call).integer(), 1);

    cut_over(&source);

    assert!(source.say(&call).is_error("MOVED 3 "));
    assert_eq!(load(&target), "counting", "it was not there yet");
    assert_eq!(target.say(&call).integer(), 2);
}

#[test]
fn info_shows_how_far_a_migration_is() {
    let (_temp, [source, target]) = begun();
    let names = ["imports", "exports", "sent_keys", "remaining_keys"];
    let figures = |node| names.map(|name| figure(node, &format!("slot_migration_{name}")));
    assert_eq!((figures(&source), figures(&target)), ([0, 1, 100, 0], [1, 0, 0, 0]));
    assert!((1500..10_000).contains(&figure(&source, "slot_migration_sent_bytes")));
    cut_over(&source);
    assert_eq!((figures(&source), figures(&target)), ([0; 4], [0; 4]));
}

#[test]
fn one_command_moves_slots_to_several_targets() {
    let cluster = Cluster::shards(3).args(&CLUSTER).start();
    let [source, first, second] = cluster.each();
    let places = [(1, first), (5, first), (3, second), (4, source)];
    let places = places.map(|(slot, owner)| (tag_in(&[(slot, slot)]), owner));
    places.iter().for_each(|(key, _)| ok(source, &format!("SET {key} {key}")));

    let blocks =
        format!("SLOTSRANGE 0 1 5 6 NODE {} SLOTSRANGE 2 3 NODE {}", first.id(), second.id());
    ok(source, &format!("CLUSTER MIGRATESLOTS {blocks}"));

    [1, 3, 5].into_iter().for_each(|slot| await_keys(source.port, slot, 0));
    for (key, owner) in &places {
        assert_eq!(owner.say(&format!("GET {key}")).text(), *key);
    }
    assert_eq!([source, first, second].map(|node| node.say("DBSIZE").integer()), [1, 2, 1]);
}

#[test]
fn a_flood_during_the_snapshot_is_slowed_down_and_the_migration_ends() {
    // Given: a snapshot that lasts until a second after the first write, and room for few writes.
    let cluster = Cluster::shards(2).args(&CLUSTER).start();
    let [source, target] = cluster.each();
    let (mut wire, list) = (source.wire(), key("list"));
    (0..100).for_each(|number| drop(wire.say(&format!("SET {list}:{number} x"))));
    ok(source, "CONFIG SET rdb-key-save-delay 60000000");
    limit_output(source);

    // When a client writes as fast as it can until it is redirected.
    ok(source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3 3 NODE {}", target.id()));
    await_state(source.port, "snapshotting");
    let value = "x".repeat(20_000);
    let mut length = wire.ask(&["RPUSH", &list, &value]).integer();
    ok(source, "CONFIG SET rdb-key-save-delay 10000");
    while let Reply::Integer(now) = wire.ask(&["RPUSH", &list, &value]) {
        length = now;
        let pending: u64 = field(source.port, "remaining_repl_size").parse().expect("a number");
        assert!(pending < 10 << 20, "{pending} bytes wait");
        assert_eq!(field(source.port, "message"), "");
    }

    // Then the target has every write.
    await_state(source.port, "success");
    assert_eq!(target.say(&format!("LLEN {list}")).integer(), length);
}

#[test]
fn a_target_that_takes_nothing_does_not_hold_writers_for_long() {
    let (_temp, [source, target]) = begun();
    limit_output(&source);
    ok(&source, "CONFIG SET cluster-manual-failover-timeout 200 cluster-node-timeout 60000");
    target.signal(Signal::STOP);
    await_halted(target.pid());
    let write = format!("SET {} {}", key("0"), "x".repeat(500_000));
    eventually("the limit ends the migration", || {
        ok(&source, &write);
        let message = field(source.port, "message");
        if message.contains("client-output-buffer-limit") { Ok(()) } else { Err(message) }
    });
}

#[test]
fn a_script_that_runs_when_the_cutover_begins_is_not_cut_off() {
    let (_temp, [source, target]) = begun();
    ok(&source, "CONFIG SET busy-reply-threshold 20");
    let script = "local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end
        local ends = now() + 1
        redis.call('incr', KEYS[1])
        while now() < ends do end
        return redis.call('incr', KEYS[1])";
    let count = key("count");
    std::thread::scope(|scope| {
        let running = scope.spawn(|| source.wire().ask(&["EVAL", script, "1", &count]));
        while !running.is_finished() && !source.say(&format!("GET {count}")).is_error("BUSY") {}
        ok(&source, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
        assert_eq!(running.join().expect("no panic"), Reply::Integer(2));
    });
    await_state(source.port, "success");
    assert_eq!(target.say(&format!("GET {count}")).text(), "2");
}
