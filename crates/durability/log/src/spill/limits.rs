//! How much memory and disk space data in transit may take.

const MIB: u64 = 1 << 20;

/// The limits for one step of the spiller, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpillLimits {
    /// The files do not grow beyond this.
    pub target: u64,
    /// Transfers are given up until the files take no more than this.
    pub most: u64,
    /// The part of the replication log before the backlog that stays in memory.
    pub window: u64,
    /// The size of a write to a file.
    pub block: usize,
    /// Whether memory is over its budget, so that writers wait.
    pub is_memory_short: bool,
}

/// The state of the file system that holds the data files, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    /// Its size.
    pub total: u64,
    /// The space that is free, or taken by this node's spilled data.
    pub available: u64,
    /// The space that the next snapshot or rewrite may need.
    pub next_rewrite: u64,
    /// `repl-spill-limit`; `None`: half of the available space.
    pub configured: Option<u64>,
}

impl DiskSpace {
    /// The space that stays free for what the data files take between two checks.
    fn margin(&self) -> u64 {
        (self.total / 4).min(256 * MIB)
    }

    /// As [`SpillLimits::target`]. It leaves room for the next rewrite.
    pub fn target(&self) -> u64 {
        let spare = self.available.saturating_sub(self.next_rewrite + self.margin());
        spare.min(self.configured.unwrap_or(self.available / 2))
    }

    /// As [`SpillLimits::most`]. A running rewrite may use its room without ending a transfer.
    pub fn most(&self) -> u64 {
        self.available.saturating_sub(self.margin()).min(self.configured.unwrap_or(u64::MAX))
    }
}

/// The state of a node's memory, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct MemoryUse {
    /// `maxmemory`; 0: no limit.
    pub limit: u64,
    /// The bytes by which data in transit may exceed the limit, or that it may take without one.
    pub budget: u64,
    /// All memory in use.
    pub used: u64,
    /// The part of the log that is due to spill, and the copies of old values for a snapshot.
    pub in_transit: u64,
    /// The data that has left the keyspace, and that a snapshot still needs: large values, their
    /// replaced parts, and flushed tables.
    pub deleted: u64,
}

impl MemoryUse {
    /// The smallest budget.
    pub const LEAST_BUDGET: u64 = 8 * MIB;

    /// The budget for this `maxmemory`. Without one, it is Redis' default limit for a replica.
    pub fn budget(limit: u64) -> u64 {
        match limit {
            0 => 256 * MIB,
            _ => (limit / 16).max(Self::LEAST_BUDGET),
        }
    }

    /// As [`SpillLimits::window`], for this budget.
    pub fn window(budget: u64) -> u64 {
        (budget / 2).min(32 * MIB)
    }

    /// Whether writers must wait. Data in transit may use all the room below `maxmemory`.
    pub fn is_short(&self) -> bool {
        self.exceeds(self.budget)
    }

    /// Whether a snapshot must be given up, because a write that cannot wait is copying data for
    /// it. The Helm chart leaves a third of `maxmemory`, and this is at a quarter.
    pub fn is_exhausted(&self) -> bool {
        self.limit > 0 && self.exceeds(4 * self.budget)
    }

    fn exceeds(&self, budget: u64) -> bool {
        match self.limit {
            // The deleted data cannot outgrow the data that the snapshot began with.
            0 => self.in_transit > budget,
            limit => self.in_transit + self.deleted > budget && self.used > limit + budget,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_leave_room_for_the_next_rewrite() {
        for (available, next_rewrite, configured, target, most) in [
            (10_000, 1000, None, 5000, 9744),
            (10_000, 1000, Some(8000), 8000, 8000),
            (10_000, 1000, Some(100), 100, 100),
            (2000, 1000, None, 744, 1744),
            (1200, 1000, None, 0, 944),
            (200, 1000, Some(8000), 0, 0),
        ] {
            let space = DiskSpace {
                total: 20_000 * MIB,
                available: available * MIB,
                next_rewrite: next_rewrite * MIB,
                configured: configured.map(|limit: u64| limit * MIB),
            };
            assert_eq!((space.target() / MIB, space.most() / MIB), (target, most), "{space:?}");
        }
    }

    #[test]
    fn writers_wait_only_if_data_in_transit_takes_the_process_over_its_budget() {
        for (limit, used, in_transit, deleted, is_short) in [
            (1600, 1650, 500, 0, false),
            (1600, 1701, 101, 0, true),
            (1600, 1701, 0, 101, true),
            // The keys are over the limit, which is for eviction to fix.
            (1600, 3000, 50, 0, false),
            (0, 3000, 256, 1000, false),
            (0, 3000, 257, 0, true),
        ] {
            let [limit, used, in_transit, deleted] =
                [limit, used, in_transit, deleted].map(|mebibytes: u64| mebibytes * MIB);
            let budget = MemoryUse::budget(limit);
            let memory = MemoryUse { limit, budget, used, in_transit, deleted };
            assert_eq!(memory.is_short(), is_short, "{memory:?}");
        }
    }

    #[test]
    fn memory_is_exhausted_a_quarter_above_the_limit() {
        for (limit, used, deleted, is_exhausted) in [
            (1600, 2001, 401, true),
            (1600, 2000, 1500, false),
            (1600, 3000, 400, false),
            (0, 9000, 4000, false),
        ] {
            let [limit, used, deleted] = [limit, used, deleted].map(|it: u64| it * MIB);
            let budget = MemoryUse::budget(limit);
            let memory = MemoryUse { limit, budget, used, in_transit: 0, deleted };
            assert_eq!(memory.is_exhausted(), is_exhausted, "{memory:?}");
        }
    }
}
