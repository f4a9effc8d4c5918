//! Autopilot's entry in the shared settings, in postcard's format. Later bytes are ignored.

use crate::Edit;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tessera_slot::{NodeId, SLOT_COUNT};

/// The key of the shared setting that a cluster has once autopilot has run.
pub const AUTOPILOT_KEY: &[u8] = b"autopilot";
/// The most forgotten nodes that are recognized when they return.
const MOST_RETIRED: usize = 1024;

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// The decisions that cannot be seen from the nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// A node that was reset keeps its settings, and may take them into a new cluster.
    pub(crate) cluster: NodeId,
    /// The shards among which the slots were divided, if autopilot has formed the cluster.
    pub(crate) first_shards: Vec<NodeId>,
    /// The replicas of a shard, as last configured or first found. `None`: it is not formed yet.
    pub(crate) replicas: Option<u8>,
    pub(crate) resizing_to: Option<u16>,
    /// A node, and the spare that is taking its place.
    pub(crate) relocation: Option<(NodeId, NodeId)>,
    pub(crate) draining: BTreeSet<NodeId>,
    /// The nodes that were forgotten while their shards were whole, the oldest first.
    pub(crate) retired: Vec<NodeId>,
}

impl Record {
    /// The record of a cluster. A node without a cluster id gets whichever it has.
    pub(crate) fn read(settings: &Entries, cluster: Option<NodeId>) -> Record {
        let stored = settings.get(AUTOPILOT_KEY).and_then(|bytes| postcard::from_bytes(bytes).ok());
        let is_valid = |record: &Record| {
            cluster.is_none_or(|id| id == record.cluster)
                && record.first_shards.len() <= SLOT_COUNT
                && record.resizing_to != Some(0)
        };
        let empty = || Record { cluster: cluster.unwrap_or_default(), ..Record::default() };
        stored.filter(is_valid).unwrap_or_else(empty)
    }

    /// The edit that stores this record, unless another has come first.
    pub(crate) fn to_edit(&self, settings: &Entries) -> Edit {
        let value = postcard::to_allocvec(self).expect("a vector has room");
        Edit {
            key: AUTOPILOT_KEY.to_vec(),
            expected: settings.get(AUTOPILOT_KEY).cloned(),
            value: Some(value),
        }
    }

    pub(crate) fn retire(&mut self, node: NodeId) {
        self.draining.remove(&node);
        self.retired.push(node);
        if self.retired.len() > MOST_RETIRED {
            self.retired.remove(0);
        }
    }
}
