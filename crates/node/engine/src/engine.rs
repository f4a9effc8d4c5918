//! The engine: everything that commands share.

use crate::client::peak::MemoryMarks;
use crate::handlers::Handlers;
use crate::handlers::renamed::Renamed;
use crate::keys::KeyRemoval;
use crate::keys::undo::Undo;
use crate::migration::Migrations;
use crate::push::Push;
use crate::script::Scripting;
use crate::wait::Waits;
use crate::{Clients, Host, Mode, Stats};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use tessera_config::Config;
use tessera_dataset::{ModuleDialect, Versions};
use tessera_log::{Log, ReplId, Spill};
use tessera_memory::Budget;
use tessera_peer::transactions::Transactions;
use tessera_peer::wire::TransactionId;
use tessera_slot::Millis;
use tessera_store::{Keyspace, KeyspaceOptions, Placement};

/// How an engine is made.
pub struct EngineOptions {
    /// The configuration.
    pub config: Config,
    /// The commands, from `tessera_commands::install`.
    pub handlers: &'static Handlers,
    /// Threads that run commands: I/O threads, then others.
    pub threads: usize,
    /// A random secret.
    pub seed: u64,
    /// The first replication id.
    pub replication_id: ReplId,
    /// The time, Unix ms.
    pub now: Millis,
}

/// Everything that commands share.
pub struct Engine {
    /// All keys.
    pub keyspace: Arc<Keyspace>,
    /// The ordered log of writes.
    pub log: Arc<Log>,
    /// The part of the log and of snapshots that waits for slow receivers.
    pub spill: Arc<Spill>,
    /// The progress of resyncs, backups and slot moves.
    pub transfers: crate::migration::transfers::Transfers,
    /// Counters.
    pub stats: Stats,
    /// The connected clients.
    pub clients: Clients,
    /// The memory of what the proxy port and its links forward.
    pub forwarding: tessera_peer::Forwarding,
    /// A link of the proxy port has failed or stalled, and the control thread has yet to see that.
    pub has_bad_link: AtomicBool,
    /// When the server started, Unix ms.
    pub started: Millis,
    /// The name of this run of the server, as INFO shows it.
    pub run_id: ReplId,
    /// The switches of DEBUG.
    pub debug: DebugSwitches,
    /// The last snapshot that was loaded has come from Redis. So the data may go back there.
    pub is_of_redis: AtomicBool,
    /// How the commands of the primary, or of the append-only file, are meant. A leaf.
    pub module_dialect: Mutex<ModuleDialect>,
    /// The accounts of memory, and the budget of working memory.
    pub budget: Arc<Budget>,
    /// The bytes of the old values that writers have copied for the snapshot, until it writes them.
    pub old_values: Arc<AtomicU64>,
    /// The connected replicas that may lack a module type, by the index of that type.
    pub replicas_lacking: Box<[AtomicUsize]>,
    /// The clients that wait, and the work that is deferred.
    pub waits: Waits,
    /// The sources of messages that clients get unasked.
    pub push: Push,
    /// Stands in where no client is.
    pub nobody: Arc<crate::ClientInfo>,
    /// The state of eviction, and of expiry on a writable replica.
    pub keys: KeyRemoval,
    /// The keys and slots that move between nodes.
    pub migration: Migrations,
    /// The transactions that span shards.
    pub transactions: Transactions,
    /// Empty keyspaces for runs on copies of keys. A leaf.
    pub(crate) workspaces: parking_lot::Mutex<Vec<Keyspace>>,
    /// The undo logs of the transactions that have tentative writes here. The mutex is a leaf.
    pub(crate) tentative: Mutex<BTreeMap<TransactionId, Box<Undo>>>,
    /// The scripts and the function libraries.
    pub scripting: Scripting,
    /// The search indexes.
    pub search: crate::indexes::Indexes,
    /// The users and their rights.
    pub acl: crate::client::acl::Acl,
    /// The users and directives that the cluster shares.
    pub shared: crate::client::shared::SharedSettings,
    /// Slow calls, delays, hot keys and the clients in MONITOR.
    pub observed: crate::observe::Observed,
    pub(crate) handlers: &'static Handlers,
    /// The names of commands here; `None`: as in the table.
    pub(crate) renamed: Option<Renamed>,
    config: ArcSwap<Config>,
    /// Counts changes of the configuration, so that threads see when to load it again.
    config_version: AtomicU64,
    /// The bytes of `maxmemory auto`. It is held while the configuration is replaced.
    automatic_limit: parking_lot::Mutex<u64>,
    mode: AtomicU32,
    host: OnceLock<Arc<dyn Host>>,
    random: AtomicU64,
    /// The memory in use at startup, and at its peak.
    pub memory: MemoryMarks,
}

/// The switches of DEBUG.
pub struct DebugSwitches {
    /// Whether expired keys are looked for (DEBUG SET-ACTIVE-EXPIRE).
    pub active_expiry: AtomicBool,
    /// Bytes from which a list's element has a node for itself (DEBUG QUICKLIST-PACKED-THRESHOLD);
    /// 0: as configured.
    pub list_packed_threshold: AtomicUsize,
    /// DEBUG SET-SKIP-CHECKSUM-VALIDATION: RESTORE takes payloads with wrong checksums.
    pub skip_checksums: AtomicBool,
}

/// The seed of the hash tables: `hash-seed`, or else the random one.
fn hash_seed(options: &EngineOptions) -> u64 {
    match options.config.data.hash_seed.as_bytes() {
        b"" => options.seed,
        chosen => {
            let digest = Sha256::digest(chosen);
            u64::from_le_bytes(digest[..8].try_into().expect("it has 32 bytes"))
        }
    }
}

/// An empty keyspace, as the options describe it.
fn new_keyspace(options: &EngineOptions) -> Keyspace {
    let cluster = options.config.cluster.enabled;
    let seed = hash_seed(options);
    tessera_collections::seed(seed);
    let databases = match cluster {
        true => options.config.cluster.databases,
        false => options.config.general.databases,
    };
    let keyspace = Keyspace::new(KeyspaceOptions {
        databases: databases as usize,
        placement: if cluster { Placement::Cluster } else { Placement::Local },
        seed,
        threads: options.threads,
    });
    keyspace.set_lfu(crate::keys::evict::lfu(&options.config));
    keyspace
}

impl Engine {
    /// A new engine with an empty keyspace.
    ///
    /// # Panics
    /// If [`check_renamed`](crate::check_renamed) refuses the configuration's renamed
    /// commands.
    pub fn new(options: EngineOptions) -> Engine {
        let renamed = Renamed::new(&options.config);
        let renamed = renamed.expect("they were checked before");
        let keyspace = new_keyspace(&options);
        let backlog = options.config.replication.repl_backlog_size.0;
        let log = Log::new(options.replication_id, backlog);
        let mode = mode_of(&options.config);
        let budget = Arc::<Budget>::default();
        budget.set_maxmemory(options.config.memory.maxmemory.bytes);
        let forwarding = tessera_peer::Forwarding::new(&budget);
        let transactions = Transactions::new(Some(forwarding.claim()));
        Engine {
            keyspace: Arc::new(keyspace),
            spill: Arc::new(Spill::new(log.clone())),
            transfers: Default::default(),
            log: Arc::new(log),
            stats: Stats::new(options.threads),
            clients: Clients::default(),
            forwarding,
            started: options.now,
            run_id: options.replication_id,
            debug: DebugSwitches {
                active_expiry: AtomicBool::new(true),
                list_packed_threshold: AtomicUsize::new(0),
                skip_checksums: AtomicBool::new(false),
            },
            has_bad_link: AtomicBool::new(false),
            is_of_redis: AtomicBool::new(false),
            module_dialect: Mutex::default(),
            old_values: Arc::default(),
            replicas_lacking: options
                .handlers
                .loaders
                .iter()
                .map(|_| AtomicUsize::new(0))
                .collect(),
            waits: Waits::new(),
            push: Push::new(options.threads, options.replication_id),
            nobody: Arc::new(crate::ClientInfo::new(0, String::new(), String::new(), -1, 0, 0)),
            migration: Migrations::default(),
            transactions,
            workspaces: Default::default(),
            tentative: Mutex::default(),
            keys: KeyRemoval::new(options.threads),
            scripting: Scripting::default(),
            search: Default::default(),
            acl: crate::client::acl::Acl::new(&options.config),
            shared: Default::default(),
            observed: Default::default(),
            handlers: options.handlers,
            renamed,
            config: ArcSwap::from_pointee(options.config),
            config_version: AtomicU64::new(0),
            automatic_limit: parking_lot::Mutex::new(0),
            mode: AtomicU32::new(mode.bits()),
            host: OnceLock::new(),
            random: AtomicU64::new(options.seed | 1),
            memory: MemoryMarks::of_startup(&budget),
            budget,
        }
    }

    /// Connects the engine to its host. Called once, before the first command.
    pub fn set_host(&self, host: Arc<dyn Host>) {
        assert!(self.host.set(host).is_ok(), "the host is set once");
    }

    /// The host that runs this engine.
    pub fn host(&self) -> &dyn Host {
        &**self.host.get().expect("the host is set before the first command")
    }

    /// Chooses who is notified of keyspace notifications; once, before the first command. Without
    /// it nobody is.
    pub fn set_event_sink(&self, sink: Arc<dyn crate::EventSink>) {
        assert!(self.push.events.set(sink).is_ok(), "the sink is set once");
    }

    /// The configuration.
    pub fn config(&self) -> Arc<Config> {
        self.config.load_full()
    }

    /// The versions of RDB for a single value, which do not depend on the types of other keys.
    pub fn dump_versions(&self, config: &Config) -> Versions {
        Versions::of(config.persistence.rdb_save_version, self.is_of_redis.load(Relaxed))
    }

    /// Changes whenever the configuration does.
    #[inline]
    pub fn config_version(&self) -> u64 {
        self.config_version.load(Relaxed)
    }

    /// Has threads look again at which calls stand out ([`crate::Observed::limits`]).
    pub fn renew_limits(&self) {
        self.config_version.fetch_add(1, Relaxed);
    }

    /// Replaces the configuration. One thread does so ([`crate::carry_out`]), or whoever is alone:
    /// a change that another one made meanwhile would be lost.
    pub fn set_config(&self, config: Config) {
        let password = &config.general.requirepass;
        if *password != self.config().general.requirepass {
            self.acl.set_default_password(password);
        }
        self.set_directives(config);
    }

    /// As [`Engine::set_config`], but the default user stays as it is.
    pub(crate) fn set_directives(&self, config: Config) {
        self.store_config(config, *self.automatic_limit.lock());
    }

    /// Sets the bytes that `maxmemory auto` stands for. Any thread may do so.
    pub fn set_automatic_limit(&self, bytes: u64) {
        // Held until the configuration is stored, so that no other change is lost.
        let mut limit = self.automatic_limit.lock();
        *limit = bytes;
        self.store_config((*self.config()).clone(), *limit);
    }

    fn store_config(&self, mut config: Config, automatic_limit: u64) {
        if config.memory.maxmemory.is_automatic {
            config.memory.maxmemory.bytes = automatic_limit;
        }
        self.keyspace.set_lfu(crate::keys::evict::lfu(&config));
        self.set_mode(Mode::IMPORTS, config.general.import_mode);
        self.budget.set_maxmemory(config.memory.maxmemory.bytes);
        self.config.store(Arc::new(config));
        self.spill.wake();
        self.config_version.fetch_add(1, Relaxed);
    }

    /// The obstacles to some commands.
    #[inline]
    pub fn mode(&self) -> Mode {
        Mode::from_bits_retain(self.mode.load(Relaxed))
    }

    /// Sets or clears what stands in the way of some commands.
    pub fn set_mode(&self, mode: Mode, on: bool) {
        if on {
            self.mode.fetch_or(mode.bits(), Relaxed);
        } else {
            self.mode.fetch_and(!mode.bits(), Relaxed);
        }
    }

    /// A random number, for picking keys: xorshift64*, fair enough for that, and no secret.
    pub fn random(&self) -> u64 {
        let mut x = self.random.load(Relaxed);
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.random.store(x, Relaxed);
        x.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }

    /// Bytes in use, and the most there have been.
    pub fn memory(&self) -> (u64, u64) {
        let (usage, peak) = self.accounts();
        (usage.total(), peak)
    }

    /// The same, with the bytes in use by account.
    pub fn accounts(&self) -> (tessera_memory::Usage, u64) {
        let usage = self.budget.usage();
        (usage, self.memory.peak.fetch_max(usage.total(), Relaxed).max(usage.total()))
    }
}

/// The state that a configuration asks for.
fn mode_of(config: &Config) -> Mode {
    let wanted =
        [(Mode::CLUSTER, config.cluster.enabled), (Mode::IMPORTS, config.general.import_mode)];
    wanted.into_iter().filter(|(_, on)| *on).map(|(mode, _)| mode).collect()
}
