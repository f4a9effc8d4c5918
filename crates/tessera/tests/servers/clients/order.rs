//! The costs of clients for each other.

use crate::common::cluster::{UpCluster, tag_in};
use crate::common::eventually;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use tessera_testkit::{Reply, Wire, command, field_of, start};

#[test]
fn two_hundred_clients_at_once_do_not_exceed_maxclients() {
    const LIMIT: usize = 20;
    let (_temp, server) = start(&["--maxclients", "20", "--io-threads", "4"]);
    for _ in 0..5 {
        eventually("nobody is connected", || {
            let mut wire = server.wire();
            match wire.try_ask(&["CLIENT", "LIST"]) {
                Ok(Reply::Bulk(list))
                    if list.iter().filter(|&&byte| byte == b'\n').count() == 1 =>
                {
                    Ok(())
                }
                reply => Err(format!("{reply:?}")),
            }
        });
        // When all of them are in the queue before one is accepted.
        server.signal(rustix::process::Signal::STOP);
        crate::common::await_halted(server.pid());
        let connect = |_| {
            let socket =
                TcpStream::connect(("127.0.0.1", server.port)).expect("the queue has room");
            socket.set_read_timeout(Some(Duration::from_secs(20))).expect("a socket can");
            socket
        };
        let mut sockets: Vec<TcpStream> = (0..200).map(connect).collect();
        server.signal(rustix::process::Signal::CONT);
        let is_served = |socket: &mut TcpStream| {
            let mut reply = [0; 1];
            let _ = socket.write_all(b"PING\r\n");
            matches!(socket.read(&mut reply), Ok(1)) && reply == *b"+"
        };
        let served = sockets.iter_mut().map(is_served).filter(|&served| served).count();
        assert!((1..=LIMIT).contains(&served), "{served} of 200 were served");
    }
}

#[test]
fn malformed_requests_do_not_reach_other_clients() {
    for more in [&["--io-threads", "1"][..], &["--io-threads", "1", "--requirepass", "secret"]] {
        let (_temp, server) = start(more);
        let long = [b"*4\r\n$1\r\na\r\n$3000\r\n", "x".repeat(3000).as_bytes(), b"\r\nX"].concat();
        for refused in [&long[..], b"*3\r\n$4\r\nPING\r\nX"] {
            for _ in 0..20 {
                // When many requests of both kinds come in one iteration.
                server.signal(rustix::process::Signal::STOP);
                crate::common::await_halted(server.pid());
                let mut wires: Vec<Wire> = (0..64).map(|_| server.wire()).collect();
                for (at, wire) in wires.iter_mut().enumerate() {
                    let good = command(&["HELLO", "3"]);
                    wire.send(if at % 2 == 0 { refused } else { &good }).expect("sent");
                }
                server.signal(rustix::process::Signal::CONT);
                for (at, wire) in wires.iter_mut().enumerate() {
                    let reply = wire.read_reply().expect("a reply");
                    let is_right = match at % 2 {
                        0 => {
                            reply.is_error("ERR Protocol error: expected '$', got 'X'")
                                || reply.is_error("ERR Protocol error: unauthenticated")
                        }
                        _ => matches!(reply, Reply::Array(_)) || reply.is_error("NOAUTH"),
                    };
                    assert!(is_right, "{at}: {reply:?}");
                }
            }
        }
    }
}

#[test]
fn replicas_that_want_the_length_first_take_no_memory_and_no_keys() {
    const KEYS: usize = 50;
    const VALUE: usize = 1 << 20;
    let (_temp, server) = start(&["--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"]);
    let mut wire = server.wire();
    let value = "x".repeat(VALUE);
    (0..KEYS).for_each(|key| drop(wire.ask(&["SET", &format!("key:{key}"), &value])));
    let before: usize = wire.info("memory", "used_memory").parse().expect("a number");

    // When twelve replicas ask that do not know how to find the end of a payload by themselves, one
    // of which never reads.
    let silent = TcpStream::connect(("127.0.0.1", server.port)).expect("it listens");
    (&silent).write_all(b"PSYNC ? -1\r\n").expect("sent");
    let mut replicas: Vec<TcpStream> = (0..12)
        .map(|_| {
            let socket = TcpStream::connect(("127.0.0.1", server.port)).expect("it listens");
            socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket can");
            (&socket).write_all(b"PSYNC ? -1\r\n").expect("sent");
            socket
        })
        .collect();
    let mut most = 0;
    for replica in &mut replicas {
        let length = payload_length(replica);
        let mut taken = 0;
        let mut buffer = vec![0; 1 << 20];
        while taken < length {
            let room = buffer.len().min(length - taken);
            let count = replica.read(&mut buffer[..room]).expect("the payload comes");
            assert!(count > 0, "it ends early");
            taken += count;
        }
        most = most.max(wire.info("memory", "used_memory").parse().expect("a number"));
    }
    // Then nothing of it was kept in memory, and no key had to go for it.
    assert!(most < before + (30 << 20), "{before} to {most}");
    assert_eq!(wire.say("DBSIZE").integer(), KEYS as i64);
}

/// Reads up to the payload; its length.
fn payload_length(replica: &mut TcpStream) -> usize {
    let mut line = Vec::new();
    loop {
        let mut byte = [0];
        replica.read_exact(&mut byte).expect("an answer");
        if byte != *b"\n" {
            line.push(byte[0]);
            continue;
        }
        let text = String::from_utf8_lossy(&line).trim().to_owned();
        line.clear();
        if let Some(length) = text.strip_prefix('$') {
            return length.parse().expect("a length");
        }
    }
}

/// The number of pongs that a node has sent.
fn pongs(wire: &mut Wire) -> u64 {
    let info = wire.say("CLUSTER INFO").text();
    field_of(&info, "cluster_stats_messages_pong_sent").parse().expect("a number")
}

#[test]
fn a_slot_that_is_held_for_seconds_stops_neither_other_clients_nor_the_bus() {
    const CLIENTS: usize = 8;
    const ROUNDS: usize = 100;
    let options = ["cluster-node-timeout 15000", "busy-reply-threshold 0", "io-threads 2"];
    let mut cluster = UpCluster::start(&options);
    cluster.await_ok();
    let shard = &cluster.shards()[0];
    let connect = || Wire::connect(shard.primary).expect("it listens");
    let tag = tag_in(&shard.ranges);
    let mut wires: Vec<Wire> = (0..CLIENTS).map(|_| connect()).collect();
    // A key of another slot of the same node.
    let mut keys = (0..).map(|number| format!("t{number}")).filter(|key| *key != tag);
    let is_there = |key: &String| !wires[0].say(&format!("GET {key}")).is_error("MOVED");
    let free = keys.find(is_there).expect("the node has several slots");

    // Given a slot that is held until the test releases it, so whatever waits for it never ends.
    let script = "while redis.call('pubsub', 'numpat') == 0 do end return 7";
    let mut holding = connect();
    holding.send(&command(&["EVAL", script, "1", &tag])).expect("it is sent");
    eventually("the script runs", || {
        let calls = wires[0].say("INFO commandstats").text();
        if calls.contains("numpat") { Ok(()) } else { Err(calls) }
    });
    let mut waiting = connect();
    waiting.send(&command(&["INCR", &tag])).expect("it is sent");
    let mut flushing = connect();
    flushing.send(&command(&["FLUSHALL"])).expect("it is sent");

    // Then other clients are served, their writes reach the replica, and the bus replies.
    for count in 1..=ROUNDS * CLIENTS {
        assert_eq!(wires[count % CLIENTS].say(&format!("INCR {free}")).integer(), count as i64);
    }
    let mut reader = Wire::connect(shard.replicas[0]).expect("it listens");
    reader.say("READONLY");
    eventually("the replica has the writes", || match reader.say(&format!("GET {free}")) {
        Reply::Bulk(found) if found == (ROUNDS * CLIENTS).to_string().as_bytes() => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    let before = pongs(&mut wires[0]);
    eventually("the node replies to pings", || match pongs(&mut wires[0]) - before {
        3.. => Ok(()),
        count => Err(format!("{count} pongs")),
    });

    // When the slot is free, then what waited for it runs, and what waited for everything.
    wires[0].say("PSUBSCRIBE go");
    assert_eq!(holding.read_reply().expect("an answer").integer(), 7);
    assert_eq!(waiting.read_reply().expect("an answer").integer(), 1);
    assert_eq!(flushing.read_reply().expect("an answer").text(), "OK");
}
