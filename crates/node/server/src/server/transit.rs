//! The writers' side of spilling: they wake the spill thread, and wait when it is too slow.
//!
//! The threads that write check the memory budget themselves, because the spill thread may be
//! blocked by the disk. Only the spill thread lets them go on.

use crossbeam_utils::CachePadded;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_engine::Engine;

/// The growth of the log between two checks, in bytes.
const CHECK_EVERY: u64 = 512 << 10;

/// The state that the threads which write share.
#[derive(Default)]
pub(crate) struct Transit {
    /// The log's offset at the last check.
    checked_at: CachePadded<AtomicU64>,
}

impl Transit {
    /// The log has grown, perhaps.
    #[inline]
    pub(crate) fn note_growth(&self, engine: &Engine) {
        if engine.log.spill_limit().is_none() {
            return;
        }
        let end = engine.log.offset().0;
        // A short command can delete much, or allocate much next to what was deleted.
        if end.abs_diff(self.checked_at.load(Relaxed)) >= CHECK_EVERY
            || engine.keeps_much_for_snapshot()
        {
            self.checked_at.store(end, Relaxed);
            engine.check_transit();
        }
    }
}
