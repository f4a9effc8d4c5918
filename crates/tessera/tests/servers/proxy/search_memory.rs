//! The memory of queries on a node that has a shard's part and the merge.

use super::{Shards, counter, send};
use crate::common::await_halted;
use crate::slots::pieces::peak;
use crate::types::search_memory::{
    BODY_BYTES, CREATE, DOCUMENTS, fill, headroom, make_full, open_cursor, run_large_queries,
};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// Three full caches, and the limit of the first.
fn full_caches() -> (Shards, usize) {
    let shards = Shards::start("");
    let mut wire = shards.client(0);
    assert_eq!(wire.say(CREATE).text(), "OK");
    fill(&mut wire);
    wire.say("FT.SEARCH i * LIMIT 0 0 TIMEOUT 0");
    let limits: Vec<_> = shards.nodes.iter().map(|node| make_full(node, "allkeys-lru")).collect();
    (shards, limits[0])
}

#[track_caller]
fn assert_keeps_all_keys(shards: &Shards) {
    let mut wire = shards.client(0);
    (0..10).for_each(|n| assert_eq!(wire.say(&format!("SET {n} v")).text(), "OK"));
    assert_eq!(wire.say("DBSIZE").integer(), DOCUMENTS as i64 + 10);
}

#[test]
fn a_client_alone_does_not_wait_for_its_own_parts_and_cursors() {
    let (shards, _) = full_caches();
    let mut wire = shards.client(0);
    let cursors = [(); 3].map(|()| open_cursor(&mut wire));
    assert_eq!(wire.say("FT.AGGREGATE i * LOAD * TIMEOUT 0").array().len(), 1 + DOCUMENTS);
    for id in cursors {
        assert_eq!(wire.say(&format!("FT.CURSOR READ i {id}")).array()[1].integer(), id);
    }
    assert_keeps_all_keys(&shards);
}

#[test]
fn large_queries_at_once_take_turns_and_evict_nothing() {
    let (shards, limit) = full_caches();
    let node = &shards.nodes[0];
    let before = peak(node);
    open_cursor(&mut shards.client(0));
    let of_one = peak(node) - before;
    run_large_queries((0..6).map(|at| shards.client(at % 3)).collect());
    // A second query may hold its parts while it waits for the first.
    let most = before + headroom(limit) + of_one + DOCUMENTS * BODY_BYTES;
    eprintln!("limit {limit}, before {before}, one query {of_one}, peak {}", peak(node));
    assert!(peak(node) < most, "{} of {most}", peak(node));
    assert_keeps_all_keys(&shards);
}

#[test]
fn queries_that_wait_for_a_shard_do_not_all_keep_their_parts() {
    let (shards, limit) = full_caches();
    let node = &shards.nodes[0];
    let mut clients = Vec::from_iter((0..16).map(|_| shards.client(0)));
    let before = counter(&mut node.wire(), "used_memory_peak") as usize;
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    clients.iter_mut().for_each(|client| send(client, "FT.AGGREGATE i * LOAD * TIMEOUT 0"));
    let sent = || counter(&mut shards.nodes[1].wire(), "total_net_output_bytes") as usize;
    let (start, part) = (Instant::now(), DOCUMENTS * BODY_BYTES / 3);
    while sent() < 12 * part && start.elapsed() < Duration::from_secs(5) {
        std::thread::sleep(Duration::from_millis(50));
    }
    let most = counter(&mut node.wire(), "used_memory_peak") as usize;
    shards.nodes[2].signal(Signal::CONT);
    // One query has two parts, and a few more are being made, sent or decoded.
    assert!(most < before + headroom(limit) + 10 * part, "{most} after {before}");
    drop(clients);
    assert_keeps_all_keys(&shards);
}

#[test]
fn a_label_query_with_large_parts_has_all_samples() {
    let shards = Shards::start("");
    let mut wire = shards.client(0);
    for key in ["a", "b", "c"] {
        assert_eq!(wire.say(&format!("TS.CREATE {key} LABELS all yes")).text(), "OK");
        let samples: String = (1..=8000).map(|time| format!(" {key} {time} 1")).collect();
        assert_eq!(wire.say(&format!("TS.MADD{samples}")).array().len(), 8000);
    }
    let reply = wire.say("TS.MRANGE - + FILTER all=yes");
    let lengths: Vec<_> = reply.array().iter().map(|it| it.array()[2].array().len()).collect();
    assert_eq!(lengths, [8000; 3]);
}
