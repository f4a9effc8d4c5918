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

use crate::common::primaries::{await_well, id, join};
use crate::common::server::Server;
use crate::common::wire::{Reply, Wire, command};
use crate::common::{TESSERA, eventually, free_ports};
use tempfile::TempDir;

/// A key of each of three shards, in their order. It serves as a hash tag too.
const KEYS: [&str; 3] = ["b", "c", "a"];
const CLUSTER: &str = "--cluster-enabled yes --cluster-databases 16 --io-threads 2";

/// Three primaries with proxy ports, and the nodes that have joined them.
struct Shards {
    nodes: Vec<Server>,
    proxy_ports: Vec<u16>,
    directives: String,
    temp: TempDir,
}

impl Shards {
    /// `directives` are flags with their values, between spaces.
    fn start(directives: &str) -> Shards {
        let mut shards = Shards::none(directives);
        (0..3).for_each(|_| shards.spawn());
        join(&shards.all());
        shards
    }

    fn none(directives: &str) -> Shards {
        let (temp, directives) = (tempfile::tempdir().unwrap(), format!("{CLUSTER} {directives}"));
        Shards { nodes: Vec::new(), proxy_ports: Vec::new(), directives, temp }
    }

    fn spawn(&mut self) {
        let port = free_ports(1);
        let flags = format!("{} --proxy-port {port}", self.directives);
        self.nodes.push(Server::tessera(self.temp.path(), &words(&flags)));
        self.proxy_ports.push(port);
    }

    fn all(&self) -> Vec<&Server> {
        self.nodes.iter().collect()
    }

    /// Adds a primary without slots.
    fn add(&mut self) {
        self.spawn();
        self.meet_last();
    }

    fn meet_last(&self) {
        self.nodes[0].say(&format!("CLUSTER MEET 127.0.0.1 {}", self.nodes.last().unwrap().port));
        await_well(&self.all());
    }

    /// Lets the last node follow a primary.
    fn replicate(&self, primary: usize) {
        let replica = self.nodes.last().unwrap();
        replica.run_all(&[&format!("CLUSTER REPLICATE {}", id(&self.nodes[primary]))]);
        replica.await_info("master_link_status", "up");
    }

    /// A new client of a node's proxy port.
    fn client(&self, node: usize) -> Wire {
        Wire::connect(self.proxy_ports[node]).unwrap()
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
        let target = id(&self.nodes[to]);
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
    let bytes: Vec<u8> = lines.split(';').flat_map(|line| command(&words(line))).collect();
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
