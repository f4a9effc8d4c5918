//! Both ends of a move of whole slots are cut off, and the majority elects the source's replica.

use crate::closed_log::{KEY, SHARDS, SOURCE, begin_move, wait, with_key_by_seed};
use tessera_sim::{HostId, World};
use tessera_slot::Slot;

const HEIR: HostId = SOURCE + SHARDS;
/// A replica of another shard, which joins again as a primary without slots.
const TARGET: HostId = 2 + SHARDS;
/// The seeds give different node IDs, which decide collisions of epochs.
const SEEDS: u64 = 8;
const LATER: &str = "{06S}later";

fn owns(world: &World, host: HostId) -> bool {
    world.cluster(host).expect("it runs").claims().slots.contains(Slot::of_key(KEY.as_bytes()))
}

fn with_empty_target(seed: u64) -> World {
    let mut world = with_key_by_seed(seed);
    world.command(TARGET, "RESET SOFT");
    world.meet(TARGET, SOURCE);
    world.run_for(6000);
    // The target must take a new epoch for its claim.
    world.command(1, "BUMPEPOCH");
    world.run_for(2000);
    world
}

/// Cuts `end` off from all hosts but the source and the target.
fn cut_off(world: &mut World, end: HostId) {
    for host in (0..world.host_count()).filter(|host| ![SOURCE, TARGET].contains(host)) {
        world.cut(host, end);
    }
}

fn write_to_the_heir_and_heal(world: &mut World) {
    wait(world, |world| world.takes_writes(HEIR));
    world.order(HEIR, &format!("SET {LATER} 1"));
    world.run_for(3000);
    assert!(world.has_key(HEIR, LATER.as_bytes()), "seed {}", world.seed);
    world.mend_network();
    world.run_for(6000);
    assert_ne!(owns(world, HEIR), owns(world, TARGET), "seed {}", world.seed);
}

fn serves(world: &World, host: HostId, key: &str) -> bool {
    owns(world, host) && world.has_key(host, key.as_bytes())
}

#[test]
fn a_source_in_the_minority_hands_nothing_over() {
    for seed in 0..SEEDS {
        let mut world = with_empty_target(seed);
        cut_off(&mut world, SOURCE);
        cut_off(&mut world, TARGET);
        begin_move(&mut world, SOURCE, TARGET);
        write_to_the_heir_and_heal(&mut world);
        assert!(serves(&world, HEIR, KEY) && serves(&world, HEIR, LATER), "seed {seed}");
        assert!(world.hand_overs().is_empty(), "seed {seed}");
    }
}

/// Only the source hears the target's claim. It is cut off too as soon as `is_due`.
fn cut_at_the_last_step(seed: u64, is_due: fn(&World) -> bool) -> World {
    let mut world = with_empty_target(seed);
    cut_off(&mut world, TARGET);
    begin_move(&mut world, SOURCE, TARGET);
    wait(&mut world, is_due);
    cut_off(&mut world, SOURCE);
    write_to_the_heir_and_heal(&mut world);
    world
}

/// The epochs decide, so the heir's writes can still be lost (`docs/resharding.md`).
#[test]
fn a_cut_at_the_claim_leaves_one_owner_with_the_older_keys() {
    let mut heir_wins = 0;
    for seed in 0..SEEDS {
        let world = cut_at_the_last_step(seed, |world| owns(world, TARGET));
        assert!(serves(&world, HEIR, KEY) || serves(&world, TARGET, KEY), "seed {seed}");
        heir_wins += u64::from(serves(&world, HEIR, LATER));
    }
    println!("the heir's writes survive in {heir_wins} of {SEEDS} seeds");
    assert!(heir_wins > 0, "the target always outbids the elected replica");
}

/// The target cannot tell this case from the one above, but here it has the only copy.
#[test]
fn a_target_does_not_always_yield_to_a_replica_that_has_deleted_the_keys() {
    let has_deleted = |world: &World| !world.has_key(HEIR, KEY.as_bytes());
    let worlds = (0..SEEDS).map(|seed| cut_at_the_last_step(seed, has_deleted));
    let target_wins = worlds.filter(|world| serves(world, TARGET, KEY)).count();
    println!("the only copy survives in {target_wins} of {SEEDS} seeds");
    assert!(target_wins > 0, "the only copy is always deleted");
}
