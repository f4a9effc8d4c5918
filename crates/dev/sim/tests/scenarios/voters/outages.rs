//! Machines and zones that fail as a whole.

use super::{SIX, TIMEOUT, add_node, are_settled, begin, config, serves_without, settle, votes};
use crate::durable::{await_that, fail, hosts};
use crate::night::{seeds, test_seeds};
use tessera_cluster::{ClusterConfig, VoterRule};
use tessera_resp::Value;
use tessera_sim::{HostId, Outage, Setup, Simulation};

/// The domain of a host fails and returns. Returns how long some slots were not served.
#[track_caller]
pub(super) fn survive(sim: &mut Simulation, host: HostId, outage: Outage) -> u64 {
    let lost = sim.domain_of(host);
    let start = sim.now;
    sim.lose_domain(host, outage);
    await_that(sim, "the others serve", |sim| serves_without(sim, &lost));
    let pause = sim.now - start;
    if sim.run_while(3 * TIMEOUT, |sim| serves_without(sim, &lost)).is_some() {
        fail(sim, "the others stop serving");
    }
    sim.heal();
    settle(sim, VoterRule::Named);
    pause
}

test_seeds!(each_of_three_machines_or_zones_is_lost_again_and_again, 6);
fn each_of_three_machines_or_zones_is_lost_again_and_again(seed: u64) {
    let setups = [SIX, Setup { shards: 1, replicas: 2 }, Setup { shards: 2, replicas: 1 }];
    let mut sim = begin(seed, setups[seed as usize % 3], config());
    for outage in Outage::ALL {
        for host in hosts(&sim) {
            survive(&mut sim, host, outage);
        }
    }
}

#[test]
fn writes_resume_within_a_second_after_the_loss_is_certain() {
    let node_timeout = 15_000;
    for seed in seeds(2) {
        let mut sim = begin(seed, SIX, ClusterConfig { node_timeout, ..config() });
        for (outage, limit) in [(Outage::Killed, 1000), (Outage::PowerCut, node_timeout + 1000)] {
            for host in 0..3 {
                let pause = survive(&mut sim, host, outage);
                assert!(pause <= limit, "{pause} ms after {outage:?}, seed {seed}");
            }
        }
    }
}

test_seeds!(candidates_that_need_the_votes_of_each_other_do_not_wait_after_a_tie, 10);
fn candidates_that_need_the_votes_of_each_other_do_not_wait_after_a_tie(seed: u64) {
    let mut sim = SIX.resumed(seed, config());
    hosts(&sim).for_each(|host| sim.place(host, [0, 0, 1, 1, 2, 2][host], None));
    settle(&mut sim, VoterRule::Named);
    sim.isolate(0);
    sim.isolate(1);
    for replica in [3, 4] {
        sim.command(replica, "FAILOVER FORCE");
    }
    assert!(sim.run_while(200, |sim| !serves_without(sim, &[0, 1])).is_some(), "seed {seed}");
}

#[test]
fn two_machines_and_an_arbiter_survive_the_loss_of_any_one() {
    let mut sim = SIX.resumed(1, config());
    hosts(&sim).for_each(|host| sim.place(host, host / 3, None));
    let arbiter = add_node(&mut sim, |config| config.is_arbiter = true);
    sim.meet(arbiter, 0);
    settle(&mut sim, VoterRule::Named);
    let [name, primary] = [arbiter, 0].map(|host| sim.id(host).expect("it runs"));
    for (host, line) in [
        (arbiter, format!("REPLICATE {primary}")),
        (3, format!("REPLICATE {name}")),
        (arbiter, format!("SETSLOT 0 IMPORTING {primary}")),
        (0, format!("SETSLOT 0 MIGRATING {name}")),
        (0, format!("SETSLOT 0 NODE {name}")),
    ] {
        let reply = sim.command(host, &line);
        assert!(matches!(&reply, Some(Value::Error(text)) if text.contains("arbiter")), "{line}");
    }
    for host in [0, 3, arbiter, 0] {
        survive(&mut sim, host, Outage::PowerCut);
    }
}

#[test]
fn of_two_zones_the_one_without_primaries_may_fail() {
    for seed in seeds(4) {
        let mut sim = SIX.resumed(seed, config());
        hosts(&sim).for_each(|host| sim.place(host, host, Some(host / 3)));
        settle(&mut sim, VoterRule::Named);
        assert_eq!(survive(&mut sim, 3, Outage::PowerCut), 0);
    }
}

#[test]
fn voters_that_die_one_by_one_are_replaced() {
    let mut sim = Setup { shards: 1, replicas: 9 }.resumed(1, config());
    settle(&mut sim, VoterRule::Named);
    for _ in 0..8 {
        let voter = hosts(&sim).find(|&host| votes(&sim, host, host)).expect("some are left");
        sim.kill(voter);
        sim.run_for(3 * TIMEOUT);
        assert!(serves_without(&sim, &[]) && are_settled(&sim));
    }
}

#[test]
fn of_two_nodes_the_primaries_vote() {
    for (shards, replicas) in [(2, 0), (1, 1)] {
        let sim = begin(0, Setup { shards, replicas }, config());
        assert_eq!([votes(&sim, 0, 0), votes(&sim, 0, 1)], [true, shards == 2]);
    }
}

#[test]
fn failovers_leave_the_voters_alone() {
    let mut sim = begin(0, SIX, config());
    let before = sim.cluster(0).map(|node| node.electorate().clone());
    for replica in [3, 5, 4] {
        sim.command(replica, "FAILOVER");
        await_that(&mut sim, "the replica serves", |sim| sim.takes_writes(replica));
        sim.run_for(TIMEOUT);
        assert_eq!(sim.cluster(0).map(|node| node.electorate().clone()), before);
    }
}

#[test]
fn an_operator_recovers_from_the_loss_of_the_majority() {
    for command in ["RECOVER", "FAILOVER TAKEOVER"] {
        let mut sim = begin(0, Setup { shards: 1, replicas: 2 }, config());
        assert!(matches!(sim.command(2, "RECOVER"), Some(Value::Error(_))));
        sim.isolate(2);
        sim.kill(0);
        sim.kill(1);
        sim.run_for(5 * TIMEOUT);
        assert!(!sim.takes_writes(2));

        sim.command(2, command);
        await_that(&mut sim, "the survivor serves", |sim| sim.takes_writes(2));

        sim.heal();
        settle(&mut sim, VoterRule::Named);
        assert!(sim.takes_writes(2) && hosts(&sim).all(|host| votes(&sim, 2, host)));
    }
}

#[test]
fn an_idle_node_among_sixty_sends_less_than_5_kb_a_second() {
    let config = ClusterConfig { node_timeout: 15_000, ..config() };
    let mut sim = Setup { shards: 30, replicas: 1 }.resumed(1, config);
    // Each link carries the names of the voters once, with its first ping after the node timeout.
    sim.run_for(17_000);
    assert!(are_settled(&sim));
    let before = sim.bus_traffic().bytes;
    sim.run_for(15_000);
    let rate = (sim.bus_traffic().bytes - before) / 60 / 15;
    println!("{rate} bytes a second");
    assert!(rate < 5000, "{rate}");
}
