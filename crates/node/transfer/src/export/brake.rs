//! Decides when writers wait because the target of their slots does not keep up with them.
//!
//! Two rules hold writes back:
//! - The writes that wait for the target must stay below a limit. They cannot be sent before the
//!   snapshot ends, so their room grows with the part of it that was sent.
//! - At the end the target must catch up.
//!
//! If the log spills to disk, the limit is the log's. Catching up may then take minutes, so writers
//! wait only while the lag is above a ceiling that sinks slowly. Otherwise the limit is
//! `client-output-buffer-limit`, and writers wait for a share of each short period. That share
//! grows as long as the target does not come closer.
//!
//! A target that takes nothing at all holds no writer back.

use super::ExportLimits;
use tessera_config::special::OutputLimit;
use tessera_engine::Excess;
use tessera_slot::Millis;

/// The period, in milliseconds: short enough for clients not to notice.
const PERIOD: u64 = 10;
/// How often the share is adjusted, in milliseconds.
const LOOK_EVERY: u64 = 200;
/// The ceiling sinks by one byte for so many bytes of writes. Writers therefore keep 8/9 of the
/// target's speed, and catching up takes at most nine times as long as without them.
const WRITTEN_PER_GAINED: u64 = 8;

/// The state of a migration that the brake depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlog {
    /// By the monotonic clock.
    pub(super) now: Millis,
    /// The bytes of writes that were not passed on yet.
    pub(super) pending: u64,
    /// The bytes that the target still lacks, including those on their way.
    pub(super) lag: u64,
    /// The bytes that the log has grown by since the snapshot.
    pub(super) logged: u64,
    /// The part of the snapshot that was sent, from 0 to 1.
    pub(super) snapshot_done: f64,
    /// The cutover begins as soon as the target lacks little.
    pub(super) is_catching_up: bool,
    /// The target has made no progress for as long as writers may wait.
    pub(super) is_stalled: bool,
}

/// The brake's decision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Go,
    Wait,
    /// Too much waits in memory, and the migration must end.
    Overrun,
}

#[derive(Debug, Default)]
pub(super) struct Brake {
    /// The milliseconds of each period during which writes are held back.
    share: u64,
    /// When the share was last adjusted, and the lag at that time.
    looked: Option<(Millis, u64)>,
    /// The first ceiling, and [`Backlog::logged`] at that time.
    ceiling: Option<(u64, u64)>,
    excess: Excess,
}

impl Brake {
    pub(super) fn decide(&mut self, backlog: &Backlog, limits: &ExportLimits) -> Verdict {
        let Backlog { pending, snapshot_done, is_catching_up, is_stalled, .. } = *backlog;
        let must_wait = if let Some(limit) = limits.spill {
            let room = limit as f64 * (6.0 + snapshot_done) / 8.0;
            is_catching_up && self.is_above_ceiling(backlog, limits) || pending > room as u64
        } else if self.excess.is_too_much(pending, &limits.output, backlog.now) && is_stalled {
            return Verdict::Overrun;
        } else {
            is_catching_up && self.is_in_share(backlog)
                || pending > room(&limits.output, snapshot_done)
        };
        if must_wait && !is_stalled { Verdict::Wait } else { Verdict::Go }
    }

    fn is_above_ceiling(&mut self, backlog: &Backlog, limits: &ExportLimits) -> bool {
        let first = (backlog.lag + limits.window as u64, backlog.logged);
        let (ceiling, logged) = *self.ceiling.get_or_insert(first);
        let gained = backlog.logged.saturating_sub(logged) / WRITTEN_PER_GAINED;
        backlog.lag > ceiling.saturating_sub(gained).max(limits.may_lack)
    }

    fn is_in_share(&mut self, &Backlog { now, lag, .. }: &Backlog) -> bool {
        let (looked, before) = *self.looked.get_or_insert((now, lag));
        if now.since(looked) >= LOOK_EVERY {
            self.share = share_after(self.share, before, lag);
            self.looked = Some((now, lag));
        }
        // The whole period is taken only from writers that are ahead of the target.
        let most = if lag == 0 { PERIOD - 1 } else { PERIOD };
        now.0 % PERIOD < self.share.min(most)
    }
}

/// The bytes of writes that may wait in memory: from half of the lower limit up to all of it.
fn room(limit: &OutputLimit, snapshot_done: f64) -> u64 {
    let limits = [limit.hard_bytes, limit.soft_bytes].into_iter().filter(|&bytes| bytes > 0);
    limits.min().map_or(u64::MAX, |bytes| (bytes as f64 * (1.0 + snapshot_done) / 2.0) as u64)
}

/// The next share, when the target has lacked so many bytes before, and lacks so many now.
fn share_after(share: u64, before: u64, now: u64) -> u64 {
    let comes_closer = now < before / 4 * 3;
    if comes_closer { share } else { (share + 1).min(PERIOD) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_config::Config;

    const MB: u64 = 1 << 20;

    #[test]
    fn the_share_grows_only_while_the_target_does_not_come_closer() {
        assert_eq!(share_after(0, u64::MAX, 1 << 20), 0);
        assert_eq!(share_after(0, 1 << 20, 1 << 20), 1);
        assert_eq!(share_after(3, 1 << 20, 1 << 19), 3);
        assert_eq!(share_after(PERIOD, 1 << 20, 1 << 21), PERIOD);
    }

    #[test]
    fn the_room_grows_with_the_snapshot_up_to_the_lower_limit() {
        for (hard_bytes, soft_bytes, done, wanted) in [
            (400, 0, 0.0, 200),
            (400, 100, 0.5, 75),
            (400, 100, 1.0, 100),
            (0, 100, 1.0, 100),
            (0, 0, 0.0, u64::MAX),
        ] {
            let limit = OutputLimit { hard_bytes, soft_bytes, soft_seconds: 60 };
            assert_eq!(room(&limit, done), wanted);
        }
    }

    #[test]
    fn the_output_limit_applies_only_if_the_log_does_not_spill() {
        for (spill, pending, is_stalled, wanted) in [
            (None, 10 * MB, false, Verdict::Go),
            (None, 300 * MB, false, Verdict::Wait),
            (None, 100 * MB, true, Verdict::Go),
            (None, 300 * MB, true, Verdict::Overrun),
            (Some(1000 * MB), 700 * MB, false, Verdict::Go),
            (Some(1000 * MB), 800 * MB, false, Verdict::Wait),
            (Some(1000 * MB), 800 * MB, true, Verdict::Go),
        ] {
            let limits = ExportLimits::of(&Config::default(), spill);
            let backlog = Backlog { pending, lag: pending, is_stalled, ..Backlog::default() };
            assert_eq!(Brake::default().decide(&backlog, &limits), wanted, "{backlog:?}");
        }
    }

    /// A target that takes 10 kB in a millisecond catches up with 100 MB. Returns how long that
    /// takes, and the longest wait of a writer, in milliseconds.
    fn catch_up(written_per_ms: u64) -> (u64, u64) {
        let limits = ExportLimits::of(&Config::default(), Some(1000 * MB));
        let mut brake = Brake::default();
        let mut backlog = Backlog { lag: 100 * MB, is_catching_up: true, ..Backlog::default() };
        let (mut waited, mut longest) = (0, 0);
        while backlog.lag > limits.may_lack {
            if brake.decide(&backlog, &limits) == Verdict::Go {
                backlog.lag += written_per_ms;
                backlog.logged += written_per_ms;
                waited = 0;
            } else {
                waited += 1;
                longest = longest.max(waited);
            }
            backlog.lag -= 10_000;
            backlog.now = backlog.now.plus(1);
            assert!(backlog.now.0 < 100_000, "the target does not catch up");
        }
        (backlog.now.0, longest)
    }

    #[test]
    fn a_long_catch_up_slows_only_writers_that_are_too_fast() {
        assert_eq!(catch_up(8000).1, 0);
        let (took, longest_wait) = catch_up(50_000);
        assert!(took > 90_000 && (1..10).contains(&longest_wait), "{took}, {longest_wait}");
    }
}
