//! Readers of the log that lag on a machine that is nearly full.
//!
//! The append-only file holds writes back, and a replica is disconnected as at its output limit.
//! Writers also wait themselves, since they could fill the machine before another thread reacts.
//! Their threshold is the highest, so they never wait for a reader that may stay as it is.

use crate::Engine;

/// A reader may lag by so many bytes, however full the machine is.
const LEAST_LAG: u64 = 4 << 20;

impl Engine {
    /// Whether the machine lacks the memory to keep so many bytes for a reader.
    #[inline]
    pub fn lacks_room_for_lag(&self, lag: u64) -> bool {
        lag > LEAST_LAG && self.budget.is_nearly_full()
    }

    /// The same for a replica. The backlog is kept anyway, and a node that spills has other limits.
    #[inline]
    pub fn lacks_room_for_replica(&self, lag: u64) -> bool {
        self.lacks_room_for_lag(lag)
            && self.log.spill_limit().is_none()
            && lag - LEAST_LAG > self.log.backlog_limit()
    }

    /// Whether writers wait for a reader, if the machine is nearly full. A snapshot is one too. It
    /// keeps the values that are evicted before it has them.
    #[cold]
    pub(super) fn awaits_readers(&self) -> bool {
        self.lacks_room_for_replica(self.log.kept().saturating_sub(LEAST_LAG))
            || self.keeps_much_for_snapshot() && self.log.spill_limit().is_none()
    }
}
