//! Slots move key by key while clients write and follow ASK, and the oracle judges what they see.

use crate::night::seeds;
use tessera_cluster::ClusterConfig;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{DataOptions, HostId, Setup, World};
use tessera_slot::Slot;

const SETUP: Setup = Setup { shards: 3, replicas: 1 };
/// The steps of one move.
const STEPS: u64 = 5;

fn begin(seed: u64) -> World {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let options = DataOptions { clients: 10, ..DataOptions::default() };
    let mut world = SETUP.resumed_with_data(seed, config, options);
    world.run_for(8000);
    world
}

/// The shard that owns a key at the beginning, and the next one.
pub(crate) fn shards_for(key: &[u8]) -> [usize; 2] {
    let from = (0..SETUP.shards).find(|&of| Slot::of_key(key).index() <= SETUP.slots_of(of).1);
    let from = from.expect("every slot has an owner");
    [from, (from + 1) % SETUP.shards]
}

/// Runs CLUSTER SETSLOT to its end. True if it succeeds.
pub(crate) fn set_slot(world: &mut World, host: HostId, slot: Slot, order: &str) -> bool {
    world.begin_set_slot(host, slot, order);
    loop {
        match world.set_slot_outcome(host) {
            Some(is_done) => return is_done,
            None => world.run_for(1),
        }
    }
}

#[track_caller]
pub(crate) fn await_agreement(world: &mut World) {
    world.run_while_looking_every(250, 40_000, |world| disagreement(world).is_some());
    if let Some(why) = disagreement(world) {
        for (at, host, text) in &world.log {
            eprintln!("{at:>8} host {host}: {text}");
        }
        panic!("seed {}: {why}", world.seed);
    }
}

/// Takes one step of a move between the present primaries of two shards, and lets time pass.
fn take_step(world: &mut World, key: &[u8], step: u64) {
    let primary =
        |shard: HostId| if world.takes_writes(shard) { shard } else { shard + SETUP.shards };
    let (slot, [from, to]) = (Slot::of_key(key), shards_for(key).map(primary));
    let [source, target] = [from, to].map(|host| world.id(host).expect("it runs"));
    let is_done = match step {
        0 => set_slot(world, to, slot, &format!("IMPORTING {source}")),
        1 => set_slot(world, from, slot, &format!("MIGRATING {target}")),
        2 => world.move_key(key, from, to),
        3 => set_slot(world, to, slot, &format!("NODE {target}")),
        _ => set_slot(world, from, slot, &format!("NODE {target}")),
    };
    assert!(is_done, "seed {}: step {step} fails", world.seed);
    let pause = 200 + world.rng.below(1000);
    world.run_for(pause);
}

pub(crate) fn must_end_well(world: &mut World) {
    world.run_for(5000);
    world.stop_clients();
    world.run_for(2000);
    await_agreement(world);
    world.expect_convergence(60_000);
    assert_eq!(world.verdict(), [], "seed {}", world.seed);
}

#[test]
fn without_faults_moving_keys_loses_nothing() {
    for seed in seeds(4) {
        let mut world = begin(seed);
        for key in world.movable_keys() {
            (0..STEPS).for_each(|step| take_step(&mut world, &key, step));
        }
        must_end_well(&mut world);
        assert!(world.counts().claimed > 0);
        assert_eq!(world.lost_writes(), Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
fn a_move_goes_on_after_a_failover_of_either_side_at_any_step() {
    for seed in seeds(4 * STEPS) {
        let mut world = begin(seed);
        let keys = world.movable_keys();
        let key = &keys[world.rng.below(keys.len() as u64) as usize];
        let victim = shards_for(key)[seed as usize % 2];
        for step in 0..STEPS {
            take_step(&mut world, key, step);
            if step == seed % STEPS {
                world.kill(victim);
                world.run_for(6000);
            }
        }
        world.start(victim);
        must_end_well(&mut world);
    }
}
