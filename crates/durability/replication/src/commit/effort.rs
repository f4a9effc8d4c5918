//! Whether a replica is busy with its primary's stream, as opposed to sick.
//!
//! A busy replica says so several times a second, from a thread that runs no commands. Its primary
//! then waits for it (`patience.rs`). It is busy while its commands get the processor, or while
//! bytes move at a rate that is not far below its best one, or while its disk has more to store
//! than it can have finished.

use super::disk::LEAST_RATE;
use tessera_slot::Millis;

/// A process with less than this part of one processor is starved, or its thread hangs.
const LEAST_CPU: u64 = 20;
/// A rate is sound unless it is so many times below the best one...
const FAR_SLOWER: u64 = 16;
/// ...within these bounds, in bytes per millisecond. A link that loses many packets stays below the
/// first, and a link or disk above the second is only shared with other work.
const SOUND_RATES: (u64, u64) = (64, 1000);

/// A replica's use of its machine at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// It is running a command of its primary, or waiting for that command's locks.
    pub is_applying: bool,
    /// The processor time of the whole process so far, in milliseconds.
    pub cpu: u64,
    /// The bytes that have arrived and have not run, such as the start of a large value.
    pub unapplied: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Millis,
    usage: Usage,
    stored: u64,
}

/// A replica's recent work.
#[derive(Debug, Default)]
pub(super) struct Effort {
    last: Option<Sample>,
    /// The moving average of its rate, and the highest such average, in bytes per millisecond.
    mean_rate: u64,
    best_rate: u64,
    /// When it last stored something, or had nothing to store.
    stored_at: Millis,
}

impl Effort {
    /// Whether the replica has been busy since the last call. `stored` counts the bytes that it has
    /// stored, and `unstored` those that wait for its disk.
    pub(super) fn is_busy(
        &mut self,
        now: Millis,
        usage: Usage,
        stored: u64,
        unstored: u64,
    ) -> bool {
        let Some(last) = self.last.replace(Sample { at: now, usage, stored }) else { return false };
        let passed = now.since(last.at).max(1);
        let arrived = usage.unapplied.saturating_sub(last.usage.unapplied);
        let rate = (stored.saturating_sub(last.stored) + arrived) / passed;
        self.mean_rate = (3 * self.mean_rate + rate) / 4;
        self.best_rate = self.best_rate.max(self.mean_rate);
        let sound_rate = (self.best_rate / FAR_SLOWER).clamp(SOUND_RATES.0, SOUND_RATES.1);
        let computes =
            usage.is_applying && LEAST_CPU * usage.cpu.saturating_sub(last.usage.cpu) >= passed;
        if stored != last.stored || unstored == 0 {
            self.stored_at = last.at;
        }
        let is_storing = now.since(self.stored_at) < unstored / LEAST_RATE;
        // One burst after a stall is no rate.
        computes || is_storing || rate.min(self.mean_rate) >= sound_rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdicts for periods of 100 ms, each with whether it ends in a command, its processor
    /// time, the bytes that have only arrived, and the stored bytes.
    fn verdicts(periods: &[[u64; 4]]) -> Vec<bool> {
        let (mut effort, mut usage, mut all_stored) = (Effort::default(), Usage::default(), 0);
        effort.is_busy(Millis(0), usage, 0, 0);
        let verdict = |(number, [applying, cpu, arrived, stored]): (u64, &[u64; 4])| {
            usage.is_applying = *applying == 1;
            usage.cpu += cpu;
            usage.unapplied += arrived;
            all_stored += stored;
            effort.is_busy(Millis(100 * number), usage, all_stored, 0)
        };
        (1..).zip(periods).map(verdict).collect()
    }

    #[test]
    fn a_long_command_is_work_only_while_the_process_gets_the_processor() {
        let periods = [[1, 100, 0, 0], [1, 10, 0, 0], [1, 1, 0, 0], [0, 100, 0, 0]];
        assert_eq!(verdicts(&periods), [true, true, false, false]);
    }

    #[test]
    fn a_large_value_that_is_arriving_is_work() {
        assert_eq!(verdicts(&[[0, 0, 50_000, 0], [0, 0, 0, 0]]), [true, false]);
    }

    #[test]
    fn a_disk_gets_time_for_a_large_value() {
        let mut effort = Effort::default();
        let mut is_busy = |at, unstored| effort.is_busy(Millis(at), Usage::default(), 0, unstored);
        let looks = [(0, 0), (100, 0), (9000, 320_000_000), (11_000, 320_000_000)];
        assert_eq!(looks.map(|(at, bytes)| is_busy(at, bytes)), [false, false, true, false]);
    }

    #[test]
    fn a_rate_is_sound_unless_it_is_far_below_an_earlier_one() {
        let last = |earlier, now| {
            let periods = [[[0, 0, 0, earlier]; 20], [[0, 0, 0, now]; 20]].concat();
            verdicts(&periods).pop()
        };
        assert_eq!(last(0, 20_000), Some(true));
        assert_eq!(last(0, 5000), Some(false));
        assert_eq!(last(1_000_000, 20_000), Some(false));
        assert_eq!(last(100_000_000, 200_000), Some(true));
    }
}
