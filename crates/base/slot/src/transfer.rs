//! The progress of a transfer: a snapshot, and then the writes that were made meanwhile.

use crate::Millis;
use std::collections::VecDeque;

/// Rates are averages over this time, in milliseconds. A receiver that takes nothing for so long
/// has stalled.
const WINDOW: u64 = 10_000;
/// The time after which rates are compared, in milliseconds.
const SETTLED: u64 = 3000;
/// The time between two remembered samples, in milliseconds.
const STEP: u64 = 500;
/// A receiver that lacks fewer bytes of writes is not called slow.
const SMALL_LAG: u64 = 1 << 20;

/// The purpose of a transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransferKind {
    /// A replica receives a snapshot, and then the log.
    FullResync,
    /// A client receives only a snapshot.
    Backup,
    /// A replica receives the log that it has missed.
    CatchUp,
    /// Another primary receives slots.
    SlotMove,
}

impl TransferKind {
    /// The word in INFO.
    pub fn name(self) -> &'static str {
        match self {
            TransferKind::FullResync => "full_resync",
            TransferKind::Backup => "backup",
            TransferKind::CatchUp => "catch_up",
            TransferKind::SlotMove => "slot_move",
        }
    }
}

impl std::fmt::Display for TransferKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            TransferKind::FullResync => "full resync",
            TransferKind::Backup => "backup",
            TransferKind::CatchUp => "catch-up",
            TransferKind::SlotMove => "slot move",
        })
    }
}

/// Whether a transfer can end at its current rates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransferState {
    /// It can, or it is too early to say.
    Ok,
    /// The receiver is slower than the writes.
    Slow,
    /// The receiver takes nothing.
    Stalled,
}

impl TransferState {
    /// The word in INFO.
    pub fn name(self) -> &'static str {
        match self {
            TransferState::Ok => "ok",
            TransferState::Slow => "slow",
            TransferState::Stalled => "stalled",
        }
    }
}

/// A transfer's counters at one moment.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct TransferSample {
    /// The part of the snapshot that was sent, from 0 to 1. It is 1 if there is no snapshot.
    pub snapshot_done: f64,
    /// All bytes that the receiver has taken.
    pub sent: u64,
    /// The bytes of writes that it still lacks.
    pub lag: u64,
    /// A counter of the bytes of all writes that it needs. Only its growth matters.
    pub written: u64,
    /// The receiver is not expected to take anything now: it waits for the snapshot, or loads it.
    pub is_paused: bool,
}

/// A transfer's progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransferReport {
    /// The time of the sample.
    pub at: Millis,
    /// The part of the known work that is done, from 0 to 100.
    pub percent: u8,
    /// As [`TransferSample::sent`].
    pub sent: u64,
    /// As [`TransferSample::lag`].
    pub lag: u64,
    /// The bytes per second that the receiver takes.
    pub rate: u64,
    /// The bytes per second that writes add.
    pub write_rate: u64,
    /// The time until the receiver has caught up. `None`: unknown, or never at these rates.
    pub remaining_seconds: Option<u64>,
    /// Whether it can end.
    pub state: TransferState,
}

/// Turns the samples of one transfer into reports.
#[derive(Debug, Default)]
pub struct TransferMeter {
    /// The samples of the last [`WINDOW`], and one before it.
    history: VecDeque<(Millis, TransferSample)>,
}

impl TransferMeter {
    /// Takes the next sample. It is meant to be called at least once a second.
    pub fn sample(&mut self, now: Millis, sample: TransferSample) -> TransferReport {
        if sample.is_paused {
            self.history.clear();
        }
        if self.history.back().is_none_or(|(at, _)| now.since(*at) >= STEP) {
            self.history.push_back((now, sample));
        }
        while self.history.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW) {
            self.history.pop_front();
        }
        let (since, first) = self.history[0];
        let elapsed = now.since(since);
        let per_second = |bytes: u64| (bytes * 1000).checked_div(elapsed).unwrap_or(0);
        let rate = per_second(sample.sent.saturating_sub(first.sent));
        let write_rate = per_second(sample.written.saturating_sub(first.written));
        let state = if elapsed >= WINDOW && sample.sent == first.sent {
            TransferState::Stalled
        } else if elapsed >= SETTLED && rate <= write_rate && sample.lag > SMALL_LAG {
            TransferState::Slow
        } else {
            TransferState::Ok
        };
        let left = bytes_left(&sample);
        let gain = rate.saturating_sub(write_rate);
        TransferReport {
            at: now,
            percent: left.map_or(0, |left| percent(sample.sent, left)),
            sent: sample.sent,
            lag: sample.lag,
            rate,
            write_rate,
            remaining_seconds: left.filter(|_| gain > 0).map(|left| left.div_ceil(gain)),
            state,
        }
    }
}

/// The bytes that are still to be sent, if the size of the snapshot can be estimated yet.
fn bytes_left(sample: &TransferSample) -> Option<u64> {
    let done = sample.snapshot_done.min(1.0);
    if done <= 0.0 {
        return None;
    }
    let of_snapshot = sample.sent as f64 * (1.0 - done) / done;
    Some((of_snapshot as u64).saturating_add(sample.lag))
}

fn percent(sent: u64, left: u64) -> u8 {
    match left {
        0 => 100,
        _ => (sent as f64 * 100.0 / (sent as f64 + left as f64)) as u8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// The report after some seconds of a 1,000 MB snapshot, at these rates in MB per second.
    fn after(seconds: u64, rate: u64, write_rate: u64, is_paused: bool) -> TransferReport {
        let mut meter = TransferMeter::default();
        let sample = |second: u64| {
            let sent = second * rate * MB;
            let written = second * write_rate * MB;
            let snapshot_done = sent as f64 / (1000 * MB) as f64;
            let sample = TransferSample { snapshot_done, sent, lag: written, written, is_paused };
            meter.sample(Millis(second * 1000), sample)
        };
        (0..=seconds).map(sample).collect::<Vec<_>>()[seconds as usize]
    }

    #[test]
    fn the_remaining_time_includes_the_writes_that_are_still_to_come() {
        let report = after(50, 10, 5, false);
        assert_eq!((report.rate, report.write_rate), (10 * MB, 5 * MB));
        // 500 MB of the snapshot and 250 MB of writes are left, and shrink by 5 MB a second.
        assert_eq!((report.percent, report.remaining_seconds), (40, Some(150)));
        assert_eq!(report.state, TransferState::Ok);
    }

    #[test]
    fn a_receiver_is_judged_only_after_a_while_and_not_while_it_loads() {
        for (seconds, rate, write_rate, is_paused, state) in [
            (2, 1, 5, false, TransferState::Ok),
            (3, 1, 5, false, TransferState::Slow),
            (9, 0, 0, false, TransferState::Ok),
            (10, 0, 0, false, TransferState::Stalled),
            (60, 0, 5, true, TransferState::Ok),
        ] {
            let report = after(seconds, rate, write_rate, is_paused);
            assert_eq!((report.state, report.remaining_seconds), (state, None), "{seconds} s");
        }
    }
}
