//! The statistics of active defragmentation.

use parking_lot::Mutex;
use tessera_slot::Millis;
use tessera_store::Moved;

/// The statistics. Only the thread that defragments and their readers take the mutex.
#[derive(Default)]
pub struct DefragStats(Mutex<DefragStatus>);

/// The statistics at one moment.
#[derive(Clone, Copy, Default)]
pub struct DefragStatus {
    /// The allocations moved so far.
    pub moved: Moved,
    /// The percentage of a core that the present pass takes; 0: there is none.
    pub effort: u32,
    /// The duration of all finished passes.
    pub finished_ms: u64,
    began: Option<Millis>,
}

impl DefragStatus {
    /// The duration of the present pass.
    pub fn current_ms(self, now: Millis) -> u64 {
        self.began.map_or(0, |began| now.since(began))
    }
}

impl DefragStats {
    /// A pass begins.
    pub fn begin(&self, now: Millis) {
        self.0.lock().began = Some(now);
    }

    /// Adds the work of a cycle, in a pass that takes `effort` percent of a core.
    pub fn note_cycle(&self, effort: u32, moved: Moved) {
        let mut status = self.0.lock();
        status.effort = effort;
        status.moved.hits += moved.hits;
        status.moved.misses += moved.misses;
        status.moved.key_hits += moved.key_hits;
        status.moved.key_misses += moved.key_misses;
    }

    /// The pass has ended.
    pub fn end(&self, now: Millis) {
        let mut status = self.0.lock();
        status.finished_ms += status.current_ms(now);
        status.began = None;
        status.effort = 0;
    }

    /// The current statistics.
    pub fn status(&self) -> DefragStatus {
        *self.0.lock()
    }

    /// CONFIG RESETSTAT.
    pub fn reset(&self) {
        let mut status = self.0.lock();
        status.moved = Moved::default();
        status.finished_ms = 0;
    }
}
