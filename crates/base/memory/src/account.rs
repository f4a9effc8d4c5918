//! The choice of the account for new blocks, and the bytes that change their account later.

use crate::counters::{count, with_thread};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// An account of memory. A block keeps its account when it is resized.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Account {
    /// Buffers, the log, interpreters, and all that nobody has classified.
    Working = 0,
    /// Keys, values and indexes.
    Data = 1,
}

impl Account {
    /// The account of the calling thread's new blocks.
    #[inline(always)]
    pub fn current() -> Account {
        with_thread(|thread| thread.account.get())
    }

    /// The account of the values that the calling thread stores ([`Scope::copies`]).
    #[inline(always)]
    pub fn of_values() -> Account {
        with_thread(|thread| thread.of_values.get())
    }

    /// Makes this the account of new blocks, and returns the former one.
    #[inline(always)]
    fn choose(self) -> Account {
        with_thread(|thread| thread.account.replace(self))
    }
}

/// Chooses the account of the calling thread's new blocks, until it is dropped. Scopes nest.
#[must_use]
#[derive(Debug)]
pub struct Scope {
    outer: Account,
    _of_thread: PhantomData<*const ()>,
}

impl Scope {
    /// For code that builds or edits a value or an index.
    #[inline(always)]
    pub fn data() -> Scope {
        Scope::of(Account::of_values())
    }

    /// For code that keeps something else, and may be called by such code.
    #[inline(always)]
    pub fn working() -> Scope {
        Scope::of(Account::Working)
    }

    /// For exactly this account.
    #[inline(always)]
    pub fn of(account: Account) -> Scope {
        Scope { outer: account.choose(), _of_thread: PhantomData }
    }

    /// Runs work on copies of keys, whose values are working memory.
    pub fn copies<T>(work: impl FnOnce() -> T) -> T {
        let _scope = Scope::working();
        let outer = with_thread(|thread| thread.of_values.replace(Account::Working));
        let result = work();
        with_thread(|thread| thread.of_values.set(outer));
        result
    }
}

impl Drop for Scope {
    #[inline(always)]
    fn drop(&mut self) {
        self.outer.choose();
    }
}

/// Bytes that count in another account than that of their blocks, until this is dropped: a request
/// that a key has adopted, or a value that has left the keyspace and is not freed yet.
///
/// Drop it after those blocks, so that they do not seem to be data again for a moment. Only one
/// thread at a time may change it.
#[derive(Debug, Default)]
pub struct Adjustment {
    /// Positive toward data.
    bytes: AtomicI64,
}

impl Adjustment {
    /// Makes so many bytes of data count as working memory.
    pub fn departing(bytes: usize) -> Adjustment {
        let adjustment = Adjustment::default();
        adjustment.set_departing(bytes);
        adjustment
    }

    /// From now on, so many bytes of data count as working memory.
    #[inline]
    pub fn set_departing(&self, bytes: usize) {
        self.set(-(bytes as i64));
    }

    /// From now on, so many bytes of working memory count as data.
    #[inline]
    pub fn set_adopted(&self, bytes: usize) {
        self.set(bytes as i64);
    }

    #[inline]
    fn set(&self, bytes: i64) {
        let change = bytes - self.bytes.load(Relaxed);
        if change != 0 {
            self.bytes.store(bytes, Relaxed);
            count(Account::Data, change);
            count(Account::Working, -change);
        }
    }
}

impl Drop for Adjustment {
    #[inline]
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{data_taken_by_thread, taken_by_thread};

    #[test]
    fn scopes_nest_and_copies_are_never_data() {
        assert_eq!(Account::current(), Account::Working);
        let data = Scope::data();
        let working = Scope::working();
        assert_eq!(Account::current(), Account::Working);
        drop(working);
        Scope::copies(|| {
            let _data = Scope::data();
            assert_eq!(Account::current(), Account::Working);
        });
        assert_eq!((Account::current(), Account::of_values()), (Account::Data, Account::Data));
        drop(data);
        assert_eq!(Account::current(), Account::Working);
    }

    #[test]
    fn an_adjustment_moves_bytes_between_the_accounts_while_it_lives() {
        let (data, all) = (data_taken_by_thread(), taken_by_thread());
        let adjustment = Adjustment::departing(300);
        assert_eq!((data_taken_by_thread(), taken_by_thread()), (data - 300, all));
        adjustment.set_adopted(50);
        assert_eq!((data_taken_by_thread(), taken_by_thread()), (data + 50, all));
        drop(adjustment);
        assert_eq!((data_taken_by_thread(), taken_by_thread()), (data, all));
    }
}
