//! The price of durable writes, and how soon they go on after a fault.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tessera_cli::table::{Table, thousands};
use tessera_load::{Load, Order, Template};
use tessera_slot::{SLOT_COUNT, Slot};

use crate::compare::{Sample, measure, measure_each, median, median_of, median_ratio};
use crate::server::{Program, Server, eventually};
use crate::workload::{Workload, set_all};

/// The arguments that turn the mode on.
pub(crate) const DURABLE: [&str; 2] = ["--target-sync-replicas", "-1"];
pub(crate) const ASYNCHRONOUS: [&str; 2] = ["--target-sync-replicas", "0"];

/// The arguments that spare a replica the wait for its first synchronization.
pub(crate) const SYNC_AT_ONCE: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// The options of a measurement.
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
    /// How long each measurement takes.
    pub duration: Duration,
    /// How often each is measured.
    pub rounds: usize,
    /// The cores of primaries and of replicas; `None`: any.
    pub cores: Option<[usize; 2]>,
}

/// A cluster of one primary with one replica.
struct Shard {
    /// Its name in tables.
    name: String,
    primary: Server,
    _replica: Server,
}

/// One side of a comparison: a shard, the name of an operation, and its load.
type Side<'a> = (&'a Shard, &'a str, &'a Load);

/// Measures everything and prints the tables.
pub fn run(plan: &Plan) -> Result<()> {
    let [ours, peer] = &plan.programs;
    println!(
        "{} keys of {} B, {} connections, one replica, {} rounds of {:.1} s; medians",
        plan.keys,
        plan.value_size,
        plan.connections,
        plan.rounds,
        plan.duration.as_secs_f64(),
    );
    {
        let on = start_shard(plan, ours, true).context("with durable writes")?;
        let off = start_shard(plan, &with(ours, &ASYNCHRONOUS), false)?;
        let peer = start_shard(plan, peer, false)?;
        println!("{}", throughput(plan, &on, &off, &peer)?);
        println!("{}", latency(plan, &on, &off)?);
        // A primary that had dropped its replica would have been measured without the waiting.
        let in_sync = on.primary.info("replication", "sync_replicas")?;
        ensure!(in_sync == "1", "the replica has left the in-sync set");
    }
    print!("{}", faults(plan)?);
    Ok(())
}

pub(crate) fn with(program: &Program, arguments: &[&str]) -> Program {
    let mut program = program.clone();
    program.extra.extend(arguments.iter().map(|word| (*word).to_owned()));
    program
}

fn start_shard(plan: &Plan, program: &Program, is_durable: bool) -> Result<Shard> {
    let mode: &[&str] = if is_durable { &DURABLE } else { &[] };
    let program = with(&with(program, &SYNC_AT_ONCE), mode);
    let [one, other] = plan.cores.map_or([None; 2], |cores| cores.map(Some));
    let primary = Server::start(&program, one, true)?;
    let replica = primary.start_replica(other)?;
    if is_durable {
        await_durable(&primary)?;
    }
    measure(&primary, &set_all(plan.keys, plan.value_size, plan.connections))?;
    let name = format!("{}{}", program.name, if is_durable { ", durable" } else { "" });
    Ok(Shard { name, primary, _replica: replica })
}

pub(crate) fn await_durable(primary: &Server) -> Result<()> {
    primary.await_info("sync_replicas", "1")?;
    primary.await_info("durable_writes", "yes")
}

fn load(plan: &Plan, workload: Workload, pipeline: usize) -> Load {
    Load {
        templates: workload.templates(plan.value_size),
        connections: plan.connections,
        pipeline,
        order: Order::Random { space: plan.keys },
        ..Load::default()
    }
}

fn throughput(plan: &Plan, on: &Shard, off: &Shard, peer: &Shard) -> Result<Table> {
    let [set, set_16] = [1, 16].map(|pipeline| load(plan, Workload::Set, pipeline));
    let [get, get_16] = [1, 16].map(|pipeline| load(plan, Workload::Get, pipeline));
    let mut pair = load(plan, Workload::Set, 2);
    pair.templates.push(Template::parse("WAIT 1 0")?);
    let comparisons: [[Side<'_>; 2]; 5] = [
        [(on, "P=16 SET", &set_16), (peer, "P=16 SET", &set_16)],
        [(on, "P=1 SET", &set), (peer, "SET and WAIT", &pair)],
        [(off, "SET and WAIT", &pair), (peer, "SET and WAIT", &pair)],
        [(on, "P=1 GET", &get), (off, "P=1 GET", &get)],
        [(on, "P=16 GET", &get_16), (off, "P=16 GET", &get_16)],
    ];
    let mut table = Table::new(&["test", "server", "k ops/s", "k ops/CPU s", "p50 us", "p99 us"]);
    for sides in comparisons {
        let samples = compare(plan, sides)?;
        for ((shard, test, _), samples) in sides.into_iter().zip(&samples) {
            let Sample { throughput, per_cpu_second, p50, p99, .. } = median_of(samples);
            table.row([
                test.to_owned(),
                shard.name.clone(),
                thousands(throughput),
                thousands(per_cpu_second),
                format!("{p50:.0}"),
                format!("{p99:.0}"),
            ]);
        }
        let ratio = |figure| median_ratio(&samples[0], &samples[1], figure);
        table.row([
            String::new(),
            "ratio".to_owned(),
            ratio(|sample| sample.throughput),
            ratio(|sample| sample.per_cpu_second),
            ratio(|sample| sample.p50),
            ratio(|sample| sample.p99),
        ]);
    }
    Ok(table)
}

/// The samples of both sides in all rounds. All templates of a load together are one operation.
fn compare(plan: &Plan, sides: [Side<'_>; 2]) -> Result<[Vec<Sample>; 2]> {
    let (servers, loads) = (sides.map(|side| &side.0.primary), sides.map(|side| side.2));
    let mut samples = [Vec::new(), Vec::new()];
    for _ in 0..plan.rounds {
        let both = measure_each(&[0, 1].map(|side| (servers[side], loads[side])), plan.duration)?;
        for (side, mut sample) in both.into_iter().enumerate() {
            let commands = loads[side].templates.len() as f64;
            sample.throughput /= commands;
            sample.per_cpu_second /= commands;
            samples[side].push(sample);
        }
    }
    Ok(samples)
}

fn latency(plan: &Plan, on: &Shard, off: &Shard) -> Result<Table> {
    let set = Load { connections: 1, ..load(plan, Workload::Set, 1) };
    let duration = Some(plan.duration);
    let ping = Load { templates: vec![Template::parse("PING")?], duration, ..Load::default() };
    let round_trip = measure(&on.primary, &ping)?.p50;
    let samples = compare(plan, [(off, "SET", &set), (on, "SET", &set)])?;
    let [plain, durable] = samples.map(|samples| median_of(&samples).p50);
    let mut table =
        Table::new(&["one client, p50 us: PING", "SET", "durable SET", "beyond SET and PING"]);
    let figures = [round_trip, plain, durable, durable - plain - round_trip];
    table.row(figures.map(|figure| format!("{figure:.0}")));
    Ok(table)
}

fn faults(plan: &Plan) -> Result<Table> {
    let rounds = (0..plan.rounds).map(|_| outages(plan)).collect::<Result<Vec<_>>>()?;
    let mut table = Table::new(&["writes go on after", "median ms", "max ms"]);
    let names = ["kill -9 of a replica", "SIGSTOP of a replica", "kill -9 of a primary"];
    for (at, name) in names.into_iter().enumerate() {
        let times: Vec<f64> = rounds.iter().map(|round| round[at].as_secs_f64() * 1000.0).collect();
        let most = times.iter().copied().fold(0.0, f64::max);
        table.row([name.to_owned(), format!("{:.0}", median(&times)), format!("{most:.0}")]);
    }
    Ok(table)
}

/// Each fault hits a shard of its own. The primary comes last, so all voters are there until then.
fn outages(plan: &Plan) -> Result<[Duration; 3]> {
    let program = with(&plan.programs[0], &DURABLE);
    let [one, other] = plan.cores.map_or([None; 2], |cores| cores.map(Some));
    let mut primaries = Server::start_cluster(&program, one, 3)?;
    let replicas = primaries.iter().map(|primary| primary.start_replica(other));
    let mut replicas = replicas.collect::<Result<Vec<_>>>()?;
    primaries.iter().try_for_each(await_durable)?;
    primaries.iter().chain(&replicas).try_for_each(await_three_replicas)?;
    Ok([
        outage(&primaries[0], 0, || replicas[0].kill())?,
        outage(&primaries[1], 1, || replicas[1].set_halted(true))?,
        outage(&replicas[2], 2, || primaries[2].kill())?,
    ])
}

/// A voter refuses a replica of which it has not heard yet.
fn await_three_replicas(node: &Server) -> Result<()> {
    eventually(|| {
        let nodes = node.client()?.command(&["CLUSTER", "NODES"])?.text().unwrap_or_default();
        ensure!(nodes.matches("slave ").count() == 3, "a node does not know all replicas");
        Ok(())
    })
}

/// The time from a fault until this node acknowledges a write to one of three shards.
fn outage(node: &Server, shard: usize, fault: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let key = Slot::from_low_bits((shard * SLOT_COUNT / 3) as u16).tag();
    let mut client = node.client()?;
    let started = Instant::now();
    fault()?;
    eventually(|| Ok(client.command(&["SET", key, "x"]).map(drop)?))
        .context("writes do not go on")?;
    Ok(started.elapsed())
}
