//! Deletes the keys of slots that this node does not serve, here and on its replicas.
//!
//! No client can change these keys any more. So the work is done in steps, and the global lock is
//! never held for long. A step notifies replicas of one slot. The tables of many slots then go
//! together.
//!
//! Not here: when a deletion begins, and what must wait for it (the driver of the cluster core).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::{Engine, Mode, SlotMigration};
use tessera_slot::{Slot, SlotSet};
use tessera_store::Flushed;

/// Slots that are emptied together, under the global lock.
const SLOTS_AT_ONCE: usize = 256;
/// Buckets of a slot whose keys replicas are asked to delete by one command.
const BUCKETS_AT_ONCE: usize = 128;

/// A deletion under way.
pub struct Deletion<'e> {
    engine: &'e Engine,
    /// The shard of the global lock of the thread that deletes.
    thread: usize,
    /// All its slots, also those that are empty by now.
    pub slots: SlotSet,
    /// The failed imports that end with it.
    pub imports: Vec<Arc<SlotMigration>>,
    /// The slots that replicas have not been notified of.
    pending: VecDeque<Slot>,
    /// The slots that replicas have been notified of, and that still have their keys here.
    propagated: Vec<Slot>,
    /// The count of snapshots before the first of these was propagated.
    snapshots: u32,
}

impl std::fmt::Debug for Deletion<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Deletion").field("slots", &self.slots).finish_non_exhaustive()
    }
}

impl<'e> Deletion<'e> {
    /// A deletion without slots, for the calling thread.
    pub fn new(engine: &'e Engine, thread: usize) -> Deletion<'e> {
        let (imports, pending, propagated) = Default::default();
        Deletion {
            engine,
            thread,
            slots: SlotSet::EMPTY,
            imports,
            pending,
            propagated,
            snapshots: 0,
        }
    }

    /// Adds slots. Returns the first new one that has keys, and the number of further ones.
    pub fn add(&mut self, slots: &SlotSet) -> Option<(Slot, usize)> {
        let keyspace = &self.engine.keyspace;
        let waiting: SlotSet = self.pending.iter().copied().collect();
        let before = self.pending.len();
        for slot in slots.iter() {
            self.slots.insert(slot);
            if !waiting.contains(slot) && keyspace.peek_len(slot) > 0 {
                self.pending.push_back(slot);
            }
        }
        self.pending.get(before).map(|first| (*first, self.pending.len() - before - 1))
    }

    /// About how many keys are left.
    pub fn keys(&self) -> usize {
        self.pending.iter().map(|slot| self.engine.keyspace.peek_len(*slot)).sum()
    }

    /// Whether only [`Deletion::finish`] is left.
    pub fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    /// Deletes a little. True if the readers of the log are to be woken.
    pub fn step(&mut self) -> bool {
        let Some(slot) = self.pending.pop_front() else { return false };
        let engine = self.engine;
        if self.propagated.is_empty() {
            self.snapshots = engine.keyspace.snapshots_begun();
        }
        // Even a closed log gets the deletion, or its readers would keep the keys.
        let databases = engine.keyspace.enter_to_wait(self.thread).lock(slot).databases();
        (0..databases).for_each(|db| self.propagate_deletion(slot, db));
        self.propagated.push(slot);
        let is_batch_full = self.propagated.len() == SLOTS_AT_ONCE || self.pending.is_empty();
        if is_batch_full {
            self.flush();
        }
        is_batch_full
    }

    /// Deletes all that is left. Ends the failed imports.
    pub fn finish(&mut self) {
        while !self.is_done() {
            self.step();
        }
        let engine = self.engine;
        engine.stats.thread(self.thread).dirty.fetch_add(1, Relaxed);
        let global = engine.keyspace.enter(self.thread);
        self.imports.drain(..).for_each(|job| engine.end_import(&job));
        drop(global);
    }

    fn flush(&mut self) {
        let engine = self.engine;
        let (mut global, mut flushed) = (engine.enter_exclusive(), Flushed::default());
        if engine.keyspace.snapshots_begun() != self.snapshots {
            // A new snapshot has the keys, and its reader has missed their deletion.
            self.propagated.drain(..).for_each(|slot| self.pending.push_front(slot));
            return;
        }
        self.propagated.drain(..).for_each(|slot| global.flush_slot(slot, None, &mut flushed));
        drop(global);
        engine.keyspace.discards().flushed(flushed);
    }

    fn propagate_deletion(&self, slot: Slot, db: usize) {
        let engine = self.engine;
        let verb = tessera_engine::deletion(engine.config().memory.lazyfree_lazy_server_del);
        let mut cursor = 0;
        loop {
            let mut global = engine.keyspace.enter_to_wait(self.thread);
            if engine.mode().intersects(Mode::REPLICA) || !engine.log.is_active() {
                return;
            }
            let (mut bytes, mut ends) = (Vec::new(), vec![0]);
            let next = global.lock(slot).keys_from(db, cursor, BUCKETS_AT_ONCE, |key| {
                bytes.extend_from_slice(key);
                ends.push(bytes.len());
            });
            let keys = ends.windows(2).map(|pair| &bytes[pair[0]..pair[1]]);
            let command: Vec<&[u8]> = std::iter::once(verb).chain(keys).collect();
            if command.len() > 1 {
                engine.log.append_command(db as u32, &command);
            }
            if next == 0 {
                return;
            }
            cursor = next;
        }
    }
}
