//! How much clients notice while a server saves its data: a paced load while nothing else happens,
//! and while snapshots, rewrites of the append-only file or full synchronizations follow one
//! another.
//!
//! The pace is half of what the server can do by itself, so that no queue builds up but by stalls.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tessera_cli::table::{Table, ratio, thousands};
use tessera_load::{self as load, Load, Order, Pace};

use crate::compare::{Sample, measure, median_of};
use crate::listeners::greet;
use crate::server::{Program, Server};
use crate::workload::{Workload, set_all};

/// How long one save may take.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How often it is looked whether a save is over.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The options of a comparison.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Ours first, then the peer.
    pub programs: [Program; 2],
    /// Keys loaded before.
    pub keys: u64,
    /// Connections.
    pub connections: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// How long each measurement takes.
    pub duration: Duration,
    /// How often each server is measured.
    pub rounds: usize,
    /// The core that the servers run on; `None`: any.
    pub server_core: Option<usize>,
}

/// The server's work beside its clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Background {
    Nothing,
    Snapshots,
    FullSyncs,
    /// The append-only file is on, and nothing else happens.
    AppendOnly,
    Rewrites,
}

impl Background {
    const ALL: [Background; 5] = [
        Background::Nothing,
        Background::Snapshots,
        Background::FullSyncs,
        Background::AppendOnly,
        Background::Rewrites,
    ];

    fn name(self) -> &'static str {
        match self {
            Background::Nothing => "nothing",
            Background::Snapshots => "BGSAVE",
            Background::FullSyncs => "full syncs",
            Background::AppendOnly => "append-only file",
            Background::Rewrites => "its rewrites",
        }
    }

    /// The index of the baseline that this case is compared with.
    fn base(self) -> usize {
        match self {
            Background::Nothing
            | Background::Snapshots
            | Background::FullSyncs
            | Background::AppendOnly => 0,
            Background::Rewrites => 3,
        }
    }

    /// Has the server do it once, and waits for the end.
    fn once(self, server: &Server) -> Result<()> {
        match self {
            Background::Nothing | Background::AppendOnly => {
                std::thread::sleep(LOOK_EVERY);
                Ok(())
            }
            Background::Snapshots => {
                server.say("BGSAVE")?;
                await_zero(server, "rdb_bgsave_in_progress")
            }
            Background::Rewrites => {
                server.say("BGREWRITEAOF")?;
                await_zero(server, "aof_rewrite_in_progress")
            }
            Background::FullSyncs => synchronise(server),
        }
    }
}

fn await_zero(server: &Server, field: &str) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while server.info("persistence", field)? != "0" {
        if Instant::now() > deadline {
            bail!("{field} for {} s", TIMEOUT.as_secs());
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

/// Reads the payload of a full synchronization, as a replica does that has time for nothing else.
fn synchronise(server: &Server) -> Result<()> {
    let mut stream = TcpStream::connect(server.node().address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    greet(&mut stream, &["REPLCONF capa eof capa psync2"])?;
    stream.write_all(b"PSYNC ? -1\r\n")?;
    let (mut buffer, mut head) = (vec![0; 1 << 20], Vec::new());
    let head_end = loop {
        let count = read(&mut stream, &mut buffer)?;
        head.extend_from_slice(&buffer[..count]);
        let start = head.windows(2).position(|pair| pair == b"\n$").map(|at| at + 1);
        let end =
            start.and_then(|start| Some(start + head[start..].iter().position(|&b| b == b'\n')?));
        if let Some((start, end)) = start.zip(end) {
            break (start, end + 1);
        }
    };
    let announced = head[head_end.0 + 1..head_end.1].trim_ascii().to_vec();
    let mut last = head.split_off(head_end.1);
    if let Some(mark) = announced.strip_prefix(b"EOF:") {
        while !last.ends_with(mark) {
            let count = read(&mut stream, &mut buffer)?;
            last.extend_from_slice(&buffer[..count]);
            last.drain(..last.len().saturating_sub(mark.len()));
        }
        return Ok(());
    }
    let length = std::str::from_utf8(&announced)?.parse::<u64>().context("no length")?;
    let mut left = length.saturating_sub(last.len() as u64);
    while left > 0 {
        left = left.saturating_sub(read(&mut stream, &mut buffer)? as u64);
    }
    Ok(())
}

fn read(stream: &mut TcpStream, buffer: &mut [u8]) -> Result<usize> {
    match stream.read(buffer)? {
        0 => bail!("the server ended a synchronization"),
        count => Ok(count),
    }
}

/// Runs the comparison and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    let mut measured = [(); 2].map(|()| vec![Vec::new(); Background::ALL.len()]);
    let mut paces = [0.0; 2];
    for round in 0..plan.rounds {
        for ((program, measured), pace) in plan.programs.iter().zip(&mut measured).zip(&mut paces) {
            eprintln!("round {} of {}: {}", round + 1, plan.rounds, program.name);
            *pace = measure_round(plan, program, measured)?;
        }
    }
    print_report(plan, &measured, paces);
    Ok(())
}

/// The latency that clients see, and the commands per second at full speed.
type Seen = (Sample, f64);

fn measure_round(plan: &Plan, program: &Program, measured: &mut [Vec<Seen>]) -> Result<f64> {
    let server = Server::start(program, plan.server_core, false)?;
    let node = std::slice::from_ref(server.node());
    let once = set_all(plan.keys, plan.value_size, plan.connections);
    load::run(node, &once)?;
    let full = Load {
        templates: Workload::Mixed.templates(plan.value_size),
        pipeline: 1,
        order: Order::Random { space: plan.keys },
        duration: Some(plan.duration),
        ..once
    };
    let pace = measure(&server, &full)?.throughput / 2.0;
    let paced = Load { pace: Some(Pace::Fixed(pace)), ..full.clone() };
    let fast = Load { pipeline: 16, ..full };
    for (background, measured) in Background::ALL.into_iter().zip(measured) {
        eprintln!("  {}", background.name());
        if background == Background::AppendOnly {
            // Rewrites are asked for here.
            server.say("CONFIG SET auto-aof-rewrite-percentage 0")?;
            server.say("CONFIG SET appendonly yes")?;
            await_zero(&server, "aof_rewrite_in_progress")?;
        }
        let seen = while_busy(&server, background, || {
            Ok((measure(&server, &paced)?, measure(&server, &fast)?.throughput))
        });
        measured.push(seen.with_context(|| background.name())?);
    }
    Ok(pace)
}

/// Measures while the server does something again and again.
fn while_busy<T: Send>(
    server: &Server,
    background: Background,
    measure: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let busy = scope.spawn(|| {
            while !is_over.load(Relaxed) {
                background.once(server)?;
            }
            Ok(())
        });
        let measured = measure();
        is_over.store(true, Relaxed);
        let done: Result<()> = busy.join().expect("it does not panic");
        done.and(measured)
    })
}

fn print_report(plan: &Plan, measured: &[Vec<Vec<Seen>>; 2], paces: [f64; 2]) {
    println!(
        "{} keys of {} B, {} connections, SET and GET in turn at half of each server's speed \
         ({} and {} k a second), {} rounds of {:.1} s; medians; slowdown: p99.9 beside that without",
        plan.keys,
        plan.value_size,
        plan.connections,
        thousands(paces[0]),
        thousands(paces[1]),
        plan.rounds,
        plan.duration.as_secs_f64(),
    );
    let mut table = Table::new(&[
        "meanwhile",
        "server",
        "p50 us",
        "p99 us",
        "p99.9 us",
        "max us",
        "slowdown",
        "k ops/s at P=16",
        "of that without",
    ]);
    for (at, background) in Background::ALL.into_iter().enumerate() {
        for (program, measured) in plan.programs.iter().zip(measured) {
            let [(row, speed), (base, base_speed)] =
                [at, background.base()].map(|at| median_seen(&measured[at]));
            table.row([
                background.name().to_owned(),
                program.name.clone(),
                format!("{:.0}", row.p50),
                format!("{:.0}", row.p99),
                format!("{:.0}", row.p999),
                format!("{:.0}", row.max),
                ratio(row.p999, base.p999),
                thousands(speed),
                ratio(speed, base_speed),
            ]);
        }
    }
    print!("{table}");
}

fn median_seen(seen: &[Seen]) -> Seen {
    let samples: Vec<Sample> = seen.iter().map(|&(sample, _)| sample).collect();
    let speeds: Vec<f64> = seen.iter().map(|&(_, speed)| speed).collect();
    (median_of(&samples), crate::compare::median(&speeds))
}
