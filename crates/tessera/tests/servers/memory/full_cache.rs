//! A full cache stays within `maxmemory`, and memory returns to the system.

use crate::common::eventually;
use crate::slots::migrations::{CLUSTER, migrate};
use rustix::process::Signal;
use std::io::Write;
use std::net::TcpStream;
use tessera_testkit::{Cluster, Server, Wire, command, start};

const MIB: u64 = 1 << 20;
const DATA: &str = "mem_counted_for_evict";
const FLAGS: [&str; 6] = ["--enable-debug-command", "yes", "--save", "", "--io-threads", "2"];

fn number(server: &Server, field: &str) -> u64 {
    server.wire().info("everything", field).parse().expect("a number")
}

fn wait_until(server: &Server, what: &str, holds: impl Fn() -> bool) {
    eventually(what, || if holds() { Ok(()) } else { Err(server.say("INFO memory").text()) });
}

fn eval(server: &Server, tag: &str, script: &str) {
    let reply = server.wire().ask(&["EVAL", script, "1", tag]);
    assert!(!reply.is_error(""), "{reply:?}");
}

/// A server that is full of small keys, whose eviction always runs out of time. Also its limit.
fn full_server() -> (tempfile::TempDir, Server, u64) {
    let (temp, server) = start(&FLAGS);
    server.run_all(&["DEBUG POPULATE 60000 old 300"]);
    let limit = number(&server, DATA);
    server.run_all(&[
        "CONFIG SET maxmemory-policy allkeys-lru maxmemory-eviction-tenacity 0",
        &format!("CONFIG SET maxmemory {limit}"),
    ]);
    (temp, server, limit)
}

/// The keys of a primary would otherwise not fit on its replica, nor after a restart.
#[test]
fn a_large_string_is_as_much_data_however_it_has_arrived() {
    let (_temp, server) = start(&FLAGS);
    let mut wire = server.wire();
    for bytes in [66_000, 70_000, 530_000] {
        let value = "v".repeat(bytes);
        for key in 0..20 * MIB as usize / bytes {
            assert_eq!(wire.ask(&["SET", &key.to_string(), &value]).text(), "OK");
        }
        let received = number(&server, DATA);
        server.run_all(&["DEBUG RELOAD"]);
        wait_until(&server, "the data is no larger", || number(&server, DATA) < received + MIB / 4);
        server.run_all(&["FLUSHALL SYNC"]);
    }
}

#[test]
fn writers_wait_for_eviction() {
    let (_temp, server, limit) = full_server();
    let write = |writer: usize| {
        const SCRIPT: &str = "return redis.call('SETRANGE', KEYS[1], 100000, 'x')";
        let mut wire = server.wire();
        for round in 0..40 {
            let key = format!("new:{writer}:{round}");
            let reply = match writer {
                0 => wire.ask(&["SETRANGE", &key, "100000", "x"]),
                1 => wire.ask(&["EVAL", SCRIPT, "1", &key]),
                _ => {
                    wire.say("MULTI");
                    wire.ask(&["EVAL", SCRIPT, "1", &key]);
                    wire.say("EXEC")
                }
            };
            assert!(!reply.is_error(""), "{reply:?}");
            let used: u64 = wire.info("memory", DATA).parse().expect("a number");
            assert!(used <= limit + limit / 20, "{used} of {limit}");
        }
    };
    std::thread::scope(|scope| (0..3).for_each(|writer| drop(scope.spawn(move || write(writer)))));
    assert!(number(&server, "evicted_keys") > 10_000);
}

#[test]
fn writers_that_give_up_do_not_empty_the_cache() {
    let (_temp, server, limit) = full_server();
    let value = "x".repeat(MIB as usize);
    for round in 0..2 * limit / MIB {
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).expect("it listens");
        socket.write_all(&command(&["SET", &format!("new:{round}"), &value])).expect("it reads");
    }
    wait_until(&server, "all writers are gone", || number(&server, "connected_clients") == 1);
    assert_eq!(number(&server, "total_error_replies"), 0);
    assert!(number(&server, DATA) > limit / 2);
}

#[test]
fn a_burst_of_large_writes_does_not_empty_the_cache() {
    let (_temp, server) =
        start(&["--io-threads", "1", "--maxmemory", "40mb", "--maxmemory-policy", "allkeys-lru"]);
    let value = "x".repeat(4 * MIB as usize);
    let requests = (0..40).map(|key| command(&["SET", &key.to_string(), &value]));
    let requests: Vec<_> = requests.map(|request| (server.wire(), request)).collect();
    std::thread::scope(|scope| {
        for (mut wire, request) in requests {
            scope.spawn(move || {
                wire.send(&request).expect("it reads");
                assert_eq!(wire.say("PING").text(), "OK");
            });
        }
    });
    assert!(server.say("DBSIZE").integer() > 0);
}

#[test]
fn a_stalled_large_write_does_not_block_others() {
    let (_temp, server) = start(&["--io-threads", "1", "--maxmemory", "20mb"]);
    let value = "x".repeat(2 * MIB as usize);
    let mut stalled = server.wire();
    stalled.send(&command(&["SET", "stalled", &value])[..100_000]).expect("it reads");
    wait_until(&server, "it is read", || number(&server, "total_net_input_bytes") > 100_000);
    assert_eq!(server.wire().ask(&["SET", "other", &value]).text(), "OK");
}

#[test]
fn values_that_a_replica_has_yet_to_read_count_toward_the_limit() {
    let (_temp, server, limit) = full_server();
    let (_replica_temp, replica) = start(&FLAGS);
    server.run_all(&["CONFIG SET repl-backlog-size 16kb repl-diskless-sync-delay 0"]);
    replica.follow(&server);
    replica.signal(Signal::STOP);
    let (mut wire, value) = (server.wire(), "x".repeat(MIB as usize));
    for written in 1..limit / MIB - 5 {
        assert_eq!(wire.ask(&["SET", &written.to_string(), &value]).text(), "OK");
        let small_keys = (wire.say("DBSIZE").integer() as u64).saturating_sub(written);
        let stored = written * MIB + small_keys * 300;
        assert!(stored <= limit + limit / 20, "{stored} of {limit}");
    }
}

/// Exceeds the limit with a script that never unlocks the only key that may be evicted. Returns the
/// script's connection.
fn block_eviction(server: &Server) -> Wire {
    let limit = number(server, DATA) + 10 * MIB;
    server.run_all(&[
        "CONFIG SET maxmemory-policy volatile-lru busy-reply-threshold 0",
        &format!("CONFIG SET maxmemory {limit}"),
        "SET k v EX 1000",
    ]);
    let mut script = server.wire();
    let endless = "redis.call('SETRANGE', KEYS[1], 20000000, 'x') while true do end";
    script.send(&command(&["EVAL", endless, "1", "k"])).expect("it reads");
    wait_until(server, "memory is short", || number(server, DATA) > limit);
    script
}

/// Sends bytes, and waits until the server has read them.
fn send_until_read(server: &Server, wire: &mut Wire, bytes: &[u8]) {
    let read = || number(server, "total_net_input_bytes") as usize;
    let mut expected = read() + bytes.len();
    wire.send(bytes).expect("it reads");
    eventually("the input is read", || {
        expected += command(&["INFO", "everything"]).len();
        match expected.saturating_sub(read()) {
            0 => Ok(()),
            unread => Err(format!("{unread} bytes are unread")),
        }
    });
}

#[test]
fn a_waiting_pipeline_does_not_stop_the_reading_of_a_large_write() {
    let (_temp, server) = start(&["--io-threads", "1"]);
    let (mut writer, mut pipeline) = (server.wire(), server.wire());
    let request = command(&["SET", "large", &"x".repeat(4 * MIB as usize)]);
    let (first, rest) = request.split_at(2 * MIB as usize);
    send_until_read(&server, &mut writer, first);
    let _script = block_eviction(&server);
    // Together they have the size of a large write.
    let small_writes = command(&["SET", "small", &"x".repeat(20_000)]).repeat(2);
    send_until_read(&server, &mut pipeline, &small_writes);

    send_until_read(&server, &mut writer, &rest[..10_000]);
    assert_eq!(server.say("EXISTS small").integer(), 0);
}

#[test]
fn large_reads_do_not_wait_for_eviction() {
    let (_temp, server) = start(&["--io-threads", "1"]);
    let _script = block_eviction(&server);
    let mut writer = server.wire();
    writer.send(&command(&["SET", "new", &"x".repeat(100_000)])).expect("it reads");

    assert_eq!(server.wire().ask(&["EXISTS", &"x".repeat(MIB as usize)]).integer(), 0);
    assert_eq!(server.say("EXISTS new").integer(), 0);
    assert_eq!(number(&server, "total_error_replies"), 0);
}

#[test]
fn a_lower_limit_is_reached_without_writes() {
    let (_temp, server, limit) = full_server();
    server.run_all(&[&format!("CONFIG SET maxmemory {}", limit / 3)]);
    wait_until(&server, "the limit holds", || number(&server, DATA) <= limit / 3 + limit / 60);
    assert!(number(&server, "evicted_keys") < 55_000);
}

/// Leaves keys and elements of every type among seven times as many deleted keys.
fn fragment(server: &Server, tag: &str) {
    server.run_all(&["CONFIG SET activedefrag no active-defrag-ignore-bytes 1mb"]);
    eval(
        server,
        tag,
        "for i = 1, 600 do
            local text = i .. string.rep('x', 2000)
            redis.call('SET', KEYS[1] .. 's' .. i, text)
            redis.call('RPUSH', KEYS[1] .. 'l' .. i, text)
            redis.call('XADD', KEYS[1] .. 'x' .. i, '1-1', 'f', text)
            redis.call('JSON.SET', KEYS[1] .. 'j' .. i, '$', cjson.encode(text))
            redis.call('HSET', KEYS[1] .. 'hash', i, text)
            redis.call('SADD', KEYS[1] .. 'set', text)
            redis.call('ZADD', KEYS[1] .. 'zset', i, text)
            for gap = 1, 49 do redis.call('SET', KEYS[1] .. gap .. ':' .. i, text) end
        end",
    );
    eval(
        server,
        tag,
        "for i = 1, 600 do
             for gap = 1, 49 do redis.call('DEL', KEYS[1] .. gap .. ':' .. i) end
         end",
    );
}

#[test]
fn memory_comes_back_during_a_slot_migration() {
    let flags = [&CLUSTER[..], &FLAGS].concat();
    let (_temp, [source, target]) = Cluster::shards(2).args(&flags).start().into_parts();
    fragment(&source, "{06S}");
    let digest = source.say("DEBUG DIGEST").text();
    assert!(number(&source, "allocator_frag_bytes") > 50 * MIB);
    source.run_all(&["CONFIG SET rdb-key-save-delay 20000"]);

    std::thread::scope(|scope| {
        let migration = scope.spawn(|| migrate(source.port, target.port, (0, 0)));
        let is_moving = || !source.say("CLUSTER GETSLOTMIGRATIONS").array().is_empty();
        wait_until(&source, "the slot moves", is_moving);
        source.run_all(&["CONFIG SET activedefrag yes"]);
        wait_until(&source, "memory is back", || number(&source, "allocator_frag_bytes") < 5 * MIB);
        assert!(!migration.is_finished());
        source.run_all(&["CONFIG SET rdb-key-save-delay 0"]);
    });
    assert_eq!(target.say("DEBUG DIGEST").text(), digest);
}

#[test]
fn memory_of_all_types_comes_back_during_a_snapshot() {
    let (_temp, server) = start(&FLAGS);
    fragment(&server, "");
    let digest = server.say("DEBUG DIGEST").text();
    let resident = number(&server, "used_memory_rss");
    assert!(number(&server, "allocator_frag_bytes") > 50 * MIB);
    assert_eq!(number(&server, "active_defrag_hits"), 0);

    server.run_all(&[
        "CONFIG SET rdb-key-save-delay 20000",
        "BGSAVE",
        "CONFIG SET activedefrag yes",
    ]);
    wait_until(&server, "memory is back", || {
        number(&server, "allocator_frag_bytes") < 5 * MIB
            && number(&server, "used_memory_rss") < resident - 40 * MIB
    });
    assert_eq!(number(&server, "rdb_bgsave_in_progress"), 1);
    server.run_all(&["CONFIG SET rdb-key-save-delay 0 activedefrag no"]);
    wait_until(&server, "both have ended", || {
        number(&server, "rdb_bgsave_in_progress") + number(&server, "active_defrag_running") == 0
    });
    assert_eq!(server.say("DEBUG DIGEST").text(), digest);
    server.run_all(&["DEBUG RELOAD NOSAVE"]);
    assert_eq!(server.say("DEBUG DIGEST").text(), digest);

    let counters = [
        "active_defrag_hits",
        "active_defrag_misses",
        "active_defrag_key_hits",
        "active_defrag_key_misses",
        "total_active_defrag_time",
    ];
    assert!(!counters.map(|name| number(&server, name)).contains(&0));
    server.run_all(&["CONFIG RESETSTAT"]);
    assert_eq!(counters.map(|name| number(&server, name)), [0; 5]);
}
