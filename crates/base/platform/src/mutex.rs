//! A mutex that never allocates, for the allocator.
//!
//! parking_lot allocates when a thread waits. On macOS the standard library's mutex allocates when
//! it is first locked, so the first allocation of a process would recurse without end.

#[cfg(not(portable))]
pub use native::{Guard, StaticMutex};
#[cfg(portable)]
pub use portable::{Guard, StaticMutex};

#[cfg(not(portable))]
mod native {
    use std::sync::{Mutex, MutexGuard, PoisonError};

    /// A mutex in a `static`. A panic does not poison it.
    pub struct StaticMutex<T>(Mutex<T>);

    /// Holds the lock.
    pub type Guard<T> = MutexGuard<'static, T>;

    impl<T> StaticMutex<T> {
        /// An unlocked mutex.
        pub const fn new(value: T) -> StaticMutex<T> {
            StaticMutex(Mutex::new(value))
        }

        /// Waits for the lock.
        #[inline]
        pub fn lock(&'static self) -> Guard<T> {
            self.0.lock().unwrap_or_else(PoisonError::into_inner)
        }
    }
}

#[cfg(portable)]
mod portable {
    use nix::libc;
    use std::cell::UnsafeCell;
    use std::marker::PhantomData;
    use std::ops::{Deref, DerefMut};

    /// A mutex in a `static`, which cannot move. A panic does not poison it.
    pub struct StaticMutex<T> {
        raw: UnsafeCell<libc::pthread_mutex_t>,
        value: UnsafeCell<T>,
    }

    // SAFETY: only the thread that holds the lock reaches the value.
    unsafe impl<T: Send> Sync for StaticMutex<T> {}

    /// Holds the lock.
    pub struct Guard<T: 'static> {
        mutex: &'static StaticMutex<T>,
        /// The thread that has locked the mutex must unlock it.
        not_send: PhantomData<*const ()>,
    }

    impl<T> StaticMutex<T> {
        /// An unlocked mutex.
        pub const fn new(value: T) -> StaticMutex<T> {
            let raw = UnsafeCell::new(libc::PTHREAD_MUTEX_INITIALIZER);
            StaticMutex { raw, value: UnsafeCell::new(value) }
        }

        /// Waits for the lock.
        pub fn lock(&'static self) -> Guard<T> {
            // SAFETY: the mutex is initialized and never moves. On both systems the default kind
            // deadlocks if it is locked twice, so there is never a second guard.
            let status = unsafe { libc::pthread_mutex_lock(self.raw.get()) };
            assert!(status == 0, "a mutex cannot be locked");
            Guard { mutex: self, not_send: PhantomData }
        }
    }

    impl<T> Deref for Guard<T> {
        type Target = T;

        fn deref(&self) -> &T {
            // SAFETY: this thread holds the lock.
            unsafe { &*self.mutex.value.get() }
        }
    }

    impl<T> DerefMut for Guard<T> {
        fn deref_mut(&mut self) -> &mut T {
            // SAFETY: this thread holds the lock, through this guard alone.
            unsafe { &mut *self.mutex.value.get() }
        }
    }

    impl<T> Drop for Guard<T> {
        fn drop(&mut self) {
            // SAFETY: this thread holds the lock.
            unsafe { libc::pthread_mutex_unlock(self.mutex.raw.get()) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_update_is_lost() {
        static COUNT: StaticMutex<u32> = StaticMutex::new(0);
        let increment = || {
            let mut count = COUNT.lock();
            let before = *count;
            std::thread::yield_now();
            *count = before + 1;
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..50).for_each(|_| increment()));
            }
        });
        assert_eq!(*COUNT.lock(), 200);
    }
}
