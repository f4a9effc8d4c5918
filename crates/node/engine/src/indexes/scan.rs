//! One pass through all slots, which finds the documents of new indexes.
//!
//! An index joins the newest scan if that has not begun. So the indexes of loaded data share one
//! pass, and so do those that are created while earlier ones are being built.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

/// A walk through all keys that builds some new indexes.
pub struct Scan {
    /// It takes no further index. This is set under `Indexes::retired`.
    pub has_begun: AtomicBool,
    /// It waits for memory that may not come.
    pub is_paused: AtomicBool,
    is_done: AtomicBool,
    /// A leaf.
    places: Mutex<Places>,
}

struct Places {
    unscanned: SlotSet,
    /// The first slot that has not been begun, and the cursors of those that have paused.
    next: u16,
    paused: Vec<(Slot, u64)>,
}

impl Default for Scan {
    fn default() -> Scan {
        Scan {
            has_begun: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            is_done: AtomicBool::new(false),
            places: Mutex::new(Places { unscanned: SlotSet::FULL, next: 0, paused: Vec::new() }),
        }
    }
}

impl Scan {
    /// Whether it has been through all slots.
    pub fn is_done(&self) -> bool {
        self.is_done.load(SeqCst)
    }

    /// The part of the slots that have been scanned; `None`: all.
    pub(crate) fn progress(&self) -> Option<f64> {
        let left = if self.is_done() { 0 } else { self.places.lock().unscanned.len() };
        (left > 0).then(|| 1.0 - left as f64 / SLOT_COUNT as f64)
    }

    pub(crate) fn has_passed(&self, slots: &SlotSet) -> bool {
        self.is_done() || self.places.lock().unscanned.combined(slots, |a, b| a & b).is_empty()
    }

    /// A slot and a cursor for one step, which [`Scan::end_step`] must follow.
    pub fn begin_step(&self) -> Option<(Slot, u64)> {
        let mut places = self.places.lock();
        places.paused.pop().or_else(|| {
            let slot = Slot::new(places.next)?;
            places.next += 1;
            Some((slot, 0))
        })
    }

    /// `cursor` is `None` at the end of the slot. Returns whether this step has ended the scan.
    pub fn end_step(&self, slot: Slot, cursor: Option<u64>) -> bool {
        let mut places = self.places.lock();
        if let Some(cursor) = cursor {
            places.paused.push((slot, cursor));
            return false;
        }
        places.unscanned.remove(slot);
        let is_done = places.next as usize == SLOT_COUNT && places.unscanned.is_empty();
        self.is_done.store(is_done, SeqCst);
        is_done
    }
}
