//! Indexes are data. Queries, cursors and the scratch memory of module commands cost no key.

use crate::common::eventually;
use crate::slots::pieces::peak;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_testkit::{Reply, Server, Wire, command, field_of, start};

const MIB: usize = 1 << 20;
/// They take about 25 MB.
pub(crate) const DOCUMENTS: usize = 2000;
pub(crate) const BODY_BYTES: usize = 12_000;
pub(crate) const CREATE: &str = "FT.CREATE i PREFIX 1 doc: SCHEMA n NUMERIC";
const CURSOR: &str = "FT.AGGREGATE i * LOAD * TIMEOUT 0 WITHCURSOR COUNT 1";
/// It holds all documents at once, and has a short reply.
const LARGE: &str = "FT.AGGREGATE i * LOAD 2 n body TIMEOUT 0 SORTBY 2 @n ASC MAX 100000 \
                     GROUPBY 0 REDUCE COUNT 0 AS c";

/// The bytes of data, and those of working memory.
pub(crate) fn accounts(server: &Server) -> (usize, usize) {
    let info = server.say("INFO memory").text();
    let figure = |field| field_of(&info, field).parse::<usize>().expect("a number");
    let working = figure("mem_not_counted_for_evict");
    (figure("used_memory").saturating_sub(working), working)
}

#[track_caller]
fn await_accounts(server: &Server, is_wanted: impl Fn(usize, usize) -> bool) {
    eventually("the memory has returned", || match accounts(server) {
        (data, working) if is_wanted(data, working) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

pub(crate) fn fill(wire: &mut Wire) {
    let body = "x".repeat(BODY_BYTES);
    for batch in Vec::from_iter(0..DOCUMENTS).chunks(20) {
        for n in batch {
            let words = ["HSET", &format!("doc:{n}"), "n", &n.to_string(), "body", &body];
            wire.send(&command(&words)).unwrap();
        }
        batch.iter().for_each(|_| assert_eq!(wire.read_reply().unwrap().integer(), 2));
    }
}

fn await_index(wire: &mut Wire) {
    let found = wire.say("FT.SEARCH i * LIMIT 0 0 TIMEOUT 0");
    assert_eq!(found.array()[0].integer(), DOCUMENTS as i64);
}

/// Leaves a server 1 MiB for more data, and returns its limit.
pub(crate) fn make_full(server: &Server, policy: &str) -> usize {
    let limit = accounts(server).0 + MIB;
    server.run_all(&[&format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}")]);
    limit
}

/// The bytes that the sizing rule leaves above a limit, less 8 MiB for the idle program.
pub(crate) fn headroom(limit: usize) -> usize {
    limit / 4 + 24 * MIB
}

fn full_cache(policy: &str) -> (tempfile::TempDir, Server, usize) {
    let (temp, server) = start(&["--save", ""]);
    server.run_all(&[CREATE]);
    fill(&mut server.wire());
    await_index(&mut server.wire());
    let limit = make_full(&server, policy);
    (temp, server, limit)
}

#[track_caller]
pub(crate) fn open_cursor(wire: &mut Wire) -> i64 {
    let reply = wire.say(CURSOR);
    assert!(!reply.is_error(""), "{reply:?}");
    reply.array()[1].integer()
}

#[track_caller]
fn assert_counts_all(reply: &Reply) {
    assert!(!reply.is_error(""), "{reply:?}");
    assert_eq!(reply.array()[1].array()[1].text(), DOCUMENTS.to_string());
}

/// Runs a large query on each connection at once. On a slow machine the line is longer than a query
/// waits, so it tries again for as long as the line moves.
pub(crate) fn run_large_queries(wires: Vec<Wire>) {
    let finished = &AtomicUsize::new(0);
    let run = |mut wire: Wire| loop {
        let before = finished.load(Relaxed);
        let mut replies = (0..5).map(|_| wire.say(LARGE));
        match replies.find(|it| !it.is_error("ERR not enough working memory: other clients")) {
            Some(reply) => {
                finished.fetch_add(1, Relaxed);
                return assert_counts_all(&reply);
            }
            None => assert!(finished.load(Relaxed) > before, "no query gets its turn"),
        }
    };
    std::thread::scope(|scope| {
        wires.into_iter().for_each(|wire| drop(scope.spawn(move || run(wire))))
    });
}

#[test]
fn an_index_is_data_until_it_is_dropped_or_flushed() {
    let (_temp, server) = start(&["--save", ""]);
    let empty = accounts(&server).0;
    fill(&mut server.wire());
    let (keys, working) = accounts(&server);
    for (end, left) in [("FT.DROPINDEX i", keys), ("FLUSHALL", empty)] {
        server.run_all(&[&format!("{CREATE} body TAG")]);
        await_index(&mut server.wire());
        let index: usize =
            server.wire().info("search", "search_used_memory_indexes").parse().unwrap();
        let now = accounts(&server);
        assert!(index > 8 * MIB && now.0 > keys + index * 3 / 4, "{now:?}, {keys}, {index}");
        assert!(now.1 < working + 2 * MIB, "{now:?}, {working}");
        server.run_all(&[end]);
        await_accounts(&server, |data, now| data.abs_diff(left) < MIB && now < working + 2 * MIB);
    }
}

#[test]
fn cursors_cost_no_key_and_refuse_no_write() {
    for policy in ["allkeys-lru", "noeviction"] {
        let (_temp, server, _) = full_cache(policy);
        let (mut wire, working) = (server.wire(), accounts(&server).1);
        let cursors = [(); 3].map(|()| open_cursor(&mut wire));
        assert!(accounts(&server).1 > working + 60 * MIB);
        server.run_all(&["SET k v"]);
        assert_eq!(server.say("DBSIZE").integer(), DOCUMENTS as i64 + 1);
        for id in cursors {
            assert_eq!(wire.say(&format!("FT.CURSOR READ i {id}")).array()[1].integer(), id);
            assert_eq!(wire.say(&format!("FT.CURSOR DEL i {id}")).text(), "OK");
        }
        wire.say(&format!("{CURSOR} MAXIDLE 100"));
        await_accounts(&server, |_, now| now < working + 2 * MIB);
    }
}

#[test]
fn an_idle_cursor_gives_way_and_its_reader_is_told() {
    let (_temp, server, _) = full_cache("noeviction");
    let mut wire = server.wire();
    let id = open_cursor(&mut wire);
    assert_eq!(server.say("FT.SEARCH i * LIMIT 0 1").array().len(), 3);
    assert_counts_all(&server.say(LARGE));
    let reply = wire.say(&format!("FT.CURSOR READ i {id}"));
    assert!(reply.is_error(&format!("Cursor not found, id: {id}. It was idle")), "{reply:?}");
}

#[test]
fn a_query_that_finds_no_room_in_its_time_says_so() {
    let (_temp, server, _) = full_cache("noeviction");
    let mut wire = server.wire();
    let read = format!("FT.CURSOR READ i {}", open_cursor(&mut wire));
    std::thread::scope(|scope| {
        let query = scope.spawn(|| server.say(&LARGE.replace("TIMEOUT 0", "TIMEOUT 3000")));
        while !query.is_finished() {
            assert_ne!(wire.say(&read).array()[1].integer(), 0);
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        let reply = query.join().unwrap();
        assert!(reply.is_error("ERR not enough working memory: other clients"), "{reply:?}");
    });
}

#[test]
fn large_queries_at_once_stay_within_the_sizing_rule() {
    let (_temp, server, limit) = full_cache("allkeys-lru");
    let (before, working) = (peak(&server), accounts(&server).1);
    assert_counts_all(&server.say(LARGE));
    let of_one = peak(&server) - before;
    run_large_queries((0..12).map(|_| server.wire()).collect());
    let most = before + headroom(limit) + of_one;
    eprintln!("limit {limit}, before {before}, one query {of_one}, peak {}", peak(&server));
    assert!(peak(&server) < most, "{} of {most}", peak(&server));
    server.run_all(&["SET k v"]);
    assert_eq!(server.wire().info("stats", "evicted_keys"), "0");
    await_accounts(&server, |_, now| now < working + 2 * MIB);
}

#[test]
fn a_json_path_waits_for_scratch_memory_that_others_have() {
    let (_temp, server, _) = full_cache("noeviction");
    server.run_all(&["CONFIG SET maxmemory 0"]);
    server.run_all(&[&format!("JSON.SET d $ [{}]", vec!["1"; 150_000].join(","))]);
    make_full(&server, "noeviction");
    // One client is beyond the budget, and another one fills it.
    let (mut first, mut second) = (server.wire(), server.wire());
    let id = open_cursor(&mut first);
    let some = ["FT.AGGREGATE", "i", "@n:[0 500]", "LOAD", "*", "WITHCURSOR", "COUNT", "1"];
    assert!(!second.ask(&some).is_error(""));
    let types = server.say("JSON.TYPE d $[*]");
    assert!(!types.is_error(""), "{types:?}");
    assert_eq!(types.array().len(), 150_000);
    assert!(first.say(&format!("FT.CURSOR READ i {id}")).is_error("Cursor not found"));
}
