//! Counters of the memory in use, one for each thread.

use crossbeam_utils::CachePadded;
use std::cell::Cell;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

/// Counters; threads beyond this number share.
const COUNTERS: usize = 64;

static USED: [CachePadded<AtomicI64>; COUNTERS] =
    [const { CachePadded::new(AtomicI64::new(0)) }; COUNTERS];
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static COUNTER: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Bytes in use by the process' allocations, rounded up as the allocator rounds them. The
/// threads' counters are read one after another: exact when nothing is being allocated.
pub fn used_memory() -> usize {
    // This takes a hundred nanoseconds or so: it reads only counters that a thread has taken, and
    // the one that late threads share.
    let taken = NEXT_THREAD.load(Ordering::Relaxed).min(COUNTERS - 1);
    let counters = USED[..taken].iter().chain([&USED[COUNTERS - 1]]);
    let sum: i64 = counters.map(|counter| counter.load(Ordering::Relaxed)).sum();
    usize::try_from(sum).unwrap_or(0)
}

/// Bytes that this thread has taken, less those that it has given back: a thread's own share in
/// [`used_memory`], which may be below zero. Good for differences.
#[inline]
pub fn taken_by_thread() -> i64 {
    taken_by(thread_counter())
}

/// The number of the counter behind [`taken_by_thread`], by which other threads can read it.
#[inline]
pub fn thread_counter() -> usize {
    COUNTER.try_with(Cell::get).unwrap_or(COUNTERS - 1).min(COUNTERS - 1)
}

/// The value of the counter with this number.
#[inline]
pub fn taken_by(counter: usize) -> i64 {
    USED[counter].load(Ordering::Relaxed)
}

/// The number of this thread's counter.
#[inline]
fn thread_number() -> usize {
    // While a thread ends its thread-locals may be gone; then any counter will do.
    COUNTER
        .try_with(|cell| {
            if cell.get() == usize::MAX {
                cell.set(NEXT_THREAD.fetch_add(1, Ordering::Relaxed));
            }
            cell.get()
        })
        .unwrap_or(COUNTERS - 1)
}

/// Counts bytes that this thread has taken, or given back.
#[inline]
pub(super) fn count(bytes: i64) {
    let index = thread_number();
    if index < COUNTERS - 1 {
        // Only this thread writes this counter.
        let counter = &USED[index];
        counter.store(counter.load(Ordering::Relaxed) + bytes, Ordering::Relaxed);
    } else {
        USED[COUNTERS - 1].fetch_add(bytes, Ordering::Relaxed);
    }
}
