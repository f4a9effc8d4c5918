//! Autopilot's entry in the shared settings, in the [`versioned`] encoding.

use crate::Edit;
use crate::versioned::{self, Fields, Unreadable};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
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
    /// The fields of later releases, which a change must preserve.
    #[serde(skip)]
    later_fields: Fields,
}

impl Record {
    /// The record of a cluster. A node without a cluster id gets whichever it has.
    pub(crate) fn read(settings: &Entries, cluster: Option<NodeId>) -> Result<Record, Unreadable> {
        let empty = Record { cluster: cluster.unwrap_or_default(), ..Record::default() };
        let Some(bytes) = settings.get(AUTOPILOT_KEY) else { return Ok(empty) };
        let (record, later_fields) = versioned::decode_with_fields::<Record>(bytes)?;
        if cluster.is_some_and(|id| id != record.cluster) {
            return Ok(empty);
        }
        if record.first_shards.len() > SLOT_COUNT || record.resizing_to == Some(0) {
            return Err(Unreadable::Malformed);
        }
        Ok(Record { later_fields, ..record })
    }

    /// The edit that stores this record, unless another has come first.
    pub(crate) fn to_edit(&self, settings: &Entries) -> Edit {
        let value = versioned::encode_with_fields(self, &self.later_fields);
        Edit {
            key: AUTOPILOT_KEY.to_vec(),
            expected: settings.get(AUTOPILOT_KEY).cloned(),
            value: Some(value),
        }
    }

    pub(crate) fn retire(&mut self, node: NodeId) {
        if self.draining.remove(&node) {
            self.draining.insert(next_name(node));
        }
        self.retired.push(node);
        if self.retired.len() > MOST_RETIRED {
            self.draining.remove(&next_name(self.retired.remove(0)));
        }
    }

    /// Ends the drains of nodes that are no members, and cannot return.
    pub(crate) fn prune_drains(&mut self, members: &[NodeId]) {
        let returning: BTreeSet<NodeId> = self.retired.iter().copied().map(next_name).collect();
        self.draining.retain(|id| members.contains(id) || returning.contains(id));
    }
}

/// The name under which a forgotten node joins again. The cluster knows it in advance, so a drained
/// node is still drained from its first moment.
pub(crate) fn next_name(old: NodeId) -> NodeId {
    NodeId(*Sha256::digest(old.0).first_chunk().expect("a digest has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::id;

    /// A record with every field, as release 0.3.0 writes it.
    fn released(resizing_to: u8) -> Vec<u8> {
        let shape = [&[1; 20][..], &[1], &[2; 20], &[1, 2], &[1, resizing_to]].concat();
        [&shape[..], &[1], &[3; 20], &[4; 20], &[1], &[5; 20], &[1], &[6; 20]].concat()
    }

    fn read(bytes: &[u8]) -> Result<Record, Unreadable> {
        Record::read(&[(AUTOPILOT_KEY.to_vec(), bytes.to_vec())].into(), Some(id(1)))
    }

    #[test]
    fn the_body_keeps_its_released_layout() {
        let record = Record {
            cluster: id(1),
            first_shards: vec![id(2)],
            replicas: Some(2),
            resizing_to: Some(4),
            relocation: Some((id(3), id(4))),
            draining: [id(5)].into(),
            retired: vec![id(6)],
            later_fields: Fields::default(),
        };
        assert!(record.to_edit(&Entries::new()).value.unwrap().starts_with(&released(4)));
        assert_eq!(read(&released(4)), Ok(record));
    }

    #[test]
    fn a_truncated_or_impossible_record_is_not_empty() {
        let bytes = released(4);
        for length in 0..bytes.len() {
            assert_eq!(read(&bytes[..length]), Err(Unreadable::Malformed), "{length}");
        }
        assert_eq!(read(&released(0)), Err(Unreadable::Malformed));
    }
}
