//! The memory of jobs, links and prepared parts, which is in use already and never waits.
//!
//! It is reserved as far as the budget has room. The rest makes the budget smaller, like all
//! working memory without a reservation. It is never beyond the budget, because it serves many
//! clients, and each of them may need that place for its own reply.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_memory::{Budget, Consumer, Owner, Reservation};

/// Claims are rounded down to so many bytes, so that small requests take no lock.
const STEP: usize = 128 << 10;

/// The forwarding's part in a node's budget.
#[derive(Clone)]
pub struct Forwarding {
    budget: Arc<Budget>,
    /// The claimed bytes for which the budget has had no room.
    excess: Arc<AtomicUsize>,
}

/// The bytes of some buffers, which count until this is dropped.
pub struct ForwardedBytes {
    reservation: Reservation,
    excess: Arc<AtomicUsize>,
    bytes: usize,
}

impl Forwarding {
    /// Nothing is forwarded yet. The memory counts against this budget.
    pub fn new(budget: &Arc<Budget>) -> Forwarding {
        Forwarding { budget: Arc::clone(budget), excess: Arc::default() }
    }

    /// An empty claim.
    pub fn claim(&self) -> ForwardedBytes {
        let reservation = self.budget.reservation(Consumer::Forwarding, Owner(0));
        ForwardedBytes { reservation, excess: Arc::clone(&self.excess), bytes: 0 }
    }

    /// A claim for so many bytes, unless they are few.
    #[inline]
    pub fn claim_for(&self, bytes: usize) -> Option<ForwardedBytes> {
        let mut claim = (bytes >= STEP).then(|| self.claim())?;
        claim.set(bytes);
        Some(claim)
    }

    /// The bytes of all claims, and the room that is reserved for large replies.
    pub fn bytes(&self) -> usize {
        self.budget.reserved(Consumer::Forwarding) as usize + self.excess.load(Relaxed)
    }
}

impl ForwardedBytes {
    /// The buffers take so many bytes now.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        let bytes = bytes - bytes % STEP;
        if bytes != self.bytes {
            self.change(bytes);
        }
    }

    #[cold]
    fn change(&mut self, bytes: usize) {
        self.excess.fetch_sub(self.bytes - self.reservation.bytes(), Relaxed);
        self.bytes = bytes;
        if self.reservation.resize_within(bytes).is_err() {
            self.excess.fetch_add(bytes - self.reservation.bytes(), Relaxed);
        }
    }
}

impl Drop for ForwardedBytes {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_memory::Usage;

    #[test]
    fn a_claim_counts_in_steps_and_leaves_the_place_beyond_the_budget_to_clients() {
        let budget = Arc::<Budget>::default();
        budget.measure_with(Usage::default);
        budget.set_maxmemory(1);
        let forwarding = Forwarding::new(&budget);
        let mut claim = forwarding.claim();
        for (bytes, counted) in [(1000, 0), (STEP + 1, STEP), (50 << 20, 50 << 20)] {
            claim.set(bytes);
            assert_eq!(forwarding.bytes(), counted);
        }
        assert_eq!(budget.reservation(Consumer::Replies, Owner(1)).resize(50 << 20), Ok(()));
        drop(claim);
        assert_eq!(forwarding.bytes(), 0);
    }
}
