//! The order of service, and the costs of clients for others: replicas before clients, clients
//! beside each other.

use crate::common::cluster::{Cluster, tag_in};
use crate::common::eventually;
use crate::common::server::{Server, start};
use crate::common::wire::{Reply, Wire, command};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Makes a server follow another, and waits until it does.
fn follow(replica: &Server, primary: &Server) {
    replica.say(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    eventually("the replica is linked", || {
        let status = replica.wire().info("replication", "master_link_status");
        if status == "up" { Ok(()) } else { Err(status) }
    });
}

/// The number of stale reads of a replica, each directly after the write of the same key to its
/// primary.
fn stale_reads(threads: &str) -> usize {
    const WRITES: usize = 3000;
    let temp = tempfile::tempdir().expect("a directory");
    let [primary, replica] =
        [(); 2].map(|()| Server::tessera(temp.path(), &["--io-threads", threads]));
    follow(&replica, &primary);
    // Connections are dealt out to threads: every pair of a writer's and a reader's thread is
    // there.
    let mut pairs: Vec<(Wire, Wire)> = (0..4).map(|_| (primary.wire(), replica.wire())).collect();
    let mut stale = 0;
    for number in 0..WRITES {
        let (writer, reader) = &mut pairs[number % 4];
        writer.say(&format!("SET key:{} {number}", number % 64));
        let found = reader.say(&format!("GET key:{}", number % 64));
        stale += usize::from(found != Reply::Bulk(number.to_string().into_bytes()));
    }
    stale
}

#[test]
fn a_read_of_the_replica_finds_what_was_just_written() {
    // Replication is asynchronous, and on a busy machine the replica may be late: Valkey has 0 to 4
    // of 3000. When clients were answered before replicas were fed, there were 64 to 2000.
    for threads in ["1", "2", "4"] {
        let best = (0..3).map(|_| stale_reads(threads)).find(|&stale| stale <= 30);
        assert!(
            best.is_some(),
            "{threads} threads: more than 30 of 3000 reads were old, three times"
        );
    }
}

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

#[test]
fn a_slot_that_is_held_for_seconds_stops_neither_other_clients_nor_the_bus() {
    const CLIENTS: usize = 8;
    const HELD: Duration = Duration::from_secs(3);
    // A third of the time for which the slot is held: a node that fell silent would be replaced.
    let options = ["cluster-node-timeout 1000", "enable-debug-command yes", "io-threads 2"];
    let mut cluster = Cluster::start(&options);
    cluster.await_ok();
    let before = cluster.shards();
    let (primary, replica) = (before[0].primary, before[0].replicas[0]);
    let tag = tag_in(&before[0].ranges);
    let mut wires: Vec<Wire> =
        (0..CLIENTS).map(|_| Wire::connect(primary).expect("it listens")).collect();
    // A key of another slot of the same node.
    let mut keys = (0..).map(|number| format!("t{number}")).filter(|key| *key != tag);
    let is_there = |key: &String| !wires[0].say(&format!("GET {key}")).is_error("MOVED");
    let free = keys.find(is_there).expect("the node has several slots");

    let [mut holding, mut waiting, mut flushing] =
        [(); 3].map(|()| Wire::connect(primary).expect("it listens"));
    holding.send(&command(&["DEBUG", "HOLD", &tag, "3"])).expect("it is sent");
    let started = Instant::now();
    waiting.send(&command(&["INCR", &tag])).expect("it is sent");
    std::thread::sleep(Duration::from_millis(100));
    let (mut slowest, mut rounds) = (Duration::ZERO, 0);
    while started.elapsed() < HELD - Duration::from_millis(500) {
        for wire in &mut wires {
            let asked = Instant::now();
            let reply = wire.say(&format!("INCR {free}"));
            assert!(reply.integer() > 0);
            slowest = slowest.max(asked.elapsed());
        }
        rounds += 1;
        if rounds == 20 {
            flushing.send(&command(&["FLUSHALL"])).expect("it is sent");
        }
    }
    // Then all others are served, all the while.
    assert!(rounds > 100, "{rounds} rounds in {HELD:?}");
    assert!(slowest < Duration::from_millis(700), "one command took {slowest:?}");
    for port in cluster.ports() {
        let info = Wire::connect(port).expect("it listens").say("CLUSTER INFO").text();
        assert!(info.contains("cluster_state:ok"), "{port}: {info}");
    }
    // Their writes have reached the replica, whatever waits.
    let mut reader = Wire::connect(replica).expect("it listens");
    reader.say("READONLY");
    let written = (rounds * CLIENTS) as i64;
    let found = reader.say(&format!("GET {free}")).text().parse::<i64>().expect("a number");
    assert!(found >= written - CLIENTS as i64, "{found} of {written}");

    // When the slot is free, then what waited for it runs, and what waited for everything.
    assert_eq!(holding.read_reply().expect("an answer").text(), "OK");
    assert_eq!(waiting.read_reply().expect("an answer").integer(), 1);
    assert_eq!(flushing.read_reply().expect("an answer").text(), "OK");
    let after = cluster.shards();
    assert!(before.iter().zip(&after).all(|(was, is)| was.primary == is.primary), "{after:?}");
}
