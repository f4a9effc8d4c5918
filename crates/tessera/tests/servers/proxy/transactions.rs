//! One server, whose commands are atomic across shards.

use super::{KEYS, Shards, assert_has, counter, read, run, send, show};
use crate::common::free_ports;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_testkit::{Wire, start};

#[test]
fn a_node_looks_like_one_server_with_all_keys() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    assert_has(&run(&mut client, "HELLO 3"), "mode standalone role master");
    assert_eq!(client.info("server", "redis_mode"), "standalone");
    assert_eq!(client.info("cluster", "cluster_enabled"), "0");
    assert_has(&run(&mut client, "CLUSTER SLOTS"), "cluster support disabled");
    assert_eq!(run(&mut client, "MSET a 1 b 2 c 3; RENAME a b; MGET a b c"), "[nil 1 3]");
    assert_eq!(run(&mut client, "COPY b a DB 15; SELECT 15; MGET a b"), "[1 nil]");
    assert_eq!(run(&mut client, "CONFIG GET cluster-enabled"), "[cluster-enabled no]");
    assert_has(&run(&mut client, "SELECT 16"), "out of range");
    assert_eq!(shards.nodes[0].say("GET b").text(), "1");
    assert!(shards.nodes[0].say("GET c").is_error("MOVED"));
    assert!(shards.nodes[0].say("MGET b {b}b c").is_error("CROSSSLOT"));
    assert_eq!(counter(&mut client, "proxy_transactions"), 5);
    assert_eq!(counter(&mut client, "proxy_forwarded_commands"), 0);
    run(&mut client, "GET a; GET b");
    assert_eq!(counter(&mut client, "proxy_forwarded_commands"), 2);
    assert!(counter(&mut client, "proxy_copied_bytes") > 0);
}

#[test]
fn a_server_without_a_cluster_serves_its_proxy_port_itself() {
    let (_temp, server) = start(&[]);
    let port = free_ports(1);
    server.run_all(&[&format!("CONFIG SET proxy-port {port}")]);
    assert_eq!(run(&mut Wire::connect(port).unwrap(), "MSET a 1 b 2; MGET a b"), "[1 2]");
    server.run_all(&["CONFIG SET proxy-port 0"]);
    assert!(Wire::connect(port).is_err());
}

#[test]
fn nobody_sees_half_of_a_transaction_on_either_port() {
    const ROUNDS: usize = 100;
    let shards = Shards::start("");
    let (is_done, script) = (AtomicBool::new(false), "redis.call('INCR','c')");
    let writes = [
        "MULTI; INCR a; INCR b; INCR c; EXEC".to_owned(),
        "MULTI; INCR c; INCR b; INCR a; EXEC".to_owned(),
        format!("EVAL {script}redis.call('INCR','a')redis.call('INCR','b')return{{1}} 0"),
    ];
    run(&mut shards.client(0), "MSET a 0 b 0 c 0");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = shards.client(1);
            while !is_done.load(Relaxed) {
                let values = client.say("MGET a b c");
                assert!(values.array().windows(2).all(|it| it[0] == it[1]), "{values:?}");
            }
        });
        scope.spawn(|| {
            let (mut owners, mut last) = ([0, 1, 2].map(|at| shards.nodes[at].wire()), 0);
            for at in (0..3).cycle().take_while(|_| !is_done.load(Relaxed)) {
                let value: u64 =
                    run(&mut owners[at], &format!("GET {}", KEYS[at])).parse().unwrap();
                assert!(value >= std::mem::replace(&mut last, value));
            }
        });
        let writers = writes.iter().enumerate().map(|(at, lines)| {
            let mut client = shards.client(at);
            scope.spawn(move || (0..ROUNDS).for_each(|_| assert_has(&run(&mut client, lines), "[")))
        });
        let ends: Vec<_> = writers.collect::<Vec<_>>().into_iter().map(|it| it.join()).collect();
        is_done.store(true, Relaxed);
        assert!(ends.iter().all(Result::is_ok));
    });
    assert_eq!(run(&mut shards.client(2), "MGET a b c"), "[300 300 300]");
    let conflicts = (0..3).map(|at| counter(&mut shards.client(at), "proxy_conflicts"));
    assert!(conflicts.sum::<u64>() > 0);
}

#[test]
fn exec_fails_only_if_a_watched_key_has_changed() {
    let shards = Shards::start("");
    let (mut client, exec) = (shards.client(0), "MULTI; INCR a; PING; INCR b; EXEC");
    run(&mut client, "WATCH b c");
    shards.nodes[1].say("SET {c}other 1");
    assert_eq!(run(&mut client, exec), "[1 PONG 1]");
    run(&mut client, "WATCH b c");
    shards.nodes[1].say("SET c 1");
    assert_eq!(run(&mut client, exec), "nil");
    assert_eq!(run(&mut client, exec), "[2 PONG 2]");
    let failed = run(&mut client, "MULTI; LPUSH a x; INCR b; EXEC");
    assert!(failed.starts_with("[WRONGTYPE") && failed.ends_with(" 3]"), "{failed}");
    assert_has(&run(&mut client, "MULTI; INCR a; INCR; EXEC"), "EXECABORT");
    assert_eq!(run(&mut client, "MGET a b"), "[2 3]");
}

#[test]
fn a_pipeline_keeps_its_order_unless_that_is_relaxed() {
    let shards = Shards::start("");
    let (mut client, pause) = (shards.client(0), "CLIENT PAUSE 600000 WRITE");
    shards.nodes[2].run_all(&[pause]);
    send(&mut client, "SET a job; RPUSH c job");
    for _ in 0..50 {
        assert_eq!(run(&mut shards.client(0), "GET a; LLEN c"), "0");
    }
    shards.nodes[2].run_all(&["CLIENT UNPAUSE"]);
    assert_eq!([read(&mut client), read(&mut client)], ["OK", "1"]);

    shards.nodes[0].run_all(&["CONFIG SET proxy-order relaxed"]);
    shards.nodes[2].run_all(&[pause]);
    send(&mut client, "SET a other; RPUSH c job; GET a");
    super::await_reply(&mut shards.nodes[1].wire(), "LLEN c", "2");
    assert_eq!(show(&shards.nodes[2].say("GET a")), "job");
    shards.nodes[2].run_all(&["CLIENT UNPAUSE"]);
    assert_eq!([(); 3].map(|()| read(&mut client)), ["OK", "2", "other"]);
}

#[test]
fn scripts_may_publish_and_make_up_their_keys() {
    let shards = Shards::start("");
    for (mut client, key) in (0..3).flat_map(|at| KEYS.map(|key| (shards.client(at), key))) {
        let lines = format!("MULTI; EVAL redis.call('INCR',ARGV[1]) 0 {key}; PUBLISH ch m; EXEC");
        assert_eq!(run(&mut client, &lines), "[nil 0]");
    }
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "MGET a b c; SELECT 1"), "OK");
    assert_has(&run(&mut client, "EVAL redis.call('ZDIFFSTORE','a',2,'b') 0"), "syntax error");
    for call in ["'SPUBLISH','ch',1", "'DEL',math.random(1e9)", "'DEL',redis.call('TIME')[2]"] {
        assert_eq!(run(&mut client, &format!("EVAL return(redis.call({call})) 2 a b")), "0");
    }
}

#[test]
fn a_slow_script_holds_up_no_other_client() {
    let shards = Shards::start("--io-threads 1 --busy-reply-threshold 600000");
    let [mut slow, mut other] = [0; 2].map(|at| shards.client(at));
    run(&mut slow, "WATCH {a}watched");
    assert_eq!(run(&mut other, "SET d 1"), "OK");
    slow.send(&tessera_testkit::command(&["EVAL", "while true do end", "1", "a"])).unwrap();
    crate::common::eventually("the script runs beside other commands", || {
        assert_eq!(run(&mut other, "GET d"), "1");
        let reply = run(&mut other, "SCRIPT KILL");
        if reply == "OK" { Ok(()) } else { Err(reply) }
    });
    assert_has(&read(&mut slow), "killed");
}

#[test]
fn a_transaction_across_shards_cannot_allocate_beyond_maxmemory() {
    let shards = Shards::start("--maxmemory 60mb");
    let mut client = shards.client(0);
    // Each item takes over 6 kB of such a filter, which has 37 MiB when it is full.
    let options = |items: u32| {
        let items: String = (0..items).map(|item| format!(" {item}")).collect();
        format!("CAPACITY 650000 ERROR 1e-100 ITEMS{items}")
    };
    run(&mut client, "SETRANGE {a}filler 30000000 x");
    let fitting = format!("MULTI; INCR b; BF.INSERT a {}; EXEC", options(700));
    assert_has(&run(&mut client, &fitting), "[1 [1 1 ");
    let large = options(6000);
    assert_has(
        &run(&mut client, &format!("MULTI; INCR b; BF.INSERT {{a}}2 {large}; EXEC")),
        "[2 OOM",
    );
    let script = "redis.call('BF.INSERT',KEYS[2],unpack(ARGV))";
    assert_has(&run(&mut client, &format!("EVAL {script} 2 b {{a}}2 {large}")), "OOM");
    assert_eq!(run(&mut client, "EXISTS {a}2"), "0");
}
