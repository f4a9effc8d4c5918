//! Writes a second with the append-only file on, by `appendfsync`, and what readers lose beside
//! writers whose replies wait for the disk.

use std::time::Duration;

use anyhow::Result;
use tessera_cli::table::{Table, ratio, thousands};
use tessera_load::{self as load, Load, Order};

use crate::compare::{measure, median};
use crate::server::{Program, Server};
use crate::workload::{Workload, set_all};

/// The options of a comparison.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Ours first, then the peer.
    pub programs: [Program; 2],
    /// How many different keys.
    pub keys: u64,
    /// Connections.
    pub connections: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// Depths of pipelining.
    pub pipelines: Vec<usize>,
    /// How long each measurement takes.
    pub duration: Duration,
    /// How often each server is measured.
    pub rounds: usize,
    /// The core that the servers run on; `None`: any.
    pub server_core: Option<usize>,
}

/// The commands that configure a server before a measurement.
const POLICIES: [(&str, &[&str]); 3] = [
    ("no file", &["CONFIG SET appendonly no"]),
    ("everysec", &["CONFIG SET appendonly yes", "CONFIG SET appendfsync everysec"]),
    ("always", &["CONFIG SET appendonly yes", "CONFIG SET appendfsync always"]),
];

/// Commands a second, of all rounds.
#[derive(Clone, Default)]
struct Measured {
    writes: Vec<f64>,
    /// Reads of others beside these writes.
    reads: Vec<f64>,
}

/// Runs the comparison and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    let empty = vec![Measured::default(); POLICIES.len() * plan.pipelines.len()];
    let mut measured = [empty.clone(), empty];
    let mut servers = Vec::new();
    for (policy, (_, lines)) in POLICIES.iter().enumerate() {
        for (side, program) in plan.programs.iter().enumerate() {
            servers.push((side, policy, start(plan, program, lines)?));
        }
    }
    // All servers take turns, since the speed of the machine and of its disk changes.
    for round in 0..plan.rounds {
        eprintln!("round {} of {}", round + 1, plan.rounds);
        for (depth, &pipeline) in plan.pipelines.iter().enumerate() {
            for (side, policy, server) in &servers {
                let measured = &mut measured[*side][policy * plan.pipelines.len() + depth];
                measure_once(plan, server, pipeline, measured)?;
            }
        }
    }
    print_report(plan, &measured);
    Ok(())
}

/// Starts a server with all keys, and configures it by these commands.
fn start(plan: &Plan, program: &Program, lines: &[&str]) -> Result<Server> {
    let server = Server::start(program, plan.server_core, false)?;
    measure(&server, &set_all(plan.keys, plan.value_size, plan.connections))?;
    // Rewrites are measured elsewhere.
    server.say("CONFIG SET auto-aof-rewrite-percentage 0")?;
    lines.iter().try_for_each(|line| server.say(line))?;
    while server.info("persistence", "aof_rewrite_in_progress")? != "0" {
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(server)
}

fn measure_once(plan: &Plan, server: &Server, pipeline: usize, into: &mut Measured) -> Result<()> {
    let [writes, reads] = [Workload::Set, Workload::Get].map(|workload| Load {
        templates: workload.templates(plan.value_size),
        connections: plan.connections,
        pipeline,
        order: Order::Random { space: plan.keys },
        duration: Some(plan.duration),
        seed: pipeline as u64,
        ..Load::default()
    });
    into.writes.push(measure(server, &writes)?.throughput);
    let node = std::slice::from_ref(server.node());
    let read = std::thread::scope(|scope| {
        let writing = scope.spawn(|| load::run(node, &writes));
        let read = load::run(node, &reads);
        writing.join().expect("it does not panic")?;
        read
    })?;
    into.reads.push(read.throughput());
    // The next server must not share the disk with this one's last writes.
    rustix::fs::sync();
    Ok(())
}

fn print_report(plan: &Plan, measured: &[Vec<Measured>; 2]) {
    let [ours, peer] = &plan.programs;
    println!(
        "{} keys of {} B, {} connections (as many again for the reads beside), {} rounds of {:.1} s; \
         medians, thousands a second, ratios {} / {}",
        plan.keys,
        plan.value_size,
        plan.connections,
        plan.rounds,
        plan.duration.as_secs_f64(),
        ours.name,
        peer.name,
    );
    let mut table = Table::new(&[
        "appendfsync",
        "P",
        "SET: ours",
        "peer",
        "ratio",
        "ours, of that without file",
        "GET beside: ours",
        "peer",
        "ratio",
    ]);
    for (policy, (name, _)) in POLICIES.iter().enumerate() {
        for (depth, pipeline) in plan.pipelines.iter().enumerate() {
            let at = policy * plan.pipelines.len() + depth;
            let [writes, reads]: [fn(&Measured) -> f64; 2] =
                [|measured| median(&measured.writes), |measured| median(&measured.reads)];
            let of =
                |field: fn(&Measured) -> f64| [0, 1].map(|side: usize| field(&measured[side][at]));
            let ([our_writes, peer_writes], [our_reads, peer_reads]) = (of(writes), of(reads));
            table.row([
                (*name).to_owned(),
                pipeline.to_string(),
                thousands(our_writes),
                thousands(peer_writes),
                ratio(our_writes, peer_writes),
                ratio(our_writes, writes(&measured[0][depth])),
                thousands(our_reads),
                thousands(peer_reads),
                ratio(our_reads, peer_reads),
            ]);
        }
    }
    print!("{table}");
}
