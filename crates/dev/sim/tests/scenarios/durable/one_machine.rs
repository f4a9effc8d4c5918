//! Random faults of one machine of three, which then stays sick. With three copies the others must
//! lose nothing, and must go on without a person.

use super::nemesis::cut_one_way;
use super::sick_hosts::{THREE_COPIES, any_primary, must_go_on_without, production};
use super::{WHOLE_WITHIN, fail, hosts, must_be_safe, pick, sweep};
use crate::autopilot::must_settle;
use crate::night::seeds;
use tessera_sim::{DiskImage, HostId, Outage, Sickness, Simulation};

/// The most faults before the lasting one.
const MOST_FAULTS: u64 = 8;
/// The time in which the cluster must get over the last fault, in milliseconds.
const RECOVERS_WITHIN: u64 = 20_000;
/// A wrong clock is left out, since the oracle would miss the keys that it expires.
const SICKNESSES: [Sickness; 3] =
    [Sickness::LossyLinks, Sickness::ClosedClientPorts, Sickness::SlowDisk];

/// The machine that has all faults of a run.
struct Machine {
    nodes: Vec<HostId>,
    others: Vec<HostId>,
    /// Its disks at the start of the run.
    snapshots: Vec<DiskImage>,
    /// The hosts that run on copies of its disks.
    copies: Vec<HostId>,
}

impl Machine {
    fn choose(sim: &mut Simulation) -> Machine {
        let primary = any_primary(sim);
        let nodes = sim.domain_of(primary);
        Machine {
            others: hosts(sim).filter(|host| !nodes.contains(host)).collect(),
            snapshots: nodes.iter().map(|&host| sim.disk_image(host)).collect(),
            copies: Vec::new(),
            nodes,
        }
    }

    /// A fault that a restart does not end.
    fn sicken(&self, sim: &mut Simulation) {
        let other = pick(&mut sim.rng, &self.others);
        let peers: Vec<HostId> = sim.domain_of(other);
        match sim.rng.below(6) {
            0 => {
                for &host in &self.nodes {
                    peers.iter().for_each(|&peer| sim.cut(host, peer));
                }
            }
            1 => self.nodes.iter().for_each(|&host| cut_one_way(sim, host, &peers)),
            _ => {
                let sickness = pick(&mut sim.rng, &SICKNESSES);
                sim.sicken(self.nodes[0], sickness);
            }
        }
    }

    fn fail(&self, sim: &mut Simulation) {
        let outage = pick(&mut sim.rng, &Outage::ALL);
        sim.lose_domain(self.nodes[0], outage);
    }

    /// The nodes crash with writes that no other has got, and restart before they are replaced.
    fn crash(&self, sim: &mut Simulation) {
        for &host in &self.nodes {
            self.others.iter().for_each(|&other| sim.refuse(other, host));
        }
        let millis = sim.rng.below(200);
        sim.endure(millis);
        self.nodes.iter().for_each(|&host| sim.kill(host));
        sim.heal();
    }

    fn random_fault(&mut self, sim: &mut Simulation) {
        let host = pick(&mut sim.rng, &self.nodes);
        match sim.rng.below(14) {
            0 => self.fail(sim),
            1 | 2 => sim.heal(),
            3 => {
                sim.damage_data(host);
                sim.start(host);
            }
            4 => {
                for (&host, image) in self.nodes.iter().zip(&self.snapshots) {
                    sim.restore_disk(host, image.clone());
                    sim.start(host);
                }
            }
            5 | 6 if self.copies.is_empty() => {
                let copy = sim.clone_host(host);
                sim.start(copy);
                self.copies.push(copy);
            }
            7 => {
                sim.lose_disk(host);
                sim.start(host);
            }
            8 | 9 => self.crash(sim),
            _ => self.sicken(sim),
        }
    }
}

pub(super) fn suffer(seed: u64) -> Simulation {
    let mut sim = production(seed, THREE_COPIES);
    let mut machine = Machine::choose(&mut sim);
    for _ in 0..=sim.rng.below(MOST_FAULTS) {
        machine.random_fault(&mut sim);
        let longest = pick(&mut sim.rng, &[100, 1500, 6000]);
        let millis = sim.rng.below(longest);
        sim.endure(millis);
    }
    if sim.rng.below(3) == 0 {
        machine.fail(&mut sim);
    } else {
        machine.sicken(&mut sim);
    }
    sim.idle_for(RECOVERS_WITHIN);
    must_go_on_without(&mut sim, &[], 15);

    // The machine is repaired. A copy may have taken a node's name, which a restart gets back.
    machine.copies.iter().for_each(|&copy| sim.replace_node(copy));
    machine.nodes.iter().for_each(|&host| sim.kill(host));
    sim.heal();
    must_settle(&mut sim, THREE_COPIES);
    let unread = sim.read_all_keys(WHOLE_WITHIN);
    sim.expect_convergence(WHOLE_WITHIN);
    must_be_safe(&mut sim);
    if !unread.is_empty() {
        fail(&sim, &format!("nobody serves {unread:?}"));
    }
    sim
}

#[test]
#[ignore = "full tier: long"]
fn three_copies_survive_any_faults_of_one_machine() {
    sweep::run(&seeds(20), |seed| (suffer(seed), true));
}
