//! The driver's part in autopilot, and clusters that form by themselves.

use crate::net::{BUS_PORT, HostId, ip_of};
use crate::simulation::{Happening, Simulation};
use crate::{DataOptions, Parties, Setup};
use std::net::SocketAddr;
use tessera_cluster::{ClusterConfig, DataStatus, Event, Memory, SlotUsage};
use tessera_slot::Slot;

impl Simulation {
    /// The `cluster-seeds` that name these hosts.
    pub fn seeds(hosts: impl IntoIterator<Item = HostId>) -> Vec<(String, u16)> {
        hosts.into_iter().map(|host| (ip_of(host).to_string(), BUS_PORT)).collect()
    }

    /// Hosts with empty disks on which nothing runs yet, and clients for the keys of a `setup`.
    pub fn with_data(
        seed: u64,
        hosts: usize,
        config: ClusterConfig,
        setup: Setup,
        options: DataOptions,
    ) -> Simulation {
        let mut sim = Simulation::new(seed, hosts, config);
        sim.give_data(setup, options);
        sim
    }

    /// The hosts are meant to form several clusters, so each slot may have several owners.
    pub fn expect_several_clusters(&mut self) {
        self.allow_two_owners(&tessera_slot::SlotSet::FULL);
    }

    /// The steps that autopilot has ordered so far, as its log names them.
    pub fn autopilot_steps(&self) -> Vec<&str> {
        self.log.iter().filter_map(|(.., line)| line.strip_prefix("Autopilot step: ")).collect()
    }

    /// Runs for this many milliseconds with slow clients, which saves processor time.
    pub fn idle_for(&mut self, millis: u64) {
        self.slow_until = self.now + millis;
        self.run_for(millis);
    }

    pub(crate) fn resolve(&mut self, host: HostId, name: String, port: u16) {
        let Ok(ip) = name.parse() else { return };
        let event = Event::Resolved { host: name, addresses: vec![SocketAddr::new(ip, port)] };
        self.schedule(self.now + 1, host, self.hosts[host].generation, Happening::Event(event));
    }

    /// Answers the core's request, as the server does before each tick.
    pub(crate) fn serve_autopilot(&mut self, host: HostId) {
        let Some(process) = &self.hosts[host].process else { return };
        let request = process.cluster.data_request();
        let is_exporting = process.data.as_ref().is_some_and(|node| !node.exports.is_empty());
        let was_on = self.config.autopilot.is_some();
        if request.is_none() && !was_on || process.has_acted || self.is_busy(host) {
            return;
        }
        if let Some(export) = request.as_ref().and_then(|it| it.export.as_ref())
            && let Some(target) =
                (0..self.host_count()).find(|&it| self.id(it) == Some(export.target))
            && !is_exporting
        {
            self.note_move(&export.slots, Parties { source: host, target });
        }
        let wants_usage = request.as_ref().is_some_and(|it| it.usage_age.is_some());
        let mut status = Some(DataStatus { has_keys: Some(false), ..DataStatus::default() });
        self.with_node(host, |node, _| status = node.planned.step(&node.engine, 0, request));
        if let Some(status) = status {
            let usage = self.usage_of(host);
            let data = usage.iter().map(|(_, usage)| usage.bytes).sum();
            let limit = self.hosts[host].memory_limit;
            let memory = Memory { used: data, data, limit, evicts: false };
            let load = usage.iter().map(|(_, usage)| usage.load).sum();
            let usage = wants_usage.then_some(usage);
            self.deliver(host, Event::Data(DataStatus { memory, load, usage, ..status }));
        }
    }

    /// Gives a slot bytes and load. They are made up, since the allocator counts for all simulated
    /// nodes together, and the clients use only a few keys.
    pub fn set_usage(&mut self, slot: Slot, usage: SlotUsage) {
        self.usage.insert(slot, usage);
    }

    /// Sets a host's `maxmemory`, as far as autopilot sees it.
    pub fn set_memory_limit(&mut self, host: HostId, bytes: u64) {
        self.hosts[host].memory_limit = bytes;
    }

    /// The figures of the slots that a host owns.
    pub fn usage_of(&self, host: HostId) -> Vec<(Slot, SlotUsage)> {
        let Some(cluster) = self.cluster(host).filter(|_| !self.usage.is_empty()) else {
            return Vec::new();
        };
        let ranges = cluster.claims().slots.ranges();
        let owned = ranges.flat_map(|range| self.usage.range(range.start..=range.end));
        owned.map(|(slot, usage)| (*slot, *usage)).collect()
    }
}
