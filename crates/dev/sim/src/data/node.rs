//! The data of a process: the real engine with its log, in the role that the cluster core gives it.
//!
//! A [`Node`] takes what comes over connections, what the core wants of it, and ticks. It gives
//! [`Output`]s, which the simulation carries out, and tells the oracle what it cannot see from
//! outside: the state of its replication log.
//!
//! The server's threads have become calls: a connection's bytes are handled when they arrive
//! (`conn.rs`), the primary's stream is applied when it arrives (`link.rs`), and a snapshot goes on
//! with every tick (`sync.rs`).

use super::cache::Cache;
use super::conn::{Conn, number_of};
use super::digest::Digest;
use super::file::Appender;
use super::host::SimHost;
use super::link::Receiver;
use super::load::Load;
use super::proxy::Coordinator;
use super::slots::Export;
use super::spill::Spilling;
use super::sync::Job;
use super::{Bug, Ctx, DataOptions, Output, Workload};
use crate::net::{DATA_LINKS, HostId};
use crate::rng::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use tessera_cluster::{ClusterState, Effect, FailReason, LinkId, PrimaryLink, RoutingView};
use tessera_collections::hasher::{KeyHasher, hasher};
use tessera_config::Config;
use tessera_engine::{Engine, EngineOptions, ExpireCursor, Hooks, Iteration, Mode, expire_cycle};
use tessera_log::ReplId;
use tessera_replication::{Commit, Gate, PayloadQueue, PingSchedule};
use tessera_slot::{Millis, NodeId, Offset, Slot, SlotState, SyncRequest};
use tessera_store::WaitBudget;

/// How often a primary's stream has a PING, in milliseconds (`repl-ping-replica-period`).
const PING_PERIOD: u64 = 1000;
/// The mean number of ticks between two rounds of active expiry.
const EXPIRY_TICKS: u64 = 250;

/// The data of a process.
pub(crate) struct Node {
    pub(crate) engine: Arc<Engine>,
    pub(crate) host: Arc<SimHost>,
    pub(crate) options: DataOptions,
    pub(crate) conns: BTreeMap<LinkId, Conn>,
    /// The connection of the operator's last request, and the reply so far.
    pub(crate) request: Option<(LinkId, Vec<u8>)>,
    /// The replies so far of the connections whose pipelines are being timed.
    pub(super) timed_replies: BTreeMap<LinkId, Vec<u8>>,
    /// The request of the host's client in a run with search.
    pub(super) search_request: Option<super::search::Pending>,
    pub(crate) receiver: Option<Receiver>,
    /// The snapshot under way, and the replicas that wait for the next one.
    pub(crate) job: Option<Job>,
    pub(crate) waiting: Vec<Arc<PayloadQueue>>,
    /// `None`: nothing spills.
    pub(crate) spilling: Option<Spilling>,
    /// `None`: it has no `maxmemory`.
    pub(super) cache: Option<Cache>,
    /// The slots that leave this node as a whole.
    pub(crate) exports: Vec<Export>,
    pub(crate) planned: tessera_engine::PlannedMoves,
    pub(crate) replica: tessera_replication::ReplicaData,
    pub(crate) digest: Digest,
    /// The slots whose keys are all looked at when the log has grown, and its position last time.
    /// The request of a link does not show which keys it writes.
    pub(crate) digested_slots: Vec<Slot>,
    digested_at: Option<(ReplId, Offset)>,
    /// `None`: the run has no proxy port.
    pub(crate) coordinator: Option<Coordinator>,
    /// The writer of the append-only file, and whether its next step is scheduled.
    pub(crate) appender: Option<Appender>,
    pub(crate) has_file_step: bool,
    /// The commit of writes, its gate, and its requests for the core.
    pub(crate) commit: Commit,
    pub(crate) gate: Gate,
    pub(crate) requests: Vec<SyncRequest>,
    /// The core is to hear that writes are paused at this offset.
    pub(crate) pausing: Option<Offset>,
    pub(super) load: Load,
    pings: PingSchedule,
    /// When the core last had its turn. If that is long ago, nobody is served until it has: the
    /// process was stopped, and may have been replaced.
    beat_at: Millis,
    /// When writes go on that a manual failover has paused.
    pub(super) resume_at: Option<Millis>,
    /// The core's last view.
    pub(super) said: Option<Arc<RoutingView>>,
    next_link: u64,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("log", &self.engine.log).finish_non_exhaustive()
    }
}

/// Hashes, sets and sorted sets share one hash function in a process, which the first engine would
/// choose. A constant keeps a run independent of those before it. The tables of keys still follow
/// each node's own seed.
fn fix_hash_seed() {
    const SEED: u64 = 0x5EED;
    tessera_collections::seed(SEED);
    let is_fixed = hasher().hash(b"probe") == KeyHasher::new(SEED).hash(b"probe");
    assert!(is_fixed, "an engine outside the simulator has chosen this process's hash seed");
}

fn config_of(options: DataOptions) -> Config {
    let mut config = Config::default();
    config.cluster.enabled = true;
    config.replication.repl_backlog_size.0 = options.backlog;
    config.persistence.appendonly = options.append_fsync.is_some();
    config.persistence.appendfsync = options.append_fsync.unwrap_or(config.persistence.appendfsync);
    if let Some(cache) = options.cache {
        config.memory.maxmemory = tessera_config::MaxMemory::of(cache.maxmemory);
        config.memory.maxmemory_policy = cache.policy;
    }
    config
}

impl Node {
    pub(crate) fn new(
        options: DataOptions,
        seed: u64,
        id: ReplId,
        now: tessera_cluster::Now,
    ) -> Node {
        fix_hash_seed();
        let engine = Arc::new(Engine::new(EngineOptions {
            handlers: tessera_commands::install(),
            config: config_of(options),
            threads: 1,
            seed,
            replication_id: id,
            now: now.unix,
        }));
        let host = Arc::new(SimHost::new(
            Arc::clone(&engine.log),
            Arc::clone(&engine.keyspace),
            options.bug,
        ));
        engine.set_host(host.clone());
        host.noted().names = Some(Rng::new(seed));
        // Until the core has spoken, this node serves nothing.
        let mut global = engine.enter_exclusive();
        global.set_states(Slot::all(), SlotState::Remote { owner: None });
        drop(global);
        engine.set_mode(Mode::CLUSTER_DOWN, true);
        engine.set_mode(Mode::SETTLING, true);
        Node {
            spilling: options.spill_limit.map(|limit| Spilling::new(&engine, limit)),
            engine,
            host,
            options,
            conns: BTreeMap::new(),
            request: None,
            timed_replies: BTreeMap::new(),
            search_request: None,
            receiver: None,
            job: None,
            waiting: Vec::new(),
            cache: None,
            exports: Vec::new(),
            planned: Default::default(),
            replica: Default::default(),
            digest: Digest::default(),
            digested_slots: Vec::new(),
            digested_at: None,
            coordinator: None,
            appender: None,
            has_file_step: false,
            commit: Commit::new(now.mono),
            gate: Gate::OPEN,
            requests: Vec::new(),
            pausing: None,
            load: Load::default(),
            pings: PingSchedule::new(now.mono, PING_PERIOD),
            beat_at: now.mono,
            resume_at: None,
            said: None,
            next_link: DATA_LINKS,
        }
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.engine.mode().intersects(Mode::REPLICA)
    }

    /// The offset that the core is told.
    pub(crate) fn offset(&self) -> Offset {
        let is_loading = self.receiver.as_ref().is_some_and(Receiver::is_loading);
        self.replica.offset(self.engine.log.offset(), is_loading)
    }

    /// The link to the primary, as the core is notified of it.
    pub(crate) fn primary_link(&self, now: Millis) -> Option<PrimaryLink> {
        Some(tessera_engine::primary_link(&self.replica, self.receiver.as_ref()?.is_up(now), now))
    }

    pub(crate) fn fresh_link(&mut self) -> LinkId {
        self.next_link += 1;
        LinkId::Outgoing(self.next_link)
    }

    /// Runs `act` with what a command of this iteration needs.
    pub(crate) fn with_iteration<T>(
        &self,
        now: Millis,
        act: impl FnOnce(&mut Iteration<'_>) -> T,
    ) -> T {
        act(&mut Iteration {
            thread: 0,
            now,
            config: &self.engine.config(),
            wait_budget: &WaitBudget::unlimited(),
            hooks: &Hooks::NOTHING,
            hashes: &mut Vec::new(),
            slots: &mut Vec::new(),
        })
    }

    pub(crate) fn refresh_digest(&mut self) {
        if !self.digested_slots.is_empty() && self.digested_at != self.position() {
            self.digested_at = self.position();
            self.digest.compute_of(&self.engine, self.digested_slots.iter().copied());
        }
    }

    /// The log has come to its present end: the oracle compares.
    pub(crate) fn note_moment(&mut self, ctx: &mut Ctx<'_>) {
        self.refresh_digest();
        if self.engine.log.is_active() {
            let (identity, offset) = (self.engine.log.identity(), self.engine.log.offset());
            ctx.oracle.logs.reached(identity, offset, self.digest.sum(), ctx.me, ctx.at);
        }
    }

    /// This node has added to the log itself, if its end was here before.
    pub(crate) fn note_append(&mut self, before: Offset, ctx: &mut Ctx<'_>) {
        let log = &self.engine.log;
        if log.is_active() && log.offset() > before {
            ctx.oracle.logs.extended(log.identity().id, ctx.me, ctx.at);
            self.note_moment(ctx);
        }
    }

    /// Time has passed.
    pub(crate) fn tick(&mut self, ctx: &mut Ctx<'_>) {
        if self.resume_at.is_some_and(|at| ctx.now.mono >= at) {
            self.effect(&Effect::ResumeWrites, ctx);
        }
        let is_stale = self.receiver.as_ref().is_some_and(|receiver| !receiver.is_up(ctx.now.mono));
        self.engine.set_mode(Mode::STALE, is_stale);
        self.tick_load(ctx);
        self.tick_receiver(ctx);
        self.ping(ctx);
        self.engine.end_silent_imports(ctx.now.unix, self.options.repl_timeout);
        let is_empty = self.engine.lacks_older_keys();
        self.host.noted().core.iter_mut().for_each(|core| core.forget_empty_slots(&is_empty));
        drop(is_empty);
        self.clean_up(ctx);
        self.expire(ctx);
        self.make_room(ctx);
        self.serve_timed(ctx);
        self.walk(ctx);
        self.spill(ctx);
        self.tick_exports(ctx);
        self.tick_search(ctx);
        self.pump_senders(ctx);
        self.look_at_parked(ctx);
        self.send_to_all(ctx);
    }

    /// Now and then the engine looks through all slots for keys whose time has come.
    fn expire(&mut self, ctx: &mut Ctx<'_>) {
        if self.options.workload == Workload::Strict && ctx.rng.one_in(EXPIRY_TICKS) {
            let before = self.engine.log.offset();
            expire_cycle(&self.engine, 0, ctx.now.unix, &mut ExpireCursor::default(), || true);
            self.note_append(before, ctx);
        }
    }

    /// Elements that were promised to a slow coordinator go to the next waiters.
    fn serve_timed(&mut self, ctx: &mut Ctx<'_>) {
        let before = self.engine.log.offset();
        self.engine.serve_timed(0, ctx.now.unix);
        self.note_append(before, ctx);
    }

    /// Shows replicas that their link is alive, and at once that there is a replication log.
    fn ping(&mut self, ctx: &mut Ctx<'_>) {
        let log = &self.engine.log;
        let is_unproven = log.is_active() && log.offset() == Offset(0) && !self.is_replica();
        if !self.pings.poll(ctx.now.mono) && !is_unproven {
            return;
        }
        let has_replicas = log.reader_count() > usize::from(self.appender.is_some())
            && (is_unproven || self.gate.is_leased(ctx.now.mono));
        if (has_replicas || is_unproven && self.commit.leads())
            && !self.is_replica()
            && !self.host.noted().log_closed
        {
            let before = log.offset();
            log.append_control(&["PING"]);
            self.note_append(before, ctx);
        }
    }

    /// Commands are routed by this view from now on.
    pub(super) fn show(&mut self, view: Arc<RoutingView>, ctx: &Ctx<'_>) {
        let is_down = view.state != ClusterState::Ok && ctx.bug != Some(Bug::ServesWhenDown);
        self.engine.set_mode(Mode::CLUSTER_DOWN, is_down);
        self.engine
            .set_mode(Mode::SETTLING, view.state == ClusterState::Fail(FailReason::Settling));
        self.host.noted().routing = Some(view);
    }

    /// The core has had its turn: what it says of serving holds.
    pub(crate) fn beat(&mut self, ctx: &mut Ctx<'_>) {
        self.beat_at = ctx.now.mono;
        if let Some(view) = self.said.clone() {
            self.show(view, ctx);
        }
    }

    /// Clients' commands are about to run.
    pub(crate) fn check_pulse(&mut self, ctx: &Ctx<'_>) {
        if ctx.now.mono.since(self.beat_at) > ctx.node_timeout
            && ctx.bug != Some(Bug::IgnoresThatItWasStopped)
            && let Some(said) = &self.said
        {
            let mut view = (**said).clone();
            view.state = ClusterState::Fail(FailReason::Settling);
            self.show(Arc::new(view), ctx);
        }
    }

    pub(crate) fn has_paused_writes(&self) -> bool {
        self.resume_at.is_some()
    }

    pub(super) fn follow(&mut self, primary: Option<HostId>, id: NodeId, ctx: &mut Ctx<'_>) {
        let Some(primary) = primary else { return self.stop_following(ctx) };
        drop(self.engine.enter_exclusive());
        self.engine.set_mode(Mode::REPLICA, true);
        self.engine.set_mode(Mode::READ_ONLY, true);
        self.host.noted().is_replica = true;
        self.engine.unblock_all(0);
        self.engine.leave_imports_to_primary();
        ctx.oracle.reign_ends(ctx.me);
        self.look_at_parked(ctx);
        if self.receiver.as_ref().is_some_and(|receiver| receiver.primary == (primary, id)) {
            return;
        }
        self.stop_following(ctx);
        self.receiver = Some(Receiver::new(self, (primary, id), ctx));
    }

    /// Becomes a primary, whose replication log goes on under a new name.
    pub(super) fn promote(&mut self, ctx: &mut Ctx<'_>) {
        self.stop_following(ctx);
        self.replica = Default::default();
        if self.engine.log.is_active() && ctx.bug != Some(Bug::KeepsReplicationId) {
            let (before, at) = (self.engine.log.identity().id, self.engine.log.offset());
            self.engine.log.shift_replication_id(ctx.random_id());
            ctx.oracle.logs.continued(self.engine.log.identity().id, before, at);
            self.note_moment(ctx);
        }
        if self.appender.is_none() {
            self.replace_file(None, ctx);
        }
        for mode in [Mode::REPLICA, Mode::READ_ONLY, Mode::STALE] {
            self.engine.set_mode(mode, false);
        }
        self.host.noted().is_replica = false;
        self.disconnect_replicas(ctx);
    }

    /// Deletes the keys of slots whose import has failed, unless a failover has closed the log.
    fn clean_up(&mut self, ctx: &mut Ctx<'_>) {
        if self.has_paused_writes() {
            return;
        }
        let failed = std::mem::take(&mut self.host.noted().failed);
        if self.is_replica() {
            // The new primary has inherited the imports, and ends them.
            return;
        }
        for job in failed {
            self.drop_keys(&job.slots, Some(Arc::clone(&job)), ctx);
        }
    }

    /// Drops all keys.
    pub(crate) fn flush(&mut self) {
        drop(self.engine.enter_exclusive().flush(None));
        self.engine.replace_transactions(None);
        self.engine.search.clear();
        self.digest = Digest::default();
    }

    /// Closes the connections of all replicas: what they follow is no longer their replication log.
    pub(crate) fn disconnect_replicas(&mut self, ctx: &mut Ctx<'_>) {
        let replicas: Vec<LinkId> = self
            .conns
            .iter()
            .filter(|(_, conn)| conn.is_replica())
            .map(|(link, _)| *link)
            .collect();
        replicas.into_iter().for_each(|link| self.close(link, ctx));
    }

    /// Ends a connection from this side.
    pub(crate) fn close(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        if self.forget(link) {
            ctx.out.push(Output::Close { link });
        }
    }

    /// A connection has ended.
    pub(crate) fn forget(&mut self, link: LinkId) -> bool {
        self.host.noted().acknowledged.remove(&link);
        let Some(mut conn) = self.conns.remove(&link) else { return false };
        if let Some(now) = self.host.noted().now.filter(|_| conn.sender.is_some()) {
            self.commit.lost(number_of(link), now.mono);
        }
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.proxy.disconnect(number_of(link));
        }
        self.engine.forget(0, &mut conn.session);
        true
    }
}
