//! Durable writes: what the cluster core and the commit of writes tell each other.

use crate::{Millis, NodeId, Offset};

/// Names one copy of a shard's data. A node takes a new one when it loses acknowledged writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Incarnation(pub u64);

/// Names one process. It tells a node from a second process that runs on a copy of its files.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RunToken(pub u64);

/// A member of an in-sync set: a node, with the data that it had when it joined.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct DataCopy {
    /// The node.
    pub node: NodeId,
    /// Its data.
    pub incarnation: Incarnation,
}

impl DataCopy {
    /// The most copies in an in-sync set.
    pub const MOST: usize = 32;
}

/// Where a node has every write before it acknowledges it. That decides which restart it survives.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Stored {
    /// In memory. Only a clean shutdown keeps the copy.
    #[default]
    Memory,
    /// In the append-only file. The copy survives the end of the process.
    Written,
    /// On the disk. The copy survives a loss of power.
    Synced,
}

/// A node's part in the durable writes of its shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum SyncRole {
    /// The shard replicates asynchronously.
    #[default]
    Off,
    /// A primary whose term is not committed yet. Its replies wait.
    Starting,
    /// A primary that lacks an in-sync copy. Its replies fail.
    Waiting,
    /// A primary that commits writes. This is the in-sync set that the witnesses have stored.
    Leading(InSyncSet),
    /// A replica. It acknowledges only to this node, which has written the newest record.
    Following(NodeId),
}

/// The replicas of an in-sync set, as the primary wants them or as the witnesses have stored them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InSyncSet {
    /// Counts the times that this process has begun to lead.
    pub reign: u64,
    /// Counts the primary's requests in this reign. The inherited set has the number 0.
    pub request: u64,
    /// The replicas, sorted.
    pub replicas: Vec<DataCopy>,
}

/// Whether a node of the shard runs, as far as the cluster bus shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Presence {
    /// It runs, or no majority says otherwise.
    Running,
    /// It has announced a clean shutdown.
    Stopping,
    /// A majority cannot reach it, or it is loading its files.
    Absent,
}

/// Another node of a primary's shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardPeer {
    /// The node.
    pub node: NodeId,
    /// Whether it runs.
    pub presence: Presence,
    /// The only process whose acknowledgements count; `None`: no process is known to run.
    pub run: Option<RunToken>,
    /// The primary has restarted, and this replica has not. It could take over.
    pub has_outlived_primary: bool,
    /// It reports an [`Impairment`], so it would be offered no role.
    pub is_impaired: bool,
    /// It is far away or may not be elected. It is a member only while others are lacking.
    pub is_second_choice: bool,
}

/// Why a node is a poor primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Impairment {
    /// Writes are refused because of an error of the disk.
    DiskError,
    /// The disk is so slow that replies fail.
    SlowDisk,
    /// Fewer than `min-sync-replicas` members keep up, although more are running.
    FewReplicas,
    /// It has restarted, and its members would all need a full resync.
    Restarted,
    /// The wall clock differs from that of most hosts, so keys would expire at the wrong time.
    WrongClock,
}

impl Impairment {
    /// The word of INFO.
    pub fn word(self) -> &'static str {
        match self {
            Impairment::DiskError => "disk-error",
            Impairment::SlowDisk => "slow-disk",
            Impairment::FewReplicas => "few-replicas",
            Impairment::Restarted => "restarted",
            Impairment::WrongClock => "wrong-clock",
        }
    }

    /// The description for logs and `/readyz`.
    pub fn description(self) -> &'static str {
        match self {
            Impairment::DiskError => "the disk takes no writes",
            Impairment::SlowDisk => "the disk is too slow to commit writes",
            Impairment::FewReplicas => "too few in-sync replicas keep up",
            Impairment::Restarted => "no in-sync replica can resume after the restart",
            Impairment::WrongClock => "the clock differs from that of most hosts",
        }
    }
}

/// A node's ability to commit writes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommitHealth {
    /// `None`: the node is healthy.
    pub impairment: Option<Impairment>,
    /// The members to which this primary wants to offer its role.
    pub successors: Vec<NodeId>,
    /// This replica is working through its primary's stream.
    pub is_busy: bool,
}

/// Names a replication log, by the first 16 digits of its replication ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogName(pub u64);

/// A new primary's report that it has committed the log with which it was promoted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Inheritance {
    /// The log of the former primary.
    pub log: LogName,
    /// The writes up to here have survived, and no later ones.
    pub end: Offset,
    /// The former primary's process, and a time of its commit's clock from before the promotion.
    pub echo: Option<(RunToken, Millis)>,
}

/// The cluster core's orders for the commit of writes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SyncDuty {
    /// This node's part.
    pub role: SyncRole,
    /// This node's copy; `None` while it loads its files.
    pub incarnation: Option<Incarnation>,
    /// The level that nodes.conf promises. No write may be acknowledged below it.
    pub stored: Stored,
    /// A replica that is about to leave the shard, and must not be in the set.
    pub dismissed: Option<NodeId>,
    /// Replies do not wait yet, but the shard's first record may already name this primary.
    pub is_beginning: bool,
    /// The shard is becoming asynchronous. The core waits for [`SyncRequest::Ended`].
    pub is_ending: bool,
    /// This process.
    pub run: RunToken,
    /// The other nodes of a primary's shard. A member that is not listed has left it.
    pub peers: Vec<ShardPeer>,
}

/// A request to the cluster core.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SyncRequest {
    /// The in-sync set is to become this one. No write is committed without its replicas by now.
    Replicas(InSyncSet),
    /// Writes after this offset are acknowledged only when they are stored at this level.
    Stores(Stored, Offset),
    /// The commit offset has moved on.
    Committed {
        /// As in [`InSyncSet`].
        reign: u64,
        /// Every member has the log up to here.
        offset: Offset,
    },
    /// The reply to [`SyncDuty::is_ending`].
    Ended {
        /// As in [`InSyncSet`].
        reign: u64,
        /// Every member has the log up to here, and no durable write lies beyond.
        offset: Offset,
    },
    /// This primary has committed the log that it inherited, which ends at this offset.
    Inherited(LogName, Offset),
    /// This node's health has changed.
    Health(CommitHealth),
}
