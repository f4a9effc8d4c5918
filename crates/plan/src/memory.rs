//! Whether data fits into a node.

/// The percentage of the limit that new keys may fill. Their size is an estimate, and tables and
/// buffers grow with them.
const SAFE_PERCENT: u64 = 85;

/// The memory of a node, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// All that counts against the limit.
    pub used: u64,
    /// The part of it that a copy of the data would need.
    pub data: u64,
    /// The most that the node may use; 0 if there is no limit.
    pub limit: u64,
}

impl Memory {
    /// The bytes that the node can safely take.
    pub fn room(self) -> u64 {
        self.room_to_relieve(Memory::default())
    }

    /// The same for keys of `source`. The node may get as full as that is, or a full cluster could
    /// not grow.
    pub(crate) fn room_to_relieve(self, source: Memory) -> u64 {
        if self.limit == 0 {
            return u64::MAX;
        }
        let safe = self.limit / 100 * SAFE_PERCENT;
        let allowed = if source.used <= self.limit { safe.max(source.used) } else { safe };
        allowed.saturating_sub(self.used)
    }

    /// Whether the node could replicate `primary`, after dropping its own data.
    pub(crate) fn can_copy(self, primary: Memory) -> bool {
        let is_as_large = primary.limit > 0 && self.limit >= primary.limit;
        let emptied = Memory { used: self.used.saturating_sub(self.data), ..self };
        is_as_large || primary.data <= emptied.room()
    }
}
