//! A slot moves as a whole while a manual failover has closed the log of one side.

use crate::key_by_key::must_end_well;
use tessera_cluster::ClusterConfig;
use tessera_sim::{DataOptions, HostId, Setup, World};
use tessera_slot::{Slot, SlotSet};

pub(crate) const KEY: &str = "{06S}";
pub(crate) const SOURCE: HostId = 0;
const TARGET: HostId = 1;
pub(crate) const SHARDS: usize = 3;

fn has_key(world: &World, host: HostId) -> bool {
    world.has_key(host, KEY.as_bytes())
}

#[track_caller]
pub(crate) fn wait(world: &mut World, until: impl Fn(&World) -> bool) {
    assert!(world.run_while_looking_every(1, 20_000, |world| !until(world)).is_some());
}

pub(crate) fn begin_move(world: &mut World, from: HostId, to: HostId) {
    let slots = SlotSet::from_iter([Slot::of_key(KEY.as_bytes())]);
    assert!(world.move_slots(from, &slots, world.id(to).expect("it runs")));
}

pub(crate) fn with_key_by_seed(seed: u64) -> World {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let options = DataOptions { clients: 0, repl_timeout: 3000, ..DataOptions::default() };
    let mut world = Setup { shards: SHARDS, replicas: 1 }.resumed_with_data(seed, config, options);
    world.run_for(5000);
    world.order(SOURCE, &format!("SET {KEY} 1"));
    world
}

fn moving() -> World {
    let mut world = with_key_by_seed(0);
    begin_move(&mut world, SOURCE, TARGET);
    world
}

/// Begins a manual failover that gets no majority.
fn close_log(world: &mut World, primary: HostId) {
    (0..SHARDS).filter(|&host| host != primary).for_each(|host| world.cut(host, primary + SHARDS));
    world.command(primary + SHARDS, "FAILOVER");
    wait(world, |world| !world.takes_writes(primary));
}

fn handed_over_with_a_closed_log() -> World {
    let mut world = moving();
    close_log(&mut world, SOURCE);
    wait(&mut world, |world| !world.hand_overs().is_empty());
    world
}

#[test]
fn a_source_drops_its_keys_with_its_replica_when_the_failover_is_over() {
    let mut world = handed_over_with_a_closed_log();
    world.run_for(3000);
    assert!(has_key(&world, SOURCE) && has_key(&world, SOURCE + SHARDS));
    wait(&mut world, |world| !has_key(world, SOURCE) && !has_key(world, SOURCE + SHARDS));
    world.mend_network();
    must_end_well(&mut world);
}

fn importing_with_a_closed_log() -> World {
    let mut world = moving();
    wait(&mut world, |world| has_key(world, TARGET));
    world.cut(SOURCE, TARGET);
    close_log(&mut world, TARGET);
    world.run_for(100);
    world
}

#[test]
fn a_target_drops_the_keys_of_a_failed_import_when_the_failover_is_given_up() {
    let mut world = importing_with_a_closed_log();
    wait(&mut world, |world| !has_key(world, TARGET));
    world.run_for(100);
    assert!(world.takes_writes(TARGET) && !has_key(&world, TARGET + SHARDS));
}

#[test]
fn a_failed_import_costs_a_replaced_target_no_full_synchronisation() {
    let (mut world, heir) = (importing_with_a_closed_log(), TARGET + SHARDS);
    let full_syncs = world.counts().full_syncs;
    (0..2 * SHARDS).filter(|&host| host != heir).for_each(|host| world.cut(host, heir));
    world.command(heir, "FAILOVER TAKEOVER");
    // The import times out before the target hears of its successor.
    world.run_for(3500);
    world.mend_network();
    wait(&mut world, |world| !has_key(world, TARGET) && !has_key(world, heir));
    must_end_well(&mut world);
    assert_eq!(world.counts().full_syncs, full_syncs);
}

#[test]
fn a_slot_that_moves_back_does_not_revive_its_stray_keys() {
    let (mut world, heir) = (handed_over_with_a_closed_log(), SOURCE + SHARDS);
    world.order(TARGET, &format!("DEL {KEY}"));
    world.mend_network();
    world.run_for(300);
    world.command(heir, "FAILOVER TAKEOVER");
    world.run_for(100);
    assert!(has_key(&world, heir));
    begin_move(&mut world, TARGET, heir);
    wait(&mut world, |world| world.hand_overs().len() == 2);
    assert!(!has_key(&world, heir));
}
