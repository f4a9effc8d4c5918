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
/// A longer gap between two looks means that this process has stood still, in milliseconds.
const LONGEST_GAP: u64 = 1000;

/// Writes that are not stored yet.
#[derive(Clone, Copy, Debug)]
struct Backlog {
    /// The end of the log at `sampled_at`.
    end: Offset,
    sampled_at: Millis,
    /// No write before `end` is older than this. One that just misses a sync waits for two.
    since: Millis,
}

/// The recent behavior of the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DiskWatch {
    backlog: Option<Backlog>,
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
            self.backlog = None;
        }
        if let Some(stored) = stored {
            let has_advanced = stored > std::mem::replace(&mut self.stored, stored);
            if let Some((_, has_recovered)) = &mut self.last_late {
                *has_recovered |= has_advanced && !self.is_late;
            }
        }
        let sample = |since| Some(Backlog { end: local.end, sampled_at: now, since });
        self.backlog = match (stored.filter(|stored| *stored < local.end), self.backlog) {
            (None, _) => None,
            (Some(_), None) => sample(now),
            (Some(stored), Some(backlog)) if stored >= backlog.end => sample(backlog.sampled_at),
            (Some(_), unchanged) => unchanged,
        };
        let longest = local.config.longest_hold();
        self.is_late = self.backlog.is_some_and(|backlog| now.since(backlog.since) >= longest);
        if local.has_disk_error {
            self.failing_since.get_or_insert(now);
            return;
        }
        if self.failing_since.take().is_some() {
            // The writes have waited for the error to end, which says nothing about speed.
            self.backlog = None;
            self.is_late = false;
        }
        if self.is_late {
            self.last_late = Some((now, false));
        }
    }

    /// The log was replaced.
    pub(super) fn forget_backlog(&mut self) {
        self.backlog = None;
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
