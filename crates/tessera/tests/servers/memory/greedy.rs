//! The buffers of greedy clients stay within the budget of working memory, and starve nobody.

use crate::common::eventually;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tessera_testkit::{Reply, Server, Wire, command, start};

const MIB: usize = 1 << 20;
const LIMIT: usize = 32 * MIB;
/// The working memory of a full cache: the budget, and the overrun that is tolerated.
const MOST_WORKING: usize = (LIMIT / 10 + 6 * MIB) * 3 / 2;

fn number(server: &Server, field: &str) -> usize {
    server.wire().info("everything", field).parse().expect("a number")
}

fn working(server: &Server) -> usize {
    number(server, "mem_not_counted_for_evict")
}

/// A cache that is nearly full, with a list of 400 elements that has so many bytes.
fn cache(list: usize) -> (tempfile::TempDir, Server) {
    let limit = LIMIT.to_string();
    let flags = ["--io-threads", "2", "--maxmemory-policy", "allkeys-lru", "--maxmemory", &limit];
    let (temp, server) = start(&flags);
    let (mut wire, element) = (server.wire(), "e".repeat(list / 400));
    (0..400).for_each(|_| drop(wire.ask(&["RPUSH", "list", &element])));
    wire.ask(&["SET", "small", &"s".repeat(1000)]);
    let free = LIMIT - number(&server, "mem_counted_for_evict");
    let filler = "f".repeat(100_000);
    (0..(free - MIB) / 120_000).for_each(|key| drop(wire.ask(&["SET", &key.to_string(), &filler])));
    (temp, server)
}

/// Runs `work` beside a client with small commands. Returns the most working memory that it saw.
fn peak_during(server: &Server, work: impl FnOnce() + Send) -> usize {
    let (is_done, mut peak, mut wire) = (AtomicBool::new(false), 0, server.wire());
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !is_done.swap(worker.is_finished(), Relaxed) {
            assert_eq!(wire.say("SET bystander v").text(), "OK");
            assert_eq!(wire.say("GET small").text().len(), 1000);
            peak = peak.max(wire.info("memory", "mem_not_counted_for_evict").parse().unwrap());
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    assert_eq!(number(server, "evicted_keys"), 0);
    eventually("the memory returns", || match working(server) {
        bytes if bytes < 4 * MIB => Ok(()),
        bytes => Err(bytes.to_string()),
    });
    peak
}

/// Lets so many clients work at the same time.
fn in_parallel(server: &Server, clients: usize, work: impl Fn(&mut Wire) + Sync) {
    let wires = Vec::from_iter((0..clients).map(|_| server.wire()));
    std::thread::scope(|scope| {
        wires.into_iter().for_each(|wire| drop(scope.spawn(|| work(&mut { wire }))));
    });
}

/// Waits until the server has stopped running a command.
fn await_calm(server: &Server, name: &str) {
    let mut seen = Vec::new();
    eventually("the commands wait", || {
        std::thread::sleep(Duration::from_millis(50));
        seen.push(server.wire().info("commandstats", &format!("cmdstat_{name}")));
        let same = seen.iter().rev().take_while(|&it| !it.is_empty() && Some(it) == seen.last());
        if same.count() > 5 { Ok(()) } else { Err(format!("{:?}", seen.last())) }
    });
}

#[test]
fn the_commands_of_slow_readers_wait_and_lose_nothing() {
    let (_temp, server) = cache(40_000);
    let peak = peak_during(&server, || {
        let mut wires = Vec::from_iter((0..20).map(|_| server.wire()));
        let pipeline = command(&["LRANGE", "list", "0", "-1"]).repeat(500);
        wires.iter_mut().for_each(|wire| wire.send(&pipeline).unwrap());
        await_calm(&server, "lrange");
        for wire in &mut wires {
            (0..500).for_each(|_| assert_eq!(wire.read_reply().unwrap().array().len(), 400));
        }
    });
    assert!(peak < MOST_WORKING, "{peak}");
}

#[test]
fn replies_that_wait_for_the_disk_hold_up_their_pipeline_too() {
    let (_temp, server) = cache(MIB);
    server.run_all(&["CONFIG SET appendonly yes appendfsync always"]);
    server.await_info("aof_rewrite_in_progress", "0");
    let calls = [command(&["RPOPLPUSH", "list", "list"]), command(&["LRANGE", "list", "0", "-1"])];
    let mut wire = server.wire();
    wire.send(&calls.concat().repeat(100)).unwrap();
    await_calm(&server, "lrange");
    assert!(working(&server) < MOST_WORKING, "{}", working(&server));
    for _ in 0..100 {
        wire.read_reply().unwrap();
        assert_eq!(wire.read_reply().unwrap().array().len(), 400);
    }
}

#[test]
fn large_replies_take_turns() {
    let (_temp, server) = cache(12 * MIB);
    let peak = peak_during(&server, || {
        in_parallel(&server, 16, |wire| {
            assert_eq!(wire.say("LRANGE list 0 -1").array().len(), 400)
        });
    });
    assert!(peak < MOST_WORKING + 20 * MIB, "{peak}");
}

#[test]
fn clients_that_never_read_give_way_to_one_that_does() {
    let (_temp, server) = cache(24 * MIB);
    peak_during(&server, || {
        let mut greedy = server.wire();
        greedy.send(&command(&["LRANGE", "list", "0", "-1"]).repeat(100)).unwrap();
        await_calm(&server, "lrange");
        assert!((20 * MIB..MOST_WORKING + 32 * MIB).contains(&working(&server)));
        assert_eq!(server.say("LRANGE list 0 -1").array().len(), 400);
        assert_eq!(number(&server, "evicted_clients"), 1);
    });
}

#[test]
fn a_client_that_never_reads_gives_way_to_a_script() {
    let (_temp, server) = cache(24 * MIB);
    let mut greedy = server.wire();
    greedy.send(&command(&["LRANGE", "list", "0", "-1"])).unwrap();
    await_calm(&server, "lrange");
    assert_eq!(server.say("EVAL return#('x'):rep(2e7) 0").integer(), 20_000_000);
    assert_eq!(number(&server, "evicted_clients"), 1);
}

#[test]
fn the_scripts_of_a_slow_reader_wait_and_lose_nothing() {
    let (_temp, server) = cache(400);
    let peak = peak_during(&server, || {
        let mut wire = server.wire();
        wire.send(&command(&["EVAL", "return ('x'):rep(5e5)", "0"]).repeat(200)).unwrap();
        await_calm(&server, "eval");
        (0..200).for_each(|_| assert_eq!(wire.read_reply().unwrap().text().len(), 500_000));
    });
    assert!(peak < MOST_WORKING, "{peak}");
}

#[test]
fn a_transaction_gets_what_it_reads_before_it_deletes_that() {
    let (_temp, server) = cache(24 * MIB);
    let mut greedy = server.wire();
    greedy.send(&command(&["LRANGE", "list", "0", "-1"])).unwrap();
    await_calm(&server, "lrange");
    let mut wire = server.wire();
    for line in ["MULTI", "LRANGE list 0 -1", "DEL list"] {
        wire.say(line);
    }
    let reply = wire.say("EXEC");
    assert_eq!((reply.array()[0].array().len(), reply.array()[1].integer()), (400, 1));
    assert_eq!(greedy.read_reply().unwrap().array().len(), 400);
}

#[test]
fn transactions_with_large_replies_take_turns() {
    let (_temp, server) = cache(12 * MIB);
    let calls = [&["MULTI"][..], &["LRANGE", "list", "0", "-1"], &["INCR", "n"], &["EXEC"]];
    let peak = peak_during(&server, || {
        in_parallel(&server, 16, |wire| {
            wire.send(&calls.map(command).concat()).unwrap();
            let replies = calls.map(|_| wire.read_reply().unwrap());
            assert_eq!(replies[3].array()[0].array().len(), 400);
        });
    });
    // One is beyond the budget, and each thread may begin another just before the overrun.
    assert!(peak < MOST_WORKING + 3 * 20 * MIB, "{peak}");
    assert_eq!(server.say("GET n").text(), "16");
}

#[test]
fn a_huge_pipeline_that_is_sent_before_any_reply_is_read_succeeds() {
    let (_temp, server) = cache(400);
    server.run_all(&["CONFIG SET client-query-buffer-limit 20mb"]);
    let pipeline = command(&["ECHO", &"e".repeat(1000)]).repeat(60_000);
    peak_during(&server, || {
        in_parallel(&server, 2, |wire| {
            wire.send(&pipeline).unwrap();
            (0..60_000).for_each(|_| assert_eq!(wire.read_reply().unwrap().text().len(), 1000));
        });
    });
}

#[test]
fn the_writes_of_a_client_that_never_reads_still_happen() {
    let (_temp, server) = cache(400);
    let mut wire = server.wire();
    let writes = [command(&["SET", "small", &"s".repeat(1000), "GET"]), command(&["INCR", "n"])];
    wire.send(&writes.concat().repeat(30_000)).unwrap();
    eventually("all have run", || match server.say("GET n") {
        Reply::Bulk(count) if count == b"30000" => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn large_requests_take_turns() {
    let (_temp, server) = cache(400);
    let request = command(&["EXISTS", &"k".repeat(6 * MIB)]);
    let peak = peak_during(&server, || {
        in_parallel(&server, 30, |wire| {
            let (most, rest) = request.split_at(5 * MIB);
            wire.send(most).unwrap();
            std::thread::sleep(Duration::from_millis(30));
            wire.send(rest).unwrap();
            assert_eq!(wire.read_reply().unwrap(), Reply::Integer(0));
        });
    });
    assert!(peak < MOST_WORKING + 20 * MIB, "{peak}");
}

#[test]
fn unfinished_requests_leave_room_for_large_replies() {
    let (_temp, server) = cache(4 * MIB);
    let request = command(&["EXISTS", &"k".repeat(100 * MIB)]);
    peak_during(&server, || {
        let mut wires = Vec::from_iter((0..40).map(|_| server.wire()));
        wires.iter_mut().for_each(|wire| wire.send(&request[..100_000]).unwrap());
        eventually("they wait", || match number(&server, "mem_working_waiters") {
            0 => Err(server.say("INFO memory").text()),
            _ => Ok(()),
        });
        assert_eq!(server.say("LRANGE list 0 -1").array().len(), 400);
    });
}

#[test]
fn a_large_message_reaches_all_who_read_and_leaves_no_memory() {
    let (_temp, server) = cache(400);
    let mut wires = Vec::from_iter((0..8).map(|_| server.wire()));
    wires.iter_mut().for_each(|wire| drop(wire.say("SUBSCRIBE news")));
    peak_during(&server, || {
        std::thread::scope(|scope| {
            for wire in &mut wires {
                scope.spawn(|| {
                    assert_eq!(wire.read_reply().unwrap().array()[2].text().len(), 10 * MIB)
                });
            }
            assert_eq!(server.wire().ask(&["PUBLISH", "news", &"m".repeat(10 * MIB)]).integer(), 8);
        });
    });
}

#[test]
fn subscribers_that_never_read_hold_up_publishers_only_briefly() {
    let (_temp, server) = cache(400);
    let peak = peak_during(&server, || {
        let mut wires = Vec::from_iter((0..20).map(|_| server.wire()));
        wires.iter_mut().for_each(|wire| drop(wire.say("SUBSCRIBE news")));
        let (mut publisher, message) = (server.wire(), "m".repeat(50_000));
        (0..500).for_each(|_| assert!(!publisher.ask(&["PUBLISH", "news", &message]).is_error("")));
    });
    // One of them may be beyond the budget, up to its output limit.
    assert!(peak < 2 * MOST_WORKING + 32 * MIB, "{peak}");
    assert!(number(&server, "evicted_clients") > 10);
}
