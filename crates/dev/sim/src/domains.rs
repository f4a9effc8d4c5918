//! Machines and zones. A simulated host has one node and one address, so hosts that share a machine
//! say so with `cluster-host-id`.

use crate::marks::Mark;
use crate::net::HostId;
use crate::simulation::Simulation;
use tessera_cluster::{ClusterConfig, Event};

/// A way in which a machine or a zone fails as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outage {
    /// All its processes are killed.
    Killed,
    /// It loses power, and so falls silent.
    PowerCut,
    /// It keeps running, cut off from the others.
    Partitioned,
}

impl Outage {
    /// Every way.
    pub const ALL: [Outage; 3] = [Outage::Killed, Outage::PowerCut, Outage::Partitioned];
}

impl Simulation {
    /// Changes directives of a host's node, now and for its later starts.
    pub fn configure(&mut self, host: HostId, change: impl FnOnce(&mut ClusterConfig)) {
        change(self.hosts[host].config.get_or_insert_with(|| self.config.clone()));
        if self.hosts[host].process.is_some() {
            self.deliver(host, Event::ConfigChanged(Box::new(self.config_of(host))));
        }
    }

    /// Puts a host on a machine, and perhaps into a zone.
    pub fn place(&mut self, host: HostId, machine: usize, zone: Option<usize>) {
        self.configure(host, |config| {
            config.host_id = format!("machine-{machine}");
            config.availability_zone = zone.map(|it| format!("zone-{it}")).unwrap_or_default();
        });
    }

    /// The hosts in the zone of this one, or on its machine if it has no zone.
    pub fn domain_of(&self, host: HostId) -> Vec<HostId> {
        let name = |host| {
            let config = self.config_of(host);
            [config.availability_zone, config.host_id].into_iter().find(|name| !name.is_empty())
        };
        let own = name(host);
        (0..self.host_count())
            .filter(|&it| it == host || own.is_some() && name(it) == own)
            .collect()
    }

    /// The zone or the machine of a host fails.
    pub fn lose_domain(&mut self, host: HostId, outage: Outage) {
        let domain = self.domain_of(host);
        self.note(host, format!("Fault: {domain:?} fail together ({outage:?})"));
        self.marks.hit(Mark::Outage);
        if outage != Outage::Killed {
            self.partition(&domain);
        }
        for host in domain {
            match outage {
                Outage::Killed => self.kill(host),
                Outage::PowerCut => self.cut_power(host),
                Outage::Partitioned => {}
            }
        }
    }
}
