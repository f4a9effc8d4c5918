//! Autopilot's account of its work.

use serde::{Deserialize, Serialize};
use tessera_slot::NodeId;

/// Autopilot's activity, in one word.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum AutopilotState {
    /// This node has `cluster-autopilot no`.
    #[default]
    Off,
    /// This node is in no cluster with slots yet.
    Forming,
    /// It leaves the cluster to its operators.
    Paused,
    /// The cluster lacks its shape, and no step can be taken.
    Waiting,
    /// Steps are being taken.
    Working,
    /// The cluster has its shape.
    Idle,
}

impl AutopilotState {
    /// The word of CLUSTER INFO.
    pub fn word(self) -> &'static str {
        match self {
            AutopilotState::Off => "off",
            AutopilotState::Forming => "forming",
            AutopilotState::Paused => "paused",
            AutopilotState::Waiting => "waiting",
            AutopilotState::Working => "working",
            AutopilotState::Idle => "idle",
        }
    }
}

/// The part of [`AutopilotStatus`] that the leader tells the others.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) state: AutopilotState,
    pub(crate) text: String,
    pub(crate) leader: Option<NodeId>,
    pub(crate) shards: usize,
    pub(crate) replicas: usize,
    pub(crate) spares: Vec<NodeId>,
    pub(crate) drained: Vec<NodeId>,
    /// Each shard has had all its copies in sync since the last member joined. A tagged field.
    #[serde(skip)]
    pub(crate) is_replicated: bool,
}

/// The reply to CLUSTER AUTOPILOT STATUS.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AutopilotStatus {
    /// The activity.
    pub state: AutopilotState,
    /// The present step and its purpose, or what is awaited.
    pub text: String,
    /// The id of the cluster.
    pub cluster_id: Option<NodeId>,
    /// The node that orders the steps.
    pub leader: Option<NodeId>,
    /// The wanted number of shards.
    pub shards: usize,
    /// The wanted replicas of each shard.
    pub replicas: usize,
    /// Each shard with slots has that many in sync.
    pub is_replicated: bool,
    /// The empty nodes that no shard needs.
    pub spares: Vec<NodeId>,
    /// The nodes that an operator wants empty.
    pub draining: Vec<NodeId>,
    /// The ones among them that may be stopped.
    pub drained: Vec<NodeId>,
    /// The steps that this process has ordered.
    pub steps: u64,
    /// Why this node has yet to take its place.
    pub not_ready: Option<&'static str>,
}
