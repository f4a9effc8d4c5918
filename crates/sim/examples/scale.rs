//! How a cluster does as it grows: `cargo run --release -p tessera-sim --example scale -- 10 100`
//!
//! For each number of nodes, half of them replicas, on virtual time: how long the nodes take to
//! agree after CLUSTER MEET, how long after a primary's process has died until writes are taken
//! again, and until all nodes know it, how long until a node that comes back is one of them again,
//! and what the bus costs. A second cluster with data and clients then moves slots as a whole.
//! `docs/scale.md` has the results.

use tessera_cluster::{Cluster, ClusterConfig};
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{DataOptions, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

/// The longest time that anything may take, in virtual milliseconds.
const LIMIT: u64 = 300_000;
/// How often it is looked whether something has come about, in virtual milliseconds.
const LOOK_EVERY: u64 = 50;
/// How long the bus is measured, in virtual milliseconds: each node is pinged within this time.
const MEASURED: u64 = 7600;

fn main() {
    println!(
        "| nodes | agreement | writes again | all know | healed | KB/s a node | packets/s a node |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    let sizes: Result<Vec<usize>, _> = std::env::args().skip(1).map(|word| word.parse()).collect();
    let sizes = sizes.expect("numbers of nodes");
    for nodes in &sizes {
        measure(Setup { shards: nodes / 2, replicas: 1 });
    }
    println!("\n| nodes | pause of a hand-over | all know |\n| --- | --- | --- |");
    for nodes in sizes {
        measure_move(Setup { shards: nodes / 2, replicas: 1 });
    }
}

/// Moves a slot that clients use. The oracle judges all that they were told.
fn measure_move(setup: Setup) {
    let mut sim = setup.resumed_with_data(1, ClusterConfig::default(), DataOptions::default());
    sim.run_for(3000);
    let slot = sim.slots_in_use()[0];
    let owns = |host: &usize| sim.cluster(*host).is_some_and(|it| it.claims().slots.contains(slot));
    let source = (0..setup.shards).find(owns).expect("all slots are served");
    let successor = (source + 1) % setup.shards;
    let target = sim.id(successor).expect("it runs");
    assert!(sim.move_slots(source, &SlotSet::from_iter([slot]), target));
    let deadline = sim.now + LIMIT;
    let is_paused = |reply: String| reply.contains("failover-");
    while !sim.order(source, "CLUSTER GETSLOTMIGRATIONS").is_some_and(is_paused) {
        assert!(sim.now < deadline, "the hand-over does not begin");
        sim.run_for(1);
    }
    let paused = sim.now;
    let serves = |sim: &Simulation| {
        let view = sim.cluster(successor).and_then(Cluster::routing_view);
        view.is_some_and(|view| view.is_mine(slot) && !view.provisional.contains(slot))
    };
    sim.run_while_looking_every(1, LIMIT, |sim| !serves(sim)).expect("it is confirmed");
    let served = sim.now - paused;
    let knows = |sim: &Simulation, host| {
        let view = sim.cluster(host).and_then(Cluster::routing_view);
        view.is_some_and(|view| view.owner(slot).is_some_and(|owner| owner.id == target))
    };
    let all_know = |sim: &Simulation| (0..setup.nodes()).all(|host| knows(sim, host));
    sim.run_while_looking_every(1, LIMIT, |sim| !all_know(sim)).expect("all hear of it");
    println!("| {} | {served} ms | {} ms |", setup.nodes(), sim.now - paused);
    sim.run_for(500);
    sim.stop_clients();
    sim.run_for(500);
    let (violations, lost) = (sim.verdict(), sim.lost_writes());
    assert!(violations.is_empty() && lost.is_empty(), "{violations:?}, lost: {lost:?}");
}

fn measure(setup: Setup) {
    let began = std::time::Instant::now();
    let report = |what: &str, sim: &Simulation| {
        let took = began.elapsed().as_secs();
        eprintln!(
            "{} nodes: {what} at {} ms, after {took} s of this machine",
            setup.nodes(),
            sim.now
        );
    };
    let config = ClusterConfig::default();
    let mut sim = setup.formed(1, config);
    report("all know all others", &sim);
    let agree = |sim: &Simulation| disagreement(sim).is_some();
    sim.run_while_looking_every(LOOK_EVERY, LIMIT, agree).expect("they agree");
    let agreed = sim.now;
    report("all agree", &sim);

    sim.run_for(1000);
    let before = sim.bus_traffic();
    sim.run_for(MEASURED);
    let after = sim.bus_traffic();
    report("the bus was measured", &sim);
    let rate = |count: u64| count as f64 * 1000.0 / MEASURED as f64 / setup.nodes() as f64;

    let dead = sim.id(0).expect("it runs");
    let replica = setup.shards;
    sim.kill(0);
    let killed = sim.now;
    sim.run_while(LIMIT, |sim| !sim.takes_writes(replica)).expect("the replica takes over");
    let served = sim.now - killed;
    let knows = |sim: &Simulation, host| {
        let view = sim.cluster(host).and_then(Cluster::routing_view);
        view.is_some_and(|view| view.owner(Slot::MIN).is_some_and(|owner| owner.id != dead))
    };
    let all_know = |sim: &Simulation| (1..setup.nodes()).all(|host| knows(sim, host));
    sim.run_while_looking_every(10, LIMIT, |sim| !all_know(sim)).expect("all hear of it");
    let known = sim.now - killed;

    report("all know the new primary", &sim);
    sim.run_for(1000);
    sim.start(0);
    let back = sim.now;
    sim.run_while_looking_every(LOOK_EVERY, LIMIT, agree).expect("it is one of them again");
    println!(
        "| {} | {:.1} s | {served} ms | {known} ms | {:.1} s | {:.1} | {:.0} |",
        setup.nodes(),
        agreed as f64 / 1000.0,
        (sim.now - back) as f64 / 1000.0,
        rate(after.bytes - before.bytes) / 1000.0,
        rate(after.packets - before.packets),
    );
}
