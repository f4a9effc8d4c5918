//! One machine of three is sick or gone, under autopilot. The others must go on without a person.

use super::{await_that, begin, fail, hosts, must_be_safe, must_end_well, options, pick};
use crate::autopilot::{MACHINES, config, must_settle, start_all};
use crate::night::{number, test_seeds};
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::{DataOptions, HostId, Outage, Plane, Setup, Sickness, Simulation};
use tessera_slot::SLOT_COUNT;

pub(super) const TWO_COPIES: Setup = Setup { shards: 3, replicas: 1 };
pub(super) const THREE_COPIES: Setup = Setup { shards: 2, replicas: 2 };
/// The time in which the cluster must get over a sickness, in milliseconds.
const RECOVERS_WITHIN: u64 = 20_000;

/// A settled cluster as `cluster init` configures it. Three copies have `min-sync-replicas 1`.
pub(super) fn production(seed: u64, shape: Setup) -> Simulation {
    let least_in_sync = shape.replicas - 1;
    let mut config = config(shape, 300_000);
    config.min_sync_replicas = least_in_sync as u32;
    config.autopilot.iter_mut().for_each(|it| it.least_replicas = least_in_sync as u8);
    let options = DataOptions { least_in_sync, clients: 3, ..options(Some(AppendFsync::Always)) };
    let keys = Setup { shards: 3, replicas: 0 };
    let mut sim = Simulation::with_data(seed, shape.nodes(), config, keys, options);
    sim.prints_log = number("TESSERA_SIM_SEED").is_some();
    start_all(&mut sim);
    must_settle(&mut sim, shape);
    sim.expect_durable(true);
    sim.run_for(1000);
    sim
}

pub(super) fn any_primary(sim: &mut Simulation) -> HostId {
    let primaries: Vec<HostId> = hosts(sim).filter(|&host| sim.takes_writes(host)).collect();
    pick(&mut sim.rng, &primaries)
}

pub(super) fn replicas_of(sim: &Simulation, primary: HostId) -> Vec<HostId> {
    sim.shard_members(primary).into_iter().filter(|&host| host != primary).collect()
}

/// Whether primaries outside these hosts commit their writes to all slots within half a second.
fn commits_without(sim: &mut Simulation, sick: &[HostId]) -> bool {
    let healthy = hosts(sim).filter(|host| !sick.contains(host));
    let ends: Vec<_> = healthy.filter_map(|it| Some((it, sim.commit_progress(it)?.0))).collect();
    sim.run_for(500);
    let slots = ends.into_iter().filter_map(|(host, end)| {
        let (_, committed) = sim.commit_progress(host)?;
        (committed >= end).then_some(sim.cluster(host)?.claims().slots.len())
    });
    slots.sum::<usize>() == SLOT_COUNT
}

/// The other hosts must serve all slots for most of this many seconds.
#[track_caller]
pub(super) fn must_go_on_without(sim: &mut Simulation, sick: &[HostId], seconds: usize) {
    let good = (0..2 * seconds).filter(|_| commits_without(sim, sick)).count();
    if good < seconds * 3 / 2 {
        fail(sim, &format!("writes were committed in {good} of {} looks", 2 * seconds));
    }
    must_be_safe(sim);
}

fn failovers(sim: &Simulation) -> usize {
    sim.log.iter().filter(|(.., line)| line.starts_with("Failover election won")).count()
}

test_seeds!(three_copies_go_on_while_a_machine_stays_sick, 12);
fn three_copies_go_on_while_a_machine_stays_sick(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let host = any_primary(&mut sim);
    let sick = sim.domain_of(host);
    let sickness = Sickness::ALL[seed as usize % Sickness::ALL.len()];
    if sickness == Sickness::WrongClock {
        // The oracle would miss the keys that expire until the primary has moved.
        sim.expect_durable(false);
    }
    let before = failovers(&sim);
    sim.sicken(host, sickness);
    sim.run_for(RECOVERS_WITHIN);
    must_go_on_without(&mut sim, &sick, 25);
    // Autopilot may even out the primaries afterward.
    if failovers(&sim) > before + 2 * THREE_COPIES.shards {
        fail(&sim, "the roles keep moving");
    }
    sim.set_clocks();
    must_end_well(&mut sim);
}

test_seeds!(three_copies_survive_a_machine_that_is_sick_and_then_dies, 12);
fn three_copies_survive_a_machine_that_is_sick_and_then_dies(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let host = any_primary(&mut sim);
    let sick = sim.domain_of(host);
    match seed % 4 {
        0 => sim.sicken(host, Sickness::LossyLinks),
        1 => sim.sicken(host, Sickness::ClosedClientPorts),
        2 => sim.sicken(host, Sickness::SlowDisk),
        _ => {
            let others = sim.domain_of((host + 1) % MACHINES);
            sick.iter().for_each(|&it| others.iter().for_each(|&other| sim.cut(it, other)));
        }
    }
    let millis = 500 + sim.rng.below(6000);
    sim.run_for(millis);
    let outage = pick(&mut sim.rng, &Outage::ALL);
    sim.lose_domain(host, outage);
    sim.run_for(10_000);
    must_go_on_without(&mut sim, &sick, 3);
    must_end_well(&mut sim);
}

test_seeds!(an_offer_is_relayed_to_the_only_member_that_is_left, 4);
fn an_offer_is_relayed_to_the_only_member_that_is_left(seed: u64) {
    let mut sim = production(seed, THREE_COPIES);
    let primary = any_primary(&mut sim);
    let replicas = replicas_of(&sim, primary);
    sim.silence(primary, replicas[0], Plane::Data);
    await_that(&mut sim, "one replica has left the set", |sim| {
        sim.cluster(primary).is_some_and(|it| it.sync_status().set.len() == 2)
    });
    sim.cut(primary, replicas[1]);
    await_that(&mut sim, "the other has taken over", |sim| sim.takes_writes(replicas[1]));
    must_end_well(&mut sim);
}

test_seeds!(an_offer_is_relayed_to_replicas_that_a_restarted_primary_has_never_heard, 4);
fn an_offer_is_relayed_to_replicas_that_a_restarted_primary_has_never_heard(seed: u64) {
    let options = DataOptions { least_in_sync: 1, ..options(Some(AppendFsync::Always)) };
    let mut sim = begin(seed, Setup { shards: 3, replicas: 2 }, options);
    let primary = any_primary(&mut sim);
    let replicas = replicas_of(&sim, primary);
    replicas.iter().for_each(|&replica| sim.cut(primary, replica));
    sim.kill(primary);
    sim.start(primary);
    await_that(&mut sim, "a replica has taken over", |sim| {
        replicas.iter().any(|&replica| sim.takes_writes(replica))
    });
    must_end_well(&mut sim);
}

test_seeds!(slow_disks_everywhere_cause_no_series_of_failovers, 4);
fn slow_disks_everywhere_cause_no_series_of_failovers(seed: u64) {
    let shape = [TWO_COPIES, THREE_COPIES][seed as usize % 2];
    let mut sim = production(seed, shape);
    let before = failovers(&sim);
    (0..MACHINES).for_each(|host| sim.sicken(host, Sickness::SlowDisk));
    sim.idle_for(90_000);
    if failovers(&sim) > before + shape.shards {
        fail(&sim, "a shard has failed over more than once");
    }
    must_end_well(&mut sim);
}

test_seeds!(two_copies_return_from_a_clean_stop_without_one_machine, 12);
fn two_copies_return_from_a_clean_stop_without_one_machine(seed: u64) {
    let mut sim = production(seed, TWO_COPIES);
    sim.stop_clients();
    sim.run_for(2000);
    let mut running: Vec<HostId> = hosts(&sim).collect();
    while !running.is_empty() {
        let host = running.swap_remove(sim.rng.below(running.len() as u64) as usize);
        sim.announce_stop(host);
        let millis = 10 + sim.rng.below(600);
        sim.run_for(millis);
        await_that(&mut sim, "the node can stop", |sim| !sim.is_busy(host));
        sim.shut_down(host);
    }
    let lost = sim.domain_of(seed as usize % MACHINES);
    hosts(&sim).filter(|host| !lost.contains(host)).for_each(|host| sim.start(host));
    sim.run_for(15_000);
    must_go_on_without(&mut sim, &lost, 3);
    must_end_well(&mut sim);
}
