//! The bytes that a slot's commands have received and sent (CLUSTER SLOT-STATS).
//!
//! The counters share the cache line of the slot's mutex, so counting costs no cache miss
//! (`bench/overhead.py slot_stats`). They have 32 bits each.
//!
//! Not here: larger counts and times, which `engine` keeps for each thread.

use crate::{Keyspace, SlotGuard};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use tessera_slot::Slot;

/// Bytes received and sent. They are raised under the slot's mutex, and read without it.
#[derive(Default)]
pub(crate) struct Traffic([AtomicU32; 2]);

impl SlotGuard<'_> {
    /// Counts the bytes of a request and its reply. False: they do not fit, and are not counted.
    #[inline]
    pub fn add_traffic(&self, request: usize, reply: usize) -> bool {
        let [received, sent] = self.keyspace.traffic(self.slot());
        let sums = (u32::try_from(received + request as u64), u32::try_from(sent + reply as u64));
        let (Ok(received), Ok(sent)) = sums else { return false };
        let counters = &self.keyspace.cell(self.slot()).traffic.0;
        counters[0].store(received, Relaxed);
        counters[1].store(sent, Relaxed);
        true
    }
}

impl Keyspace {
    /// A slot's bytes received and sent since the last [`Keyspace::take_traffic`].
    #[inline]
    pub fn traffic(&self, slot: Slot) -> [u64; 2] {
        let [received, sent] = &self.cell(slot).traffic.0;
        [received.load(Relaxed).into(), sent.load(Relaxed).into()]
    }

    /// As [`Keyspace::traffic`], and begins at 0 again. If the caller has not locked the slot, a
    /// command of the same moment may keep the old counts.
    pub fn take_traffic(&self, slot: Slot) -> [u64; 2] {
        self.cell(slot).traffic.0.each_ref().map(|counter| counter.swap(0, Relaxed).into())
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
        let (keyspace, most) = (Keyspace::new(options), u32::MAX as usize);
        let guard = SlotGuard::new(&keyspace, Slot::MAX);
        assert!(guard.add_traffic(3, most - 1) && guard.add_traffic(4, 1));
        assert!(!guard.add_traffic(1, 1) && !guard.add_traffic(most, 0));
        assert_eq!(keyspace.take_traffic(Slot::MAX), [7, most as u64]);
        assert_eq!(keyspace.traffic(Slot::MAX), [0, 0]);
    }
}
