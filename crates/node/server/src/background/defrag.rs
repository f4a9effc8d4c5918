//! The thread that returns memory to the system: active defragmentation, and purging. It also
//! makes huge pages.

use super::huge_pages::HugePages;
use super::purge::PURGE_PERIOD;
use crate::server::Server;
use crate::system::time;
use std::time::{Duration, Instant};
use tessera_config::table::memory::Memory;
use tessera_platform::os::resident_memory;
use tessera_store::{DefragPass, Moved, fragmented_memory, give_back_freed, used_memory};

/// How often fragmentation is looked at, milliseconds.
const PERIOD: u64 = 250;
/// The longest pause after passes that gained little, because values could not move.
const LONGEST_BACKOFF: Duration = Duration::from_secs(30);

/// The state of the thread.
struct Defragmenter<'s> {
    server: &'s Server,
    /// Its shard of the global lock.
    thread: usize,
    purged_at: Instant,
    /// The resident bytes that were not in use at the start, such as the program's code.
    base: u64,
}

/// Runs until the server stops. `thread` is its shard of the global lock.
pub(crate) fn run(server: &Server, thread: usize) {
    let base = resident_memory().unwrap_or(0).saturating_sub(used_memory() as u64);
    let mut defragmenter = Defragmenter { server, thread, purged_at: Instant::now(), base };
    let mut backoff = Duration::ZERO;
    let mut ended = Instant::now();
    let mut left = 0;
    let mut huge_pages = HugePages::new();
    while !server.stop.wait_for(PERIOD) {
        defragmenter.note_gaps(false);
        defragmenter.purge_if_due();
        huge_pages.take_turn(server);
        let before = fragmented_memory();
        let is_due = effort(&server.engine.config().memory, before, used_memory()).is_some();
        let has_rested = ended.elapsed() >= backoff || before > left + left / 4;
        if !(is_due && has_rested || defragmenter.is_awaited()) {
            continue;
        }
        let hits = defragmenter.pass();
        defragmenter.note_gaps(true);
        left = fragmented_memory();
        ended = Instant::now();
        tracing::debug!("Defragmentation moved {hits} allocations: {left} of {before} bytes left");
        let is_futile = left.abs_diff(before) <= before / 16;
        backoff = match is_futile {
            true => (backoff * 2).clamp(PURGE_PERIOD, LONGEST_BACKOFF),
            false => Duration::ZERO,
        };
    }
}

impl Defragmenter<'_> {
    fn note_gaps(&self, has_pass_ended: bool) {
        let engine = &self.server.engine;
        match engine.config().memory.activedefrag {
            true => engine.budget.note_defrag(has_pass_ended),
            false => engine.budget.note_defrag_off(),
        }
    }

    /// Whether writers wait for a pass. It then ignores the thresholds, and takes no rests.
    fn is_awaited(&self) -> bool {
        self.server.engine.budget.awaits_defrag()
    }

    fn purge_if_due(&mut self) {
        if self.purged_at.elapsed() >= PURGE_PERIOD {
            self.purged_at = Instant::now();
            give_back_freed();
            crate::system::machine::renew_ceiling(&self.server.engine);
            let resident = resident_memory().unwrap_or(u64::MAX).saturating_sub(self.base);
            self.server.purge.note(resident, (used_memory() + fragmented_memory()) as u64);
        }
    }

    /// Runs one pass in cycles, with rests between them. Returns the allocations that it moved.
    fn pass(&mut self) -> u64 {
        let engine = &self.server.engine;
        let mut pass = DefragPass::default();
        let mut percent = 1;
        let mut hits = 0;
        let mut has_more = true;
        engine.observed.defrag.begin(time::unix());
        while has_more && !self.server.stop.wait_for(0) {
            let config = engine.config();
            let memory = &config.memory;
            if !memory.activedefrag {
                pass.stop_moving();
            }
            // The effort does not fall during a pass, or its end would take very long.
            let wanted = effort(memory, fragmented_memory(), used_memory());
            percent = wanted.unwrap_or(0).max(percent.min(memory.active_defrag_cycle_max));
            let percent = if self.is_awaited() { 100 } else { percent };
            let budget = memory.active_defrag_max_scan_fields as usize;
            let cycle = Duration::from_micros(memory.active_defrag_cycle_us.into());
            let started = Instant::now();
            let mut moved = Moved::default();
            loop {
                has_more = pass.step(&engine.keyspace, self.thread, budget, &mut moved);
                if !has_more || started.elapsed() >= cycle {
                    break;
                }
            }
            let took = started.elapsed();
            hits += moved.hits;
            engine.observed.defrag.note_cycle(percent, moved);
            self.purge_if_due();
            // A cycle that took much longer has waited for a lock or for a core.
            let worked = took.min(cycle + Duration::from_millis(1));
            std::thread::sleep((worked * (100 - percent) / percent).min(PURGE_PERIOD));
        }
        give_back_freed();
        engine.observed.defrag.end(time::unix());
        hits
    }
}

/// The percentage of a core that defragmentation should take. `None`: no pass is due.
fn effort(memory: &Memory, fragmented: usize, used: usize) -> Option<u32> {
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
}
