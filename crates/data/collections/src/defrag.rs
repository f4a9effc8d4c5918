//! Active defragmentation: moving a value's allocations out of sparse spans, in bounded steps.
//!
//! The allocator tells by address whether an allocation lies in a span that is being emptied. Such
//! a block is allocated again, copied and freed. A [`Defrag`] does that and keeps the budget of a
//! step. A [`Cursor`] remembers where the next step continues.
//!
//! A walk visits every allocation of an unchanged value. It may miss some that an insertion shifts
//! past the cursor, and leaves them to the next walk. It also skips the short-lived copies that a
//! capture has put aside.
//!
//! Deliberately not here: which spans are sparse, and when values are walked.

mod countdown;

pub(crate) use countdown::Countdown;

use crate::stream::StreamCursor;
use std::alloc::{Layout, alloc, dealloc};
use std::collections::VecDeque;
use std::ptr::NonNull;

/// Copying this many bytes costs as much as looking at one allocation.
const BYTES_PER_UNIT: usize = 256;

/// The position of a walk within one value. The default is the beginning.
///
/// Each module type gives the numbers its own meaning. The value may be replaced between steps, so
/// a type must accept any numbers here.
#[derive(Debug, Default, Clone)]
pub struct Cursor {
    /// The part of the value that is being walked.
    pub phase: usize,
    /// The position within that part.
    pub index: usize,
    /// A limit that is set when the part is entered, so that appending cannot prolong the walk.
    pub limit: usize,
    /// The position within nested parts, outermost first.
    pub path: Vec<usize>,
    /// Not used by module types.
    pub built_in: BuiltInCursor,
}

/// The position within a list, set, hash, sorted set or stream.
#[derive(Debug, Default, Clone)]
pub struct BuiltInCursor {
    /// The bucket of a table, or the block of a list.
    pub(crate) block: Countdown,
    /// The node within a list's block.
    pub(crate) node: Countdown,
    /// The number of a sorted set's members that are left, once its buckets are done.
    pub(crate) ranks: Option<usize>,
    /// Boxed, because it is large and a cursor is created for every key.
    pub(crate) stream: Option<Box<StreamCursor>>,
}

/// Moves allocations out of sparse spans, and counts the work.
#[derive(Debug)]
pub struct Defrag {
    /// The number of allocations that were moved.
    pub hits: u64,
    /// The number of allocations that were looked at and left in place.
    pub misses: u64,
    is_sparse: fn(*const u8) -> bool,
    budget: usize,
}

impl Defrag {
    /// Starts with an unlimited budget. `is_sparse` must accept interior and dangling addresses.
    pub fn new(is_sparse: fn(*const u8) -> bool) -> Defrag {
        Defrag { hits: 0, misses: 0, is_sparse, budget: usize::MAX }
    }

    /// Sets the budget of the next step. Looking at an allocation costs 1, and moving it costs
    /// another 1 for every 256 bytes.
    pub fn set_budget(&mut self, allocations: usize) {
        self.budget = allocations;
    }

    /// Whether the step should end.
    #[inline]
    pub fn is_spent(&self) -> bool {
        self.budget == 0
    }

    /// Charges for other work, such as skipping elements that own no allocation.
    #[inline]
    pub fn charge(&mut self, cost: usize) {
        self.budget = self.budget.saturating_sub(cost);
    }

    /// Charges for copying bytes.
    #[inline]
    pub(crate) fn charge_copy(&mut self, bytes: usize) {
        self.charge(bytes / BYTES_PER_UNIT);
    }

    /// Whether the caller should move the allocation that contains `address`. It is counted and
    /// charged as if the caller did.
    #[inline]
    pub fn wants(&mut self, address: *const u8, bytes: usize) -> bool {
        let is_sparse = (self.is_sparse)(address);
        if is_sparse {
            self.hits += 1;
            self.charge_copy(bytes);
        } else {
            self.misses += 1;
        }
        self.charge(1);
        is_sparse
    }

    /// Moves a block if it lies in a sparse span and memory is available. Returns its address.
    ///
    /// # Safety
    /// The layout is empty, or the caller owns the block, which the global allocator allocated with
    /// this layout. Only the returned pointer may be used afterward.
    #[inline]
    #[must_use = "the old block may have been freed"]
    pub unsafe fn block(&mut self, block: NonNull<u8>, layout: Layout) -> NonNull<u8> {
        if layout.size() == 0 || !self.wants(block.as_ptr(), layout.size()) {
            return block;
        }
        // SAFETY: the layout is not empty. Both blocks have it, and the old one is given up.
        unsafe {
            let Some(moved) = NonNull::new(alloc(layout)) else { return block };
            moved.copy_from_nonoverlapping(block, layout.size());
            dealloc(block.as_ptr(), layout);
            moved
        }
    }

    /// Moves a box, but not the allocations that its content owns.
    pub fn boxed<T>(&mut self, boxed: &mut Box<T>) {
        if size_of::<T>() == 0 || !self.wants((&raw const **boxed).cast(), size_of::<T>()) {
            return;
        }
        let moved = Box::new_uninit();
        // SAFETY: the old box is overwritten without a drop, and nothing between can panic.
        unsafe {
            let old = std::ptr::read(boxed);
            std::ptr::write(boxed, Box::write(moved, *old));
        }
    }

    /// Moves a vector's buffer, but not the allocations that its items own. The capacity is kept.
    pub fn vec<T>(&mut self, vec: &mut Vec<T>) {
        let is_allocated = size_of::<T>() > 0 && vec.capacity() > 0;
        if is_allocated && self.wants(vec.as_ptr().cast(), size_of_val(vec.as_slice())) {
            let mut moved = Vec::with_capacity(vec.capacity());
            moved.append(vec);
            *vec = moved;
        }
    }

    /// As [`Defrag::vec`].
    pub(crate) fn deque<T>(&mut self, deque: &mut VecDeque<T>) {
        let address = deque.as_slices().0.as_ptr().cast();
        if deque.capacity() > 0 && self.wants(address, deque.len() * size_of::<T>()) {
            let mut moved = VecDeque::with_capacity(deque.capacity());
            moved.append(deque);
            *deque = moved;
        }
    }

    /// Moves a boxed slice, but not the allocations that its items own.
    pub fn slice<T>(&mut self, slice: &mut Box<[T]>) {
        let mut vec = std::mem::take(slice).into_vec();
        self.vec(&mut vec);
        *slice = vec.into_boxed_slice();
    }
}
