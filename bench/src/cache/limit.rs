//! Finds the `maxmemory` at which a server's resident memory meets a target.
//!
//! Allocators rarely return memory after evictions, so the target is approached from below.
//! Fragmentation grows when evictions begin, so a part of the target is held back until then.

/// The search for one server. All values are bytes.
pub(super) struct LimitFinder {
    target: u64,
    reserve: u64,
    limit: u64,
    /// The limit that was set when resident memory was last below the target.
    fitting: u64,
}

impl LimitFinder {
    pub(super) fn new(target: u64) -> LimitFinder {
        LimitFinder { target, reserve: target / 16, limit: 0, fitting: 0 }
    }

    /// Aims at the whole target from now on.
    pub(super) fn release_reserve(&mut self) {
        self.reserve = 0;
    }

    /// The next limit, given the memory that counts toward it and the resident memory.
    pub(super) fn step(&mut self, counted: u64, resident: u64) -> u64 {
        if resident <= self.target {
            // A server that exceeds its limit must not raise it by doing so.
            let counted = if self.limit == 0 { counted } else { counted.min(self.limit) };
            let room = (self.target - resident).saturating_sub(self.reserve);
            self.limit = self.limit.max(counted + room / 2);
            self.fitting = self.limit;
        } else {
            // Subtracting the excess in every step would empty a server that keeps its pages.
            let excess = resident - self.target;
            self.limit = self.fitting - excess.min(self.fitting / 2);
        }
        self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_is_met_from_below_and_an_excess_is_subtracted_once() {
        let resident = |counted: u64| 10_000 + counted * 3 / 2;
        let mut finder = LimitFinder::new(100_000);
        finder.release_reserve();
        let mut limit = 1000;
        for _ in 0..10 {
            limit = finder.step(limit, resident(limit));
            assert!(resident(limit) <= 100_000);
        }
        assert!(resident(limit) > 99_900);
        assert_eq!(finder.step(limit, 103_000), limit - 3000);
        assert_eq!(finder.step(limit - 3000, 103_000), limit - 3000);
    }
}
