//! The switch between Redis' rule and named voters.

use super::{SIX, TIMEOUT, add_stock_node, begin, config, is_member, rule, serves_without, settle};
use crate::durable::{await_that, hosts};
use crate::night::{seeds, test_seeds};
use tessera_cluster::{ClusterConfig, VoterRule, WantedVoters};
use tessera_sim::Setup;

#[test]
fn an_asynchronous_cluster_keeps_the_rule_of_redis_by_default() {
    let mut sim = SIX.resumed(1, ClusterConfig { voters: WantedVoters::Auto, ..config() });
    sim.run_for(5 * TIMEOUT);
    assert!(hosts(&sim).all(|host| rule(&sim, host) == Some(VoterRule::Primaries)));
    assert!(!sim.copy_of_disk(0).expect("it is saved").contains(" voters "));
}

test_seeds!(a_new_cluster_names_its_voters_at_once_and_without_a_pause, 10);
fn a_new_cluster_names_its_voters_at_once_and_without_a_pause(seed: u64) {
    let mut sim = Setup { shards: 3, replicas: 2 }.formed(seed, config());
    let unnamed =
        sim.run_while(1000, |sim| hosts(sim).any(|it| rule(sim, it) != Some(VoterRule::Named)));
    assert!(unnamed.is_some(), "seed {seed}");
    await_that(&mut sim, "it serves", |sim| serves_without(sim, &[]));
    assert_eq!(sim.run_while(2 * TIMEOUT, |sim| serves_without(sim, &[])), None, "seed {seed}");
}

#[test]
fn a_stock_node_becomes_a_member_only_after_the_switch() {
    for is_met in [true, false] {
        let mut sim = begin(0, SIX, config());
        let old = add_stock_node(&mut sim);
        sim.partition(&[0, old]);
        if is_met {
            sim.meet(0, old)
        } else {
            sim.meet(old, 0)
        }
        assert_eq!(sim.run_while(5 * TIMEOUT, |sim| !is_member(sim, 0, old)), None);

        sim.heal();
        settle(&mut sim, VoterRule::Primaries);

        let name = sim.id(old).expect("it runs");
        sim.kill(old);
        sim.run_for(5 * TIMEOUT);
        assert_eq!(rule(&sim, 0), Some(VoterRule::Primaries));
        sim.command(0, &format!("FORGET {name}"));
        await_that(&mut sim, "named voters return", |sim| rule(sim, 1) == Some(VoterRule::Named));
    }
}

/// Two primaries share a machine, so each side of its partition is a majority under one rule.
#[test]
fn a_partition_at_any_moment_of_a_switch_leaves_at_most_one_majority() {
    use WantedVoters::{Named, Primaries};
    for (from, to, before, after) in [
        (Named, Primaries, VoterRule::Named, VoterRule::Primaries),
        (Primaries, Named, VoterRule::Primaries, VoterRule::Named),
    ] {
        for seed in seeds(16) {
            let config = ClusterConfig { voters: from, require_full_coverage: false, ..config() };
            let mut sim = SIX.resumed(seed, config);
            hosts(&sim).for_each(|host| sim.place(host, [0, 0, 1, 1, 2, 2][host], None));
            settle(&mut sim, before);
            hosts(&sim).for_each(|host| sim.configure(host, |config| config.voters = to));
            sim.run_while_looking_every(1, TIMEOUT, |sim| {
                hosts(sim).all(|it| rule(sim, it) == Some(before))
            });
            sim.run_for(seed % 8);
            sim.partition(&[0, 1]);
            sim.run_for(4 * TIMEOUT);
            assert!(!sim.takes_writes(0) || !sim.takes_writes(2), "seed {seed}");
            sim.heal();
            settle(&mut sim, after);
        }
    }
}
