//! Label queries and compaction rules of time series, on one server and in a cluster.

use super::search::move_key_by_key;
use super::{Shards, assert_has, await_reply, run, send};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_slot::Slot;
use tessera_testkit::{Reply, Wire, start};

const SUM: &str = "TS.MRANGE - + FILTER all=yes GROUPBY all REDUCE sum";

/// Makes series whose samples at the times 1 and 2 are their number and 1.
fn fill(wire: &mut Wire, count: usize) {
    for n in 0..count {
        let key = format!("s:{{{}}}{n}", n % 30);
        let line = format!("TS.ADD {key} 1 {n} LABELS all yes group g{}; TS.ADD {key} 2 1", n % 3);
        assert_eq!(run(wire, &line), "2");
    }
}

fn sum(count: usize) -> String {
    format!("[[all=yes [] [[1 {}] [2 {count}]]]]", count * (count - 1) / 2)
}

#[test]
fn every_node_answers_label_queries_as_one_server_would() {
    let (mut shards, (_temp, single)) = (Shards::start(""), start(&[]));
    shards.add();
    shards.replicate(1);
    for mut wire in [shards.client(0), single.wire()] {
        fill(&mut wire, 100);
        run(&mut wire, "TS.CREATE s:{1}sum LABELS kind sum; TS.CREATE gone LABELS all yes");
        run(&mut wire, "TS.CREATERULE s:{1}1 s:{1}sum AGGREGATION sum 10; TS.ADD s:{1}1 3 0");
        run(&mut wire, "DEL gone; SELECT 1; TS.ADD other 1 1 LABELS all yes");
    }
    assert_eq!(run(&mut single.wire(), &SUM.replace('+', "2")), sum(100));
    for query in [
        SUM,
        "TS.MREVRANGE - + WITHLABELS COUNT 1 FILTER group=(g0,g2) all=yes",
        "TS.MRANGE 0 9 AGGREGATION avg 10 FILTER all=yes group!=g1 GROUPBY group REDUCE max",
        "TS.MGET SELECTED_LABELS group FILTER group=g1",
        "TS.MGET LATEST FILTER kind=sum",
        "TS.QUERYINDEX all=yes",
        "TS.QUERYINDEX all=no",
        "TS.QUERYLABELS LABELS",
        "TS.QUERYLABELS VALUES group FILTER all=yes",
        "TS.MRANGE 3 + FILTER all=yes EXCLUDEEMPTY",
        "TS.QUERYINDEX all!=no",
        "SELECT 1; TS.QUERYINDEX all=yes",
        "MULTI; TS.ALTER s:{0}0 LABELS all yes new yes; TS.QUERYINDEX new=yes; EXEC",
    ] {
        let expected = run(&mut single.wire(), query);
        for (at, node) in shards.nodes.iter().enumerate() {
            assert_eq!(run(&mut shards.client(at), query), expected, "{query}");
            if !query.starts_with("MULTI") {
                assert_eq!(run(&mut node.wire(), query), expected, "{query}");
            }
        }
    }
    let join = "TS.NRANGE 3 s:{0}0 s:{1}1 s:{2}2 1 1";
    assert_eq!(run(&mut shards.client(0), join), "[[1 [0 1 2]]]");
    assert_has(&run(&mut shards.nodes[0].wire(), join), "CROSSSLOT");
    let script = "EVAL return(redis.call('TS.QUERYINDEX','new=yes')) 0";
    assert_eq!(run(&mut single.wire(), script), "[s:{0}0]");
    assert_has(&run(&mut shards.client(0), script), "all shards");
    assert_has(&run(&mut shards.nodes[0].wire(), script), "all shards");
}

#[test]
fn a_user_gets_no_samples_of_keys_that_it_may_not_read() {
    let (shards, (_temp, single)) = (Shards::start(""), start(&[]));
    for mut wire in [shards.client(0), single.wire()] {
        fill(&mut wire, 6);
        run(&mut wire, "ACL SETUSER u on nopass ~s:{[03]}* +@timeseries; AUTH u x");
        assert_eq!(run(&mut wire, "TS.QUERYINDEX all=yes"), "[s:{0}0 s:{3}3]");
        assert_eq!(
            run(&mut wire, "TS.MGET FILTER group=g0"),
            "[[s:{0}0 [] [2 1]] [s:{3}3 [] [2 1]]]"
        );
        assert_eq!(
            run(&mut wire, "TS.MGET FILTER all=yes"),
            run(&mut wire, "TS.MGET FILTER group=g0")
        );
    }
}

#[test]
fn each_series_counts_once_while_slots_move() {
    const COUNT: usize = 600;
    let mut shards = Shards::start("--cluster-allow-replica-migration no");
    fill(&mut shards.client(0), COUNT);
    shards.add();
    let is_over = AtomicBool::new(false);
    let query = |mut wire: Wire| {
        while !is_over.load(Relaxed) {
            assert_eq!(run(&mut wire, SUM), sum(COUNT));
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| query(shards.client(1)));
        scope.spawn(|| query(shards.nodes[2].wire()));
        let moves = scope.spawn(|| {
            shards.migrate(0, 5000, 0, 3);
            shards.migrate(0, 5000, 3, 0);
            let slots = (0..30).map(|tag| Slot::of_key(tag.to_string().as_bytes()).number());
            for slot in slots.filter(|&slot| slot > 11_000).take(5) {
                move_key_by_key(slot, &shards.nodes[2], &shards.nodes[3]);
            }
        });
        let moved = moves.join();
        is_over.store(true, Relaxed);
        moved.unwrap();
    });
}

/// Adds a sample of 1 to each half of a bucket of 10 ms, and expects its sum once the next begins.
#[track_caller]
fn assert_compacts(wire: &mut Wire, (source, destination): (&str, &str), bucket: u64) {
    let (start, middle, next) = (bucket * 100, bucket * 100 + 5, bucket * 100 + 10);
    let lines = format!("TS.MADD {source} {start} 1 {source} {middle} 1; TS.ADD {source} {next} 1");
    assert_eq!(run(wire, &lines), next.to_string());
    assert_eq!(run(wire, &format!("TS.GET {destination}")), format!("[{start} 2]"));
}

#[test]
fn rules_survive_moves_renames_and_restores() {
    let shards = Shards::start("");
    let mut client = shards.client(2);
    run(&mut client, "TS.CREATE {b}raw; TS.CREATE {b}sums; TS.CREATE {c}sums");
    assert_has(&run(&mut client, "TS.CREATERULE {b}raw {c}sums AGGREGATION sum 10"), "hash tag");
    assert_eq!(run(&mut client, "TS.CREATERULE {b}raw {b}sums AGGREGATION sum 10"), "OK");
    assert_compacts(&mut client, ("{b}raw", "{b}sums"), 1);

    let slot = Slot::of_key(b"b").number();
    shards.migrate(slot, slot, 0, 1);
    assert_compacts(&mut client, ("{b}raw", "{b}sums"), 2);
    move_key_by_key(slot, &shards.nodes[1], &shards.nodes[0]);
    assert_compacts(&mut client, ("{b}raw", "{b}sums"), 3);

    assert_has(&run(&mut client, "RENAME {b}raw {c}raw"), "hash tag");
    assert_eq!(run(&mut client, "RENAME {b}raw {b}from; RENAME {b}sums {b}to"), "OK");
    assert_compacts(&mut client, ("{b}from", "{b}to"), 4);

    // A transaction across shards writes the destination too.
    assert_eq!(run(&mut client, "TS.MADD {b}from 420 1 {c}sums 1 1"), "[420 1]");
    assert_eq!(run(&mut client, "TS.GET {b}to"), "[410 1]");

    let (other, backup) = (Shards::start(""), shards.root().join("backup"));
    shards.tool("backup", backup.to_str().unwrap());
    let output = other.tool("restore", backup.to_str().unwrap());
    assert_eq!(run(&mut other.client(0), "DBSIZE"), "3", "{output}");
    assert_compacts(&mut other.client(0), ("{b}from", "{b}to"), 5);
}

#[test]
fn no_bucket_is_lost_while_a_slot_moves_key_by_key() {
    let shards = Shards::start("--proxy-timeout 300");
    let (source, target, slot) = (&shards.nodes[0], &shards.nodes[1], Slot::of_key(b"b"));
    let mut wire = source.wire();
    for pair in ["{b}", "{b}other-"] {
        run(&mut wire, &format!("TS.ADD {pair}raw 1 1; TS.CREATE {pair}sums"));
        run(&mut wire, &format!("TS.CREATERULE {pair}raw {pair}sums AGGREGATION sum 10"));
        run(&mut wire, &format!("TS.ADD {pair}raw 2 1"));
    }
    target.run_all(&[&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id())]);
    source.run_all(&[&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id())]);
    let migrate = |key: &str| format!("MIGRATE 127.0.0.1 {} {key} 0 60000", target.port);

    // Linked keys move together.
    run(&mut wire, "ACL SETUSER other on nopass ~{b}other-* +@all; AUTH other x");
    assert_eq!(run(&mut wire, &migrate("{b}other-sums")), "OK");
    assert_eq!(run(&mut target.wire(), "DBSIZE"), "2");

    // A key stays if the user may not move it. Writes then wait for it.
    run(&mut wire, "ACL SETUSER u on nopass ~{b}raw %R~{b}sums +migrate (~* +del); AUTH u x");
    assert_eq!(run(&mut wire, &migrate("{b}raw")), "OK");
    assert_eq!(run(&mut source.wire(), "KEYS *"), "[{b}sums]");
    for lines in [
        "TS.ADD {b}raw 11 1",
        "EVAL return(redis.call('TS.ADD','{b}raw',11,1)) 0",
        "EVAL redis.call('SET','a',1)return(redis.call('TS.ADD',KEYS[1],11,1)) 1 {b}raw",
        "MULTI; TS.ADD {b}raw 11 1; SET a 1; EXEC",
        "RENAME {b}sums {b}new",
    ] {
        let mut client = shards.client(2);
        send(&mut client, lines);
        let last = lines.split(';').map(|_| client.read_reply().unwrap()).last();
        assert!(matches!(last, Some(Reply::Error(_))), "{lines}: {last:?}");
    }
    move_key_by_key(slot.number(), source, target);
    let lines =
        "TS.ADD {b}raw 11 1; TS.ADD {b}other-raw 11 1; TS.GET {b}sums; TS.GET {b}other-sums";
    await_reply(&mut target.wire(), lines, "[0 1]");
    assert_eq!(run(&mut target.wire(), "TS.GET {b}sums"), "[0 1]");
}

#[test]
fn rules_cross_slots_on_a_standalone_server() {
    const DEBUG: [&str; 4] = ["--enable-debug-command", "yes", "--io-threads", "2"];
    let ((_first, primary), (_second, replica)) = (start(&DEBUG), start(&DEBUG));
    replica.follow(&primary);
    // The rules of the two writers cross the same slots in opposite directions.
    let pairs = [("{a}raw", "{b}sums"), ("{b}raw", "{a}sums")];
    let write = |(source, destination): (&str, &str)| {
        let mut wire = primary.wire();
        run(&mut wire, &format!("TS.CREATE {source}; TS.CREATE {destination}"));
        run(&mut wire, &format!("TS.CREATERULE {source} {destination} AGGREGATION sum 10"));
        for time in (0..9000).step_by(30) {
            let add = |offset: u64| format!("TS.ADD {source} {} 1", time + offset);
            let script = format!("return(redis.call('TS.ADD',KEYS[1],{},1))", time + 20);
            let lines = format!("{}; MULTI; {}; EXEC; EVAL {script} 1 {source}", add(0), add(10));
            assert_eq!(run(&mut wire, &lines), (time + 20).to_string());
        }
        assert_has(&run(&mut wire, &format!("TS.INFO {destination}")), "totalSamples 899 ");
    };
    std::thread::scope(|scope| {
        for pair in pairs {
            scope.spawn(move || write(pair));
        }
    });
    let mut wire = primary.wire();
    run(&mut wire, "RENAME {a}raw from; RENAME {b}sums to; DEBUG RELOAD");
    assert_compacts(&mut wire, ("from", "to"), 100);
    await_reply(&mut replica.wire(), "DEBUG DIGEST", &run(&mut wire, "DEBUG DIGEST"));
}

#[test]
fn a_compaction_ends_a_watch_of_its_destination() {
    let (shards, (_temp, single)) = (Shards::start(""), start(&[]));
    for port in [single.port, shards.nodes[0].port, shards.proxy_ports[1]] {
        let [mut writer, mut watcher] = [port; 2].map(|port| Wire::connect(port).unwrap());
        run(&mut writer, "DEL {b}raw {b}sums; TS.CREATE {b}raw; TS.CREATE {b}sums");
        run(&mut writer, "TS.CREATERULE {b}raw {b}sums AGGREGATION sum 10; TS.ADD {b}raw 1 1");
        for (write, expected) in [
            ("TS.ADD {b}raw 2 1", "[PONG]"),
            ("TS.ADD {b}raw 11 1", "nil"),
            ("TS.DEL {b}raw 2 2", "nil"),
        ] {
            run(&mut watcher, "WATCH {b}sums");
            run(&mut writer, write);
            assert_eq!(run(&mut watcher, "MULTI; PING; EXEC"), expected, "{write}");
        }
    }
    single.run_all(&["CONFIG SET ts-compaction-policy max:10m:0"]);
    let mut watcher = single.wire();
    run(&mut watcher, "WATCH new_MAX_10");
    single.run_all(&["TS.ADD new 1 1"]);
    assert_eq!(run(&mut watcher, "MULTI; PING; EXEC"), "nil");
}
