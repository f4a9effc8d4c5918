//! Slow queries end with their clients and delay no short ones, on one server and in a cluster.

use super::{Shards, assert_has, counter, read, run, send};
use crate::common::eventually;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use tessera_testkit::{Server, Wire, command, start};

const DOCUMENTS: usize = 300;
const SHORT: &str = "FT.SEARCH docs @n:[7] NOCONTENT TIMEOUT 0 DIALECT 2";

fn fill(wire: &mut Wire) {
    let create = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC t TAG";
    assert_eq!(run(wire, create), "OK");
    let tag = "a".repeat(100_000);
    for n in 0..DOCUMENTS {
        assert_eq!(run(wire, &format!("HSET doc:{n} n {n} t {tag}")), "2");
    }
    assert_eq!(run(wire, SHORT), "[1 doc:7]");
}

/// A query of about 10^11 steps: a pattern backtracks at each byte of each tag.
fn slow_query(timeout: &str) -> Vec<u8> {
    let pattern = format!("w'*{}b'", "a".repeat(1000));
    let query = format!("@t:{{{}}}", [&pattern[..]; 4].join("|"));
    command(&["FT.SEARCH", "docs", &query, "TIMEOUT", timeout, "DIALECT", "2"])
}

fn ask_slowly(port: u16, timeout: &str) -> Wire {
    let mut wire = Wire::connect(port).unwrap();
    wire.send(&slow_query(timeout)).unwrap();
    wire
}

#[track_caller]
fn await_queries(nodes: &[&Server], is_wanted: impl Fn(u64) -> bool) {
    for node in nodes {
        eventually("the count of queries", || {
            let count = counter(&mut node.wire(), "search_active_queries");
            if is_wanted(count) { Ok(()) } else { Err(count.to_string()) }
        });
    }
}

/// Sends requests as `nc -N` does, and returns the replies.
fn ask_half_closed(port: u16, requests: &[u8]) -> String {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.write_all(requests).unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    let mut replies = String::new();
    socket.read_to_string(&mut replies).unwrap();
    replies
}

fn assert_queries_end_with_their_clients(nodes: &[&Server], port: u16) {
    let client = ask_slowly(port, "0");
    await_queries(nodes, |count| count > 0);
    drop(client);
    await_queries(nodes, |count| count == 0);

    // An unread reply makes the close a reset.
    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    client.write_all(&[command(&["PING"]), slow_query("0")].concat()).unwrap();
    await_queries(nodes, |count| count > 0);
    drop(client);
    await_queries(nodes, |count| count == 0);

    let mut client = Wire::connect(port).unwrap();
    let id = run(&mut client, "CLIENT ID");
    client.send(&slow_query("0")).unwrap();
    await_queries(nodes, |count| count > 0);
    assert_eq!(nodes[0].say(&format!("CLIENT KILL ID {id}")).integer(), 1);
    await_queries(nodes, |count| count == 0);

    assert_has(&ask_half_closed(port, &slow_query("0")), "The query was canceled");
    await_queries(nodes, |count| count == 0);
}

/// The slow queries outnumber the search threads of a small machine, and the links for short ones.
fn assert_short_queries_pass(nodes: &[&Server], port: u16) {
    let mut clients: Vec<Wire> = (0..80).map(|_| ask_slowly(port, "0")).collect();
    eventually("every node has many queries", || {
        let counts = nodes.iter().map(|node| counter(&mut node.wire(), "search_active_queries"));
        let fewest = counts.min().unwrap();
        // A query skips a node that is too slow to accept its link, until the others have replied.
        clients.extend((fewest < 80 && clients.len() < 200).then(|| ask_slowly(port, "0")));
        if fewest >= 80 { Ok(()) } else { Err(fewest.to_string()) }
    });
    assert_eq!(run(&mut Wire::connect(port).unwrap(), SHORT), "[1 doc:7]");
    assert_has(&read(&mut ask_slowly(port, "100")), "Timeout");
    drop(clients);
    await_queries(nodes, |count| count == 0);
}

#[test]
fn slow_queries_of_one_server_end_with_their_clients_and_let_short_ones_pass() {
    let (_temp, server) = start(&[]);
    fill(&mut server.wire());
    assert_queries_end_with_their_clients(&[&server], server.port);
    assert_short_queries_pass(&[&server], server.port);
}

#[test]
fn slow_queries_end_on_every_shard_and_let_short_ones_pass() {
    let shards = Shards::start("");
    fill(&mut shards.client(0));
    for port in [shards.nodes[0].port, shards.proxy_ports[0]] {
        assert_queries_end_with_their_clients(&shards.all(), port);
    }
    assert_short_queries_pass(&shards.all(), shards.proxy_ports[0]);
}

#[test]
fn documents_and_their_index_are_dropped_although_the_client_is_killed() {
    let (shards, (_temp, single)) = (Shards::start("--proxy-timeout 600000"), start(&[]));
    for (port, asked, paused) in [
        (single.port, &single, &single),
        (shards.nodes[0].port, &shards.nodes[0], &shards.nodes[2]),
        (shards.proxy_ports[0], &shards.nodes[0], &shards.nodes[2]),
    ] {
        let is_single = port == single.port;
        let mut witness = if is_single { single.wire() } else { shards.client(1) };
        run(&mut witness, "FT.CREATE docs SCHEMA n NUMERIC; HSET a n 1; HSET b n 1; HSET c n 1");
        // A script holds one of the documents until it is killed.
        let mut script = paused.wire();
        paused.run_all(&["CONFIG SET busy-reply-threshold 600000"]);
        assert_eq!(run(&mut witness, "FT.SEARCH docs * LIMIT 0 0"), "[3]");
        let endless = "redis.call('exists',KEYS[1]) redis.log(redis.LOG_WARNING,ARGV[1]) \
                       while true do end";
        let mark = format!("holding-{port}");
        script.send(&command(&["EVAL", endless, "1", "a", &mark])).unwrap();
        paused.await_log(&mark);
        let mut client = Wire::connect(port).unwrap();
        let id = run(&mut client, "CLIENT ID");
        send(&mut client, "FT.DROPINDEX docs DD");
        await_queries(&[paused], |count| count > 0);
        assert_eq!(asked.say(&format!("CLIENT KILL ID {id}")).integer(), 1);
        assert!(client.is_closed_by_peer());
        paused.run_all(&["SCRIPT KILL"]);
        eventually("all is dropped", || match run(&mut witness, "FT._LIST") {
            list if list == "[]" => Ok(()),
            list => Err(list),
        });
        assert_eq!(run(&mut witness, "DBSIZE"), "0");
    }
}
