//! The buffers of a migration or an append-only file rewrite, which `maxmemory` does not count.
//!
//! Otherwise keys would be evicted for writes that wait for the target. Each eviction is one more
//! such write, so a node at its limit could lose all its keys.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// One job's part of the engine's total. It is taken back when this is dropped.
pub(crate) struct Uncounted<'a> {
    total: &'a AtomicU64,
    own: u64,
}

impl<'a> Uncounted<'a> {
    pub(crate) fn new(total: &'a AtomicU64) -> Uncounted<'a> {
        Uncounted { total, own: 0 }
    }

    /// The buffers have this many bytes of room.
    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.own, bytes as u64);
        self.total.fetch_add(self.own.wrapping_sub(before), Relaxed);
    }
}

impl Drop for Uncounted<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}
