//! Shared settings.

use super::{SIX, TIMEOUT, add_node, begin, config, must_share_settings};
use crate::durable::{await_that, hosts};
use crate::night::seeds;
use tessera_cluster::{ChangeError, SettingsKey};
use tessera_sim::{HostId, Simulation};

fn change(sim: &mut Simulation, host: HostId, key: &str) -> Result<(), ChangeError> {
    let ticket = sim.change_setting(host, key).expect("the node runs");
    sim.run_while_looking_every(1, 11_000, |sim| sim.outcome_of(ticket).is_none());
    sim.outcome_of(ticket).expect("every change is answered")
}

fn keys(sim: &Simulation, host: HostId) -> Vec<String> {
    let settings = sim.cluster(host).expect("the node runs").settings();
    settings.keys().map(|key| key.escape_ascii().to_string()).collect()
}

#[test]
fn a_confirmed_change_is_applied_everywhere_and_survives_a_power_cut() {
    let mut sim = begin(0, SIX, config());
    for host in hosts(&sim) {
        assert_eq!(change(&mut sim, host, "password"), Ok(()));
        assert!(hosts(&sim).all(|it| sim.has_all_settings(it)));
    }
    hosts(&sim).for_each(|host| sim.cut_power(host));
    sim.start(4);
    await_that(&mut sim, "a lone node uses its saved copy", |sim| sim.has_all_settings(4));
    sim.heal();
    must_share_settings(&mut sim, 0..6);
}

#[test]
fn nodes_that_were_down_or_join_later_catch_up_and_a_change_costs_what_it_changes() {
    let mut sim = begin(0, SIX, config());
    sim.kill(5);
    let mut costs = Vec::new();
    for round in 0..3 {
        let before = sim.bus_traffic().bytes;
        for number in 0..100 {
            assert_eq!(change(&mut sim, 0, &format!("user {round} {number:0200}")), Ok(()));
        }
        costs.push(sim.bus_traffic().bytes - before);
    }
    assert!(costs[2] < costs[0] * 3 / 2, "{costs:?}");
    sim.start(5);
    let new = sim.add_host();
    sim.meet(new, 1);
    assert!(sim.run_while(1000, |sim| !hosts(sim).all(|it| sim.has_all_settings(it))).is_some());
}

#[test]
fn a_slow_start_does_not_count_as_waiting_for_a_majority() {
    let mut sim = begin(0, SIX, config());
    sim.kill(5);
    assert_eq!(change(&mut sim, 0, "user"), Ok(()));
    sim.isolate(5);
    sim.start(5);
    sim.pause(5);
    sim.run_for(20_000);
    sim.heal();
    must_share_settings(&mut sim, 0..6);
    assert!(sim.log.iter().all(|(_, _, text)| !text.contains("saved copy")));
}

#[test]
fn changes_on_all_nodes_at_once_all_succeed() {
    for seed in seeds(3) {
        let mut sim = begin(seed, SIX, config());
        let tickets: Vec<u64> =
            (0..120).filter_map(|it| sim.change_setting(it % 6, &format!("user {it}"))).collect();
        let took = sim
            .run_while(10_000, |sim| tickets.iter().any(|it| sim.outcome_of(*it) != Some(Ok(()))));
        assert!(took.is_some(), "seed {seed}");
    }
}

#[test]
fn without_a_majority_a_change_fails_and_never_takes_effect() {
    let mut sim = begin(0, SIX, config());
    assert_eq!(change(&mut sim, 0, "first"), Ok(()));
    sim.run_for(20);
    sim.partition(&sim.domain_of(0));
    assert_eq!(change(&mut sim, 0, "minority"), Err(ChangeError::NoMajority));
    assert_eq!(change(&mut sim, 1, "majority"), Ok(()));
    sim.heal();
    must_share_settings(&mut sim, 0..6);
    assert_eq!(keys(&sim, 0), ["first", "last", "majority"]);
}

#[test]
fn settings_beyond_the_limit_are_refused() {
    let mut sim = Simulation::new(1, 1, config());
    sim.start(0);
    assert_eq!(change(&mut sim, 0, "early"), Err(ChangeError::NotReady));
    sim.command(0, "ADDSLOTSRANGE 0 16383");
    assert_eq!(change(&mut sim, 0, &"x".repeat(1 << 20)), Err(ChangeError::TooLarge));
    for number in 0..17 {
        let expected = if number < 16 { Ok(()) } else { Err(ChangeError::TooLarge) };
        assert_eq!(change(&mut sim, 0, &"x".repeat(1_000_000 + number)), expected);
    }
}

#[test]
fn a_member_without_the_secret_gets_no_settings() {
    let mut sim = begin(0, SIX, config());
    for key in [None, Some(SettingsKey::derive(b"another secret"))] {
        let host = add_node(&mut sim, |config| config.settings_key = key);
        sim.meet(host, 0);
    }
    sim.run_for(2 * TIMEOUT);
    must_share_settings(&mut sim, 0..6);
    sim.run_for(2 * TIMEOUT);
    assert!(keys(&sim, 6).is_empty() && keys(&sim, 7).is_empty());
}

#[test]
fn two_clusters_that_meet_keep_their_own_settings() {
    let mut sim = Simulation::new(1, 2, config());
    for (host, key) in ["ours", "theirs"].into_iter().enumerate() {
        sim.start(host);
        sim.command(host, &format!("SET-CONFIG-EPOCH {}", host + 1));
        sim.command(host, "ADDSLOTSRANGE 0 16383");
        assert_eq!(change(&mut sim, host, key), Ok(()));
        sim.command(host, "FLUSHSLOTS");
        sim.forget_confirmed_settings();
    }
    sim.meet(0, 1);
    sim.run_for(5 * TIMEOUT);
    assert_eq!([keys(&sim, 0), keys(&sim, 1)], [["ours"], ["theirs"]]);
}

#[test]
fn nodes_that_return_after_a_recovery_take_the_settings_of_the_survivor() {
    let mut sim = begin(0, SIX, config());
    assert_eq!(change(&mut sim, 0, "kept"), Ok(()));
    sim.isolate(0);
    for _ in 0..5 {
        assert_eq!(change(&mut sim, 1, "lost"), Ok(()));
    }
    (1..6).for_each(|host| sim.kill(host));
    sim.run_for(TIMEOUT);
    sim.command(0, "RECOVER");
    assert_eq!(change(&mut sim, 0, "later"), Ok(()));
    // The nodes that return are a majority of their own until they hear the survivor.
    sim.forget_confirmed_settings();
    sim.heal();
    await_that(&mut sim, "all agree", |sim| {
        hosts(sim).all(|it| keys(sim, it) == ["kept", "later"])
    });
}
