//! The faults of a random run: at random moments, and at the steps of handovers.

use super::{hosts, pick};
use std::cell::Cell;
use std::rc::Rc;
use tessera_sim::faults::{LONG, LONGEST};
use tessera_sim::{HostId, Outage, Parties, Plane, Rng, Sickness, Simulation, Step};

/// Chooses the faults of a run.
pub(super) struct Nemesis {
    /// The mean time between two faults, in milliseconds.
    every: u64,
    /// Whether the data survives a power cut of all hosts.
    syncs_always: bool,
    allows_replica_migration: bool,
    /// Whether machines also get lossy links and slow disks.
    pub(super) causes_sickness: bool,
    /// The length of the run's long fault in milliseconds, while that is still to come.
    long_fault: Option<u64>,
    /// A step has just triggered a fault.
    has_struck: Rc<Cell<bool>>,
    /// The milliseconds that have passed, not counting the long fault.
    pub(super) passed: u64,
}

impl Nemesis {
    pub(super) fn new(
        rng: &mut Rng,
        every: u64,
        syncs_always: bool,
        allows_replica_migration: bool,
    ) -> Nemesis {
        let long_fault = match rng.below(20) {
            0 => Some(LONGEST),
            1..=7 => Some(LONG + rng.below(5000)),
            _ => None,
        };
        Nemesis {
            every,
            syncs_always,
            allows_replica_migration,
            causes_sickness: true,
            long_fault,
            has_struck: Rc::default(),
            passed: 0,
        }
    }

    /// Lets a millisecond pass, perhaps with a fault, which may be the long one.
    pub(super) fn pass(&mut self, sim: &mut Simulation) {
        sim.run_for(1);
        self.passed += 1;
        if self.has_struck.take() && sim.rng.below(2) == 0 {
            self.prolong(sim);
        }
        if sim.rng.below(self.every) == 0 {
            self.random_fault(sim);
            if sim.rng.below(15) == 0 {
                self.prolong(sim);
            }
        }
    }

    /// Lets the present faults outlast the timers, if the run's long fault is still to come.
    pub(super) fn prolong(&mut self, sim: &mut Simulation) {
        let Some(millis) = self.long_fault.take() else { return };
        if self.allows_replica_migration && sim.rng.below(2) == 0 {
            orphan_a_primary(sim);
        }
        sim.endure(millis);
    }

    /// Ties a fault to a step of a coming handover.
    pub(super) fn arm(&self, sim: &mut Simulation) {
        let step = pick(&mut sim.rng, &Step::ALL);
        if sim.is_armed(step) {
            return;
        }
        let delay = pick(&mut sim.rng, &[0, 0, 0, 1, 3, 10]);
        let has_struck = Rc::clone(&self.has_struck);
        sim.arm(step, delay, move |sim, parties| {
            for _ in 0..=sim.rng.below(2) {
                disturb_move(sim, parties);
            }
            has_struck.set(true);
        });
    }

    /// The target's whole shard will lose its data at a grant, so that it has to decline the slots.
    pub(super) fn arm_loss_of_target(sim: &mut Simulation) {
        sim.arm(Step::Granting, 0, |sim, parties| {
            sim.shard_members(parties.target).into_iter().for_each(|it| restart_empty(sim, it));
        });
    }

    fn random_fault(&self, sim: &mut Simulation) {
        let host = any_host(sim);
        let mut siblings = sim.shard_members(host);
        siblings.retain(|&it| it != host);
        let sibling =
            if siblings.is_empty() { any_host(sim) } else { pick(&mut sim.rng, &siblings) };
        match sim.rng.below(if self.causes_sickness { 50 } else { 47 }) {
            0 => sim.lose_disk(host),
            1 | 2 => {
                sim.shut_down(host);
                sim.start(host);
            }
            3 if self.syncs_always => {
                hosts(sim).for_each(|host| sim.cut_power(host));
                hosts(sim).for_each(|host| sim.start(host));
            }
            4..=6 => sim.cut(host, sibling),
            7 => sim.refuse(host, sibling),
            8..=10 => drop(sim.command(host, "FAILOVER")),
            11 | 12 => drop(sim.command(host, "FAILOVER FORCE")),
            13..=15 => hosts(sim).for_each(|host| sim.start(host)),
            16 | 17 => sim.heal(),
            18 => cut_one_way(sim, host, &[sibling]),
            19 => {
                let other = any_host(sim);
                cut_one_way(sim, host, &[other]);
            }
            20 => cut_one_way(sim, host, &Vec::from_iter(hosts(sim))),
            21 => sim.block_bus_port(host),
            22 | 23 => {
                let outage = pick(&mut sim.rng, &Outage::ALL);
                sim.lose_domain(host, outage);
            }
            24 | 25 if self.causes_sickness => sim.sicken(host, Sickness::LossyLinks),
            26 if self.causes_sickness => sim.sicken(host, Sickness::SlowDisk),
            _ => sim.one_fault(),
        }
    }
}

fn any_host(sim: &mut Simulation) -> HostId {
    sim.rng.below(sim.host_count() as u64) as HostId
}

/// Silently drops the packets from a host to some others, or from them to it.
pub(super) fn cut_one_way(sim: &mut Simulation, host: HostId, others: &[HostId]) {
    let choices: [&[Plane]; 3] = [&[Plane::Bus], &[Plane::Data], &[Plane::Bus, Plane::Data]];
    let is_outgoing = sim.rng.below(2) == 0;
    for &plane in pick(&mut sim.rng, &choices) {
        for &other in others {
            if is_outgoing {
                sim.silence(host, other, plane);
            } else {
                sim.silence(other, host, plane);
            }
        }
    }
}

/// Causes a fault at one end of a move, or between the two.
fn disturb_move(sim: &mut Simulation, Parties { source, target }: Parties) {
    let [host, peer] = pick(&mut sim.rng, &[[source, target], [target, source]]);
    match sim.rng.below(14) {
        0 => sim.kill(host),
        1 => {
            sim.cut_power(host);
            sim.start(host);
        }
        2 => restart_empty(sim, host),
        3 => sim.slow_network(host),
        4 => sim.set_disk_delay(host, 200),
        5 => sim.pause(host),
        6 => sim.isolate(host),
        7 => sim.partition(&sim.shard_members(host)),
        8 => sim.cut(host, peer),
        9 | 10 => {
            sim.cut(host, peer);
            sim.block_bus_port(host);
        }
        11 => cut_one_way(sim, host, &[peer]),
        12 => cut_one_way(sim, host, &Vec::from_iter(hosts(sim))),
        _ => sim.shard_members(host).into_iter().for_each(|it| sim.cut(host, it)),
    }
}

pub(super) fn restart_empty(sim: &mut Simulation, host: HostId) {
    sim.lose_disk(host);
    sim.start(host);
}

/// Leaves a primary without replicas in an otherwise healthy cluster, so that one migrates to it.
fn orphan_a_primary(sim: &mut Simulation) {
    let primaries: Vec<HostId> = hosts(sim).filter(|&host| sim.takes_writes(host)).collect();
    if primaries.is_empty() {
        return;
    }
    let primary = pick(&mut sim.rng, &primaries);
    sim.heal();
    for replica in sim.shard_members(primary).into_iter().filter(|&it| it != primary) {
        sim.kill(replica);
    }
}
