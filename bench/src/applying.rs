//! How fast a replica applies what its primary writes.
//!
//! The replica is halted while clients write to the primary at full speed. Then it goes on, and the
//! time until it has all of it is measured. So each side has its core for itself.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tessera_cli::table::{Table, ratio, thousands};
use tessera_load::{self as load, Load, Order};

use crate::compare::median;
use crate::server::{Program, Server};
use crate::workload::{Workload, set_all};

/// How long a replica may take to have all.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The options that make a primary buffer the whole stream for a halted replica.
const KEEP_ALL: [&str; 4] =
    ["--client-output-buffer-limit", "replica 0 0 0", "--repl-backlog-size", "4gb"];

/// The options of a measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The servers, each as a primary with a replica of its own kind.
    pub programs: Vec<Program>,
    /// Keys that are written to.
    pub keys: u64,
    /// Connections.
    pub connections: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// Depths of pipelining.
    pub pipelines: Vec<usize>,
    /// How long clients write.
    pub duration: Duration,
    /// How often each is measured.
    pub rounds: usize,
    /// The cores of primaries and of replicas; `None`: any.
    pub cores: Option<[usize; 2]>,
}

/// Measures each server in turn and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    println!(
        "SET of {} keys of {} B, {} connections for {:.1} s, {} rounds; medians",
        plan.keys,
        plan.value_size,
        plan.connections,
        plan.duration.as_secs_f64(),
        plan.rounds
    );
    let names = ["server", "pipeline", "k writes/s: primary", "replica", "ratio"];
    let mut table = Table::new(&names);
    for program in &plan.programs {
        for &pipeline in &plan.pipelines {
            let (mut written, mut applied) = (Vec::new(), Vec::new());
            for _ in 0..plan.rounds {
                let [primary, replica] =
                    measure(plan, program, pipeline).with_context(|| program.name.clone())?;
                written.push(primary);
                applied.push(replica);
            }
            let [written, applied] = [written, applied].map(|speeds| median(&speeds));
            table.row([
                program.name.clone(),
                pipeline.to_string(),
                thousands(written),
                thousands(applied),
                ratio(applied, written),
            ]);
        }
    }
    print!("{table}");
    Ok(())
}

/// Writes a second, on the primary and on the replica.
fn measure(plan: &Plan, program: &Program, pipeline: usize) -> Result<[f64; 2]> {
    let mut program = program.clone();
    program.extra.extend(KEEP_ALL.map(str::to_owned));
    let [one, other] = plan.cores.map_or([None; 2], |cores| cores.map(Some));
    let primary = Server::start(&program, one, false)?;
    let replica = Server::start(&program, other, false)?;
    let node = std::slice::from_ref(primary.node());
    let once = set_all(plan.keys, plan.value_size, plan.connections);
    load::run(node, &once)?;
    let address = primary.node().address;
    replica.say(&format!("REPLICAOF {} {}", address.ip(), address.port()))?;
    await_all(&primary, &replica)?;

    replica.set_halted(true)?;
    let write = Load {
        templates: Workload::Set.templates(plan.value_size),
        pipeline,
        order: Order::Random { space: plan.keys },
        duration: Some(plan.duration),
        ..once
    };
    let outcome = load::run(node, &write)?;
    replica.set_halted(false)?;
    let applying = Instant::now();
    await_all(&primary, &replica)?;
    let took = applying.elapsed().as_secs_f64();
    ensure!(replica.info("stats", "sync_full")? == "0", "the replica has begun anew");
    ensure!(primary.info("stats", "sync_full")? == "1", "the replica has synchronised in full");
    Ok([outcome.throughput(), outcome.commands as f64 / took.max(1e-9)])
}

/// Waits until the replica has what the primary has now.
fn await_all(primary: &Server, replica: &Server) -> Result<()> {
    let offset = |server: &Server, field: &str| -> Result<u64> {
        server.info("replication", field)?.parse().context("an offset is a number")
    };
    let wanted = offset(primary, "master_repl_offset")?;
    let deadline = Instant::now() + TIMEOUT;
    while replica.info("replication", "master_link_status")? != "up"
        || offset(replica, "slave_repl_offset")? < wanted
    {
        ensure!(Instant::now() < deadline, "the replica does not catch up");
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}
