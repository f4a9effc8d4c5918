//! Primaries that start without their data: a replica that has it takes over, and no replica is
//! emptied.

use tessera_cluster::{ClusterConfig, ClusterState, ViewRole};
use tessera_sim::{Setup, Simulation};

const SEEDS: std::ops::Range<u64> = 0..100;

fn is_ok(sim: &Simulation, host: usize) -> bool {
    sim.cluster(host).is_some_and(|cluster| cluster.state() == ClusterState::Ok)
}

fn all_ok(sim: &Simulation) -> bool {
    (0..sim.host_count()).all(|host| is_ok(sim, host))
}

/// Kills a primary and starts it again before any node is certain of its end; its shard's data must
/// be all there.
fn restart_at_once(setup: Setup, seed: u64, config: ClusterConfig) -> u64 {
    // Given
    let mut sim = setup.resumed(seed, config);
    let extra = sim.rng.below(5000);
    sim.run_for(6000 + extra);
    assert!(all_ok(&sim), "seed {seed}");
    let replica = setup.shards;
    let had = sim.offset(replica);
    assert!(had > 0, "seed {seed}");

    // When
    sim.kill(0);
    let down = sim.rng.below(200);
    sim.run_for(down);
    sim.start(0);

    // Then
    let is_replaced = |sim: &Simulation| {
        sim.cluster(replica).is_some_and(|c| c.role() == ViewRole::Primary) && is_ok(sim, replica)
    };
    let time = sim.run_while(5000, |sim| !is_replaced(sim));
    let time = time.unwrap_or_else(|| panic!("no takeover, seed {seed}: {:?}", sim.log));
    assert!(sim.offset(replica) >= had, "seed {seed}: {:?}", sim.log);
    sim.run_for(5000);
    let role = sim.cluster(0).map(|cluster| cluster.role());
    assert_eq!(role, Some(ViewRole::Replica(sim.id(replica))), "seed {seed}");
    assert!(all_ok(&sim), "seed {seed}");
    down + time
}

#[test]
#[ignore = "full tier: long"]
fn a_primary_that_restarts_at_once_does_not_empty_its_replica() {
    for config in [true, false] {
        let config = ClusterConfig { fast_failover: config, ..ClusterConfig::default() };
        let setup = Setup { shards: 3, replicas: 1 };
        let times = SEEDS.map(|seed| restart_at_once(setup, seed, config.clone()));
        println!("restarted at once: replaced within {:?} ms", times.max());
    }
}

#[test]
fn nor_in_a_cluster_of_two_or_of_one() {
    for shards in [1, 2] {
        let setup = Setup { shards, replicas: 1 };
        let times = SEEDS.map(|seed| restart_at_once(setup, seed, ClusterConfig::default()));
        println!("{shards} shards, restarted at once: replaced within {:?} ms", times.max());
    }
}

#[test]
fn of_two_replicas_the_one_with_more_data_takes_over() {
    for seed in SEEDS {
        let setup = Setup { shards: 3, replicas: 2 };
        let mut sim = setup.resumed(seed, ClusterConfig::default());
        sim.run_for(6000);
        sim.cut(0, 3);
        sim.run_for(3000);
        sim.mend_network();
        sim.kill(0);
        sim.start(0);
        sim.run_for(5000);
        let role = sim.cluster(6).map(|cluster| cluster.role());
        assert_eq!(role, Some(ViewRole::Primary), "seed {seed}");
    }
}

#[test]
fn a_cluster_that_has_lost_all_its_data_serves() {
    for seed in SEEDS {
        let mut sim = Setup { shards: 3, replicas: 1 }.resumed(seed, ClusterConfig::default());
        sim.run_for(6000);
        (0..6).for_each(|host| sim.kill(host));
        let pause = sim.rng.below(3000);
        sim.run_for(pause);
        (0..6).for_each(|host| sim.start(host));
        let time = sim.run_while(6000, |sim| !all_ok(sim));
        assert!(time.is_some(), "seed {seed}");
        let roles =
            (0..3).all(|host| sim.cluster(host).is_some_and(|c| c.role() == ViewRole::Primary));
        assert!(roles, "seed {seed}");
    }
}

#[test]
fn a_primary_without_replicas_serves_without_its_data() {
    for seed in SEEDS {
        let mut sim = Setup { shards: 3, replicas: 0 }.resumed(seed, ClusterConfig::default());
        sim.run_for(6000);
        sim.kill(0);
        sim.run_for(100);
        sim.start(0);
        let time = sim.run_while(4000, |sim| !all_ok(sim));
        assert!(time.is_some(), "seed {seed}");
    }
}

#[test]
fn a_replica_that_may_not_take_over_keeps_its_data_until_the_operator_decides() {
    for seed in 0..20 {
        let config = ClusterConfig { replica_no_failover: true, ..ClusterConfig::default() };
        let mut sim = Setup { shards: 3, replicas: 1 }.resumed(seed, config);
        sim.run_for(6000);
        let had = sim.offset(3);
        sim.kill(0);
        sim.run_for(100);
        sim.start(0);
        sim.run_for(40_000);
        assert!(!sim.takes_writes(0) && sim.offset(3) >= had, "seed {seed}");

        let serving = if seed % 2 == 0 {
            sim.command(3, "FAILOVER FORCE");
            3
        } else {
            sim.kill(3);
            0
        };
        let time = sim.run_while(30_000, |sim| !sim.takes_writes(serving));
        assert!(time.is_some(), "seed {seed}: {:?}", sim.log);
    }
}

/// Kills the first primary after its replica was cut off from it for so long.
fn kill_after_cut(seed: u64, cut_for: u64) -> Simulation {
    let mut sim = Setup { shards: 3, replicas: 1 }.resumed(seed, ClusterConfig::default());
    sim.run_for(6000);
    sim.cut(0, 3);
    sim.run_for(cut_for);
    sim.kill(0);
    sim
}

#[test]
fn a_replica_that_was_cut_off_takes_over_only_after_the_node_timeout() {
    // After a short cut the replica waits by itself. After a long one only the voters can tell.
    for (cut_for, earliest) in [(1000, 9000), (6000, 14_000), (20_000, 14_000)] {
        for seed in 0..10 {
            let mut sim = kill_after_cut(seed, cut_for);
            let is_replica =
                |sim: &Simulation| sim.cluster(3).is_some_and(|it| it.role() != ViewRole::Primary);
            let took = sim.run_while(17_000, is_replica);
            assert!(took.is_some_and(|it| it > earliest), "cut {cut_for}, seed {seed}: {took:?}");
        }
    }
}
