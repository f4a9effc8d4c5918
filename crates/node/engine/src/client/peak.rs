//! Peaks of memory: of the whole process, and of buffers that are gone when somebody asks.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_slot::Millis;

/// A size is remembered for this many seconds, as in Redis.
const SECONDS: u64 = 8;

/// The peaks of the last seconds. Each word has its Unix second above 32 bits of size.
#[derive(Debug, Default)]
pub struct RecentPeak([AtomicU64; SECONDS as usize]);

impl RecentPeak {
    /// Notes a size. Only a new peak writes to shared memory.
    pub fn note(&self, bytes: usize, now: Millis) {
        let second = now.0 / 1000;
        let new = second << 32 | u64::from(u32::try_from(bytes).unwrap_or(u32::MAX));
        let raise = |old: u64| (old >> 32 != second || old < new).then_some(new);
        let _ = self.0[(second % SECONDS) as usize].try_update(Relaxed, Relaxed, raise);
    }

    /// The largest recent size.
    pub fn bytes(&self, now: Millis) -> u64 {
        let words = self.0.iter().map(|word| word.load(Relaxed));
        let recent = words.filter(|word| (word >> 32).abs_diff(now.0 / 1000) < SECONDS);
        recent.map(|word| u64::from(word as u32)).max().unwrap_or(0)
    }
}

/// The memory in use at startup and at its peak.
pub struct MemoryMarks {
    /// The most bytes that have been in use.
    pub(crate) peak: AtomicU64,
    /// Bytes in use when the engine was made, before there were clients and data.
    pub startup: u64,
}

impl MemoryMarks {
    /// The marks of an engine that has just been made. Its memory is the base of the data account.
    pub(crate) fn of_startup(budget: &tessera_memory::Budget) -> MemoryMarks {
        budget.set_base(tessera_store::used_memory() as u64);
        MemoryMarks { peak: AtomicU64::new(0), startup: budget.base() }
    }
}
