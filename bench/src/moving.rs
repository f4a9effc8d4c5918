//! Measures how long a slot migration takes, and how it affects the clients of the cluster.
//!
//! Three primaries hold the keys. Clients read and write at half of what the cluster can do, or as
//! fast as they can. Meanwhile the first node gives slots to the second: as a whole, by CLUSTER
//! MIGRATESLOTS, or key by key, by `redis-cli --cluster reshard`. One more client writes to the
//! last of these slots again and again. The pause at the cutover is the time of its write that gets
//! MOVED. Its longest wait may also be one for a core.
//!
//! The load keeps a fixed pace, and its p99 is given twice. The *response time* counts from when a
//! request was sent. The time *from due* also counts its wait behind the requests before it. Only
//! that one shows a long stall, but it shows the machine's stalls too. So the same load runs once
//! more after the move, as a control.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tessera_cli::table::{Table, ratio, thousands};
use tessera_client::{Client, ClientError, Reply};
use tessera_load::{self as load, Load, Order, Outcome, Pace};
use tessera_slot::Slot;

use crate::compare::median;
use crate::server::{Program, Server};
use crate::workload::{Workload, set_all};

/// Primaries of a cluster.
const NODES: usize = 3;
/// How long the slots may take to move.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long the same clients are measured without a move.
const BASELINE: Duration = Duration::from_secs(10);
/// For how many seconds the cluster's full speed is measured. Single seconds differ by half, with
/// the cores on which the system places the threads.
const SPEED_SAMPLES: usize = 5;
/// Members that are added to the sorted set at once.
const PORTION: u64 = 1000;

/// The options of a measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The servers, each in a cluster of its own kind.
    pub programs: Vec<Program>,
    /// Keys in the whole cluster.
    pub keys: u64,
    /// How many slots move.
    pub slots: u16,
    /// Members of a sorted set among the keys that move; 0: there is none.
    pub members: u64,
    /// How often the last slot then goes back and forth, for a percentile of the pause.
    pub cutovers: usize,
    /// Connections.
    pub connections: usize,
    /// Bytes of a value.
    pub value_size: usize,
    /// Clients only write, to the node whose slots move, as fast as they can.
    pub flood: bool,
    /// The `redis-cli` that moves slots key by key; `None`: they move only as a whole.
    pub tool: Option<PathBuf>,
    /// The core that the servers run on; `None`: any.
    pub server_core: Option<usize>,
}

/// How slots move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Whole,
    KeyByKey,
}

/// The times that writes to a slot on the move have taken.
#[derive(Default)]
struct Waits {
    /// The writes that were sent on to a new owner.
    cutovers: Vec<Duration>,
    longest: Duration,
}

impl Waits {
    /// This percentile of the cutovers, in milliseconds.
    fn cutover_ms(&self, percent: usize) -> f64 {
        let mut all = self.cutovers.clone();
        all.sort_unstable();
        let at = (all.len() * percent).div_ceil(100).saturating_sub(1);
        all.get(at).map_or(0.0, |wait| wait.as_secs_f64() * 1000.0)
    }
}

/// The measurements of one slot migration.
struct Moved {
    took: Duration,
    keys: u64,
    /// The load before the move, meanwhile, and after it.
    loads: [Outcome; 3],
    waits: Waits,
}

/// Measures each server in turn and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    println!(
        "{} slots of {} keys of {} B in a cluster of {NODES}, {} connections, {}",
        plan.slots,
        plan.keys,
        plan.value_size,
        plan.connections,
        if plan.flood { "which write as fast as they can" } else { "at half of its speed" },
    );
    let mut table =
        Table::new(&["server", "way", "s", "k keys/s", "k ops/s", "hand-over ms", "longest ms"]);
    let mut tails =
        Table::new(&["server", "way", "p99 us", "before", "meanwhile", "ratio", "after", "ratio"]);
    for program in &plan.programs {
        for way in [Way::Whole, Way::KeyByKey] {
            if way == Way::KeyByKey && plan.tool.is_none() {
                continue;
            }
            let name = if way == Way::Whole { "whole" } else { "key by key" };
            eprintln!("{}: {name}", program.name);
            let moved = match measure(plan, program, way) {
                Ok(moved) => moved,
                Err(error) => {
                    eprintln!("{}, {name}: {error:#}", program.name);
                    continue;
                }
            };
            table.row([
                program.name.clone(),
                name.to_owned(),
                format!("{:.2}", moved.took.as_secs_f64()),
                thousands(moved.keys as f64 / moved.took.as_secs_f64()),
                thousands(moved.loads[1].throughput()),
                format!("{:.1}", moved.waits.cutover_ms(100)),
                format!("{:.1}", moved.waits.longest.as_secs_f64() * 1000.0),
            ]);
            for (kind, [before, meanwhile, after]) in p99s(&moved.loads) {
                tails.row([
                    program.name.clone(),
                    name.to_owned(),
                    kind.to_owned(),
                    format!("{before:.0}"),
                    format!("{meanwhile:.0}"),
                    ratio(meanwhile, before),
                    format!("{after:.0}"),
                    ratio(after, before),
                ]);
            }
        }
    }
    print!("{table}\n{tails}");
    Ok(())
}

/// The p99 of each load in microseconds, by each way to count it. A flood has no pace.
fn p99s(loads: &[Outcome; 3]) -> Vec<(&'static str, [f64; 3])> {
    let latencies = loads.each_ref().map(|load| load.latency_us(0.99));
    if loads[0].response_times.is_empty() {
        return vec![("response time", latencies)];
    }
    let response_time = |load: &Outcome| load.response_times.value_at_quantile(0.99) as f64 / 1e3;
    vec![("response time", loads.each_ref().map(response_time)), ("from due", latencies)]
}

fn measure(plan: &Plan, program: &Program, way: Way) -> Result<Moved> {
    let nodes = Server::start_cluster(program, plan.server_core, NODES)?;
    let once = set_all(plan.keys, plan.value_size, plan.connections);
    load::run_in_cluster(&map(&nodes)?, &once)?;
    add_sorted_set(plan, &nodes[0])?;
    let keys = |nodes: &[Server]| nodes.iter().map(Server::keys).sum::<Result<u64>>();
    let (all, others) = (keys(&nodes)?, keys(&nodes[1..2])?);

    let workload = if plan.flood { Workload::Set } else { Workload::Mixed };
    let full = Load {
        templates: workload.templates(plan.value_size),
        pipeline: if plan.flood { 16 } else { 1 },
        order: Order::Random { space: plan.keys },
        duration: Some(Duration::from_secs(1)),
        ..once
    };
    let speed = median_speed(&targets(plan, &nodes)?, &full)?;
    let paced = Load { pace: (!plan.flood).then_some(Pace::Fixed(speed / 2.0)), ..full };
    let before = baseline(plan, &nodes, &paced)?;

    let (took, meanwhile, waits) = under_load(plan, &nodes, &paced, || {
        let started = Instant::now();
        match way {
            Way::Whole => move_whole(&nodes[0], &nodes[1], Slot::MIN, last_slot(plan))?,
            Way::KeyByKey => move_key_by_key(plan, &nodes)?,
        }
        let took = started.elapsed();
        await_cleanup(plan, &nodes[0]).map(|()| took)
    })?;
    let after = keys(&nodes)?;
    // The client that waits has a key of its own.
    ensure!(after == all + 1, "{all} keys before, {} after", after - 1);
    let keys = keys(&nodes[1..2])? - others;
    let control = baseline(plan, &nodes, &paced)?;
    if way == Way::Whole && plan.cutovers > 0 {
        repeat_cutovers(plan, &nodes, &paced)?;
    }
    Ok(Moved { took, keys, loads: [before, meanwhile, control], waits })
}

/// Measures the load while nothing moves.
fn baseline(plan: &Plan, nodes: &[Server], load: &Load) -> Result<Outcome> {
    let wait = || {
        std::thread::sleep(BASELINE);
        Ok(())
    };
    under_load(plan, nodes, load, wait).map(|((), outcome, _)| outcome)
}

/// Commands a second, as the median of several runs of a load.
fn median_speed(nodes: &[load::Node], load: &Load) -> Result<f64> {
    let run = |_| Ok(load::run_in_cluster(nodes, load)?.throughput());
    Ok(median(&(0..SPEED_SAMPLES).map(run).collect::<Result<Vec<f64>>>()?))
}

/// The nodes as their slots are now.
fn map(nodes: &[Server]) -> Result<Vec<load::Node>> {
    Ok(load::cluster(&nodes[0].node().address.to_string())?)
}

/// The nodes that clients talk to.
fn targets(plan: &Plan, nodes: &[Server]) -> Result<Vec<load::Node>> {
    let mut all = map(nodes)?;
    let source = nodes[0].node().address;
    all.retain(|node| !plan.flood || node.address == source);
    Ok(all)
}

/// The last slot that moves.
fn last_slot(plan: &Plan) -> Slot {
    Slot::new(plan.slots.saturating_sub(1)).unwrap_or_else(|| Slot::of_key(b""))
}

fn add_sorted_set(plan: &Plan, node: &Server) -> Result<()> {
    let mut client = node.client()?;
    let key = format!("{{{}}}sorted", last_slot(plan).tag());
    for first in (0..plan.members).step_by(PORTION as usize) {
        let mut words = vec!["ZADD".to_owned(), key.clone()];
        for number in first..plan.members.min(first + PORTION) {
            words.extend([number.to_string(), format!("member:{number}")]);
        }
        client.command(&words)?;
    }
    Ok(())
}

/// Acts while clients go on. Gives the action's result, what they saw, and one writer's waits.
fn under_load<T>(
    plan: &Plan,
    nodes: &[Server],
    load: &Load,
    action: impl FnOnce() -> Result<T>,
) -> Result<(T, Outcome, Waits)> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let loaded = scope.spawn(|| -> Result<Outcome> {
            let mut all = load::run_in_cluster(&targets(plan, nodes)?, load)?;
            let mut seconds = format!("{:.1}", all.latency_us(0.99) / 1000.0);
            while !is_over.load(Relaxed) {
                let more = load::run_in_cluster(&targets(plan, nodes)?, load)?;
                seconds += &format!(" {:.1}", more.latency_us(0.99) / 1000.0);
                all.latencies.add(&more.latencies).context("latencies of the same kind")?;
                all.response_times.add(&more.response_times).context("times of the same kind")?;
                (all.commands, all.elapsed) =
                    (all.commands + more.commands, all.elapsed + more.elapsed);
            }
            eprintln!("  p99 of each second, ms: {seconds}");
            Ok(all)
        });
        let waiting = scope.spawn(|| time_writes(plan, nodes, &is_over));
        let done = action();
        is_over.store(true, Relaxed);
        let loaded = loaded.join().expect("it does not panic");
        let waited = waiting.join().expect("it does not panic");
        Ok((done?, loaded.context("the load")?, waited.context("the client that waits")?))
    })
}

/// Waits until the source has deleted and freed the keys that have moved. Clients notice that too.
fn await_cleanup(plan: &Plan, source: &Server) -> Result<()> {
    let (mut client, deadline) = (source.client()?, Instant::now() + TIMEOUT);
    let count = ["CLUSTER", "COUNTKEYSINSLOT", &last_slot(plan).to_string()];
    while client.command(&count)?.integer() != Some(0)
        || source.info("memory", "lazyfree_pending_objects")? != "0"
    {
        ensure!(Instant::now() < deadline, "the source keeps the keys");
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Writes to the last of the slots until all is over, and follows redirections.
fn time_writes(plan: &Plan, nodes: &[Server], is_over: &AtomicBool) -> Result<Waits> {
    let key = format!("{{{}}}waits", last_slot(plan).tag());
    let mut clients = [nodes[0].client()?, nodes[1].client()?];
    let (mut at, mut waits) = (0, Waits::default());
    while !is_over.load(Relaxed) {
        let (asked, owner) = (Instant::now(), at);
        while !is_written(&mut clients, &mut at, &key)? {}
        let took = asked.elapsed();
        waits.longest = waits.longest.max(took);
        if at != owner {
            waits.cutovers.push(took);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(waits)
}

/// Tries once; false: it is to be tried again.
fn is_written(clients: &mut [Client; 2], at: &mut usize, key: &str) -> Result<bool> {
    let words = ["SET", key, "v"];
    let refused = match clients[*at].command(&words) {
        Ok(_) => return Ok(true),
        Err(ClientError::Refused(text)) => text,
        Err(error) => return Err(error.into()),
    };
    match refused.split(' ').next() {
        Some("MOVED") => *at = 1 - *at,
        Some("ASK") => {
            let other = &mut clients[1 - *at];
            other.command(&["ASKING"])?;
            other.command(&words)?;
            return Ok(true);
        }
        Some("TRYAGAIN") => {}
        _ => bail!(refused),
    }
    Ok(false)
}

/// Moves the last slot back and forth, and prints the pauses.
fn repeat_cutovers(plan: &Plan, nodes: &[Server], load: &Load) -> Result<()> {
    let slot = last_slot(plan);
    let ((), _, mut waits) = under_load(plan, nodes, load, || {
        for to in (0..2).cycle().take(plan.cutovers) {
            std::thread::sleep(Duration::from_millis(100));
            move_whole(&nodes[1 - to], &nodes[to], slot, slot)?;
        }
        Ok(())
    })?;
    // The first write went to the former owner.
    waits.cutovers.drain(..waits.cutovers.len().min(1));
    let [p50, p99, most] = [50, 99, 100].map(|percent| waits.cutover_ms(percent));
    let count = waits.cutovers.len();
    println!(
        "{count} hand-overs of one slot: p50 {p50:.1} ms, p99 {p99:.1} ms, longest {most:.1} ms"
    );
    Ok(())
}

fn move_whole(source: &Server, target: &Server, first: Slot, last: Slot) -> Result<()> {
    let (mut source, target) = (source.client()?, id(target)?);
    let [first, last] = [first, last].map(|slot| slot.to_string());
    let words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &first, &last, "NODE", &target];
    source.command(&words)?;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let state = state_of_first(&source.command(&["CLUSTER", "GETSLOTMIGRATIONS"])?)?;
        match state.as_str() {
            "success" => return Ok(()),
            "failed" | "cancelled" => bail!("the migration is {state}"),
            _ => ensure!(Instant::now() < deadline, "the slots are still on the move"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The word behind `state` in the first migration.
fn state_of_first(migrations: &Reply) -> Result<String> {
    let first = migrations.array().and_then(<[Reply]>::first).and_then(Reply::array);
    let fields = first.context("no migration is shown")?;
    let at = fields.iter().position(|field| field.text().as_deref() == Some("state"));
    let state = at.and_then(|at| fields.get(at + 1)).and_then(Reply::text);
    state.context("a migration has no state")
}

fn move_key_by_key(plan: &Plan, nodes: &[Server]) -> Result<()> {
    let tool = plan.tool.as_deref().context("--tool names a redis-cli")?;
    let [source, target] = [id(&nodes[0])?, id(&nodes[1])?];
    // The tool writes a dot for each key. A pipe would wake this thread for every one of them.
    let log = tempfile::NamedTempFile::new()?;
    let status = Command::new(tool)
        .args(["--cluster", "reshard", &nodes[0].node().address.to_string()])
        .args(["--cluster-from", &source, "--cluster-to", &target, "--cluster-yes"])
        .args(["--cluster-slots", &plan.slots.to_string()])
        .stdin(Stdio::null())
        .stdout(log.reopen()?)
        .status()
        .with_context(|| format!("cannot start {}", tool.display()))?;
    let said = std::fs::read_to_string(&log)?;
    let last = said.lines().last().unwrap_or_default();
    ensure!(status.success(), "{} says: {last}", tool.display());
    Ok(())
}

fn id(node: &Server) -> Result<String> {
    let id = node.client()?.command(&["CLUSTER", "MYID"])?.text();
    id.context("CLUSTER MYID answers no text")
}
