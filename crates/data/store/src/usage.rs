//! The raw figures of a slot's load and size. `engine` averages and keeps them.

use crate::alloc::block_size;
use crate::keyspace::SharedGuard;
use crate::slot::SlotGuard;
use crate::wait_budget::WAIT;
use tessera_slot::Slot;

/// The elements by which a collection's size is estimated.
const SAMPLED_ELEMENTS: usize = 16;

/// The counters of a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotCounts {
    /// The slot.
    pub slot: Slot,
    /// Its keys in all databases.
    pub keys: u64,
    /// The lookups of its keys since the last count, if this node serves it.
    pub accesses: u32,
}

impl SharedGuard<'_> {
    /// Takes the counters of the slots that have keys or accesses, in slot order. A slot that is
    /// locked keeps its accesses for the next time, and is added to `locked`.
    pub fn take_slot_counts(&self, locked: &mut Vec<Slot>) -> Vec<SlotCounts> {
        let keyspace = self.keyspace();
        let mut all = Vec::new();
        for slot in Slot::all() {
            let Some(data) = keyspace.cell(slot).try_lock() else {
                locked.push(slot);
                continue;
            };
            let keys = data.tables().map(|(_, table)| table.len() as u64).sum();
            let accesses = data.accesses.take();
            let is_served = accesses > 0 && data.is_owned() && !keyspace.is_hidden(slot);
            drop(data);
            if keys > 0 || is_served {
                all.push(SlotCounts { slot, keys, accesses: if is_served { accesses } else { 0 } });
            }
        }
        all
    }

    /// Locks a slot, unless a long command has it.
    pub fn lock_soon(&self, slot: Slot) -> Option<SlotGuard<'_>> {
        self.try_lock(slot).or_else(|| {
            let data = self.keyspace().cell(slot).try_lock_for(WAIT)?;
            Some(SlotGuard::of(self.keyspace(), slot, data))
        })
    }
}

impl SlotGuard<'_> {
    /// Calls `see` with each key and its bytes in some buckets of a database: at most `buckets`,
    /// from the cursor on. Returns the next cursor, which is 0 after the last bucket.
    pub fn measure_keys(
        &self,
        db: usize,
        cursor: usize,
        buckets: usize,
        see: &mut dyn FnMut(&[u8], usize),
    ) -> usize {
        let Some(table) = self.data.table(db) else { return 0 };
        let end = (cursor + buckets).min(table.bucket_count());
        table.prefetch_walk(cursor.min(end)..end);
        for bucket in cursor..end {
            table.for_bucket(bucket, |entry| {
                see(entry.key(), block_size(entry.allocated(SAMPLED_ELEMENTS)));
            });
        }
        if end >= table.bucket_count() { 0 } else { end }
    }
}
