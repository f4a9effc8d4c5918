//! The replica with all acknowledged data takes over, not the other one, however slow its disk is.

use crate::night::test_seeds;
use tessera_cluster::{ClusterConfig, ViewRole};
use tessera_sim::{Setup, Simulation};

const TWO_REPLICAS: Setup = Setup { shards: 3, replicas: 2 };
const SEEDS: std::ops::Range<u64> = 0..100;
/// The replica that was cut off the stream, and the one that was not.
const BEHIND: usize = 3;
const AHEAD: usize = 6;

/// A shard one of whose replicas lacks what was written in the last seconds.
fn with_one_behind(seed: u64) -> Simulation {
    let mut sim = TWO_REPLICAS.resumed(seed, ClusterConfig::default());
    let extra = sim.rng.below(4000);
    sim.run_for(6000 + extra);
    sim.cut(0, BEHIND);
    sim.run_for(3000);
    assert!(sim.offset(BEHIND) < sim.offset(AHEAD), "seed {seed}");
    sim
}

/// The same, but that replica is still connected. One that is cut off waits for the node timeout.
fn with_one_lagging(seed: u64) -> Simulation {
    let mut sim = TWO_REPLICAS.resumed(seed, ClusterConfig::default());
    let extra = sim.rng.below(4000);
    sim.run_for(6000 + extra);
    sim.set_lag(BEHIND, u64::MAX);
    sim.run_for(500);
    assert!(sim.offset(BEHIND) < sim.offset(AHEAD), "seed {seed}");
    sim
}

fn winner(sim: &Simulation) -> Option<usize> {
    [BEHIND, AHEAD]
        .into_iter()
        .find(|host| sim.cluster(*host).is_some_and(|cluster| cluster.role() == ViewRole::Primary))
}

fn takeover(sim: &mut Simulation, limit: u64) -> (usize, u64) {
    let time = sim.run_while(limit, |sim| winner(sim).is_none());
    let seed = sim.seed;
    let time = time.unwrap_or_else(|| panic!("nobody takes over, seed {seed}: {:?}", sim.log));
    (winner(sim).expect("just seen"), time)
}

#[test]
#[ignore = "full tier: long"]
fn what_wait_has_acknowledged_is_not_lost_with_a_slow_disk() {
    for delay in [100, 150, 300, 600] {
        let mut slowest = 0;
        for seed in SEEDS {
            let mut sim = with_one_behind(seed);
            sim.set_disk_delay(AHEAD, delay);
            sim.kill(0);
            let (winner, time) = takeover(&mut sim, 5000);
            assert_eq!(winner, AHEAD, "saving takes {delay} ms, seed {seed}");
            slowest = slowest.max(time);
        }
        println!("saving takes {delay} ms: the better replica serves after {slowest} ms at most");
    }
}

#[test]
#[ignore = "full tier: long"]
fn nor_with_any_disks_and_copies() {
    for seed in 0..500 {
        let mut sim = TWO_REPLICAS.resumed(seed, ClusterConfig::default());
        for host in 0..sim.host_count() {
            sim.set_random_disk_and_lag(host);
        }
        sim.run_for(12_000);
        let primary = sim.rng.below(3) as usize;
        sim.kill(primary);
        // The invariant compares what the replicas have.
        sim.run_for(6000);
        // A replica that lags by seconds waits for the node timeout.
        if sim.log.iter().any(|(_, _, text)| text.contains("it lacks writes of its primary")) {
            sim.run_for(ClusterConfig::default().node_timeout);
        }
        let replaced = [primary + 3, primary + 6].iter().any(|host| {
            sim.cluster(*host).is_some_and(|cluster| cluster.role() == ViewRole::Primary)
        });
        assert!(replaced, "seed {seed}: {:?}", sim.log);
    }
}

#[test]
fn a_better_replica_that_is_gone_too_is_not_waited_for() {
    let mut times: Vec<u64> = SEEDS
        .map(|seed| {
            let mut sim = with_one_lagging(seed);
            sim.kill(AHEAD);
            sim.kill(0);
            let (winner, time) = takeover(&mut sim, 1200);
            assert_eq!(winner, BEHIND, "seed {seed}");
            time
        })
        .collect();
    times.sort_unstable();
    println!(
        "both gone: median {} ms, slowest {} ms",
        times[times.len() / 2],
        times[times.len() - 1]
    );
}

test_seeds!(a_better_replica_that_hangs_is_waited_for_in_bounds, 100);
fn a_better_replica_that_hangs_is_waited_for_in_bounds(seed: u64) {
    let mut sim = with_one_lagging(seed);
    sim.pause(AHEAD);
    sim.kill(0);
    let (winner, time) = takeover(&mut sim, 4000);
    assert_eq!(winner, BEHIND, "after {time} ms, seed {seed}");
}

#[test]
fn of_two_replicas_that_were_cut_off_the_better_one_takes_over() {
    for seed in 0..10 {
        let mut sim = with_one_behind(seed);
        sim.cut(0, AHEAD);
        sim.run_for(1000 + seed * 2000);
        sim.kill(0);
        assert_eq!(takeover(&mut sim, 19_000).0, AHEAD, "seed {seed}");
    }
}
