//! Whether data fits into a node.

/// The percentage of the limit that new keys may fill. Their size is an estimate, and tables grow
/// with them.
const SAFE_PERCENT: u64 = 85;
/// A cache counts as full from this part of its limit on.
const FULL: f64 = 0.9;

/// The memory of a node, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// All that counts against the limit: the data, and on Redis and up to 0.4.0 some buffers too.
    pub used: u64,
    /// The part of it that a copy of the data would need.
    pub data: u64,
    /// The most that the node may use; 0 if there is no limit.
    pub limit: u64,
    /// At the limit it evicts any key, so it always has room for more.
    pub evicts: bool,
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

    /// The bytes of the largest slot of `source` that the node can take, if need be by evicting.
    pub(crate) fn largest_slot(self, source: Memory) -> u64 {
        let emptied = if self.evicts { self.emptied() } else { self };
        emptied.room_to_relieve(source)
    }

    /// The part of the limit that is in use.
    pub fn fill(self) -> f64 {
        if self.limit == 0 { 0.0 } else { self.used as f64 / self.limit as f64 }
    }

    /// Whether its limit decides how much data it has.
    pub(crate) fn is_full_cache(self) -> bool {
        self.evicts && self.fill() >= FULL
    }

    fn emptied(self) -> Memory {
        Memory { used: self.used.saturating_sub(self.data), ..self }
    }

    /// Whether the node could replicate `primary`, after dropping its own data.
    pub(crate) fn can_copy(self, primary: Memory) -> bool {
        let is_as_large = primary.limit > 0 && self.limit >= primary.limit;
        is_as_large || primary.data <= self.emptied().room()
    }
}
