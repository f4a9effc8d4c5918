//! Counters of the memory in use, one for each thread and account.

use crate::Account;
use crossbeam_utils::CachePadded;
use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed};

/// The threads that have counters of their own. Later ones share [`SHARED`].
const OWNERS: usize = 128;

struct Counters {
    /// The bytes taken less those given back, by account.
    taken: [AtomicI64; 2],
    /// The most that other threads take for data ([`Unsettled`]).
    settled: AtomicI64,
}

impl Counters {
    const fn new() -> CachePadded<Counters> {
        let taken = [AtomicI64::new(0), AtomicI64::new(0)];
        CachePadded::new(Counters { taken, settled: AtomicI64::new(i64::MAX) })
    }

    #[inline(always)]
    fn get(&self, account: Account) -> i64 {
        self.taken[account as usize].load(Relaxed)
    }
}

static OWN: [CachePadded<Counters>; OWNERS] = [const { Counters::new() }; OWNERS];
static SHARED: CachePadded<Counters> = Counters::new();
static GAPS: CachePadded<[AtomicI64; 2]> = CachePadded::new([const { AtomicI64::new(0) }; 2]);
/// The number of threads that have counters in [`OWN`].
static THREADS: AtomicUsize = AtomicUsize::new(0);

/// A thread's state. It has no destructor, so the allocator can use it while the thread ends.
pub(crate) struct Thread {
    pub(crate) account: Cell<Account>,
    pub(crate) of_values: Cell<Account>,
    /// `None` before its first allocation, and if it shares.
    counters: Cell<Option<&'static Counters>>,
    /// Its own part of [`SHARED`], by account.
    shared: [Cell<i64>; 2],
}

thread_local! {
    static THREAD: Thread = const {
        Thread {
            account: Cell::new(Account::Working),
            of_values: Cell::new(Account::Data),
            counters: Cell::new(None),
            shared: [Cell::new(0), Cell::new(0)],
        }
    };
}

/// `try_with` is always inlined, and `with` only if the codegen units happen to allow it.
#[inline(always)]
pub(crate) fn with_thread<T>(work: impl FnOnce(&Thread) -> T) -> T {
    THREAD.try_with(work).unwrap_or_else(|_| unreachable!("it has no destructor"))
}

#[inline(always)]
fn own() -> Option<&'static Counters> {
    with_thread(|thread| thread.counters.get())
}

/// Counts bytes that the calling thread has taken, or has given back if they are negative.
#[inline(always)]
pub fn count(account: Account, bytes: i64) {
    match own() {
        // Only this thread writes these counters.
        Some(own) => own.taken[account as usize].store(own.get(account) + bytes, Relaxed),
        None => count_without_own(account, bytes),
    }
}

#[cold]
fn count_without_own(account: Account, bytes: i64) {
    let number = THREADS.try_update(Relaxed, Relaxed, |it| (it < OWNERS).then_some(it + 1));
    let own = number.ok().map(|number| &*OWN[number]);
    with_thread(|thread| {
        thread.counters.set(own);
        thread.shared[account as usize].update(|taken| taken + bytes);
    });
    own.unwrap_or(&SHARED).taken[account as usize].fetch_add(bytes, Relaxed);
}

/// The bytes that the calling thread has taken, less those that it has given back. This may be
/// below zero, and is good for differences.
#[inline]
pub fn taken_by_thread() -> i64 {
    taken_in(Account::Working) + taken_in(Account::Data)
}

#[inline(always)]
fn taken_in(account: Account) -> i64 {
    match own() {
        Some(own) => own.get(account),
        None => with_thread(|thread| thread.shared[account as usize].get()),
    }
}

/// As [`taken_by_thread`], of data alone.
#[inline(always)]
pub fn data_taken_by_thread() -> i64 {
    taken_in(Account::Data)
}

/// Counts bytes that have become gaps, or have ceased to be if they are negative.
pub fn count_gaps(account: Account, bytes: i64) {
    GAPS[account as usize].fetch_add(bytes, Relaxed);
}

/// About how many resident bytes are free, but lie among an account's blocks.
#[inline]
pub fn gaps(account: Account) -> u64 {
    GAPS[account as usize].load(Relaxed).max(0) as u64
}

/// The bytes in both accounts.
pub fn used_memory() -> usize {
    Usage::of_process().total() as usize
}

/// The bytes in each account, rounded up as the allocator rounds them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// Keys, values and indexes.
    pub data: u64,
    /// Everything else.
    pub working: u64,
}

impl Usage {
    /// Reads the threads' counters one after another, which is exact when nothing is being
    /// allocated. This takes about a hundred nanoseconds.
    pub fn of_process() -> Usage {
        let (mut data, mut total) = (0, 0);
        for counters in OWN[..THREADS.load(Relaxed)].iter().chain([&SHARED]) {
            // A command may end between the loads. Its temporary blocks are hidden either way.
            let settled = counters.settled.load(Relaxed);
            let taken = counters.get(Account::Data);
            let settled = settled.min(counters.settled.load(Relaxed));
            let is_own = own().is_some_and(|own| std::ptr::eq(own, &**counters));
            data += if is_own { taken } else { taken.min(settled) };
            total += taken + counters.get(Account::Working);
        }
        let total = total.max(0) as u64;
        let data = total.min(data.max(0) as u64);
        Usage { data, working: total - data }
    }

    /// The sum of both accounts.
    pub fn total(self) -> u64 {
        self.data + self.working
    }
}

/// While this lives, other threads take the calling thread's new data for working memory. A write
/// may allocate far more than it stores, and only the rest at its end is to cost keys.
#[must_use]
#[derive(Debug)]
pub struct Unsettled {
    outer: i64,
    _of_thread: PhantomData<*const ()>,
}

impl Unsettled {
    /// Begins before a write, or before several that are taken back.
    #[inline(always)]
    pub fn begin() -> Unsettled {
        let outer = own().map_or(i64::MAX, |own| {
            let outer = own.settled.load(Relaxed);
            own.settled.store(own.get(Account::Data).min(outer), Relaxed);
            outer
        });
        Unsettled { outer, _of_thread: PhantomData }
    }
}

impl Drop for Unsettled {
    #[inline(always)]
    fn drop(&mut self) {
        if let Some(own) = own() {
            own.settled.store(self.outer, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_threads_see_new_data_only_when_the_write_has_ended() {
        // Far more than other tests count meanwhile.
        const GIB: i64 = 1 << 30;
        let in_gib = |usage: Usage| [usage.data, usage.working].map(|it| (it + (1 << 29)) >> 30);
        let elsewhere = || in_gib(std::thread::spawn(Usage::of_process).join().expect("it ends"));
        count(Account::Data, GIB);
        let unsettled = Unsettled::begin();
        count(Account::Data, 5 * GIB);
        assert_eq!((elsewhere(), in_gib(Usage::of_process())), ([1, 5], [6, 0]));
        count(Account::Data, -3 * GIB);
        drop(unsettled);
        assert_eq!(elsewhere(), [3, 0]);
        count(Account::Data, -3 * GIB);
    }
}
