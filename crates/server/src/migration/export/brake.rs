//! Slows writers down whose slots are leaving, if the target does not keep up with them.
//!
//! Two rules hold writes back:
//! - The writes that wait for the target must stay below `client-output-buffer-limit`. They cannot
//!   be sent before the snapshot ends, so their room grows with the part of it that was sent.
//! - At the end the target must catch up. Writes are held back for a share of each short period.
//!   The share grows as long as the target does not come closer.
//!
//! The caller releases the brake if the target takes nothing at all.

use crate::system::time;
use std::sync::Arc;
use tessera_config::special::OutputLimit;
use tessera_engine::{Engine, SlotHold, SlotMigration};
use tessera_slot::Millis;

/// The period, milliseconds: short enough for clients not to notice.
const PERIOD: u64 = 10;
/// How often the share is looked at, milliseconds.
const LOOK_EVERY: u64 = 200;

pub(super) struct Brake<'a> {
    engine: &'a Arc<Engine>,
    job: &'a SlotMigration,
    /// Milliseconds of the period during which writes are held back.
    share: u64,
    looked: Millis,
    /// Bytes that the target lacked then.
    lag: u64,
    hold: Option<SlotHold>,
}

impl<'a> Brake<'a> {
    pub(super) fn new(engine: &'a Arc<Engine>, job: &'a SlotMigration) -> Brake<'a> {
        Brake { engine, job, share: 0, looked: time::monotonic(), lag: u64::MAX, hold: None }
    }

    /// Whether writes must wait now for a target that is to catch up, and lacks `lag` bytes.
    pub(super) fn is_due(&mut self, lag: u64) -> bool {
        let now = time::monotonic();
        if now.since(self.looked) >= LOOK_EVERY {
            self.share = share_after(self.share, self.lag, lag);
            (self.looked, self.lag) = (now, lag);
        }
        // The whole period is taken only from writers that are ahead of the target.
        let most = if lag == 0 { PERIOD - 1 } else { PERIOD };
        now.0 % PERIOD < self.share.min(most)
    }

    /// Holds writes back, or lets them go on.
    pub(super) fn set(&mut self, is_held: bool) {
        if is_held != self.hold.is_some() {
            self.hold = is_held.then(|| SlotHold::new(self.engine, self.job.name, &self.job.slots));
        }
    }
}

/// Bytes of writes that may wait when `sent` of `all` keys are sent: from half of the lower limit
/// up to all of it.
pub(super) fn room(limit: &OutputLimit, (sent, all): (u64, u64)) -> u64 {
    let limits = [limit.hard_bytes, limit.soft_bytes].into_iter().filter(|&bytes| bytes > 0);
    let done = if sent < all { sent as f64 / all as f64 } else { 1.0 };
    limits.min().map_or(u64::MAX, |bytes| (bytes as f64 * (1.0 + done) / 2.0) as u64)
}

/// The next share, when the target has lacked so many bytes before, and lacks so many now.
fn share_after(share: u64, before: u64, now: u64) -> u64 {
    let comes_closer = now < before / 4 * 3;
    if comes_closer { share } else { (share + 1).min(PERIOD) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_grows_only_while_the_target_does_not_come_closer() {
        assert_eq!(share_after(0, u64::MAX, 1 << 20), 0);
        assert_eq!(share_after(0, 1 << 20, 1 << 20), 1);
        assert_eq!(share_after(3, 1 << 20, 1 << 19), 3);
        assert_eq!(share_after(PERIOD, 1 << 20, 1 << 21), PERIOD);
    }

    #[test]
    fn the_room_grows_with_the_snapshot_up_to_the_lower_limit() {
        for (hard_bytes, soft_bytes, keys, wanted) in [
            (400, 0, (0, 10), 200),
            (400, 100, (5, 10), 75),
            (400, 100, (11, 10), 100),
            (0, 100, (0, 0), 100),
            (0, 0, (0, 10), u64::MAX),
        ] {
            let limit = OutputLimit { hard_bytes, soft_bytes, soft_seconds: 60 };
            assert_eq!(room(&limit, keys), wanted);
        }
    }
}
