//! The cluster does not show through: cursors, keyspace events, INFO and tools.

use super::{Shards, assert_has, counter, read, run};
use std::collections::BTreeSet;
use std::process::Command;
use tessera_testkit::{Reply, Wire};

/// The slot of the hash tag `a`, which the third shard has at first.
const SLOT: u16 = 15_495;
const MEMBERS: usize = 1000;

fn migrate_by_key(shards: &Shards, keys: &str, from: usize, to: usize) {
    let source = &shards.nodes[from];
    let target = &shards.nodes[to];
    target.run_all(&[&format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", source.id())]);
    source.run_all(&[&format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", target.id())]);
    // Two spaces enclose the empty key.
    let migrate = format!("MIGRATE 127.0.0.1 {}  0 20000 KEYS {keys}", target.port);
    assert_eq!(source.wire().ask(&migrate.split(' ').collect::<Vec<_>>()).text(), "OK");
    for node in [target, source] {
        node.run_all(&[&format!("CLUSTER SETSLOT {SLOT} NODE {}", target.id())]);
    }
}

/// Scans three collections, with a `change` of their node halfway.
fn scan_through(client: &mut Wire, change: impl FnOnce()) {
    let mut step = |scan: &str, cursor: i64, seen: &mut BTreeSet<String>| {
        let reply = client.say(&format!("{scan} {cursor} COUNT {}", MEMBERS / 2));
        seen.extend(reply.array()[1].array().iter().map(Reply::text).filter(|it| it != "1"));
        reply.array()[0].text().parse::<i64>().unwrap()
    };
    let scans = ["SSCAN {a}s", "HSCAN {a}h", "ZSCAN {a}z"].map(|scan| {
        let mut seen = BTreeSet::new();
        (scan, step(scan, 0, &mut seen), seen)
    });
    change();
    for (scan, mut cursor, mut seen) in scans {
        assert!((1..1 << f64::MANTISSA_DIGITS).contains(&cursor), "{cursor}");
        while cursor != 0 {
            cursor = step(scan, cursor, &mut seen);
        }
        assert_eq!(seen.len(), MEMBERS, "{scan}");
    }
}

#[test]
fn scans_of_elements_miss_nothing_when_the_node_changes() {
    let mut shards = Shards::start("");
    let mut client = shards.client(1);
    for (add, element) in [("SADD {a}s", " m#"), ("HSET {a}h", " m# 1"), ("ZADD {a}z", " 1 m#")] {
        let elements: String =
            (0..MEMBERS).map(|at| element.replace('#', &at.to_string())).collect();
        run(&mut client, &format!("{add}{elements}"));
    }
    scan_through(&mut client, || migrate_by_key(&shards, "{a}s {a}h {a}z", 2, 0));
    scan_through(&mut client, || shards.migrate(SLOT, SLOT, 0, 2));
    scan_through(&mut client, || {
        shards.nodes[2].run_all(&["SAVE"]);
        shards.nodes[2].kill();
        shards.nodes[2].restart();
    });
    shards.add();
    shards.replicate(2);
    scan_through(&mut client, || {
        shards.nodes[3].run_all(&["CLUSTER FAILOVER TAKEOVER"]);
        shards.nodes[2].await_info("role", "slave");
    });
}

#[test]
fn a_key_that_migrates_has_events_only_on_the_normal_port() {
    let shards = Shards::start("--notify-keyspace-events KAn");
    let mut client = shards.client(1);
    run(&mut client, "SET a 1 EX 1000");
    let mut listeners = [shards.client(1), shards.nodes[2].wire(), shards.nodes[0].wire()];
    for listener in &mut listeners {
        run(listener, "SUBSCRIBE __keyspace@0__:a");
    }
    let [proxied, source, target] = &mut listeners;

    migrate_by_key(&shards, "a", 2, 0);
    assert_has(&read(source), "a del");
    assert_has(&read(target), "a new");
    assert_has(&read(target), "a restore");
    shards.migrate(SLOT, SLOT, 0, 2);
    run(&mut client, "APPEND a 1");
    assert_has(&read(proxied), "a append");

    // A key that leaves the cluster is deleted.
    let (_dir, outside) = tessera_testkit::start(&[]);
    shards.nodes[2].run_all(&[&format!("MIGRATE 127.0.0.1 {} a 0 20000", outside.port)]);
    assert_has(&read(proxied), "a del");
}

#[test]
fn info_has_the_memory_of_all_shards_and_no_replicas() {
    let mut shards = Shards::start("--maxmemory 100mb");
    shards.add();
    shards.replicate(0);
    let mut client = shards.client(0);
    run(&mut client, "SETRANGE a 20000000 x; SETRANGE c 20000000 x");
    assert!(counter(&mut client, "used_memory") > 40_000_000);
    assert_eq!(client.info("memory", "maxmemory_human"), "300.00M");
    assert_eq!(counter(&mut client, "connected_slaves"), 0);
    assert!(!run(&mut client, "INFO").contains("slave0"));
    assert!(run(&mut client, "ROLE").ends_with(" []]"));
    assert_has(&shards.nodes[0].say("INFO").text(), "slave0");
}

#[test]
fn the_cluster_tool_accepts_a_proxy_address() {
    let mut shards = Shards::start("");
    shards.spawn(&[]);
    let mut client = shards.client(0);
    let tool = |line: String| {
        let mut command = Command::new(crate::common::TESSERA);
        command.current_dir(shards.root()).arg("cluster").args(line.split(' '));
        let output = command.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let [proxy, new] = [1, 3].map(|at| format!("127.0.0.1:{}", shards.proxy_ports[at]));
    for name in ["status", "check", "info"] {
        let text = tool(format!("{name} {proxy}"));
        shards.nodes[..3].iter().for_each(|node| assert_has(&text, &format!(":{}", node.port)));
    }
    run(&mut client, "MSET a 1 b 2 c 3");
    tool(format!("backup {proxy} ."));
    run(&mut client, "FLUSHALL");
    tool(format!("restore {proxy} ."));
    assert_eq!(run(&mut client, "MGET a b c"), "[1 2 3]");
    tool(format!("add-node {new} {proxy}"));
    tessera_testkit::await_well(&shards.all());
}
