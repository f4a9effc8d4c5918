//! All keys of a slot have moved, and something fails around the target's SETSLOT NODE. The
//! target's shard has the only copy of the keys, so the source must not get the slot back.

use crate::key_by_key::{await_agreement, set_slot};
use crate::night::seeds;
use tessera_cluster::ClusterConfig;
use tessera_sim::{DataOptions, HostId, SaveFault, Setup, World};
use tessera_slot::Slot;

const KEY: &[u8] = b"{06S}";
const SOURCE: HostId = 0;
const TARGET: HostId = 1;
/// Five shards keep a majority when two primaries fail.
const SHARDS: usize = 5;

fn slot() -> Slot {
    Slot::of_key(KEY)
}

/// A cluster in which the key has moved, and the order that ends the move.
fn moved(seed: u64, replicas: usize) -> (World, String) {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let options = DataOptions { clients: 0, ..DataOptions::default() };
    let mut world = Setup { shards: SHARDS, replicas }.resumed_with_data(seed, config, options);
    world.run_for(5000);
    world.order(SOURCE, &format!("SET {} 1", KEY.escape_ascii()));
    let [source, target] = [SOURCE, TARGET].map(|host| world.id(host).expect("it runs"));
    assert!(set_slot(&mut world, TARGET, slot(), &format!("IMPORTING {source}")));
    assert!(set_slot(&mut world, SOURCE, slot(), &format!("MIGRATING {target}")));
    assert!(world.move_key(KEY, SOURCE, TARGET));
    world.run_for(100);
    (world, format!("NODE {target}"))
}

/// The target takes the slot while it hears nothing of the source's much higher epoch.
fn taken_by_a_low_epoch(seed: u64, replicas: usize) -> World {
    let (mut world, order) = moved(seed, replicas);
    for host in (0..world.host_count()).filter(|host| host % SHARDS != TARGET) {
        (0..=replicas).for_each(|nth| world.cut(host, TARGET + nth * SHARDS));
    }
    // Packets with the source's old epoch pile up. The others learn each new epoch.
    for host in [2, 3, 2, SOURCE] {
        world.command(host, "BUMPEPOCH");
        let first = world.cluster(host).and_then(|node| node.claims().slots.iter().next());
        let first = first.expect("it has slots");
        // A change of slots is announced at once.
        world.command(host, &format!("DELSLOTS {first}"));
        world.command(host, &format!("ADDSLOTS {first}"));
        world.run_for(250);
    }
    assert!(set_slot(&mut world, TARGET, slot(), &order));
    let epoch = |host| world.cluster(host).map(|node| node.claims().config_epoch);
    assert!(epoch(TARGET) < epoch(SOURCE));
    world.run_for(20);
    world
}

#[track_caller]
fn must_own(world: &mut World, host: HostId) {
    world.run_for(3000);
    await_agreement(world);
    let owns = world.cluster(host).is_some_and(|node| node.claims().slots.contains(slot()));
    assert!(owns, "seed {}: host {host} does not own the slot", world.seed);
}

#[test]
fn a_late_packet_of_the_source_does_not_cost_the_slot() {
    for seed in seeds(3) {
        let mut world = taken_by_a_low_epoch(seed, 0);
        world.mend(SOURCE, TARGET);
        world.run_for(20);
        world.mend_network();
        must_own(&mut world, TARGET);
        assert!(world.has_key(TARGET, KEY), "seed {seed}");
    }
}

#[test]
fn a_time_in_the_minority_does_not_cost_the_slot() {
    for seed in seeds(2) {
        let mut world = taken_by_a_low_epoch(seed, 0);
        world.run_for(3000);
        world.mend_network();
        must_own(&mut world, TARGET);
        assert!(world.has_key(TARGET, KEY), "seed {seed}");
    }
}

#[test]
fn a_restart_of_the_target_does_not_cost_the_slot() {
    for seed in seeds(2) {
        let mut world = taken_by_a_low_epoch(seed, 0);
        world.kill(TARGET);
        world.start(TARGET);
        world.mend_network();
        must_own(&mut world, TARGET);
    }
}

/// The target is dead. Its replica keeps the key, also when the dead nodes come back.
fn replica_must_end_the_move(world: &mut World) {
    let (heir, seed) = (TARGET + SHARDS, world.seed);
    assert!(world.run_while(30_000, |world| !world.takes_writes(heir)).is_some(), "seed {seed}");
    // Stray keys are deleted within this time.
    world.run_for(2500);
    world.start(TARGET);
    world.start(SOURCE);
    await_agreement(world);
    let order = format!("NODE {}", world.id(heir).expect("it runs"));
    assert!(set_slot(world, heir, slot(), &order), "seed {seed}");
    must_own(world, heir);
    assert!(world.has_key(heir, KEY), "seed {seed}");
    assert!(!world.takes_writes(TARGET), "seed {seed}: the shard has two primaries");
}

#[test]
fn a_failover_of_the_target_after_a_beaten_claim_does_not_cost_the_keys() {
    for seed in seeds(2) {
        let mut world = taken_by_a_low_epoch(seed, 1);
        world.kill(TARGET);
        world.mend_network();
        replica_must_end_the_move(&mut world);
    }
}

fn target_dies_within_the_order(seed: u64) -> World {
    let (mut world, order) = moved(seed, 1);
    world.die_at_save(TARGET, [SaveFault::Before, SaveFault::After][seed as usize % 2]);
    assert!(!set_slot(&mut world, TARGET, slot(), &order));
    assert_eq!(world.id(TARGET), None);
    world
}

#[test]
fn the_target_dies_within_setslot_node() {
    for seed in seeds(2) {
        replica_must_end_the_move(&mut target_dies_within_the_order(seed));
    }
}

#[test]
fn the_target_dies_within_setslot_node_and_the_source_fails_over() {
    for seed in seeds(6) {
        let mut world = target_dies_within_the_order(seed);
        match seed % 3 {
            0 => drop(world.command(SOURCE + SHARDS, "FAILOVER")),
            _ => world.kill(SOURCE),
        }
        replica_must_end_the_move(&mut world);
    }
}
