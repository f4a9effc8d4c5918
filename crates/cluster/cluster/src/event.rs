//! Events: the driver's news for the core.

use crate::{ClusterConfig, DataStatus, Edit, Guard, Revision, SlotCheck};
use std::net::SocketAddr;
use tessera_slot::{Millis, NodeId, Offset, SyncRequest};

/// The two clocks, read by the driver at the moment of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    /// A clock that never goes back, from any fixed moment. Every decision is taken by it.
    pub mono: Millis,
    /// Milliseconds since 1970 (UTC). Shown, stored, and compared with other hosts' clocks.
    pub unix: Millis,
}

impl Now {
    /// A moment of the monotonic clock as wall-clock time, to be shown.
    pub(crate) fn unix_of(self, moment: Millis) -> Millis {
        Millis(self.unix.0.saturating_sub(self.mono.since(moment)))
    }
}

/// A TCP connection of the cluster bus. The two kinds have separate number spaces, so that the core
/// may number the links it asks for and the driver those it accepts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum LinkId {
    /// Opened by this node; numbered by the core in [`Effect::OpenLink`](crate::Effect::OpenLink),
    /// never reused.
    Outgoing(u64),
    /// Accepted by this node; numbered by the driver, never reused.
    Accepted(u64),
}

/// Why a link is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkDownReason {
    /// The peer's host refused the connection: no process listens there (ECONNREFUSED).
    Refused,
    /// The connection was reset (ECONNRESET, EPIPE).
    Reset,
    /// The peer closed the connection.
    Eof,
    /// Connecting or sending took too long (ETIMEDOUT).
    TimedOut,
    /// More waited to be sent than `cluster-link-sendbuf-limit` allows.
    Overfull,
    /// Anything else: no route, a TLS failure.
    Other,
}

/// The state of this replica's link to its primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PrimaryLink {
    /// In sync. A link that is up may be silent all the same: only what came over it shows how old
    /// the data is.
    Up {
        /// When something last came from the primary, by the monotonic clock.
        heard: Millis,
    },
    /// The data is not whole: a full synchronization has dropped the old and not yet, or not
    /// successfully, loaded the new. A replica in this state never stands for election, whatever
    /// the configuration or an operator says.
    Incomplete,
    /// The link is down, or a synchronization is under way that has not touched the data yet.
    Down {
        /// When data was last received from the primary, by the monotonic clock; `None` if never.
        since: Option<Millis>,
    },
}

/// Everything that can happen to a cluster node.
#[derive(Clone, PartialEq, Debug)]
pub enum Event {
    /// The peer's host has accepted a link, which now needs a TLS handshake or the bus secret.
    LinkOpening {
        /// The link.
        link: LinkId,
    },
    /// A link asked for by [`Effect::OpenLink`](crate::Effect::OpenLink) is established.
    LinkConnected {
        /// The link.
        link: LinkId,
        /// This side's address.
        local: SocketAddr,
    },
    /// A peer has connected to the bus port.
    LinkAccepted {
        /// The link, numbered by the driver.
        link: LinkId,
        /// The peer's address (its port is of no meaning).
        peer: SocketAddr,
        /// This side's address.
        local: SocketAddr,
    },
    /// One whole packet has arrived, as [`bus::Framer`](crate::bus::Framer) cuts it.
    Packet {
        /// The link it came over.
        link: LinkId,
        /// The packet from its signature to its last byte.
        bytes: Vec<u8>,
    },
    /// A link is gone, or could not be opened. The event is not sent for a link that the core has
    /// closed.
    LinkDown {
        /// The link.
        link: LinkId,
        /// Why the link went down.
        reason: LinkDownReason,
    },
    /// The reply to [`Effect::Resolve`](crate::Effect::Resolve). None comes if there is no such
    /// name.
    Resolved {
        /// The name that was asked for.
        host: String,
        /// The addresses, with the port that was asked for.
        addresses: Vec<SocketAddr>,
    },
    /// Time has passed: at least every 100 ms, and when
    /// [`next_timeout`](crate::Cluster::next_timeout) is reached.
    Tick,
    /// This node's position in the replication replication log: written by a primary, applied by a
    /// replica.
    ReplicationOffset(Offset),
    /// The link to the primary went up or down, or something came over it (replicas only).
    PrimaryLink(PrimaryLink),
    /// This node has just started, and its data is still to be loaded. Comes before anything else.
    Loading,
    /// The data has come from the append-only file. Comes before [`Event::Loaded`].
    Replayed,
    /// The commit of writes wants something ([`Effect::InSync`](crate::Effect::InSync)).
    InSync(SyncRequest),
    /// The files cannot be loaded. [`Event::Loaded`] follows once they are set aside
    /// ([`Cluster::may_replace_files`](crate::Cluster::may_replace_files)).
    Damaged,
    /// The reply to [`Effect::SetAside`](crate::Effect::SetAside).
    SetAside,
    /// Whether this node is about to shut down.
    Stopping(bool),
    /// This node ends. It acknowledges nothing beyond this offset, and its files reach it.
    ShuttingDown(Offset),
    /// This node has loaded its data files. Without files, or if they were lost, the offset is 0.
    Loaded {
        /// Its place in the replication replication log.
        offset: Offset,
    },
    /// This replica has the data of its primary, whose open slots are these
    /// ([`Cluster::open_slots`](crate::Cluster::open_slots)); empty if it has said nothing of them.
    Synchronised {
        /// The open slots.
        open_slots: String,
        /// The primary's [`Cluster::stale_claimants`](crate::Cluster::stale_claimants).
        claimants: String,
        /// Its [`Cluster::retained_field`](crate::Cluster::retained_field); `None` if it has sent
        /// none.
        retained: Option<String>,
    },
    /// Writes are paused, as [`Effect::PauseWrites`](crate::Effect::PauseWrites) asked.
    WritesPaused {
        /// The offset of the last write before the pause.
        offset: Offset,
        /// The current time of the commit's clock, which the successor echoes.
        stamp: Millis,
    },
    /// A change of this node's role or primary is waiting for a client's long command.
    RoleDelayed,
    /// The reply to [`Effect::CheckSlot`](crate::Effect::CheckSlot).
    SlotChecked(SlotCheck),
    /// A client wants to change shared settings, all or none. Answered by
    /// [`Effect::SettingsChanged`](crate::Effect::SettingsChanged).
    ChangeSettings {
        /// The driver's number for the request.
        ticket: u64,
        /// The changes.
        edits: Vec<Edit>,
    },
    /// The reply to [`Effect::ApplySettings`](crate::Effect::ApplySettings).
    SettingsApplied(Revision),
    /// The reply to [`Cluster::data_request`](crate::Cluster::data_request).
    Data(DataStatus),
    /// The nodes of [`Cluster::ports_to_probe`](crate::Cluster::ports_to_probe) whose client ports
    /// have accepted no connection.
    ClosedPorts(Vec<NodeId>),
    /// Directives were changed at run time.
    ConfigChanged(Box<ClusterConfig>),
    /// The passwords, or the directives that guard the bus, were set or changed.
    Guard(Box<Guard>),
    /// A test wants links with a node to end (DEBUG CLUSTERLINK KILL).
    CloseLinks {
        /// The node.
        node: NodeId,
        /// The one that this node has opened.
        to: bool,
        /// The one that the other node has opened.
        from: bool,
    },
    /// A test switches the ping of a random node on or off (DEBUG DISABLE-CLUSTER-RANDOM-PING).
    RandomPings(bool),
    /// A client published a message that the other nodes' subscribers must get.
    Publish {
        /// The channel.
        channel: Vec<u8>,
        /// The message.
        message: Vec<u8>,
        /// SPUBLISH: only the nodes of this shard get it.
        sharded: bool,
    },
}
