//! Full caches: speed, latency, hit rate and resident memory while keys are evicted or expire.
//!
//! All servers of a case run side by side, and each gets a slice of the trace before the next slice
//! is drawn. They therefore see the same requests at nearly the same time, however fast they are.
//! This matters for hit rates, because LRU clocks, LFU decay and expiry all follow the wall clock.

mod clients;
mod limit;
mod protocol;
mod report;
mod subject;
mod trace;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::server::Program;
use clients::Tally;
pub use report::{Figures, Measured};
use subject::{Status, Subject};
use trace::{Request, Trace};

/// The most requests that a server gets before it is the next one's turn.
const SLICE_MAX: u64 = 32_000;
/// How long the expiry case warms up: several lifetimes of a key.
const EXPIRY_WARM_UP: Duration = Duration::from_secs(3);

/// The size that is equal for all servers, in bytes.
#[derive(Clone, Copy, Debug)]
pub enum Memory {
    /// Resident memory. Each server's `maxmemory` is adjusted during the warm-up.
    Resident(u64),
    /// `maxmemory`.
    Maxmemory(u64),
}

impl Memory {
    /// The size of the cache.
    pub fn bytes(self) -> u64 {
        let (Memory::Resident(bytes) | Memory::Maxmemory(bytes)) = self;
        bytes
    }
}

/// The options of a measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Ours first, then the peers.
    pub programs: Vec<Program>,
    /// Values of `maxmemory-policy`.
    pub policies: Vec<String>,
    /// Only cases with one of these in their names; empty: all.
    pub only: Vec<String>,
    /// The size of each cache.
    pub memory: Memory,
    /// How many different keys are read.
    pub keys: u64,
    /// The exponent of Zipf's law.
    pub skew: f64,
    /// Measured requests in each case, without the SETs that follow misses.
    pub requests: u64,
    /// How often each case runs, with fresh servers and another seed.
    pub rounds: usize,
    /// Connections to each server.
    pub connections: usize,
    /// Commands that a connection sends at once.
    pub pipeline: usize,
    /// Each server as a cluster of one shard.
    pub cluster: bool,
    /// The cores of the servers and of their replicas; `None`: any.
    pub cores: Option<[usize; 2]>,
}

enum Case {
    /// GET, and a SET after each miss.
    Read { policy: String, has_replica: bool },
    /// SET of new keys at `maxmemory`.
    Write { policy: String },
    /// SET of new keys while as many expire, without a limit.
    Expire,
}

impl Case {
    fn name(&self) -> String {
        match self {
            Case::Read { policy, has_replica: false } => format!("read/{policy}"),
            Case::Read { policy, has_replica: true } => format!("replica/{policy}"),
            Case::Write { policy } => format!("write/{policy}"),
            Case::Expire => "expire".to_owned(),
        }
    }

    fn policy(&self) -> Option<&str> {
        match self {
            Case::Read { policy, .. } | Case::Write { policy } => Some(policy),
            Case::Expire => None,
        }
    }

    fn has_replica(&self) -> bool {
        matches!(self, Case::Read { has_replica: true, .. })
    }

    /// Memcached has neither replicas nor other policies than LRU.
    fn applies_to(&self, program: &Program) -> bool {
        !program.is_memcached() || (self.policy() == Some("allkeys-lru") && !self.has_replica())
    }
}

fn cases(plan: &Plan) -> Vec<Case> {
    let policies = || plan.policies.iter().cloned();
    let mut cases = Vec::new();
    for has_replica in [false, true] {
        cases.extend(policies().map(|policy| Case::Read { policy, has_replica }));
    }
    cases.extend(policies().map(|policy| Case::Write { policy }));
    cases.push(Case::Expire);
    cases.retain(|case| case.applies_to(&plan.programs[0]));
    if !plan.only.is_empty() {
        cases.retain(|case| plan.only.iter().any(|part| case.name().contains(part)));
    }
    cases
}

/// Runs the cases, prints their tables and returns their figures.
pub fn run(plan: &Plan) -> Result<Vec<Measured>> {
    let cases = cases(plan);
    ensure!(!cases.is_empty(), "no case has such a name");
    let mut measured = Vec::new();
    for case in &cases {
        let started = Instant::now();
        let rounds = (0..plan.rounds as u64).map(|seed| run_round(plan, case, seed));
        let rounds = rounds.collect::<Result<_>>().with_context(|| case.name())?;
        eprintln!("{}: {:.0?}", case.name(), started.elapsed());
        measured.push(Measured { case: case.name(), rounds });
    }
    let memory = match plan.memory {
        Memory::Resident(bytes) => format!("{} MiB resident", bytes >> 20),
        Memory::Maxmemory(bytes) => format!("maxmemory {} MiB", bytes >> 20),
    };
    println!(
        "{memory}, {} keys, Zipf exponent {}, {} connections, P={}, {} x {} requests",
        plan.keys, plan.skew, plan.connections, plan.pipeline, plan.rounds, plan.requests
    );
    print!("{}", report::figures(&measured));
    if plan.programs.len() > 1 {
        print!("\n{}", report::comparison(&measured));
    }
    Ok(measured)
}

fn run_round(plan: &Plan, case: &Case, seed: u64) -> Result<Vec<Figures>> {
    let mut subjects = Vec::new();
    for program in plan.programs.iter().filter(|program| case.applies_to(program)) {
        subjects.push(Subject::start(plan, case, program).with_context(|| program.name.clone())?);
    }
    let mut trace = match case {
        Case::Read { .. } => Trace::reads(plan.keys, plan.skew, seed),
        Case::Write { policy } => Trace::evicting(policy),
        Case::Expire => Trace::expiring(),
    };
    if let Case::Expire = case {
        let started = Instant::now();
        while started.elapsed() < EXPIRY_WARM_UP {
            send(&mut subjects, &trace.slice(slice_size(plan)), 0)?;
        }
    } else {
        fill(plan, &mut subjects, &mut trace)?;
    }
    measure(plan, &mut subjects, &mut trace)
}

/// A slice replaces only a small part of the cache, so that limits are adjusted often enough.
fn slice_size(plan: &Plan) -> u64 {
    (plan.memory.bytes() / 4096).clamp(1, SLICE_MAX)
}

/// Sends a slice to every server. The servers take turns in going first.
fn send(subjects: &mut [Subject], requests: &[Request], turn: usize) -> Result<()> {
    for at in 0..subjects.len() {
        let subject = &mut subjects[(at + turn) % subjects.len()];
        subject.run(requests).with_context(|| subject.name.clone())?;
    }
    Ok(())
}

/// Runs the trace until every server has evicted half as many keys as it holds.
fn fill(plan: &Plan, subjects: &mut [Subject], trace: &mut Trace) -> Result<()> {
    // This is about ten times what the default trace needs.
    let requests_max = plan.memory.bytes() / 8;
    let mut turn = 0;
    loop {
        let mut is_warm = true;
        for subject in subjects.iter_mut() {
            let status = subject.status()?;
            subject.adjust_limit(status)?;
            is_warm &= status.evicted > status.keys / 2;
        }
        if is_warm {
            return Ok(());
        }
        ensure!(
            turn as u64 * slice_size(plan) < requests_max,
            "the cache does not fill up: use more keys, a lower skew or less memory"
        );
        send(subjects, &trace.slice(slice_size(plan)), turn)?;
        turn += 1;
    }
}

fn measure(plan: &Plan, subjects: &mut [Subject], trace: &mut Trace) -> Result<Vec<Figures>> {
    let mut meters = subjects.iter_mut().map(Meter::start).collect::<Result<Vec<_>>>()?;
    let slices = plan.requests.div_ceil(slice_size(plan));
    for turn in 0..slices as usize {
        send(subjects, &trace.slice(plan.requests / slices), turn)?;
        for (meter, subject) in meters.iter_mut().zip(subjects.iter()) {
            meter.resident.push(subject.server.resident_memory()?);
        }
    }
    meters.iter().zip(subjects).map(|(meter, subject)| meter.finish(subject)).collect()
}

/// A server's counters at the start of the measurement, and its memory after each slice.
struct Meter {
    status: Status,
    cpu: Duration,
    resident: Vec<u64>,
}

impl Meter {
    fn start(subject: &mut Subject) -> Result<Meter> {
        subject.clients.tally = Tally::default();
        subject.cpu_in_slices = Duration::ZERO;
        let status = subject.status()?;
        Ok(Meter { status, cpu: subject.server.cpu_time()?, resident: Vec::new() })
    }

    fn finish(&self, subject: &Subject) -> Result<Figures> {
        let cpu = subject.server.cpu_time()?.saturating_sub(self.cpu).max(Duration::from_millis(1));
        let status = subject.status()?;
        let tally = &subject.clients.tally;
        let reads = tally.hits + tally.misses;
        let commands = (reads + tally.sets) as f64;
        let removed = status.evicted + status.expired - self.status.evicted - self.status.expired;
        Ok(Figures {
            server: subject.name.clone(),
            throughput: commands / tally.elapsed.as_secs_f64(),
            per_cpu_second: commands / cpu.as_secs_f64(),
            cpu_between: cpu.saturating_sub(subject.cpu_in_slices).div_duration_f64(cpu) * 100.0,
            p999: tally.latencies.value_at_quantile(0.999) as f64 / 1000.0,
            hit_rate: (reads > 0).then(|| tally.hits as f64 * 100.0 / reads as f64),
            resident: self.resident.iter().sum::<u64>() as f64 / self.resident.len() as f64,
            counted: status.counted as f64,
            keys: status.keys as f64,
            removed_per_set: removed as f64 / tally.sets.max(1) as f64,
            generator_busy: tally.own_cpu.div_duration_f64(tally.elapsed) * 100.0,
        })
    }
}
