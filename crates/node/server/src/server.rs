//! The state that the threads of the server share.

pub(crate) mod commit;
pub(crate) mod mailbox;
pub(crate) mod searches;
pub(crate) mod sentinel;
pub(crate) mod transit;
mod wake;

use crate::bus::ClusterHandle;
use crate::persistence::Persistence;
use crate::persistence::snapshots::SnapshotService;
use crate::process::shutdown::Stop;
use crate::replication::receiver::{Primary, ReceiverHandle};
use crate::replication::stream::Streams;
use crate::server::mailbox::{Mailbox, Message};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};
use std::time::Duration;
use tessera_config::special::{PrimaryAddress, ReplicaOf};
use tessera_engine::{ClientInfo, ClientKind, Engine, Level, Mode, Promise};
use tessera_log::ReplId;
use tessera_replication::{PROMPT_FOR, SessionStatus};
use tessera_slot::{Millis, Offset};
use tessera_store::WaitBudget;

/// The version of Valkey whose replication log this server understands as a replica.
pub(crate) const REPLICA_VERSION: &str = "9.0.0";
/// The last version, as replicas tell it, that knows nothing of CLUSTER SETSLOT from a primary.
const LAST_WITHOUT_SETSLOT: [u8; 3] = [7, 2, 255];

/// The state that the threads share.
pub(crate) struct Server {
    pub(crate) engine: Arc<Engine>,
    /// One for each I/O thread, and for the thread for administrators. A cluster node also has
    /// one for the import thread, and one for that of the replicas.
    pub(crate) mailboxes: Vec<Arc<Mailbox>>,
    /// The import thread runs (`io/import.rs`).
    pub(crate) has_import_thread: AtomicBool,
    /// How many I/O threads there are: the number of the thread for administrators.
    pub(crate) io_threads: usize,
    /// The connections of clients, counted against `maxclients`.
    pub(crate) places: Arc<crate::net::accept::Places>,
    /// The connections of administrators, which do not count against `maxclients`.
    pub(crate) admin_places: Arc<crate::net::accept::Places>,
    /// The connections beyond `maxclients` that may be of nodes or operators.
    pub(crate) reserved_places: Arc<crate::net::accept::Places>,
    pub(crate) replicas: Replicas,
    pub(crate) streams: Streams,
    pub(crate) commits: commit::Commits,
    pub(crate) tls: crate::net::tls::Encryption,
    pub(crate) snapshots: SnapshotService,
    pub(crate) transit: transit::Transit,
    pub(crate) persistence: Persistence,
    pub(crate) receiver: Arc<ReceiverHandle>,
    pub(crate) cluster: Option<Arc<ClusterHandle>>,
    /// Set at the start of a Sentinel.
    pub(crate) sentinel: std::sync::OnceLock<sentinel::SentinelHandle>,
    pub(crate) stop: Stop,
    pub(crate) sampler: crate::monitoring::rates::Sampler,
    pub(crate) purge: crate::background::purge::Purge,
    /// Since when nobody reads the replication log, by the monotonic clock.
    unread_since: Mutex<Option<Millis>>,
    pub(crate) paths: Paths,
    /// By I/O thread: whether it serves replicas.
    feeders: Box<[AtomicBool]>,
    /// By I/O thread: how many of its clients wait for something.
    parked: Box<[AtomicUsize]>,
    /// The clients of the proxy port that wait in a blocking command.
    pub(crate) blocked_at_proxy: AtomicUsize,
    /// The end of the last REPLCONF GETACK in the log: asking again before more was written is of
    /// no use.
    asked_until: AtomicU64,
    /// When that was, by the monotonic clock.
    asked_at: AtomicU64,
    /// A replica is about to take over from this node: nothing more may be appended to the log, not
    /// even a PING, so that the replica can have all of it, and this node follow it without a full
    /// synchronization. The only exception is the end of an import of slots, with its deletions.
    pub(crate) log_closed: AtomicBool,
    pub(crate) deferred: crate::background::deferred::DeferredQueue,
    /// The queue of the thread that sends keys to other servers.
    pub(crate) migrations: crate::background::deferred::DeferredQueue,
    pub(crate) searches: searches::Searches,
    /// The threads that keep the search indexes current are running.
    pub(crate) has_indexers: AtomicBool,
    pub(crate) migrate_connections: crate::migration::by_key::Connections,
    pub(crate) failover: crate::replication::failover::Failover,
    pub(crate) monitoring: crate::monitoring::Monitoring,
    pub(crate) listeners: crate::net::listeners::Listeners,
    pub(crate) oom_score: crate::system::oom_score::OomScore,
    pub(crate) halt: crate::system::sleep::Halt,
}

/// Files that the server was started with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Paths {
    /// The working directory at the start, where relative paths of `include` begin.
    pub(crate) started_in: std::path::PathBuf,
    pub(crate) executable: String,
    pub(crate) config_file: Option<String>,
}

impl Server {
    pub(crate) fn new(
        engine: Arc<Engine>,
        mailboxes: Vec<Arc<Mailbox>>,
        receiver: Arc<ReceiverHandle>,
        cluster: Option<Arc<ClusterHandle>>,
        paths: Paths,
    ) -> Server {
        receiver.report_to(&engine);
        Server {
            io_threads: usize::from(engine.config().network.io_threads),
            engine,
            feeders: mailboxes.iter().map(|_| AtomicBool::new(false)).collect(),
            blocked_at_proxy: AtomicUsize::new(0),
            parked: mailboxes.iter().map(|_| AtomicUsize::new(0)).collect(),
            commits: commit::Commits::new(mailboxes.len()),
            mailboxes,
            has_import_thread: AtomicBool::new(false),
            places: Arc::default(),
            admin_places: Arc::default(),
            reserved_places: Arc::default(),
            replicas: Replicas::default(),
            streams: Streams::default(),
            tls: Default::default(),
            snapshots: SnapshotService::default(),
            transit: Default::default(),
            persistence: Persistence::new(),
            receiver,
            cluster,
            sentinel: Default::default(),
            stop: Stop::default(),
            sampler: Default::default(),
            purge: Default::default(),
            unread_since: Mutex::default(),
            paths,
            asked_until: AtomicU64::new(0),
            asked_at: AtomicU64::new(0),
            log_closed: AtomicBool::new(false),
            deferred: Default::default(),
            migrations: Default::default(),
            searches: Default::default(),
            has_indexers: AtomicBool::new(false),
            migrate_connections: Default::default(),
            failover: Default::default(),
            monitoring: Default::default(),
            listeners: Default::default(),
            oom_score: Default::default(),
            halt: Default::default(),
        }
    }

    /// The shared state of a server that runs no threads, for tests and trials.
    pub(crate) fn with_mailboxes(
        config: tessera_config::Config,
        cluster: Option<Arc<ClusterHandle>>,
        mailboxes: Vec<Arc<Mailbox>>,
    ) -> Arc<Server> {
        let engine = Arc::new(Engine::new(tessera_engine::EngineOptions {
            handlers: tessera_commands::install(),
            config,
            threads: 2,
            seed: 1,
            replication_id: ReplId::from_random([1; 20]),
            now: crate::system::time::unix(),
        }));
        let receiver = Arc::new(ReceiverHandle::default());
        let server = Server::new(engine, mailboxes, receiver, cluster, Paths::default());
        let server = Arc::new(server);
        server.engine.set_host(Arc::new(crate::host::ServerHost::of(&server)));
        server
    }

    /// Notes for LATENCY how long some work took, if that was long.
    pub(crate) fn note_delay(&self, event: &'static str, took: Duration) {
        let config = self.engine.config();
        self.engine.observed.note_delay(
            event,
            took.as_micros() as u64,
            &config,
            crate::system::time::unix(),
        );
    }

    /// The process' role has changed, by which the kernel is to judge it when memory is short.
    pub(crate) fn adjust_oom_score(&self) {
        let is_replica = self.engine.mode().intersects(Mode::REPLICA);
        if let Err(error) = self.oom_score.adjust(&self.engine.config(), is_replica) {
            tracing::warn!("Unable to write oom_score_adj: {error}");
        }
    }

    /// The number of the thread for in-sync replicas (`io/replicas.rs`), if there is one.
    #[inline]
    pub(crate) fn replicas_thread(&self) -> Option<usize> {
        Some(self.io_threads + 2).filter(|thread| *thread < self.mailboxes.len())
    }

    /// Whether this I/O thread serves replicas.
    pub(crate) fn note_sender_thread(&self, thread: usize, serves: bool) {
        self.feeders[thread].store(serves, Ordering::Release);
    }

    /// Whether there are replicas.
    pub(crate) fn has_feeders(&self) -> bool {
        self.feeders.iter().any(|serves| serves.load(Ordering::Acquire))
    }

    /// The log has grown: sends it to the replicas, but for those of the I/O thread `own`, which
    /// does that itself. That thread also sees to the append-only file.
    pub(crate) fn wake_senders(&self, own: usize) {
        if own == usize::MAX {
            self.persistence.aof.note_growth(self);
        }
        self.transit.note_growth(&self.engine);
        self.streams.send(own, |thread| self.mailboxes[thread].wake());
        if self.commits.awaits_nobody() {
            self.change_commit(own, |_, _| {});
        }
    }

    /// This many clients of this I/O thread wait for something.
    pub(crate) fn note_parked(&self, thread: usize, clients: usize) {
        if self.parked[thread].load(Ordering::Relaxed) != clients {
            self.parked[thread].store(clients, Ordering::Relaxed);
            // Pairs with the one in `wake_waiting`: either the waker sees who waits, or who waits
            // sees what changed.
            fence(Ordering::SeqCst);
        }
    }

    /// Whom this node follows, from the moment in which a client has ordered it.
    pub(crate) fn followed(&self) -> ReplicaOf {
        let address = |primary: Primary| PrimaryAddress { host: primary.host, port: primary.port };
        ReplicaOf(self.receiver.shown().map(|(primary, _)| address(primary)))
    }

    /// How many clients wait for something.
    pub(crate) fn parked_clients(&self) -> usize {
        self.parked.iter().map(|parked| parked.load(Ordering::Acquire)).sum::<usize>()
            + self.blocked_at_proxy.load(Ordering::Relaxed)
    }

    /// Wakes the I/O threads some of whose clients wait.
    pub(crate) fn wake_waiting(&self) {
        self.wake_threads(usize::MAX, |_| false);
    }

    /// As [`Server::wake_waiting`], but for the thread `own`. `also` chooses further threads, by
    /// whether they serve replicas.
    pub(crate) fn wake_threads(&self, own: usize, also: impl Fn(bool) -> bool) {
        fence(Ordering::SeqCst);
        for (thread, mailbox) in self.mailboxes.iter().enumerate().filter(|(at, _)| *at != own) {
            let feeds = self.feeders[thread].load(Ordering::Acquire);
            if self.parked[thread].load(Ordering::Relaxed) > 0 || also(feeds) {
                mailbox.wake();
            }
        }
    }

    /// At how many replicas a client's writes are.
    pub(crate) fn reached(&self, promise: Promise) -> usize {
        match promise.level {
            Level::Committed => usize::from(self.commits.gate.get().offset >= Some(promise.offset)),
            _ => self.replicas.reached(promise),
        }
    }

    /// At how many replicas a client's writes are; asks them if they are too few. To be called
    /// under the global lock: the question goes into the log, which must still be this node's own
    /// to write.
    pub(crate) fn acknowledged(&self, promise: Promise) -> usize {
        let reached = self.reached(promise);
        if reached < promise.replicas {
            self.ask_acknowledgements(promise.offset);
        }
        reached
    }

    /// Asks the replicas how far they are, if they were not asked since the log had this offset. To
    /// be called under the global lock.
    pub(crate) fn ask_acknowledgements(&self, offset: Offset) {
        let is_own = !self.log_closed.load(Ordering::Acquire)
            && !self.engine.mode().intersects(Mode::REPLICA);
        if !is_own || !self.has_feeders() {
            return;
        }
        let asked = Offset(self.asked_until.load(Ordering::Acquire));
        // Beyond the end: that was asked in another replication log.
        let is_asked = asked > offset && asked <= self.engine.log.offset();
        let now = crate::system::time::monotonic();
        let is_recent = now.since(Millis(self.asked_at.load(Ordering::Acquire))) < PROMPT_FOR / 2;
        if !(is_asked || is_recent && self.replicas.are_prompt()) {
            self.asked_at.store(now.0, Ordering::Release);
            let end = self.engine.log.append_control(&["REPLCONF", "GETACK", "*"]);
            self.asked_until.store(end.0, Ordering::Release);
            self.wake_senders(usize::MAX);
        }
    }

    /// The next wait asks the replicas again: the replication log ends, or a replica is new.
    pub(crate) fn forget_asking(&self) {
        self.asked_at.store(0, Ordering::Release);
        self.asked_until.store(0, Ordering::Release);
    }

    /// Has the thread of a client, whose flag is set, disconnect it.
    pub(crate) fn disconnect(&self, client: &ClientInfo) {
        if let Some(mailbox) = self.mailboxes.get(client.thread()) {
            mailbox.send(Message::Disconnect);
        } else if client.kind() == ClientKind::Primary {
            self.receiver.hang_up();
        }
    }

    /// Passes a whole reply on to a client that waits, and lets it go on.
    pub(crate) fn send_reply(&self, client: &ClientInfo, reply: tessera_engine::DelayedReply) {
        if let Some(mailbox) = self.mailboxes.get(client.thread()) {
            mailbox.send(Message::DelayedReply { client: client.id, reply });
        }
    }

    /// Has the thread of a client that waits for replicas answer it: its wait was cut.
    pub(crate) fn end_wait(&self, client: &ClientInfo) {
        if let Some(mailbox) = self.mailboxes.get(client.thread()) {
            mailbox.send(Message::EndWait { client: client.id });
        }
    }

    /// Replies to a client that waits for another thread, and lets it go on.
    pub(crate) fn complete(&self, client: &ClientInfo, reply: tessera_resp::Value) {
        if let Some(mailbox) = self.mailboxes.get(client.thread()) {
            mailbox.send(Message::Complete { client: client.id, reply });
        }
    }

    /// Disconnects all replicas: what they follow is no longer their replication log by the same
    /// name.
    pub(crate) fn disconnect_replicas(&self) {
        let filter = tessera_engine::ClientFilter::of_kind(ClientKind::Replica);
        for client in self.engine.clients.matching(&filter, crate::system::time::unix().0) {
            self.engine.clients.kill(&client);
            self.disconnect(&client);
        }
    }

    /// Several times a second: what the `instantaneous_` lines of INFO are made of.
    pub(crate) fn sample(&self) {
        let stats = &self.engine.stats;
        let repl_in = stats.sum(|thread| &thread.net_repl_in);
        let repl_out = stats.sum(|thread| &thread.net_repl_out);
        let totals = crate::monitoring::rates::Totals {
            commands: stats.sum(|thread| &thread.commands),
            bytes_in: stats.sum(|thread| &thread.net_in) + repl_in,
            bytes_out: stats.sum(|thread| &thread.net_out) + repl_out,
            repl_in,
            repl_out,
            iterations: stats.sum(|thread| &thread.iterations),
            iteration_nanos: stats.sum(|thread| &thread.iteration_nanos),
            resets: stats.sum(|thread| &thread.resets),
        };
        self.sampler.sample(crate::system::time::monotonic(), totals);
    }

    /// Once a second or so: which replicas count as good, and the PING that keeps replicas' links
    /// alive.
    pub(crate) fn replication_tick(self: &Arc<Server>) {
        self.persistence.tick(self);
        self.migrate_connections.close_idle(crate::system::time::monotonic());
        let config = self.engine.config();
        let timeout = u64::from(config.replication.repl_timeout) * 1000;
        self.engine.end_silent_imports(crate::system::time::unix(), timeout);
        let remembered = config.cluster.slot_migration_log_max_len;
        self.engine.migration.slots.trim(usize::try_from(remembered).unwrap_or(usize::MAX));
        self.count_good_replicas(&config);
        self.commits.sample();
        self.engine.log.trim();
        self.expire_log(
            config.replication.repl_backlog_ttl * 1000,
            crate::system::time::monotonic(),
        );
    }

    /// Frees the replication log of a primary which has had no replica for `ttl` milliseconds; 0:
    /// never.
    /// If the append-only file still reads it, only its backlog shrinks.
    fn expire_log(&self, ttl: u64, now: Millis) {
        let log = &self.engine.log;
        let is_alone = || {
            let is_primary = !self.engine.mode().intersects(Mode::REPLICA);
            is_primary && log.is_active() && !self.replicas.any_follows()
        };
        // Durable writes count by the log's offsets, also without a replica.
        let is_needed = || self.engine.mode().intersects(Mode::IN_SYNC);
        let is_unread = || is_alone() && log.reader_count() == 0 && !is_needed();
        let mut since = self.unread_since.lock();
        if ttl == 0 || !is_alone() {
            *since = None;
            if self.replicas.any_follows() || self.engine.mode().intersects(Mode::REPLICA) {
                log.set_replicated(true);
            }
        } else if now.since(*since.get_or_insert(now)) >= ttl {
            log.set_replicated(false);
            if !is_unread() {
                return;
            }
            // Where a command runs for long, the next second will do.
            let timeout = WaitBudget::none();
            let Ok(global) = self.engine.keyspace.enter_exclusive_within(&timeout) else { return };
            *since = None;
            let is_over = is_unread();
            if is_over {
                self.engine.log.deactivate();
            }
            drop(global);
            if is_over {
                tracing::info!(
                    "Replication backlog freed after {} seconds without connected replicas.",
                    ttl / 1000
                );
            }
        }
    }

    /// Has writes know whether there are enough good replicas for them.
    pub(crate) fn count_good_replicas(&self, config: &tessera_config::Config) {
        let wanted = config.replication.min_replicas_to_write as usize;
        let max_lag = u64::from(config.replication.min_replicas_max_lag);
        let few = wanted > 0 && max_lag > 0 && self.replicas.good(max_lag) < wanted;
        self.engine.set_mode(Mode::FEW_REPLICAS, few);
    }
}

/// A replica as the others see it.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaEntry {
    /// The address of its connection.
    pub(crate) addr: String,
    pub(crate) status: SessionStatus,
    pub(crate) online: bool,
    /// When the status was taken, by the monotonic clock.
    at: Millis,
}

impl ReplicaEntry {
    /// The address and port that the replica announces, or those of its connection.
    pub(crate) fn endpoint(&self) -> (String, u16) {
        let ip = self.status.announced_ip.clone().unwrap_or_else(|| {
            let addr: Option<SocketAddr> = self.addr.parse().ok();
            addr.map_or_else(|| self.addr.clone(), |addr| addr.ip().to_string())
        });
        (ip, self.status.listening_port)
    }

    /// Up to where it has the replication log there; `None`: it is not online, or has said nothing
    /// of it.
    fn reached(&self, level: Level) -> Option<Offset> {
        let status = &self.status;
        self.online.then_some(())?;
        match level {
            Level::Received => Some(status.offset),
            Level::OnDisk | Level::OnDiskHereToo => status.fsynced,
            Level::Committed => None,
        }
    }

    /// Seconds since it last acknowledged.
    pub(crate) fn lag(&self) -> u64 {
        self.status.lag_seconds + crate::system::time::monotonic().since(self.at) / 1000
    }
}

/// The replicas of this node, by client id. Their connections' threads store; anybody reads.
#[derive(Default)]
pub(crate) struct Replicas(Mutex<BTreeMap<u64, ReplicaEntry>>);

impl Replicas {
    /// Stores a replica's status; true if it acknowledged more than before, or came online.
    pub(crate) fn update(&self, info: &ClientInfo, status: SessionStatus, online: bool) -> bool {
        let at = crate::system::time::monotonic();
        let mut replicas = self.0.lock();
        let entry = ReplicaEntry { addr: info.socket.addr.clone(), status, online, at };
        let news = (entry.status.offset, entry.status.fsynced, online);
        let old = replicas.insert(info.id, entry);
        old.is_none_or(|old| (old.status.offset, old.status.fsynced, old.online) != news)
    }

    pub(crate) fn get(&self, client: u64) -> Option<ReplicaEntry> {
        self.0.lock().get(&client).cloned()
    }

    pub(crate) fn remove(&self, client: u64) {
        self.0.lock().remove(&client);
    }

    pub(crate) fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Whether any wants the stream.
    fn any_follows(&self) -> bool {
        self.0.lock().values().any(|entry| !entry.status.is_snapshot_only)
    }

    pub(crate) fn all(&self) -> Vec<ReplicaEntry> {
        self.0.lock().values().cloned().collect()
    }

    /// Whether all acknowledge each batch for a while after a question.
    fn are_prompt(&self) -> bool {
        self.0.lock().values().all(|entry| entry.status.is_prompt)
    }

    /// How many replicas there are that carry out their primary's CLUSTER SETSLOT.
    pub(crate) fn that_take_setslot(&self) -> usize {
        let is_new = |entry: &&ReplicaEntry| {
            entry.online && entry.status.version.is_some_and(|at| at > LAST_WITHOUT_SETSLOT)
        };
        self.0.lock().values().filter(is_new).count()
    }

    /// At how many replicas a client's writes are.
    pub(crate) fn reached(&self, promise: Promise) -> usize {
        let replicas = self.0.lock();
        let offsets = replicas.values().filter_map(|entry| entry.reached(promise.level));
        offsets.filter(|&offset| offset >= promise.offset).count()
    }

    /// The offset that so many replicas have reached; `None`: there are fewer. Any offset is
    /// reached by none.
    pub(crate) fn reached_by(&self, level: Level, count: usize) -> Option<Offset> {
        let Some(rank) = count.checked_sub(1) else { return Some(Offset(u64::MAX)) };
        let replicas = self.0.lock();
        let mut offsets: Vec<Offset> =
            replicas.values().filter_map(|entry| entry.reached(level)).collect();
        offsets.sort_unstable_by(|one, other| other.cmp(one));
        offsets.get(rank).copied()
    }

    fn good(&self, max_lag: u64) -> usize {
        self.0.lock().values().filter(|entry| entry.online && entry.lag() <= max_lag).count()
    }
}

/// Bytes that nobody can guess.
pub(crate) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the kernel gives random bytes");
    bytes
}

/// A new replication id, or run id.
pub(crate) fn random_id() -> ReplId {
    ReplId::from_random(random_bytes())
}

/// The mark at the end of a payload.
pub(crate) fn random_mark() -> [u8; 40] {
    *random_id().as_bytes()
}

/// A flag that a thread is to end.
#[derive(Default)]
pub(crate) struct Flag(AtomicBool);

impl Flag {
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

#[cfg(test)]
impl Server {
    /// The shared state without any threads.
    pub(crate) fn without_threads(
        config: tessera_config::Config,
        cluster: Option<Arc<ClusterHandle>>,
    ) -> Arc<Server> {
        Self::with_mailboxes(config, cluster, Vec::new())
    }

    /// Puts a key into its slot, which is served from then on; gives the slot.
    pub(crate) fn put(&self, key: &[u8]) -> tessera_slot::Slot {
        use tessera_store::{Lookup, NewValue};
        let hash = self.engine.keyspace.locate(key);
        let mut global = self.engine.keyspace.enter(1);
        let mut guard = global.lock(hash.slot());
        guard.set_state(tessera_slot::SlotState::Served);
        match guard.lookup(0, key, hash) {
            Lookup::Vacant(vacant) => vacant.insert(NewValue::String(b"v"), None, 0),
            Lookup::Found(_) => panic!("it is there already"),
        }
        hash.slot()
    }
}
