//! The process: its end, its clocks, its log, and chance.

use super::PersistenceStatus;
use crate::ClientInfo;
use std::sync::Arc;
use std::time::Duration;
use tessera_slot::Millis;
use tessera_table::Fail;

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

/// The requests of DEBUG to the server crate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DebugRequest {
    /// LOG: writes a line to the log.
    Log(String),
    /// CHANGE-REPL-ID: goes on with the replication log under a new name, so that nobody can
    /// resynchronize partially.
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
    /// Loop iterations of the threads that serve clients.
    pub iterations: f64,
    /// Their time in nanoseconds, without waiting.
    pub iteration_nanos: f64,
}

/// Processor time of some threads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CpuTime {
    /// In the kernel.
    pub system: Duration,
    /// In the program.
    pub user: Duration,
}

/// The status of the process and the machine, which only the host knows.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct HostStatus {
    /// The system's name, release and machine.
    pub os: String,
    /// The mechanism with which it waits for sockets.
    pub multiplexing_api: &'static str,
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
    /// Search commands that run on this node, or wait for a thread.
    pub searches: usize,
    /// Resident memory of the process, bytes; `None`: unknown.
    pub resident: Option<u64>,
    /// Memory of the machine, bytes.
    pub total_memory: u64,
    /// Memory limit of the process's cgroup, bytes; 0: none.
    pub cgroup_memory_limit: u64,
    /// Size of the file system with the data directory, bytes; 0: unknown.
    pub data_disk_bytes: u64,
    /// The device number of that file system, by which nodes that share it are recognized.
    pub data_disk_device: u64,
    /// Processor time of the process.
    pub cpu: CpuTime,
    /// Processor time of its children.
    pub cpu_children: CpuTime,
    /// Processor time of the calling thread: there is no main thread.
    pub cpu_thread: CpuTime,
    /// How much is going on.
    pub rates: Rates,
    /// The state of persistence.
    pub persistence: PersistenceStatus,
    /// How long the shutdown under way still waits for replicas, in milliseconds.
    pub shutdown_in_ms: Option<u64>,
    /// How many links the cluster bus has, and the bytes of its buffers.
    pub cluster_links: (usize, usize),
    /// The state of durable writes; `None` outside cluster mode.
    pub durable: Option<DurableStatus>,
    /// The state of the Sentinel role; `None` for a server.
    pub sentinel: Option<tessera_sentinel::Status>,
    /// The certificate for clients, that for other servers, and the authorities' that ends first.
    pub certificates: [Option<CertificateStatus>; 3],
}

/// The state of durable writes on this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DurableStatus {
    /// The in-sync set, and this node's part in it.
    pub sync: tessera_cluster::SyncStatus,
    /// The commit offset.
    pub commit_offset: u64,
    /// Replies and messages that wait for a commit.
    pub held: u64,
    /// Replies that have become the error UNCOMMITTED.
    pub uncommitted: u64,
    /// The recent mean wait of a held reply, in microseconds.
    pub latency: u64,
}

/// A certificate of TLS.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CertificateStatus {
    /// Its serial number, hexadecimal.
    pub serial: String,
    /// When it ends, in seconds since 1970.
    pub ends: u64,
}

/// The process: its end, its clocks, its log, and chance.
pub trait ProcessHost {
    /// Starts to shut the server down. The client waits: its reply is that the connection closes,
    /// or an error as from [`Host::send_reply`] if the server goes on.
    ///
    /// # Errors
    /// Why it cannot be shut down.
    fn shutdown(&self, client: &Arc<ClientInfo>, mode: ShutdownMode) -> Result<(), Fail>;
    /// Ends the shutdown that is under way; false if there is none.
    fn abort_shutdown(&self) -> bool;
    /// Writes a warning into the log at once. Nothing is locked.
    fn warn(&self, _line: &str);
    /// A script logs a line, at a level from 0 (debug) to 3 (warning). Called with slots locked, so
    /// it only leaves it for another thread.
    fn log(&self, level: u8, line: &str);
    /// The time, Unix ms, where no command gives it.
    fn now(&self) -> Millis;
    /// A monotonic clock, microseconds, for work that may take only so long. A host without one has
    /// no such limits.
    fn clock_us(&self) -> u64;
    /// The time, Unix microseconds. If the host does not provide it, MONITOR shows milliseconds.
    fn unix_us(&self) -> u64;
    /// Fills these bytes with random ones that nobody can guess.
    ///
    /// # Errors
    /// If this host has none.
    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), Fail>;
    /// The status of the process and the machine, which only the host knows.
    fn status(&self) -> HostStatus;
    /// DEBUG SLEEP: stops the server for a while.
    ///
    /// # Errors
    /// If this host does not do such things.
    fn stall(&self, time: Duration) -> Result<(), Fail>;
    /// Other subcommands of DEBUG that only the host can carry out. Called with nothing locked.
    ///
    /// # Errors
    /// If this host does not do such things.
    fn debug(&self, request: DebugRequest) -> Result<(), Fail>;
}
