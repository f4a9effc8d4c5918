//! This node's role, its primary and its replicas.

use crate::{ClientInfo, Outcome};
use std::sync::Arc;
use tessera_config::special::ReplicaOf;
use tessera_replication::{LinkPhase, LinkStatus};
use tessera_slot::Offset;
use tessera_table::Fail;

/// Where writes are to be, for a client that waits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Level {
    /// In the memory of replicas: WAIT.
    Received,
    /// On the disks of replicas: WAITAOF.
    OnDisk,
    /// On the disks of replicas and of this node: WAITAOF.
    OnDiskHereToo,
    /// On all in-sync replicas, which count as one: changes of slots with durable writes.
    Committed,
}

/// The point that the replication log must have reached.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Promise {
    /// How far the writes must have come.
    pub level: Level,
    /// At how many replicas.
    pub replicas: usize,
    /// The offset.
    pub offset: Offset,
}

/// The node's replication, as ROLE, INFO and metrics show it.
#[derive(Clone, Debug, Default)]
pub struct Replication {
    /// The primary that this node follows, from the moment in which somebody has ordered it.
    pub primary: Option<PrimaryStatus>,
    /// This node's replicas.
    pub replicas: Vec<ReplicaStatus>,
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
pub struct PrimaryStatus {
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

impl PrimaryStatus {
    /// Whether a full synchronization is under way.
    pub fn is_synchronising(&self) -> bool {
        self.link.is_some_and(|link| link.phase == LinkPhase::Sync)
    }
}

/// A replica of this node.
#[derive(Clone, Debug)]
pub struct ReplicaStatus {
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
    /// Every phase.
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

/// This node's role, its primary and its replicas.
pub trait ReplicationHost {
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
    fn fail_over(&self, request: FailoverRequest) -> Result<(), Fail>;
    /// The state of replication.
    fn replication(&self) -> Replication;
    /// How many replicas there are.
    fn replica_count(&self) -> usize;
    /// How many replicas have what a client waits for. Asks them for it if there are too few.
    fn acknowledged(&self, promise: Promise) -> usize;
    /// Whom this node follows, from the moment in which a client has ordered it.
    fn followed(&self) -> ReplicaOf;
}
