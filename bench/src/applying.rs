//! How fast a replica applies what its primary writes.
//!
//! First clients write at full speed while the replica follows, which gives the primary's writes
//! per CPU second. Then they write while the replica is halted, and the CPU time that it needs to
//! catch up is measured. So the replica has its core for itself, and never waits for its primary.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tessera_cli::table::{Table, ratio, thousands};
use tessera_load::{self as load, Load, Order};

use crate::compare::{self, median};
use crate::durable::{SYNC_AT_ONCE, with};
use crate::server::{Program, Server};
use crate::workload::{Workload, set_all};

/// How long a replica may take to have all.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The options that make a primary buffer the whole stream for a halted replica.
const KEEP_ALL: [&str; 2] = ["--client-output-buffer-limit", "replica 0 0 0"];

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
    let names = ["server", "pipeline", "k writes/CPU s: primary", "replica", "ratio"];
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

/// Writes per CPU second, on the primary and on the replica.
fn measure(plan: &Plan, program: &Program, pipeline: usize) -> Result<[f64; 2]> {
    let [one, other] = plan.cores.map_or([None; 2], |cores| cores.map(Some));
    let primary = Server::start(&with(&with(program, &KEEP_ALL), &SYNC_AT_ONCE), one, false)?;
    let replica = Server::start(program, other, false)?;
    let node = std::slice::from_ref(primary.node());
    let once = set_all(plan.keys, plan.value_size, plan.connections);
    load::run(node, &once)?;
    let address = primary.node().address;
    replica.say(&format!("REPLICAOF {} {}", address.ip(), address.port()))?;
    await_all(&primary, &replica)?;

    let write = Load {
        templates: Workload::Set.templates(plan.value_size),
        pipeline,
        order: Order::Random { space: plan.keys },
        duration: Some(plan.duration),
        ..once
    };
    let accepted = compare::measure(&primary, &write)?.per_cpu_second;
    await_all(&primary, &replica)?;

    replica.set_halted(true)?;
    let outcome = load::run(node, &write)?;
    let before = replica.cpu_time()?;
    replica.set_halted(false)?;
    await_all(&primary, &replica)?;
    let applied = compare::sample(&outcome, replica.cpu_time()? - before).per_cpu_second;
    ensure!(replica.info("stats", "sync_full")? == "0", "the replica has started again");
    ensure!(primary.info("stats", "sync_full")? == "1", "the replica has synchronized in full");
    Ok([accepted, applied])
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
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
