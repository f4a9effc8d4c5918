//! Writes to slots that are about to leave this node are held back: their clients wait.
//!
//! Commands look for held slots where they ask who serves their slot (`redirect.rs`), and only
//! while there are any ([`Mode::HOLDS_SLOTS`]).

use crate::migration::handover::is_committed;
use crate::{Engine, Mode};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::sync::Arc;
use tessera_slot::{NodeId, Offset, Slot, SlotSet};

/// The slots whose writes are held back.
#[derive(Default)]
pub struct HeldSlots {
    /// By migration. A leaf.
    by_job: Mutex<Vec<(NodeId, SlotSet)>>,
    /// All of them together.
    all: ArcSwap<SlotSet>,
}

impl HeldSlots {
    #[cold]
    pub fn has(&self, slot: Slot) -> bool {
        self.all.load().contains(slot)
    }
}

/// Holds writes to some slots back until it is dropped.
pub struct SlotHold {
    engine: Arc<Engine>,
    job: NodeId,
    /// The slots, until the end of their writes is known.
    written: Option<SlotSet>,
    end: Option<Offset>,
}

impl SlotHold {
    /// Holds writes to these slots back, for the migration of this name. Some may still be under
    /// way, until [`SlotHold::take_end`] says otherwise.
    pub fn new(engine: &Arc<Engine>, job: NodeId, slots: &SlotSet) -> SlotHold {
        change_held(engine, |by_job| by_job.push((job, slots.clone())));
        SlotHold { engine: Arc::clone(engine), job, written: Some(slots.clone()), end: None }
    }

    /// The offset behind the last write to the slots. It is given once, as soon as no transaction
    /// pins them. The caller is not under the global lock.
    pub fn take_end(&mut self) -> Option<Offset> {
        let engine = &self.engine;
        let is_pinned = |slots: &SlotSet| engine.transactions.pin(|slot| slots.contains(slot));
        self.written.as_ref().filter(|slots| !is_pinned(slots))?;
        // Taking the global lock exclusively waits for every write that is under way.
        drop(engine.keyspace.enter_exclusive());
        self.written.take_if(|slots| !is_pinned(slots))?;
        self.end = Some(engine.log.offset());
        self.end
    }

    /// Whether the last write to the slots is committed. Otherwise a successor could still have a
    /// prepared transaction whose writes have left with the slots.
    pub fn is_committed(&self) -> bool {
        self.end.is_some_and(|end| is_committed(&self.engine, end))
    }
}

impl Drop for SlotHold {
    fn drop(&mut self) {
        change_held(&self.engine, |by_job| by_job.retain(|(job, _)| *job != self.job));
    }
}

fn change_held(engine: &Engine, change: impl FnOnce(&mut Vec<(NodeId, SlotSet)>)) {
    let held = &engine.migration.slots.held;
    let mut by_job = held.by_job.lock();
    change(&mut by_job);
    let all: SlotSet = by_job.iter().flat_map(|(_, slots)| slots.iter()).collect();
    held.all.store(Arc::new(all));
    engine.set_mode(Mode::HOLDS_SLOTS, !by_job.is_empty());
}
