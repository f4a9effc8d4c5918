//! Several clients that listen, publish, and cache keys, on ours and on Valkey: after each command
//! every client must have been told the same. (Redis 7.0 still puts messages into the reply of a
//! transaction.)
//!
//! `TESSERA_DIFFERENTIAL_SECONDS` runs it for that long, with new seeds.

use crate::common::{eventually, valkey_server};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tessera_testkit::{Reply, Server, Wire};

const CLIENTS: usize = 4;
const STEPS: usize = 150;
const FIXED_SEEDS: u64 = 40;

/// A fair enough source of chance that a seed repeats.
struct Chance(u64);

impl Chance {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 33) as usize % end
    }

    fn of(&mut self, words: &[&'static str]) -> &'static str {
        words[self.below(words.len())]
    }

    /// A command, or a transaction as lines that belong together.
    fn lines(&mut self) -> String {
        match self.below(12) {
            0 => format!("MULTI\r\n{}\r\n{}\r\nEXEC", self.command(), self.command()),
            1 => self.of(&["RESET", "CLIENT REPLY SKIP", "HELLO 3"]).to_owned(),
            _ => self.command(),
        }
    }

    /// A command, with names in place of what stands in braces.
    fn command(&mut self) -> String {
        const FORMS: &[&str] = &[
            "SUBSCRIBE {c}",
            "SUBSCRIBE {c} {c}",
            "UNSUBSCRIBE {c}",
            "UNSUBSCRIBE",
            "PSUBSCRIBE {p}",
            "PUNSUBSCRIBE {p}",
            "PUNSUBSCRIBE",
            "SSUBSCRIBE {c}",
            "SUNSUBSCRIBE {c}",
            "SUNSUBSCRIBE",
            "PUBLISH {c} m",
            "PUBLISH {c} m",
            "PUBLISH {c} m",
            "SPUBLISH {c} m",
            "PUBSUB CHANNELS",
            "PUBSUB CHANNELS {p}",
            "PUBSUB NUMSUB {c} {c}",
            "PUBSUB NUMPAT",
            "PUBSUB SHARDCHANNELS",
            "PUBSUB SHARDNUMSUB {c}",
            "PING x",
            "GET {k}",
            "GET {k}",
            "MGET {k} {k}",
            "SMEMBERS s",
            "EVAL return(redis.call([[GET]],KEYS[1])) 1 {k}",
            "EVAL_RO return(redis.call([[MGET]],KEYS[1],KEYS[2])) 2 {k} {k}",
            "EVAL_RO return(redis.call([[PING]])) 1 {k}",
            "EVAL return(redis.call([[PUBLISH]],ARGV[1],[[m]])) 0 {c}",
            "SET {k} 1",
            "INCR {k}",
            "DEL {k}",
            "SADD s {k}",
            "RENAME {k} {k}",
            "SORT s BY nosort STORE {k}",
            "FLUSHALL",
            "CLIENT TRACKING ON",
            "CLIENT TRACKING ON NOLOOP",
            "CLIENT TRACKING ON OPTIN",
            "CLIENT TRACKING ON BCAST PREFIX k",
            "CLIENT CACHING YES",
            "CLIENT TRACKING OFF",
            "CLIENT TRACKINGINFO",
        ];
        let mut words = Vec::new();
        for word in self.of(FORMS).split(' ') {
            words.push(match word {
                "{c}" => self.of(&["a", "b", "ab", "__keyspace@0__:k1"]),
                "{p}" => self.of(&["*", "a*", "[ab]", "__key*"]),
                "{k}" => self.of(&["k1", "k2", "k3"]),
                word => word,
            });
        }
        words.join(" ")
    }
}

/// Sends a command, and has every client wait until all has come that was meant for it. The order
/// in which one command's messages come is the server's business.
fn step(clients: &mut [Wire], from: usize, command: &str, number: usize) -> Vec<Vec<String>> {
    let line = format!("{command}\r\n");
    clients[from].send(line.as_bytes()).expect("it is connected");
    // The sender first: what it has done is done when it gets its reply.
    let order = std::iter::once(from).chain((0..clients.len()).filter(|&at| at != from));
    let mut received = vec![Vec::new(); clients.len()];
    for at in order {
        // Twice: messages for a client may come behind what it was answered in the same iteration.
        for round in ["first", "second"] {
            let mark = format!("{round}{number}");
            // CLIENT REPLY SKIP swallows the first reply.
            clients[at].send(format!("ECHO x\r\nPING {mark}\r\n").as_bytes()).expect("connected");
            loop {
                let reply = clients[at].read_reply().expect("it is answered");
                let is_last = is_mark(&reply, &mark);
                received[at].push(shown(&reply));
                if is_last {
                    break;
                }
            }
        }
        received[at].sort();
    }
    received
}

/// Whether this is the reply to the PING that ends a step; that of a client which listens has
/// another form.
fn is_mark(reply: &Reply, mark: &str) -> bool {
    match reply {
        Reply::Bulk(text) => text == mark.as_bytes(),
        Reply::Array(parts) => parts.len() == 2 && parts[1] == Reply::Bulk(mark.into()),
        _ => false,
    }
}

/// A reply as text. Names in an array have no order.
fn shown(reply: &Reply) -> String {
    match reply {
        // HELLO tells the name of the server.
        Reply::Array(parts) if parts.contains(&Reply::Bulk(b"proto".into())) => "hello".into(),
        Reply::Array(parts) => {
            let mut parts: Vec<String> = parts.iter().map(shown).collect();
            if parts.first().is_some_and(|word| word.ends_with("unsubscribe")) {
                // Whoever leaves all channels does so in any order.
                parts.truncate(1);
            }
            parts.sort();
            format!("({})", parts.join(" "))
        }
        Reply::Null => "null".to_owned(),
        // Elsewhere EXEC is always said to end a transaction.
        Reply::Error(text) => {
            without_script(text).replace("EXECABORT Transaction discarded because of:", "ERR")
        }
        reply => reply.text(),
    }
}

/// The text of an error without the name of the script, which Valkey 9.1 does not say.
fn without_script(text: &str) -> String {
    const BEFORE: &str = " script: ";
    let Some((what, place)) = text.split_once(BEFORE) else { return text.to_owned() };
    let place = place.split_once(", ").map_or(place, |(_, place)| place);
    format!("{what}{BEFORE}{place}")
}

/// New clients of a server without keys; every second one speaks RESP3.
fn clients(server: &Server) -> Vec<Wire> {
    assert_eq!(server.say("FLUSHALL").text(), "OK");
    eventually("the clients of before are gone", || {
        let count = server.wire().info("clients", "connected_clients");
        if count == "1" { Ok(()) } else { Err(count) }
    });
    let client = |at: usize| {
        let mut wire = server.wire();
        wire.say(if at.is_multiple_of(2) { "HELLO 2" } else { "HELLO 3" });
        wire
    };
    (0..CLIENTS).map(client).collect()
}

fn compare(peer: &Path) {
    let root = tempfile::tempdir().expect("a directory");
    let events = ["--notify-keyspace-events", "KA"];
    let ours = Server::tessera(root.path(), &[&events[..], &["--io-threads", "2"]].concat());
    let theirs = Server::peer(peer, root.path(), &events);
    let seconds = std::env::var("TESSERA_DIFFERENTIAL_SECONDS").ok();
    let seconds = seconds.and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
    let first = match seconds {
        Some(_) => SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |now| now.as_secs()),
        None => 1,
    };
    let started = Instant::now();
    for seed in first.. {
        if seconds.map_or(seed > FIXED_SEEDS, |seconds| started.elapsed() > seconds) {
            break;
        }
        let mut chance = Chance(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);
        let (mut here, mut there) = (clients(&ours), clients(&theirs));
        let mut story = Vec::new();
        for number in 0..STEPS {
            let (from, command) = (chance.below(CLIENTS), chance.lines());
            story.push(format!("{from}: {command}"));
            let received = step(&mut here, from, &command, number);
            let expected = step(&mut there, from, &command, number);
            assert_eq!(received, expected, "seed {seed}:\n{}", story.join("\n"));
        }
    }
}

#[test]
fn clients_are_told_what_valkey_tells() {
    let peer = valkey_server();
    compare(&peer);
}
