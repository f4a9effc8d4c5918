//! The traffic of applications, on plain servers and in the production configuration.
//!
//! `loads.rs` has the commands. In production each server is a shard with one replica, configured
//! by [`Production`]. The peers have no durable writes, so Tessera runs both without and with them.

mod loads;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tessera_cli::table::{Table, ratio, thousands};
use tessera_load::{self as load, Load};

use crate::compare::{Sample, measure_in_slices, median, median_of};
use crate::durable::{SYNC_AT_ONCE, await_durable, with};
use crate::production::Production;
use crate::server::{Access, Program, Server};
use loads::{MIXES, Mix};

/// Each slice makes new connections. Their TLS handshakes would count for too much in a short one.
const SLICE: Duration = Duration::from_secs(1);
/// How long a replica may take to catch up, or a rewrite to end.
const SETTLING_MAX: Duration = Duration::from_secs(120);

/// The configuration of the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Setup {
    /// One server without files, TLS or a password.
    Plain,
    /// A shard with a replica and the default settings. The peers get the append-only file too.
    Default,
    /// A shard with a replica, TLS, a password and `appendfsync always`, as `cluster init` writes.
    Production,
}

/// The options of the measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Ours first, then the peers.
    pub programs: Vec<Program>,
    /// The configurations to measure.
    pub setups: Vec<Setup>,
    /// Only the mixes with these names; empty: all.
    pub only: Vec<String>,
    /// The size of the data, relative to the usual one.
    pub scale: f64,
    /// How often each server is measured.
    pub rounds: usize,
    /// How long each measurement takes.
    pub duration: Duration,
    /// Connections.
    pub connections: usize,
    /// Commands that a connection sends at once.
    pub pipeline: usize,
    /// The cores of primaries and of replicas; `None`: any.
    pub cores: Option<[usize; 2]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Ours,
    OursDurable,
    Peer,
}

/// A server under test, and its samples.
struct Subject {
    name: String,
    side: Side,
    primary: Server,
    replica: Option<Server>,
    samples: Vec<Sample>,
}

/// Measures the mixes. Returns a table for each configuration.
pub fn run(plan: &Plan) -> Result<Vec<Table>> {
    let names: Vec<&str> = MIXES.iter().map(|mix| mix.name).collect();
    for name in &plan.only {
        ensure!(names.contains(&name.as_str()), "no mix {name}; there are {}", names.join(", "));
    }
    let is_wanted = |mix: &&Mix| plan.only.is_empty() || plan.only.iter().any(|it| it == mix.name);
    let mut tables = Vec::new();
    for &setup in &plan.setups {
        let title = format!("{setup:?}").to_lowercase();
        let headings = ["server", "k ops/s", "k ops/CPU s", "p99.9 ms", "RSS MiB"];
        let mut table = Table::new(&[&[&*title], &headings[..], &["to the faster peer"]].concat());
        for mix in MIXES.iter().filter(is_wanted) {
            eprintln!("{title}: {}", mix.name);
            let mut subjects = start(plan, setup)?;
            measure(plan, mix, &mut subjects).with_context(|| format!("{title}, {}", mix.name))?;
            for subject in &subjects {
                table.row(row(mix, subject, &subjects)?);
            }
        }
        tables.push(table);
    }
    Ok(tables)
}

fn start(plan: &Plan, setup: Setup) -> Result<Vec<Subject>> {
    let [primary_core, replica_core] = plan.cores.map_or([None; 2], |cores| cores.map(Some));
    let (ours, peers) = plan.programs.split_first().context("there is no server")?;
    if setup == Setup::Plain {
        let sides = std::iter::once(Side::Ours).chain(std::iter::repeat(Side::Peer));
        let start = |(program, side): (&Program, Side)| {
            Ok(Subject::new(program, side, Server::start(program, primary_core, false)?, None))
        };
        return plan.programs.iter().zip(sides).map(start).collect();
    }
    if setup == Setup::Default {
        let sides = std::iter::once(Side::OursDurable).chain(std::iter::repeat(Side::Peer));
        let start = |(program, side): (&Program, Side)| {
            let program = with(program, &["--appendonly", "yes"]);
            Subject::of_shard(&program, side, &Access::default(), [primary_core, replica_core])
        };
        return plan.programs.iter().zip(sides).map(start).collect();
    }
    let production = Production::init(ours)?;
    let durable = production.ours(ours);
    let asynchronous = with(&durable, &crate::durable::ASYNCHRONOUS);
    let mut programs = vec![(asynchronous, Side::Ours), (durable, Side::OursDurable)];
    programs.extend(peers.iter().map(|peer| (production.peer(peer), Side::Peer)));
    let start = |(program, side): (Program, Side)| {
        Subject::of_shard(&program, side, &production.access, [primary_core, replica_core])
    };
    programs.into_iter().map(start).collect()
}

fn measure(plan: &Plan, mix: &Mix, subjects: &mut [Subject]) -> Result<()> {
    let for_server = |subject: &Subject, load: &Load| Load {
        greeting: subject.primary.greeting(),
        connections: plan.connections,
        ..load.clone()
    };
    for subject in &*subjects {
        for fill in mix.fill(plan.scale) {
            load::run(std::slice::from_ref(subject.primary.node()), &for_server(subject, &fill))?;
        }
        subject.settle()?;
    }
    let keys = subjects[0].primary.keys()?;
    for round in 0..plan.rounds as u64 {
        let load = Load { seed: round << 16, ..mix.load(plan.scale, plan.pipeline) };
        let loads: Vec<Load> = subjects.iter().map(|it| for_server(it, &load)).collect();
        let sides: Vec<_> = subjects.iter().map(|it| &it.primary).zip(&loads).collect();
        let samples = measure_in_slices(&sides, plan.duration, SLICE, |at| subjects[at].settle())?;
        for (subject, sample) in subjects.iter_mut().zip(samples) {
            subject.samples.push(sample);
        }
    }
    subjects.iter().try_for_each(|subject| subject.check(keys))
}

impl Subject {
    fn new(program: &Program, side: Side, primary: Server, replica: Option<Server>) -> Subject {
        let suffix = if side == Side::OursDurable { ", durable" } else { "" };
        let name = format!("{}{suffix}", program.name);
        Subject { name, side, primary, replica, samples: Vec::new() }
    }

    /// Starts a primary and its replica on these cores.
    fn of_shard(
        program: &Program,
        side: Side,
        access: &Access,
        [primary_core, replica_core]: [Option<usize>; 2],
    ) -> Result<Subject> {
        let program = with(program, &SYNC_AT_ONCE);
        let primary = Server::start_guarded(&program, primary_core, access)?;
        let replica = primary.start_replica(replica_core)?;
        if side == Side::OursDurable {
            await_durable(&primary)?;
        }
        Ok(Subject::new(&program, side, primary, Some(replica)))
    }

    /// Waits for the work that a load has left behind, which would disturb the next server's slice.
    fn settle(&self) -> Result<()> {
        let Some(replica) = &self.replica else { return Ok(()) };
        let end: u64 = self.primary.info("replication", "master_repl_offset")?.parse()?;
        let is_rewriting = |server: &Server| -> Result<bool> {
            Ok(server.info("persistence", "aof_rewrite_in_progress")? != "0")
        };
        let deadline = Instant::now() + SETTLING_MAX;
        while replica.info("replication", "slave_repl_offset")?.parse::<u64>()? < end
            || is_rewriting(&self.primary)?
            || is_rewriting(replica)?
        {
            ensure!(Instant::now() < deadline, "{} does not come to rest", self.name);
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Fails if the server has not done all of the work that it was measured for.
    fn check(&self, keys: u64) -> Result<()> {
        let name = &self.name;
        for server in std::iter::once(&self.primary).chain(&self.replica) {
            let held = server.keys()?;
            ensure!(held == keys, "{name} holds {held} of {keys} keys");
        }
        if self.side == Side::OursDurable {
            let in_sync = self.primary.info("replication", "sync_replicas")?;
            ensure!(in_sync == "1", "the replica of {name} has left the in-sync set");
        }
        Ok(())
    }
}

fn row(mix: &Mix, subject: &Subject, all: &[Subject]) -> Result<[String; 7]> {
    let figures = median_of(&subject.samples);
    let peers = all.iter().filter(|it| it.side == Side::Peer);
    let to_faster_peer = |(round, sample): (usize, &Sample)| {
        let rates = peers.clone().map(|peer| peer.samples[round].per_cpu_second);
        rates.reduce(f64::max).map(|faster| sample.per_cpu_second / faster)
    };
    let ratios: Option<Vec<f64>> = subject.samples.iter().enumerate().map(to_faster_peer).collect();
    let ratio = match ratios {
        Some(ratios) if subject.side != Side::Peer => ratio(median(&ratios), 1.0),
        _ => String::new(),
    };
    Ok([
        if std::ptr::eq(subject, &all[0]) { mix.name.to_owned() } else { String::new() },
        subject.name.clone(),
        thousands(figures.throughput),
        thousands(figures.per_cpu_second),
        format!("{:.1}", figures.p999 / 1000.0),
        (subject.primary.resident_memory()? >> 20).to_string(),
        ratio,
    ])
}
