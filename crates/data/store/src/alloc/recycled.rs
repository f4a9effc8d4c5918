//! Large blocks that a thread has freed lately, for its next large allocations.
//!
//! mimalloc gives such a block's pages to the system after 10 ms. A stream of large writes then
//! spends half of its time on page faults. A longer delay would keep memory resident after a burst.

use super::{heap, memcheck};
use std::alloc::Layout;
use std::cell::Cell;
use std::ptr::null_mut;

/// The smallest block that is kept, and the most blocks and bytes of a thread.
const FROM: usize = super::LARGEST + 1;
const BLOCKS: usize = 64;
const BYTES: usize = 64 << 20;
/// Every block of mimalloc has this alignment.
const ALIGNMENT: usize = 8;

thread_local! {
    /// Blocks of mimalloc with their usable sizes. An empty place has size 0.
    static KEPT: [Cell<(*mut u8, usize)>; BLOCKS] = const { [const { Cell::new((null_mut(), 0)) }; BLOCKS] };
    /// The bytes that may still be kept. It is 0 for a thread that would never free them.
    static ROOM: Cell<usize> = const { Cell::new(0) };
}

/// A kept block that is at most an eighth too large.
#[inline]
pub(super) fn take(layout: Layout) -> Option<*mut u8> {
    if layout.size() < FROM || layout.align() > ALIGNMENT {
        return None;
    }
    let sizes = layout.size()..=layout.size() + layout.size() / 8;
    let fits = |place: &&Cell<(*mut u8, usize)>| sizes.contains(&place.get().1);
    let (block, size) = KEPT.with(|kept| Some(kept.iter().find(fits)?.replace((null_mut(), 0))))?;
    ROOM.set(ROOM.get() + size);
    memcheck::unpoison_uninitialized(block, size);
    Some(block)
}

/// Keeps a block of mimalloc that nobody uses any more. False: the caller frees it.
#[inline]
pub(super) fn keep(block: *mut u8, size: usize) -> bool {
    size >= FROM
        && size <= ROOM.get()
        && KEPT.with(|kept| {
            let Some(place) = kept.iter().find(|place| place.get().1 == 0) else { return false };
            place.set((block, size));
            memcheck::poison(block, size);
            ROOM.set(ROOM.get() - size);
            true
        })
}

/// Frees the large blocks that this thread has kept, and lets it keep up to `most` bytes of new
/// ones. A thread that calls this must do so every second or so, as long as the process runs.
pub fn renew_recycled(most: usize) {
    KEPT.with(|kept| {
        for place in kept {
            // SAFETY: a kept block is mimalloc's, and nobody uses it. Null may be freed too.
            unsafe { heap::give(place.replace((null_mut(), 0)).0) };
        }
    });
    ROOM.set(most.min(BYTES));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alloc::{CountingAlloc, taken_by_thread};
    use std::alloc::GlobalAlloc;

    #[test]
    fn a_freed_block_serves_a_similar_size_and_counts_as_free() {
        let layout = |size| Layout::from_size_align(size, 1).unwrap();
        renew_recycled(usize::MAX);
        // SAFETY: each block is freed once, with its layout.
        unsafe {
            let first = CountingAlloc.alloc(layout(1 << 20));
            let taken = taken_by_thread();
            CountingAlloc.dealloc(first, layout(1 << 20));
            assert!(taken_by_thread() <= taken - (1 << 20) && ROOM.get() < BYTES);
            assert_eq!([take(layout(800_000)), take(layout(1_200_000))], [None; 2]);
            assert_eq!(CountingAlloc.alloc(layout(1_000_000)), first);
            assert_eq!((taken_by_thread(), ROOM.get()), (taken - (44 << 10), BYTES));
            CountingAlloc.dealloc(first, layout(1_000_000));
        }
        renew_recycled(usize::MAX);
        assert_eq!(take(layout(1 << 20)), None);
    }
}
