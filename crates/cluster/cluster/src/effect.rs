//! Effects: the core's requests to its driver.

use crate::{ChangeError, LinkId, Revision, RoutingView, SettingsSave, SlotCheck};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tessera_slot::{NodeId, Slot, SlotRange, SlotSet, SlotState, SyncDuty};

/// The content of nodes.conf.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodesConf {
    /// The whole file.
    pub text: String,
    /// True if the file must have reached the disk (fsync of the file and of its directory) before
    /// anything of [`Batch::then`] is done: it carries a vote, an epoch or a change of role or
    /// slots. False if it may be written at leisure: it is convenience after a restart.
    pub durable: bool,
    /// Where a durable content may reach the disk first.
    pub way: SaveWay,
}

/// Whether a journal may stand in for nodes.conf for a moment. A journal is faster, and a restart
/// reads it, but tools do not. Merged saves take the variant that is listed last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SaveWay {
    /// Clients wait for the save, during a cutover of slots.
    Journal,
    /// The file is replaced, unless many saves come in a row.
    Either,
    /// The file itself was asked for.
    File,
}

/// The effects of one step, in order. Effects that need a durable nodes.conf are kept apart from
/// those that may be sent at once: a vote or a claim never leaves before the file is on disk.
#[derive(Clone, PartialEq, Debug)]
pub struct Batch {
    /// nodes.conf to be written (to a new file, then renamed over the old one).
    pub save: Option<NodesConf>,
    /// Carried out in this order, and only after a durable [`Batch::save`] has succeeded. If saving
    /// fails, the node must stop: it can no longer keep its promises.
    pub then: Vec<Effect>,
}

/// How important a log line is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogLevel {
    /// Detail for developers.
    Debug,
    /// For operators who look closely.
    Verbose,
    /// An event worth knowing.
    Notice,
    /// A problem that the operator should see.
    Warning,
}

/// The topic of a log line that strangers on the bus can cause as often as they like. The driver
/// limits how many lines of a topic it writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogTopic {
    /// An invalid packet, or one of another sender than before.
    Packet,
    /// A node's address.
    Address,
    /// A handshake.
    Handshake,
    /// A node's report about another.
    Report,
    /// A vote that was refused.
    Vote,
}

impl LogTopic {
    /// All of them, in their order.
    pub const ALL: [LogTopic; 5] = [
        LogTopic::Packet,
        LogTopic::Address,
        LogTopic::Handshake,
        LogTopic::Report,
        LogTopic::Vote,
    ];
}

/// One thing to be done.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Connect to a peer's bus port. Answered by `LinkConnected` or `LinkDown`. The core closes a
    /// link that does not come about within half the node timeout, so the driver needs no timer.
    OpenLink {
        /// The number the link will have.
        link: LinkId,
        /// The peer's address.
        addr: SocketAddr,
    },
    /// Close a link. No `LinkDown` follows; events for it that are under way are ignored.
    CloseLink {
        /// The link.
        link: LinkId,
    },
    /// The node at the other end of a link is known by now: what comes over it may be of any length
    /// ([`Framer::node_is_known`](crate::bus::Framer::node_is_known)).
    LinkKnown {
        /// The link.
        link: LinkId,
    },
    /// Send bytes over an established link, after all that was sent over it before.
    Send {
        /// The link.
        link: LinkId,
        /// One whole packet.
        bytes: Arc<[u8]>,
    },
    /// Find the addresses of a host, which are told by `Resolved`.
    Resolve {
        /// Its name, or an address.
        host: String,
        /// The port of the bus that is to stand in the reply.
        port: u16,
    },
    /// Change what this node may do with slots, under the slots' locks. Slots that are not named
    /// keep their state; before the first of these, every slot is `Remote { owner: None }`.
    SetSlots(Vec<(SlotRange, SlotState)>),
    /// Delete the keys of slots that are another node's: this one served them before, or has taken
    /// over from one that did. The deletion goes to the log, so it is never asked for while a
    /// manual failover is under way.
    DropKeys(Box<SlotSet>),
    /// Write the data to a file that stays, if any of these slots has keys. Answered by `SetAside`.
    SetAside(Box<SlotSet>),
    /// Delete all keys (CLUSTER RESET of a replica).
    DropAllKeys,
    /// Replicate from this node. Emitted again when the primary's address changes.
    Follow {
        /// The primary.
        primary: NodeId,
        /// Its address. `None`: it is not known yet, but this node is a replica all the same.
        host: Option<IpAddr>,
        /// Its clients' port (the TLS port under `tls-replication`).
        port: u16,
        /// This node was in another shard until now. Its data is of no use to this one: until the
        /// link is up, its offset is 0, and it has heard nothing from its primary.
        from_elsewhere: bool,
    },
    /// Stop replicating and serve as a primary with the data at hand.
    Promote,
    /// This node's part in the durable writes of its shard has changed. Before the first of these,
    /// they are off.
    InSync(SyncDuty),
    /// Append SETSLOT MIGRATING to the log for these slots and targets. It precedes the
    /// [`Effect::InSync`] that begins a reign, so no reply leaves before all members have it.
    RepeatMigrations(Vec<(Slot, NodeId)>),
    /// Append SETSLOT STABLE to the log for these slots, whose handover is decided.
    CloseSlots(Vec<Slot>),
    /// Check a slot that is no longer served, before its release. Answered by `SlotChecked`.
    CheckSlot(SlotCheck),
    /// Write the file of the shared settings. It must be on disk before any later effect.
    SaveSettings(SettingsSave),
    /// Put committed shared settings into effect. Answered by `SettingsApplied`.
    ApplySettings {
        /// The revision that results.
        revision: Revision,
        /// The keys that have changed, and their values. `None`: the key is no longer shared.
        changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    },
    /// The reply to `ChangeSettings`.
    SettingsChanged {
        /// The number of the request.
        ticket: u64,
        /// `Ok`: a majority has the change on disk, and the nodes in reach have applied it.
        outcome: Result<(), ChangeError>,
    },
    /// Whether logins must wait, because this node may lack shared settings.
    HoldLogins(bool),
    /// The view by which commands are routed has changed.
    Routing(Arc<RoutingView>),
    /// Stop accepting writes (clients wait) and then send `WritesPaused` with the final offset.
    PauseWrites {
        /// Resume at the latest this many milliseconds after the last write has ended.
        longest: u64,
    },
    /// Accept writes again: a manual failover has ended.
    ResumeWrites,
    /// A message for this node's subscribers has arrived from a peer.
    Published {
        /// The channel.
        channel: Vec<u8>,
        /// The message.
        message: Vec<u8>,
        /// SPUBLISH.
        sharded: bool,
    },
    /// A line for the log.
    Log {
        /// The line's log level.
        level: LogLevel,
        /// Its text, without a line break.
        text: String,
        /// The topic, if a stranger can cause the line.
        topic: Option<LogTopic>,
    },
}

impl Effect {
    /// Whether commands must wait during the whole batch that has this effect. Between its effects
    /// they would run with a part of the old role, and could be committed under the new one.
    pub fn changes_role(&self) -> bool {
        matches!(self, Effect::Promote | Effect::Follow { .. } | Effect::DropAllKeys)
    }
}
