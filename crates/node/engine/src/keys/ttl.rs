//! The average time to live of each database's keys, as the walk of active expiry finds it.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The times to live of some keys.
#[derive(Clone, Copy, Default)]
pub(crate) struct TtlSum {
    millis: u128,
    keys: u64,
}

impl TtlSum {
    /// The number of keys.
    pub(crate) fn keys(self) -> u64 {
        self.keys
    }

    /// Adds a key.
    pub(crate) fn add(&mut self, millis: u64) {
        self.millis += u128::from(millis);
        self.keys += 1;
    }
}

/// The sums of two rounds through all slots, by database.
#[derive(Default)]
struct Rounds {
    last: BTreeMap<usize, TtlSum>,
    current: BTreeMap<usize, TtlSum>,
}

/// The findings of the walk. Only the walk and INFO take the mutex.
#[derive(Default)]
pub struct Ttls(Mutex<Rounds>);

impl Ttls {
    /// Adds the keys that a step has seen.
    pub(crate) fn note(&self, db: usize, seen: TtlSum) {
        if seen.keys > 0 {
            let mut rounds = self.0.lock();
            let sum = rounds.current.entry(db).or_default();
            sum.millis += seen.millis;
            sum.keys += seen.keys;
        }
    }

    /// Replaces the last round's findings by those of the current one.
    pub(crate) fn end_round(&self) {
        let mut rounds = self.0.lock();
        rounds.last = std::mem::take(&mut rounds.current);
    }

    /// A database's average in milliseconds; 0: the walk has seen no key that expires.
    pub fn average(&self, db: usize) -> u64 {
        let rounds = self.0.lock();
        let sum = rounds.last.get(&db).or_else(|| rounds.current.get(&db));
        sum.map_or(0, |sum| (sum.millis / u128::from(sum.keys)) as u64)
    }
}
