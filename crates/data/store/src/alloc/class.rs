//! Size classes.
//!
//! | sizes | distance |
//! | --- | --- |
//! | up to 256 bytes | 8 bytes |
//! | up to 1 KiB | 16 bytes |
//! | up to 8 KiB | 32 classes for each doubling |
//! | up to 64 KiB | 8 classes for each doubling |
//!
//! Each size has a class for either account, so the span of a block tells its account.

use super::span::{INLINE_BITS, SPAN};
use tessera_memory::Account;

/// The size of the largest class.
pub(super) const LARGEST: usize = 64 << 10;
/// The number of classes.
pub(super) const CLASSES: usize = Class::of(LARGEST, Account::Data).index() + 1;

/// A size class of one account, which is its lowest bit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Class(pub(super) u16);

/// The block size of each class, and the number of blocks in one of its spans.
static SHAPES: [(u32, u32); CLASSES] = {
    let mut shapes = [(0, 0); CLASSES];
    let mut size = 8;
    while size <= LARGEST {
        let mut blocks = SPAN / size;
        while blocks > INLINE_BITS && blocks * size + blocks.div_ceil(64) * 8 > SPAN {
            blocks -= 1;
        }
        shapes[Class::of(size, Account::Working).index()] = (size as u32, blocks as u32);
        shapes[Class::of(size, Account::Data).index()] = (size as u32, blocks as u32);
        size += 8;
    }
    shapes
};

impl Class {
    /// The smallest class with room for 1 to [`LARGEST`] bytes.
    #[inline]
    pub(super) const fn of(bytes: usize, account: Account) -> Class {
        let last = bytes - 1;
        let index = if last < 256 {
            last / 8
        } else if last < 1024 {
            32 + (last - 256) / 16
        } else if last < 8192 {
            80 + steps_above(1024, last, 32)
        } else {
            176 + steps_above(8192, last, 8)
        };
        Class(index as u16 * 2 + account as u16)
    }

    pub(super) fn all() -> impl Iterator<Item = Class> {
        (0..CLASSES as u16).map(Class)
    }

    #[inline]
    pub(super) fn account(self) -> Account {
        if self.0 & 1 == Account::Data as u16 { Account::Data } else { Account::Working }
    }

    #[inline]
    pub(super) const fn index(self) -> usize {
        self.0 as usize
    }

    /// The size of a block in bytes.
    #[inline]
    pub(super) fn size(self) -> usize {
        SHAPES[self.index()].0 as usize
    }

    /// The number of blocks in a span.
    #[inline]
    pub(super) fn blocks(self) -> usize {
        SHAPES[self.index()].1 as usize
    }
}

/// The number of whole steps from `base` to `value`. `base` and `per_doubling` are powers of 2.
#[inline]
const fn steps_above(base: usize, value: usize, per_doubling: usize) -> usize {
    let doublings = (value.ilog2() - base.ilog2()) as usize;
    let within = (value >> (value.ilog2() - per_doubling.ilog2())) - per_doubling;
    doublings * per_doubling + within
}

/// The size for a block that keeps changing: one of four for each doubling.
#[inline]
pub(super) fn with_room(bytes: usize) -> usize {
    let mask = (bytes.next_power_of_two() / 8).max(8) - 1;
    (bytes + mask) & !mask
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_size_gets_the_smallest_class_that_fits() {
        for bytes in 1..=LARGEST {
            let class = Class::of(bytes, Account::Data);
            let smaller = class.0.checked_sub(2).map_or(0, |index| Class(index).size());
            assert!(smaller < bytes && bytes <= class.size(), "{bytes}");
            let most_unused = if bytes <= 8192 { (bytes / 32).max(16) } else { bytes / 8 };
            assert!(class.size() - bytes < most_unused, "{bytes}");
            // Blocks lie at multiples of their size, so this is what aligns them.
            assert!(class.size().trailing_zeros() >= bytes.trailing_zeros(), "{bytes}");
            assert_eq!(Class::of(with_room(bytes), Account::Working).size(), with_room(bytes));
        }
    }
}
