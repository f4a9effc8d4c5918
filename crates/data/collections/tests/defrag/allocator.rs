//! An allocator that tracks the blocks of one value, and overwrites every block that is freed.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::mem::ManuallyDrop;

/// The layouts of live blocks by address.
type Blocks = BTreeMap<usize, Layout>;

thread_local! {
    static IS_RECORDING: Cell<bool> = const { Cell::new(false) };
    // Without a destructor the map stays usable while the thread exits.
    static SPARSE: RefCell<ManuallyDrop<Blocks>> =
        const { RefCell::new(ManuallyDrop::new(Blocks::new())) };
}

/// Returns `None` when called for the map's own allocations.
fn with_blocks<R>(work: impl FnOnce(&mut Blocks) -> R) -> Option<R> {
    SPARSE.with(|blocks| blocks.try_borrow_mut().ok().map(|mut blocks| work(&mut blocks)))
}

struct Tracking;

#[global_allocator]
static ALLOCATOR: Tracking = Tracking;

// SAFETY: every request is passed on to the system allocator.
unsafe impl GlobalAlloc for Tracking {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises.
        let block = unsafe { System.alloc(layout) };
        if IS_RECORDING.get() {
            with_blocks(|blocks| blocks.insert(block.addr(), layout));
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // A block that is freed with the wrong layout stays in the map, which fails the test.
        with_blocks(|blocks| {
            if blocks.get(&block.addr()) == Some(&layout) {
                blocks.remove(&block.addr());
            }
        });
        // SAFETY: the caller gives up a block of this layout.
        unsafe {
            block.write_bytes(0xdd, layout.size());
            System.dealloc(std::hint::black_box(block), layout);
        }
    }
}

/// Builds a value and declares one in `stride` of its blocks sparse.
pub(crate) fn sparse<T>(stride: usize, build: impl FnOnce() -> T) -> T {
    IS_RECORDING.set(true);
    let value = build();
    IS_RECORDING.set(false);
    let mut numbers = 0..;
    with_blocks(|blocks| blocks.retain(|_, _| numbers.next().unwrap() % stride == 0));
    value
}

pub(crate) fn is_sparse(address: *const u8) -> bool {
    let is_inside = |(start, layout): (&usize, &Layout)| address.addr() < start + layout.size();
    with_blocks(|blocks| blocks.range(..=address.addr()).next_back().is_some_and(is_inside))
        .unwrap()
}

/// The number of sparse blocks that are still allocated.
pub(crate) fn remaining() -> usize {
    with_blocks(|blocks| blocks.len()).unwrap()
}
