//! The world outside, as commands need it.

use crate::{
    Args, ClientInfo, Deferred, Fail, ImportTask, Migration, Outcome, Promise, SlotMigration,
};
use std::sync::Arc;
use std::time::Duration;
use tessera_cluster::{CannotTake, ClusterFigures, RoutingView};
use tessera_config::special::ReplicaOf;
use tessera_config::{Config, Directive};
use tessera_replication::{LinkPhase, LinkStatus};
use tessera_resp::Reply;
use tessera_slot::{Millis, NodeId, Offset, SlotSet};
use tessera_store::Flushed;

/// The action that BGSAVE asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackgroundSave {
    /// A snapshot.
    Now,
    /// A snapshot, when what is under way lets it begin.
    Schedule,
    /// Cancel the save that is running or scheduled.
    Cancel,
}

/// The outcome of something that was tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Health {
    /// It went well, or was not tried yet.
    #[default]
    Good,
    /// It failed.
    Bad,
}

impl Health {
    /// The word of INFO.
    pub fn word(self) -> &'static str {
        match self {
            Health::Good => "ok",
            Health::Bad => "err",
        }
    }
}

/// Snapshots in files, as INFO shows them. Times are in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SaveFacts {
    /// Changes of the data since it was last saved.
    pub changes: u64,
    /// How long the snapshot under way has taken so far; for replicas, too.
    pub running: Option<u64>,
    /// Keys seen by the walk under way, and keys in all.
    pub keys: (u64, u64),
    /// Bytes that the walk under way has written.
    pub bytes: u64,
    /// An estimate of the seconds that it still needs.
    pub seconds_left: u64,
    /// When the data was saved last, Unix time.
    pub last: u64,
    /// Whether the last snapshot went well.
    pub health: Health,
    /// How long the last snapshot took.
    pub took: Option<u64>,
    /// Snapshots that went well.
    pub count: u64,
}

/// The append-only file, as INFO shows it. Times are in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AofFacts {
    /// It is on.
    pub enabled: bool,
    /// How long the rewrite under way has taken so far.
    pub rewriting: Option<u64>,
    /// A rewrite is wanted and has not begun.
    pub scheduled: bool,
    /// Whether the last rewrite went well.
    pub rewrite_health: Health,
    /// How long the last rewrite took.
    pub rewrite_took: Option<u64>,
    /// Rewrites that went well.
    pub rewrites: u64,
    /// Rewrites that failed in a row.
    pub failed_rewrites: u64,
    /// Whether the last write went well.
    pub write_health: Health,
    /// Bytes of all files.
    pub size: u64,
    /// Bytes of them when they were last rewritten.
    pub base_size: u64,
    /// Bytes of the history that are not written yet.
    pub behind: u64,
    /// A sync to disk is under way.
    pub syncing: bool,
    /// Syncs that were put off since the one before took so long.
    pub delayed: u64,
}

/// A load of the data, as INFO shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LoadFacts {
    /// When the load under way began, Unix seconds.
    pub started: Option<u64>,
    /// Bytes to be loaded; 0: unknown.
    pub total: u64,
    /// Bytes loaded.
    pub done: u64,
    /// Bytes of memory that the data took when it was saved; 0: unknown.
    pub memory_when_saved: u64,
    /// Seconds since the load began.
    pub elapsed: u64,
    /// Keys that the last snapshot brought, or has brought so far.
    pub keys: u64,
    /// Keys of it whose time had come.
    pub expired: u64,
}

impl LoadFacts {
    /// The part that is loaded, in percent; 0 if the total is unknown.
    pub fn percent(&self) -> f64 {
        if self.total == 0 { 0.0 } else { self.done as f64 * 100.0 / self.total as f64 }
    }

    /// Seconds that the load still needs at its pace so far; `None`: unknown.
    pub fn seconds_left(&self) -> Option<u64> {
        let rate = self.done / self.elapsed.max(1);
        self.total.checked_sub(self.done)?.checked_div(rate)
    }
}

/// The state of persistence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PersistenceFacts {
    /// Snapshots.
    pub saves: SaveFacts,
    /// The append-only file.
    pub aof: AofFacts,
    /// Loading.
    pub load: LoadFacts,
}

/// How SHUTDOWN was asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShutdownMode {
    /// SAVE or NOSAVE; `None`: as configured.
    pub save: Option<bool>,
    /// Do not wait for lagging replicas.
    pub now: bool,
    /// Go on even if saving fails.
    pub force: bool,
    /// Do not end a primary that serves slots.
    pub safe: bool,
    /// Hand this primary's role over to a replica first.
    pub failover: bool,
    /// Give up a shutdown that is under way.
    pub abort: bool,
}

/// The node's replication, as ROLE, INFO and metrics show it.
#[derive(Clone, Debug, Default)]
pub struct Replication {
    /// The primary that this node follows, from the moment in which somebody has ordered it.
    pub primary: Option<PrimaryFacts>,
    /// This node's replicas.
    pub replicas: Vec<ReplicaFacts>,
    /// How far a FAILOVER is.
    pub failover: FailoverPhase,
}

impl Replication {
    /// The number of replicas that are online.
    pub fn online(&self) -> usize {
        self.replicas.iter().filter(|replica| replica.is_online).count()
    }
}

/// A primary, and the link to it.
#[derive(Clone, Debug)]
pub struct PrimaryFacts {
    /// Its name or address.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The link; `None`: there was none yet.
    pub link: Option<LinkStatus>,
    /// The link is up, and the data complete.
    pub is_up: bool,
    /// Why this replica cannot apply the primary's commands or data.
    pub error: Option<String>,
}

impl PrimaryFacts {
    /// Whether a full synchronisation is under way.
    pub fn is_synchronising(&self) -> bool {
        self.link.is_some_and(|link| link.phase == LinkPhase::Sync)
    }
}

/// A replica of this node.
#[derive(Clone, Debug)]
pub struct ReplicaFacts {
    /// Its address, as it announces it.
    pub ip: String,
    /// The port of its clients.
    pub port: u16,
    /// `wait_bgsave`, `send_bulk` or `online`.
    pub state: &'static str,
    /// It has all data, and gets the stream.
    pub is_online: bool,
    /// The offset that it has acknowledged.
    pub offset: Offset,
    /// Seconds since it acknowledged.
    pub lag: u64,
}

/// How far a FAILOVER is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum FailoverPhase {
    /// There is none.
    #[default]
    None,
    /// A replica is to have everything first.
    WaitingForSync,
    /// The replica is asked to take over.
    InProgress,
}

impl FailoverPhase {
    /// All of them.
    pub const ALL: [FailoverPhase; 3] =
        [FailoverPhase::None, FailoverPhase::WaitingForSync, FailoverPhase::InProgress];

    /// The word of INFO.
    pub fn word(self) -> &'static str {
        match self {
            FailoverPhase::None => "no-failover",
            FailoverPhase::WaitingForSync => "waiting-for-sync",
            FailoverPhase::InProgress => "failover-in-progress",
        }
    }
}

/// The requests of DEBUG to the server crate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DebugRequest {
    /// LOG: writes a line to the log.
    Log(String),
    /// CHANGE-REPL-ID: goes on with the history under a new name, so that nobody can resynchronise
    /// partially.
    ChangeReplicationId,
    /// DROP-CLUSTER-PACKET-FILTER: packets of this type of the cluster bus are dropped when they
    /// come; -1: none, -2: all.
    DropPackets(i32),
    /// CLOSE-CLUSTER-LINK-ON-PACKET-DROP: whether a dropped packet ends its link.
    CloseOnDrop(bool),
    /// DISABLE-CLUSTER-RANDOM-PING: whether a random node is pinged each second.
    RandomPings(bool),
    /// LOADAOF: drops all data, and loads it from the append-only file.
    LoadAof,
    /// RELOAD, after the data in memory was replaced by itself: writes the snapshot's file.
    Save,
    /// RELOAD NOSAVE: loads the snapshot's file.
    Reload {
        /// All data is dropped before. Without that, a key that is there makes it fail.
        flush: bool,
        /// A key that is there is replaced.
        merge: bool,
    },
    /// PAUSE-CRON: whether a shutdown that was asked for waits.
    PauseCron(bool),
    /// CONFIG-REWRITE-FORCE-ALL: as CONFIG REWRITE, with all defaults.
    RewriteAll,
    /// SEGFAULT: the server gets the signal of a bad memory access.
    Segfault,
    /// PANIC: the server meets a mistake of its own.
    Panic,
    /// AOF-FLUSH-SLEEP: so many microseconds go by before each write to the append-only file.
    AofFlushSleep(u64),
}

/// The options of FAILOVER.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailoverRequest {
    /// Host and port of the replica that is to take over; `None`: any that has everything.
    pub to: Option<(String, u16)>,
    /// Go on with that replica after the timeout, though it lacks writes.
    pub force: bool,
    /// How long a replica may take to have everything, in milliseconds; 0: any time.
    pub timeout: u64,
    /// End the failover that is under way.
    pub abort: bool,
}

/// A change of the configuration that cannot fail any more. Dropping it undoes what was prepared.
pub trait ConfigChange {
    /// Carries it out. The new configuration is set already.
    fn commit(self: Box<Self>);
}

/// How much happens in a second, over the last moments.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Rates {
    /// Commands.
    pub commands: f64,
    /// Bytes received, those of replication included.
    pub bytes_in: f64,
    /// Bytes sent, those of replication included.
    pub bytes_out: f64,
    /// Bytes received from the primary.
    pub repl_in: f64,
    /// Bytes sent to replicas.
    pub repl_out: f64,
    /// Turns of the threads that serve clients.
    pub turns: f64,
    /// Their time in nanoseconds, without waiting.
    pub turn_nanos: f64,
}

/// Processor time of some threads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CpuTime {
    /// In the kernel.
    pub system: Duration,
    /// In the program.
    pub user: Duration,
}

/// Facts about the process and the machine that only the host knows.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Facts {
    /// The system's name, release and machine.
    pub os: String,
    /// The process id.
    pub process_id: u32,
    /// The program's path.
    pub executable: String,
    /// The configuration file's path; empty: none.
    pub config_file: String,
    /// Threads that serve clients; 0: the host does not report them.
    pub io_threads: usize,
    /// Clients that wait for something else than keys.
    pub waiting_clients: usize,
    /// Resident memory of the process, bytes; `None`: unknown.
    pub resident: Option<u64>,
    /// Memory of the machine, bytes.
    pub total_memory: u64,
    /// Processor time of the process.
    pub cpu: CpuTime,
    /// Processor time of its children.
    pub cpu_children: CpuTime,
    /// Processor time of the calling thread: there is no main thread.
    pub cpu_thread: CpuTime,
    /// How much is going on.
    pub rates: Rates,
    /// The state of persistence.
    pub persistence: PersistenceFacts,
    /// How long the shutdown under way still waits for replicas, in milliseconds.
    pub shutdown_in_ms: Option<u64>,
    /// How many links the cluster bus has, and the bytes of its buffers.
    pub cluster_links: (usize, usize),
    /// The certificate for clients, that for other servers, and the authorities' that ends first.
    pub certificates: [Option<CertificateFacts>; 3],
}

/// A certificate of TLS.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CertificateFacts {
    /// Its serial number, hexadecimal.
    pub serial: String,
    /// When it ends, in seconds since 1970.
    pub ends: u64,
}

/// The server crate, as commands see it. Nothing here blocks for long, unless it says that it is
/// called with nothing locked.
pub trait Host: Send + Sync {
    /// Runs a CLUSTER command of the cluster core. `args` begins with `CLUSTER`. A client that may
    /// not wait is answered at once, also while the node is still busy with what the answer tells.
    fn cluster(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
        may_wait: bool,
        reply: &mut Reply,
    ) -> Outcome;
    /// This thread's CLUSTER commands are one change until [`Host::end_slot_edits`]. Other threads
    /// that need the cluster core wait meanwhile. Called with the world alone and no slot locked.
    fn begin_slot_edits(&self) {}
    /// Lets the commands since [`Host::begin_slot_edits`] take effect.
    fn end_slot_edits(&self) {}
    /// At how many replicas CLUSTER SETSLOT must be known before it is carried out here, and how
    /// long they may take, in milliseconds (0: any time). `None`: no replica would understand it.
    ///
    /// # Errors
    /// The answer to the command, if it cannot be carried out.
    fn replicas_for_setslot(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
    ) -> Result<Option<(usize, u64)>, Fail> {
        let _ = (client, args);
        Ok(None)
    }
    /// The open slots of this node, for the data that a replica gets; empty: none.
    fn open_slots(&self) -> String {
        String::new()
    }
    /// The nodes that may still claim imported slots, for the same data; empty: none.
    fn slot_rivals(&self) -> String {
        String::new()
    }
    /// The spared slots whose import is closed, for the same data; `None` outside of a cluster.
    fn spared_field(&self) -> Option<String> {
        None
    }
    /// Other shards' slots in which this node may have the only copy of keys that came by MIGRATE.
    fn spared_slots(&self) -> SlotSet {
        SlotSet::EMPTY
    }
    /// The answer of a transaction with CLUSTER commands: given back if the node has done already
    /// what these want; else the client gets it as from [`Host::answer`] when that is so. Called
    /// without any lock.
    fn after_cluster(
        &self,
        client: &Arc<ClientInfo>,
        answer: crate::Answer,
    ) -> Option<crate::Answer>;
    /// CONFIG RESETSTAT, for the counters that the engine does not keep. Slots may be locked.
    fn reset_stats(&self) {}
    /// The view by which commands are routed; `None` outside cluster mode.
    fn routing(&self) -> Option<Arc<RoutingView>>;
    /// The cluster in numbers; `None` outside cluster mode. Called with no slot locked.
    fn cluster_figures(&self) -> Option<ClusterFigures> {
        None
    }
    /// Starts to shut the server down. The client waits: its answer is that the connection closes,
    /// or an error as from [`Host::answer`] if the server goes on.
    ///
    /// # Errors
    /// Why it cannot be shut down.
    fn shutdown(&self, client: &Arc<ClientInfo>, mode: ShutdownMode) -> Result<(), Fail>;
    /// Ends the shutdown that is under way; false if there is none.
    fn abort_shutdown(&self) -> bool {
        false
    }
    /// Writes a warning into the log at once. Nothing is locked.
    fn warn(&self, _line: &str) {}
    /// SAVE: the client waits, and gets `OK` or an error as from [`Host::answer`].
    ///
    /// # Errors
    /// Why it cannot begin.
    fn save(&self, client: &Arc<ClientInfo>) -> Result<(), Fail> {
        let _ = client;
        Err(Fail::text("ERR there is no disk here"))
    }
    /// BGSAVE; gives the status that is the answer.
    ///
    /// # Errors
    /// Why not.
    fn background_save(&self, how: BackgroundSave) -> Result<&'static str, Fail> {
        let _ = how;
        Err(Fail::text("ERR there is no disk here"))
    }
    /// BGREWRITEAOF; gives the status that is the answer. In a transaction the rewrite begins only
    /// after EXEC.
    ///
    /// # Errors
    /// Why not.
    fn rewrite_aof(&self, in_transaction: bool) -> Result<&'static str, Fail> {
        let _ = in_transaction;
        Err(Fail::text("ERR there is no disk here"))
    }
    /// All data was deleted by a client, which is to show on disk soon where snapshots are written.
    /// `waiting` is that client, if it may wait for this. True: it waits, and gets `OK` as from
    /// [`Host::answer`].
    fn flushed(&self, waiting: Option<&Arc<ClientInfo>>) -> bool {
        let _ = waiting;
        false
    }
    /// When the data was saved last, Unix seconds.
    fn last_save(&self) -> u64 {
        0
    }
    /// The error that writes get after a disk failure ([`Mode::DISK_ERROR`]).
    ///
    /// [`Mode::DISK_ERROR`]: crate::Mode::DISK_ERROR
    fn disk_error(&self) -> String {
        "MISCONF the data cannot be written to disk".to_owned()
    }
    /// Whether the load under way has only just begun. Commands then wait for its end, and are not
    /// refused.
    fn is_load_brief(&self) -> bool {
        false
    }
    /// Has the thread of this client, whose `killed` flag is set, disconnect it.
    fn disconnect(&self, client: &ClientInfo);

    /// Something was left to do: an I/O thread is to call [`crate::Engine::do_chores`] soon.
    fn wake_for_chores(&self) {}
    /// There are messages for clients of this thread ([`Engine::pubsub`](crate::Engine::pubsub)).
    /// Called with slots locked.
    fn wake(&self, thread: usize) {
        let _ = thread;
    }
    /// Passes a message on to the subscribers of the other nodes of the cluster, or with `sharded`
    /// of this shard. Called with slots locked: it only leaves it for another thread.
    fn broadcast(&self, channel: &[u8], message: &[u8], sharded: bool) {
        let _ = (channel, message, sharded);
    }
    /// This thread's calls of [`Host::broadcast`] may wait from here on. Their order stays.
    fn hold_broadcasts(&self) {}
    /// Passes on the messages that wait since [`Host::hold_broadcasts`], if there are any.
    fn release_broadcasts(&self) {}
    /// Passes the answer on to a client that waits in a blocking command. Called with slots locked:
    /// it only leaves a message for the client's thread.
    fn answer(&self, client: &ClientInfo, answer: crate::Answer);
    /// REPLICAOF host port, or (`None`) NO ONE. With [`Outcome::Next`] the role has changed, and
    /// the caller answers; with [`Outcome::Wait`] the client is answered with `OK` when it has:
    /// that may be only after this command. A client that may not wait, as in a transaction, is
    /// answered by the caller in any case, and the role follows at once.
    ///
    /// # Errors
    /// Why nothing can be done about it.
    fn replicate(
        &self,
        client: &Arc<ClientInfo>,
        primary: Option<(&str, u16)>,
        may_wait: bool,
    ) -> Result<Outcome, Fail>;
    /// FAILOVER. It goes on when this returns; INFO `master_failover_state` says how far it is.
    /// Called with nothing locked.
    ///
    /// # Errors
    /// Why nothing is done.
    fn fail_over(&self, request: FailoverRequest) -> Result<(), Fail> {
        let _ = request;
        Err(Fail::text("ERR FAILOVER requires connected replicas."))
    }
    /// MIGRATE: sends keys to another server, and has the engine delete those that it has taken
    /// ([`Engine::pack`](crate::Engine::pack)). False: there were none. Called with nothing locked,
    /// by the thread with this number.
    ///
    /// # Errors
    /// Why some, or all, have stayed.
    fn migrate(&self, thread: usize, migration: &Migration) -> Result<bool, Fail> {
        let _ = (thread, migration);
        Err(Fail::text("IOERR error or timeout writing to target instance"))
    }
    /// How many connections are kept for the next MIGRATE.
    fn migrate_connections(&self) -> usize {
        0
    }
    /// Sends the slots of a migration to its target. It goes on when this returns.
    ///
    /// # Errors
    /// Why it cannot begin.
    fn export_slots(&self, job: &Arc<SlotMigration>) -> Result<(), Fail> {
        let _ = job;
        Err(Fail::text("ERR This instance has cluster support disabled"))
    }
    /// Asks the owner of a task's slots for them, again and again until it is over. It goes on when
    /// this returns.
    ///
    /// # Errors
    /// Why it cannot begin.
    fn import_slots(&self, task: &Arc<ImportTask>) -> Result<(), Fail> {
        let _ = task;
        Err(Fail::text("ERR This instance has cluster support disabled"))
    }
    /// Prepares the claim to the slots of a migration. A later call renews that if need be.
    fn expect_slots(&self, job: &SlotMigration) {
        let _ = job;
    }
    /// Claims the slots of a migration, whose data this node has.
    ///
    /// # Errors
    /// Why it cannot.
    fn take_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        let _ = job;
        Err(CannotTake::Replica)
    }
    /// Has the keys of a failed import deleted, and then calls
    /// [`Engine::end_import`](crate::Engine::end_import). Called with slots locked, so it only
    /// leaves it for another thread.
    fn clean_up(&self, job: &Arc<SlotMigration>) {
        let _ = job;
    }
    /// Ends the links of the cluster bus with a node: the one `to` it, the one `from` it.
    fn close_links(&self, node: NodeId, to: bool, from: bool) {
        let _ = (node, to, from);
    }
    /// Whether keys of slots that this node has lost are still being deleted.
    fn is_dropping_keys(&self) -> bool {
        false
    }
    /// The time, Unix ms, where no command gives it.
    fn now(&self) -> Millis {
        Millis(0)
    }
    /// The state of replication.
    fn replication(&self) -> Replication;
    /// How many replicas there are.
    fn replica_count(&self) -> usize {
        self.replication().replicas.len()
    }
    /// Has the thread of a client that waits for replicas answer it: its wait was cut
    /// ([`ClientInfo::cut_ack_wait`]).
    fn end_wait(&self, client: &ClientInfo);

    /// How many replicas have what a client waits for. Asks them for it if there are too few.
    fn acknowledged(&self, promise: Promise) -> usize;
    /// Whether the history up to here is on this node's disk; `None`: it keeps no append-only file.
    fn is_on_disk(&self, offset: Offset) -> Option<bool> {
        let _ = offset;
        None
    }
    /// Whom this node follows, from the moment in which a client has ordered it.
    fn followed(&self) -> ReplicaOf {
        ReplicaOf::default()
    }
    /// Takes away what is to be carried out when nothing is locked. The client gets the answer of
    /// [`Engine::carry_out`](crate::Engine::carry_out) as from [`Host::answer`]. Called with locks
    /// held, so it only leaves a message for another thread. A host without such a thread gives it
    /// back, and the caller carries it out itself.
    fn defer(&self, client: &Arc<ClientInfo>, deferred: Deferred) -> Option<Deferred> {
        let _ = client;
        Some(deferred)
    }
    /// CONFIG REWRITE. Called with nothing locked.
    ///
    /// # Errors
    /// Why the file could not be written, as the text behind `ERR `: `The server is running without
    /// a config file`, or `Rewriting config file: ` and the reason.
    fn rewrite_config(&self) -> Result<(), String>;
    /// ACL LOAD: the users of the ACL file. Called with nothing locked.
    ///
    /// # Errors
    /// A message for the user that says what is wrong with the file.
    fn load_users(&self) -> Result<crate::Users, String> {
        Err("there is no disk here".to_owned())
    }
    /// ACL SAVE: writes the users' lines to the ACL file. Called with nothing locked.
    ///
    /// # Errors
    /// Why they could not be written, for people. The old file is still whole.
    fn save_users(&self, lines: &[Vec<u8>]) -> Result<(), String> {
        let _ = lines;
        Err("there is no disk here".to_owned())
    }
    /// Fills these bytes with random ones that nobody can guess.
    ///
    /// # Errors
    /// If this host has none.
    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), Fail> {
        let _ = bytes;
        Err(Fail::text("ERR there are no random bytes here"))
    }
    /// Prepares for the configuration that is about to be set; `changed` are the directives whose
    /// values it changes. May complete values, such as a relative path. Called with nothing locked.
    ///
    /// # Errors
    /// The directive that cannot take effect, and why; nothing has changed then.
    fn prepare_config(
        &self,
        changed: &[&'static Directive],
        config: &mut Config,
    ) -> Result<Box<dyn ConfigChange + '_>, (&'static str, String)>;
    /// Facts about the process and the machine that only the host knows.
    fn facts(&self) -> Facts;
    /// A monotonic clock, microseconds, for work that may take only so long. A host without one has
    /// no such limits.
    fn clock_us(&self) -> u64 {
        0
    }
    /// The time, Unix microseconds. If the host does not provide it, MONITOR shows milliseconds.
    fn unix_us(&self) -> u64 {
        0
    }
    /// DEBUG SLEEP: stops the server for a while.
    ///
    /// # Errors
    /// If this host does not do such things.
    fn stall(&self, time: Duration) -> Result<(), Fail> {
        let _ = time;
        Err(Fail::text("ERR DEBUG SLEEP is not supported here"))
    }
    /// Other subcommands of DEBUG that only the host can carry out. Called with nothing locked.
    ///
    /// # Errors
    /// If this host does not do such things.
    fn debug(&self, request: DebugRequest) -> Result<(), Fail> {
        let _ = request;
        Err(Fail::text("ERR this DEBUG subcommand is not supported here"))
    }
    /// A script logs a line, at a level from 0 (debug) to 3 (warning). Called with slots locked, so
    /// it only leaves it for another thread.
    fn log(&self, level: u8, line: &str) {
        let _ = (level, line);
    }
    /// Has all other threads give memory back to the system that they have freed.
    fn purge_memory(&self) {}
    /// Frees flushed tables in the background.
    fn free_later(&self, flushed: Flushed);
}
