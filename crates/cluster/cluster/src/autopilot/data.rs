//! Autopilot's exchange with the driver, which knows the keys and moves them.

use serde::{Deserialize, Serialize};
use tessera_plan::shape::Hindrance;
use tessera_plan::{Memory, SlotUsage};
use tessera_slot::{NodeId, Slot, SlotSet};

/// A migration that autopilot has ordered. The driver sends the first of these slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Export {
    /// The name of the migration.
    pub name: NodeId,
    /// The primary that gets the slots.
    pub target: NodeId,
    /// The slots.
    pub slots: Box<SlotSet>,
    /// The bytes that the target's shard can take.
    pub room: u64,
}

/// Autopilot's wishes, which the driver fetches with each tick.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DataRequest {
    /// Whether [`DataStatus::has_keys`] is wanted.
    pub counts_keys: bool,
    /// [`DataStatus::usage`] is wanted, with bytes that are at most so many milliseconds old.
    pub usage_age: Option<u64>,
    /// The migration that should run. An earlier one is to be canceled.
    pub export: Option<Export>,
}

/// A resync or a slot move that cannot finish at its rates, which are in bytes per second. It is
/// sent over the bus, so its layout must not change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlowTransfer {
    /// The replica, or the target of the move.
    pub receiver: NodeId,
    /// It is a slot move.
    pub is_move: bool,
    /// The rate at which the receiver takes data.
    pub rate: u64,
    /// The rate at which writes add data.
    pub write_rate: u64,
}

/// The reply to a [`DataRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DataStatus {
    /// Whether the node has any key; `None` if it has not looked.
    pub has_keys: Option<bool>,
    /// The node's memory.
    pub memory: Memory,
    /// The key accesses in a second, in the last few seconds.
    pub load: u64,
    /// The figures of the slots that have keys or load, once they are as new as requested.
    pub usage: Option<Vec<(Slot, SlotUsage)>>,
    /// A backup is reading the node, or has just asked for a cut.
    pub is_backing_up: bool,
    /// Slots are moving from or to this node, or their keys are being deleted.
    pub is_migrating: bool,
    /// An operator has moved whole slots within [`OPERATOR_PAUSE`](crate::OPERATOR_PAUSE).
    pub is_operated: bool,
    /// The node is shutting down, its disk fails, or some search index is not built.
    pub hindrance: Option<Hindrance>,
    /// The transfers from this node whose receivers do not keep up.
    pub slow_transfers: Vec<SlowTransfer>,
    /// The name of the requested migration if it has ended, and why it has failed.
    pub ended: Option<(NodeId, Result<(), String>)>,
}
