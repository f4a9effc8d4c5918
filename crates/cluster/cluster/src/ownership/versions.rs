//! The committed entries that this node has heard of, and their meaning for its own shard.

use super::table::SlotTable;
use crate::node::ShardId;
use crate::slot_sets::union;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use tessera_slot::{SlotRange, SlotSet};

/// The committed entries, with the sets that each packet is checked against.
#[derive(Clone, Debug, Default)]
pub(crate) struct Versions {
    table: SlotTable,
    digest: u64,
    /// The slots whose entry is binding, in total and by the shard that lists them.
    binding: SlotSet,
    by_shard: BTreeMap<ShardId, Vec<SlotRange>>,
    /// The revision of the node table that was last found to list every slot in its shard.
    pub(super) placed_at: Option<u64>,
}

impl Versions {
    pub(crate) fn new(table: SlotTable) -> Versions {
        let mut versions = Versions::default();
        if table.is_empty() {
            return versions;
        }
        for (range, entry) in table.iter().filter(|(_, entry)| entry.owner.is_binding()) {
            versions.by_shard.entry(entry.owner.listed_at()).or_default().push(range);
            versions.binding.insert_range(range);
        }
        let hash = Sha256::digest(table.to_text());
        versions.digest = u64::from_be_bytes(std::array::from_fn(|at| hash[at]));
        versions.table = table;
        versions
    }

    pub(crate) fn table(&self) -> &SlotTable {
        &self.table
    }

    /// A hash of the table; 0 if it is empty.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn binding(&self) -> &SlotSet {
        &self.binding
    }

    pub(crate) fn by_shard(&self) -> &BTreeMap<ShardId, Vec<SlotRange>> {
        &self.by_shard
    }

    /// The slots that a shard lists by their entries.
    pub(crate) fn listed_at(&self, shard: ShardId) -> SlotSet {
        self.by_shard.get(&shard).into_iter().flatten().copied().collect()
    }
}

/// The slots of this shard whose handover is not decided. It neither serves nor deletes them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Undecided {
    /// This primary is checking that they are empty.
    pub(crate) checked: SlotSet,
    /// The shard's record has an entry that is not known to be committed.
    pub(crate) proposed: SlotSet,
    /// Released by this shard.
    pub(crate) outgoing: SlotSet,
    /// Released to this shard.
    pub(crate) incoming: SlotSet,
    /// The released slots that have waited for longer than the node timeout.
    pub(crate) overdue: SlotSet,
}

impl Undecided {
    pub(crate) fn released(&self) -> SlotSet {
        union(&self.outgoing, &self.incoming)
    }

    pub(crate) fn all(&self) -> SlotSet {
        union(&union(&self.checked, &self.proposed), &self.released())
    }
}
