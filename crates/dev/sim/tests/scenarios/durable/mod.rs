//! Durable writes: the strict oracle judges every run, and the shards must serve again.
//!
//! `random.rs` has runs under random faults, `operator.rs` what an operator does meanwhile, and
//! `anomalies.rs` a scenario for each anomaly that such protocols are known for.
//! `coincidences.rs` scripts what random runs rarely reach.
//! `transactions.rs` has the transactions that span shards, and `distance.rs` their round trips.
//! `search.rs` adds an index and queries to those runs.
//! `nemesis.rs` chooses the random faults, and `tally.rs` counts what the runs have reached.
//! `handover.rs` scripts faults at the steps of a slot's handover.
//! `sick_hosts.rs` has machines that stay sick, and `disks.rs` copied, old and damaged disks.
//! `one_machine.rs` mixes those faults at random.
//! `busy.rs` has heavy work without faults.
//! `mixed.rs` has nodes that do not know durable writes.
//! `automatic.rs` has the rules of `target-sync-replicas auto`.
//! `succession.rs` has the resyncs and the held replies of a primary that hands its role over.
//! `controls.rs` shows that the checks can fail.
//! `sweep.rs` runs many seeds on all cores.

mod anomalies;
mod automatic;
mod autopilot;
mod busy;
mod coincidences;
mod controls;
mod disks;
mod distance;
mod handover;
mod hold_time;
mod mixed;
mod nemesis;
mod one_machine;
mod operator;
mod random;
mod relay;
mod search;
mod sick_hosts;
mod succession;
mod sweep;
mod tally;
mod transactions;

use crate::night::{are_few, seeds};
use std::cell::Cell;
use tessera_cluster::{AutoRule, ClusterConfig, SyncFlaw, SyncState};
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{DataOptions, HostId, Mark, Rng, Setup, Simulation, Workload};
use tessera_slot::SlotSet;

/// The cluster must be whole within this time after the last fault, in milliseconds.
const WHOLE_WITHIN: u64 = 60_000;

thread_local! {
    /// Whether a failure prints the log of its run.
    static PRINTS_STORY: Cell<bool> = const { Cell::new(true) };
}

#[test]
#[ignore = "full tier: long"]
fn sweep() {
    let seeds = seeds(2);
    let tally = sweep::run(&seeds, sweep::any_run);
    if !are_few(&seeds) {
        tally.must_have_tested_something();
    }
}

#[test]
#[ignore = "full tier: long"]
fn automatic_sweep() {
    let seeds = seeds(20);
    let tally = sweep::run(&seeds, random::suffer_with_auto);
    if !are_few(&seeds) {
        tally.must_have_tested_something();
    }
}

#[test]
#[ignore = "full tier: long"]
fn asynchronous_sweep() {
    let seeds = seeds(60);
    let tally = sweep::run(&seeds, |seed| (crate::voters::random::suffer(seed), true));
    if !are_few(&seeds) {
        tally.must_have_reached_often(&[
            Mark::Promotion,
            Mark::Outage,
            Mark::VotersChange,
            Mark::SettingChanged,
            Mark::SettingsConflict,
        ]);
    }
}

fn config() -> ClusterConfig {
    // Nodes stay in their shards, so that a script finds them.
    ClusterConfig { node_timeout: 2000, allow_replica_migration: false, ..ClusterConfig::default() }
}

pub(crate) fn options(append_fsync: Option<AppendFsync>) -> DataOptions {
    DataOptions {
        workload: Workload::Strict,
        append_fsync,
        is_durable: true,
        clients: 6,
        ..DataOptions::default()
    }
}

/// Lets data in transit spill in every other run, or in all if `TESSERA_SIM_SPILL=1`. The backlog
/// is tiny then, and the disk is often too small.
pub(crate) fn with_spilling(seed: u64, options: DataOptions) -> DataOptions {
    let rng = &mut Rng::new(seed.rotate_left(32));
    if rng.below(2) == 0 && crate::night::number("TESSERA_SIM_SPILL") != Some(1) {
        return options;
    }
    DataOptions {
        spill_limit: Some(pick(rng, &[30 << 10, 150 << 10, 10 << 20, 10 << 20])),
        backlog: pick(rng, &[0, 2000]),
        value_bytes: pick(rng, &[5000, 30_000]),
        ..options
    }
}

pub(crate) fn pick<T: Copy>(rng: &mut Rng, among: &[T]) -> T {
    among[rng.below(among.len() as u64) as usize]
}

pub(crate) fn hosts(sim: &Simulation) -> std::ops::Range<HostId> {
    0..sim.host_count()
}

fn state(sim: &Simulation, host: HostId) -> Option<SyncState> {
    sim.cluster(host).map(|cluster| cluster.sync_status().state)
}

/// Whether every node runs, and says that the promise holds, apart from moves by config epoch.
fn is_promised(sim: &Simulation) -> bool {
    let holds = |flaw| matches!(flaw, None | Some(SyncFlaw::MovedByEpoch(_)));
    hosts(sim).all(|host| sim.cluster(host).is_some_and(|it| holds(it.sync_status().flaw)))
}

/// Whether all nodes agree, every primary leads its shard, and every replica is in sync.
fn is_whole(sim: &Simulation) -> bool {
    let is_well = |host| {
        let Some(status) = sim.cluster(host).map(|it| it.sync_status()) else { return false };
        let is_left_out = status.auto_rule == Some(AutoRule::NearReplicas);
        let is_spare = status.state == SyncState::OutOfSync
            && (is_left_out || status.set.len() > sim.most_in_sync());
        is_spare && status.waiting_for.is_empty()
            || matches!(status.state, SyncState::Leading | SyncState::InSync)
    };
    hosts(sim).all(is_well) && is_promised(sim) && disagreement(sim).is_none()
}

/// The slots that the members of a host's shard claim.
fn slots_of_shard(sim: &Simulation, host: HostId) -> SlotSet {
    let members = sim.shard_members(host).into_iter().filter_map(|it| sim.cluster(it));
    members.flat_map(|node| node.claims().slots.ranges()).collect()
}

/// Fails with the run's story.
#[track_caller]
pub(crate) fn fail(sim: &Simulation, why: &str) -> ! {
    if PRINTS_STORY.get() && !sim.prints_log {
        for (at, host, text) in &sim.log {
            eprintln!("{at:>8} host {host}: {text}");
        }
    }
    for host in hosts(sim) {
        let (id, status) = (sim.id(host), sim.cluster(host).map(|it| it.sync_status()));
        eprintln!("host {host} {id:?} at offset {}: {status:?}", sim.offset(host));
    }
    panic!("seed {}: {why}", sim.seed);
}

/// Runs until a condition holds.
#[track_caller]
pub(crate) fn await_that(sim: &mut Simulation, what: &str, holds: impl Fn(&Simulation) -> bool) {
    if sim.run_while(WHOLE_WITHIN, |sim| !holds(sim)).is_none() {
        fail(sim, &format!("it does not come about that {what}; {:?}", disagreement(sim)));
    }
}

/// A cluster in which the promise has just begun to hold.
fn begin(seed: u64, setup: Setup, options: DataOptions) -> Simulation {
    begin_with(seed, setup, config(), options)
}

fn begin_with(seed: u64, setup: Setup, config: ClusterConfig, options: DataOptions) -> Simulation {
    let mut sim = setup.resumed_with_data(seed, config, options);
    await_that(&mut sim, "the cluster is whole at first", is_whole);
    sim.expect_durable(true);
    sim
}

#[track_caller]
pub(crate) fn must_be_safe(sim: &mut Simulation) {
    if let Some(first) = sim.verdict().first() {
        fail(sim, &format!("{:?} at {}: {}", first.rule, first.at, first.text));
    }
}

/// The faults have ended. Every shard must serve again, with all replicas and all of its data.
#[track_caller]
fn must_end_well(sim: &mut Simulation) {
    sim.heal();
    if sim.run_while_looking_every(100, WHOLE_WITHIN, |sim| !is_whole(sim)).is_none() {
        must_be_safe(sim);
        fail(sim, &format!("the cluster does not become whole; {:?}", disagreement(sim)));
    }
    let unread = sim.read_all_keys(WHOLE_WITHIN);
    sim.expect_convergence(WHOLE_WITHIN);
    must_be_safe(sim);
    if !unread.is_empty() {
        fail(sim, &format!("nobody serves {unread:?}"));
    }
}
