//! One list of seeds gives one cluster, and two clusters stay two.

use super::*;
use crate::durable::pick;
use crate::night::test_seeds;
use std::collections::BTreeSet;
use tessera_cluster::VoterRule;

test_seeds!(nodes_say_what_is_missing_and_then_form_a_cluster, 10);
fn nodes_say_what_is_missing_and_then_form_a_cluster(seed: u64) {
    let mut sim = Simulation::new(seed, 6, config(SIX, 300_000));
    hosts(&sim).for_each(|host| sim.place(host, host % MACHINES, None));
    [5, 0, 1, 3].into_iter().for_each(|host| sim.start(host));
    sim.run_for(10_000);
    must_say(&sim, 5, "10.0.0.3");
    sim.start(2);
    sim.run_for(5000);
    must_say(&sim, 5, "need 6 nodes, and 5 have");
    sim.start(4);
    sim.run_for(4000);
    assert_eq!(flaw(&sim, SIX), None, "seed {seed}");
    assert!(is_spread(&sim), "seed {seed}");
    assert_eq!(sim.cluster(0).unwrap().electorate().rule, VoterRule::Named);
}

#[test]
fn a_busy_leader_polls_no_faster_than_the_replies_come() {
    let mut sim = Simulation::new(1, 6, config(SIX, 300_000));
    sim.set_round_trip(400);
    start_all(&mut sim);
    while status(&sim, 0).cluster_id.is_none() {
        assert!(sim.now < SETTLES_WITHIN);
        sim.run_for(10);
    }
    // Without it, the cluster stays in the state in which its leader polls most often.
    sim.kill(5);
    sim.run_for(15_000);
    let leader = (0..5).find(|&host| sim.id(host) == status(&sim, 0).leader).expect("one leads");
    assert_eq!(status(&sim, leader).state, AutopilotState::Forming);
    let sent = |sim: &Simulation| sim.cluster(leader).unwrap().figures().sent;
    let before = sent(&sim);
    sim.run_for(5000);
    let per_member_and_second = (sent(&sim) - before) / 4 / 5;
    assert!((2..8).contains(&per_member_and_second), "{per_member_and_second} packets");
}

test_seeds!(faults_and_surplus_nodes_never_make_two_clusters, 16);
/// Twelve nodes would do for three clusters. Only host 0 is sure to keep its disk.
fn faults_and_surplus_nodes_never_make_two_clusters(seed: u64) {
    let shape = Setup { shards: 2, replicas: 1 };
    let mut sim = Simulation::new(seed, 12, config(shape, 5000));
    let loses_disks = seed % 2 == 1;
    let mut founded = BTreeSet::new();
    let mut look = |sim: &Simulation| {
        founded.extend(primaries(sim).into_iter().map(|host| status(sim, host).cluster_id));
        assert!(founded.len() <= 1, "two clusters, seed {seed}");
    };
    for _ in 0..80 {
        let host = sim.rng.below(12) as usize;
        match sim.rng.below(12) {
            0 if loses_disks => sim.replace_node(1 + host % 2),
            1 if loses_disks => sim.replace_node(host.max(1)),
            2 => sim.heal(),
            3..=6 => sim.start(host),
            _ => sim.one_fault(),
        }
        let pause = pick(&mut sim.rng, &[1, 10, 50, 100, 400]);
        sim.run_for(pause);
        look(&sim);
    }
    sim.heal();
    if loses_disks {
        sim.run_for(10_000);
    } else {
        must_settle(&mut sim, shape);
    }
    look(&sim);
}

#[test]
fn empty_seeds_wait_for_the_one_that_has_kept_its_disk() {
    let shape = Setup { shards: 1, replicas: 1 };
    let mut sim = Simulation::new(1, 5, config(shape, 5000));
    start_all(&mut sim);
    must_settle(&mut sim, shape);
    let id = status(&sim, 0).cluster_id;
    sim.isolate(0);
    (1..5).for_each(|host| sim.replace_node(host));
    sim.run_for(60_000);
    assert!((1..5).all(|host| status(&sim, host).cluster_id.is_none()));
    sim.heal();
    must_stand_still(&mut sim, |sim| sim.run_for(60_000));
    assert!(hosts(&sim).all(|host| status(&sim, host).cluster_id == id));
    must_say(&sim, 0, "majority");
}

#[test]
fn a_sole_seed_with_an_empty_disk_is_found_by_the_others() {
    let config = ClusterConfig { seeds: Simulation::seeds([0]), ..config(SIX, 5000) };
    let mut sim = Simulation::new(2, 7, config);
    start_all(&mut sim);
    must_settle(&mut sim, SIX);
    sim.kill(0);
    sim.run_for(60_000);
    sim.replace_node(0);
    must_settle(&mut sim, SIX);
}

#[test]
fn clusters_with_different_ids_do_not_merge() {
    let shape = Setup { shards: 1, replicas: 2 };
    let mut sim = Simulation::new(3, 7, config(shape, 5000));
    sim.expect_several_clusters();
    (3..6).for_each(|host| sim.configure(host, |it| it.seeds = Simulation::seeds(3..6)));
    (0..6).for_each(|host| sim.start(host));
    sim.run_for(10_000);
    let before = primaries(&sim);
    assert_eq!(before.len(), 2);
    sim.meet(0, 3);
    sim.meet(4, 1);
    sim.configure(6, |config| config.seeds = Simulation::seeds(0..6));
    sim.start(6);
    sim.run_for(60_000);
    assert_eq!(primaries(&sim), before);
    for host in 0..6 {
        let has_newcomer = status(&sim, host).cluster_id == status(&sim, 6).cluster_id;
        assert_eq!(sim.snapshot(host).unwrap().members.len(), 3 + usize::from(has_newcomer));
    }
}
