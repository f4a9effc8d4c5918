//! The memory that the cgroup or the host has left.
//!
//! The system is asked only once a second. In between, the accounts and the allocator's gaps tell
//! how that memory is used up. Evicting small values for large ones frees no page until the other
//! values have moved, so gaps can fill a machine within that second.

use super::{Budget, Consumer, headroom};
use crate::{Account, Usage, gaps};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A machine is nearly full with less than this part of its room and so many bytes free. They are
/// for the requests and replies of the clients while memory is being freed.
const RESERVE: (u64, u64) = (64, 8 << 20);
/// Gaps may grow by this part of the room between two passes, and at least by so many bytes.
const GROWTH: (u64, u64) = (64, 2 << 20);
/// Gaps of this part of `maxmemory` never cost a key.
const HARMLESS_PART: u64 = 8;

pub(super) struct Machine {
    /// The most bytes of blocks and gaps together.
    room: AtomicU64,
    /// The gaps among data that defragmentation has left. `u64::MAX`: it is off.
    left: AtomicU64,
}

impl Default for Machine {
    fn default() -> Machine {
        Machine { room: AtomicU64::new(i64::MAX as u64), left: AtomicU64::new(u64::MAX) }
    }
}

impl Machine {
    fn reserve(&self) -> u64 {
        self.room.load(Relaxed) / RESERVE.0 + RESERVE.1
    }

    /// Whether a pass of defragmentation would close a good part of these gaps.
    fn has_new(&self, gaps: u64) -> bool {
        let growth = (self.room.load(Relaxed) / GROWTH.0).max(GROWTH.1);
        gaps.saturating_sub(self.left.load(Relaxed)) > growth
    }

    /// The part of these gaps that cannot be closed, and for which the machine has no room.
    fn lasting(&self, gaps: u64, maxmemory: u64) -> u64 {
        let needed = maxmemory.saturating_add(self.reserve() + headroom(maxmemory) / 2);
        let harmless = self.room.load(Relaxed).saturating_sub(needed);
        match self.left.load(Relaxed) {
            u64::MAX => 0,
            left => left.min(gaps).saturating_sub(harmless.max(maxmemory / HARMLESS_PART)),
        }
    }
}

impl Budget {
    /// Nodes that share a process have no gaps of their own.
    fn gaps(&self, account: Account) -> u64 {
        if self.gauge.get().is_some() { 0 } else { gaps(account) }
    }

    fn all_gaps(&self) -> u64 {
        self.gaps(Account::Data) + self.gaps(Account::Working)
    }

    /// Sets the most bytes that both accounts can have now before the cgroup or the host runs out.
    pub fn set_ceiling(&self, bytes: u64) {
        self.machine.room.store(bytes + self.all_gaps(), Relaxed);
    }

    /// The bytes of [`Budget::set_ceiling`], less the gaps that have opened since.
    pub fn ceiling(&self) -> u64 {
        self.machine.room.load(Relaxed).saturating_sub(self.all_gaps())
    }

    /// Whether little is left below the ceiling. Memory that merely saves time or a resync must not
    /// grow then.
    pub fn is_nearly_full(&self) -> bool {
        self.is_nearly_full_with(self.usage())
    }

    /// The same, with accounts that the caller has just read.
    #[inline]
    pub fn is_nearly_full_with(&self, Usage { data, working }: Usage) -> bool {
        data + working.max(self.total.load(Relaxed)) + self.machine.reserve() > self.ceiling()
    }

    /// Whether the machine is nearly full, and defragmentation has new gaps to close. Writers wait
    /// meanwhile. The next pass ends this, whatever it achieves.
    #[inline]
    pub fn awaits_defrag(&self) -> bool {
        self.machine.has_new(self.gaps(Account::Data)) && self.is_nearly_full()
    }

    /// Whether the ceiling is passed while much is reserved for other things than requests. Those
    /// consumers end or are shed. Writers wait meanwhile, since the log grows with every write.
    #[cold]
    pub fn awaits_consumers(&self) -> bool {
        let others = self.total.load(Relaxed).saturating_sub(self.reserved(Consumer::Requests));
        others > self.machine.reserve() && self.usage().total() > self.ceiling()
    }

    /// To be called often while defragmentation is on, and when a pass `has_ended`.
    pub fn note_defrag(&self, has_ended: bool) {
        let left = if has_ended { u64::MAX } else { self.machine.left.load(Relaxed) };
        self.machine.left.store(left.min(self.gaps(Account::Data)), Relaxed);
    }

    /// Defragmentation is off, so nobody waits for it.
    pub fn note_defrag_off(&self) {
        self.machine.left.store(u64::MAX, Relaxed);
    }

    /// The bytes of gaps that count toward `maxmemory`, because defragmentation cannot close them
    /// and the machine has no room for them. Those between the entries of an index may.
    #[inline]
    pub fn lasting_gaps(&self) -> u64 {
        self.machine.lasting(self.gaps(Account::Data), self.maxmemory.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn machine(room: u64, left: Option<u64>) -> Machine {
        let left = left.map_or(u64::MAX, |left| left * MIB);
        Machine { room: AtomicU64::new(room * MIB), left: AtomicU64::new(left) }
    }

    #[test]
    fn only_gaps_that_have_opened_since_the_last_pass_are_awaited() {
        for (room, left, gaps, is_new) in [
            (256, Some(10), 14, false),
            (256, Some(10), 15, true),
            (64, Some(10), 12, false),
            (256, Some(50), 15, false),
            (256, None, 90, false),
        ] {
            assert_eq!(machine(room, left).has_new(gaps * MIB), is_new, "{room} {left:?} {gaps}");
        }
    }

    #[test]
    fn gaps_cost_keys_only_if_they_outlast_a_pass_and_do_not_fit() {
        // A cache of 160 MiB needs 183 of these 256 beside its gaps.
        for (room, left, gaps, lasting) in [
            (256, Some(80), 90, 7),
            (256, Some(80), 75, 2),
            (256, Some(5), 90, 0),
            (256, None, 90, 0),
            (1024, Some(80), 80, 0),
            (100, Some(25), 25, 5),
        ] {
            let actual = machine(room, left).lasting(gaps * MIB, 160 * MIB);
            assert_eq!(actual, lasting * MIB, "{room} {left:?} {gaps}");
        }
    }
}
