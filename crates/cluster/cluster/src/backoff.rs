//! How long a node waits before it connects to a peer again, and how long an attempt may take.
//!
//! An attempt that is refused costs little, so its pause stays short. One that *stalls* in its
//! handshake costs both nodes processor time, of which they may have too little already. So it gets
//! much time, and the next one comes later.

use tessera_slot::NodeId;

/// The shortest pause, in milliseconds.
pub(crate) const RETRY: u64 = 100;
/// The number of attempts with that pause, in which a process that restarts is soon found.
const QUICK_ATTEMPTS: u32 = 20;
/// The longest pause after a failure, in milliseconds.
const LONGEST_PAUSE: u64 = 1000;
/// An attempt that has lasted this many milliseconds without a pong has stalled.
pub(crate) const STALLED_AFTER: u64 = 1000;
/// A stalled attempt is given up at this age. A new one would wait at the end of the peer's queue.
pub(crate) const GIVEN_UP_AFTER: u64 = 20_000;
/// The pause doubles with each stall, so many times at most.
const MOST_DOUBLINGS: u32 = 3;

/// The attempts to reach a node since its last pong.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
    stalls: u32,
}

impl Backoff {
    /// Notes a failed attempt of the first node to reach the second. Returns the pause in
    /// milliseconds.
    pub(crate) fn fail(&mut self, has_stalled: bool, nodes: [NodeId; 2], node_timeout: u64) -> u64 {
        self.failures = self.failures.saturating_add(1);
        self.stalls = self.stalls.saturating_add(has_stalled.into());
        let longest = match self.failures.saturating_sub(QUICK_ATTEMPTS) {
            _ if has_stalled => {
                (STALLED_AFTER << self.stalls.min(MOST_DOUBLINGS)).min(node_timeout.max(RETRY))
            }
            0 => return RETRY,
            slow => (RETRY << slow.min(4)).min(LONGEST_PAUSE),
        };
        // Each pair of nodes has other pauses, so that they do not all come back together.
        let [one, other] = nodes.map(|id| u64::from_le_bytes(std::array::from_fn(|at| id.0[at])));
        let seed = (one.rotate_left(29) ^ other).wrapping_add(self.failures.into());
        longest / 2 + (seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) % (longest / 2 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::id;
    use std::collections::BTreeSet;

    fn pause_after(attempts: u32, has_stalled: bool, peer: u8) -> u64 {
        let mut backoff = Backoff::default();
        let pauses = (0..attempts).map(|_| backoff.fail(has_stalled, [id(1), id(peer)], 15_000));
        pauses.collect::<Vec<_>>().pop().unwrap()
    }

    #[test]
    fn pauses_grow_to_a_limit_and_differ_between_peers() {
        assert_eq!(pause_after(QUICK_ATTEMPTS, false, 2), RETRY);
        for (has_stalled, range) in [(false, 500..=1000), (true, 4000..=8000)] {
            let pauses: BTreeSet<u64> =
                (2..32).map(|it| pause_after(99, has_stalled, it)).collect();
            assert!(pauses.len() > 20 && pauses.iter().all(|it| range.contains(it)), "{pauses:?}");
        }
    }
}
