//! Work with a lower priority than that of the I/O threads.
//!
//! The import of slots has work for seconds. With the priority of the I/O threads it would take
//! half of a core from one of them just when that one is behind.
//!
//! An unprivileged thread cannot raise its priority again. So the work has a thread of its own, and
//! the caller goes on with it afterwards. That also happens early, if the work hardly gets a core.
//!
//! Not here: how much a thread rests (`share.rs`).

use rustix::process::nice;
use std::time::{Duration, Instant};

/// The increment of the nice value. Beside a busy I/O thread it leaves a tenth of a core.
const NICER: i32 = 10;
/// How often it is checked whether the thread starves.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// A thread starves if it waits for a core for more than this part of the time.
const STARVING: f64 = 0.8;

/// Runs `work` on a thread with a lower priority and the caller's name, and waits for it. The work
/// should end when its [`Starvation`] says so. `None`: it has not run, since the system has no more
/// threads or does not tell how long they wait.
pub(crate) fn with_low_priority<T: Send>(work: impl FnOnce(Starvation) -> T + Send) -> Option<T> {
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let run = || {
        let starvation = Starvation { looked: Instant::now(), waited: waited_for_core()? };
        // On Linux each thread has its own nice value. A refusal costs only latency.
        let _ = nice(NICER);
        Some(work(starvation))
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name(name).spawn_scoped(scope, run).ok()?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Watches whether other threads keep the calling one from running.
pub(crate) struct Starvation {
    /// The time of the last look, and how long the thread had waited for a core by then.
    looked: Instant,
    waited: Duration,
}

impl Starvation {
    /// Whether the thread has mostly waited for a core of late.
    pub(crate) fn is_starving(&mut self) -> bool {
        let elapsed = self.looked.elapsed();
        if elapsed < LOOK_EVERY {
            return false;
        }
        let Some(waited) = waited_for_core() else { return true };
        let lately = waited.saturating_sub(self.waited);
        *self = Starvation { looked: Instant::now(), waited };
        lately > elapsed.mul_f64(STARVING)
    }
}

/// How long the calling thread was ready to run and did not. It is the second number of the file,
/// in nanoseconds (Linux, Documentation/scheduler/sched-stats.rst).
fn waited_for_core() -> Option<Duration> {
    let numbers = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    numbers.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::getpriority_process;
    use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    #[test]
    fn only_the_work_has_the_low_priority() {
        let own = || getpriority_process(None).unwrap();
        let before = own();
        let wanted = waited_for_core().map(|_| (before + NICER).min(19));
        assert_eq!(with_low_priority(|_| own()), wanted);
        assert_eq!(own(), before);
    }

    #[test]
    fn work_beside_busy_threads_learns_that_it_starves() {
        // The threads below inherit the one core.
        let mut core = CpuSet::new();
        core.set(sched_getcpu());
        sched_setaffinity(None, &core).unwrap();
        let (is_over, began) = (AtomicBool::new(false), Instant::now());
        let goes_on = || !is_over.load(Relaxed) && began.elapsed() < 40 * LOOK_EVERY;
        std::thread::scope(|scope| {
            (0..6).for_each(|_| drop(scope.spawn(|| while goes_on() {})));
            let was_told = with_low_priority(|mut starvation| {
                while goes_on() && !starvation.is_starving() {}
                goes_on()
            });
            is_over.store(true, Relaxed);
            assert_ne!(was_told, Some(false));
        });
    }
}
