//! Watches whether this node's disk lets writes commit.

use super::Local;
use tessera_slot::{Impairment, Millis, Offset};

/// A primary offers its role when an error has lasted this long, in milliseconds. By then the write
/// has been retried, and a replica on the same disk has noticed the error too.
const LEAST_ERROR: u64 = 1500;
/// A disk counts as slow for at least this long after a late write, in milliseconds...
const SLOW_FOR: u64 = 15_000;
/// ...and for this long, unless it has stored a later one in time.
const UNPROVEN_FOR: u64 = 120_000;
/// A longer gap between two looks means that this process has stalled, in milliseconds.
const LONGEST_GAP: u64 = 1000;
/// A sound disk stores at least this many bytes in a millisecond. Large writes get that much time.
pub(super) const LEAST_RATE: u64 = 32_000;

/// Writes that are not stored yet.
#[derive(Clone, Copy, Debug)]
struct Pending {
    /// The end of the log at `sampled_at`.
    end: Offset,
    sampled_at: Millis,
    /// No write before `end` is older than this. One that just misses a sync waits for two.
    since: Millis,
    /// The most bytes that have waited since `sampled_at`, and since `since`.
    bytes: (u64, u64),
}

impl Pending {
    /// The time that the size of the writes explains, in milliseconds.
    fn allowance(&self) -> u64 {
        self.bytes.1 / LEAST_RATE
    }
}

/// The recent behavior of the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DiskWatch {
    pending: Option<Pending>,
    looked_at: Millis,
    is_late: bool,
    /// When a write was last late, and whether one has been stored in time since.
    last_late: Option<(Millis, bool)>,
    stored: Offset,
    failing_since: Option<Millis>,
}

impl DiskWatch {
    /// `stored`: how far the log is stored as promised; `None`: there is no file.
    pub(super) fn look(&mut self, local: &Local, stored: Option<Offset>) {
        let now = local.now;
        if now.since(std::mem::replace(&mut self.looked_at, now)) > LONGEST_GAP {
            self.pending = None;
        }
        if let Some(stored) = stored {
            let has_advanced = stored > std::mem::replace(&mut self.stored, stored);
            if let Some((_, has_recovered)) = &mut self.last_late {
                *has_recovered |= has_advanced && !self.is_late;
            }
        }
        let sample = |since, earlier| {
            Some(Pending { end: local.end, sampled_at: now, since, bytes: (0, earlier) })
        };
        self.pending = match (stored.filter(|stored| *stored < local.end), self.pending) {
            (None, _) => None,
            (Some(_), None) => sample(now, 0),
            (Some(stored), Some(last)) if stored >= last.end => {
                sample(last.sampled_at, last.bytes.0)
            }
            (Some(_), unchanged) => unchanged,
        };
        if let Some((Pending { bytes, .. }, stored)) = self.pending.as_mut().zip(stored) {
            let waiting = local.end.0 - stored.0;
            *bytes = (bytes.0.max(waiting), bytes.1.max(waiting));
        }
        let longest = local.config.longest_hold();
        self.is_late =
            self.pending.is_some_and(|it| now.since(it.since) >= longest + it.allowance());
        if local.has_disk_error {
            self.failing_since.get_or_insert(now);
            return;
        }
        if self.failing_since.take().is_some() {
            // The writes have waited for the error to end, which says nothing about speed.
            self.pending = None;
            self.is_late = false;
        }
        if self.is_late {
            self.last_late = Some((now, false));
        }
    }

    /// Whether a write has waited for the disk so long that writers wait.
    pub(super) fn is_behind(&self, local: &Local) -> bool {
        self.pending.is_some_and(|it| local.now.since(it.sampled_at) >= local.config.timeout / 2)
    }

    /// Whether the disk is storing so much that it cannot have finished.
    pub(super) fn is_loaded(&self, now: Millis) -> bool {
        self.pending.is_some_and(|it| now.since(it.since) < it.allowance())
    }

    /// The log was replaced.
    pub(super) fn forget_backlog(&mut self) {
        self.pending = None;
    }

    pub(super) fn impairment(&self, now: Millis) -> Option<Impairment> {
        if self.failing_since.is_some() {
            return Some(Impairment::DiskError);
        }
        let (at, has_recovered) = self.last_late?;
        let lasts = if has_recovered { SLOW_FOR } else { UNPROVEN_FOR };
        (now.since(at) < lasts).then_some(Impairment::SlowDisk)
    }

    /// Whether the disk makes writes fail at this moment, and has done so for a while.
    pub(super) fn blocks_writes(&self, now: Millis) -> bool {
        self.is_late || self.failing_since.is_some_and(|since| now.since(since) >= LEAST_ERROR)
    }
}
