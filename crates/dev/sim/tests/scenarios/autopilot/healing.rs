//! Readiness, states and roles while a shard lacks a copy, or a node cannot serve.

use super::shape::{formed, must_have_all_data};
use super::*;
use crate::durable::{await_that, options};
use crate::night::test_seeds;
use tessera_cluster::ClusterState;
use tessera_config::table::persistence::AppendFsync;
use tessera_sim::{DataOptions, Plane, Sickness};

const FOUR: Setup = Setup { shards: 2, replicas: 1 };

/// A stable cluster of two shards with two copies, and a spare.
fn five_nodes(seed: u64, is_durable: bool) -> Simulation {
    let options = DataOptions { clients: 2, is_durable, ..options(Some(AppendFsync::Always)) };
    let config = ClusterConfig { require_full_coverage: true, ..config(FOUR, 300_000) };
    let mut sim = Simulation::with_data(seed, 5, config, FOUR, options);
    start_all(&mut sim);
    must_settle(&mut sim, FOUR);
    sim.idle_for(3000);
    sim
}

test_seeds!(an_emptied_node_is_ready_only_when_its_shard_is_fully_replicated, 8);
fn an_emptied_node_is_ready_only_when_its_shard_is_fully_replicated(seed: u64) {
    for is_durable in [false, true] {
        let mut sim = five_nodes(seed, is_durable);
        let primary = primaries(&sim)[seed as usize % 2];
        let emptied = replicas(&sim, primary)[0];
        // No resync can end for now.
        for host in hosts(&sim).filter(|&host| host != primary) {
            sim.silence(host, primary, Plane::Data);
        }
        sim.replace_node(emptied);
        let is_ready = |sim: &Simulation| status(sim, emptied).not_ready.is_none();
        if sim.run_while(20_000, |sim| !is_ready(sim)).is_some() {
            fail(&sim, &format!("host {emptied} is ready while its shard has one copy"));
        }
        sim.mend_network();
        await_that(&mut sim, "it is ready", is_ready);
    }
}

test_seeds!(the_other_shards_keep_one_state_while_a_primary_waits_for_its_replica, 4);
fn the_other_shards_keep_one_state_while_a_primary_waits_for_its_replica(seed: u64) {
    let mut sim = five_nodes(seed, true);
    let [waiting, other] = primaries(&sim)[..] else { unreachable!() };
    let replica = replicas(&sim, waiting)[0];
    sim.shard_members(waiting).into_iter().for_each(|host| sim.kill(host));
    sim.lose_disk(waiting);
    sim.start(waiting);
    let serves = |sim: &Simulation| sim.cluster(other).unwrap().state() == ClusterState::Ok;
    sim.idle_for(6000);
    if sim.run_while(20_000, |sim| !serves(sim)).is_some() {
        fail(&sim, "the cluster is up, although a shard waits");
    }
    sim.start(replica);
    await_that(&mut sim, "the cluster is up", serves);
    must_have_all_data(&mut sim);
}

#[test]
fn a_primary_with_a_wrong_clock_gets_no_slots() {
    let mut sim = formed(6);
    let single = Setup { shards: 3, replicas: 0 };
    want(&mut sim, single);
    must_settle(&mut sim, single);
    let slots = |sim: &Simulation, host| sim.cluster(host).unwrap().claims().slots.len();
    // This shard stays in a shrink, as do all but one.
    let sick = primaries(&sim).into_iter().max_by_key(|&host| sim.shard_id(host)).unwrap();
    let before = slots(&sim, sick);
    sim.sicken(sick, Sickness::WrongClock);
    sim.idle_for(5000);
    let shape = Setup { shards: 2, replicas: 0 };
    want(&mut sim, shape);
    sim.idle_for(30_000);
    assert_eq!(slots(&sim, sick), before);
    must_say(&sim, 0, "its clock is wrong");
    sim.set_clocks();
    must_settle(&mut sim, shape);
}
