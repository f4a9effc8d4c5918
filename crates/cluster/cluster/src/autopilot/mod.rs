//! The state of autopilot, by which a cluster forms, heals and resizes itself.
//!
//! The *leader* is the voter that maintains the voters' register. It polls all members, gives their
//! reports to the planner (`tessera_plan::shape`), and orders the resulting steps under its ballot.
//! Only a [`Record`] in the shared settings outlives it, so a successor simply looks again.
//!
//! docs/internals/protocols.md gives the reasons. Not here: acting on any of this
//! (`core/autopilot`).

mod clocks;
mod data;
mod history;
mod leader;
pub(crate) mod message;
mod record;
mod seeds;
mod status;
mod unsynced;

use crate::Unreadable;
pub use data::{DataRequest, DataStatus, Export, SlowTransfer};
pub(crate) use history::History;
pub(crate) use leader::Leader;
use message::{Poll, Standing};
pub use record::AUTOPILOT_KEY;
pub(crate) use record::{Record, next_name};
pub(crate) use seeds::Seeds;
pub(crate) use status::Summary;
pub use status::{AutopilotState, AutopilotStatus};
use std::collections::{BTreeMap, BTreeSet};
use tessera_slot::{Millis, NodeId};

/// A report, an order or a summary counts for this many milliseconds.
pub(crate) const VALID_FOR: u64 = 3000;
/// Autopilot pauses for this many milliseconds after an operator's change.
pub const OPERATOR_PAUSE: u64 = 10_000;

/// Autopilot's directives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AutopilotConfig {
    /// `cluster-shards`; `None` keeps the current number.
    pub shards: Option<u16>,
    /// `cluster-replicas`; `None` keeps the current number.
    pub replicas: Option<u8>,
    /// `cluster-replace-after`, in milliseconds.
    pub replace_after: u64,
    /// `cluster-balance`.
    pub balances: bool,
    /// The replicas without which a primary refuses writes.
    pub least_replicas: u8,
    /// The most replicas in an in-sync set.
    pub most_in_sync: usize,
    /// `sync-eligible`.
    pub is_sync_eligible: bool,
}

/// This node's part in autopilot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Autopilot {
    /// The committed record, which may be that of a cluster that this node has left.
    pub(crate) record: Record,
    /// Why the committed record cannot be read. `record` is then out of date.
    pub(crate) record_error: Option<Unreadable>,
    pub(crate) seeds: Seeds,
    pub(crate) history: History,
    /// Each member's standing, by its last ping with extensions.
    pub(crate) peers: BTreeMap<NodeId, Standing>,
    /// The members whose last message could not be read.
    pub(crate) unreadable_peers: BTreeSet<NodeId>,
    pub(crate) data: DataStatus,
    /// When this process joined the cluster.
    pub(crate) joined_at: Option<Millis>,
    /// This process has seen every shard with all of its copies.
    pub(crate) has_seen_all_copies: bool,
    /// This process has joined, and has since seen no lost voter that could still be replaced.
    pub(crate) has_seen_all_voters: bool,
    /// When an operator last changed slots or roles here.
    pub(crate) operated_at: Option<Millis>,
    pub(crate) leader: Option<Leader>,
    /// The last summary of another leader, and when it came.
    pub(crate) heard: Option<(Summary, Millis)>,
    /// The last summary in the log, and when it was written.
    pub(crate) logged: (Summary, Millis),
    /// The steps that this process has ordered.
    pub(crate) steps: u64,
    /// The poll for the ping that is being sent.
    pub(crate) poll: Option<Poll>,
    /// The stamp of the poll in the ping that is being answered.
    pub(crate) polled: Option<u64>,
    /// The leader wants the figures of the slots, with bytes that were measured after this time.
    pub(crate) usage_wanted: Option<Millis>,
    /// When this node last took an order. An order that rests on an earlier report is void.
    pub(crate) ordered_at: Millis,
    /// Why that order has failed.
    pub(crate) refusal: Option<String>,
    /// The slots that this node has been ordered to send.
    pub(crate) export: Option<Export>,
    /// When its timers last ran.
    pub(crate) ticked_at: Millis,
}

impl Autopilot {
    pub(crate) fn new(now: Millis) -> Autopilot {
        Autopilot {
            history: History::new(now),
            ordered_at: now,
            logged: (Summary::default(), now),
            ..Autopilot::default()
        }
    }
}
