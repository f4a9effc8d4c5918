//! Named voters and shared settings, in asynchronous clusters. The random runs of `durable/` have
//! both too.

mod outages;
pub(crate) mod random;
mod settings;
mod switching;

use crate::durable::{await_that, hosts};
use crate::night::number;
use tessera_cluster::{ClusterConfig, SettingsKey, VoterRule, WantedVoters};
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{HostId, Setup, Simulation};
use tessera_slot::SLOT_COUNT;

const TIMEOUT: u64 = 2000;
const SIX: Setup = Setup { shards: 3, replicas: 1 };

pub(crate) fn settings_key() -> SettingsKey {
    SettingsKey::derive(b"the bus secret")
}

fn config() -> ClusterConfig {
    ClusterConfig {
        node_timeout: TIMEOUT,
        allow_replica_migration: false,
        voters: WantedVoters::Named,
        settings_key: Some(settings_key()),
        ..ClusterConfig::default()
    }
}

/// Spreads each shard over three machines, or over three zones with two machines each.
pub(crate) fn spread(sim: &mut Simulation, setup: Setup, has_zones: bool) {
    for host in 0..setup.nodes() {
        let domain = (setup.shard_of(host) + host / setup.shards) % 3;
        match has_zones {
            true => sim.place(host, 2 * domain + host % 2, Some(domain)),
            false => sim.place(host, domain, None),
        }
    }
}

/// A settled cluster with named voters, on three machines or in three zones.
fn begin(seed: u64, setup: Setup, config: ClusterConfig) -> Simulation {
    let mut sim = setup.resumed(seed, config);
    sim.prints_log = number("TESSERA_SIM_SEED").is_some();
    spread(&mut sim, setup, seed % 2 == 1);
    settle(&mut sim, VoterRule::Named);
    sim
}

fn rule(sim: &Simulation, host: HostId) -> Option<VoterRule> {
    sim.cluster(host).map(|node| node.electorate().rule)
}

fn votes(sim: &Simulation, view: HostId, host: HostId) -> bool {
    sim.cluster(view)
        .zip(sim.id(host))
        .is_some_and(|(node, id)| node.electorate().voters.contains(&id))
}

/// Whether all nodes that run follow the same voters, and want no others.
pub(crate) fn are_settled(sim: &Simulation) -> bool {
    let nodes: Vec<_> = hosts(sim).filter_map(|host| sim.cluster(host)).collect();
    nodes.iter().all(|node| node.electorate() == nodes[0].electorate() && node.are_voters_settled())
}

#[track_caller]
fn settle(sim: &mut Simulation, wanted: VoterRule) {
    await_that(sim, "the voters are settled", |sim| {
        rule(sim, 0) == Some(wanted) && are_settled(sim) && disagreement(sim).is_none()
    });
    // The replicas connect.
    sim.run_for(1500);
}

/// Whether the nodes other than the `lost` ones take writes for all slots.
fn serves_without(sim: &Simulation, lost: &[HostId]) -> bool {
    let writers = hosts(sim).filter(|host| !lost.contains(host) && sim.takes_writes(*host));
    let slots = writers.filter_map(|host| sim.cluster(host)).map(|node| node.claims().slots.len());
    slots.sum::<usize>() == SLOT_COUNT
}

/// Starts a new node with other directives.
fn add_node(sim: &mut Simulation, change: impl FnOnce(&mut ClusterConfig)) -> HostId {
    let host = sim.add_host();
    sim.kill(host);
    sim.configure(host, change);
    sim.start(host);
    host
}

/// Starts a node that knows only Redis' rule.
fn add_stock_node(sim: &mut Simulation) -> HostId {
    add_node(sim, |config| {
        (config.durable_writes, config.slot_versions) = (false, false);
        config.voters = WantedVoters::Auto;
        config.settings_key = None;
    })
}

fn is_member(sim: &Simulation, view: HostId, host: HostId) -> bool {
    sim.snapshot(view).zip(sim.id(host)).is_some_and(|(view, id)| view.member(id).is_some())
}

/// Operators change settings on a few hosts at once.
pub(crate) fn change_settings(sim: &mut Simulation) {
    for _ in 0..sim.rng.below(4) {
        let host = sim.rng.below(sim.host_count() as u64) as HostId;
        let key = format!("user {}", sim.rng.below(3));
        sim.change_setting(host, &key);
    }
}

/// The faults have ended. A change must succeed, and these hosts must have all settings.
#[track_caller]
pub(crate) fn must_share_settings(sim: &mut Simulation, sharing: std::ops::Range<HostId>) {
    await_that(sim, "all have the settings", |sim| {
        sharing.clone().all(|it| sim.has_all_settings(it))
    });
    let ticket = sim.change_setting(0, "last").expect("the node runs");
    await_that(sim, "a change succeeds", |sim| sim.outcome_of(ticket) == Some(Ok(())));
    sim.check_refused_settings();
}
