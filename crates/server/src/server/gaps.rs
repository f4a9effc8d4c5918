//! When gaps call for defragmentation, and when writers must wait for it.
//!
//! Evicting small values for large ones frees no page until the remaining values have moved.
//! Writers can leave such gaps much faster than defragmentation closes them, and so take
//! the last of the machine's memory.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tessera_config::table::memory::Memory;
use tessera_slot::Millis;

/// The allocator keeps up to this part of `maxmemory` in freed large blocks.
pub(crate) const RECYCLED_PART: u64 = 16;

/// Whether the gaps between blocks are too large for further writes.
#[derive(Default)]
pub(crate) struct Gaps {
    /// The most bytes of blocks and gaps together; 0: there is no limit.
    limit: AtomicU64,
    /// The last answer, and its time. Measuring the gaps takes many locks.
    are_too_large: AtomicBool,
    measured_at: AtomicU64,
}

impl Gaps {
    /// The machine has room for `ceiling` bytes of blocks beside the present `gaps`.
    pub(crate) fn set_limit(&self, memory: &Memory, ceiling: u64, gaps: usize) {
        let limit = ceiling.saturating_sub(memory.maxmemory.0 / RECYCLED_PART) + gaps as u64;
        self.limit.store(limit, Relaxed);
    }

    /// Nobody is to wait, because defragmentation does not help.
    pub(crate) fn lift_limit(&self) {
        self.limit.store(0, Relaxed);
    }

    /// Whether writers must wait. They never do unless a pass is due.
    pub(crate) fn are_too_large(
        &self,
        memory: &Memory,
        now: Millis,
        used: usize,
        gaps: impl FnOnce() -> usize,
    ) -> bool {
        let limit = self.limit.load(Relaxed) as usize;
        if limit == 0 || used < limit / 2 {
            return false;
        }
        if self.measured_at.load(Relaxed) < now.0 {
            self.measured_at.store(now.0, Relaxed);
            let gaps = gaps();
            let is_so = used + gaps > limit && effort(memory, gaps, used).is_some();
            self.are_too_large.store(is_so, Relaxed);
        }
        self.are_too_large.load(Relaxed)
    }
}

/// The percentage of a core that defragmentation should take. `None`: no pass is due.
pub(crate) fn effort(memory: &Memory, fragmented: usize, used: usize) -> Option<u32> {
    let percent = fragmented as f64 * 100.0 / used.max(1) as f64;
    let lower = f64::from(memory.active_defrag_threshold_lower);
    let is_little = percent < lower || (fragmented as u64) < memory.active_defrag_ignore_bytes.0;
    if !memory.activedefrag || is_little {
        return None;
    }
    let range = (f64::from(memory.active_defrag_threshold_upper) - lower).max(1.0);
    let urgency = ((percent - lower) / range).min(1.0);
    let least = memory.active_defrag_cycle_min;
    let more = memory.active_defrag_cycle_max.saturating_sub(least);
    Some(least + (f64::from(more) * urgency).round() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_effort_rises_between_the_thresholds() {
        let mut memory = tessera_config::Config::default().memory;
        memory.active_defrag_threshold_upper = 100;
        for (fragmented, used, expected) in [
            (3, 3, None),
            (90, 1000, None),
            (100, 1000, Some(1)),
            (550, 1000, Some(13)),
            (9000, 1000, Some(25)),
        ] {
            assert_eq!(effort(&memory, fragmented << 20, used << 20), expected, "{fragmented}");
        }
        memory.activedefrag = false;
        assert_eq!(effort(&memory, 1 << 30, 1), None);
    }

    #[test]
    fn writers_wait_only_on_a_full_machine_and_while_a_pass_is_due() {
        let (gaps, mut memory) = (Gaps::default(), tessera_config::Config::default().memory);
        let mut now = Millis(0);
        let mut must_wait = |memory: &Memory, used: usize, free: usize| {
            now = now.plus(1);
            gaps.are_too_large(memory, now, used << 20, || free << 20)
        };
        memory.maxmemory.0 = 160 << 20;
        gaps.set_limit(&memory, 200 << 20, 10 << 20);
        assert!(!must_wait(&memory, 160, 40) && must_wait(&memory, 160, 41));
        assert!(!must_wait(&memory, 199, 19), "the gaps are too small for a pass");
        memory.activedefrag = false;
        assert!(!must_wait(&memory, 160, 41));
        memory.activedefrag = true;
        gaps.lift_limit();
        assert!(!must_wait(&memory, 160, 41));
    }
}
