//! The bytes that a slot's commands have received and sent (CLUSTER SLOT-STATS).
//!
//! The counters share the cache line of the slot's mutex, so counting costs no cache miss
//! (`bench/overhead.py slot_stats`). They have 31 bits each.
//!
//! Not here: larger counts and times, which `engine` keeps for each thread.

use crate::{Keyspace, SlotGuard};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_slot::Slot;

/// The least count that does not fit. This bit is clear between additions, so none carries over.
const FULL: u64 = 1 << 31;

/// Bytes received in the low half, and bytes sent in the high half. They are raised under the
/// slot's mutex, and read without it.
#[derive(Default)]
pub(crate) struct Traffic(AtomicU64);

fn unpack(word: u64) -> [u64; 2] {
    [word % FULL, word >> 32]
}

impl SlotGuard<'_> {
    /// Counts the bytes of a request and its reply. False: they do not fit, and are not counted.
    #[inline]
    pub fn add_traffic(&self, request: usize, reply: usize) -> bool {
        let (request, reply) = (request as u64, reply as u64);
        let counter = &self.keyspace.cell(self.slot()).traffic.0;
        let word = counter.load(Relaxed).wrapping_add(request | reply << 32);
        let fits = request | reply < FULL && word & (FULL | FULL << 32) == 0;
        if fits {
            counter.store(word, Relaxed);
        }
        fits
    }
}

impl Keyspace {
    /// A slot's bytes received and sent since the last [`Keyspace::take_traffic`].
    #[inline]
    pub fn traffic(&self, slot: Slot) -> [u64; 2] {
        unpack(self.cell(slot).traffic.0.load(Relaxed))
    }

    /// As [`Keyspace::traffic`], and begins at 0 again. The caller has locked the slot.
    pub fn take_traffic(&self, slot: Slot) -> [u64; 2] {
        unpack(self.cell(slot).traffic.0.swap(0, Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KeyspaceOptions, Placement};

    #[test]
    fn counts_that_do_not_fit_change_nothing() {
        let options =
            KeyspaceOptions { databases: 1, threads: 1, seed: 1, placement: Placement::Cluster };
        let (keyspace, most) = (Keyspace::new(options), FULL as usize - 1);
        let guard = SlotGuard::new(&keyspace, Slot::MAX);
        assert!(guard.add_traffic(3, most - 1) && guard.add_traffic(4, 1));
        assert!(!guard.add_traffic(1, 1) && !guard.add_traffic(most, 0));
        assert_eq!(keyspace.take_traffic(Slot::MAX), [7, most as u64]);
        assert_eq!(keyspace.traffic(Slot::MAX), [0, 0]);
    }
}
