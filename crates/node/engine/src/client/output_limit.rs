//! Whether too much piles up for somebody who does not take it (`client-output-buffer-limit`).

use tessera_config::special::OutputLimit;
use tessera_slot::Millis;

/// Since when the pending output is beyond the soft limit, by the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Excess(Option<Millis>);

impl Excess {
    /// Whether so many bytes are too much now.
    pub fn is_too_much(&mut self, pending: u64, limit: &OutputLimit, now: Millis) -> bool {
        if limit.hard_bytes > 0 && pending >= limit.hard_bytes {
            return true;
        }
        if limit.soft_bytes == 0 || pending < limit.soft_bytes {
            self.0 = None;
            return false;
        }
        let since = *self.0.get_or_insert(now);
        now.since(since) >= limit.soft_seconds * 1000
    }
}
