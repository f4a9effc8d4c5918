//! Suspicions and failures that the other nodes are still to hear of.
//!
//! The first goes out at once. Those that follow within [`Nodes::pace`] go out together, so that
//! the failure of hundreds of nodes does not make each node send hundreds of broadcasts.
//!
//! [`Nodes::pace`]: crate::nodes::Nodes::pace

use std::collections::BTreeSet;
use tessera_slot::Millis;

/// News of one kind.
#[derive(Clone, Debug)]
pub(crate) struct News<T> {
    untold: BTreeSet<T>,
    next_at: Millis,
}

impl<T> Default for News<T> {
    fn default() -> News<T> {
        News { untold: BTreeSet::new(), next_at: Millis(0) }
    }
}

impl<T: Ord> News<T> {
    pub(crate) fn add(&mut self, item: T) {
        self.untold.insert(item);
    }

    /// The news is due at once.
    pub(crate) fn hurry(&mut self) {
        self.next_at = Millis(0);
    }

    /// When there is something to tell.
    pub(crate) fn due(&self) -> Option<Millis> {
        (!self.untold.is_empty()).then_some(self.next_at)
    }

    /// The news, if it is due. The next is due `pace` milliseconds later.
    pub(crate) fn take_due(&mut self, now: Millis, pace: u64) -> Option<BTreeSet<T>> {
        self.due().filter(|at| now >= *at)?;
        self.next_at = now.plus(pace);
        Some(std::mem::take(&mut self.untold))
    }
}
