//! The memory that keys take beside their names and values.
//!
//! Finding it out takes a look at every slot. MEMORY STATS does that each time, INFO and Prometheus
//! at most once a second.

use crate::Engine;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_slot::Millis;
use tessera_store::{SharedGuard, WaitBudget};

/// The time for which a survey is good, milliseconds.
const FRESH: u64 = 1000;

/// Bytes of an entry beside key and value: its header, and its moment of expiry.
const ENTRY_HEADER: u64 = 8;
const ENTRY_EXPIRY: u64 = 8;

/// The memory that the keys of one database take beside themselves.
pub struct DbOverhead {
    /// The database's number.
    pub index: usize,
    /// The number of its keys.
    pub keys: u64,
    /// Bytes of the tables' buckets.
    pub tables: u64,
    /// Buckets and headers of entries.
    pub main: u64,
    /// Moments of expiry.
    pub expires: u64,
}

/// The databases that have keys. Each slot is looked at in its own moment.
pub fn databases(
    global: &mut SharedGuard<'_>,
    count: usize,
    wait_budget: &WaitBudget,
) -> Vec<DbOverhead> {
    let mut all: Vec<DbOverhead> = (0..count)
        .map(|index| DbOverhead { index, keys: 0, tables: 0, main: 0, expires: 0 })
        .collect();
    global.for_each_free_slot(wait_budget, |guard| {
        for of in &mut all {
            let keys = guard.len(of.index) as u64;
            if keys > 0 {
                of.keys += keys;
                of.tables += guard.table_memory_of(of.index) as u64;
                of.expires += guard.expiring(of.index) as u64 * ENTRY_EXPIRY;
            }
        }
    });
    all.retain(|of| of.keys > 0);
    all.iter_mut().for_each(|of| of.main = of.tables + of.keys * ENTRY_HEADER);
    all
}

/// The overhead of all keys at the last survey.
#[derive(Default)]
pub struct KeyOverhead {
    bytes: AtomicU64,
    /// The time of the survey, Unix ms.
    surveyed: AtomicU64,
}

impl KeyOverhead {
    /// The bytes of all databases, as last surveyed.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }
}

/// Renews the [`KeyOverhead`], unless it is fresh.
pub fn survey_overhead(
    engine: &Engine,
    global: &mut SharedGuard<'_>,
    wait_budget: &WaitBudget,
    now: Millis,
) {
    let KeyOverhead { bytes, surveyed } = &engine.observed.key_overhead;
    if surveyed.load(Relaxed).abs_diff(now.0) >= FRESH {
        surveyed.store(now.0, Relaxed);
        let all = databases(global, engine.keyspace.databases(), wait_budget);
        bytes.store(all.iter().map(|db| db.main + db.expires).sum(), Relaxed);
    }
}
