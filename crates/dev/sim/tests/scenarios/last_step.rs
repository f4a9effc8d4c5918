//! All keys of a slot have moved, and something fails around the target's SETSLOT NODE. The
//! target's shard has the only copy of the keys, so the source must not get the slot back.

use crate::key_by_key::{await_agreement, set_slot};
use crate::night::{has_slot_versions, seeds, test_seeds};
use tessera_cluster::ClusterConfig;
use tessera_sim::{DataOptions, HostId, SaveFault, Setup, Simulation};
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
fn moved(seed: u64, replicas: usize, slot_versions: bool) -> (Simulation, String) {
    let config = ClusterConfig { node_timeout: 2000, slot_versions, ..ClusterConfig::default() };
    let options = DataOptions { clients: 0, ..DataOptions::default() };
    let mut sim = Setup { shards: SHARDS, replicas }.resumed_with_data(seed, config, options);
    sim.run_for(5000);
    sim.order(SOURCE, &format!("SET {} 1", KEY.escape_ascii()));
    let [source, target] = [SOURCE, TARGET].map(|host| sim.id(host).expect("it runs"));
    assert!(set_slot(&mut sim, TARGET, slot(), &format!("IMPORTING {source}")));
    assert!(set_slot(&mut sim, SOURCE, slot(), &format!("MIGRATING {target}")));
    assert!(sim.move_key(KEY, SOURCE, TARGET));
    sim.run_for(100);
    (sim, format!("NODE {target}"))
}

/// The target takes the slot while it hears nothing of the source's much higher epoch.
fn taken_by_a_low_epoch(seed: u64, replicas: usize) -> Simulation {
    let (mut sim, order) = moved(seed, replicas, false);
    for host in (0..sim.host_count()).filter(|host| host % SHARDS != TARGET) {
        (0..=replicas).for_each(|nth| sim.cut(host, TARGET + nth * SHARDS));
    }
    // Packets with the source's old epoch pile up. The others learn each new epoch.
    for host in [2, 3, 2, SOURCE] {
        sim.command(host, "BUMPEPOCH");
        let first = sim.cluster(host).and_then(|node| node.claims().slots.iter().next());
        let first = first.expect("it has slots");
        // A change of slots is announced at once.
        sim.command(host, &format!("DELSLOTS {first}"));
        sim.command(host, &format!("ADDSLOTS {first}"));
        sim.run_for(250);
    }
    assert!(set_slot(&mut sim, TARGET, slot(), &order));
    let epoch = |host| sim.cluster(host).map(|node| node.claims().config_epoch);
    assert!(epoch(TARGET) < epoch(SOURCE));
    sim.run_for(20);
    sim
}

#[track_caller]
fn must_own(sim: &mut Simulation, host: HostId) {
    sim.run_for(3000);
    await_agreement(sim);
    let owns = sim.cluster(host).is_some_and(|node| node.claims().slots.contains(slot()));
    assert!(owns, "seed {}: host {host} does not own the slot", sim.seed);
}

#[test]
fn a_late_packet_of_the_source_does_not_cost_the_slot() {
    for seed in seeds(3) {
        let mut sim = taken_by_a_low_epoch(seed, 0);
        sim.mend(SOURCE, TARGET);
        sim.run_for(20);
        sim.mend_network();
        must_own(&mut sim, TARGET);
        assert!(sim.has_key(TARGET, KEY), "seed {seed}");
    }
}

#[test]
fn a_time_in_the_minority_does_not_cost_the_slot() {
    for seed in seeds(2) {
        let mut sim = taken_by_a_low_epoch(seed, 0);
        sim.run_for(3000);
        sim.mend_network();
        must_own(&mut sim, TARGET);
        assert!(sim.has_key(TARGET, KEY), "seed {seed}");
    }
}

#[test]
fn a_restart_of_the_target_does_not_cost_the_slot() {
    for seed in seeds(2) {
        let mut sim = taken_by_a_low_epoch(seed, 0);
        sim.kill(TARGET);
        sim.start(TARGET);
        sim.mend_network();
        must_own(&mut sim, TARGET);
    }
}

/// The target is dead. Its replica keeps the key, also when the dead nodes come back.
fn replica_must_end_the_move(sim: &mut Simulation) {
    let (heir, seed) = (TARGET + SHARDS, sim.seed);
    assert!(sim.run_while(30_000, |sim| !sim.takes_writes(heir)).is_some(), "seed {seed}");
    // Orphaned keys are deleted within this time.
    sim.run_for(2500);
    sim.start(TARGET);
    sim.start(SOURCE);
    await_agreement(sim);
    let order = format!("NODE {}", sim.id(heir).expect("it runs"));
    assert!(set_slot(sim, heir, slot(), &order), "seed {seed}");
    must_own(sim, heir);
    assert!(sim.has_key(heir, KEY), "seed {seed}");
    assert!(!sim.takes_writes(TARGET), "seed {seed}: the shard has two primaries");
}

#[test]
fn a_failover_of_the_target_after_a_beaten_claim_does_not_cost_the_keys() {
    for seed in seeds(2) {
        let mut sim = taken_by_a_low_epoch(seed, 1);
        sim.kill(TARGET);
        sim.mend_network();
        replica_must_end_the_move(&mut sim);
    }
}

fn target_dies_within_the_order(seed: u64) -> Simulation {
    let (mut sim, order) = moved(seed, 1, has_slot_versions(seed));
    sim.die_at_save(TARGET, [SaveFault::Before, SaveFault::After][seed as usize % 2]);
    assert!(!set_slot(&mut sim, TARGET, slot(), &order));
    assert_eq!(sim.id(TARGET), None);
    sim
}

#[test]
fn the_target_dies_within_setslot_node() {
    for seed in seeds(2) {
        replica_must_end_the_move(&mut target_dies_within_the_order(seed));
    }
}

test_seeds!(the_target_dies_within_setslot_node_and_the_source_fails_over, 6);
fn the_target_dies_within_setslot_node_and_the_source_fails_over(seed: u64) {
    let mut sim = target_dies_within_the_order(seed);
    match seed % 3 {
        0 => drop(sim.command(SOURCE + SHARDS, "FAILOVER")),
        _ => sim.kill(SOURCE),
    }
    replica_must_end_the_move(&mut sim);
}
