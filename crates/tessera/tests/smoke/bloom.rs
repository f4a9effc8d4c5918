//! Bloom filters take their memory as they fill, and stay within `maxmemory` while they do.

use std::ops::Range;

use crate::common::eventually;
use tessera_testkit::{Reply, Server, field_of, join, start};

const MIB: usize = 1 << 20;
const STRINGS: usize = 1000;

fn start_with(flags: &str) -> (tempfile::TempDir, Server) {
    start(&flags.split(' ').collect::<Vec<_>>())
}

fn start_cache(flags: &str) -> (tempfile::TempDir, Server) {
    start_with(&format!("--maxmemory 100mb --maxmemory-policy allkeys-lru {flags}"))
}

fn number(server: &Server, field: &str) -> usize {
    server.wire().info("everything", field).parse().expect(field)
}

fn items(numbers: Range<usize>) -> String {
    numbers.map(|number| number.to_string()).collect::<Vec<_>>().join(" ")
}

/// Writes strings and nearly empty filters to slot 0. When full, each filter takes 13.8 MB.
fn fill(server: &Server, filters: usize) {
    let pairs: String = (0..STRINGS).map(|key| format!(" {{06S}}{key} value")).collect();
    server.run_all(&[&format!("MSET{pairs}")]);
    for filter in 0..filters {
        server.run_all(&[
            &format!("BF.RESERVE {{06S}}seen:{filter} 0.01 10000000"),
            &format!("BF.MADD {{06S}}seen:{filter} a b"),
        ]);
    }
}

/// Expects the data of [`fill`], in less memory than one full filter.
#[track_caller]
fn assert_fits(server: &Server, filters: usize) {
    assert_eq!(server.say("DBSIZE").integer() as usize, STRINGS + filters);
    for filter in 0..filters {
        let found = server.say(&format!("BF.MEXISTS {{06S}}seen:{filter} a b c"));
        assert_eq!(found.array(), [1, 1, 0].map(Reply::Integer));
    }
    eventually("buffers are freed", || {
        let used = number(server, "used_memory");
        if used < 13_000_000 { Ok(()) } else { Err(used.to_string()) }
    });
    assert_eq!(number(server, "evicted_keys"), 0);
}

#[test]
fn nearly_empty_filters_stay_small_when_their_commands_are_replayed() {
    let (_first, mut primary) =
        start_cache("--appendonly yes --appendfsync always --repl-diskless-sync-delay 0");
    let (_second, replica) = start_cache("--appendonly no");
    replica.follow(&primary);
    fill(&primary, 12);
    assert_fits(&primary, 12);
    let mut wire = primary.wire();
    wire.say("SET {06S}0 last");
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    assert_fits(&replica, 12);
    drop(replica);

    primary.kill();
    primary.restart();
    assert_fits(&primary, 12);
}

#[test]
fn nearly_empty_filters_stay_small_in_snapshots() {
    let (_first, mut primary) = start_cache("--repl-diskless-sync-delay 0");
    let (_second, replica) = start_cache("--appendonly no");
    fill(&primary, 1);
    primary.run_all(&["SAVE"]);
    primary.kill();
    primary.restart();
    assert_fits(&primary, 1);
    replica.follow(&primary);
    assert_fits(&replica, 1);
}

#[test]
fn nearly_empty_filters_stay_small_in_a_slot_move() {
    let (_first, source) = start_cache("--cluster-enabled yes");
    let (_second, target) = start_cache("--cluster-enabled yes");
    join(&[&source, &target]);
    fill(&source, 12);
    source.run_all(&[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", target.id())]);
    eventually("the target serves the slot", || match target.say("GET {06S}0") {
        Reply::Error(text) => Err(text),
        _ => Ok(()),
    });
    assert_fits(&target, 12);
}

#[test]
fn a_nearly_empty_filter_is_copied_and_restored_without_room_for_a_full_one() {
    let (_temp, server) = start_with("--maxmemory 40mb");
    let filler = format!("SETRANGE filler {} x", 32 * MIB - number(&server, "used_memory"));
    server.run_all(&[&filler, "BF.RESERVE f 0.01 10000000", "BF.ADD f a", "COPY f copied"]);
    let mut wire = server.wire();
    let Reply::Bulk(payload) = wire.say("DUMP f") else { panic!("no payload") };
    assert_eq!(wire.ask(&[&b"RESTORE"[..], b"restored", b"0", &payload]).text(), "OK");
    let mut cursor = "0".to_owned();
    while let [Reply::Integer(next @ 1..), Reply::Bulk(chunk)] =
        wire.ask(&["BF.SCANDUMP", "f", &cursor]).array()
    {
        cursor = next.to_string();
        let load = [b"BF.LOADCHUNK", &b"chunked"[..], cursor.as_bytes(), chunk];
        assert_eq!(wire.ask(&load).text(), "OK");
    }
    for key in ["copied", "restored", "chunked"] {
        assert_eq!(wire.say(&format!("BF.MADD {key} a b")).array(), [0, 1].map(Reply::Integer));
    }
}

/// A cache of 24 MiB that has filled up after the empty filter `f` was reserved.
fn full_cache_with_filter() -> (tempfile::TempDir, Server) {
    let (temp, server) = start_with("--maxmemory 24mb --maxmemory-policy volatile-lru");
    server.run_all(&["BF.RESERVE f 0.01 5000000"]);
    for key in (0..).take_while(|_| number(&server, "evicted_keys") == 0) {
        server.run_all(&[&format!("SETEX {key} 10000 {}", "x".repeat(200_000))]);
    }
    (temp, server)
}

#[test]
fn a_filter_that_fills_in_a_full_cache_evicts_other_keys_within_the_limit() {
    let (_temp, server) = full_cache_with_filter();
    let mut wire = server.wire();
    for first in (0..30_000).step_by(1000) {
        // No key is evicted inside a transaction, so INFO sees all that the command has allocated.
        for line in ["MULTI", &format!("BF.MADD f {}", items(first..first + 1000)), "INFO memory"] {
            wire.say(line);
        }
        let replies = wire.say("EXEC");
        assert_eq!(replies.array()[0].array().len(), 1000);
        let used: usize = field_of(&replies.array()[1].text(), "used_memory").parse().unwrap();
        assert!(used < 24 * MIB * 105 / 100, "{used} after item {first}");
    }
    assert!(number(&server, "evicted_keys") > 10);
    let found = wire.say(&format!("BF.MEXISTS f {}", items(0..30_000)));
    assert!(found.array().iter().all(|reply| reply.integer() == 1));
}

#[test]
fn a_full_cache_accepts_a_large_batch_for_capacity_that_was_reserved() {
    let (_temp, server) = full_cache_with_filter();
    let batch = items(0..30_000);
    let insert = format!("BF.INSERT new CAPACITY 5000000 ITEMS {batch}");
    assert!(server.say(&insert).is_error("OOM"));
    assert_eq!(server.say(&format!("BF.MADD f {batch}")).array().len(), 30_000);
    eventually("eviction makes room", || {
        let used = number(&server, "used_memory");
        if used <= 25 << 20 { Ok(()) } else { Err(used.to_string()) }
    });
}
