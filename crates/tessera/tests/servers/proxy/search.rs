//! Search in a cluster, on both kinds of ports. The simulator adds the faults.

use super::{Shards, assert_has, await_reply, run, show};
use crate::common::{eventually, valkey_server};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_slot::Slot;
use tessera_testkit::{Cluster, Reply, Server, Wire, await_well, start};

const CREATE: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC SORTABLE t TAG body TEXT";
const SUMS: &str = "FT.AGGREGATE docs * GROUPBY 0 REDUCE COUNT 0 AS c REDUCE SUM 1 @n AS s";
const WORDS: [&str; 5] = ["red", "green", "running", "runs", "blue"];

fn fill(wire: &mut Wire, count: usize, key: impl Fn(usize) -> String) {
    for first in (0..count).step_by(200) {
        let line = |n: usize| {
            let body: Vec<_> = (0..=n % 7).map(|at| WORDS[(n / 3 + at * at) % 5]).collect();
            format!("HSET {} n {n} t tag{} body {}", key(n), n % 4, body.join(","))
        };
        let lines: Vec<String> = (first..count.min(first + 200)).map(line).collect();
        assert_eq!(run(wire, &lines.join(";")), "3");
    }
}

fn sums(count: usize) -> String {
    format!("[1 [c {count} s {}]]", count * (count - 1) / 2)
}

fn own_indexes(node: &Server) -> String {
    node.wire().info("search", "search_number_of_indexes")
}

#[track_caller]
fn await_indexes(node: &Server, count: &str) {
    eventually("it has the indexes", || {
        Some(own_indexes(node)).filter(|own| own != count).map_or(Ok(()), Err)
    });
}

#[test]
fn every_node_answers_as_one_server_would() {
    let (mut shards, (_temp, single)) = (Shards::start(""), start(&[]));
    shards.add();
    shards.replicate(1);
    assert_eq!(shards.nodes[3].say(CREATE).text(), "OK");
    single.run_all(&[CREATE]);
    fill(&mut shards.client(0), 300, |n| format!("doc:{n}"));
    fill(&mut single.wire(), 300, |n| format!("doc:{n}"));
    for query in [
        "FT.SEARCH docs run|blue WITHSCORES LIMIT 5 20",
        "FT.SEARCH docs gre* WITHSCORES NOCONTENT",
        "FT.SEARCH docs @t:{tag1} SORTBY n DESC RETURN 1 n LIMIT 3 4",
        "FT.AGGREGATE docs red GROUPBY 1 @t REDUCE AVG 1 @n AS a SORTBY 2 @t ASC",
        "FT.TAGVALS docs t",
        "FT.EXPLAIN docs red",
        "FT._LIST",
        "FT.SEARCH docs @none:(",
        "FT.SEARCH none *",
        "MULTI;HSET doc:0 n 0;FT.SEARCH docs * LIMIT 0 0;EXEC",
    ] {
        let expected = run(&mut single.wire(), query);
        for (at, node) in shards.nodes.iter().enumerate() {
            assert_eq!(run(&mut shards.client(at), query), expected, "{query}");
            if !query.starts_with("MULTI") {
                assert_eq!(run(&mut node.wire(), query), expected, "{query}");
            }
        }
    }
    assert_has(&show(&shards.nodes[2].say("FT.INFO docs")), "num_docs 300 ");
    assert_has(&run(&mut shards.nodes[0].wire(), "MULTI;FT._LIST;EXEC"), "need the proxy port");

    // A cursor can be read at any node.
    let first = shards.nodes[0].say("FT.AGGREGATE docs * LOAD 1 @n WITHCURSOR COUNT 200");
    let rest = shards.nodes[2].say(&format!("FT.CURSOR READ docs {}", first.array()[1].integer()));
    assert_eq!((rest.array()[0].array().len(), &rest.array()[1]), (101, &Reply::Integer(0)));

    assert_eq!(shards.nodes[1].say("FT.DROPINDEX docs DD").text(), "OK");
    assert_eq!(run(&mut shards.client(0), "DBSIZE"), "0");
    shards.nodes.iter().for_each(|node| await_indexes(node, "0"));
}

#[test]
fn of_several_clients_that_create_an_index_one_succeeds() {
    let shards = Shards::start("");
    for round in 0..10 {
        let create =
            |node: &Server| node.say(&format!("FT.CREATE i{round} SCHEMA n NUMERIC")).text();
        let mut replies: Vec<String> = std::thread::scope(|scope| {
            let clients: Vec<_> =
                shards.nodes.iter().map(|it| scope.spawn(|| create(it))).collect();
            clients.into_iter().map(|client| client.join().unwrap()).collect()
        });
        replies.sort();
        assert_eq!(replies, ["Index already exists", "Index already exists", "OK"]);
    }
}

#[test]
fn each_key_counts_once_while_slots_move_to_a_new_shard_and_back() {
    const COUNT: usize = 3000;
    let mut shards = Shards::start("--cluster-allow-replica-migration no");
    shards.nodes[0].run_all(&[CREATE]);
    fill(&mut shards.client(0), COUNT, |n| format!("doc:{{{}}}{n}", n % 30));
    shards.add();
    await_indexes(&shards.nodes[3], "1");
    // FT.INFO does not wait for a build.
    eventually("the indexes are built", || {
        let is_built = |it: &Server| it.wire().info("search", "search_indexes_building") == "0";
        if shards.nodes.iter().all(is_built) { Ok(()) } else { Err("building".to_owned()) }
    });
    let is_over = AtomicBool::new(false);
    let query = |mut wire: Wire, line: &str, expected: String| {
        while !is_over.load(Relaxed) {
            assert_eq!(run(&mut wire, line), expected);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| query(shards.client(1), &format!("{SUMS} TIMEOUT 0"), sums(COUNT)));
        let top = "FT.SEARCH docs * SORTBY n RETURN 1 n LIMIT 0 2 TIMEOUT 0";
        let expected = format!("[{COUNT} doc:{{0}}0 [n 0] doc:{{1}}1 [n 1]]");
        scope.spawn(|| query(shards.nodes[2].wire(), top, expected));
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                let info = show(&shards.nodes[0].say("FT.INFO docs"));
                assert_has(&info, &format!("num_docs {COUNT} "));
            }
        });
        let moves = scope.spawn(|| {
            for _ in 0..2 {
                shards.migrate(0, 5000, 0, 3);
                shards.migrate(0, 5000, 3, 0);
            }
            let slots = (0..30).map(|tag| Slot::of_key(tag.to_string().as_bytes()).number());
            for slot in slots.filter(|&slot| slot > 11_000).take(5) {
                move_key_by_key(slot, &shards.nodes[2], &shards.nodes[3]);
            }
        });
        let moved = moves.join();
        is_over.store(true, Relaxed);
        moved.unwrap();
    });
    // The sources have freed the documents that have left.
    eventually("each document is indexed once", || {
        let of_node = |node: &Server| node.wire().info("search", "search_documents");
        let sum: usize = shards.nodes.iter().map(|it| of_node(it).parse::<usize>().unwrap()).sum();
        if sum == COUNT { Ok(()) } else { Err(sum.to_string()) }
    });
}

pub(super) fn move_key_by_key(slot: u16, source: &Server, target: &Server) {
    target.run_all(&[&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id())]);
    source.run_all(&[&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id())]);
    let mut wire = source.wire();
    while let [key] = wire.say(&format!("CLUSTER GETKEYSINSLOT {slot} 1")).array() {
        let line = format!("MIGRATE 127.0.0.1 {} {} 0 60000", target.port, key.text());
        assert_eq!(wire.say(&line).text(), "OK");
    }
    let last_step = format!("CLUSTER SETSLOT {slot} NODE {}", target.id());
    [target, source].iter().for_each(|node| node.run_all(&[&last_step]));
}

#[test]
fn a_missing_shard_is_an_error_until_its_replica_takes_over() {
    let mut shards = Shards::start("--cluster-require-full-coverage no");
    shards.nodes[0].run_all(&[CREATE]);
    fill(&mut shards.client(0), 100, |n| format!("doc:{n}"));
    shards.add();
    shards.replicate(2);
    shards.nodes[2].kill();
    assert_has(&shards.nodes[0].say("FT.SEARCH docs * TIMEOUT 200").text(), "CLUSTERDOWN");
    shards.nodes[3].run_all(&["CLUSTER FAILOVER TAKEOVER"]);
    await_reply(&mut shards.nodes[0].wire(), SUMS, &sums(100));
}

#[test]
fn indexes_are_dropped_only_when_all_shards_are_flushed() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    let lines = format!("{CREATE};HSET doc:{{a}} n 1;HSET doc:{{b}} n 2;HSET doc:{{c}} n 4");
    run(&mut client, &lines);
    shards.nodes[0].run_all(&["FLUSHALL"]);
    assert_eq!(run(&mut client, SUMS), "[1 [c 2 s 5]]");
    assert_has(&run(&mut client, "FLUSHALL;FT.SEARCH docs *"), "ERR no such index 'docs'");
    assert_eq!(run(&mut client, &format!("{CREATE};FLUSHALL;{CREATE}")), "OK");
    assert_eq!(run(&mut client, "FT.SEARCH docs *"), "[0]");
}

#[test]
fn a_user_finds_only_its_own_keys_on_all_shards() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    run(&mut client, &format!("{CREATE};ACL SETUSER u on nopass ~doc:1* +@search"));
    fill(&mut client, 20, |n| format!("doc:{n}"));
    assert_eq!(run(&mut shards.nodes[1].wire(), &format!("AUTH u x;{SUMS}")), "[1 [c 11 s 146]]");
    assert_has(&run(&mut shards.nodes[1].wire(), "AUTH u x;PEER SEARCH x"), "NOPERM");
}

#[test]
fn all_shards_use_the_library_and_the_defaults_of_the_node_that_is_asked() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    run(&mut client, CREATE);
    fill(&mut client, 20, |n| format!("doc:{n}"));
    shards.nodes[1].run_all(&["CONFIG SET search-default-dialect 2"]);
    let query = "FT.SEARCH docs -@t:{tag0}@n:[0,3] LIMIT 0 0";
    assert_eq!(run(&mut shards.nodes[0].wire(), query), "[19]");
    assert_eq!(run(&mut shards.nodes[1].wire(), query), "[3]");
    for mut wire in [shards.client(2), shards.nodes[2].wire()] {
        assert_eq!(run(&mut wire, "FT.DROPINDEX none DD"), "Unknown Index name");
        let lines = format!("HELLO 3;CLIENT SETINFO LIB-NAME GlideJS;{query}");
        assert_eq!(run(&mut wire, &lines), "[19]");
    }
}

#[test]
fn synonyms_and_dictionaries_hold_on_all_shards_and_survive_a_restart() {
    let mut shards = Shards::start("--appendonly yes --appendfsync always");
    let mut client = shards.client(1);
    run(&mut client, &format!("{CREATE};HSET doc:{{a}} body car;HSET doc:{{b}} body auto"));
    run(&mut client, "HSET doc:{c} body car,cart;HSET doc:{c}2 body bus");
    assert_eq!(run(&mut client, "FT.SYNUPDATE docs g car auto"), "OK");
    assert_eq!(run(&mut client, "FT.DICTADD d cat dog;FT.DICTADD d dog cab cap"), "2");
    assert_eq!(run(&mut shards.nodes[2].wire(), "FT.DICTDEL d cab cap cow"), "2");
    let check = |wire: &mut Wire| {
        await_reply(wire, "FT.SEARCH docs auto LIMIT 0 0", "[3]");
        assert_eq!(run(wire, "FT.SYNDUMP docs"), "[auto [g] car [g]]");
        assert_eq!(run(wire, "FT.DICTDUMP d"), "[cat dog]");
        let suggested = run(wire, "FT.SPELLCHECK docs auto,carr,cad TERMS INCLUDE d");
        let expected = "[[TERM carr [[0.5 car] [0.25 cart]]] [TERM cad [[0.5 car] [0 cat]]]]";
        assert_eq!(suggested, expected);
        let profile = run(wire, "FT.PROFILE docs SEARCH QUERY auto NOCONTENT");
        assert_eq!(profile.matches("Results 1 Documents loaded 0").count(), 3, "{profile}");
    };
    check(&mut client);
    shards.nodes.iter_mut().for_each(Server::kill);
    shards.nodes.iter_mut().for_each(Server::restart);
    await_well(&shards.all());
    check(&mut shards.nodes[0].wire());
    assert_eq!(run(&mut shards.client(2), "FLUSHALL;FT.DICTDUMP d"), "[]");
}

#[test]
fn a_shard_that_cannot_search_is_named() {
    let cluster = Cluster::shards(2).with_proxy_ports().tessera_args(&super::words(super::CLUSTER));
    let shards = cluster.peer(1, &*valkey_server()).start();
    let expected = format!("ERR Node {} cannot search", shards.nodes[1].id());
    for line in [CREATE, "FT.SEARCH docs *"] {
        assert_has(&shards.nodes[0].say(line).text(), &expected);
    }
}
