//! Asks many nodes at the same time, so that silent ones do not add up.

use std::sync::Mutex;
use std::thread::{Builder, scope};

use tessera_platform::process::{descriptor_ceiling, descriptor_limit, set_descriptor_limit};

/// The most threads. A third of the largest cluster may be silent at once.
const MOST_THREADS: usize = 384;

/// Raises the limit of open files as far as the system allows, and gives it. A tool has a
/// connection to each node, and the usual limit is 1,024.
pub fn raise_descriptor_limit() -> usize {
    // If the system refuses, the old limit holds.
    let _ = set_descriptor_limit(descriptor_ceiling());
    descriptor_limit().try_into().unwrap_or(usize::MAX)
}

/// Does some work for each item, and returns the results in the items' order.
pub(crate) fn each<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let items: Vec<T> = items.into_iter().collect();
    let count = items.len();
    let queue = Mutex::new(items.into_iter().enumerate());
    let next = || queue.lock().expect("no work runs under this lock").next();
    let drain = || -> Vec<(usize, R)> {
        std::iter::from_fn(next).map(|(at, item)| (at, work(item))).collect()
    };
    let mut results = scope(|scope| {
        // This thread works too, so it does not matter if no other one starts.
        let spawn = |_| Builder::new().spawn_scoped(scope, drain).ok();
        let threads: Vec<_> = (1..count.min(MOST_THREADS)).map_while(spawn).collect();
        let mut results = drain();
        for thread in threads {
            results.extend(thread.join().unwrap_or_else(|why| std::panic::resume_unwind(why)));
        }
        results
    });
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    #[test]
    fn all_items_are_worked_on_at_once_and_keep_their_order() {
        let barrier = Barrier::new(50);
        let results = each(0..50, |number| {
            barrier.wait();
            number * 2
        });
        assert!(results.into_iter().eq((0..100).step_by(2)));
    }
}
