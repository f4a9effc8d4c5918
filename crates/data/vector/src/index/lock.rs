//! A read-write lock whose readers step aside for writers, without anyone going to sleep.
//!
//! Readers hold the lock nearly all the time, and each new vector needs it for a moment. With a
//! plain lock, the writer and then every reader would sleep and be woken. That takes about as long
//! as linking a vector, and two threads would build a graph no faster than one. So both sides spin
//! first, for about as long as a step of a walk can take.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Some tens of microseconds. After that, the other side has probably lost its processor.
const SPINS: usize = 2000;

pub(super) struct Lock<T> {
    inner: RwLock<T>,
    waiting_writers: AtomicUsize,
}

/// Shared access that can pause.
pub(super) struct Reader<'a, T> {
    lock: &'a Lock<T>,
    guard: RwLockReadGuard<'a, T>,
}

fn spin_while(condition: impl Fn() -> bool) {
    for _ in 0..SPINS {
        if !condition() {
            return;
        }
        std::hint::spin_loop();
    }
}

impl<T> Lock<T> {
    pub(super) fn new(value: T) -> Self {
        Lock { inner: RwLock::new(value), waiting_writers: AtomicUsize::new(0) }
    }

    fn let_writers_pass(&self) {
        spin_while(|| self.waiting_writers.load(Relaxed) > 0 || self.inner.is_locked_exclusive());
    }

    pub(super) fn read(&self) -> Reader<'_, T> {
        self.let_writers_pass();
        Reader { lock: self, guard: self.inner.read() }
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.waiting_writers.fetch_add(1, Relaxed);
        spin_while(|| self.inner.is_locked());
        let guard = self.inner.write();
        self.waiting_writers.fetch_sub(1, Relaxed);
        guard
    }
}

impl<T> Reader<'_, T> {
    /// Lets waiting writers in, if there are any.
    pub(super) fn pause(&mut self) {
        if self.lock.waiting_writers.load(Relaxed) > 0 {
            self.unlocked(|| ());
        }
    }

    /// Runs `body` without the lock.
    pub(super) fn unlocked<R>(&mut self, body: impl FnOnce() -> R) -> R {
        RwLockReadGuard::unlocked(&mut self.guard, || {
            let result = body();
            self.lock.let_writers_pass();
            result
        })
    }
}

impl<T> std::ops::Deref for Reader<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}
