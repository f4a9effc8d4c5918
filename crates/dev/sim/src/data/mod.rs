//! Data: what the simulated processes hold, write and replicate, if a run has it.
//!
//! Real are the engine with its store, the log with its identity and readers, both machines of
//! PSYNC, the walk of a snapshot, the codec of its payload, and the loading. They are driven here
//! over the connections of the simulated network, as the server drives them over sockets. The state
//! of the link to the primary and the offset, which the cluster core is told, come from them.
//!
//! | file | what |
//! | --- | --- |
//! | `node.rs` | the data of a process |
//! | `effects.rs` | what the cluster core wants of it |
//! | `conn.rs`, `host.rs` | clients' connections: commands are run by the real engine |
//! | `sender.rs`, `sync.rs` | the primary's side of replication; snapshots |
//! | `spill.rs` | data in transit that waits on disk |
//! | `link.rs` | the replica's side |
//! | `slots.rs` | the source's side of slots that move as a whole |
//! | `keys.rs` | keys that move one by one |
//! | `commit.rs` | durable writes |
//! | `load.rs` | slow commands, and saturated replicas |
//! | `proxy.rs` | the proxy port |
//! | `search.rs` | search threads, and clients that query |
//! | `cache.rs` | `maxmemory`, and clients that do not read |
//! | `file.rs` | the append-only file |
//! | `client.rs`, `workload.rs` | simulated clients, and their requests |
//! | `calls.rs` | the clients of a script, which wait for their replies |
//! | `transactors.rs` | the clients of transactions that span shards |
//! | `oracle/` | what clients were promised, compared with what they saw |
//!
//! A full synchronization takes as long as chance says, and its primary may die in the middle of
//! it. A replica lags when its network is slow. A backlog is too small when `DataOptions` says so.
//!
//! Deliberately not here: threads, so a command never meets a locked slot; the connection of
//! MIGRATE.

mod cache;
mod calls;
mod client;
mod commit;
mod conn;
mod digest;
mod effects;
mod file;
mod host;
mod keys;
mod link;
mod load;
mod node;
pub(crate) mod oracle;
mod proxy;
mod salvage;
mod search;
mod sender;
mod slots;
mod spill;
mod sync;
mod transactors;
mod workload;

use crate::marks::Mark;
use crate::net::{self, End, HostId, Network, addr_of};
use crate::rng::Rng;
use crate::simulation::{Happening, Simulation};
use crate::steps::Parties;
pub use cache::{CacheFigures, CacheOptions};
pub use calls::Call;
use client::Clients;
pub(crate) use file::DataFile;
pub(crate) use node::Node;
use oracle::promises::Candidate;
use oracle::{Counts, Cutover, Oracle, Rule, Violation};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use tessera_cluster::{Effect, Event, LinkId, Now, PrimaryLink, ViewRole};
use tessera_config::table::persistence::AppendFsync;
use tessera_log::ReplId;
use tessera_slot::{NodeId, Slot, SlotSet};
use transactors::Transactors;
pub use workload::Workload;

/// How often a node looks at its timers, in milliseconds.
const TICK: u64 = 20;
/// During a long fault, ticks and the pauses of clients are longer by these factors.
const SLOW_TICKS: u64 = 5;
const SLOW_CLIENTS: u64 = 100;

/// A fault of the system under test, to see that the oracle finds it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// WAIT is answered before replicas have acknowledged.
    WaitsForNobody,
    /// A replica drops its keys now and then.
    LosesKeys,
    /// A promoted replica goes on under its primary's replication id.
    KeepsReplicationId,
    /// A primary goes on serving when the core says that the cluster is down, or that it was
    /// replaced.
    ServesWhenDown,
    /// A client is notified of an error, but its write was done.
    RefusesWhatItDoes,
    /// A primary acknowledges some writes that it does not do.
    ForgetsWrites,
    /// A primary continues the replication log of whoever asks, if the name is not its own.
    ResumesAnyLog,
    /// A full synchronization drops the data of a replica that has been elected already, while its
    /// nodes.conf is on the way to the disk.
    DropsDataWhenElected,
    /// A process that was stopped, and goes on, replies before its core has run.
    IgnoresThatItWasStopped,
    /// A replica that has resynchronized does not apply the stream.
    TakesNoStream,
    /// With durable writes, a primary replies without a lease.
    NeedsNoLease,
    /// With durable writes, a replica shows writes that are not committed.
    ShowsUncommitted,
    /// With durable writes, held replies outlive their primary's reign.
    KeepsGeneration,
    /// The log and unread replies count toward `maxmemory`.
    CountsWorkingMemory,
}

/// How a run with data is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DataOptions {
    /// The number of clients.
    pub clients: usize,
    /// Bytes of replication log that are kept for replicas that come back (`repl-backlog-size`).
    pub backlog: u64,
    /// Bytes of disk space for data in transit (`repl-spill-limit`); `None`: nothing spills.
    pub spill_limit: Option<u64>,
    /// Bytes of the values that SET writes.
    pub value_bytes: usize,
    /// `repl-timeout`, in milliseconds.
    pub repl_timeout: u64,
    /// The clients' requests, and the oracle that judges them.
    pub workload: Workload,
    /// `appendfsync`; `None`: nodes have no append-only file.
    pub append_fsync: Option<AppendFsync>,
    /// Whether nodes begin with durable writes.
    pub is_durable: bool,
    /// Whether durable writes mean `target-sync-replicas auto`.
    pub is_automatic: bool,
    /// `target-sync-replicas`, while the mode is on.
    pub most_in_sync: usize,
    /// `min-sync-replicas`.
    pub least_in_sync: usize,
    /// `None`: nodes have no `maxmemory`. It suits only [`Workload::Basic`].
    pub cache: Option<CacheOptions>,
    /// The fault of the system under test.
    pub bug: Option<Bug>,
}

impl Default for DataOptions {
    fn default() -> DataOptions {
        DataOptions {
            clients: 5,
            backlog: 1 << 20,
            spill_limit: None,
            value_bytes: 20,
            repl_timeout: 5000,
            workload: Workload::Basic,
            append_fsync: None,
            is_durable: false,
            is_automatic: false,
            most_in_sync: usize::MAX,
            least_in_sync: 0,
            cache: None,
            bug: None,
        }
    }
}

/// The part of a simulation that has data.
pub(crate) struct Data {
    pub(crate) options: DataOptions,
    pub(crate) oracle: Oracle,
    clients: Clients,
    /// They stand in for those clients, if the workload is theirs.
    transactors: Option<Transactors>,
    /// See [`Simulation::salvages`].
    salvages: u64,
}

/// A node's request to the network.
#[derive(Debug)]
pub(crate) enum Output {
    Connect { link: LinkId, host: HostId },
    Send { link: LinkId, bytes: Vec<u8> },
    Close { link: LinkId },
}

/// The context of a node's step.
pub(crate) struct Ctx<'a> {
    pub(crate) me: oracle::ProcessId,
    pub(crate) now: Now,
    /// Milliseconds since the run began.
    pub(crate) at: u64,
    pub(crate) rng: &'a mut Rng,
    pub(crate) oracle: &'a mut Oracle,
    pub(crate) out: Vec<Output>,
    /// The core lets nobody synchronize now.
    pub(crate) withholds: bool,
    /// The core takes this node for a replica: it has won no election that is not carried out yet.
    pub(crate) may_lose_data: bool,
    /// The core has effects that are not carried out yet.
    pub(crate) is_core_busy: bool,
    pub(crate) id: NodeId,
    /// The node timeout, in milliseconds.
    pub(crate) node_timeout: u64,
    pub(crate) has_autopilot: bool,
    pub(crate) bug: Option<Bug>,
    pub(crate) file: &'a mut Option<DataFile>,
    net: &'a Network,
}

impl Ctx<'_> {
    pub(crate) fn random_id(&mut self) -> ReplId {
        random_id(self.rng)
    }

    /// How many bytes that were sent over a link wait for a partition to end.
    pub(crate) fn stalled(&self, link: LinkId) -> usize {
        self.net.stalled(End { host: self.me.0, generation: self.me.1, link })
    }
}

fn random_id(rng: &mut Rng) -> ReplId {
    let mut bytes = [0; 20];
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&rng.next_u64().to_be_bytes()[..chunk.len()]);
    }
    ReplId::from_random(bytes)
}

impl Simulation {
    /// The data of a process that starts now.
    pub(crate) fn new_node(&mut self, host: HostId) -> Option<Box<Node>> {
        let options = self.data.as_ref()?.options;
        let (seed, id) = (self.rng.next_u64(), random_id(&mut self.rng));
        let mut node = Node::new(options, seed, id, self.clock(host));
        if options.workload == Workload::Transactions {
            node.coordinator = Some(proxy::Coordinator::new(&node.engine, seed));
            node.digested_slots = self.slots_in_use();
        }
        let cache = |it: CacheOptions| cache::Cache::new(&node, it.maxmemory, self.slots_in_use());
        node.cache = options.cache.map(cache);
        Some(Box::new(node))
    }

    /// Lets a node do something, and carries out what it wants of the network.
    pub(crate) fn with_node(&mut self, host: HostId, act: impl FnOnce(&mut Node, &mut Ctx<'_>)) {
        let now = self.clock(host);
        let machine = &mut self.hosts[host];
        let (Some(data), Some(process)) = (&mut self.data, &mut machine.process) else { return };
        let withholds = process.cluster.withholds_data();
        let may_lose_data = matches!(process.cluster.role(), ViewRole::Replica(_));
        let is_saving = process.saving.is_some();
        let id = process.cluster.id();
        let Some(node) = &mut process.data else { return };
        node.host.lend(process.cluster.0.take(), now, is_saving);
        let mut ctx = Ctx {
            me: (host, machine.generation),
            now,
            at: self.now,
            rng: &mut self.rng,
            oracle: &mut data.oracle,
            out: Vec::new(),
            withholds,
            may_lose_data,
            is_core_busy: is_saving || process.has_acted,
            id,
            node_timeout: self.config.node_timeout,
            has_autopilot: self.config.autopilot.is_some(),
            bug: data.options.bug,
            file: &mut machine.disk.data,
            net: &self.net,
        };
        node.begin_measuring();
        node.advance_coordinator(&ctx);
        act(node, &mut ctx);
        node.settle(&mut ctx);
        node.run_searches(&mut ctx);
        node.run_coordinator(&mut ctx);
        node.begin_exports(&mut ctx);
        node.close_killed(&mut ctx);
        node.refresh_digest();
        let is_idle = !node.has_file_step;
        let sync_time = 1 + machine.disk_delay / 4 + machine.sync_delay;
        let file_step = is_idle.then(|| node.next_file_step(sync_time, &mut ctx)).flatten();
        node.has_file_step |= file_step.is_some();
        node.end_measuring();
        let outputs = ctx.out;
        let (core, has_acted, claimed) = node.host.take_back();
        process.cluster.0 = core;
        process.has_acted |= has_acted;
        process.offset = node.offset().0;
        process.writes_paused = node.has_paused_writes();
        process.queue_batches();
        let generation = machine.generation;
        self.emit(host, outputs);
        if self.hosts[host].generation != generation {
            return;
        }
        for (migration, slots) in claimed {
            self.judge_claim(host, migration, &slots);
        }
        self.set_proxy_alarm(host);
        if let Some(delay) = file_step {
            self.schedule(self.now + delay, host, generation, Happening::FileStep);
        }
        if has_acted {
            self.schedule(self.now, host, generation, Happening::CoreActed);
        }
    }

    /// Carries out a node's requests to the network. A grant may trigger a fault that kills it.
    fn emit(&mut self, host: HostId, outputs: Vec<Output>) {
        let generation = self.hosts[host].generation;
        for output in outputs {
            let machine = &self.hosts[host];
            if machine.generation != generation {
                return;
            }
            let is_to_target = |link| machine.node().is_some_and(|node| node.is_to_target(link));
            match output {
                Output::Connect { link, host: to } => self.open(self.end(host, link), addr_of(to)),
                Output::Send { link, bytes } if is_to_target(link) => {
                    self.send_to_target(self.end(host, link), bytes);
                }
                Output::Send { link, bytes } => self.send(self.end(host, link), bytes.into()),
                Output::Close { link } => self.close(self.end(host, link)),
            }
        }
    }

    /// Something has come over a link of a node's clients' port, or of its link to a primary.
    pub(crate) fn deliver_data(&mut self, host: HostId, event: Event) {
        if self.hosts[host].paused {
            self.hosts[host].inbox.push(event);
            return;
        }
        if let Event::Packet { link, .. } = event {
            self.mark_request(host, link);
        }
        self.with_node(host, |node, ctx| match event {
            _ if let Some(link) = proxy::own_link(&event) => node.on_link(link, event, ctx),
            Event::LinkAccepted { link, local, .. } if local.port() == net::PROXY_PORT => {
                node.accepted(link, ctx).session.be_proxied();
            }
            Event::LinkAccepted { link, .. } => _ = node.accepted(link, ctx),
            Event::LinkConnected { link, .. } if node.is_to_primary(link) => {
                node.connected_to_primary(ctx);
            }
            Event::Packet { link, bytes } if node.is_to_primary(link) => {
                node.primary_says(&bytes, ctx);
            }
            Event::LinkConnected { link, .. } => node.connected_to_target(link, ctx),
            Event::Packet { link, bytes } if node.is_to_target(link) => {
                node.target_says(link, &bytes, ctx);
            }
            Event::LinkDown { link, .. } if node.is_to_target(link) => node.lost_target(link, ctx),
            Event::Packet { link, bytes } => node.received(link, &bytes, ctx),
            Event::LinkDown { link, .. } if node.is_to_primary(link) => node.lost_primary(ctx),
            Event::LinkDown { link, .. } => drop(node.forget(link)),
            _ => {}
        });
        self.report_to_core(host, false);
    }

    /// A node looks at its timers.
    pub(crate) fn data_tick(&mut self, host: HostId, generation: u64) {
        if self.hosts[host].generation != generation || self.hosts[host].process.is_none() {
            return;
        }
        let next = self.now + self.slowed(TICK, SLOW_TICKS);
        self.schedule(next, host, generation, Happening::DataTick);
        if !self.hosts[host].paused {
            self.with_node(host, Node::tick);
            self.report_to_core(host, false);
        }
    }

    /// The core has had its turn.
    pub(crate) fn beat(&mut self, host: HostId) {
        if !self.is_busy(host) {
            self.with_node(host, Node::beat);
        }
    }

    /// Notifies the core of the node's offset and link: with its ticks, and at once if the link has
    /// gone up or down.
    pub(crate) fn report_to_core(&mut self, host: HostId, is_due: bool) {
        let now = self.clock(host).mono;
        let Some(process) = &mut self.hosts[host].process else { return };
        let Some(node) = &process.data else { return };
        let link = node.primary_link(now).unwrap_or(PrimaryLink::Down { since: None });
        let is_up = |link| matches!(link, PrimaryLink::Up { .. });
        let is_news = link != process.primary_link && !(is_up(link) && is_up(process.primary_link));
        if !is_due && !is_news {
            return;
        }
        let offset = node.offset();
        process.primary_link = link;
        if link == PrimaryLink::Incomplete {
            return self.report_at_once(host, Event::PrimaryLink(link));
        }
        self.deliver(host, Event::ReplicationOffset(offset));
        self.deliver(host, Event::PrimaryLink(link));
    }

    /// The core wants something of the data.
    pub(crate) fn data_effect(&mut self, host: HostId, effect: &Effect) {
        match self.hosts[host].process.as_mut().and_then(|it| it.deferred.as_mut()) {
            Some(deferred) => deferred.push(effect.clone()),
            None => self.with_node(host, |node, ctx| node.effect(effect, ctx)),
        }
    }

    pub(crate) fn judge_promotion(&mut self, host: HostId) {
        let process = self.hosts[host].process.as_ref();
        if process
            .and_then(|process| process.data.as_ref())
            .is_some_and(|it| it.has_given_up_data())
            && let Some(data) = &mut self.data
        {
            let text = format!("host {host} is promoted with half its data");
            data.oracle.violated(Rule::Wait, self.now, text);
        }
        let is_judged = self.invariants.is_judged(host, &self.hosts, self.now);
        let candidate = |host| self.candidate(host);
        let Some(process) = &self.hosts[host].process else { return };
        let (primary, slots) = (process.following, process.cluster.claims().slots.clone());
        let could_stand = |other: &HostId| {
            let process = self.hosts[*other].process.as_ref();
            *other != host
                && process.is_some_and(|process| {
                    process.following == primary && process.primary_link != PrimaryLink::Incomplete
                })
        };
        let others: Vec<Candidate> =
            (0..self.hosts.len()).filter(could_stand).filter_map(candidate).collect();
        let Some(winner) = candidate(host) else { return };
        let now = self.now;
        if let Some(data) = &mut self.data {
            data.oracle.promoted(&winner, &slots, &others, is_judged, now);
        }
    }

    /// How far the data of the process on a host is.
    fn candidate(&self, host: HostId) -> Option<Candidate> {
        let position = self.hosts[host].process.as_ref()?.data.as_ref()?.position();
        Some(Candidate { process: (host, self.hosts[host].generation), position })
    }

    /// A node has claimed slots that it was allowed to.
    fn judge_claim(&mut self, host: HostId, migration: NodeId, slots: &SlotSet) {
        let follows = |other: &HostId| {
            let process = self.hosts[*other].process.as_ref();
            process.is_some_and(|process| process.following == Some(host))
        };
        let replicas = (0..self.hosts.len()).filter(follows);
        let replicas: Vec<Candidate> =
            replicas.filter_map(|replica| self.candidate(replica)).collect();
        let taker = self.candidate(host);
        if let (Some(data), Some(taker)) = (&mut self.data, taker) {
            data.oracle.claimed(migration, slots, &taker, &replicas);
        }
    }

    /// An operator runs a command at a node. Gives the reply's bytes; `None`: nobody replies.
    pub fn order(&mut self, host: HostId, line: &str) -> Option<String> {
        if self.is_busy(host) {
            return None;
        }
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut reply = None;
        self.with_node(host, |node, ctx| reply = Some(node.order(&words, ctx)));
        reply.map(|reply| String::from_utf8_lossy(&reply).into_owned())
    }

    /// An operator has slots move to another node, as a whole. True if that begins.
    pub fn move_slots(&mut self, from: HostId, slots: &SlotSet, to: NodeId) -> bool {
        let ranges: Vec<String> =
            slots.ranges().map(|range| format!("{} {}", range.start, range.end)).collect();
        let ranges = ranges.join(" ");
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges} NODE {to}");
        if !self.order(from, &line).is_some_and(|reply| reply.starts_with('+')) {
            return false;
        }
        self.note(from, format!("The operator sends {line}"));
        let target = (0..self.host_count()).find(|&host| self.id(host) == Some(to));
        self.note_move(slots, Parties { source: from, target: target.unwrap_or(from) });
        if self.migrations() > 1 {
            self.marks.hit(Mark::ConcurrentMigrations);
        }
        true
    }

    /// The number of migrations of whole slots that sources are running.
    pub fn migrations(&self) -> usize {
        self.hosts.iter().filter_map(|host| host.node()).map(|node| node.exports.len()).sum()
    }

    /// The migrations of whole slots that have ended well, as their sources know it.
    pub fn cutovers(&self) -> Vec<Cutover> {
        self.data.as_ref().map_or(Vec::new(), |data| data.oracle.cutovers().to_vec())
    }

    /// The slots of the keys that clients use.
    pub fn slots_in_use(&self) -> Vec<Slot> {
        let Some(data) = &self.data else { return Vec::new() };
        data.transactors.as_ref().map_or_else(|| data.clients.slots(), |all| all.slots.clone())
    }

    /// A difference between the nodes of a shard; `None` if all replicas match their primaries.
    fn data_difference(&self) -> Option<String> {
        (0..self.hosts.len()).find_map(|host| {
            let process = self.hosts[host].process.as_ref()?;
            let node = process.data.as_ref()?;
            if !node.is_replica() {
                return None;
            }
            let primary =
                process.following.and_then(|primary| self.hosts[primary].process.as_ref());
            let Some(primary) = primary.and_then(|process| process.data.as_ref()) else {
                return Some(format!("host {host} follows nobody"));
            };
            let is_same = node.position() == primary.position() && node.digest == primary.digest;
            (!is_same || process.primary_link == PrimaryLink::Incomplete).then(|| {
                let keys = node.digest.difference(&primary.digest);
                format!(
                    "host {host} {:?}, primary {:?}: {keys:?}",
                    node.position(),
                    primary.position()
                )
            })
        })
    }

    /// The clients ask for nothing more.
    pub fn stop_clients(&mut self) {
        if let Some(data) = &mut self.data {
            data.clients.stop();
            data.oracle.are_searchers_stopped = true;
            data.transactors.iter_mut().for_each(|all| all.are_stopped = true);
        }
    }

    /// The faults have ended: the data must come to be the same everywhere within this time, in
    /// milliseconds.
    pub fn expect_convergence(&mut self, limit: u64) {
        let is_same =
            self.run_while_looking_every(10, limit, |sim| sim.data_difference().is_some());
        let (difference, now) = (self.data_difference().unwrap_or_default(), self.now);
        let hosts = &mut self.hosts;
        let Some(data) = &mut self.data else { return };
        if is_same.is_none() {
            data.oracle.violated(Rule::Converges, now, difference);
        }
        // The numbers that were kept up to date, and the whole keyspace.
        for (host, machine) in hosts.iter_mut().enumerate() {
            let Some(node) = machine.process.as_mut().and_then(|p| p.data.as_mut()) else {
                continue;
            };
            let before = node.digest.sum();
            node.digest.compute(&node.engine);
            if node.digest.sum() != before {
                let text = format!("host {host} has keys that nobody has touched");
                data.oracle.violated(Rule::Fork, now, text);
            }
        }
    }

    /// The violations that the oracle finds in the run so far.
    pub fn verdict(&mut self) -> Vec<Violation> {
        let now = self.now;
        let Some(Data { oracle, transactors, .. }) = &mut self.data else { return Vec::new() };
        transactors.iter().for_each(|all| all.judge(oracle, self.hosts.len(), now));
        oracle.verdict(now)
    }

    /// The acknowledged tokens and increments that the primaries do not have now. Failures may lose
    /// some, unless WAIT has promised them.
    pub fn lost_writes(&self) -> Vec<String> {
        let Some(data) = &self.data else { return Vec::new() };
        data.oracle.lost_writes(|key| {
            let slot = Slot::of_key(key);
            let process = self.hosts.iter().find_map(|host| {
                host.process.as_ref().filter(|process| process.serves.contains(slot))
            });
            let node = process?.data.as_ref()?;
            digest::value_of(&node.engine.keyspace, key)
        })
    }

    /// The counts of events that concerned the data.
    pub fn counts(&self) -> Counts {
        self.data.as_ref().map_or(Counts::default(), |data| Counts {
            compared: data.oracle.logs.compared,
            ..data.oracle.counts
        })
    }

    /// One number for all that nodes hold and clients have seen.
    pub fn data_fingerprint(&self) -> u64 {
        let nodes = self.hosts.iter().filter_map(|host| host.process.as_ref()?.data.as_ref());
        let data = self.data.as_ref();
        let mut hasher = DefaultHasher::new();
        for node in nodes {
            (node.digest.sum(), node.position().map(|(id, at)| (*id.as_bytes(), at.0)))
                .hash(&mut hasher);
        }
        data.map(|data| format!("{:?}", data.oracle.operations)).hash(&mut hasher);
        let transactors = data.and_then(|data| data.transactors.as_ref());
        transactors.map(|all| format!("{:?}", all.workload.history())).hash(&mut hasher);
        hasher.finish()
    }

    /// A run with data begins.
    pub(crate) fn give_data(&mut self, setup: crate::Setup, options: DataOptions) {
        let clients = Clients::new(setup, options);
        let mut oracle = Oracle::default();
        oracle.is_strict = options.workload != Workload::Basic;
        self.hosts.iter_mut().for_each(|host| host.is_durable = options.is_durable);
        let transactors =
            (options.workload == Workload::Transactions).then(|| Transactors::new(setup, options));
        self.data = Some(Data { options, oracle, clients, transactors, salvages: 0 });
        for number in 0..options.clients {
            let at = 2000 + self.rng.below(500);
            self.schedule(at, 0, net::CLIENTS, Happening::Client { number, alarm: 0 });
        }
    }
}

/// The bytes of a command.
fn encoded(args: &[&[u8]]) -> Arc<[u8]> {
    let mut out = Vec::new();
    tessera_log::encode_command(&mut out, args);
    out.into()
}
