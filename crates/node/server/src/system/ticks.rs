//! The processor's counter: how long commands take.
//!
//! Reading it takes some 20 to 40 cycles, a tenth of what the system's clock takes. That is 3 % of
//! a GET in a long pipeline. So brief commands of the same name in a row are one [`Row`], whose
//! time is theirs together. Each other command is timed by itself, and so is each one while
//! somebody asks for such short times (`tessera_engine::Limits`).
//!
//! The counter's rate is constant, and is found by the system's clock.

use std::time::Instant;
use tessera_config::Config;
use tessera_engine::{Limits, Prepared, Runs, Stopwatch, ThreadStats};

/// The commands that are being timed together.
pub(crate) struct Row {
    /// Their entry's index in the command table; [`NOTHING`]: nothing is timed.
    index: u32,
    /// Bytes of a request from which on it is timed by itself; 0: each is.
    single: usize,
    /// The counter when the first of them began.
    began: u64,
    /// How often the command had run by then.
    runs: Runs,
}

/// How far the last command of a row has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Last {
    /// It has taken its time, and counts as a call.
    Through,
    /// It counts as a call. Another thread carries it out, and its time is counted later.
    Elsewhere,
    /// It has taken its time, and counts as a call when its client gets its reply.
    Blocked,
}

/// No command, or one that is in no table.
const NOTHING: u32 = u32::MAX;

impl Default for Row {
    fn default() -> Row {
        Row { index: NOTHING, single: 0, began: 0, runs: Runs::default() }
    }
}

impl Row {
    /// Whether a command that runs next belongs to others.
    #[inline]
    pub(crate) fn ends_before(&self, next: &Prepared) -> bool {
        self.index != next.index
    }

    /// Whether a command that came in so many bytes is timed by itself.
    #[inline]
    pub(crate) fn times(&self, request: usize) -> bool {
        request >= self.single
    }

    /// Commands like this one run from now on.
    pub(crate) fn begin(&mut self, command: &Prepared, limits: &Limits, stats: &ThreadStats) {
        self.switch_to(command, limits, stats);
        self.began = now();
    }

    /// As [`Row::begin`], at the moment of [`Row::end`], which saves reading the counter again.
    #[inline]
    pub(crate) fn switch_to(&mut self, command: &Prepared, limits: &Limits, stats: &ThreadStats) {
        self.single = usize::MAX;
        if let Some(entry) = command.command {
            self.single = limits.single(entry);
            self.runs = stats.runs(command.index);
        }
        self.index = command.index;
    }

    /// The commands have run: their time is counted. Gives how long they took together, in
    /// nanoseconds; `None`: none has run. What runs next begins now, if it is the same command.
    pub(crate) fn end(
        &mut self,
        stopwatch: &Stopwatch,
        stats: &ThreadStats,
        last: Last,
    ) -> Option<u64> {
        if self.index == NOTHING {
            stats.slots.end_row(0, 0, 0);
            return None;
        }
        let now = now();
        let nanos = stopwatch.nanos(self.began, now);
        let runs = stats.runs(self.index);
        let calls = runs.since(self.runs) + u64::from(last == Last::Blocked);
        (self.began, self.runs) = (now, runs);
        stats.slots.end_row(nanos, calls, now);
        if calls == 0 {
            return None;
        }
        stats.took(self.index, nanos, calls - u64::from(last == Last::Elsewhere), stopwatch.tracks);
        stats.bump(|stats| &stats.command_nanos, nanos);
        Some(nanos)
    }

    /// The counter when it was last read, which is after each command that may take long.
    #[inline]
    pub(crate) fn ticks(&self) -> u64 {
        self.began
    }

    /// No command runs from now on.
    pub(crate) fn stop(&mut self) {
        self.index = NOTHING;
    }
}

/// The rate of the counter.
pub(crate) struct Rate {
    pub(crate) nanos_per_tick: f64,
    /// The beginning of the time by which it is measured.
    since: (Instant, u64),
}

impl Default for Rate {
    /// The rate as it is found in some 20 microseconds.
    fn default() -> Rate {
        let mut rate = Rate { nanos_per_tick: 0.0, since: (Instant::now(), now()) };
        while rate.since.0.elapsed().as_micros() < 20 {
            std::hint::spin_loop();
        }
        rate.learn();
        rate
    }
}

impl Rate {
    /// A stopwatch that runs at this rate.
    pub(crate) fn stopwatch(&self, limits: Limits, config: &Config) -> Stopwatch {
        let tracks = config.observe.latency_tracking;
        Stopwatch { ticks: now, nanos_per_tick: self.nanos_per_tick, limits, tracks }
    }

    /// Measures it by all the time since the thread began: the longer, the better. To be called
    /// from time to time.
    pub(crate) fn learn(&mut self) {
        let (time, ticks) = self.since;
        let ticks = now().wrapping_sub(ticks);
        if ticks > 0 {
            self.nanos_per_tick = time.elapsed().as_nanos() as f64 / ticks as f64;
        }
    }
}

/// The counter, in ticks of a constant rate. Processors of one machine may differ a little.
#[inline]
#[cfg(target_arch = "x86_64")]
pub(crate) fn now() -> u64 {
    // SAFETY: every x86-64 processor has the instruction, and the system lets programs use it.
    unsafe { core::arch::x86_64::_rdtsc() }
}

/// The counter, in ticks of a constant rate.
#[inline]
#[cfg(target_arch = "aarch64")]
pub(crate) fn now() -> u64 {
    let ticks: u64;
    // SAFETY: reads a register that both systems let programs read, and changes nothing.
    unsafe {
        core::arch::asm!("mrs {}, cntvct_el0", out(reg) ticks, options(nomem, nostack));
    }
    ticks
}

/// Where there is no such counter the system's clock serves, in nanoseconds.
#[inline]
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
pub(crate) fn now() -> u64 {
    crate::system::time::monotonic_us() * 1000
}

#[cfg(test)]
mod tests {
    use super::{Rate, now};
    use std::time::{Duration, Instant};

    #[test]
    fn the_rate_of_the_counter_is_known_from_the_start() {
        // The best of several, since a busy machine interrupts this test.
        let is_right = (0..20).any(|_| {
            let rate = Rate::default();
            let (started, before) = (Instant::now(), now());
            while started.elapsed() < Duration::from_millis(5) {
                std::hint::spin_loop();
            }
            let nanos = now().wrapping_sub(before) as f64 * rate.nanos_per_tick;
            (0.9..1.1).contains(&(nanos / started.elapsed().as_nanos() as f64))
        });
        assert!(is_right, "the rate is wrong");
    }

    #[test]
    fn ticks_are_in_proportion_to_time() {
        let ticks_of = |time: Duration| {
            let (started, before) = (Instant::now(), now());
            while started.elapsed() < time {
                std::hint::spin_loop();
            }
            now().wrapping_sub(before) as f64 / started.elapsed().as_secs_f64()
        };
        // The best of several, since a busy machine interrupts this test.
        let is_constant = (0..20).any(|_| {
            let ratio = ticks_of(Duration::from_millis(2)) / ticks_of(Duration::from_millis(10));
            (0.9..1.1).contains(&ratio)
        });
        assert!(is_constant, "the rate changes");
    }
}
