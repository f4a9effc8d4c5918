//! How far the moves of slots, or the files of a backup, have come.

use std::time::{Duration, Instant};

use super::{Context, Event};
use crate::size::Size;

/// The work whose progress is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Slots move. The other phases count only bytes.
    Moving,
    /// A backup receives snapshots.
    Fetching,
    /// A restore reads its files.
    Checking,
    /// A restore writes keys.
    Restoring,
}

/// The amount done so far, out of the total.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The kind of work.
    pub phase: Phase,
    /// The total, which is zero while it is unknown.
    pub all: Size,
    /// The amount done.
    pub done: Size,
    /// The time since the phase began.
    pub elapsed: Duration,
}

impl Progress {
    /// The progress of a phase that counts bytes.
    pub fn of_bytes(phase: Phase, done: u64, all: u64, elapsed: Duration) -> Progress {
        let [done, all] = [done, all].map(|bytes| Size { bytes, ..Size::default() });
        Progress { phase, all, done, elapsed }
    }

    /// The part that is done, from 0 to 1; `None` if the total is unknown.
    pub fn part(&self) -> Option<f64> {
        // Slots without keys move fast, but they do take time.
        let effort = |size: Size| size.bytes as f64 + size.slots as f64 * 1000.0;
        (effort(self.all) > 0.0).then(|| (effort(self.done) / effort(self.all)).min(1.0))
    }
}

/// Adds up the slots that have moved, and reports the progress.
pub(super) struct Tracker {
    all: Size,
    done: Size,
    begun: Option<Instant>,
}

impl Tracker {
    pub(super) fn new(all: Size) -> Tracker {
        Tracker { all, done: Size::default(), begun: None }
    }

    /// Slots are about to move.
    pub(super) fn begin(&mut self) {
        self.begun.get_or_insert_with(Instant::now);
    }

    /// Counts slots that have moved.
    pub(super) fn add(&mut self, cx: &Context<'_>, size: Size) {
        self.done += size;
        self.show(cx, Size::default(), 0);
    }

    /// Reports the progress, including so many percent of the slots that are moving.
    pub(super) fn show(&self, cx: &Context<'_>, moving: Size, percent: u8) {
        let part = |amount: u64| amount * u64::from(percent.min(100)) / 100;
        let done =
            self.done + Size { slots: 0, keys: part(moving.keys), bytes: part(moving.bytes) };
        let elapsed = self.begun.map_or(Duration::ZERO, |begun| begun.elapsed());
        cx.report(Event::Progress(Progress { phase: Phase::Moving, all: self.all, done, elapsed }));
    }
}
