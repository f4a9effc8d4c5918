//! Freeing a table with its items.
//!
//! A large table frees its items in the order of their addresses. Spans then become empty one after
//! the other. In the order of hashes each block would cost a cache miss under a lock of the
//! allocator, for which other threads wait.
//!
//! Not here: which thread frees a value, and when. The store decides that.

use super::bucket::Word;
use super::{Item, SEGMENT, Table};

/// Items are sorted in so many bins, each of which is small enough for the processor's cache.
const BINS: usize = 256;
/// All items in an aligned range of so many bytes are in one bin. It holds whole allocator pages.
const RANGE: usize = 1 << 20;

impl<T: Item> Drop for Table<T> {
    fn drop(&mut self) {
        self.clear_few();
        if self.buckets.len() > SEGMENT {
            self.free_by_address();
        } else {
            self.free_by_hash();
        }
    }
}

impl<T: Item> Table<T> {
    fn free_by_hash(&mut self) {
        const AHEAD: usize = 8;
        for index in 0..self.buckets.len() {
            if index % AHEAD == 0 {
                self.prefetch_walk(index..index + AHEAD);
            }
            self.buckets.at_mut(index).drain(|word| drop(word.into_item()));
        }
    }

    /// The buckets are freed while the bins grow, so the memory in use stays about the same.
    #[cold]
    fn free_by_address(&mut self) {
        let mut bins: [Vec<Word<T>>; BINS] = std::array::from_fn(|_| Vec::new());
        while let Some(last) = self.buckets.len().checked_sub(1) {
            self.buckets.at_mut(last).drain(|word| {
                let bin = &mut bins[word.address().addr() / RANGE % BINS];
                if bin.len() == bin.capacity() {
                    // Doubling would take more memory than the buckets give back.
                    bin.reserve_exact(bin.len() / 4 + 16);
                }
                bin.push(word);
            });
            self.buckets.pop();
        }
        for mut bin in bins {
            bin.sort_unstable_by_key(Word::address);
            bin.into_iter().for_each(|word| drop(word.into_item()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hasher::hasher;
    use std::cell::RefCell;
    use std::ptr::NonNull;

    thread_local! {
        /// The addresses of the items that were dropped, in order.
        static DROPPED: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
    }

    #[repr(align(8))]
    struct Key([u8; 8]);

    impl Drop for Key {
        fn drop(&mut self) {
            DROPPED.with_borrow_mut(|dropped| dropped.push(std::ptr::from_mut(self).addr()));
        }
    }

    // SAFETY: the box's content is aligned to 8 bytes; `from_raw` makes the same box.
    unsafe impl Item for Box<Key> {
        fn into_raw(self) -> NonNull<u8> {
            NonNull::from(Box::leak(self)).cast()
        }

        unsafe fn from_raw(pointer: NonNull<u8>) -> Box<Key> {
            // SAFETY: `into_raw` leaked this box.
            unsafe { Box::from_raw(pointer.as_ptr().cast()) }
        }

        fn key(&self) -> &[u8] {
            &self.0
        }
    }

    /// Drops a table of so many items. Gives their addresses in the order of their drops.
    fn dropped(items: u64) -> Vec<usize> {
        let mut table = Table::default();
        for key in (0..items).map(u64::to_le_bytes) {
            table.insert(hasher().hash(&key), Box::new(Key(key)), hasher());
        }
        drop(table);
        DROPPED.take()
    }

    #[test]
    fn every_item_is_freed_once() {
        for items in [0, 3, 100, 7 * SEGMENT as u64, 8 * SEGMENT as u64, 50_000] {
            let addresses = dropped(items);
            assert_eq!(addresses.len() as u64, items);
            assert_eq!(std::collections::BTreeSet::from_iter(addresses).len() as u64, items);
        }
    }

    #[test]
    fn a_large_table_is_freed_in_ascending_runs_of_addresses() {
        let runs = dropped(50_000).chunk_by(|a, b| a < b).count();
        assert!(runs <= BINS, "{runs}");
    }
}
