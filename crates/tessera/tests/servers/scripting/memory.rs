//! Scripts and functions in the two accounts of memory.

use crate::common::eventually;
use tessera_testkit::{Wire, command, start};

const MEGABYTE: u64 = 1 << 20;
const CACHE: [&str; 6] =
    ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru", "--io-threads", "2"];
/// Keeps `ARGV[1]` strings of 1 MB.
const BUILD: &str = "local t = {} for i = 1, ARGV[1] do t[i] = ('x'):rep(1e6) .. i end";

fn number(wire: &mut Wire, field: &str) -> u64 {
    wire.info("everything", field).parse().unwrap()
}

fn working(wire: &mut Wire) -> u64 {
    number(wire, "mem_not_counted_for_evict")
}

/// Stores 25 MB of keys.
fn fill(wire: &mut Wire) {
    wire.ask(&["EVAL", "for i = 1, 1500 do redis.call('SETRANGE', i, 16000, 'x') end", "0"]);
}

fn await_working_below(wire: &mut Wire, limit: u64) {
    eventually("the working memory returns", || {
        let bytes = working(wire);
        if bytes < limit { Ok(()) } else { Err(bytes.to_string()) }
    });
}

#[test]
fn a_script_alone_exceeds_the_budget_evicts_nothing_and_returns_its_memory() {
    let (_temp, server) = start(&CACHE);
    let mut client = server.wire();
    fill(&mut client);
    let before = working(&mut client);
    for keeper in ["", "ARGV[2] = t"] {
        let script = format!("{BUILD} {keeper} return #t");
        assert_eq!(client.ask(&["EVAL_RO", &script, "0", "70"]).integer(), 70);
        assert!(working(&mut client) < before + 2 * MEGABYTE);
        assert_eq!(client.ask(&["SET", "k", "v"]).text(), "OK");
    }
    assert_eq!(number(&mut client, "evicted_keys"), 0);
}

#[test]
fn an_idle_server_collects_what_a_library_has_dropped() {
    let (_temp, server) = start(&["--io-threads", "1"]);
    let mut client = server.wire();
    let before = working(&mut client);
    let library = format!(
        "#!lua name=l\nlocal kept redis.register_function('keep', function(_, ARGV) {BUILD} \
         kept = t return #t end)"
    );
    client.ask(&["FUNCTION", "LOAD", &library]);
    assert_eq!(client.ask(&["FCALL", "keep", "0", "30"]).integer(), 30);
    assert!(working(&mut client) > before + 25 * MEGABYTE);
    assert_eq!(client.ask(&["FCALL", "keep", "0", "0"]).integer(), 0);
    await_working_below(&mut client, before + 2 * MEGABYTE);
}

#[test]
fn greedy_scripts_take_turns_and_write_once() {
    const CLIENTS: usize = 5;
    let (_temp, server) = start(&[&CACHE[..], &["--busy-reply-threshold", "0"]].concat());
    let mut other = server.wire();
    fill(&mut other);
    // The loop lets the thread's other scripts begin while this one has its memory.
    let script = format!(
        "local n = redis.call('INCR', KEYS[1]) {BUILD} for i = 1, 1e6 do end \
         redis.call('INCR', KEYS[1]) return n"
    );
    let mut clients: Vec<Wire> = (0..CLIENTS).map(|_| server.wire()).collect();
    for (index, client) in clients.iter_mut().enumerate() {
        client.send(&command(&["EVAL", &script, "1", &format!("key{index}"), "70"])).unwrap();
    }
    for (index, client) in clients.iter_mut().enumerate() {
        assert_eq!(other.ask(&["EVAL", "return 7", "0"]).integer(), 7);
        assert_eq!(client.read_reply().unwrap().integer(), 1);
        assert_eq!(client.ask(&["GET", &format!("key{index}")]).text(), "2");
    }
    assert_eq!(number(&mut other, "evicted_keys"), 0);
    // The data, the budget, and one script beyond it.
    let peak = number(&mut other, "used_memory_peak");
    assert!(peak < 175 * MEGABYTE, "{peak}");
}

#[test]
fn libraries_are_data_and_cached_scripts_are_not() {
    let (_temp, server) = start(&CACHE);
    let mut client = server.wire();
    fill(&mut client);
    let data = |wire: &mut Wire| number(wire, "used_memory").saturating_sub(working(wire));
    let (before, comment) = (data(&mut client), "x".repeat(5 * MEGABYTE as usize));
    for index in 0..10 {
        let digest = client.ask(&["SCRIPT", "LOAD", &format!("return {index} --{comment}")]).text();
        assert_eq!(client.ask(&["EVALSHA", &digest, "0"]).integer(), index);
    }
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    let await_data = |wire: &mut Wire, megabytes: u64| {
        eventually("the data has this size", || {
            let bytes = data(wire);
            let is_near = bytes.abs_diff(before + megabytes * MEGABYTE) < MEGABYTE;
            if is_near { Ok(()) } else { Err(format!("{bytes} after {before}")) }
        });
    };
    await_data(&mut client, 0);
    let library =
        format!("#!lua name=l\nredis.register_function('f', function() return 1 end) --{comment}");
    assert_eq!(client.ask(&["FUNCTION", "LOAD", &library]).text(), "l");
    assert_eq!(client.ask(&["FCALL", "f", "0"]).integer(), 1);
    await_data(&mut client, 5);
    client.ask(&["FUNCTION", "DELETE", "l"]);
    await_data(&mut client, 0);
}
