//! The state of the node, as far as it restricts commands.

bitflags::bitflags! {
    /// The state of the node, as far as commands depend on it. One load tells that nothing hinders
    /// any.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct Mode: u32 {
        /// A replica that refuses writes of clients.
        const READ_ONLY = 1;
        /// The data is being loaded.
        const LOADING = 1 << 1;
        /// A replica without its primary that may not answer (`replica-serve-stale-data no`).
        const STALE = 1 << 2;
        /// Cluster mode: slots may be served elsewhere.
        const CLUSTER = 1 << 3;
        /// The cluster is down, as this node sees it.
        const CLUSTER_DOWN = 1 << 4;
        /// Fewer good replicas than `min-replicas-to-write`.
        const FEW_REPLICAS = 1 << 5;
        /// Writes wait (manual failover).
        const WRITES_PAUSED = 1 << 6;
        /// This node is a replica.
        const REPLICA = 1 << 7;
        /// Clients are paused by CLIENT PAUSE or for a cut, or were until a moment ago.
        const PAUSED = 1 << 8;
        /// The disk does not take what is to be kept: writes are refused.
        const DISK_ERROR = 1 << 9;
        /// The disk does not keep up with what is to be kept: writes wait.
        const DISK_BEHIND = 1 << 10;
        /// Replies wait until what they depend on is committed: on disk, or on replicas.
        const DURABLE = 1 << 11;
        /// A script has been running for longer than `busy-reply-threshold`.
        const SCRIPT_BUSY = 1 << 12;
        /// Keys are on their way to another server, and must not change meanwhile.
        const HOLDS_KEYS = 1 << 13;
        /// Some user is or was restricted.
        const RESTRICTED = 1 << 14;
        /// The data of a full synchronization is being loaded beside the old data, which is served
        /// still (`repl-diskless-load swapdb`).
        const ASYNC_LOADING = 1 << 15;

        /// Writes to some slots are held back, which are about to leave this node.
        const HOLDS_SLOTS = 1 << 16;
        /// Clients in MONITOR are sent each command.
        const MONITORED = 1 << 17;
        /// Data comes from another server, which knows when keys expire (`import-mode`): here
        /// nothing is removed for its age or for want of memory.
        const IMPORTS = 1 << 18;
        /// This node waits for news of its cluster, and removes no keys meanwhile. The deletions
        /// would raise its offset, and hide that a replica has more data.
        const SETTLING = 1 << 19;
        /// The shard has durable writes. [`Mode::DURABLE`] is set too.
        const IN_SYNC = 1 << 20;
        /// Fewer in-sync replicas than `min-sync-replicas`.
        const FEW_IN_SYNC = 1 << 21;
        /// Writes cannot be committed, since the witnesses do not confirm a change of the set.
        const NO_WITNESSES = 1 << 22;
        /// Transactions that span shards hold keys here, or have held some.
        const INTENTS = 1 << 23;
        /// The node's role is changing, and with it its slots and its routing. Commands that use
        /// data wait, so that none sees a part of the change.
        const CHANGING_ROLE = 1 << 24;
        /// The node is catching up on the shared settings, so logins wait.
        const HOLDS_LOGINS = 1 << 25;
        /// Data in transit is over its memory budget: writes wait until some of it is on disk.
        const SPILL_BEHIND = 1 << 26;
        /// A save has lacked the memory for old values again and again: writes wait until it ends.
        const SAVE_BEHIND = 1 << 31;
        /// The node is shutting down, and prepares no further part of a transaction across shards.
        const STOPPING = 1 << 27;
        /// The search indexes do not keep up: writes to the keys that they cover wait.
        const INDEXES_BEHIND = 1 << 28;
        /// The commit of durable writes does not keep up: writes wait.
        const COMMIT_BEHIND = 1 << 29;
    }
}

impl Mode {
    /// The modes in which writes wait for the disk.
    pub const AWAITS_DISK: Mode =
        Mode::DISK_BEHIND.union(Mode::SPILL_BEHIND).union(Mode::SAVE_BEHIND);

    /// The modes in which keys that have expired are hidden, and not removed.
    pub(crate) const KEEPS_EXPIRED: Mode = Mode::IMPORTS.union(Mode::SETTLING);

    /// The faults that refuse commands, but do not stop a transaction that has begun.
    pub(crate) const OUTAGES: Mode = Mode::CLUSTER_DOWN
        .union(Mode::DISK_ERROR)
        .union(Mode::FEW_REPLICAS)
        .union(Mode::FEW_IN_SYNC)
        .union(Mode::NO_WITNESSES);

    /// The modes that do not restrict the commands of every client.
    const PLAIN: Mode = Mode::CLUSTER
        .union(Mode::DURABLE)
        .union(Mode::IN_SYNC)
        .union(Mode::HOLDS_KEYS)
        .union(Mode::HOLDS_SLOTS)
        .union(Mode::INTENTS)
        .union(Mode::RESTRICTED)
        .union(Mode::MONITORED)
        .union(Mode::IMPORTS)
        .union(Mode::SETTLING)
        .union(Mode::STOPPING);

    /// Whether commands wait for a failover. They do not once the cluster core of a durable shard
    /// has stalled, as on a disk that hangs: it may never end the pause.
    pub fn awaits_failover(self) -> bool {
        self.intersects(Mode::WRITES_PAUSED) && !self.contains(Mode::IN_SYNC.union(Mode::SETTLING))
    }

    /// Whether writes wait for the commit. During a failover they wait for that instead.
    pub fn awaits_commit(self) -> bool {
        self.intersects(Mode::COMMIT_BEHIND) && !self.intersects(Mode::WRITES_PAUSED)
    }

    /// The error for a write, if a primary in this mode lacks replicas for it.
    pub fn lack_of_replicas(self) -> Option<&'static str> {
        let errors = [
            (Mode::FEW_REPLICAS, "NOREPLICAS Not enough good replicas to write."),
            (Mode::FEW_IN_SYNC, "CLUSTERDOWN Fewer replicas are in sync than min-sync-replicas"),
            (
                Mode::NO_WITNESSES,
                "CLUSTERDOWN The in-sync set cannot be changed without a majority",
            ),
        ];
        let found = errors.into_iter().find(|(mode, _)| self.intersects(*mode));
        found.filter(|_| !self.intersects(Mode::REPLICA)).map(|(_, error)| error)
    }

    /// Whether no command is refused, or held back, because of the node's state. Its slots, and
    /// what users may do, are another matter.
    #[inline]
    pub fn is_plain(self) -> bool {
        Mode::PLAIN.contains(self)
    }
}
