//! Counts of the values of a type, which decide whether a replica may lack that type.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The parts of each count, which keep threads off each other's cache lines. A prime.
const PARTS: usize = 17;

#[derive(Debug)]
#[repr(align(64))]
struct Stripe {
    made: AtomicU64,
    dropped: AtomicU64,
}

/// The counters of one type.
#[derive(Debug)]
pub struct Counts([Stripe; PARTS]);

/// The values of one type since the process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Census {
    /// The values that were made.
    pub made: u64,
    /// The values that were dropped.
    pub dropped: u64,
}

impl Counts {
    /// Counters at zero, for a static.
    pub const fn zero() -> Counts {
        Counts([const { Stripe { made: AtomicU64::new(0), dropped: AtomicU64::new(0) } }; PARTS])
    }

    /// Counts the values, including copies outside the keyspace.
    pub fn census(&self) -> Census {
        let dropped = self.0.iter().map(|part| part.dropped.load(Relaxed)).sum();
        let made = self.0.iter().map(|part| part.made.load(Relaxed)).sum();
        Census { made, dropped }
    }

    pub(crate) fn count_made(&self) {
        self.part().made.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_dropped(&self) {
        self.part().dropped.fetch_add(1, Relaxed);
    }

    /// The part for the calling thread, chosen by the address of its stack.
    fn part(&self) -> &Stripe {
        &self.0[((&raw const self).addr() >> 20) % PARTS]
    }
}
