//! How long calls took: counts by time, of one command on one thread.
//!
//! Each power of two has sixteen steps, so that a percentile is at most a sixteenth too high. The
//! room is fixed: counting allocates nothing, and needs no lock.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Powers of two from 128 ns to 8.6 s. What is shorter counts as 128 ns, what is longer as the
/// longest.
const POWERS: usize = 26;
/// Steps within a power of two.
const STEPS: u64 = 16;
const STEP_BITS: u32 = STEPS.trailing_zeros();
/// The shortest time that is told apart is 2 to the power of this and [`STEP_BITS`], nanoseconds.
const UNIT_BITS: u32 = 3;
const COUNTS: usize = POWERS * STEPS as usize;

/// Counts that one thread stores and any reads.
#[derive(Debug)]
pub(crate) struct Histogram([AtomicU64; COUNTS]);

impl Default for Histogram {
    fn default() -> Histogram {
        Histogram([const { AtomicU64::new(0) }; COUNTS])
    }
}

/// The place of a time in nanoseconds.
fn place(nanos: u64) -> usize {
    let units = (nanos >> UNIT_BITS).max(STEPS);
    let power = units.ilog2() - STEP_BITS;
    let step = (units >> power) - STEPS;
    (power as usize * STEPS as usize + step as usize).min(COUNTS - 1)
}

/// The longest time of a place, nanoseconds.
fn longest(place: usize) -> u64 {
    let (power, step) = (place as u64 / STEPS, place as u64 % STEPS);
    ((STEPS + step + 1) << (power + u64::from(UNIT_BITS))) - 1
}

impl Histogram {
    /// Adds calls that took so long each. Only the thread of these counts does so.
    pub(crate) fn add(&self, nanos: u64, calls: u64) {
        crate::stats::bump(&self.0[place(nanos)], calls);
    }

    pub(crate) fn reset(&self) {
        self.0.iter().for_each(|count| count.store(0, Relaxed));
    }
}

/// The counts of all threads together.
#[derive(Clone, Debug)]
pub struct Distribution(Box<[u64; COUNTS]>);

impl Default for Distribution {
    fn default() -> Distribution {
        Distribution(Box::new([0; COUNTS]))
    }
}

impl Distribution {
    pub(crate) fn add(&mut self, counts: &Histogram) {
        self.0.iter_mut().zip(&counts.0).for_each(|(sum, count)| *sum += count.load(Relaxed));
    }

    /// Has the calls that were timed stand for all.
    pub(crate) fn stretch(&mut self, all: u64, timed: u64) {
        if timed == 0 || all <= timed {
            return;
        }
        let (mut seen, mut given) = (0, 0);
        for count in self.0.iter_mut() {
            seen += *count;
            // Scaling the running sum keeps rounding errors from adding up.
            let stretched = (u128::from(seen) * u128::from(all) / u128::from(timed)) as u64;
            *count = stretched - given;
            given = stretched;
        }
    }

    /// How many calls there are.
    pub fn calls(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The time that so many of a hundred calls did not exceed, nanoseconds; 0 without calls.
    pub fn percentile(&self, percent: f64) -> u64 {
        let calls = self.calls();
        let wanted = (percent / 100.0 * calls as f64).round().max(1.0) as u64;
        let mut seen = 0;
        let found = self.0.iter().position(|count| {
            seen += count;
            seen >= wanted.min(calls) && seen > 0
        });
        found.map_or(0, longest)
    }

    /// For each power of two from 1024 ns on: the time in microseconds, and how many calls did not
    /// exceed it. The last one holds all calls.
    pub fn bounds(&self) -> impl Iterator<Item = (u64, u64)> {
        let mut seen = 0;
        let powers = self.0.chunks(STEPS as usize).enumerate().map(move |(power, counts)| {
            seen += counts.iter().sum::<u64>();
            (1u64 << (power as u32 + 1 + STEP_BITS + UNIT_BITS), seen)
        });
        // The bounds of Redis' histogram lie 1/128 above the power of two.
        let in_micros = |(end, seen)| ((end + end / 128 - 1) / 1000, seen);
        powers.filter(|(end, _)| *end >= 1024).map(in_micros)
    }

    /// The entries of [`Distribution::bounds`] with more calls than the one before.
    pub fn powers(&self) -> Vec<(u64, u64)> {
        let mut reported = 0;
        let is_news = |(_, seen): &(u64, u64)| std::mem::replace(&mut reported, *seen) < *seen;
        self.bounds().filter(is_news).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(times: &[(u64, u64)]) -> Distribution {
        let histogram = Histogram::default();
        times.iter().for_each(|&(nanos, calls)| histogram.add(nanos, calls));
        let mut all = Distribution::default();
        all.add(&histogram);
        all
    }

    #[test]
    fn each_time_is_in_the_place_that_says_so() {
        for nanos in (128..4096).chain([10_000, 999_999, 1 << 30, (1 << 33) - 1]) {
            let longest = longest(place(nanos));
            assert!(nanos <= longest && longest <= nanos + nanos / 16 + 8, "{nanos}: {longest}");
        }
        assert_eq!(place(0), 0);
        assert_eq!(place(u64::MAX), COUNTS - 1);
    }

    #[test]
    fn percentiles() {
        let all = of(&[(1000, 98), (50_000, 1), (3_000_000, 1)]);
        let near = |percent, expected: u64| {
            let found = all.percentile(percent);
            assert!(
                (expected..=expected + expected / 16 + 8).contains(&found),
                "{percent}: {found}"
            );
        };
        near(50.0, 1000);
        near(99.0, 50_000);
        near(99.9, 3_000_000);
        near(100.0, 3_000_000);
        assert_eq!(of(&[]).percentile(50.0), 0);
    }

    #[test]
    fn some_calls_stand_for_all() {
        let mut all = of(&[(300, 2), (3000, 1)]);
        all.stretch(10, 3);
        assert_eq!((all.powers(), all.calls()), (vec![(1, 6), (4, 10)], 10));
    }

    #[test]
    fn powers_are_cumulative_and_have_the_bounds_of_redis() {
        let all = of(&[(300, 2), (1500, 3), (20_000, 1), (30_000, 1)]);
        assert_eq!(all.powers(), [(1, 2), (2, 5), (33, 7)]);
        assert_eq!(all.calls(), 7);
        assert!(of(&[]).powers().is_empty());
    }
}
