//! Hosts, network and time: what happens next, and what follows from it.

use crate::data::{Data, DataFile, Node};
use crate::invariants::Invariants;
use crate::marks::Marks;
use crate::net::{self, CLIENTS, End, HostId, Network};
use crate::process::{Core, Host, MONO_START, Process};
use crate::rng::Rng;
use crate::settings::SettingsOracle;
use crate::steps::{Fault, Parties, Trigger};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use tessera_cluster::{
    Cluster, ClusterConfig, CommandContext, Event, Keyspace, LinkDownReason, Now, PrimaryLink,
    SlotUsage, Snapshot,
};
use tessera_resp::Value;
use tessera_slot::{Millis, NodeId, Offset, Slot, SlotSet};

/// The wall clock when a run begins, in milliseconds since 1970.
const EPOCH_START: u64 = 1_700_000_000_000;

/// Something that will happen.
pub(crate) enum Happening {
    Tick,
    /// A step of a handover has triggered this fault.
    Fault(Fault, Parties),
    /// An event for a process of a host.
    Event(Event),
    /// A connection attempt reaches its target.
    Syn {
        opener: End,
        target: HostId,
        port: u16,
    },
    /// nodes.conf is on disk, or a stall is over.
    Saved,
    /// The opener learns that it is connected.
    Connected {
        number: u64,
    },
    /// A process looks at the timers of its data.
    DataTick,
    /// The append-only file is written or synced.
    FileStep,
    /// A timer of a coordinator is due.
    ProxyDue,
    /// The data has wanted something of the core.
    CoreActed,
    /// A client's alarm rings.
    Client {
        number: usize,
        alarm: u64,
    },
}

/// When, in what order, where and to which process of that host.
type Entry = (u64, u64, HostId, u64);

/// A simulated cluster.
pub struct Simulation {
    /// Milliseconds since the run began.
    pub now: u64,
    /// The seed that the run follows from.
    pub seed: u64,
    /// The run's source of chance.
    pub rng: Rng,
    pub(crate) hosts: Vec<Host>,
    pub(crate) net: Network,
    pub(crate) config: ClusterConfig,
    /// Whether clients write: primaries' offsets grow.
    pub writes: bool,
    /// Whether a replica that finds its primary again may need a full synchronization:
    /// [`Simulation::suffer`] says so.
    pub(crate) full_syncs: bool,
    /// How many full synchronizations have begun.
    pub full_syncs_begun: u64,
    /// How many connection attempts of coordinators were lost in a partition.
    pub proxy_connects_lost: u64,
    /// Log lines of importance, and faults: when, where, what.
    pub log: Vec<(u64, HostId, String)>,
    /// Whether log lines are also printed as they come.
    pub prints_log: bool,
    /// Whether requests arrive between the effects of a batch.
    pub stalls_batches: bool,
    /// The rare paths that the run has reached.
    pub marks: Marks,
    pub(crate) triggers: Vec<Trigger>,
    /// When the last of the triggered faults is due.
    pub(crate) last_strike: u64,
    /// The moves that operators have ordered.
    pub(crate) moves: Vec<(SlotSet, Parties)>,
    /// Clients and the timers of the data are slow until this moment, which saves processor time.
    pub(crate) slow_until: u64,
    pub(crate) invariants: Invariants,
    pub(crate) settings: SettingsOracle,
    /// The data, if the run has any.
    pub(crate) data: Option<Data>,
    pub(crate) traffic: Traffic,
    /// The figures that the owners of these slots report to autopilot.
    pub(crate) usage: BTreeMap<Slot, SlotUsage>,
    queue: BinaryHeap<Reverse<Entry>>,
    happenings: std::collections::HashMap<u64, Happening>,
    sequence: u64,
}

/// The traffic between all hosts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Traffic {
    /// Packets of the cluster bus; in a run with data, pieces of replication too.
    pub packets: u64,
    /// Their bytes.
    pub bytes: u64,
}

struct NoKeys;

impl Keyspace for NoKeys {
    fn keys_in_slot(&self, _: Slot) -> usize {
        0
    }
    fn is_empty(&self) -> bool {
        true
    }
}

impl Simulation {
    /// A simulation with this many hosts, on which nothing runs yet.
    ///
    /// # Panics
    /// In a build without debug assertions or overflow checks.
    pub fn new(seed: u64, hosts: usize, config: ClusterConfig) -> Simulation {
        crate::require_checks();
        Simulation {
            now: 0,
            seed,
            rng: Rng::new(seed),
            hosts: (0..hosts).map(|_| Host::default()).collect(),
            net: Network::default(),
            config: ClusterConfig { port: net::CLIENT_PORT, cluster_port: net::BUS_PORT, ..config },
            writes: true,
            full_syncs: false,
            full_syncs_begun: 0,
            proxy_connects_lost: 0,
            log: Vec::new(),
            prints_log: false,
            stalls_batches: false,
            marks: Marks::default(),
            triggers: Vec::new(),
            moves: Vec::new(),
            slow_until: 0,
            last_strike: 0,
            invariants: Invariants::default(),
            settings: SettingsOracle::default(),
            data: None,
            traffic: Traffic::default(),
            usage: BTreeMap::new(),
            queue: BinaryHeap::new(),
            happenings: std::collections::HashMap::new(),
            sequence: 0,
        }
    }

    /// Adds a line to the log.
    pub(crate) fn note(&mut self, host: HostId, text: impl Into<String>) {
        let text = text.into();
        if self.prints_log {
            println!("{:>8} host {host}: {text}", self.now);
        }
        self.log.push((self.now, host, text));
    }

    /// The bus traffic so far.
    pub fn bus_traffic(&self) -> Traffic {
        self.traffic
    }

    /// The number of hosts.
    pub fn host_count(&self) -> usize {
        self.hosts.len()
    }

    /// The node that runs on a host, if one does.
    pub fn cluster(&self, host: HostId) -> Option<&Cluster> {
        self.hosts[host].process.as_ref().map(|process| &*process.cluster)
    }

    /// The cluster as the node on a host sees it.
    pub fn snapshot(&self, host: HostId) -> Option<Snapshot> {
        self.cluster(host).map(Cluster::snapshot)
    }

    /// The name of the node that runs on a host.
    pub fn id(&self, host: HostId) -> Option<NodeId> {
        self.cluster(host).map(Cluster::id)
    }

    /// The shard of a host's node, as its nodes.conf names it.
    pub fn shard_id(&self, host: HostId) -> Option<&str> {
        self.hosts[host].shard_id()
    }

    /// The hosts of a host's shard, itself included.
    pub fn shard_members(&self, host: HostId) -> Vec<HostId> {
        (0..self.host_count()).filter(|&it| self.shard_id(it) == self.shard_id(host)).collect()
    }

    /// Whether the node of a host has ever left a shard, and with it its copy of the data.
    pub fn has_changed_shard(&self, host: HostId) -> bool {
        self.hosts[host].has_changed_shard
    }

    /// Whether a process runs on the host and is not stopped.
    pub(crate) fn is_running(&self, host: HostId) -> bool {
        self.hosts[host].process.is_some() && !self.hosts[host].paused
    }

    /// Whether clients' writes are taken by the node on this host.
    pub fn takes_writes(&self, host: HostId) -> bool {
        let process = self.hosts[host].process.as_ref();
        self.is_running(host)
            && process.is_some_and(|process| !process.serves.is_empty() && !process.writes_paused)
    }

    /// Whether it also has the lease that its replies need.
    pub fn acknowledges_writes(&self, host: HostId) -> bool {
        self.takes_writes(host) && self.hosts[host].may_acknowledge(self.now)
    }

    /// Whether a host's node has paused its writes for a manual failover.
    pub fn has_paused_writes(&self, host: HostId) -> bool {
        self.hosts[host].process.as_ref().is_some_and(|process| process.writes_paused)
    }

    /// The longest time in which two nodes have taken writes for one slot, in milliseconds.
    pub fn longest_with_two_writers(&self) -> u64 {
        self.invariants.longest_with_two_writers()
    }

    pub(crate) fn clock(&self, host: HostId) -> Now {
        let passed = self.hosts[host].elapsed(self.now);
        let unix = (EPOCH_START + passed).saturating_add_signed(self.hosts[host].clock_error);
        Now { mono: Millis(MONO_START + passed), unix: Millis(unix) }
    }

    /// The moment of the run at which a host's monotonic clock shows this time.
    pub(crate) fn moment_of(&self, host: HostId, mono: Millis) -> u64 {
        (mono.0 - MONO_START).saturating_mul(1000).div_ceil(1000 + self.hosts[host].drift)
    }

    /// A host's clocks run fast by so many thousandths. They jump ahead by what they would have
    /// gained so far, so this is for the beginning of a run.
    pub fn set_drift(&mut self, host: HostId, thousandths: u64) {
        self.hosts[host].drift = thousandths;
    }

    pub(crate) fn schedule(
        &mut self,
        at: u64,
        host: HostId,
        generation: u64,
        happening: Happening,
    ) {
        let sequence = self.sequence;
        self.sequence += 1;
        self.queue.push(Reverse((at.max(self.now), sequence, host, generation)));
        self.happenings.insert(sequence, happening);
    }

    /// Runs until the given moment.
    pub fn run_until(&mut self, end: u64) {
        while let Some(Reverse((at, ..))) = self.queue.peek() {
            if *at > end {
                break;
            }
            self.step();
        }
        self.now = end;
    }

    /// Runs for this many milliseconds.
    pub fn run_for(&mut self, millis: u64) {
        self.run_until(self.now + millis);
    }

    /// Runs while the condition holds, looking every 10 ms; gives how long it took, or `None` if it
    /// still holds at the limit.
    pub fn run_while(&mut self, limit: u64, waiting: impl Fn(&Simulation) -> bool) -> Option<u64> {
        self.run_while_looking_every(10, limit, waiting)
    }

    /// The same, for conditions that are costly to look at.
    pub fn run_while_looking_every(
        &mut self,
        step: u64,
        limit: u64,
        waiting: impl Fn(&Simulation) -> bool,
    ) -> Option<u64> {
        let start = self.now;
        while waiting(self) {
            if self.now - start >= limit {
                return None;
            }
            self.run_for(step);
        }
        Some(self.now - start)
    }

    fn step(&mut self) {
        let Some(Reverse((at, sequence, host, generation))) = self.queue.pop() else { return };
        let happening = self.happenings.remove(&sequence);
        self.now = self.now.max(at);
        match happening {
            Some(Happening::Fault(fault, parties)) => self.strike(fault, parties),
            Some(Happening::Tick) => self.tick(host, generation),
            Some(Happening::Event(event)) => self.arrive(host, generation, event),
            Some(Happening::DataTick) => self.data_tick(host, generation),
            Some(Happening::ProxyDue) => self.proxy_alarm(host),
            Some(Happening::CoreActed) if generation == self.hosts[host].generation => {
                self.carry_out(host);
            }
            Some(Happening::FileStep) if generation == self.hosts[host].generation => {
                self.file_step(host);
            }
            Some(Happening::Client { number, alarm }) => self.client_alarm(number, alarm),
            Some(Happening::Saved) if generation == self.hosts[host].generation => self.saved(host),
            Some(Happening::Syn { opener, target, port }) => self.syn_arrives(opener, target, port),
            Some(Happening::Connected { number }) => self.connected(number),
            _ => {}
        }
    }

    /// Something reaches a process, or a client at home on the host.
    pub(crate) fn arrive(&mut self, host: HostId, generation: u64, event: Event) {
        if generation == CLIENTS {
            self.client_event(event);
        } else if generation == self.hosts[host].generation {
            self.deliver(host, event);
        }
    }

    // ---- processes

    /// Starts a process from what the host's disk holds.
    pub fn start(&mut self, host: HostId) {
        let seed = self.rng.next_u64();
        if self.hosts[host].process.is_some() {
            return;
        }
        self.note(host, "The process starts");
        let (now, config) = (self.clock(host), self.config_of(host));
        let data = self.new_node(host);
        let machine = &mut self.hosts[host];
        machine.generation += 1;
        machine.paused = false;
        machine.inbox.clear();
        let mut cluster = Cluster::new(config, machine.disk.file.as_deref(), now, seed)
            .expect("the file was written by the core");
        if !machine.disk.settings.is_empty() {
            cluster.load_settings(&machine.disk.settings).expect("so was this one");
        }
        let generation = machine.generation;
        machine.process = Some(Process {
            cluster: Core(Some(Box::new(cluster))),
            next_accept: 0,
            tick_at: self.now,
            offset: 0,
            following: None,
            linked_to: 0,
            primary_link: PrimaryLink::Down { since: None },
            link_at_decision: PrimaryLink::Down { since: None },
            sync_ticks: 0,
            writes_paused: false,
            saving: None,
            batches: Default::default(),
            has_acted: false,
            serves: SlotSet::EMPTY,
            owned: SlotSet::EMPTY,
            settings: self.settings.at_start(),
            deferred: None,
            data,
        });
        self.invariants.process_started(host, &self.hosts[host], self.seed);
        self.trouble(host);
        if self.hosts[host].disk.is_damaged {
            self.start_damaged(host);
        } else {
            self.load(host);
        }
        let first = self.now + self.rng.below(100);
        self.schedule_tick(host, first);
        if self.data.is_some() {
            self.schedule(self.now, host, generation, Happening::DataTick);
        }
    }

    pub(crate) fn load(&mut self, host: HostId) {
        self.with_node(host, Node::load_file);
        let is_restart = self.hosts[host].generation > 1;
        self.hosts[host].has_restarted_empty |= is_restart && self.offset(host) == 0;
        // The core knows of the data before anybody can connect, however long its first save takes.
        self.report_at_once(host, Event::Loaded { offset: Offset(self.offset(host)) });
    }

    /// kill -9: the process is gone, its host says so to its peers.
    pub fn kill(&mut self, host: HostId) {
        if self.hosts[host].process.take().is_none() {
            return;
        }
        self.trouble(host);
        self.note(host, "Fault: the process ends");
        self.hosts[host].has_crashed = true;
        // Bytes that a stopped process has not read make its system reset the connection.
        let stopped = self.hosts[host].paused;
        let reason = if stopped { LinkDownReason::Reset } else { LinkDownReason::Eof };
        let generation = self.hosts[host].generation;
        self.hosts[host].generation += 1;
        self.hosts[host].paused = false;
        self.hosts[host].inbox.clear();
        self.hosts[host].save_fault = None;
        for number in self.net.connections_of(host, generation) {
            let ends = self.net.connections[&number].ends;
            for (side, end) in ends.iter().enumerate() {
                if end.host == host && end.generation == generation {
                    self.hang_up(number, side, reason);
                }
            }
        }
        self.invariants.stopped(host);
    }

    /// Whether a process on this host has ended without saving its data.
    pub fn has_crashed(&self, host: HostId) -> bool {
        self.hosts[host].has_crashed
    }

    /// Whether a node has restarted on this host without data. It cannot tell a file that is still
    /// empty from a lost one.
    pub fn has_restarted_empty(&self, host: HostId) -> bool {
        self.hosts[host].has_restarted_empty
    }

    /// Adds a host, and starts a new node there.
    pub fn add_host(&mut self) -> HostId {
        let host = self.add_idle_host();
        self.start(host);
        host
    }

    /// Adds a host on which nothing runs yet.
    pub fn add_idle_host(&mut self) -> HostId {
        let is_durable = self.is_durable();
        self.hosts.push(Host { is_durable, troubled_at: self.now, ..Host::default() });
        self.hosts.len() - 1
    }

    /// A fault befalls a host.
    pub(crate) fn trouble(&mut self, host: HostId) {
        self.hosts[host].troubled_at = self.now;
    }

    /// A power cut: data that was not synced is lost too.
    pub fn cut_power(&mut self, host: HostId) {
        self.kill(host);
        self.note(host, "Fault: power cut");
        self.hosts[host].power_cuts += 1;
        let disk = &mut self.hosts[host].disk;
        disk.file = disk.synced.clone();
        disk.data.iter_mut().for_each(DataFile::lose_unsynced);
    }

    /// The host's disk is replaced by an old copy of itself, with everything the node has promised
    /// since forgotten. The invariants of nodes that keep their promises no longer hold for this
    /// one.
    ///
    /// # Panics
    /// If the host never ran a node.
    pub fn restore_old_disk(&mut self, host: HostId, copy: String) {
        self.kill(host);
        let disk = &mut self.hosts[host].disk;
        disk.file = Some(copy.clone());
        disk.synced = Some(copy);
        self.invariants.disk_replaced(host);
        self.start(host);
        let id = self.id(host).expect("it was just started");
        self.invariants.excuse(id);
    }

    /// Replaces the node of a host by a new one with an empty disk, and so with a new name.
    pub fn replace_node(&mut self, host: HostId) {
        self.kill(host);
        self.note(host, "Fault: the disk is replaced");
        self.hosts[host].disk = Default::default();
        self.invariants.disk_replaced(host);
        self.start(host);
    }

    /// Has the node of a host meet that of another.
    pub fn meet(&mut self, host: HostId, other: HostId) {
        use crate::net::{BUS_PORT, CLIENT_PORT, ip_of};
        self.command(host, &format!("MEET {} {CLIENT_PORT} {BUS_PORT}", ip_of(other)));
    }

    /// The host's nodes.conf as it is now.
    pub fn copy_of_disk(&self, host: HostId) -> Option<String> {
        self.hosts[host].disk.file.clone()
    }

    /// SIGSTOP.
    pub fn pause(&mut self, host: HostId) {
        self.note(host, "Fault: SIGSTOP");
        self.trouble(host);
        self.hosts[host].paused = self.hosts[host].process.is_some();
        self.invariants.stopped(host);
    }

    /// SIGCONT: the events that have piled up are handled, in a driver's order: ticks may come
    /// first.
    pub fn resume(&mut self, host: HostId) {
        if !std::mem::take(&mut self.hosts[host].paused) {
            return;
        }
        self.trouble(host);
        self.note(host, "SIGCONT");
        let generation = self.hosts[host].generation;
        if self.rng.one_in(2) {
            self.tick(host, generation);
        }
        self.deliver_inbox(host);
        self.schedule_tick(host, self.now);
    }

    /// Delivers the events that have piled up. The process may die of one of them.
    pub(crate) fn deliver_inbox(&mut self, host: HostId) {
        let generation = self.hosts[host].generation;
        for event in std::mem::take(&mut self.hosts[host].inbox) {
            self.arrive(host, generation, event);
        }
    }

    pub(crate) fn deliver(&mut self, host: HostId, event: Event) {
        if net::link_of(&event).is_some_and(net::is_data) {
            return self.deliver_data(host, event);
        }
        if self.is_busy(host) {
            self.hosts[host].inbox.push(event);
            return;
        }
        let now = self.clock(host);
        let Some(process) = &mut self.hosts[host].process else { return };
        process.cluster.handle(now, event);
        self.carry_out(host);
    }

    fn tick(&mut self, host: HostId, generation: u64) {
        let machine = &self.hosts[host];
        let due = machine.process.as_ref().is_some_and(|process| process.tick_at <= self.now);
        if generation != machine.generation || machine.paused || !due {
            return;
        }
        if self.is_busy(host) {
            let next = self.now + 10;
            return self.schedule_tick(host, next);
        }
        self.replace_damaged_files(host);
        if self.data.is_some() {
            self.report_to_core(host, true);
        } else {
            self.replicate(host);
        }
        self.serve_autopilot(host);
        // First, since the tick may set a timer that is due earlier.
        let next = self.now + 95 + self.rng.below(10);
        self.schedule_tick(host, next);
        self.deliver(host, Event::Tick);
        self.beat(host);
    }

    /// Sets the timer of the present process. A triggered fault may have restarted it just now.
    pub(crate) fn schedule_tick(&mut self, host: HostId, at: u64) {
        let generation = self.hosts[host].generation;
        if let Some(process) = &mut self.hosts[host].process {
            process.tick_at = at;
            self.schedule(at, host, generation, Happening::Tick);
        }
    }

    /// CLUSTER SETSLOT on a node, which has its replicas carry it out first. True if it has done
    /// so.
    pub fn set_slot(&mut self, host: HostId, slot: Slot, order: &str) -> bool {
        self.note_set_slot(host, slot, order);
        let line = format!("SETSLOT {slot} {order}");
        let follows = |other: &HostId| {
            let process = self.hosts[*other].process.as_ref();
            process.is_some_and(|process| {
                process.following == Some(host)
                    && matches!(process.primary_link, PrimaryLink::Up { .. })
            })
        };
        let replicas: Vec<HostId> = (0..self.host_count()).filter(follows).collect();
        let is_confirmed = |reply: Option<Value>| matches!(reply, Some(Value::Simple(_)));
        let mut all = self.is_running(host);
        for replica in replicas {
            all &= is_confirmed(self.command_of(replica, &line, true));
        }
        all && is_confirmed(self.command(host, &line))
    }

    /// Runs a CLUSTER subcommand on a node.
    pub fn command(&mut self, host: HostId, line: &str) -> Option<Value> {
        self.command_of(host, line, false)
    }

    fn command_of(&mut self, host: HostId, line: &str, by_primary: bool) -> Option<Value> {
        if !self.is_running(host) || self.is_busy(host) {
            return None;
        }
        if line.starts_with("FAILOVER") {
            self.note(host, format!("The operator sends {line}"));
        }
        let now = self.clock(host);
        let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let context = CommandContext {
            keyspace: &NoKeys,
            way: Default::default(),
            by_primary,
            client: "sim",
        };
        let process = self.hosts[host].process.as_mut()?;
        let value = process.cluster.command(now, &context, &argv);
        if line.starts_with("FAILOVER ") && matches!(value, Value::Simple(_)) {
            self.note_forced(host);
        }
        self.carry_out(host);
        Some(value)
    }

    /// A replica has accepted the order to take over without its primary's consent.
    fn note_forced(&mut self, host: HostId) {
        for member in self.shard_members(host) {
            self.hosts[member].forced_at = Some(self.now);
            if let Some(data) = &mut self.data {
                data.oracle.forced(member, self.now);
            }
        }
    }
}
