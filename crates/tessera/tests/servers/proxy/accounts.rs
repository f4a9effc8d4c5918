//! On a nearly full cache, nothing but data evicts a key or causes an OOM reply.

use super::{Shards, counter, read, run, send, words};
use crate::common::eventually;
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_testkit::{CALLS, Reply, Server, Wire, command, start};

const FLAGS: &str = "--enable-debug-command yes --repl-diskless-sync-delay 0 \
    --notify-keyspace-events KEA";
/// The bytes that each node has left below `maxmemory`. Every load takes several times as many.
const MARGIN: u64 = 200 << 10;

/// Fills the keys of one hash tag. Each large value has about a megabyte.
const FILL: &str = "local tag, text = KEYS[1], string.rep('x', 1000)
    redis.call('SET', tag .. 'string', string.rep(text, 1000))
    redis.call('JSON.SET', tag .. 'json', '$', '[]')
    for i = 1, 1000 do
        redis.call('HSET', tag .. 'doc:' .. i, 'body', text, 'n', i)
        redis.call('RPUSH', tag .. 'list', text)
        redis.call('SADD', tag .. 'set', i .. text)
        redis.call('JSON.ARRAPPEND', tag .. 'json', '$', cjson.encode(text))
    end";
const GREEDY_SCRIPT: &str =
    "local t = {} for i = 1, 20 do t[i] = string.rep(i % 10, 1e6) .. i end return #t";

/// The load of one client, and how often it is sent.
const LOADS: &[(&str, Reader, usize)] = &[
    ("LRANGE {b}list 0 -1; SUNION {b}set {c}set; SORT_RO {b}list ALPHA", Reader::Prompt, 2),
    ("DUMP {b}list; KEYS *; JSON.GET {b}json $..*; MGET {b}string {a}string", Reader::Prompt, 2),
    ("SORT {b}list ALPHA; SINTER {b}set {a}set; SRANDMEMBER {b}set -5000", Reader::Prompt, 1),
    ("EVAL_RO GREEDY 0; EVAL GREEDY 1 {b}; SCRIPT LOAD GREEDY", Reader::Prompt, 1),
    (
        "EVAL_RO return{redis.call('GET',KEYS[1]),redis.call('GET',KEYS[2])} 2 {b}string {a}string",
        Reader::Prompt,
        2,
    ),
    ("FT.SEARCH docs * LIMIT 0 3000; FT.AGGREGATE docs * LOAD * SORTBY 1 @n", Reader::Prompt, 1),
    ("FT.AGGREGATE docs * LOAD * WITHCURSOR COUNT 1", Reader::Prompt, 3),
    ("MULTI; LRANGE {b}list 0 -1; SET {b}own v; LRANGE {a}list 0 -1; EXEC", Reader::Prompt, 2),
    ("MULTI; SET {b}string MEGABYTE; SET {a}string MEGABYTE; EXEC", Reader::Prompt, 2),
    ("MSET {b}own v {c}own v {a}own v", Reader::Prompt, 2000),
    ("MULTI; SET {b}own MEGABYTE; SET {b}own MEGABYTE", Reader::Prompt, 1),
    ("SUBSCRIBE news; PSUBSCRIBE __key*", Reader::Never, 1),
    ("PUBLISH news MEGABYTE", Reader::Prompt, 8),
    ("CLIENT TRACKING ON; WATCH {b}list {a}list; HGETALL {b}doc:1", Reader::Prompt, 1),
    ("LRANGE {b}list 0 -1", Reader::Never, 10),
    ("GET {b}string", Reader::Never, 10),
    ("SET {b}string MEGABYTE", Reader::Prompt, 15),
    ("ECHO MEGABYTE", Reader::Never, 6),
];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Reader {
    Prompt,
    /// Its connection stays open until the end of the test.
    Never,
}

struct Cache<'a> {
    nodes: Vec<&'a Server>,
    /// The port that clients use.
    port: u16,
}

impl Cache<'_> {
    fn client(&self) -> Wire {
        Wire::connect(self.port).unwrap()
    }

    fn data(node: &Server) -> u64 {
        counter(&mut node.wire(), "mem_counted_for_evict")
    }

    fn fill(&self, policy: &str) {
        let mut client = self.client();
        for tag in ["{b}", "{c}", "{a}"] {
            assert_eq!(client.ask(&["EVAL", FILL, "1", tag]), Reply::Null);
            run(&mut client, &format!("MSET {tag}own v {tag}bystander v"));
        }
        let create = "FT.CREATE docs PREFIX 3 {b}doc: {c}doc: {a}doc: SCHEMA n NUMERIC";
        assert_eq!(run(&mut client, create), "OK");
        assert_eq!(run(&mut client, "FT.SEARCH docs * LIMIT 0 0"), "[3000]");
        for node in &self.nodes {
            // Values give up their room to grow, and that must not add to the margin.
            let mut earlier = Vec::new();
            eventually("the data has come to rest", || {
                std::thread::sleep(std::time::Duration::from_millis(100));
                earlier.push(Cache::data(node));
                let last = earlier.iter().rev().take_while(|&&it| Some(&it) == earlier.last());
                if last.count() > 12 { Ok(()) } else { Err(format!("{earlier:?}")) }
            });
            let limit = Cache::data(node) + MARGIN;
            node.run_all(&[&format!("CONFIG SET maxmemory-policy {policy} maxmemory {limit}")]);
        }
    }

    /// Runs `work` beside a client that keeps overwriting keys of all shards.
    fn assert_harmless<T>(&self, what: &str, work: impl FnOnce() -> T) -> T {
        let (is_done, mut bystander) = (AtomicBool::new(false), self.client());
        let result = std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut is_last = false;
                while !std::mem::replace(&mut is_last, is_done.load(Relaxed)) {
                    for tag in ["b", "c", "a"] {
                        let reply = run(&mut bystander, &format!("SET {{{tag}}}bystander v"));
                        assert_eq!(reply, "OK", "{what}");
                    }
                    std::thread::sleep(std::time::Duration::from_millis(1));
                }
            });
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            is_done.store(true, Relaxed);
            result
        });
        for node in &self.nodes {
            assert_eq!(counter(&mut node.wire(), "evicted_keys"), 0, "{what}");
        }
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Sends a load, and returns its client.
    fn load(&self, &(lines, reader, times): &(&str, Reader, usize)) -> Wire {
        let megabyte = "y".repeat(1_000_000);
        let word = |word: &str| match word {
            "MEGABYTE" => megabyte.clone(),
            "GREEDY" => GREEDY_SCRIPT.to_owned(),
            other => other.to_owned(),
        };
        let call = |line| command(&Vec::from_iter(words(line).into_iter().map(word)));
        let calls = Vec::from_iter(lines.split(';').map(call));
        let mut client = self.client();
        client.send(&calls.concat().repeat(times)).unwrap();
        for _ in 0..if reader == Reader::Prompt { calls.len() * times } else { 0 } {
            let reply = client.read_reply().unwrap();
            assert!(!reply.is_error(""), "{lines}: {reply:?}");
        }
        client
    }

    /// Runs the call of every read-only command, after the writes that prepare its keys.
    fn read_with_every_command(&self) {
        let mut client = self.client();
        let mut names_of = |category: &str| {
            let names = client.say(&format!("ACL CAT {category}"));
            Vec::from_iter(names.array().iter().map(|name| name.text().replace('|', " ")))
        };
        let (reads, writes) = (names_of("read"), names_of("write"));
        let mut missing = reads.clone();
        let is_call_of =
            |call: &str, name: &str| format!("{call} ").starts_with(&format!("{name} "));
        let data = || self.nodes.iter().map(|node| Cache::data(node)).sum::<u64>();
        for (call, _) in CALLS {
            let has_keys = !client.say(&format!("COMMAND GETKEYS {call}")).is_error("");
            if reads.iter().any(|name| is_call_of(call, name)) {
                // The background may still be building an index, or ending a snapshot.
                let adds_no_data = (0..5).any(|_| {
                    let (before, reply) = (data(), run(&mut client, call));
                    assert!(!reply.starts_with("OOM"), "{call}: {reply}");
                    data() <= before
                });
                assert!(adds_no_data, "{call}");
                missing.retain(|name| !is_call_of(call, name));
            } else if writes.iter().any(|name| is_call_of(call, name))
                && (has_keys && !call.starts_with("migrate") || call.starts_with("ft."))
            {
                run(&mut client, call);
            }
        }
        assert!(missing.is_empty(), "these commands have no call: {missing:?}");
    }

    /// Keeps a snapshot going while all large values are replaced, with `begin` to start it.
    fn overwrite_during_snapshot(&self, begin: impl FnOnce()) {
        let (node, mut client) = (self.nodes[0], self.client());
        node.run_all(&["CONFIG SET rdb-key-save-delay 100000"]);
        begin();
        self.load(&("SET {b}string MEGABYTE", Reader::Prompt, 3));
        let text = "z".repeat(1000);
        for i in 1..=1000 {
            send(
                &mut client,
                &format!("HSET {{b}}doc:{i} body {text}; LSET {{b}}list -{i} {text}"),
            );
            assert_eq!([read(&mut client), read(&mut client)], ["0", "OK"]);
        }
        node.run_all(&["CONFIG SET rdb-key-save-delay 0"]);
    }

    fn check(&self, policy: &str) {
        self.fill(policy);
        let mut clients = Vec::new();
        for load in LOADS {
            clients.push(self.assert_harmless(load.0, || self.load(load)));
        }
        self.assert_harmless("a save", || {
            self.overwrite_during_snapshot(|| drop(self.nodes[0].say("BGSAVE")));
            self.nodes[0].await_info("rdb_bgsave_in_progress", "0");
        });
        self.assert_harmless("a transfer to a replica that stalls", || {
            let mut replica = self.nodes[0].wire();
            self.overwrite_during_snapshot(|| {
                send(&mut replica, "PSYNC ? -1");
                self.nodes[0].await_info("rdb_bgsave_in_progress", "1");
            });
            self.load(&("SET {b}string MEGABYTE", Reader::Prompt, 15));
        });
        self.assert_harmless("every read", || self.read_with_every_command());
        let keys = run(&mut self.client(), "KEYS {?}*");
        assert_eq!(keys.split(' ').count(), 3 * 1006);

        // The limit is in force.
        let reply = run(&mut self.client(), "SETRANGE {b}more 3000000 x; SET {b}more x");
        let evicted = counter(&mut self.nodes[0].wire(), "evicted_keys");
        assert!(reply.starts_with("OOM") || evicted > 0, "{reply}");
    }
}

fn check_one_server(policy: &str) {
    let (_temp, server) = start(&words(&format!("{FLAGS} --io-threads 2")));
    Cache { nodes: vec![&server], port: server.port }.check(policy);
}

fn check_proxy_port(policy: &str) {
    let shards = Shards::start(FLAGS);
    Cache { nodes: shards.all(), port: shards.proxy_ports[0] }.check(policy);
}

#[test]
fn working_memory_evicts_no_key() {
    check_one_server("allkeys-lru");
}

#[test]
fn working_memory_refuses_no_write() {
    check_one_server("noeviction");
}

#[test]
fn working_memory_evicts_no_key_behind_a_proxy_port() {
    check_proxy_port("allkeys-lru");
}

#[test]
fn working_memory_refuses_no_write_behind_a_proxy_port() {
    check_proxy_port("noeviction");
}

#[test]
fn a_small_cache_with_a_replica_keeps_its_keys() {
    let flags = format!("{FLAGS} --maxmemory 12mb --maxmemory-policy allkeys-lru");
    let [(_temp, primary), (_other, replica)] = [(); 2].map(|()| start(&words(&flags)));
    replica.follow(&primary);
    let (mut client, value) = (primary.wire(), "v".repeat(10_000));
    for round in 0..4000 {
        assert_eq!(run(&mut client, &format!("SET {} {value}", round % 500)), "OK");
        if round == 2000 {
            replica.signal(Signal::STOP);
        }
    }
    assert_eq!((client.say("DBSIZE").integer(), counter(&mut client, "evicted_keys")), (500, 0));
}
