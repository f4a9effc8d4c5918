//! Counting keys, for DBSIZE and INFO.
//!
//! The counts of each group of slots are remembered until a slot of it is locked again. Frequent
//! counting is therefore cheap, and writers share no counter.

use crate::keyspace::SharedGuard;
use crate::slot::SlotData;
use crate::wait_budget::WaitBudget;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use tessera_slot::{SLOT_COUNT, Slot};

/// The slots in a group.
const GROUP: usize = 64;
const GROUPS: usize = SLOT_COUNT / GROUP;
const USUAL_DATABASES: usize = 16;

/// How many keys there are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counted {
    /// All keys.
    pub keys: usize,
    /// Keys that expire.
    pub expiring: usize,
    /// Keys of whose elements some expire by themselves.
    pub aging: usize,
}

impl Counted {
    fn add(&mut self, other: Counted) {
        self.keys += other.keys;
        self.expiring += other.expiring;
        self.aging += other.aging;
    }
}

/// The results of earlier counts.
pub(crate) struct Counts {
    /// For each slot, the keys and the expiring keys of database 0 in 32 bits each.
    slots: Box<[AtomicU64]>,
    /// For each group, whether its counts in `groups` still hold.
    is_valid: Box<[AtomicBool; GROUPS]>,
    /// For each group, the counts by database. Nobody waits for this mutex.
    groups: Mutex<Vec<Vec<Counted>>>,
}

impl Counts {
    pub(crate) fn new(databases: usize) -> Counts {
        // If the first count allocated these, INFO could cause evictions.
        let sums = vec![Counted::default(); databases.min(USUAL_DATABASES)];
        Counts {
            slots: (0..SLOT_COUNT).map(|_| AtomicU64::new(0)).collect(),
            is_valid: Box::new([const { AtomicBool::new(false) }; GROUPS]),
            groups: Mutex::new(vec![sums; GROUPS]),
        }
    }

    /// Notes that a slot was locked, and so may change.
    #[inline]
    pub(crate) fn invalidate(&self, slot: Slot) {
        let is_valid = &self.is_valid[slot.index() / GROUP];
        if is_valid.load(Relaxed) {
            is_valid.store(false, Relaxed);
        }
    }

    pub(crate) fn invalidate_all(&self) {
        self.is_valid.iter().for_each(|is_valid| is_valid.store(false, Release));
    }

    /// Adds a slot's keys to the sums by database.
    fn add(&self, slot: Slot, data: &SlotData, sums: &mut Vec<Counted>) {
        sums.resize(sums.len().max(data.table_count()), Counted::default());
        for (db, table) in data.tables() {
            sums[db].add(Counted {
                keys: table.len(),
                expiring: table.marked(),
                aging: table.aging(),
            });
        }
        let both = (data.first.len() as u64) << 32 | data.first.marked() as u64;
        self.slots[slot.index()].store(both, Relaxed);
    }

    /// The keys that database 0 had in a slot when it was last counted.
    pub(crate) fn last(&self, slot: Slot) -> Counted {
        let both = self.slots[slot.index()].load(Relaxed);
        Counted { keys: (both >> 32) as usize, expiring: both as u32 as usize, aging: 0 }
    }
}

impl SharedGuard<'_> {
    /// Counts the keys of some databases. Each slot is counted at its own moment; one that somebody
    /// has locked for long counts as it was counted last, which is only known of database 0. Hidden
    /// ones do not count.
    pub fn count(&mut self, dbs: Range<usize>, wait_budget: &WaitBudget) -> Vec<Counted> {
        let counts = self.keyspace().counts();
        let mut remembered = counts.groups.try_lock();
        let mut own = Vec::new();
        let mut all = vec![Counted::default(); dbs.len()];
        for (group, is_valid) in counts.is_valid.iter().enumerate() {
            let sums = match &mut remembered {
                Some(groups) => {
                    if !is_valid.load(Relaxed) {
                        // This comes first: a slot that is locked after its count undoes it.
                        is_valid.swap(true, Acquire);
                        self.count_group(group, &mut groups[group], wait_budget);
                    }
                    &groups[group]
                }
                None => {
                    self.count_group(group, &mut own, wait_budget);
                    &own
                }
            };
            all.iter_mut().zip(sums.iter().skip(dbs.start)).for_each(|(all, &sum)| all.add(sum));
        }
        all
    }

    fn count_group(&self, group: usize, sums: &mut Vec<Counted>, wait_budget: &WaitBudget) {
        let keyspace = self.keyspace();
        let counts = keyspace.counts();
        sums.clear();
        sums.push(Counted::default());
        let slots = (group * GROUP..(group + 1) * GROUP).map(|at| Slot::from_low_bits(at as u16));
        for slot in slots.filter(|&slot| !keyspace.is_hidden(slot)) {
            if let Some(data) = keyspace.cell(slot).lock_within(wait_budget) {
                counts.add(slot, &data, sums);
            } else {
                sums[0].add(counts.last(slot));
                counts.invalidate(slot);
            }
        }
    }
}
