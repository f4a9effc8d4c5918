//! Slots move to other shards as a whole, with their keys, while clients write and everything
//! fails: nothing that was promised is lost, and each slot has one owner in the end.

use crate::night::{FEW, are_few, has_slot_versions, number, seeds};
use tessera_cluster::{ClusterConfig, Snapshot, ViewRole};
use tessera_sim::faults::Faults;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{Counts, DataOptions, HostId, Setup, Simulation, Violation};
use tessera_slot::{NodeId, SLOT_COUNT, Slot, SlotSet};

const DEFAULT_SEEDS: u64 = 60;
/// All nodes must agree, and have the same data, within this time after the last fault, in
/// milliseconds.
const SAME_WITHIN: u64 = 60_000;

/// A shard must not lose its last slot: then its nodes would go to others, and the slots' way could
/// not be told from the nodes'.
fn config(seed: u64) -> ClusterConfig {
    let allow_replica_migration = false;
    ClusterConfig {
        node_timeout: 2000,
        slot_versions: has_slot_versions(seed),
        allow_replica_migration,
        ..ClusterConfig::default()
    }
}

fn host_of(sim: &Simulation, id: NodeId) -> Option<HostId> {
    (0..sim.host_count()).find(|&host| sim.id(host) == Some(id))
}

/// Moves a slot that clients use, and perhaps its neighbors, to another primary, as a node of the
/// cluster sees them. Returns the slots if the move begins.
pub(crate) fn move_some(sim: &mut Simulation) -> Option<SlotSet> {
    let asked = sim.rng.below(sim.host_count() as u64) as HostId;
    let seen = sim.snapshot(asked)?;
    let used = sim.slots_in_use();
    let first = used[sim.rng.below(used.len() as u64) as usize].number();
    let last = first + sim.rng.below(100) as u16;
    let primaries = seen.members.iter().filter(|member| member.role == ViewRole::Primary);
    let (owners, others): (Vec<_>, Vec<_>) =
        primaries.partition(|member| Slot::new(first).is_some_and(|s| member.slots.contains(s)));
    let to = others.get(sim.rng.below(others.len().max(1) as u64) as usize)?;
    let owner = owners.first()?;
    let theirs = |slot: &Slot| owner.slots.contains(*slot);
    let slots: SlotSet = (first..=last).filter_map(Slot::new).take_while(theirs).collect();
    let from = host_of(sim, owner.id)?;
    sim.move_slots(from, &slots, to.id).then_some(slots)
}

/// Whoever moves slots, and changes his mind.
fn act(sim: &mut Simulation) {
    let host = sim.rng.below(sim.host_count() as u64) as HostId;
    match sim.rng.below(20) {
        0 => drop(sim.order(host, "CLUSTER CANCELSLOTMIGRATIONS")),
        1 => drop(sim.order(host, "FLUSHALL")),
        _ => {
            // A failover can undo a move by config epoch.
            if let Some(slots) = move_some(sim)
                && !has_slot_versions(sim.seed)
            {
                sim.allow_two_owners(&slots);
            }
        }
    }
}

/// Whether all nodes name one owner for each slot.
fn is_agreed(sim: &Simulation) -> bool {
    let owned = |seen: Snapshot| seen.members.iter().map(|member| member.slots.len()).sum();
    disagreement(sim).is_none() && sim.snapshot(0).map_or(0, owned) == SLOT_COUNT
}

/// The slots that are not in the shard that they were handed over to last, as their former owner
/// knew it.
fn undone(sim: &Simulation, setup: Setup) -> Vec<String> {
    let Some(seen) = sim.snapshot(0) else { return Vec::new() };
    let cutovers = sim.cutovers();
    let shard_of = |id| host_of(sim, id).map(|host| setup.shard_of(host));
    let mut undone = Vec::new();
    for slot in sim.slots_in_use() {
        let Some(last) = cutovers.iter().rev().find(|last| last.slots.contains(slot)) else {
            continue;
        };
        let owner = seen.members.iter().find(|member| member.slots.contains(slot));
        if owner.and_then(|owner| shard_of(owner.id)) != shard_of(last.to) {
            let owner = owner.and_then(|owner| host_of(sim, owner.id));
            undone.push(format!(
                "slot {slot}, moved at {} to {}, is host {owner:?}'s",
                last.at, last.to
            ));
        }
    }
    undone
}

/// Ends a run, and gives what was broken.
fn end(sim: &mut Simulation, setup: Setup) -> Result<(), String> {
    sim.run_for(5000);
    sim.stop_clients();
    sim.run_for(2000);
    if sim.run_while_looking_every(250, SAME_WITHIN, |sim| !is_agreed(sim)).is_none() {
        return Err(disagreement(sim).unwrap_or("some slots have no owner".to_owned()));
    }
    sim.expect_convergence(SAME_WITHIN);
    let verdict: Vec<Violation> = sim.verdict();
    let undone = undone(sim, setup);
    match (verdict.first(), undone.first()) {
        (Some(first), _) => Err(format!("{first:#?} and {} more", verdict.len() - 1)),
        (None, Some(first)) => Err(first.clone()),
        (None, None) => Ok(()),
    }
}

fn must_end_well(sim: &mut Simulation, setup: Setup) {
    if let Err(why) = end(sim, setup) {
        for (at, host, text) in &sim.log {
            eprintln!("{at:>8} host {host}: {text}");
        }
        panic!("seed {}: {why}", sim.seed);
    }
}

fn add(sum: &mut Counts, counts: Counts) {
    sum.acknowledged += counts.acknowledged;
    sum.promised += counts.promised;
    sum.claimed += counts.claimed;
    sum.moved += counts.moved;
    sum.reclaimed += counts.reclaimed;
}

fn run_seeds(seeds: &[u64]) {
    let mut sum = Counts::default();
    for &seed in seeds {
        let setup = Setup { shards: 3, replicas: 1 + seed as usize % 2 };
        let options = DataOptions { repl_timeout: 3000, ..DataOptions::default() };
        let mut sim = setup.resumed_with_data(seed, config(seed), options);
        sim.run_for(4000);
        let every = [300, 600, 1200][seed as usize % 3];
        sim.suffer_while(Faults { duration: 12_000, every }, act);
        must_end_well(&mut sim, setup);
        add(&mut sum, sim.counts());
    }
    println!("{sum:?}");
    assert!(sum.moved > 0 || are_few(seeds), "no slot was moved");
}

#[test]
fn whole_slots_move_under_faults() {
    run_seeds(&seeds(FEW));
}

#[test]
#[ignore = "full tier: long"]
fn more_seeds_under_faults() {
    run_seeds(&Vec::from_iter(FEW..DEFAULT_SEEDS));
}

#[test]
#[ignore = "full tier: long"]
fn without_faults_moving_slots_loses_nothing() {
    let mut sum = Counts::default();
    for seed in seeds(DEFAULT_SEEDS / 5) {
        let setup = Setup { shards: 3, replicas: 1 };
        let options = DataOptions { clients: 10, ..DataOptions::default() };
        let mut sim = setup.resumed_with_data(seed, config(seed), options);
        sim.run_for(4000);
        for _ in 0..30 {
            move_some(&mut sim);
            if sim.rng.below(5) == 0 {
                let host = sim.rng.below(3) as HostId;
                sim.order(host, "CLUSTER CANCELSLOTMIGRATIONS");
            }
            let pause = sim.rng.below(600);
            sim.run_for(pause);
        }
        must_end_well(&mut sim, setup);
        assert_eq!(sim.lost_writes(), Vec::<String>::new(), "seed {seed}");
        add(&mut sum, sim.counts());
    }
    println!("{sum:?}");
    assert!(sum.moved > 100 || number("TESSERA_SIM_SEED").is_some(), "{sum:?}");
}
