//! The gauges of INFO and CLUSTER INFO follow their subjects.

use crate::common::eventually;
use tessera_testkit::{Cluster, Wire, field_of, start};

fn number(wire: &mut Wire, section: &str, field: &str) -> i64 {
    wire.info(section, field).parse().expect("a number")
}

#[test]
fn a_flush_frees_the_interpreters_of_idle_threads() {
    const LARGE: i64 = 8_000_000;
    let (_temp, server) = start(&["--io-threads", "2"]);
    let (mut wire, mut idle) = (server.wire(), server.wire());
    let library = format!(
        "#!lua name=l\nlocal kept\n\
         redis.register_function('f', function() kept = string.rep('x', {LARGE}) end)"
    );
    assert_eq!(wire.ask(&["FUNCTION", "LOAD", &library]).text(), "l");
    assert_eq!(number(&mut wire, "memory", "used_memory_functions"), library.len() as i64);
    for flush in ["SCRIPT FLUSH", "FUNCTION FLUSH"] {
        idle.say("FCALL f 0");
        let [eval, functions, total] = ["eval", "functions", "total"]
            .map(|kind| number(&mut wire, "memory", &format!("used_memory_vm_{kind}")));
        assert!(eval < LARGE && functions > LARGE && total == eval + functions, "{eval}, {total}");
        let before = number(&mut wire, "memory", "used_memory");
        wire.say(flush);
        eventually(flush, || {
            let freed = before - number(&mut wire, "memory", "used_memory");
            let left = number(&mut wire, "memory", "used_memory_vm_functions");
            if freed > LARGE / 2 && left == 0 { Ok(()) } else { Err(format!("{freed}, {left}")) }
        });
    }
}

#[test]
fn the_overhead_is_that_of_memory_stats() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    let empty = number(&mut wire, "memory", "used_memory_overhead");
    wire.say("DEBUG POPULATE 20000");
    eventually("the keys count", || {
        let stats = wire.say("MEMORY STATS");
        let total = stats.array().chunks(2).find(|pair| pair[0].text() == "overhead.total");
        let total = total.expect("it is a field")[1].integer();
        let shown = number(&mut wire, "memory", "used_memory_overhead");
        let is_right = shown > empty + 200_000 && shown.abs_diff(total) < 50_000;
        if is_right { Ok(()) } else { Err(format!("{shown}, not {total}")) }
    });
    assert_ne!(wire.info("memory", "used_memory_dataset_perc"), "100.00%");
    let in_script = wire.ask(&["EVAL", "return redis.call('INFO', 'memory')", "1", "k"]);
    assert!(in_script.text().contains("used_memory_overhead"));
}

#[test]
fn the_two_accounts_add_up_and_a_queued_transaction_is_no_data() {
    const LARGE: i64 = 4_000_000;
    let (_temp, server) = start(&["--maxmemory", "100mb"]);
    let (mut wire, mut queuing) = (server.wire(), server.wire());
    let mut accounts = || {
        let info = wire.say("INFO memory").text();
        let field = |name| field_of(&info, name).parse::<i64>().expect("a number");
        let (data, working) = (field("mem_counted_for_evict"), field("mem_not_counted_for_evict"));
        assert_eq!(data + working, field("used_memory"));
        assert_eq!(field("used_memory_dataset") + field("used_memory_overhead"), data + working);
        assert!(field("used_memory_dataset") <= data && field("mem_working_waiters") == 0);
        (data, working, field("mem_working_budget"))
    };
    let (data, working, budget) = accounts();
    queuing.say("MULTI");
    queuing.ask(&["SET", "k", &"x".repeat(LARGE as usize)]);
    let queued = accounts();
    assert!(queued.0 == data && queued.1 > working + LARGE / 2, "{queued:?}");
    queuing.say("EXEC");
    let stored = accounts();
    assert!(stored.0 >= data + LARGE && stored.2 <= budget - LARGE, "{stored:?}");
}

#[test]
fn each_database_has_its_average_time_to_live() {
    let (_temp, server) = start(&[]);
    let mut wire = server.wire();
    for line in ["SET a v EX 1000", "SET b v EX 3000", "SET c v", "SELECT 1", "SET a v EX 500"] {
        wire.say(line);
    }
    for (db, expected) in [("db0", 1_900_000..=2_001_000), ("db1", 400_000..=501_000)] {
        eventually(db, || {
            let line = wire.info("keyspace", db);
            let ttl = line.split(',').find_map(|part| part.strip_prefix("avg_ttl=")?.parse().ok());
            if expected.contains(&ttl.unwrap_or(0)) { Ok(()) } else { Err(line) }
        });
    }
    wire.say("PERSIST a");
    assert!(wire.info("keyspace", "db1").contains("avg_ttl=0,"));
}

#[test]
fn large_buffers_are_remembered_for_some_seconds() {
    const LARGE: i64 = 2 << 20;
    let (_temp, server) = start(&[]);
    let mut wire = server.wire();
    wire.ask(&["ECHO", &"x".repeat(LARGE as usize)]);
    let fields = ["client_recent_max_input_buffer", "client_recent_max_output_buffer"];
    let mut are_large = || fields.map(|field| number(&mut wire, "clients", field) >= LARGE);
    assert_eq!(are_large(), [true, true]);
    eventually("they are forgotten", || match are_large() {
        [false, false] => Ok(()),
        large => Err(format!("{large:?}")),
    });
}

#[test]
fn cluster_info_counts_suspected_and_failed_nodes() {
    let options = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000"];
    let (_temp, [first, mut second, mut empty]) =
        Cluster::shards(2).spares(1).args(&options).start().into_parts();
    let await_counts = |expected: [&str; 4]| {
        eventually("the nodes are counted", || {
            let info = first.say("CLUSTER INFO").text();
            let names = ["nodes_pfail", "nodes_fail", "voting_nodes_pfail", "voting_nodes_fail"];
            let counts = names.map(|name| field_of(&info, &format!("cluster_{name}")));
            if counts == expected { Ok(()) } else { Err(info) }
        });
    };
    empty.kill();
    await_counts(["0", "1", "0", "0"]);
    // One voter of two is no majority, so the suspicion is never confirmed.
    second.kill();
    await_counts(["1", "1", "1", "0"]);
}
