//! Primary and replica.

use super::{COUNT, Effect, FLAG, INT_MAX, LIST, LONG_COUNT, PORT, SECRET, SIZE_MAX, TEXT};
use super::{bytes, choice, family, integer};
use crate::special::ReplicaOf;
use crate::value::{Bytes, Kind, Refused, Secret, Setting, choices, single};

choices! {
    /// How a replica that has data takes that of a full sync. Without data it always loads it as it
    /// comes.
    ReplDisklessLoad {
        /// It keeps its data, and serves it, until the new is complete into a file.
        Disabled = "disabled",
        /// Treated like `disabled`.
        OnEmptyDb = "on-empty-db",
        /// It keeps its data until the new is loaded beside it, which takes the memory of both.
        Swapdb = "swapdb",
        /// The old data is dropped first, and no file is needed.
        FlushBeforeLoad = "flush-before-load",
        /// The same, by its name in Redis 8.
        Flushdb = "flushdb",
    }
}

choices! {
    /// Whether data that waits for a slow or absent receiver is kept on disk.
    ReplSpill {
        /// Only on a node that has data files, and uses durable writes or autopilot.
        Auto = "auto",
        /// Always.
        Yes = "yes",
        /// Never: `client-output-buffer-limit` and `repl-backlog-size` limit it.
        No = "no",
    }
}

/// The replicas that have a write before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncTarget {
    /// The cluster decides for each shard. It has no effect outside cluster mode.
    Auto,
    /// At most so many; -1: all eligible ones; 0: replication is asynchronous.
    Count(i64),
}

impl SyncTarget {
    /// Asynchronous replication.
    pub const OFF: SyncTarget = SyncTarget::Count(0);

    /// Whether the operator has asked for durable writes with a number.
    pub fn is_explicit(self) -> bool {
        self != SyncTarget::Auto && self != SyncTarget::OFF
    }

    /// The most replicas in an in-sync set. A primary that turns durable writes off keeps its
    /// replicas until that is stored.
    pub fn most_replicas(self) -> usize {
        match self {
            SyncTarget::Count(count @ 1..) => count as usize,
            SyncTarget::Count(_) | SyncTarget::Auto => usize::MAX,
        }
    }
}

impl Setting for SyncTarget {
    fn parse(_: &Self, args: &[Vec<u8>], kind: &Kind) -> Result<Self, Refused> {
        match single(args)?.eq_ignore_ascii_case(b"auto") {
            true => Ok(SyncTarget::Auto),
            false => i64::parse(&0, args, kind).map(SyncTarget::Count),
        }
    }

    fn show(&self) -> Vec<u8> {
        match self {
            SyncTarget::Auto => b"auto".to_vec(),
            SyncTarget::Count(count) => count.show(),
        }
    }
}

impl Replication {
    /// Why a number other than 0 for `target-sync-replicas` is refused outside cluster mode.
    pub const NEEDS_CLUSTER: &str = "durable writes need cluster mode: the cluster's primaries \
                                     store which replicas are in sync";
}

family! {
    /// Primary and replica.
    Replication in replication {
        /// The primary to follow; "no one": none.
        replicaof: ReplicaOf = ReplicaOf::default(),
            "replicaof", LIST.immutable().also(&["slaveof"]).effective();
        /// Password to give to the primary; empty: none.
        masterauth: Secret = Secret::default(),
            "masterauth", SECRET.also(&["primaryauth"]).effective();
        /// User to log in as at the primary; empty: the default user.
        masteruser: String = String::new(),
            "masteruser", TEXT.sensitive().also(&["primaryuser"]).effective();
        /// A replica refuses writes of clients.
        replica_read_only: bool = true,
            "replica-read-only", FLAG.also(&["slave-read-only"]).takes(Effect::ReadOnly);
        /// A replica keeps serving while disconnected from its primary.
        replica_serve_stale_data: bool = true,
            "replica-serve-stale-data", FLAG.also(&["slave-serve-stale-data"]).effective();
        /// Rank for a promotion, the lowest first; 0: never.
        replica_priority: u32 = 100,
            "replica-priority", COUNT.also(&["slave-priority"]).effective();
        /// A replica leaves evictions to its primary.
        replica_ignore_maxmemory: bool = true,
            "replica-ignore-maxmemory", FLAG.also(&["slave-ignore-maxmemory"]).effective();
        /// A replica frees its old data in the background before a full sync.
        replica_lazy_flush: bool = true,
            "replica-lazy-flush", FLAG.also(&["slave-lazy-flush"])
                .ignored("old data is always freed in the background");
        /// Address that a replica gives as its own; empty: the socket's.
        replica_announce_ip: String = String::new(),
            "replica-announce-ip", TEXT.also(&["slave-announce-ip"]).effective();
        /// Port that a replica gives as its own; 0: the one it listens on.
        replica_announce_port: u16 = 0,
            "replica-announce-port", PORT.also(&["slave-announce-port"]).effective();
        /// Announce this replica to Sentinel.
        replica_announced: bool = true, "replica-announced", FLAG.effective();
        /// A replica goes on when it cannot write to its disk.
        replica_ignore_disk_write_errors: bool = false,
            "replica-ignore-disk-write-errors", FLAG
                .ignored("a replica never ends for an error of its disk");
        /// Bytes of backlog kept for partial resyncs.
        repl_backlog_size: Bytes = Bytes::mib(10),
            "repl-backlog-size", bytes(1, SIZE_MAX).takes(Effect::Backlog);
        /// Seconds after which a backlog without replicas is dropped; 0: never.
        repl_backlog_ttl: u64 = 3600, "repl-backlog-ttl", LONG_COUNT.effective();
        /// Keep the data for slow or absent replicas, backups and slot moves on disk. With auto,
        /// nodes do so if they have data files and use durable writes or autopilot.
        repl_spill: ReplSpill = ReplSpill::Auto, "repl-spill", choice(ReplSpill::WORDS).effective();
        /// Bytes of disk space for that data; 0: half of the free space.
        repl_spill_limit: Bytes = Bytes(0), "repl-spill-limit", bytes(0, SIZE_MAX).effective();
        /// Seconds of silence after which the other side is considered lost.
        repl_timeout: u32 = 60, "repl-timeout", integer(1, INT_MAX).effective();
        /// Seconds between pings to replicas.
        repl_ping_replica_period: u32 = 10, "repl-ping-replica-period",
            integer(1, INT_MAX).also(&["repl-ping-slave-period"]).takes(Effect::Cluster);
        /// Let TCP collect small packets to replicas.
        repl_disable_tcp_nodelay: bool = false,
            "repl-disable-tcp-nodelay", FLAG.ignored("replicas are always fed without delay");
        /// Connect to the primary over several paths at a time (MPTCP).
        repl_mptcp: bool = false,
            "repl-mptcp", FLAG.recently_immutable().ignored("connections use plain TCP");
        /// Send a full sync without writing a file.
        repl_diskless_sync: bool = true, "repl-diskless-sync", FLAG.effective();
        /// Seconds to wait for more replicas before a full sync without a file, so that they share
        /// one.
        repl_diskless_sync_delay: u32 = 0, "repl-diskless-sync-delay", COUNT.effective();
        /// Replicas for which that wait ends early; 0: none.
        repl_diskless_sync_max_replicas: u32 = 0,
            "repl-diskless-sync-max-replicas", COUNT.effective();
        /// Assume that replicas running Redis or Valkey have the modules for the types in use.
        /// With `no`, a replica that does not announce a type prevents its use.
        replicas_have_modules: bool = false, "replicas-have-modules", FLAG.effective();
        /// Whether a replica keeps its data until a full sync is complete.
        repl_diskless_load: ReplDisklessLoad = ReplDisklessLoad::Disabled,
            "repl-diskless-load", choice(ReplDisklessLoad::WORDS).deny_loading().effective();
        /// Send snapshot and stream of a full sync side by side.
        dual_channel_replication_enabled: bool = false,
            "dual-channel-replication-enabled", FLAG
                .ignored("a full synchronization takes one connection");
        /// Send snapshot and stream of a full sync side by side, as Redis 8 does.
        repl_rdb_channel: bool = true,
            "repl-rdb-channel", FLAG.hidden().ignored("a full synchronization takes one connection");
        /// Bytes of the stream that a replica of Redis 8 keeps during a full sync.
        replica_full_sync_buffer_limit: Bytes = Bytes(0), "replica-full-sync-buffer-limit",
            bytes(0, SIZE_MAX).ignored("a full synchronization takes one connection");
        /// Replicas without which writes are refused; 0: none.
        min_replicas_to_write: u32 = 0,
            "min-replicas-to-write",
            COUNT.also(&["min-slaves-to-write"]).takes(Effect::GoodReplicas);
        /// Seconds of silence after which a replica does not count toward min-replicas-to-write.
        min_replicas_max_lag: u32 = 10,
            "min-replicas-max-lag", COUNT.also(&["min-slaves-max-lag"]).takes(Effect::GoodReplicas);
        /// Replicas that have a write before it is acknowledged, in cluster mode. auto: the near
        /// ones, except in a cache; -1: all eligible ones; 0: replication is asynchronous.
        target_sync_replicas: SyncTarget = SyncTarget::Auto,
            "target-sync-replicas", integer(-1, INT_MAX).takes(Effect::DurableWrites);
        /// In-sync replicas without which durable writes are refused; 0: the primary continues
        /// alone.
        min_sync_replicas: u32 = 0, "min-sync-replicas", COUNT.takes(Effect::DurableWrites);
        /// Sets `min-sync-replicas` to 1 once autopilot has had three copies of every shard in
        /// sync, and back to 0 if `cluster-replicas` falls below 2. A shared value overrides it.
        min_sync_replicas_auto: bool = false, "min-sync-replicas-auto",
            FLAG.recently_immutable().effective();
        /// This replica may be in the in-sync set of its shard.
        sync_eligible: bool = true, "sync-eligible", FLAG.takes(Effect::DurableWrites);
        /// Milliseconds after which a silent replica leaves the in-sync set.
        sync_replica_timeout: u32 = 1000,
            "sync-replica-timeout", integer(300, INT_MAX).takes(Effect::DurableWrites);
    }
}
