//! How a cluster does as it grows:
//! `cargo run --profile fast -p tessera-sim --example scale -- 10 100`
//!
//! Each number of nodes, half of them replicas, gets one cluster on virtual time. It forms, idles,
//! loses a primary and gets it back, moves slots, and at last loses 45 % of its primaries at once.
//! A second cluster with data and clients then moves a slot as a whole; `--no-cutover` leaves that
//! out. Each figure goes to stderr as soon as it is known, and the table to stdout at the end.
//! `docs/reference/scale.md` has the results.

use std::process::ExitCode;
use std::time::Instant;

use tessera_cluster::{Cluster, ClusterConfig, ClusterState, RoutingView};
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{DataOptions, Setup, Simulation};
use tessera_slot::{NodeId, Slot, SlotSet};

/// The longest time that anything may take, in virtual milliseconds.
const LIMIT: u64 = 300_000;
/// The time between two looks at whether all nodes agree, in virtual milliseconds.
const LOOK_EVERY: u64 = 50;
/// How long the bus is measured, in virtual milliseconds: each node is pinged within this time.
const WINDOW: u64 = 7600;
/// The time between two moves of a resharding, in virtual milliseconds.
const MOVE_EVERY: u64 = 250;
/// The share of the primaries that die at once, in percent. The number is rounded down.
const MASS_PERCENT: usize = 45;
/// The fewest nodes of which that share is a primary.
const NODES_MIN: usize = 6;

fn main() -> ExitCode {
    let (flags, sizes): (Vec<_>, Vec<_>) =
        std::env::args().skip(1).partition(|word| word == "--no-cutover");
    let is_size = |nodes: &usize| *nodes >= NODES_MIN && nodes.is_multiple_of(2);
    let sizes: Option<Vec<usize>> =
        sizes.iter().map(|it| it.parse().ok().filter(is_size)).collect();
    let Some(sizes) = sizes.filter(|sizes| !sizes.is_empty()) else {
        eprintln!("usage: scale [--no-cutover] NODES...   (even numbers, at least {NODES_MIN})");
        return ExitCode::FAILURE;
    };
    let mut columns = Vec::new();
    for nodes in sizes {
        let setup = Setup { shards: nodes / 2, replicas: 1 };
        let mut column = Column { nodes, began: Instant::now(), figures: Vec::new() };
        measure(setup, &mut column);
        if flags.is_empty() {
            measure_cutover(setup, &mut column);
        }
        columns.push(column);
    }
    print_table(&columns);
    ExitCode::SUCCESS
}

/// The figures of one size, by the names of their rows.
struct Column {
    nodes: usize,
    began: Instant,
    figures: Vec<(&'static str, String)>,
}

impl Column {
    fn note(&mut self, row: &'static str, figure: String) {
        let took = self.began.elapsed().as_secs();
        eprintln!("{} nodes, after {took} s of this machine: {row}: {figure}", self.nodes);
        self.figures.push((row, figure));
    }
}

fn print_table(columns: &[Column]) {
    let heads: Vec<String> = columns.iter().map(|it| format!("{} nodes", it.nodes)).collect();
    println!("| | {} |\n|{}", heads.join(" | "), " --- |".repeat(columns.len() + 1));
    for (at, (row, _)) in columns[0].figures.iter().enumerate() {
        let cells: Vec<&str> = columns.iter().map(|it| it.figures[at].1.as_str()).collect();
        println!("| {row} | {} |", cells.join(" | "));
    }
}

fn measure(setup: Setup, column: &mut Column) {
    let sim = &mut setup.formed(1, ClusterConfig::default());
    column.note("all know all others after CLUSTER MEET", seconds(sim.now));
    await_agreement(sim);
    column.note("all agree after CLUSTER MEET and REPLICATE", seconds(sim.now));

    pass(sim, 1000);
    let idle = Window::open(sim);
    column.note("a node sends while idle", idle.close(sim));

    fail_over(sim, setup, column);

    sim.start(0);
    let back = sim.now;
    await_agreement(sim);
    column.note("a restarted node has rejoined", seconds(sim.now - back));

    pass(sim, 1000);
    let resharding = Window::open(sim);
    reshard(sim, setup);
    column.note("a node sends during a resharding", resharding.close(sim));

    await_agreement(sim);
    fail_many(sim, setup, column);
}

/// Kills the primary of the first shard.
fn fail_over(sim: &mut Simulation, setup: Setup, column: &mut Column) {
    let replica = setup.shards;
    let successor = id(sim, replica);
    let window = Window::open(sim);
    sim.kill(0);
    wait(sim, 10, |sim| sim.takes_writes(replica)).expect("the replica takes over");
    let served = seconds(sim.now - window.start);
    column.note("a replica takes writes after its primary's process has died", served);
    await_views(sim, 10, |view| owns(view, successor, Slot::MIN)).expect("all hear of it");
    column.note("all nodes know the new primary", seconds(sim.now - window.start));
    column.note("a node sends during a failover", window.close(sim));
}

/// Moves slots for one window. The other shards give their last slot to the first in turn.
fn reshard(sim: &mut Simulation, setup: Setup) {
    let (to, sources) = (setup.shards, setup.shards - 1);
    for number in 0..(WINDOW / MOVE_EVERY) as usize {
        let from = 1 + number % sources;
        let slot = slot_at(setup.slots_of(from).1 - number / sources);
        let (source, target) = (id(sim, from), id(sim, to));
        let steps = [
            (to, format!("IMPORTING {source}")),
            (from, format!("MIGRATING {target}")),
            (to, format!("NODE {target}")),
            (from, format!("NODE {target}")),
        ];
        for (host, order) in steps {
            assert!(sim.set_slot(host, slot, &order), "SETSLOT {slot} {order} is refused");
            pass(sim, 1);
        }
        pass(sim, MOVE_EVERY - 4);
    }
}

/// Kills many primaries at once. They are those of the shards after the first.
fn fail_many(sim: &mut Simulation, setup: Setup, column: &mut Column) {
    let shards = 1..=setup.shards * MASS_PERCENT / 100;
    let successor = |shard| (id(sim, setup.shards + shard), slot_at(setup.slots_of(shard).0));
    let successors: Vec<(NodeId, Slot)> = shards.clone().map(successor).collect();
    let window = Window::open(sim);
    shards.for_each(|host| sim.kill(host));
    // A node that has not noticed anything yet says ok too, so the owners are checked as well.
    let serves = |view: &RoutingView| {
        view.state == ClusterState::Ok && successors.iter().all(|&(id, slot)| owns(view, id, slot))
    };
    let served = await_views(sim, 10, serves);
    let served = served.map_or_else(|| format!("over {}", seconds(LIMIT)), seconds);
    column.note("all slots are served after 45 % of the primaries have died", served);
    column.note("a node sends during that mass failure", window.close(sim));
}

/// Moves a slot that clients use. The oracle judges all that they were told.
fn measure_cutover(setup: Setup, column: &mut Column) {
    let sim = &mut setup.resumed_with_data(1, ClusterConfig::default(), DataOptions::default());
    pass(sim, 3000);
    let slot = sim.slots_in_use()[0];
    let has = |host: &usize| sim.cluster(*host).is_some_and(|it| it.claims().slots.contains(slot));
    let source = (0..setup.shards).find(has).expect("all slots are served");
    let successor = (source + 1) % setup.shards;
    let target = id(sim, successor);
    assert!(sim.move_slots(source, &SlotSet::from_iter([slot]), target));
    let is_paused = |reply: String| reply.contains("failover-");
    wait(sim, 1, |sim| sim.order(source, "CLUSTER GETSLOTMIGRATIONS").is_some_and(is_paused))
        .expect("the cutover begins");
    let paused = sim.now;
    let serves = |sim: &mut Simulation| {
        let view = sim.cluster(successor).and_then(Cluster::routing_view);
        view.is_some_and(|view| view.is_mine(slot) && !view.provisional.contains(slot))
    };
    let served = wait(sim, 1, serves).expect("it is confirmed");
    column.note("writes wait at the cutover of a slot", format!("{served} ms"));
    await_views(sim, 1, |view| owns(view, target, slot)).expect("all hear of it");
    column.note("all nodes know the slot's new owner", format!("{} ms", sim.now - paused));
    pass(sim, 500);
    sim.stop_clients();
    pass(sim, 500);
    let (violations, lost) = (sim.verdict(), sim.lost_writes());
    assert!(violations.is_empty() && lost.is_empty(), "{violations:?}, lost: {lost:?}");
}

/// A time in which the bus is measured.
struct Window {
    start: u64,
    bytes: u64,
    packets: u64,
}

impl Window {
    fn open(sim: &Simulation) -> Window {
        let traffic = sim.bus_traffic();
        Window { start: sim.now, bytes: traffic.bytes, packets: traffic.packets }
    }

    /// Runs to the window's end, and gives what a running node has sent in a second. An event that
    /// has taken longer than [`WINDOW`] is measured over its whole time.
    fn close(self, sim: &mut Simulation) -> String {
        pass(sim, (self.start + WINDOW).saturating_sub(sim.now));
        let running = (0..sim.host_count()).filter_map(|host| sim.cluster(host)).count();
        let millis = sim.now - self.start;
        let rate = |count: u64| count as f64 * 1000.0 / millis as f64 / running as f64;
        let traffic = sim.bus_traffic();
        let (bytes, packets) =
            (rate(traffic.bytes - self.bytes), rate(traffic.packets - self.packets));
        format!("{:.1} kB/s, {packets:.0} packets/s", bytes / 1000.0)
    }
}

/// Lets time pass. The log is dropped on the way, since that of a large cluster takes gigabytes.
fn pass(sim: &mut Simulation, millis: u64) {
    let end = sim.now + millis;
    while sim.now < end {
        sim.run_until(end.min(sim.now + LOOK_EVERY));
        sim.log.clear();
    }
}

/// The time until a condition holds, which is looked at after each step; `None` at the limit.
fn wait(
    sim: &mut Simulation,
    step: u64,
    mut holds: impl FnMut(&mut Simulation) -> bool,
) -> Option<u64> {
    let start = sim.now;
    while !holds(sim) {
        if sim.now - start >= LIMIT {
            return None;
        }
        pass(sim, step);
    }
    Some(sim.now - start)
}

/// Whether all running nodes say yes. The node that said no last time, `next`, is asked first, so
/// most looks ask one node.
fn all_say(sim: &Simulation, next: &mut usize, says_yes: impl Fn(&Cluster) -> bool) -> bool {
    let mut hosts = (*next..sim.host_count()).chain(0..*next);
    let objector = hosts.find(|&host| sim.cluster(host).is_some_and(|node| !says_yes(node)));
    *next = objector.unwrap_or(0);
    objector.is_none()
}

/// The time until a condition holds in the views of all running nodes; `None` at the limit.
fn await_views(
    sim: &mut Simulation,
    step: u64,
    holds: impl Fn(&RoutingView) -> bool,
) -> Option<u64> {
    let mut next = 0;
    let says_yes = |node: &Cluster| node.routing_view().is_some_and(|view| holds(&view));
    wait(sim, step, |sim| all_say(sim, &mut next, says_yes))
}

/// Runs until all nodes agree. The costly full check runs only once all have the same members.
fn await_agreement(sim: &mut Simulation) {
    let mut next = 0;
    let agreed = wait(sim, LOOK_EVERY, |sim| {
        let members = sim.snapshot(0).expect("it runs").members;
        let is_same =
            |node: &Cluster| node.state() == ClusterState::Ok && node.snapshot().members == members;
        all_say(sim, &mut next, is_same) && disagreement(sim).is_none()
    });
    assert!(agreed.is_some(), "the nodes do not agree: {:?}", disagreement(sim));
}

fn owns(view: &RoutingView, node: NodeId, slot: Slot) -> bool {
    view.owner(slot).is_some_and(|owner| owner.id == node)
}

fn id(sim: &Simulation, host: usize) -> NodeId {
    sim.id(host).expect("it runs")
}

fn slot_at(index: usize) -> Slot {
    Slot::from_low_bits(index as u16)
}

fn seconds(millis: u64) -> String {
    format!("{:.2} s", millis as f64 / 1000.0)
}
