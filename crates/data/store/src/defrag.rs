//! Active defragmentation: allocations move out of sparse spans, which go back to the system.
//!
//! A pass has three phases. It chooses the emptiest spans of each size class, as many as the others
//! have room for. It walks all keys and values, and reallocates what lies in those spans. Then it
//! returns the free pages of the spans that are still partly used.
//!
//! Nothing changes that a client, a snapshot or a slot migration can see. Not here: when a pass
//! begins, and its pace.

use crate::alloc::{compact, flush_thread_cache};
use crate::keyspace::Keyspace;
use crate::slot::SlotGuard;
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_memory::Scope;
use tessera_slot::{SLOT_COUNT, Slot};

/// The spans that one step chooses among, and the spans that it trims.
const CHOSEN_AT_ONCE: usize = 1024;
const TRIMMED_AT_ONCE: usize = 8;
/// Each sweep through the spans accepts those that are fuller by so many percent.
const PERCENT_PER_SWEEP: usize = 20;
/// The most buckets in one step.
const BUCKETS: usize = 16;
/// The most allocations in one step, which keeps a slot's lock below a millisecond.
const MOST_ALLOCATIONS: usize = 2000;

/// The work of some steps.
#[derive(Clone, Copy, Default, Debug)]
pub struct Moved {
    /// Allocations that were moved.
    pub hits: u64,
    /// Allocations that were left.
    pub misses: u64,
    /// Keys of which something was moved.
    pub key_hits: u64,
    /// Keys of which nothing was moved.
    pub key_misses: u64,
}

/// A pass of defragmentation. It must be stepped to its end.
pub struct DefragPass(Phase);

enum Phase {
    /// Choosing among the spans from `next` on that are at most `percent` full.
    Choosing {
        percent: usize,
        next: usize,
        chosen: usize,
    },
    Moving(Walk),
    Trimming {
        next: usize,
    },
}

/// The position of the walk through all keys.
#[derive(Default)]
struct Walk {
    slot: usize,
    db: usize,
    bucket: usize,
    /// Keys of the last bucket whose values need further steps.
    unfinished: Vec<(Box<[u8]>, Cursor)>,
}

impl Default for DefragPass {
    fn default() -> DefragPass {
        DefragPass(Phase::Choosing { percent: PERCENT_PER_SWEEP, next: 0, chosen: 0 })
    }
}

impl DefragPass {
    /// Takes a step that looks at about `budget` allocations under one slot's lock, and adds them
    /// to `moved`. `thread` chooses the shard of the global lock. False: the pass has ended.
    pub fn step(
        &mut self,
        keyspace: &Keyspace,
        thread: usize,
        budget: usize,
        moved: &mut Moved,
    ) -> bool {
        match &mut self.0 {
            Phase::Choosing { percent, next, chosen } if *next < compact::span_count() => {
                *chosen += compact::drain(*next..*next + CHOSEN_AT_ONCE, *percent);
                *next += CHOSEN_AT_ONCE;
            }
            Phase::Choosing { percent: percent @ ..100, next, .. } => {
                *percent += PERCENT_PER_SWEEP;
                *next = 0;
            }
            Phase::Choosing { chosen: 0, .. } | Phase::Moving(Walk { slot: SLOT_COUNT, .. }) => {
                self.stop_moving();
            }
            Phase::Choosing { .. } => {
                // Cached blocks may lie in the chosen spans.
                flush_thread_cache();
                self.0 = Phase::Moving(Walk::default());
            }
            Phase::Moving(walk) => {
                walk.step(keyspace, thread, budget, moved);
                compact::release_drained();
            }
            Phase::Trimming { next } => {
                compact::trim(*next..*next + TRIMMED_AT_ONCE);
                *next += TRIMMED_AT_ONCE;
                return *next < compact::span_count();
            }
        }
        true
    }

    /// Skips to the last phase, which moves nothing.
    pub fn stop_moving(&mut self) {
        if !matches!(self.0, Phase::Trimming { .. }) {
            flush_thread_cache();
            self.0 = Phase::Trimming { next: 0 };
        }
    }
}

impl Walk {
    fn step(&mut self, keyspace: &Keyspace, thread: usize, budget: usize, moved: &mut Moved) {
        let mut global = keyspace.enter(thread);
        let Some(mut guard) = global.lock_or_yield(Slot::from_low_bits(self.slot as u16)) else {
            return;
        };
        if self.db >= guard.databases() {
            *self = Walk { slot: self.slot + 1, ..Walk::default() };
            return;
        }
        let _scope = Scope::data();
        let mut defrag = Defrag::new(compact::is_draining);
        defrag.set_budget(budget.clamp(1, MOST_ALLOCATIONS));
        if let Some((key, mut cursor)) = self.unfinished.pop() {
            let table = guard.data.table_mut(self.db, keyspace.databases());
            if let Some(mut entry) = table.get_mut(&key, keyspace.hasher().hash(&key))
                && entry.defrag(&mut cursor, &mut defrag)
            {
                self.unfinished.push((key, cursor));
            }
        } else {
            self.move_buckets(&mut guard, &mut defrag, moved);
        }
        moved.hits += defrag.hits;
        moved.misses += defrag.misses;
    }

    fn move_buckets(&mut self, guard: &mut SlotGuard<'_>, defrag: &mut Defrag, moved: &mut Moved) {
        let table = guard.data.table_mut(self.db, guard.keyspace.databases());
        let end = table.bucket_count().min(self.bucket + BUCKETS);
        table.prefetch_walk(self.bucket..end);
        while self.bucket < end && !defrag.is_spent() {
            table.defrag_bucket(self.bucket, defrag);
            table.for_bucket_mut(self.bucket, |entry| {
                let before = defrag.hits;
                let mut cursor = Cursor::default();
                if entry.defrag(&mut cursor, defrag) {
                    self.unfinished.push((entry.key().into(), cursor));
                }
                moved.key_hits += u64::from(defrag.hits != before);
                moved.key_misses += u64::from(defrag.hits == before);
            });
            self.bucket += 1;
        }
        if self.bucket >= table.bucket_count() && self.unfinished.is_empty() {
            self.db += 1;
            self.bucket = 0;
        }
        guard.publish_layout();
    }
}
