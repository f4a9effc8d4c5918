//! Strings of every size, in datasets of every size, beside several peers.
//!
//! The named cases are those that Tessera must not lose. The other cases are all combinations of
//! the sizes, key counts and pipelines below. Cases with the same data share their servers.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tessera_cli::table::{Table, ratio};
use tessera_load::{self as load, Load, Order, Template};

use crate::chart::{self, Row};
use crate::compare::{measure_each, median};
use crate::server::{Program, Server, eventually};

const KB: usize = 1 << 10;
const MB: usize = 1 << 20;
const SIZES: [usize; 7] = [16, 64, KB, 4 * KB, 16 * KB, 64 * KB, MB];
const KEYS: [u64; 3] = [1000, 1_000_000, 10_000_000];
/// The most bytes of values in a dataset.
const FITS: u64 = 1100 << 20;
/// The most bytes of values that all connections have under way.
const UNDER_WAY: usize = 256 * MB;
/// The values that one MGET or HGETALL reads.
const MANY: u64 = 10;
/// A case is lost below this ratio to the faster peer.
const LOST: f64 = 0.95;
/// SET of new keys at `maxmemory`. Fewer than half of the preloaded keys fit.
const FULL_CACHE: Case = Case { is_full: true, ..Case::new(Command::Set, 200, 1_000_000, 16) };
/// The same with MSET, of so many keys each.
const FULL_BY_MSET: Case = Case { command: Command::Mset, pipeline: 1, ..FULL_CACHE };
const MSET_KEYS: usize = 500;
/// A key space so large that practically every random key is new.
const NEW_KEYS: u64 = 1_000_000_000_000;

/// The cases to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Cases {
    /// The cases that Tessera must not lose.
    Named,
    /// The whole matrix.
    All,
}

/// The options of the matrix.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Ours first, then the peers.
    pub programs: Vec<Program>,
    /// The cases to measure.
    pub cases: Cases,
    /// Only cases with one of these in their names; empty: all.
    pub only: Vec<String>,
    /// How often each case is measured.
    pub rounds: usize,
    /// How long each measurement takes.
    pub duration: Duration,
    /// Connections.
    pub connections: usize,
    /// The cores of the servers and of their replicas; `None`: any.
    pub cores: Option<[usize; 2]>,
    /// The file for the chart.
    pub chart: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Command {
    Set,
    Mset,
    Get,
    Mget,
    Hgetall,
}

/// Cases are run in the order of these fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Case {
    size: usize,
    keys: u64,
    is_full: bool,
    has_replica: bool,
    command: Command,
    is_zipf: bool,
    pipeline: usize,
}

impl Case {
    const fn new(command: Command, size: usize, keys: u64, pipeline: usize) -> Case {
        Case { size, keys, is_full: false, has_replica: false, command, is_zipf: false, pipeline }
    }

    fn name(&self) -> String {
        let command = match self.command {
            Command::Mset => format!("MSET {MSET_KEYS} x"),
            other => format!("{other:?}").to_uppercase(),
        };
        let size = match self.size {
            MB.. => format!("{} MB", self.size / MB),
            KB.. => format!("{} KB", self.size / KB),
            _ => format!("{} B", self.size),
        };
        let keys = match self.keys {
            _ if self.is_full => "full cache".to_owned(),
            1_000_000.. => format!("{} M keys", self.keys / 1_000_000),
            keys => format!("{} k keys", keys / 1000),
        };
        let zipf = if self.is_zipf { ", Zipf" } else { "" };
        let replica = if self.has_replica { ", replica" } else { "" };
        format!("{command} {size}, {keys}, P={}{zipf}{replica}", self.pipeline)
    }

    fn load(&self, connections: usize) -> Load {
        let text = match self.command {
            Command::Set => format!("SET key:{{n}} {{x{}}}", self.size),
            Command::Mset => {
                let pair = format!(" key:{{{NEW_KEYS}}} {{x{}}}", self.size);
                format!("MSET{}", pair.repeat(MSET_KEYS))
            }
            Command::Get => "GET key:{n}".to_owned(),
            Command::Mget => {
                format!("MGET{}", format!(" key:{{{}}}", self.keys).repeat(MANY as usize))
            }
            Command::Hgetall => format!("HGETALL hash:{{{}}}", self.keys / MANY),
        };
        let space = if self.is_full { NEW_KEYS } else { self.keys };
        Load {
            templates: vec![Template::parse(&text).expect("its places are good")],
            connections: connections.min(UNDER_WAY / (self.size * self.pipeline)),
            pipeline: self.pipeline,
            order: if self.is_zipf {
                Order::Zipf { space, skew: 0.99 }
            } else {
                Order::Random { space }
            },
            ..Load::default()
        }
    }
}

fn named() -> Vec<Case> {
    let [few, million, many] = KEYS;
    let shapes = [
        (64, million, 1),
        (64, million, 16),
        (64, million, 64),
        (64, many, 64),
        (KB, million, 16),
        (4 * KB, few, 8),
        (16 * KB, few, 1),
        (64 * KB, few, 1),
        (MB, few, 1),
    ];
    let both = |(size, keys, depth)| {
        [Command::Set, Command::Get].map(|it| Case::new(it, size, keys, depth))
    };
    let mut cases: Vec<Case> = shapes.into_iter().flat_map(both).collect();
    cases.extend([
        Case { is_zipf: true, ..Case::new(Command::Get, 16, million, 16) },
        Case { has_replica: true, ..Case::new(Command::Set, 64, million, 16) },
        Case { has_replica: true, ..Case::new(Command::Set, 64 * KB, few, 1) },
        Case::new(Command::Mget, KB, few, 1),
        Case::new(Command::Hgetall, KB, few, 1),
        FULL_CACHE,
        FULL_BY_MSET,
    ]);
    cases
}

fn cases(which: Cases) -> Vec<Case> {
    let mut cases = named();
    let datasets = SIZES.into_iter().flat_map(|size| KEYS.map(|keys| (size, keys)));
    let datasets = datasets.filter(|&(size, keys)| size as u64 * keys <= FITS);
    for (size, keys) in datasets.filter(|_| which == Cases::All) {
        for pipeline in [1, 16, 64].into_iter().filter(|&depth| depth < 64 || size < KB) {
            let of = |command| Case::new(command, size, keys, pipeline);
            // A read does the same with a replica as without.
            let replicated = Case { has_replica: true, ..of(Command::Set) };
            for case in [of(Command::Set), of(Command::Get), replicated] {
                cases.extend([case, Case { is_zipf: true, ..case }]);
            }
            cases.extend([of(Command::Mget), of(Command::Hgetall)].iter().filter(|_| size == KB));
        }
    }
    cases.sort_unstable();
    cases.dedup();
    cases
}

/// Runs the cases, prints their table and writes the chart.
pub fn run(plan: &Plan) -> Result<()> {
    let mut cases = cases(plan.cases);
    cases
        .retain(|case| plan.only.is_empty() || plan.only.iter().any(|it| case.name().contains(it)));
    ensure!(!cases.is_empty(), "no case has such a name");
    let names: Vec<&str> = plan.programs.iter().map(|program| program.name.as_str()).collect();
    let mut table = Table::new(&[&["case"], &names[..], &["to the faster peer"]].concat());
    let mut rows = Vec::new();
    for same_data in
        cases.chunk_by(|a, b| (a.size, a.keys, a.is_full) == (b.size, b.keys, b.is_full))
    {
        let start = |program| start(plan, program, same_data);
        let servers = plan.programs.iter().map(start).collect::<Result<Vec<_>>>()?;
        let mut replicas = Vec::new();
        for case in same_data {
            if case.has_replica && replicas.is_empty() {
                let core = plan.cores.map(|[_, core]| core);
                replicas =
                    servers.iter().map(|it| it.start_follower(core)).collect::<Result<_>>()?;
            }
            let (rates, ratios) = measure(plan, &servers, case).with_context(|| case.name())?;
            let least = ratios.iter().copied().fold(f64::INFINITY, f64::min);
            eprintln!("{}: {}", case.name(), ratio(least, 1.0));
            let rates = rates.into_iter().map(|rate| format!("{rate:.0}"));
            table.row([case.name()].into_iter().chain(rates).chain([ratio(least, 1.0)]));
            if least < LOST || named().contains(case) {
                rows.push(Row { name: case.name(), ratios });
            }
        }
    }
    println!("commands per CPU second; medians of {} rounds", plan.rounds);
    print!("{table}");
    if let Some(path) = &plan.chart {
        let chart = chart::svg(&names[1..], &rows);
        std::fs::write(path, chart).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Starts a server with the data of these cases.
fn start(plan: &Plan, program: &Program, cases: &[Case]) -> Result<Server> {
    let server = Server::start(program, plan.cores.map(|[core, _]| core), false)?;
    // A replica shares its core with the load, and may fall far behind.
    server.client()?.command(&["CONFIG", "SET", "client-output-buffer-limit", "replica 0 0 0"])?;
    server.say("CONFIG SET repl-diskless-sync-delay 0")?;
    let Case { size, keys, is_full, .. } = cases[0];
    if is_full {
        server.say("CONFIG SET maxmemory-policy allkeys-lru maxmemory 100mb")?;
    }
    let mut fill = Case::new(Command::Set, size, keys, 16).load(plan.connections);
    fill.order = Order::Once { space: keys };
    load::run(std::slice::from_ref(server.node()), &fill)?;
    if is_full {
        ensure!(server.keys()? < keys, "{} has not evicted keys", program.name);
    } else {
        ensure!(server.keys()? == keys, "{} has lost keys", program.name);
    }
    if cases.iter().any(|case| case.command == Command::Hgetall) {
        let text = format!("HSET hash:{{n/{MANY}}} field:{{n%{MANY}}} {{x{size}}}");
        fill.templates = vec![Template::parse(&text)?];
        load::run(std::slice::from_ref(server.node()), &fill)?;
    }
    Ok(server)
}

/// The commands per CPU second of each server, and the ratio of ours to each peer's.
fn measure(plan: &Plan, servers: &[Server], case: &Case) -> Result<(Vec<f64>, Vec<f64>)> {
    let mut rounds = Vec::new();
    for round in 0..plan.rounds as u64 {
        // Connections vary the seed's low bits, so rounds that did the same would repeat keys.
        let load = Load { seed: round << 16, ..case.load(plan.connections) };
        let sides: Vec<_> = servers.iter().map(|server| (server, &load)).collect();
        let samples = measure_each(&sides, plan.duration)?;
        rounds.push(samples.iter().map(|sample| sample.per_cpu_second).collect::<Vec<_>>());
        for server in servers.iter().filter(|_| case.has_replica) {
            eventually(|| {
                let fed = server.client()?.command(&["WAIT", "1", "1000"])?.integer();
                ensure!(fed == Some(1), "a replica does not follow");
                Ok(())
            })?;
        }
    }
    let of =
        |figure: &dyn Fn(&Vec<f64>) -> f64| median(&rounds.iter().map(figure).collect::<Vec<_>>());
    let rates = (0..servers.len()).map(|side| of(&|round| round[side])).collect();
    Ok((rates, (1..servers.len()).map(|peer| of(&|round| round[0] / round[peer])).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_matrix_has_the_named_cases_and_only_data_that_fits() {
        let all = cases(Cases::All);
        assert!(cases(Cases::Named).iter().all(|case| all.contains(case)));
        let has = |name: &str| all.iter().any(|case| case.name() == name);
        assert!(
            has("SET 16 B, 10 M keys, P=64, Zipf, replica") && has("MGET 1 KB, 1 M keys, P=16")
        );
        assert!(has("GET 1 MB, 1 k keys, P=16") && !has("GET 4 KB, 1 M keys, P=1"));
        assert!(has("SET 200 B, full cache, P=16"));
        assert!(all.iter().all(|case| case.load(50).connections >= 16));
    }
}
