//! Autopilot: founding a cluster, and keeping its shape. `durable/autopilot.rs` has random runs.

mod founding;
mod healing;
mod large;
mod later_release;
mod shape;
pub(crate) mod skew;

use crate::durable::{fail, hosts};
use crate::voters::settings_key;
use tessera_cluster::{AutopilotConfig, AutopilotState, AutopilotStatus, ClusterConfig, ViewRole};
use tessera_sim::invariants::agreement::disagreement;
use tessera_sim::{HostId, Setup, Simulation};
use tessera_slot::SLOT_COUNT;

/// Host `n` is on machine `n % MACHINES`, and the first host of each machine is a seed.
pub(crate) const MACHINES: usize = 3;
/// The cluster must have its shape within this time, in milliseconds.
const SETTLES_WITHIN: u64 = 240_000;
const SIX: Setup = Setup { shards: 3, replicas: 1 };

fn directives(shape: Option<Setup>, replace_after: u64) -> AutopilotConfig {
    AutopilotConfig {
        shards: shape.map(|it| it.shards as u16),
        replicas: shape.map(|it| it.replicas as u8),
        replace_after,
        balances: true,
        least_replicas: 0,
        most_in_sync: usize::MAX,
        is_sync_eligible: true,
    }
}

pub(crate) fn config(shape: Setup, replace_after: u64) -> ClusterConfig {
    ClusterConfig {
        node_timeout: 2000,
        settings_key: Some(settings_key()),
        seeds: Simulation::seeds(0..MACHINES),
        autopilot: Some(directives(Some(shape), replace_after)),
        ..ClusterConfig::default()
    }
}

pub(crate) fn start_all(sim: &mut Simulation) {
    for host in hosts(sim) {
        sim.place(host, host % MACHINES, None);
        sim.start(host);
    }
}

pub(crate) fn want(sim: &mut Simulation, shape: Setup) {
    sim.log.push((sim.now, 0, format!("The operator wants {shape:?}")));
    for host in hosts(sim) {
        sim.configure(host, |config| {
            let autopilot = config.autopilot.as_mut().expect("autopilot is on");
            autopilot.shards = Some(shape.shards as u16);
            autopilot.replicas = Some(shape.replicas as u8);
        });
    }
}

pub(crate) fn status(sim: &Simulation, host: HostId) -> AutopilotStatus {
    sim.cluster(host).map(|it| it.autopilot_status()).unwrap_or_default()
}

fn primaries(sim: &Simulation) -> Vec<HostId> {
    let serves = |&host: &HostId| sim.cluster(host).is_some_and(|it| !it.claims().slots.is_empty());
    hosts(sim).filter(serves).collect()
}

fn replicas(sim: &Simulation, primary: HostId) -> Vec<HostId> {
    let role = ViewRole::Replica(sim.id(primary));
    hosts(sim).filter(|&host| sim.cluster(host).is_some_and(|it| it.role() == role)).collect()
}

/// How a cluster in which all nodes run differs from a shape.
pub(crate) fn flaw(sim: &Simulation, shape: Setup) -> Option<String> {
    for host in hosts(sim) {
        let status = status(sim, host);
        if status.state != AutopilotState::Idle || status.not_ready.is_some() {
            return Some(format!("{} {:?} on host {host}", status.text, status.not_ready));
        }
    }
    let primaries = primaries(sim);
    let has_usage = primaries.iter().any(|&host| !sim.usage_of(host).is_empty());
    for &host in &primaries {
        let slots = sim.cluster(host)?.claims().slots.len();
        let replicas = replicas(sim, host);
        let is_even = slots.abs_diff(SLOT_COUNT / shape.shards) <= 2 || has_usage;
        if !is_even || primaries.len() != shape.shards || replicas.len() != shape.replicas {
            return Some(format!("host {host} has {slots} slots and the replicas {replicas:?}"));
        }
    }
    disagreement(sim)
}

/// Runs until the cluster has a shape. Returns what it lacks if that takes too long.
pub(crate) fn settle(sim: &mut Simulation, shape: Setup) -> Option<String> {
    let deadline = sim.now + SETTLES_WITHIN;
    while flaw(sim, shape).is_some() && sim.now < deadline {
        sim.idle_for(500);
    }
    flaw(sim, shape)
}

#[track_caller]
pub(crate) fn must_settle(sim: &mut Simulation, shape: Setup) {
    if let Some(flaw) = settle(sim, shape) {
        fail(sim, &format!("the cluster does not reach {shape:?}: {flaw}"));
    }
}

/// No step may be taken while `act` runs.
#[track_caller]
pub(crate) fn must_stand_still(sim: &mut Simulation, act: impl FnOnce(&mut Simulation)) {
    let before = sim.autopilot_steps().len();
    act(sim);
    if let Some(step) = sim.autopilot_steps().get(before) {
        fail(sim, &format!("a step too many: {step}"));
    }
}

#[track_caller]
fn must_say(sim: &Simulation, host: HostId, words: &str) {
    let text = status(sim, host).text;
    assert!(text.contains(words), "host {host} says: {text}");
}

/// Whether each machine has one primary, and no shard has two copies on one.
fn is_spread(sim: &Simulation) -> bool {
    let are_apart = |hosts: &[HostId]| {
        (0..MACHINES).all(|it| hosts.iter().filter(|&host| host % MACHINES == it).count() <= 1)
    };
    let primaries = primaries(sim);
    are_apart(&primaries) && primaries.iter().all(|&it| are_apart(&sim.shard_members(it)))
}
