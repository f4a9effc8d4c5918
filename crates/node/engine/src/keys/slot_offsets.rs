//! The last write to each slot, where replies wait for commits (`wait/durable.rs`).

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use tessera_slot::{Offset, SLOT_COUNT, Slot};

/// How far the replication log must be committed before a slot's data may be shown.
pub struct SlotOffsets {
    /// By slot: the end of the log after the last write to it. Used with the slot locked.
    last_writes: Box<[AtomicU64]>,
    /// A replica runs a command before it appends it. This is the log's end after that, or 0.
    applying: AtomicU64,
}

impl SlotOffsets {
    pub(crate) fn new() -> SlotOffsets {
        let last_writes = (0..SLOT_COUNT).map(|_| AtomicU64::new(0)).collect();
        SlotOffsets { last_writes, applying: AtomicU64::new(0) }
    }

    /// A locked slot has changed outside of a command's own writes. Its next reader depends on all
    /// of the log.
    pub(crate) fn note_change(&self, slot: Slot) {
        self.last_writes[slot.index()].store(u64::MAX, Relaxed);
    }

    /// The offset of a locked slot. `end` is the log's, and `has_changed` says that the caller has
    /// written to the slot.
    pub fn look_at(&self, slot: Slot, end: Offset, has_changed: bool) -> Offset {
        let last_write = &self.last_writes[slot.index()];
        // An offset past the end may also come from a log that was replaced by a shorter one.
        if has_changed || last_write.load(Relaxed) > end.0 {
            last_write.store(end.0, Relaxed);
        }
        Offset(last_write.load(Relaxed))
    }

    /// The offset of [`SlotOffsets::note_applying`].
    pub(crate) fn applying(&self) -> Offset {
        Offset(self.applying.load(Acquire))
    }

    /// The primary's next commands end at this offset; 0: none are running.
    pub fn note_applying(&self, end: Offset) {
        self.applying.store(end.0, Release);
    }
}
