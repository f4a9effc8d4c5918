//! Shards under heavy work, without any fault. Writers must slow down, and nothing else may happen.

use super::sick_hosts::{THREE_COPIES, TWO_COPIES, any_primary, replicas_of};
use super::{await_that, begin, fail, hosts, must_end_well, options, pick};
use crate::night::{number, test_seeds};
use tessera_config::table::persistence::AppendFsync::{Always, Everysec};
use tessera_sim::{DataOptions, HostId, Setup, Simulation};

/// How long clients wait for a reply, in milliseconds.
const PATIENCE: u64 = 120_000;

fn cluster(seed: u64, shape: Setup, least_in_sync: usize) -> Simulation {
    let append_fsync = [Some(Always), Some(Everysec), None][(seed / 4 % 3) as usize];
    let options = DataOptions { least_in_sync, value_bytes: 5000, ..options(append_fsync) };
    // A slow command must not look like a dead link either.
    let mut sim = begin(seed, shape, DataOptions { repl_timeout: 60_000, ..options });
    sim.prints_log = number("TESSERA_SIM_SEED").is_some();
    sim.set_patience(PATIENCE);
    // The requests from before have ended.
    sim.run_for(3000);
    sim
}

/// The figures that must not change: roles, in-sync sets, resyncs, and clients' errors.
fn disturbances(sim: &Simulation) -> impl PartialEq + std::fmt::Debug + use<> {
    let counts = sim.counts();
    let status = |host| sim.cluster(host).map(|it| it.sync_status());
    let nodes: Vec<_> = hosts(sim).map(|it| status(it).map(|it| (it.state, it.set))).collect();
    (counts.promotions, counts.full_syncs, counts.partial_syncs, counts.errors, nodes)
}

#[track_caller]
fn run_undisturbed(sim: &mut Simulation, millis: u64) {
    let before = disturbances(sim);
    if sim.run_while_looking_every(20, millis, |sim| disturbances(sim) == before).is_some() {
        fail(sim, &format!("{before:?} has become {:?}", disturbances(sim)));
    }
}

/// Gives a shard some heavy work, and lets it finish.
fn work(sim: &mut Simulation) {
    let primary = any_primary(sim);
    let replicas = replicas_of(sim, primary);
    let millis = 300 + sim.rng.below(8000);
    // Replicas differ in speed by up to a half.
    let spread = |sim: &mut Simulation, usual: u64| usual + sim.rng.below(usual / 2 + 1);
    match sim.rng.below(4) {
        // A slow read.
        0 => sim.run_slow_command(primary, millis),
        // A slow write.
        1 => {
            sim.run_slow_command(primary, millis);
            run_undisturbed(sim, millis);
            for &replica in &replicas {
                let millis = spread(sim, millis);
                sim.hold_stream(replica, millis);
            }
        }
        // Slow reads on the replicas, whose keys the stream needs.
        2 => {
            // One that alone lacked a write would be far slower than its peer.
            await_that(sim, "a write is on its way to all replicas", |sim| {
                replicas.iter().all(|&it| sim.offset(it) < sim.offset(primary))
            });
            for &replica in &replicas {
                sim.run_slow_command(replica, millis);
                sim.hold_stream(replica, millis);
            }
        }
        // A bulk load.
        _ => {
            let usual = pick(&mut sim.rng, &[4, 10, 30]);
            for &replica in &replicas {
                let rate = spread(sim, usual);
                sim.set_apply_rate(replica, Some(rate));
            }
        }
    }
    run_undisturbed(sim, 2 * millis);
    replicas.iter().for_each(|&replica| sim.set_apply_rate(replica, None));
}

pub(super) fn suffer(seed: u64) -> Simulation {
    let (shape, least) =
        [(THREE_COPIES, 1), (THREE_COPIES, 0), (TWO_COPIES, 0), (TWO_COPIES, 1)][seed as usize % 4];
    let mut sim = cluster(seed, shape, least);
    let (unknown, acknowledged) = (sim.counts().unknown, sim.counts().acknowledged);
    (0..3).for_each(|_| work(&mut sim));
    run_undisturbed(&mut sim, 2000);
    if sim.counts().unknown > unknown || sim.counts().acknowledged < acknowledged + 100 {
        fail(&sim, &format!("clients have not been served: {:?}", sim.counts()));
    }
    must_end_well(&mut sim);
    sim
}

test_seeds!(load_changes_no_role_and_causes_no_error, 24);
fn load_changes_no_role_and_causes_no_error(seed: u64) {
    suffer(seed);
}

/// The milliseconds until a primary's set has this many members.
fn time_until_set_of(sim: &mut Simulation, primary: HostId, members: usize) -> u64 {
    let begun = sim.now;
    await_that(sim, "the set has shrunk", |sim| {
        sim.cluster(primary).is_some_and(|it| it.sync_status().set.len() == members)
    });
    sim.now - begun
}

test_seeds!(a_busy_replica_that_is_far_slower_than_its_peer_is_removed, 8);
fn a_busy_replica_that_is_far_slower_than_its_peer_is_removed(seed: u64) {
    let mut sim = cluster(seed, THREE_COPIES, 1);
    let (primary, errors) = (any_primary(&mut sim), sim.counts().errors);
    let slow = replicas_of(&sim, primary)[0];
    let limit = if seed.is_multiple_of(2) {
        sim.hold_stream(slow, 20_000);
        2500
    } else {
        sim.set_apply_rate(slow, Some(1));
        5000
    };
    let took = time_until_set_of(&mut sim, primary, 2);
    if took > limit || sim.counts().errors > errors {
        fail(&sim, &format!("it was removed after {took} ms; {:?}", sim.counts()));
    }
    sim.set_apply_rate(slow, None);
    must_end_well(&mut sim);
}

test_seeds!(a_starved_replica_is_removed_as_soon_as_a_silent_one, 4);
fn a_starved_replica_is_removed_as_soon_as_a_silent_one(seed: u64) {
    let mut sim = cluster(seed, TWO_COPIES, 0);
    let primary = any_primary(&mut sim);
    let replica = replicas_of(&sim, primary)[0];
    sim.starve(replica);
    sim.hold_stream(replica, 10_000);
    let took = time_until_set_of(&mut sim, primary, 1);
    if took > 1300 {
        fail(&sim, &format!("it was removed after {took} ms"));
    }
    must_end_well(&mut sim);
}

test_seeds!(a_slow_command_right_after_a_failover_causes_no_other, 4);
fn a_slow_command_right_after_a_failover_causes_no_other(seed: u64) {
    let mut sim = cluster(seed, THREE_COPIES, 1);
    let primary = any_primary(&mut sim);
    let successor = replicas_of(&sim, primary)[0];
    let promotions = sim.counts().promotions;
    sim.command(successor, "FAILOVER");
    await_that(&mut sim, "the replica is promoted", |sim| sim.counts().promotions > promotions);
    sim.run_slow_command(successor, 8000);
    sim.run_for(15_000);
    if sim.counts().promotions != promotions + 1 || !sim.acknowledges_writes(successor) {
        fail(&sim, "the busy primary has lost its role");
    }
    must_end_well(&mut sim);
}
