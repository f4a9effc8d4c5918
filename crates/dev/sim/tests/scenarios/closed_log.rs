//! A slot moves as a whole while a manual failover has closed the log of one side.

use crate::key_by_key::must_end_well;
use tessera_cluster::ClusterConfig;
use tessera_sim::{DataOptions, HostId, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

pub(crate) const KEY: &str = "{06S}";
pub(crate) const SOURCE: HostId = 0;
const TARGET: HostId = 1;
pub(crate) const SHARDS: usize = 3;

fn has_key(sim: &Simulation, host: HostId) -> bool {
    sim.has_key(host, KEY.as_bytes())
}

#[track_caller]
pub(crate) fn wait(sim: &mut Simulation, until: impl Fn(&Simulation) -> bool) {
    assert!(sim.run_while_looking_every(1, 20_000, |sim| !until(sim)).is_some());
}

pub(crate) fn begin_move(sim: &mut Simulation, from: HostId, to: HostId) {
    let slots = SlotSet::from_iter([Slot::of_key(KEY.as_bytes())]);
    assert!(sim.move_slots(from, &slots, sim.id(to).expect("it runs")));
}

pub(crate) fn with_key_by_seed(seed: u64) -> Simulation {
    with_key(seed, true)
}

fn with_key(seed: u64, slot_versions: bool) -> Simulation {
    let config = ClusterConfig { node_timeout: 2000, slot_versions, ..ClusterConfig::default() };
    let options = DataOptions { clients: 0, repl_timeout: 3000, ..DataOptions::default() };
    let mut sim = Setup { shards: SHARDS, replicas: 1 }.resumed_with_data(seed, config, options);
    sim.run_for(5000);
    sim.order(SOURCE, &format!("SET {KEY} 1"));
    sim
}

fn moving() -> Simulation {
    let mut sim = with_key_by_seed(0);
    begin_move(&mut sim, SOURCE, TARGET);
    sim
}

/// Begins a manual failover that gets no majority.
fn close_log(sim: &mut Simulation, primary: HostId) {
    (0..SHARDS).filter(|&host| host != primary).for_each(|host| sim.cut(host, primary + SHARDS));
    sim.command(primary + SHARDS, "FAILOVER");
    wait(sim, |sim| !sim.takes_writes(primary));
}

#[test]
fn a_source_releases_nothing_while_its_replica_is_taking_over() {
    let mut sim = moving();
    close_log(&mut sim, SOURCE);
    sim.run_for(3000);
    assert!(sim.cutovers().is_empty() && has_key(&sim, SOURCE));
    sim.mend_network();
    must_end_well(&mut sim);
}

/// Only a move by config epoch ends during the election.
fn handed_over_with_a_closed_log() -> Simulation {
    let mut sim = with_key(0, false);
    begin_move(&mut sim, SOURCE, TARGET);
    close_log(&mut sim, SOURCE);
    wait(&mut sim, |sim| !sim.cutovers().is_empty());
    sim
}

#[test]
fn a_source_drops_its_keys_with_its_replica_when_the_failover_is_over() {
    let mut sim = handed_over_with_a_closed_log();
    sim.run_for(3000);
    assert!(has_key(&sim, SOURCE) && has_key(&sim, SOURCE + SHARDS));
    wait(&mut sim, |sim| !has_key(sim, SOURCE) && !has_key(sim, SOURCE + SHARDS));
    sim.mend_network();
    must_end_well(&mut sim);
}

fn importing_with_a_closed_log() -> Simulation {
    let mut sim = moving();
    wait(&mut sim, |sim| has_key(sim, TARGET));
    sim.cut(SOURCE, TARGET);
    close_log(&mut sim, TARGET);
    sim.run_for(100);
    sim
}

#[test]
fn a_target_drops_the_keys_of_a_failed_import_when_the_failover_is_given_up() {
    let mut sim = importing_with_a_closed_log();
    wait(&mut sim, |sim| !has_key(sim, TARGET));
    sim.run_for(100);
    assert!(sim.takes_writes(TARGET) && !has_key(&sim, TARGET + SHARDS));
}

#[test]
fn a_failed_import_costs_a_replaced_target_no_full_synchronisation() {
    let (mut sim, heir) = (importing_with_a_closed_log(), TARGET + SHARDS);
    let full_syncs = sim.counts().full_syncs;
    (0..2 * SHARDS).filter(|&host| host != heir).for_each(|host| sim.cut(host, heir));
    sim.command(heir, "FAILOVER TAKEOVER");
    // The import times out before the target hears of its successor.
    sim.run_for(3500);
    sim.mend_network();
    wait(&mut sim, |sim| !has_key(sim, TARGET) && !has_key(sim, heir));
    must_end_well(&mut sim);
    assert_eq!(sim.counts().full_syncs, full_syncs);
}

#[test]
fn a_slot_that_moves_back_does_not_revive_its_orphaned_keys() {
    let (mut sim, heir) = (handed_over_with_a_closed_log(), SOURCE + SHARDS);
    sim.order(TARGET, &format!("DEL {KEY}"));
    sim.mend_network();
    sim.run_for(300);
    sim.command(heir, "FAILOVER TAKEOVER");
    sim.run_for(100);
    assert!(has_key(&sim, heir));
    begin_move(&mut sim, TARGET, heir);
    wait(&mut sim, |sim| sim.cutovers().len() == 2);
    assert!(!has_key(&sim, heir));
}
