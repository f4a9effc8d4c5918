//! Two servers in turn, in one run, under the same load.
//!
//! Both servers run side by side, and the load changes between them several times a second. So
//! changes of the machine's speed meet both alike. Each figure is the median of its rounds, and
//! each ratio is the median of the rounds' ratios.

use std::time::Duration;

use anyhow::{Result, bail};
use tessera_cli::table::{Table, ratio, thousands};
use tessera_load::{self as load, Load, Order, Outcome};

use crate::server::{Program, Server};
use crate::workload::{Workload, set_all};

/// How long one server has the load before the other gets it. Each slice makes new connections,
/// which would count for too much in a shorter one.
const SLICE: Duration = Duration::from_millis(125);

/// The options of a comparison.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Ours first, then the peer.
    pub programs: [Program; 2],
    /// How often each is measured.
    pub rounds: usize,
    /// How long each measurement takes.
    pub duration: Duration,
    /// Depths of pipelining.
    pub pipelines: Vec<usize>,
    /// The workloads that are measured at each depth.
    pub workloads: Vec<Workload>,
    /// Connections.
    pub connections: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// Keys loaded before.
    pub keys: u64,
    /// Each server as a cluster of one node.
    pub cluster: bool,
    /// The core that the servers run on; `None`: any.
    pub server_core: Option<usize>,
}

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) throughput: f64,
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) p999: f64,
    pub(crate) max: f64,
    /// Commands per second of the server's CPU.
    pub(crate) per_cpu_second: f64,
    /// The part of its core that the generator used, in percent.
    generator_busy: f64,
}

/// All measurements of one program: for each scenario its samples, and memory per key.
#[derive(Clone, Debug, Default)]
struct Measured {
    scenarios: Vec<Vec<Sample>>,
    bytes_per_key: Vec<f64>,
}

/// Runs the comparison and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    let scenarios: Vec<(usize, Workload)> = plan
        .pipelines
        .iter()
        .flat_map(|&pipeline| plan.workloads.iter().map(move |&workload| (pipeline, workload)))
        .collect();
    let empty = Measured { scenarios: vec![Vec::new(); scenarios.len()], ..Measured::default() };
    let mut measured = [empty.clone(), empty];
    for round in 0..plan.rounds {
        eprintln!("round {} of {}", round + 1, plan.rounds);
        measure_round(plan, &scenarios, round as u64, &mut measured)?;
    }
    print_report(plan, &scenarios, &measured);
    Ok(())
}

fn measure_round(
    plan: &Plan,
    scenarios: &[(usize, Workload)],
    round: u64,
    measured: &mut [Measured; 2],
) -> Result<()> {
    let start = |side: usize| Server::start(&plan.programs[side], plan.server_core, plan.cluster);
    let servers = [start(0)?, start(1)?];
    // The server that is filled first may get better memory.
    for side in order_of(round) {
        measured[side].bytes_per_key.push(load_keys(plan, &servers[side])?);
    }
    for (at, &(pipeline, workload)) in scenarios.iter().enumerate() {
        let load = Load {
            templates: workload.templates(plan.value_size),
            connections: plan.connections,
            pipeline,
            order: Order::Random { space: plan.keys },
            seed: round << 16 | at as u64,
            ..Load::default()
        };
        let samples = measure_both(&servers, &load, plan.duration)?;
        for (measured, sample) in measured.iter_mut().zip(samples) {
            measured.scenarios[at].push(sample);
        }
    }
    Ok(())
}

/// Loads every key once; what each has taken, in bytes of `used_memory`.
fn load_keys(plan: &Plan, server: &Server) -> Result<f64> {
    let before = server.used_memory()?;
    let all = set_all(plan.keys, plan.value_size, plan.connections);
    load::run(std::slice::from_ref(server.node()), &all)?;
    let held = server.keys()?;
    if held != plan.keys {
        bail!("the server holds {held} of {} keys", plan.keys);
    }
    Ok(server.used_memory()?.saturating_sub(before) as f64 / plan.keys.max(1) as f64)
}

pub(crate) fn measure(server: &Server, load: &Load) -> Result<Sample> {
    let cpu_before = server.cpu_time()?;
    let outcome = load::run(std::slice::from_ref(server.node()), load)?;
    Ok(sample(&outcome, server.cpu_time()?.saturating_sub(cpu_before)))
}

/// The two servers take turns in going first.
fn order_of(round: u64) -> [usize; 2] {
    if round.is_multiple_of(2) { [0, 1] } else { [1, 0] }
}

/// Gives each of two servers the load for `duration`, in alternating slices. Work that a server
/// does between its slices counts, too.
pub(crate) fn measure_both(
    servers: &[Server; 2],
    load: &Load,
    duration: Duration,
) -> Result<[Sample; 2]> {
    let samples = measure_each(&servers.each_ref().map(|server| (server, load)), duration)?;
    Ok([samples[0], samples[1]])
}

/// The same for any number of servers, each with its own load.
pub(crate) fn measure_each(sides: &[(&Server, &Load)], duration: Duration) -> Result<Vec<Sample>> {
    measure_in_slices(sides, duration, SLICE, |_| Ok(()))
}

/// The same in slices of this length. After each, `settle` is called with the number of its side.
pub(crate) fn measure_in_slices(
    sides: &[(&Server, &Load)],
    duration: Duration,
    slice: Duration,
    settle: impl Fn(usize) -> Result<()>,
) -> Result<Vec<Sample>> {
    let slices = (duration.div_duration_f64(slice).round() as u32).max(1);
    let cpu_before =
        sides.iter().map(|(server, _)| server.cpu_time()).collect::<Result<Vec<_>>>()?;
    let mut outcomes = vec![Vec::new(); sides.len()];
    for slice in 0..slices as usize {
        for side in (0..sides.len()).map(|turn| (turn + slice) % sides.len()) {
            let (server, load) = sides[side];
            let seed = load.seed ^ ((slice as u64) << 24);
            let load = Load { duration: Some(duration / slices), seed, ..load.clone() };
            outcomes[side].push(load::run(std::slice::from_ref(server.node()), &load)?);
            settle(side)?;
        }
    }
    let total = |side: usize| -> Result<Sample> {
        let mut total = outcomes[side].pop().expect("there is a slice");
        for outcome in &outcomes[side] {
            total.commands += outcome.commands;
            total.elapsed += outcome.elapsed;
            total.own_cpu += outcome.own_cpu;
            total.latencies += &outcome.latencies;
        }
        Ok(sample(&total, sides[side].0.cpu_time()?.saturating_sub(cpu_before[side])))
    };
    (0..sides.len()).map(total).collect()
}

/// The figures of a load for which the server has used `cpu`.
pub(crate) fn sample(outcome: &Outcome, cpu: Duration) -> Sample {
    Sample {
        throughput: outcome.throughput(),
        p50: outcome.latency_us(0.5),
        p99: outcome.latency_us(0.99),
        p999: outcome.latency_us(0.999),
        max: outcome.latency_us(1.0),
        per_cpu_second: outcome.commands as f64 / cpu.as_secs_f64().max(0.001),
        generator_busy: outcome.own_share() * 100.0,
    }
}

/// The median of the rounds' ratios of a figure, ours to the peer's.
pub(crate) fn median_ratio(ours: &[Sample], peer: &[Sample], figure: fn(&Sample) -> f64) -> String {
    let ratios = ours.iter().zip(peer).map(|(ours, peer)| figure(ours) / figure(peer));
    ratio(median(&ratios.collect::<Vec<_>>()), 1.0)
}

fn print_report(plan: &Plan, scenarios: &[(usize, Workload)], measured: &[Measured; 2]) {
    let [ours, peer] = &plan.programs;
    println!(
        "{} keys of {} B, {} connections, {} rounds of {:.1} s{}; medians, ratios {} / {}",
        plan.keys,
        plan.value_size,
        plan.connections,
        plan.rounds,
        plan.duration.as_secs_f64(),
        if plan.cluster { ", cluster mode" } else { "" },
        ours.name,
        peer.name,
    );
    let mut table = Table::new(&[
        "test",
        "server",
        "k ops/s",
        "k ops/CPU s",
        "p50 us",
        "p99 us",
        "p99.9 us",
        "max us",
        "load %",
    ]);
    for (at, (pipeline, workload)) in scenarios.iter().enumerate() {
        let title = format!("P={pipeline} {}", workload.name());
        let [our_row, peer_row] =
            [&measured[0], &measured[1]].map(|measured| median_of(&measured.scenarios[at]));
        for (program, row) in [(ours, our_row), (peer, peer_row)] {
            table.row([
                title.clone(),
                program.name.clone(),
                thousands(row.throughput),
                thousands(row.per_cpu_second),
                format!("{:.0}", row.p50),
                format!("{:.0}", row.p99),
                format!("{:.0}", row.p999),
                format!("{:.0}", row.max),
                format!("{:.0}", row.generator_busy),
            ]);
        }
        let ratio_of =
            |figure| median_ratio(&measured[0].scenarios[at], &measured[1].scenarios[at], figure);
        table.row([
            title,
            "ratio".to_owned(),
            ratio_of(|sample| sample.throughput),
            ratio_of(|sample| sample.per_cpu_second),
            ratio_of(|sample| sample.p50),
            ratio_of(|sample| sample.p99),
            ratio_of(|sample| sample.p999),
            ratio_of(|sample| sample.max),
            String::new(),
        ]);
    }
    print!("{table}");
    let [our_bytes, peer_bytes] =
        [&measured[0], &measured[1]].map(|measured| median(&measured.bytes_per_key));
    println!(
        "bytes per key: {} {our_bytes:.1}, {} {peer_bytes:.1}, ratio {}",
        ours.name,
        peer.name,
        ratio(our_bytes, peer_bytes),
    );
}

pub(crate) fn median_of(samples: &[Sample]) -> Sample {
    let of = |field: fn(&Sample) -> f64| median(&samples.iter().map(field).collect::<Vec<_>>());
    Sample {
        throughput: of(|sample| sample.throughput),
        p50: of(|sample| sample.p50),
        p99: of(|sample| sample.p99),
        p999: of(|sample| sample.p999),
        max: of(|sample| sample.max),
        per_cpu_second: of(|sample| sample.per_cpu_second),
        generator_busy: of(|sample| sample.generator_busy),
    }
}

/// The middle one, or the mean of the two in the middle; 0 of nothing.
pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => 0.0,
        count if count % 2 == 1 => sorted[count / 2],
        count => (sorted[count / 2 - 1] + sorted[count / 2]) / 2.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians() {
        assert_eq!(median(&[]), 0.0);
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0]), 2.5);
    }
}
