//! Slots move key by key while clients write and follow ASK, and the oracle judges what they see.

use crate::night::seeds;
use tessera_cluster::ClusterConfig;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{DataOptions, HostId, Setup, Simulation};
use tessera_slot::Slot;

const SETUP: Setup = Setup { shards: 3, replicas: 1 };
/// The steps of one move.
const STEPS: u64 = 5;

fn begin(seed: u64) -> Simulation {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let options = DataOptions { clients: 10, ..DataOptions::default() };
    let mut sim = SETUP.resumed_with_data(seed, config, options);
    sim.run_for(8000);
    sim
}

/// The shard that owns a key at the beginning, and the next one.
pub(crate) fn shards_for(key: &[u8]) -> [usize; 2] {
    let from = (0..SETUP.shards).find(|&of| Slot::of_key(key).index() <= SETUP.slots_of(of).1);
    let from = from.expect("every slot has an owner");
    [from, (from + 1) % SETUP.shards]
}

/// Runs CLUSTER SETSLOT to its end. True if it succeeds.
pub(crate) fn set_slot(sim: &mut Simulation, host: HostId, slot: Slot, order: &str) -> bool {
    sim.begin_set_slot(host, slot, order);
    loop {
        match sim.set_slot_outcome(host) {
            Some(is_done) => return is_done,
            None => sim.run_for(1),
        }
    }
}

#[track_caller]
pub(crate) fn await_agreement(sim: &mut Simulation) {
    sim.run_while_looking_every(250, 40_000, |sim| disagreement(sim).is_some());
    if let Some(why) = disagreement(sim) {
        for (at, host, text) in &sim.log {
            eprintln!("{at:>8} host {host}: {text}");
        }
        panic!("seed {}: {why}", sim.seed);
    }
}

/// Takes one step of a move between the present primaries of two shards, and lets time pass.
fn take_step(sim: &mut Simulation, key: &[u8], step: u64) {
    let primary =
        |shard: HostId| if sim.takes_writes(shard) { shard } else { shard + SETUP.shards };
    let (slot, [from, to]) = (Slot::of_key(key), shards_for(key).map(primary));
    let [source, target] = [from, to].map(|host| sim.id(host).expect("it runs"));
    let is_done = match step {
        0 => set_slot(sim, to, slot, &format!("IMPORTING {source}")),
        1 => set_slot(sim, from, slot, &format!("MIGRATING {target}")),
        2 => sim.move_key(key, from, to),
        3 => set_slot(sim, to, slot, &format!("NODE {target}")),
        _ => set_slot(sim, from, slot, &format!("NODE {target}")),
    };
    assert!(is_done, "seed {}: step {step} fails", sim.seed);
    let pause = 200 + sim.rng.below(1000);
    sim.run_for(pause);
}

pub(crate) fn must_end_well(sim: &mut Simulation) {
    sim.run_for(5000);
    sim.stop_clients();
    sim.run_for(2000);
    await_agreement(sim);
    sim.expect_convergence(60_000);
    assert_eq!(sim.verdict(), [], "seed {}", sim.seed);
}

#[test]
fn without_faults_moving_keys_loses_nothing() {
    for seed in seeds(4) {
        let mut sim = begin(seed);
        for key in sim.movable_keys() {
            (0..STEPS).for_each(|step| take_step(&mut sim, &key, step));
        }
        must_end_well(&mut sim);
        assert!(sim.counts().claimed > 0);
        assert_eq!(sim.lost_writes(), Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
#[ignore = "full tier: long"]
fn a_move_goes_on_after_a_failover_of_either_side_at_any_step() {
    for seed in seeds(4 * STEPS) {
        let mut sim = begin(seed);
        let keys = sim.movable_keys();
        let key = &keys[sim.rng.below(keys.len() as u64) as usize];
        let victim = shards_for(key)[seed as usize % 2];
        for step in 0..STEPS {
            take_step(&mut sim, key, step);
            if step == seed % STEPS {
                sim.kill(victim);
                sim.run_for(6000);
            }
        }
        sim.start(victim);
        must_end_well(&mut sim);
    }
}
