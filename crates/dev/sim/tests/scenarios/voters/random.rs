//! Random faults, while operators change settings and the rule, and nodes join.
//!
//! These clusters are asynchronous, so two majorities would show as two writers of a slot.

use super::outages::survive;
use super::{TIMEOUT, add_node, add_stock_node, begin, change_settings, config, is_member};
use super::{must_share_settings, rule, settle};
use crate::durable::{await_that, fail, hosts, pick};
use crate::night::{FEW, seeds};
use tessera_cluster::{ClusterConfig, VoterRule, WantedVoters};
use tessera_sim::faults::Faults;
use tessera_sim::{HostId, Outage, Rng, Setup, Simulation};

pub(crate) fn suffer(seed: u64) -> Simulation {
    let rng = &mut Rng::new(!seed);
    let shapes = [(1, 2), (2, 1), (3, 1), (3, 1), (3, 2)];
    let (shards, replicas) = pick(rng, &shapes);
    let setup = Setup { shards, replicas };
    let config = ClusterConfig { require_full_coverage: rng.below(2) == 0, ..config() };
    let mut sim = begin(seed, setup, config);
    if rng.below(3) == 0 {
        add_node(&mut sim, |config| config.is_arbiter = true);
    }
    let sharing = hosts(&sim);
    let old = (rng.below(3) == 0).then(|| add_stock_node(&mut sim));
    let faults = Faults { duration: 12_000, every: pick(rng, &[150, 400, 1000]) };
    sim.suffer_while(faults, |sim| {
        act(sim, setup);
        for host in sharing.clone() {
            let has_old = old.is_some_and(|old| is_member(sim, host, old));
            if has_old && rule(sim, host) == Some(VoterRule::Named) {
                fail(sim, &format!("host {host} has an old member under named voters"));
            }
        }
    });
    for host in hosts(&sim) {
        await_that(&mut sim, "the node takes commands", |sim| !sim.is_busy(host));
        sim.configure(host, |config| config.voters = WantedVoters::Named);
    }
    // A MEET is ignored while an earlier handshake waits for its timeout.
    sim.run_for(TIMEOUT + 200);
    (setup.nodes()..sim.host_count()).for_each(|host| sim.meet(host, 0));
    settle(&mut sim, if old.is_some() { VoterRule::Primaries } else { VoterRule::Named });
    must_share_settings(&mut sim, sharing);
    if old.is_none() {
        survive(&mut sim, rng.below(setup.nodes() as u64) as HostId, pick(rng, &Outage::ALL));
    }
    sim
}

/// Something that happens between two faults.
fn act(sim: &mut Simulation, setup: Setup) {
    let host = sim.rng.below(setup.nodes() as u64) as HostId;
    change_settings(sim);
    match sim.rng.below(16) {
        0 | 1 => {
            let outage = pick(&mut sim.rng, &Outage::ALL);
            sim.lose_domain(host, outage);
        }
        2 | 3 => sim.heal(),
        4 => sim.configure(host, |config| config.voters = WantedVoters::Primaries),
        5 | 6 => {
            let voters =
                pick(&mut sim.rng, &[WantedVoters::Auto, WantedVoters::Named, WantedVoters::Named]);
            hosts(sim).for_each(|host| sim.configure(host, |config| config.voters = voters));
        }
        7 => (setup.nodes()..sim.host_count()).for_each(|new| sim.meet(new, host)),
        8 => sim.run_for(3 * TIMEOUT),
        _ => {}
    }
    // The next fault may strike in the middle of a record.
    let delay = sim.rng.below(20);
    sim.run_for(delay);
}

#[test]
fn voters_and_settings_hold_under_faults() {
    for seed in seeds(3 * FEW) {
        suffer(seed);
    }
}
