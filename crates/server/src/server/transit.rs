//! The writers' side of spilling: they wake the spill thread, and wait when it is too slow.
//!
//! The threads that write check the memory budget themselves, because the spill thread may be
//! blocked by the disk. Only the spill thread lets them go on.

use crossbeam_utils::CachePadded;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_engine::{Engine, Mode};
use tessera_log::MemoryUse;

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
        // A short command can have a large value, or many parts of one, copied for a snapshot.
        let old = engine.old_values.load(Relaxed) + engine.keyspace.kept_for_snapshot();
        if end.abs_diff(self.checked_at.load(Relaxed)) >= CHECK_EVERY
            || old > MemoryUse::LEAST_BUDGET
        {
            self.checked_at.store(end, Relaxed);
            check(engine);
        }
    }
}

#[cold]
fn check(engine: &Engine) {
    let memory = engine.transit_memory(&engine.config());
    if memory.is_short() {
        engine.set_mode(Mode::SPILL_BEHIND, true);
        engine.spill.wake();
    } else if engine.spill.unspilled(MemoryUse::window(memory.budget)) > 0 {
        engine.spill.wake();
    }
}
