//! How long a failed primary's slots are without service, in virtual time.

use tessera_cluster::{ClusterConfig, ClusterState, ViewRole};
use tessera_sim::{Setup, Simulation};

const THREE_AND_THREE: Setup = Setup { shards: 3, replicas: 1 };
const SEEDS: std::ops::Range<u64> = 0..100;

/// A settled cluster of three primaries (hosts 0 to 2) and three replicas (3 to 5).
fn settled(seed: u64, config: ClusterConfig) -> Simulation {
    let mut sim = THREE_AND_THREE.resumed(seed, config);
    // A random moment: pings and ticks must not be in step with the fault.
    let extra = sim.rng.below(5000);
    sim.run_for(6000 + extra);
    assert!((0..6).all(|host| is_ok(&sim, host)), "the cluster does not settle, seed {seed}");
    sim
}

fn is_ok(sim: &Simulation, host: usize) -> bool {
    sim.cluster(host).is_some_and(|cluster| cluster.state() == ClusterState::Ok)
}

/// Whether the replica of host 0 serves in its place.
fn replaced(sim: &Simulation) -> bool {
    let replica = sim.cluster(3).expect("it runs");
    replica.role() == ViewRole::Primary && is_ok(sim, 3)
}

fn takeover_time(sim: &mut Simulation, limit: u64) -> u64 {
    let seed = sim.seed;
    sim.run_while(limit, |sim| !replaced(sim)).unwrap_or_else(|| {
        for (at, host, text) in &sim.log {
            eprintln!("{at:>8} host {host}: {text}");
        }
        panic!("no failover within {limit} ms, seed {seed}")
    })
}

#[test]
fn a_killed_primary_is_replaced_within_1200_ms_by_default_settings() {
    let mut times: Vec<u64> = SEEDS
        .map(|seed| {
            let mut sim = settled(seed, ClusterConfig::default());
            sim.kill(0);
            takeover_time(&mut sim, 1200)
        })
        .collect();
    times.sort_unstable();
    println!(
        "kill -9: median {} ms, slowest {} ms",
        times[times.len() / 2],
        times[times.len() - 1]
    );
}

#[test]
fn in_a_cluster_of_a_hundred_too() {
    let setup = Setup { shards: 50, replicas: 1 };
    let mut sim = setup.resumed(1, ClusterConfig::default());
    sim.run_for(6000);
    sim.kill(0);
    let replacement = |sim: &Simulation| {
        sim.cluster(50).is_some_and(|cluster| cluster.role() == ViewRole::Primary)
    };
    let time = sim.run_while(1200, |sim| !replacement(sim)).expect("it is replaced");
    println!("kill -9 among a hundred nodes: {time} ms");
    sim.run_for(500);
    let new_owner = sim.id(50);
    for host in 1..100 {
        let view = sim.cluster(host).and_then(|cluster| cluster.routing_view());
        let owner = view.and_then(|view| view.owner(tessera_slot::Slot::MIN).map(|node| node.id));
        assert_eq!(owner, new_owner, "host {host}");
    }
}

#[test]
fn a_stopped_primary_is_replaced_within_3300_ms_at_a_timeout_of_2000() {
    let config = ClusterConfig { node_timeout: 2000, ..ClusterConfig::default() };
    let mut times: Vec<u64> = SEEDS
        .map(|seed| {
            let mut sim = settled(seed, config.clone());
            sim.pause(0);
            takeover_time(&mut sim, 3300)
        })
        .collect();
    times.sort_unstable();
    assert!(times[0] >= 2000, "a stopped process is judged by the timeout: {times:?}");
    println!(
        "SIGSTOP: median {} ms, slowest {} ms",
        times[times.len() / 2],
        times[times.len() - 1]
    );
}

#[test]
fn without_fast_failover_a_killed_primary_is_judged_by_the_timeout() {
    let config =
        ClusterConfig { node_timeout: 2000, fast_failover: false, ..ClusterConfig::default() };
    for seed in 0..20 {
        let mut sim = settled(seed, config.clone());
        sim.kill(0);
        let time = takeover_time(&mut sim, 6000);
        assert!(time >= 2000, "{time} ms, seed {seed}");
    }
}

#[test]
fn a_killed_primary_comes_back_as_a_replica() {
    for seed in 0..20 {
        let mut sim = settled(seed, ClusterConfig::default());
        sim.kill(0);
        takeover_time(&mut sim, 1200);
        sim.run_for(2000);
        sim.start(0);
        sim.run_for(3000);
        let new_primary = sim.id(3);
        let role = sim.cluster(0).map(|cluster| cluster.role());
        assert_eq!(role, Some(ViewRole::Replica(new_primary)), "seed {seed}");
        assert!((0..6).all(|host| is_ok(&sim, host)), "seed {seed}");
    }
}

#[test]
fn the_replica_with_more_data_wins() {
    for seed in 0..50 {
        let mut sim = Setup { shards: 3, replicas: 2 }.resumed(seed, ClusterConfig::default());
        sim.run_for(6000);
        sim.cut(0, 3);
        sim.run_for(3000);
        sim.mend_network();
        sim.kill(0);
        let gone = sim.run_while(3000, |sim| {
            [3, 6].iter().all(|host| {
                sim.cluster(*host).is_some_and(|cluster| cluster.role() != ViewRole::Primary)
            })
        });
        assert!(gone.is_some(), "nobody takes over, seed {seed}");
        let winner = sim.cluster(6).map(|cluster| cluster.role());
        assert_eq!(winner, Some(ViewRole::Primary), "seed {seed}");
    }
}

#[test]
fn a_manual_failover_swaps_the_roles() {
    for seed in 0..50 {
        let mut sim = settled(seed, ClusterConfig::default());
        let reply = sim.command(3, "FAILOVER");
        assert_eq!(reply, Some(tessera_resp::Value::ok()), "seed {seed}");
        sim.run_for(1500);
        assert!(replaced(&sim), "seed {seed}");
        let role = sim.cluster(0).map(|cluster| cluster.role());
        assert_eq!(role, Some(ViewRole::Replica(sim.id(3))), "seed {seed}");
        assert!((0..6).all(|host| is_ok(&sim, host)), "seed {seed}");
    }
}

#[test]
fn a_replica_with_half_its_data_does_not_take_over() {
    for seed in 0..20 {
        // Given: one shard whose first replica was in the middle of a full synchronization when its
        // primary died.
        let mut sim = Setup { shards: 3, replicas: 2 }.resumed(seed, ClusterConfig::default());
        sim.run_for(6000);
        sim.lose_data(3);
        sim.kill(0);

        // Then the other one takes over.
        sim.run_for(3000);
        let roles = [3, 6].map(|host| sim.cluster(host).map(|cluster| cluster.role()));
        let winner = sim.id(6);
        assert_eq!(
            roles,
            [Some(ViewRole::Replica(winner)), Some(ViewRole::Primary)],
            "seed {seed}"
        );
    }
}

#[test]
fn no_command_lets_a_replica_with_half_its_data_stand() {
    for seed in 0..20 {
        // Given: the only replica has half the data.
        let mut sim = settled(seed, ClusterConfig::default());
        sim.lose_data(3);
        sim.kill(0);
        sim.run_for(3000);
        assert!(!replaced(&sim), "seed {seed}");

        // When an operator insists, then it does not stand all the same.
        assert_eq!(sim.command(3, "FAILOVER FORCE"), Some(tessera_resp::Value::ok()));
        sim.run_for(6000);
        assert!(!replaced(&sim), "seed {seed}");

        // And when the primary is back, all is well once the others believe it.
        sim.start(0);
        let recovered = sim.run_while(40_000, |sim| !(0..6).all(|host| is_ok(sim, host)));
        assert!(recovered.is_some() && !replaced(&sim), "seed {seed}");
    }
}

#[test]
fn two_nodes_that_are_killed_in_turn_replace_each_other_each_time() {
    for seed in 0..20 {
        let mut sim = settled(seed, ClusterConfig::default());
        let (mut serving, mut follows) = (0, 3);
        for round in 0..5 {
            sim.kill(serving);
            let serves = |sim: &Simulation, host| {
                let role = sim.cluster(host).map(|cluster| cluster.role());
                role == Some(ViewRole::Primary) && is_ok(sim, host)
            };
            let time = sim.run_while(1200, |sim| !serves(sim, follows));
            assert!(time.is_some(), "no failover in round {round}, seed {seed}");
            sim.run_for(2000);
            sim.start(serving);
            sim.run_for(3000);
            (serving, follows) = (follows, serving);
        }
    }
}

#[test]
fn a_returning_replica_stays_in_its_shard_though_the_new_primary_came_from_another() {
    for seed in 0..10 {
        let config = ClusterConfig { allow_replica_migration: false, ..ClusterConfig::default() };
        let mut sim = Setup { shards: 3, replicas: 2 }.resumed(seed, config);
        sim.run_for(6000);
        let role = |sim: &Simulation, host| sim.cluster(host).expect("it runs").role();

        // While host 3 is down, host 4 leaves the shard of host 1, and takes over from host 0.
        sim.kill(3);
        sim.command(4, &format!("REPLICATE {}", sim.id(0).expect("it runs")));
        sim.run_for(3000);
        sim.command(4, "FAILOVER TAKEOVER");
        sim.run_for(3000);
        let follows = ViewRole::Replica(sim.id(4));
        assert_eq!([role(&sim, 0), role(&sim, 6)], [follows; 2], "seed {seed}");

        // Host 3 hears from all others before it hears from the new primary.
        sim.pause(4);
        sim.start(3);
        sim.run_for(1000);
        sim.resume(4);
        sim.run_for(3000);
        assert_eq!(role(&sim, 3), follows, "seed {seed}");
        assert_eq!(sim.shard_id(3), sim.shard_id(4), "seed {seed}");
    }
}
