//! Nodes at `maxmemory`.

use super::{Shards, assert_has, await_reply, counter, read, run, send};
use crate::common::server::{Server, start};
use crate::common::wire::{Wire, command};
use crate::common::{await_halted, eventually};
use rustix::process::Signal;
use std::time::{Duration, Instant};

const CACHE: &str = "--maxmemory 64mb --maxmemory-policy allkeys-lru";
const MEGABYTE: usize = 1 << 20;
const KEYS: usize = 2000;

/// Stores 32 MB of keys with this hash tag.
fn fill(node: &Server, tag: &str) {
    let script =
        format!("for i = 1, {KEYS} do redis.call('SETRANGE', KEYS[1] .. i, 16000, 'x') end");
    node.wire().ask(&["EVAL", &script, "1", &format!("{{{tag}}}")]);
}

#[track_caller]
fn assert_nothing_is_lost(shards: &Shards) {
    for node in &shards.nodes {
        assert_eq!(counter(&mut node.wire(), "evicted_keys"), 0, "at port {}", node.port);
    }
}

/// Lets so many clients of the first node work at the same time.
fn in_parallel(shards: &Shards, clients: usize, work: impl Fn(usize, &mut Wire) + Sync) {
    std::thread::scope(|scope| {
        for number in 0..clients {
            let (mut client, work) = (shards.client(0), &work);
            scope.spawn(move || work(number, &mut client));
        }
    });
}

#[test]
fn forwarding_evicts_no_key() {
    let shards = Shards::start(CACHE);
    fill(&shards.nodes[0], "b");
    fill(&shards.nodes[2], "a");
    let value = "v".repeat(MEGABYTE);
    assert_eq!(shards.client(0).ask(&["MSET", "a", &value, "c", &value]).text(), "OK");

    in_parallel(&shards, 40, |_, client| {
        send(client, "GET a; GET a; MGET a c");
        (0..3).for_each(|_| assert!(read(client).len() >= MEGABYTE));
    });
    assert_nothing_is_lost(&shards);

    in_parallel(&shards, 40, |number, client| {
        let size = if number % 2 == 0 { MEGABYTE } else { 4000 };
        let count = 2 * MEGABYTE / size;
        client.send(&command(&["SET", "a", &value[..size]]).repeat(count)).unwrap();
        (0..count).for_each(|_| assert_eq!(read(client), "OK"));
    });
    assert_nothing_is_lost(&shards);

    // Nothing stays reported, which would leave memory beyond the limit uncounted.
    for node in &shards.nodes {
        eventually("the buffers are gone", || {
            let bytes = counter(&mut node.wire(), "proxy_buffered_bytes");
            if bytes < MEGABYTE as u64 { Ok(()) } else { Err(bytes.to_string()) }
        });
    }
}

#[test]
fn large_transactions_and_abandoned_replies_evict_no_key() {
    let shards = Shards::start(CACHE);
    fill(&shards.nodes[0], "b");
    let value = "v".repeat(10 * MEGABYTE);
    shards.nodes[2].wire().ask(&["SET", "a", &value]);
    let mut writer = shards.nodes[0].wire();
    let mut clients: Vec<Wire> = (0..20).map(|_| shards.client(0)).collect();
    clients.iter_mut().for_each(|client| send(client, "GET a"));
    eventually("the replies have come", || {
        let forwarded = counter(&mut writer, "proxy_forwarded_commands");
        if forwarded >= 20 { Ok(()) } else { Err(forwarded.to_string()) }
    });
    drop(clients);
    for _ in 0..500 {
        assert_eq!(run(&mut writer, "SET b 1"), "OK");
    }
    assert_nothing_is_lost(&shards);

    let sets = command(&["SET", "a", &value[..1000]]).repeat(2000);
    in_parallel(&shards, 40, |_, client| {
        client.send(&[command(&["MULTI"]), sets.clone(), command(&["EXEC"])].concat()).unwrap();
        assert_eq!(read(client), "OK");
        (0..2000).for_each(|_| assert_eq!(read(client), "QUEUED"));
        assert!(read(client).starts_with("[OK OK"));
    });
    assert_nothing_is_lost(&shards);
}

#[test]
fn a_stalled_shard_takes_only_its_share_of_the_budget() {
    let shards = Shards::start(&format!("{CACHE} --cluster-node-timeout 600000"));
    fill(&shards.nodes[0], "b");
    let value = "v".repeat(MEGABYTE);
    let mut other = shards.client(0);
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            in_parallel(&shards, 40, |_, client| {
                client.send(&command(&["SET", "a", &value]).repeat(2)).unwrap();
                (0..2).for_each(|_| assert_eq!(read(client), "OK"));
            });
        });
        let until = Instant::now() + Duration::from_secs(1);
        let mut most = 0;
        while Instant::now() < until {
            assert_eq!(other.ask(&["SET", "c", &value]).text(), "OK");
            most = most.max(counter(&mut shards.nodes[0].wire(), "proxy_buffered_bytes"));
        }
        shards.nodes[2].signal(Signal::CONT);
        assert!(most < 20 * MEGABYTE as u64, "{most} bytes wait");
    });
    assert_nothing_is_lost(&shards);
}

#[test]
fn the_memory_rules_apply_to_a_command_as_a_whole() {
    let shards = Shards::start("");
    let mut client = shards.client(1);
    run(&mut client, "RPUSH a 1 2 3 4 5 6; SADD {a}set x; SET {a}old v");
    let drain = "redis.call('ZADD', KEYS[2], 1, redis.call('LPOP', KEYS[1]))";
    let grow = "redis.call('SET', KEYS[1], 1) redis.call('SET', KEYS[2], 1)";
    // The pattern makes the script run on copies.
    let on_copies = |script| format!("redis.call('SORT_RO', 'none', 'BY', 'w*') {script}");
    let mut eval = |script: &str, keys: [&str; 2]| {
        super::show(&client.ask(&["EVAL", script, "2", keys[0], keys[1]]))
    };
    shards.nodes[0].run_all(&["CONFIG SET maxmemory 1"]);
    for script in [grow.to_owned(), on_copies(grow), format!("#!lua\n{grow}")] {
        assert_has(&eval(&script, ["{c}new", "{b}new"]), "OOM");
    }
    shards.nodes[2].run_all(&["CONFIG SET maxmemory 1"]);
    assert_eq!(eval(drain, ["a", "b"]), "nil");
    assert_eq!(eval(&on_copies(drain), ["a", "b"]), "nil");
    assert_has(&eval(&format!("#!lua\n{drain}"), ["a", "b"]), "OOM");
    assert_eq!(eval(&format!("#!lua flags=allow-oom\n{grow}"), ["{a}more", "{b}more"]), "nil");
    let caught =
        "local e = redis.pcall('SET', KEYS[2], 1) return {e.err, redis.call('LPOP', KEYS[1])}";
    assert_eq!(
        eval(caught, ["a", "b"]),
        "[OOM command not allowed when used memory > 'maxmemory'. 3]"
    );

    assert_eq!(run(&mut client, "RENAME {a}old {b}old"), "OK");
    assert_eq!(run(&mut client, "SMOVE {a}set {b}set x"), "1");
    for lines in ["COPY {b}old {a}old", "LMOVE a {b}list LEFT LEFT", "MSET {b}new 1 {c}new 1"] {
        assert_has(&run(&mut client, lines), "OOM");
    }
    assert_eq!(run(&mut client, "MULTI; ZCARD b; LLEN a; EXISTS {b}new {c}new; EXEC"), "[2 3 0]");
}

#[test]
fn unfinished_writes_hold_up_no_smaller_one() {
    let (_temp, single) = start(&["--maxmemory", "256mb", "--io-threads", "1"]);
    let shards = Shards::start("--maxmemory 256mb --io-threads 1");
    for (port, node) in [(single.port, &single), (shards.proxy_ports[0], &shards.nodes[0])] {
        // Each would hold up the write for a tenth of a second, and all beyond its timeout.
        let unfinished = (0..400).map(|_| {
            let mut wire = Wire::connect(port).unwrap();
            let head = format!("*3\r\n$3\r\nSET\r\n$1\r\nb\r\n${}\r\n", 9 * MEGABYTE);
            wire.send(&[head.as_bytes(), &[b'x'; 20_000]].concat()).unwrap();
            wire
        });
        let _unfinished: Vec<Wire> = unfinished.collect();
        await_reply(&mut node.wire(), "INFO clients", "connected_clients:40");
        let mut client = Wire::connect_within(port, Duration::from_secs(10)).unwrap();
        assert_eq!(client.ask(&["SET", "b", &"v".repeat(100_000)]).text(), "OK");
    }
}
