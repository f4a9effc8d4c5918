//! The round trips of the proxy port when all nodes are far apart, with durable writes.

use std::time::Duration;

use anyhow::Result;
use tessera_cli::table::Table;
use tessera_load::{self as load, Load, Order, Template};
use tessera_slot::{SLOT_COUNT, Slot};

use crate::compare::{median_of, sample};
use crate::durable::{DURABLE, Plan, SYNC_AT_ONCE, await_durable, with};
use crate::relay;
use crate::server::{Server, free_port};

const SHARDS: usize = 6;
const CLIENTS: usize = 20;

/// A test: its name, its commands, how many of them go together, and its number of clients.
type Case = (&'static str, Vec<String>, usize, usize);

fn cases() -> Vec<Case> {
    let tag = |shard: usize| {
        let is_its =
            |tag: &String| Slot::of_key(tag.as_bytes()).index() * SHARDS / SLOT_COUNT == shard;
        let mut tags = (1..).map(|length| format!("{{{}}}", "t".repeat(length)));
        tags.find(is_its).expect("each shard has slots")
    };
    let on_all = |command: &str, rest: &str| {
        let keys: String = (0..SHARDS).map(|shard| format!(" {}{rest}", tag(shard))).collect();
        vec![format!("{command}{keys}")]
    };
    let increments = [1, 2].map(|shard| format!("INCR hot{}{{x1}}", tag(shard)));
    let multi = [&["MULTI".to_owned()][..], &increments, &["EXEC".to_owned()]].concat();
    vec![
        ("SET on another shard", vec![format!("SET {}{{n}} x", tag(1))], 1, 1),
        ("MGET over 6 shards", on_all("MGET", "{n}"), 1, 1),
        ("MSET over 6 shards", on_all("MSET", "{n} x"), 1, 1),
        ("a pipeline of 16 SETs", vec!["SET key:{n} x".to_owned()], 16, CLIENTS),
        ("a contended MULTI on 2 shards", multi, 4, CLIENTS),
    ]
}

/// Measures six shards with one replica each, and prints the table. Every connection between two
/// nodes, other than the cluster bus, has this round trip.
pub fn run(plan: &Plan, round_trip: Duration) -> Result<()> {
    let program = with(&with(&plan.programs[0], &SYNC_AT_ONCE), &DURABLE);
    let primaries = Server::start_cluster(&program, None, SHARDS)?;
    for primary in &primaries {
        let port = relay::start(primary.node().address, round_trip)?;
        primary.say(&format!("CONFIG SET cluster-announce-port {port}"))?;
    }
    let replicas = primaries.iter().map(|primary| primary.start_replica(None));
    let _replicas = replicas.collect::<Result<Vec<_>>>()?;
    primaries.iter().try_for_each(await_durable)?;
    let port = free_port(false)?;
    primaries[0].say(&format!("CONFIG SET proxy-port {port}"))?;
    let nodes = [load::single(&format!("127.0.0.1:{port}"))?];

    let mut table = Table::new(&["test", "clients", "per second", "p50 ms", "round trips"]);
    for (name, lines, pipeline, connections) in cases() {
        let load = Load {
            templates: lines.iter().map(|line| Template::parse(line)).collect::<Result<_, _>>()?,
            connections,
            pipeline,
            order: Order::Random { space: plan.keys },
            duration: Some(plan.duration),
            ..Load::default()
        };
        let measure = |_| Ok(sample(&load::run(&nodes, &load)?, Duration::ZERO));
        let median = median_of(&(0..plan.rounds).map(measure).collect::<Result<Vec<_>>>()?);
        table.row([
            name.to_owned(),
            connections.to_string(),
            format!("{:.0}", median.throughput / pipeline as f64),
            format!("{:.1}", median.p50 / 1000.0),
            format!("{:.1}", median.p50 / round_trip.as_micros() as f64),
        ]);
    }
    print!("{table}");
    Ok(())
}
