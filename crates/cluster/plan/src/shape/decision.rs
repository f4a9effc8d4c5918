//! The planner's result: steps and their purpose, or what they wait for.

use super::Pressure;
use std::fmt;
use tessera_slot::SlotSet;

/// The next steps. Nodes are given by their indexes among the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// Steps that may be taken together.
    pub steps: Option<(StepReason, Vec<Action>)>,
    /// The reasons why other steps are not taken, the most important first.
    pub obstacles: Vec<Obstacle>,
    /// The empty nodes that no shard needs.
    pub spares: Vec<usize>,
    /// The dead nodes that can be forgotten as soon as no majority counts them.
    pub retiring: Vec<usize>,
    /// All slots are served, and each shard has as many copies in sync as it should.
    pub is_replicated: bool,
}

/// One step.
#[allow(missing_docs, reason = "each variant explains its fields")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The shards of these primaries get equal shares of all slots.
    Serve { primaries: Vec<usize> },
    /// A spare becomes a replica.
    Replicate { node: usize, primary: usize },
    /// A replica becomes the primary of its shard.
    TakeOver { node: usize, from: usize },
    /// A replica of a serving primary becomes a spare, provided that `remaining` are in sync.
    Dismiss { node: usize, primary: usize, remaining: Vec<usize> },
    /// A node of a shard without slots becomes a spare.
    Empty { node: usize },
    /// Some of these slots move, with at most `room` bytes.
    Move { from: usize, to: usize, slots: Box<SlotSet>, room: u64, may_evict: bool },
    /// All nodes forget these dead ones.
    Forget { nodes: Vec<usize> },
    /// Sets [`Wanted::relocation`](super::Wanted::relocation).
    Relocate(Option<(usize, usize)>),
    /// Sets [`Wanted::resizing_to`](super::Wanted::resizing_to).
    Resize(Option<usize>),
}

/// Why a step is taken.
#[allow(missing_docs, reason = "each variant's text says what it is")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepReason {
    Form,
    AddCopy,
    RemoveCopy,
    ShareCopy,
    Drain,
    Dissolve,
    Forget,
    Spread,
    Resize(usize),
    Replace,
    Balance(Pressure),
}

impl fmt::Display for StepReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StepReason::Form => "Forming the cluster",
            StepReason::AddCopy => "Adding a missing replica",
            StepReason::RemoveCopy => "Removing a surplus replica",
            StepReason::ShareCopy => "Freeing a replica for a shard that has none",
            StepReason::Drain => "Draining a node",
            StepReason::Dissolve => "Dissolving a shard without slots",
            StepReason::Forget => "Removing dead nodes that no shard needs",
            StepReason::Spread => "Improving the spread over zones and hosts",
            StepReason::Replace => "Replacing a replica that cannot sync",
            StepReason::Balance(Pressure::Memory) => "Balancing memory",
            StepReason::Balance(Pressure::Load) => "Balancing load",
            StepReason::Resize(1) => "Resizing to 1 shard",
            StepReason::Resize(shards) => return write!(f, "Resizing to {shards} shards"),
        })
    }
}

/// Why a node that runs could not serve clients as a primary. The gravest reason is last.
#[allow(missing_docs, reason = "each variant's message says what it is")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Hindrance {
    #[error("it is building its search indexes")]
    Indexing,
    #[error("its replicas do not keep up")]
    FewReplicas,
    #[error("its disk is too slow")]
    SlowDisk,
    #[error("its clock is wrong")]
    WrongClock,
    #[error("it cannot write its data files")]
    DiskError,
    #[error("it is shutting down")]
    Stopping,
}

impl Hindrance {
    /// Whether it usually ends without an operator.
    pub fn is_passing(self) -> bool {
        matches!(self, Hindrance::Indexing | Hindrance::FewReplicas)
    }

    /// Whether the node is of no use as a replica either.
    pub fn bars_copies(self) -> bool {
        matches!(self, Hindrance::DiskError | Hindrance::Stopping)
    }
}

/// Why the cluster does not have its shape yet. Nodes are given by their addresses.
#[allow(missing_docs, reason = "each variant's message says what it is")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("Waiting for {0} to finish a failover or a move of slots")]
    Busy(String),
    #[error("Waiting for {node} to catch up with its primary {primary}")]
    Syncing { node: String, primary: String },
    #[error(
        "Waiting for the primary {0} to return, or for a replica to take over. Only an operator \
         can accept a loss of data, and `tessera cluster doctor` says how"
    )]
    PrimaryDown(String),
    #[error("Waiting for the primary {0} to serve its slots")]
    PrimaryUnready(String),
    #[error("Waiting for an owner of {0} slots. Only an operator can assign them")]
    Unassigned(usize),
    #[error("Waiting for {0} to return, or for cluster-replace-after to pass")]
    Absent(String),
    #[error("Waiting for a spare to replicate {0}. Start an empty node")]
    NoSpare(String),
    #[error(
        "Waiting for a spare to take the place of the draining node {0}. Start an empty node, or \
         lower cluster-shards or cluster-replicas"
    )]
    NoSuccessor(String),
    #[error("Waiting for an in-sync replica that may take over from {0}")]
    NoTakeover(String),
    #[error("Waiting for more empty nodes: cluster-shards {shards} needs {missing} more")]
    TooFewNodes { shards: usize, missing: usize },
    #[error(
        "Waiting for memory on {node}: about {} MiB would not fit. Raise its maxmemory",
        bytes.div_ceil(1 << 20)
    )]
    NoRoom { node: String, bytes: u64 },
    #[error("Waiting for the primaries to measure their slots")]
    Measuring,
    #[error("Waiting for the backup of {0} to end before balancing the shards")]
    Backup(String),
    #[error("Waiting for {0}, which cannot serve yet: {1}")]
    Hindered(String, Hindrance),
    #[error("Waiting for {0} to be stable")]
    Unstable(String),
    #[error("Waiting for other voters to take the place of {0}")]
    Voter(String),
}
