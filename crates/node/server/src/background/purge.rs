//! Large blocks that were freed go back to the system.
//!
//! mimalloc does that by itself only while memory is taken and freed, and a block that one thread
//! frees waits for the thread that allocated it. An idle server would keep the memory of a burst.
//! A purge visits each of a thread's large blocks, so it runs only when much seems to be free.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// How often a background thread purges its own heap.
pub(crate) const PURGE_PERIOD: Duration = Duration::from_secs(1);
/// Threads purge when so many resident bytes are unaccounted for, and this part of the others.
const LEAST_BYTES: u64 = 8 << 20;
const PART: u64 = 16;

/// When threads are to purge their heaps.
#[derive(Default)]
pub(crate) struct Purge {
    rounds: AtomicU64,
}

impl Purge {
    /// Once a second: so many bytes are resident, and so many of them are used or fragmented.
    pub(crate) fn note(&self, resident: u64, accounted: u64) {
        if resident.saturating_sub(accounted) >= LEAST_BYTES.max(accounted / PART) {
            self.ask();
        }
    }

    /// All threads are to purge their heaps.
    pub(crate) fn ask(&self) {
        self.rounds.fetch_add(1, Relaxed);
    }

    /// Lets the calling thread give back what it can, if that is due. `seen` is the thread's own.
    pub(crate) fn take_part(&self, seen: &mut u64) -> bool {
        let rounds = self.rounds.load(Relaxed);
        let is_due = std::mem::replace(seen, rounds) != rounds;
        if is_due {
            tessera_store::give_back_freed();
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_purge_when_much_resident_memory_is_unaccounted_for() {
        let purge = Purge::default();
        let mut seen = 0;
        for (resident, accounted, is_due) in [
            (9, 2, false),
            (30, 2, true),
            (1050, 1000, false),
            (1100, 1000, true),
            (50, 100, false),
        ] {
            purge.note(resident << 20, accounted << 20);
            assert_eq!(purge.take_part(&mut seen), is_due, "{resident} for {accounted}");
        }
    }
}
