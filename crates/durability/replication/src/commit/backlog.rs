//! The part of a primary's log that is not committed yet, and how long each write has been in it.
//!
//! New writes wait while the backlog is old or large. An overload is then a delay before a write
//! runs, and not an unknown outcome afterward.

use super::Local;
use std::collections::VecDeque;
use tessera_slot::{Millis, Offset};

/// Writers wait while more bytes than this are not committed, until half of them are. It is below
/// the default `client-output-buffer-limit` for replicas, which would cost a full resync.
const MOST_BYTES: u64 = 32 << 20;
/// Writes within this many milliseconds count as equally old.
const RESOLUTION: u64 = 25;
/// Further writes count as being as old as the last sample. Few arrive while writers wait.
const MOST_SAMPLES: usize = 256;

#[derive(Clone, Copy, Debug)]
struct Sample {
    end: Offset,
    /// When the first write after the previous sample was seen.
    at: Millis,
}

/// The writes that wait for their commit.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    samples: VecDeque<Sample>,
    is_large: bool,
}

impl Backlog {
    pub(super) fn look(&mut self, local: &Local, committed: Offset) {
        while self.samples.pop_front_if(|sample| sample.end <= committed).is_some() {}
        let (end, now, is_crowded) = (local.end, local.now, self.samples.len() == MOST_SAMPLES);
        match self.samples.back_mut() {
            Some(last) if end <= last.end => {}
            Some(last) if is_crowded || now.since(last.at) < RESOLUTION => last.end = end,
            _ if end > committed => self.samples.push_back(Sample { end, at: now }),
            _ => {}
        }
        let most = if self.is_large { MOST_BYTES / 2 } else { MOST_BYTES };
        self.is_large = end.0.saturating_sub(committed.0) > most;
    }

    /// When the oldest write was made; `None`: all are committed.
    pub(super) fn since(&self) -> Option<Millis> {
        self.samples.front().map(|sample| sample.at)
    }

    /// The age of the oldest write beyond an offset, in milliseconds.
    pub(super) fn lag(&self, offset: Offset, now: Millis) -> u64 {
        let first = self.samples.partition_point(|sample| sample.end <= offset);
        self.samples.get(first).map_or(0, |sample| now.since(sample.at))
    }

    /// Whether writers must wait. They begin to before a replica could be late.
    pub(super) fn is_full(&self, local: &Local) -> bool {
        let is_old = |since| local.now.since(since) >= local.config.timeout / 2;
        self.is_large || self.since().is_some_and(is_old)
    }
}
