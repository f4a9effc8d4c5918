//! Scripts see one server: its subscribers and its functions.

use super::{Shards, assert_has, await_reply, counter, read, run, show};
use crate::common::eventually;

#[test]
fn publish_in_a_script_counts_the_subscribers_of_all_nodes() {
    let shards = Shards::start("");
    let mut listeners = [0, 1].map(|node| shards.client(node));
    run(&mut listeners[0], "PSUBSCRIBE event*");
    run(&mut listeners[1], "SUBSCRIBE event1");
    let events = "local sum = 0 redis.call('INCR', KEYS[1]) for i = 1, 20 do \
        local count = redis.call('PUBLISH', 'event' .. i, 'x') \
        if count == 0 then break end sum = sum + count end \
        return {sum, redis.call('PUBLISH', 'nobody', 'x')}";
    let on_copies = format!("redis.call('SORT_RO', 'none', 'BY', 'w*') {events}");
    let mut client = shards.client(0);
    let forms: [&[&str]; 3] = [
        &["EVAL", events, "1", "a"],
        &["EVAL", events, "2", "a", "b"],
        &["EVAL", &on_copies, "1", "a"],
    ];
    for (runs, words) in (1..).zip(forms) {
        assert_eq!(show(&client.ask(words)), "[21 0]");
        (1..=20).for_each(|it| assert_has(&read(&mut listeners[0]), &format!("event{it} x")));
        assert_eq!(run(&mut client, "GET a"), runs.to_string());
        assert_eq!(counter(&mut client, "proxy_scripts") > 0, runs > 1, "one shard is enough");
    }
    let lines = "MULTI; EVAL return(redis.call('PUBLISH','event1','x')) 1 a; \
        EVAL return(redis.call('PUBSUB','NUMSUB','event1')) 1 a; EXEC";
    assert_eq!(run(&mut client, lines), "[2 [event1 1]]");
    let changing = "EVAL return(redis.call('PUBLISH','event'..math.random(1e9),'x')) 1 a";
    assert_eq!(run(&mut client, changing), "1");
}

#[test]
fn spares_and_arbiters_are_no_shards() {
    let mut shards = Shards::start("--maxmemory 100mb");
    shards.add();
    shards.extend_args(&["--cluster-arbiter", "yes"]);
    shards.add();
    let library = |version| {
        format!("#!lua name=lib\nredis.register_function('f', function() return {version} end)")
    };
    assert_eq!(shards.client(0).ask(&["FUNCTION", "LOAD", &library(2)]).text(), "lib");
    for node in [3, 4] {
        // As if it had been down during that load.
        shards.nodes[node].wire().ask(&["FUNCTION", "LOAD", "REPLACE", &library(1)]);
        let mut client = shards.client(node);
        for lines in ["FCALL f 0", "FCALL f 2 a b"] {
            assert_eq!(run(&mut client, lines), "2", "{lines} at node {node}");
        }
        assert_has(&run(&mut client, "MULTI; FCALL f 0; DBSIZE; EXEC"), "[2 0]");
        assert_has(&run(&mut client, "FUNCTION LIST WITHCODE"), "return 2");
        await_reply(&mut client, "INFO memory", &format!("maxmemory:{}\r", 300 << 20));
    }
}

#[test]
fn the_doctor_names_a_script_that_spends_its_time_on_round_trips() {
    let shards = Shards::start("");
    let mut client = shards.client(1);
    let script = "for i = 1, 20 do redis.call('INCR', ARGV[1] .. i) end";
    let digest = client.ask(&["SCRIPT", "LOAD", script]).text();
    let mut run_jobs = |prefix: &str| {
        (0..20).for_each(|_| drop(run(&mut client, &format!("EVALSHA {digest} 0 {prefix}"))));
    };
    run_jobs("{bull}:mail:");
    assert!(!shards.tool("doctor", "").contains(&digest));
    run_jobs("bull:mail:");
    eventually("the doctor names it", || {
        let findings = shards.tool("doctor", "").split_whitespace().collect::<Vec<_>>().join(" ");
        let is_named = findings.contains(&digest) && findings.contains("begin with 'bull:mail:'");
        if is_named { Ok(()) } else { Err(findings) }
    });
}
