//! A large cluster of real nodes: how soon they agree, what they send, and how they fail over.
//!
//! Each program's cluster runs in a network namespace of its own, so the loopback device there
//! counts the bytes of that cluster alone. This program starts itself again under `unshare` for
//! that. It is the first process of a PID namespace there, so no node outlives it.

mod cluster;
mod parse;

use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, Rlimit};
use tempfile::TempDir;
use tessera_cli::table::Table;
use tessera_client::Interrupts;

use crate::server::Program;
use cluster::Cluster;

/// The rows of the table. A cluster without replicas has only the first two.
const ROWS: [&str; 4] = [
    "all agree after CLUSTER MEET",
    "a node sends while idle",
    "a replica takes writes after kill -9 of its primary",
    "all slots are served after kill -9 of 45 % of the primaries",
];
/// The share of the primaries that die at once, in percent. The number is rounded down.
const MASS_PERCENT: usize = 45;
/// The time in which the traffic of the formation dies down.
const SETTLING: Duration = Duration::from_secs(5);

/// The clusters to measure.
pub struct Plan {
    /// The programs, each of which gets a cluster.
    pub programs: Vec<Program>,
    /// The number of primaries.
    pub shards: usize,
    /// Whether each primary has a replica.
    pub has_replicas: bool,
    /// How long the idle traffic is counted.
    pub duration: Duration,
    /// How long an agreement or a failover may take.
    pub limit: Duration,
}

/// Measures each program in its namespaces, and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    let interrupts = Interrupts::listen()?;
    let columns = (0..plan.programs.len())
        .map(|at| in_namespaces(at, &interrupts).with_context(|| plan.programs[at].name.clone()));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let names = plan.programs.iter().map(|program| program.name.as_str());
    let size = format!("{} nodes", plan.shards * (1 + usize::from(plan.has_replicas)));
    let mut table = Table::new(&std::iter::once(size.as_str()).chain(names).collect::<Vec<_>>());
    for (at, row) in ROWS.iter().enumerate().take(columns[0].len()) {
        let cells = columns.iter().map(|column| column[at].clone());
        table.row(std::iter::once((*row).to_owned()).chain(cells));
    }
    print!("{table}");
    Ok(())
}

/// Runs this command line again with `--inside`, and gives the figures that it prints.
fn in_namespaces(program: usize, interrupts: &Interrupts) -> Result<Vec<String>> {
    let files = TempDir::new()?;
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command
        .args(["--net", "--pid", "--fork", "--kill-child"])
        .arg(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .args(["--inside", &program.to_string()])
        .env("TMPDIR", files.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn().context("cannot start unshare (of util-linux)")?;
    while child.try_wait()?.is_none() {
        if interrupts.take() {
            drop(child.stdin.take());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "the run in its namespaces has failed: {}", output.status);
    Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
}

/// The part of [`run`] in the namespaces: measures one program, and prints a figure on each line.
pub fn run_inside(plan: &Plan, program: usize) -> Result<()> {
    ensure!(rustix::process::getpid().is_init(), "--inside is not for the command line");
    let mut program = plan.programs.get(program).context("no such program")?.clone();
    program.extra.splice(0..0, ["--io-threads", "1"].map(str::to_owned));
    prepare_namespaces()?;
    let note = |row: usize, figure: String| {
        eprintln!("{}: {}: {figure}", program.name, ROWS[row]);
        println!("{figure}");
    };
    let time = |took: Option<Duration>| match took {
        Some(took) => format!("{:.2} s", took.as_secs_f64()),
        None => format!("over {} s", plan.limit.as_secs_f64()),
    };
    let mut cluster = Cluster::start(&program, plan)?;
    note(0, time(Some(cluster.form()?)));
    cluster.await_replication()?;
    cluster.disconnect();
    std::thread::sleep(SETTLING);
    note(1, format!("{:.1} kB/s", loopback_rate(plan.duration)? / cluster.size() as f64 / 1000.0));
    if plan.has_replicas {
        note(2, time(cluster.fail_over()?));
        note(3, time(cluster.fail_many(plan.shards * MASS_PERCENT / 100)?));
    }
    Ok(())
}

fn prepare_namespaces() -> Result<()> {
    // The pipe closes when the outer process is interrupted or killed.
    std::thread::spawn(|| {
        let _ = std::io::stdin().read(&mut [0]);
        std::process::exit(1);
    });
    let status = Command::new("ip").args(["link", "set", "lo", "up"]).status();
    let status = status.context("cannot start ip (of iproute2)")?;
    ensure!(status.success(), "the loopback device does not come up");
    // A node has two links to each other node, and this process one.
    let maximum = rustix::process::getrlimit(Resource::Nofile).maximum;
    Ok(rustix::process::setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// The bytes that the loopback device sends in a second, with the headers of TCP and IP.
fn loopback_rate(duration: Duration) -> Result<f64> {
    let sent = || {
        let devices = std::fs::read_to_string("/proc/net/dev").context("/proc/net/dev")?;
        parse::loopback_bytes(&devices).context("/proc/net/dev is not understood")
    };
    let (before, started) = (sent()?, std::time::Instant::now());
    std::thread::sleep(duration);
    Ok((sent()? - before) as f64 / started.elapsed().as_secs_f64())
}
