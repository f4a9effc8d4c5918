//! The thread that returns memory to the system: active defragmentation, and purging. It also
//! makes huge pages.

use super::huge_pages::HugePages;
use super::purge::PURGE_PERIOD;
use crate::server::Server;
use crate::server::gaps::effort;
use crate::system::time;
use std::time::{Duration, Instant};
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
    /// Writers have waited for the last pass in vain.
    is_stuck: bool,
}

/// Runs until the server stops. `thread` is its shard of the global lock.
pub(crate) fn run(server: &Server, thread: usize) {
    let base = resident_memory().unwrap_or(0).saturating_sub(used_memory() as u64);
    let mut defragmenter =
        Defragmenter { server, thread, purged_at: Instant::now(), base, is_stuck: false };
    defragmenter.renew_limits();
    let mut backoff = Duration::ZERO;
    let mut ended = Instant::now();
    let mut left = 0;
    let mut huge_pages = HugePages::new();
    while !server.stop.wait_for(PERIOD) {
        defragmenter.purge_if_due();
        huge_pages.take_turn(server);
        let before = fragmented_memory();
        let is_due = effort(&server.engine.config().memory, before, used_memory()).is_some();
        let is_awaited = server.awaits_defrag(&server.engine.config().memory);
        defragmenter.is_stuck &= is_due;
        if !is_due || !is_awaited && ended.elapsed() < backoff && before <= left + left / 4 {
            continue;
        }
        let hits = defragmenter.pass();
        left = fragmented_memory();
        ended = Instant::now();
        tracing::debug!("Defragmentation moved {hits} allocations: {left} of {before} bytes left");
        let is_futile = left.abs_diff(before) <= before / 16;
        defragmenter.is_stuck = is_futile && (is_awaited || defragmenter.is_stuck);
        defragmenter.renew_limits();
        backoff = match is_futile {
            true => (backoff * 2).clamp(PURGE_PERIOD, LONGEST_BACKOFF),
            false => Duration::ZERO,
        };
    }
}

impl Defragmenter<'_> {
    fn purge_if_due(&mut self) {
        if self.purged_at.elapsed() >= PURGE_PERIOD {
            self.purged_at = Instant::now();
            give_back_freed();
            self.renew_limits();
            let resident = resident_memory().unwrap_or(u64::MAX).saturating_sub(self.base);
            self.server.purge.note(resident, (used_memory() + fragmented_memory()) as u64);
        }
    }

    fn renew_limits(&self) {
        let Server { engine, gaps, .. } = self.server;
        crate::system::machine::renew_ceiling(engine);
        match self.is_stuck {
            true => gaps.lift_limit(),
            false => gaps.set_limit(
                &engine.config().memory,
                engine.budget.ceiling(),
                fragmented_memory(),
            ),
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
