//! The modes of `tessera cli` whose output depends on time or chance, or is not redis-cli's.

use std::path::Path;

use crate::common::TESSERA;
use crate::running::Running;
use tessera_testkit::{Server, start};

/// Runs a line of the shell, whose output must have all of these parts. Gives that output.
#[track_caller]
fn expect(server: &Server, line: &str, parts: &[&str]) -> String {
    let cli = format!("{TESSERA} cli");
    let text = crate::run(server, Path::new(&cli), &format!("{line} 2>&1"), &server.dir, false);
    parts.iter().for_each(|part| assert!(text.contains(part), "{line}: {part} in {text}"));
    text
}

fn begin(server: &Server, options: &str) -> Running {
    Running::start(&format!("cli -p {} {options}", server.port))
}

#[test]
fn the_hottest_key_comes_first() {
    let (_temp, server) = start(&["--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0"]);
    server.say("MSET cold 1 hot 2 mild 3");
    expect(&server, "$CLI -r 50 get hot", &["exit Some(0)"]);
    let text = expect(&server, "$CLI --hotkeys", &["Sampled 3 keys", "exit Some(0)"]);
    assert!(text.split("keyname: ").nth(1).expect(&text).starts_with("\\\"hot"), "{text}");
    server.say("CONFIG SET maxmemory-policy noeviction");
    expect(&server, "$CLI --hotkeys", &["LFU", "exit Some(1)"]);
}

#[test]
fn a_walk_begins_at_its_cursor_and_takes_steps_of_its_count() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    server.say("DEBUG POPULATE 300");
    server.say("SETRANGE large 99999 x");
    expect(
        &server,
        "$CLI --keystats --count 5000",
        &["100000 bytes  \\\"large", "\\n301 keys take"],
    );
    let scans = server.wire().info("commandstats", "cmdstat_scan");
    assert!(scans.starts_with("calls=1,"), "{scans}");
    let step = server.say("SCAN 0 COUNT 100");
    let (cursor, rest) = (step.array()[0].text(), 301 - step.array()[1].array().len());
    expect(
        &server,
        &format!("$CLI --keystats --cursor {cursor}"),
        &[&format!("\\n{rest} keys take")],
    );
}

#[test]
fn statistics_follow_the_keys() {
    let (_temp, server) = start(&[]);
    let statistics = begin(&server, "--stat -i 0.05");
    statistics.await_line(|line| line.starts_with("0  "));
    server.say("MSET a 1 b 2");
    statistics.await_line(|line| line.starts_with("2  "));
}

#[test]
fn a_pause_shows_in_the_latencies() {
    let (_temp, server) = start(&[]);
    let history = begin(&server, "--latency-history -i 0.05");
    let spectrum = begin(&server, "--latency-dist -i 0.05");
    let longest = |line: &str| line.split(' ').nth(1).and_then(|word| word.parse::<u32>().ok());
    history.await_line(|line| longest(line).is_some());
    spectrum.await_line(|line| line.starts_with("From none to all"));
    server.say("CLIENT PAUSE 1000");
    history.await_line(|line| longest(line) > Some(100));
    // The classes from G on are above 100 ms. Their background is black while they are empty.
    let has = |line: &str, class| {
        line.contains(&format!("m{class}")) && !line.contains(&format!(";0m{class}"))
    };
    spectrum.await_line(|line| ('G'..='Q').any(|class| has(line, class)));
}

#[test]
fn the_load_of_a_cache_finds_the_keys_that_it_has_written() {
    let (_temp, server) = start(&[]);
    begin(&server, "--lru-test 2").await_line(|line| line.ends_with("| Misses: 0 (0.00%)"));
    assert_eq!(server.say("GET lru:1").text(), "value");
}

#[test]
fn a_replica_shows_the_writes() {
    let (_temp, server) = start(&[]);
    let replica = begin(&server, "--replica");
    replica.await_line(|line| line.starts_with("SYNC done"));
    server.say("SET k v");
    replica.await_line(|line| line == r#""SET","k","v""#);
}

#[test]
fn modes_that_end_by_themselves() {
    let (_temp, server) = start(&[]);
    for (line, parts) in [
        ("$CLI --intrinsic-latency 1", [" total runs (avg latency: ", "exit Some(0)"]),
        (
            "echo BLPOP none 0 | $CLI --pipe --pipe-timeout 1",
            ["No replies for 1 seconds", "exit Some(1)"],
        ),
        ("$CLI --ldb --eval script.lua", ["debugger is not available", "exit Some(1)"]),
    ] {
        expect(&server, line, &parts);
    }
}
