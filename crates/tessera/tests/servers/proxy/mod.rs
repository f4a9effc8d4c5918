//! The proxy port. The differential test has its replies, and the simulator its protocol.

mod accounts;
mod backup;
mod commands;
mod contention;
mod everything;
mod faults;
mod full;
mod hang_ups;
mod limits;
mod modules;
mod monitoring;
mod newest;
mod one_server;
mod order;
mod others;
mod pipelines;
mod places;
mod scripts;
mod search;
mod search_memory;
mod security;
mod settings;
mod slow_queries;
mod steps;
mod stopping;
mod teams;
mod time_series;
mod transactions;
mod waiting;

use crate::common::{TESSERA, eventually, valkey_server};
use std::ops::{Deref, DerefMut};
use tessera_testkit::{Cluster, ClusterBuilder, Reply, Server, Wire, command};

/// A key of each of three shards, in their order. It serves as a hash tag too.
const KEYS: [&str; 3] = ["b", "c", "a"];
const CLUSTER: &str = "--cluster-enabled yes --cluster-databases 16 --io-threads 2";

/// Three primaries with proxy ports, and the nodes that have joined them.
struct Shards(Cluster);

impl Deref for Shards {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.0
    }
}

impl DerefMut for Shards {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.0
    }
}

impl Shards {
    /// `directives` are flags with their values, between spaces.
    fn start(directives: &str) -> Shards {
        Shards(Shards::builder(directives).start())
    }

    /// The third primary is Valkey, which gets only `flags`.
    fn with_valkey(directives: &str, flags: &str) -> Shards {
        let builder = Shards::builder(directives).peer(2, &*valkey_server());
        Shards(builder.node_args(2, &words(flags)).start())
    }

    fn none(directives: &str) -> Shards {
        Shards(Shards::builder(directives).without_nodes())
    }

    fn builder(directives: &str) -> ClusterBuilder {
        let flags = [words(CLUSTER), words(directives)].concat();
        Cluster::shards(3).with_proxy_ports().tessera_args(&flags)
    }

    /// The commands that all nodes process during `work`. Each request of a link is one.
    fn commands_during(&self, work: impl FnOnce()) -> u64 {
        let of_node = |node: &Server| {
            counter(&mut Wire::connect(node.port).unwrap(), "total_commands_processed")
        };
        let total = || self.nodes.iter().map(of_node).sum::<u64>();
        let before = total();
        work();
        total() - before
    }

    /// The output of `tessera cluster` against the first node's normal port.
    fn tool(&self, subcommand: &str, rest: &str) -> String {
        let line = format!("cluster {subcommand} 127.0.0.1:{} {rest}", self.nodes[0].port);
        let output = std::process::Command::new(TESSERA).args(words(&line)).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// Moves whole slots, and waits until the target serves them.
    fn migrate(&self, first: u16, last: u16, from: usize, to: usize) {
        let target = self.nodes[to].id();
        eventually("the move begins", || {
            let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {target}");
            let reply = self.nodes[from].say(&line).text();
            if reply == "OK" { Ok(()) } else { Err(reply) }
        });
        eventually("the move ends", || {
            let jobs = show(&self.nodes[from].say("CLUSTER GETSLOTMIGRATIONS"));
            assert!(!jobs.contains("state failed"), "{jobs}");
            let is_over = jobs.matches(" state ").count() == jobs.matches("state success").count();
            if is_over { Ok(()) } else { Err(jobs) }
        });
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// A reply on one line.
fn show(reply: &Reply) -> String {
    match reply {
        Reply::Null => "nil".to_owned(),
        Reply::Array(all) => format!("[{}]", all.iter().map(show).collect::<Vec<_>>().join(" ")),
        other => other.text(),
    }
}

/// Sends commands, between semicolons, as one pipeline.
fn send(wire: &mut Wire, lines: &str) {
    let bytes = Vec::from_iter(lines.split(';').map(|line| command(&words(line)))).concat();
    wire.send(&bytes).unwrap();
}

fn read(wire: &mut Wire) -> String {
    show(&wire.read_reply().unwrap())
}

/// Runs such a pipeline, and gives its last reply.
fn run(wire: &mut Wire, lines: &str) -> String {
    send(wire, lines);
    lines.split(';').fold(String::new(), |_, _| read(wire))
}

#[track_caller]
fn await_reply(wire: &mut Wire, lines: &str, wanted: &str) {
    eventually(lines, || {
        let reply = run(wire, lines);
        if reply.contains(wanted) { Ok(()) } else { Err(reply) }
    });
}

#[track_caller]
fn assert_has(text: &str, wanted: &str) {
    assert!(text.contains(wanted), "{text:?} lacks {wanted:?}");
}

fn counter(wire: &mut Wire, field: &str) -> u64 {
    wire.info("everything", field).parse().unwrap()
}
