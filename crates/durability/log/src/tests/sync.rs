//! `sync.rs` for unit tests: the same names, with primitives that loom controls.

use std::ops::{Deref, DerefMut, Range};
use std::sync::atomic::Ordering::{Relaxed, Release};

use loom::cell::UnsafeCell;
use loom::sync::atomic::AtomicBool;
pub(crate) use loom::sync::atomic::{AtomicU64, AtomicUsize, fence};
pub(crate) use loom::thread_local;

/// Few enough that a third writer shares a shard with the first.
pub(crate) const SHARDS: usize = 2;

loom::lazy_static! {
    pub(crate) static ref WRITERS: AtomicUsize = AtomicUsize::new(0);
}

/// A mutex with the orderings of parking_lot's. loom's own has no `is_locked`.
#[derive(Default)]
pub(crate) struct Mutex<T> {
    value: loom::sync::Mutex<T>,
    is_locked: AtomicBool,
}

impl<T> Mutex<T> {
    pub(crate) fn new(value: T) -> Mutex<T> {
        Mutex { value: loom::sync::Mutex::new(value), is_locked: AtomicBool::new(false) }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        let value = self.value.lock().expect("no thread has panicked");
        self.is_locked.store(true, Relaxed);
        MutexGuard { value, is_locked: &self.is_locked }
    }

    pub(crate) fn is_locked(&self) -> bool {
        self.is_locked.load(Relaxed)
    }
}

pub(crate) struct MutexGuard<'a, T> {
    value: loom::sync::MutexGuard<'a, T>,
    is_locked: &'a AtomicBool,
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        self.is_locked.store(false, Release);
    }
}

/// The ranges of a chunk that were written. Each has a cell, through which loom reports a read that
/// does not happen after the write. loom cannot see this mutex, so it orders nothing.
pub(crate) struct Accesses(parking_lot::Mutex<Vec<(Range<u64>, UnsafeCell<()>)>>);

fn overlap(a: &Range<u64>, b: &Range<u64>) -> u64 {
    a.end.min(b.end).saturating_sub(a.start.max(b.start))
}

impl Accesses {
    pub(crate) fn new() -> Accesses {
        Accesses(parking_lot::Mutex::default())
    }

    pub(crate) fn note_write(&self, at: u64, len: usize) {
        let offsets = at..at + len as u64;
        let mut writes = self.0.lock();
        let is_new = writes.iter().all(|(written, _)| overlap(written, &offsets) == 0);
        assert!(is_new, "{offsets:?} is written twice");
        let cell = UnsafeCell::new(());
        cell.with_mut(|_| ());
        writes.push((offsets, cell));
    }

    pub(crate) fn note_read(&self, offsets: Range<u64>) {
        let mut unwritten = offsets.end - offsets.start;
        for (written, cell) in self.0.lock().iter() {
            if overlap(written, &offsets) > 0 {
                cell.with(|_| ());
                unwritten -= overlap(written, &offsets);
            }
        }
        assert_eq!(unwritten, 0, "{offsets:?} is read before it is written");
    }
}
