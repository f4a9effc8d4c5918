//! How much of the processor a background thread takes.
//!
//! A snapshot has work for a whole core, for seconds. Where the I/O threads need all cores, the
//! system would give it as much as each of them, and clients would wait. So the thread rests after
//! each portion of work, as long as it must to leave the I/O threads what they use.
//!
//! A lower priority would not do: these threads sometimes hold what clients wait for.

use rustix::time::{ClockId, clock_gettime};
use std::num::NonZero;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tessera_engine::Engine;

/// How often it is looked at how busy the I/O threads are.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The part of the free time that is used: what is left over absorbs bursts.
const OF_FREE: f64 = 0.7;
/// I/O threads that use less of a core have nothing to lose.
const IDLE: f64 = 0.05;
/// Shorter rests are added up first.
const SHORTEST_REST: Duration = Duration::from_micros(150);

/// The cores that the process may use. Finding them reads several files.
static CORES: LazyLock<f64> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get) as f64);

/// The limits for one kind of background work. They apply while clients are served.
#[derive(Clone, Copy)]
pub(crate) struct Work {
    /// The least and the largest part of a core.
    least: f64,
    most: f64,
    /// The longest rest after one portion.
    longest_rest: Duration,
}

impl Work {
    /// A snapshot that nobody waits for.
    pub(crate) const SAVE: Work =
        Work { least: 0.1, most: 1.0, longest_rest: Duration::from_millis(20) };
    /// A snapshot that another node waits for: the replication log is kept for it all the while.
    pub(crate) const FULL_SYNC: Work = Work { least: 0.3, ..Work::SAVE };
    /// Freeing flushed tables. It competes with the I/O threads for the allocator's bins.
    pub(crate) const FREE: Work =
        Work { least: 0.04, most: 0.04, longest_rest: Duration::from_millis(2) };
}

/// A background thread's share of a core.
pub(crate) struct Share {
    work: Work,
    share: f64,
    /// When it was last looked at, and how many nanoseconds the I/O threads had worked by then.
    looked: (Instant, u64),
    /// The thread's processor time at the end of the last rest.
    worked: Duration,
    /// The rest that is due.
    due: Duration,
}

impl Share {
    /// The share of work that the calling thread begins now.
    pub(crate) fn new(engine: &Engine, work: Work) -> Share {
        Share {
            work,
            share: work.most,
            looked: (Instant::now(), worked_by_io_threads(engine)),
            worked: worked(),
            due: Duration::ZERO,
        }
    }

    /// A portion of the work is done: rests if clients need the processor.
    pub(crate) fn rest(&mut self, engine: &Engine) {
        let elapsed = self.looked.0.elapsed();
        if elapsed >= LOOK_EVERY {
            let now = worked_by_io_threads(engine);
            let busy = now.saturating_sub(self.looked.1) as f64 / elapsed.as_nanos() as f64;
            self.looked = (Instant::now(), now);
            self.share = share(*CORES, busy, self.work);
        }
        let worked = worked();
        self.due += worked.saturating_sub(self.worked).mul_f64(1.0 / self.share - 1.0);
        self.worked = worked;
        if self.due >= SHORTEST_REST {
            std::thread::sleep(self.due.min(self.work.longest_rest));
            self.due = Duration::ZERO;
        }
    }
}

/// The share of a core for some work, where the I/O threads use so much of all cores.
fn share(cores: f64, busy: f64, work: Work) -> f64 {
    if busy < IDLE { 1.0 } else { ((cores - busy) * OF_FREE).clamp(work.least, work.most) }
}

/// Nanoseconds that the I/O threads have been busy.
fn worked_by_io_threads(engine: &Engine) -> u64 {
    engine.stats.sum(|thread| &thread.iteration_nanos)
}

/// This thread's processor time.
fn worked() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.cast_unsigned(), time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_takes_what_clients_leave() {
        for (cores, busy, expected) in
            [(1.0, 0.0, 1.0), (1.0, 0.5, 0.35), (1.0, 1.0, 0.1), (1.0, 1.2, 0.1), (4.0, 2.0, 1.0)]
        {
            let found = share(cores, busy, Work::SAVE);
            assert!((found - expected).abs() < 1e-9, "{cores} cores, {busy} busy: {found}");
        }
        assert!((share(1.0, 1.0, Work::FULL_SYNC) - 0.3).abs() < 1e-9);
    }
}
