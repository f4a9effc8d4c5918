//! The price of the proxy port, beside the normal port and beside twemproxy.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use tessera_cli::table::{Table, thousands};
use tessera_load::{self as load, Load, Node, Order, Template};

use crate::compare::{Sample, median_of, sample};
use crate::durable::Plan;
use crate::server::{Server, free_port};
use crate::workload::{Workload, set_all};

/// A way to the keys: the nodes that get the load, and all processes that work for it.
struct Way<'w> {
    name: &'static str,
    nodes: Vec<Node>,
    servers: &'w [Server],
    /// The value of `proxy-order`.
    order: Option<&'static str>,
}

impl Way<'_> {
    fn measure(&self, load: &Load) -> Result<Sample> {
        if let Some(order) = self.order {
            self.servers[0].say(&format!("CONFIG SET proxy-order {order}"))?;
        }
        let cpu_time = || self.servers.iter().map(Server::cpu_time).sum::<Result<Duration>>();
        let before = cpu_time()?;
        let outcome = load::run(&self.nodes, load)?;
        Ok(sample(&outcome, cpu_time()?.saturating_sub(before)))
    }
}

/// Measures three shards, and prints the table. `twemproxy` stands before three of the peer.
pub fn run(plan: &Plan, twemproxy: Option<&Path>) -> Result<()> {
    let ([ours, peer], core) = (&plan.programs, plan.cores.map(|cores| cores[0]));
    let (shards, port) = (Server::start_cluster(ours, core, 3)?, free_port(false)?);
    shards[0].say(&format!("CONFIG SET proxy-port {port}"))?;
    let (direct, one) = (
        load::cluster(&shards[0].node().address.to_string())?,
        load::single(&format!("127.0.0.1:{port}"))?,
    );
    let way = |name, nodes, order| Way { name, nodes, servers: &shards, order };
    let mut ways = vec![
        way("normal ports", direct, None),
        way("proxy port", vec![one.clone()], Some("strict")),
        way("proxy port, relaxed", vec![one], Some("relaxed")),
    ];
    let mut others: Vec<Server>;
    if let Some(path) = twemproxy {
        others = (0..3).map(|_| Server::start(peer, core, false)).collect::<Result<_>>()?;
        others.push(Server::start_twemproxy(path, core, &others)?);
        let nodes = vec![others[3].node().clone()];
        ways.push(Way { name: "twemproxy", nodes, servers: &others, order: None });
    }
    for way in &ways[2..] {
        way.measure(&set_all(plan.keys, plan.value_size, plan.connections))?;
    }
    let mut table = Table::new(&["test", "way", "k ops/s", "CPU us/op", "p50 us", "p99 us"]);
    let load = |templates, pipeline, connections| Load {
        templates,
        connections,
        pipeline,
        order: Order::Random { space: plan.keys },
        duration: Some(plan.duration),
        ..Load::default()
    };
    for (workload, pipeline) in [1, 16].into_iter().flat_map(|it| WORKLOADS.map(|load| (load, it)))
    {
        let load = load(workload.templates(plan.value_size), pipeline, plan.connections);
        compare(plan, &mut table, &format!("P={pipeline} {}", workload.name()), &load, &ways)?;
    }
    for connections in [1, plan.connections] {
        for (name, line) in SPANNING {
            let load = load(vec![Template::parse(line)?], 1, connections);
            compare(plan, &mut table, &format!("c={connections} {name}"), &load, &ways[1..2])?;
        }
    }
    print!("{table}");
    Ok(())
}

const WORKLOADS: [Workload; 2] = [Workload::Set, Workload::Get];

/// Commands whose keys are on the two shards that do not get the load, and one key of those.
const SPANNING: [(&str, &str); 3] = [
    ("SET, forwarded", "SET {a}{n} x"),
    ("MSET, two shards", "MSET {a}{n} x {c}{n} x"),
    ("MGET, two shards", "MGET {a}{n} {c}{n}"),
];

fn compare(
    plan: &Plan,
    table: &mut Table,
    test: &str,
    load: &Load,
    ways: &[Way<'_>],
) -> Result<()> {
    let mut samples = vec![Vec::new(); ways.len()];
    for _ in 0..plan.rounds {
        for (way, samples) in ways.iter().zip(&mut samples) {
            samples.push(way.measure(load)?);
        }
    }
    for (way, samples) in ways.iter().zip(samples) {
        let Sample { throughput, per_cpu_second, p50, p99, .. } = median_of(&samples);
        table.row([
            test.to_owned(),
            way.name.to_owned(),
            thousands(throughput),
            format!("{:.2}", 1e6 / per_cpu_second),
            format!("{p50:.0}"),
            format!("{p99:.0}"),
        ]);
    }
    Ok(())
}
