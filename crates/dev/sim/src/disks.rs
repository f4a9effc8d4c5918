//! Whole disks that are copied, restored from an old snapshot, or damaged.

use crate::net::HostId;
use crate::process::{Disk, Host};
use crate::simulation::Simulation;
use tessera_cluster::Event;
use tessera_engine::Mode;

/// A snapshot of a host's disk.
#[derive(Clone, Debug)]
pub struct DiskImage(Disk);

impl Simulation {
    /// Takes a snapshot of a host's disk.
    pub fn disk_image(&self, host: HostId) -> DiskImage {
        DiskImage(self.hosts[host].disk.clone())
    }

    /// The host loses power, and gets an old snapshot as its disk.
    pub fn restore_disk(&mut self, host: HostId, image: DiskImage) {
        let id = self.id(host);
        self.cut_power(host);
        self.note(host, "Fault: the disk is restored from an old snapshot");
        self.hosts[host].disk = image.0;
        self.invariants.disk_replaced(host);
        id.into_iter().for_each(|id| self.invariants.excuse(id));
    }

    /// All file systems write their caches back, so lazy saves survive a power cut.
    pub fn write_back(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.disk.synced.clone_from(&host.disk.file));
    }

    /// The same for the append-only file of one host.
    pub fn write_data_back(&mut self, host: HostId) {
        self.hosts[host].disk.data.iter_mut().for_each(|file| file.write_back());
    }

    /// Adds a host with a copy of another's disk and its directives. Nothing runs there yet.
    pub fn clone_host(&mut self, original: HostId) -> HostId {
        let Host { disk, config, is_durable, .. } = &self.hosts[original];
        let (disk, config, is_durable) = (disk.clone(), config.clone(), *is_durable);
        self.hosts.push(Host { disk, config, is_durable, power_cuts: 1000, ..Host::default() });
        let host = self.hosts.len() - 1;
        self.note(host, format!("Fault: the disk is a copy of that of host {original}"));
        host
    }

    /// The process dies, and the next one finds its append-only file damaged.
    pub fn damage_data(&mut self, host: HostId) {
        self.kill(host);
        self.note(host, "Fault: the append-only file is damaged");
        self.hosts[host].disk.is_damaged = true;
    }

    /// Whether a host's damaged file is still in place.
    pub fn has_damaged_data(&self, host: HostId) -> bool {
        self.hosts[host].disk.is_damaged
    }

    pub(crate) fn start_damaged(&mut self, host: HostId) {
        self.with_node(host, |node, _| node.engine.set_mode(Mode::LOADING, true));
        if let Some(process) = &mut self.hosts[host].process {
            process.deferred = Some(Vec::new());
        }
        self.report_at_once(host, Event::Loading);
        self.report_at_once(host, Event::Damaged);
    }

    /// Goes on without the damaged file, if the core allows that.
    pub(crate) fn replace_damaged_files(&mut self, host: HostId) {
        let machine = &mut self.hosts[host];
        let Some(process) = &mut machine.process else { return };
        let Some(deferred) = process.deferred.take_if(|_| process.cluster.may_replace_files())
        else {
            return;
        };
        (machine.disk.data, machine.disk.is_damaged) = (None, false);
        self.note(host, "The damaged files are set aside");
        self.with_node(host, |node, ctx| {
            node.load_file(ctx);
            node.engine.set_mode(Mode::LOADING, false);
        });
        self.hosts[host].has_restarted_empty = true;
        deferred.iter().for_each(|effect| self.data_effect(host, effect));
        self.report_at_once(host, Event::Loaded { offset: Default::default() });
    }
}
