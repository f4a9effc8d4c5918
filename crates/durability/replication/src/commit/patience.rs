//! How long a primary waits for a member that is behind, but says that it is busy.
//!
//! It waits without limit, unless the member is far slower than another one. The measure is the
//! time in which writers wait for this member alone, less a multiple of the time in which all work.

use tessera_slot::Millis;

/// A member may be so many times slower than the others.
const SLOWER_BY: i64 = 4;

/// A member's situation since the last look.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    /// It has all but the latest writes.
    Level,
    /// It is behind and advances, and writers go on.
    Trailing,
    /// It is behind and does not advance, and writers go on.
    Pausing,
    /// Writers wait, and no member is level.
    Shared,
    /// Writers wait, although another member is level.
    Limiting,
}

/// The primary's patience with one member.
#[derive(Debug, Default)]
pub(super) struct Patience {
    /// When the member last said that it is busy.
    busy_at: Option<Millis>,
    /// The time that it has cost the writers, in milliseconds. Below zero it is a credit.
    debt: i64,
}

impl Patience {
    pub(super) fn note_busy(&mut self, now: Millis) {
        self.busy_at = Some(now);
    }

    /// Time has passed. `timeout` is `sync-replica-timeout`.
    pub(super) fn pass(&mut self, millis: u64, pace: Pace, timeout: u64) {
        let (millis, timeout) = (millis.cast_signed(), timeout.cast_signed());
        let repaid = self.debt - SLOWER_BY * millis;
        self.debt = match pace {
            Pace::Level => repaid.max(0),
            // Without this bound a long, even load would excuse any later sickness.
            Pace::Trailing => repaid.max(-2 * timeout),
            Pace::Pausing => self.debt,
            // This ends when another member has worked off the backlog.
            Pace::Shared => repaid,
            Pace::Limiting => (self.debt + millis).min(2 * timeout),
        };
    }

    /// Whether the member is not late, however far behind it is.
    pub(super) fn excuses(&self, now: Millis, timeout: u64) -> bool {
        self.busy_at.is_some_and(|at| now.since(at) < timeout) && self.debt < timeout.cast_signed()
    }
}
