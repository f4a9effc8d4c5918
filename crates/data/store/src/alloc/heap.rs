//! The source of blocks that are neither in a span nor mapped: mimalloc.
//!
//! Under valgrind it is the C library's heap, which Memcheck replaces with a checked one. Blocks of
//! mimalloc cannot be poisoned, because it keeps its free lists in them.

use super::{LARGEST, memcheck};
use libmimalloc_sys as mi;
use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::c_void;

// SAFETY: this is the signature in stdlib.h.
unsafe extern "C" {
    fn free(block: *mut c_void);
}

/// Has mimalloc return freed pages within a tenth of a second, in pieces of 64 KiB. By default it
/// keeps them for four seconds, and for good unless 2 MiB in a row are free. No account has them.
pub fn purge_promptly() {
    let options = [
        (mi::mi_option_purge_delay, 10),
        (mi::mi_option_arena_purge_mult, 10),
        (mi::mi_option_arena_purge_min_size, 64),
    ];
    for (option, value) in options {
        // SAFETY: these options may change at any time. The environment's values go first.
        unsafe { mi::mi_option_set_default(option, value) };
    }
}

/// A new block; null if there is none.
///
/// # Safety
/// The layout is not empty.
#[inline]
pub(super) unsafe fn take(layout: Layout) -> *mut u8 {
    // SAFETY: the caller's promise.
    unsafe {
        if memcheck::is_running() {
            return System.alloc(layout);
        }
        MiMalloc.alloc(layout)
    }
}

/// A new block of zeros; null if there is none.
///
/// # Safety
/// The layout is not empty.
#[inline]
pub(super) unsafe fn take_zeroed(layout: Layout) -> *mut u8 {
    // SAFETY: the caller's promise; a new block has the bytes of its layout.
    unsafe {
        if !memcheck::is_running() {
            return MiMalloc.alloc_zeroed(layout);
        }
        let block = take(layout);
        if !block.is_null() {
            block.write_bytes(0, layout.size());
        }
        block
    }
}

/// The size of a block, which may be more than was requested.
///
/// # Safety
/// The block came from this module, and has not been freed.
#[inline]
pub(super) unsafe fn usable_size(block: *mut u8) -> usize {
    // SAFETY: the caller's promise; a process never changes its heap.
    unsafe {
        if memcheck::is_running() {
            return tessera_platform::memory::malloc_size(block);
        }
        MiMalloc.usable_size(block)
    }
}

/// The bytes that count for a block of `usable` bytes, of which `asked` are in use. mimalloc
/// rounds up to 80 KiB, and above 512 KiB to a multiple of 64 KiB. Those last pages stay untouched.
pub(super) fn counted(usable: usize, asked: usize) -> usize {
    let is_rounded = usable == 80 << 10 || usable > 512 << 10 && usable < asked + (64 << 10);
    if is_rounded { asked.max(LARGEST + 1).next_multiple_of(4 << 10) } else { usable }
}

/// The size of a buffer's block. `None`: it is not mimalloc's, as under another global allocator.
#[expect(clippy::ptr_arg, reason = "a slice may begin in the middle of a block")]
pub(super) fn size_of(buffer: &Vec<u8>) -> Option<usize> {
    let block = buffer.as_ptr().cast();
    // SAFETY: the first call takes any address. A vector's address is the start of its block.
    unsafe { mi::mi_any_heap_contains(block).then(|| mi::mi_usable_size(block)) }
}

/// Frees a block.
///
/// # Safety
/// It is null, or came from this module and is no longer used.
#[inline]
pub(super) unsafe fn give(block: *mut u8) {
    // SAFETY: the caller's promise; a process never changes its heap.
    unsafe {
        if memcheck::is_running() {
            return free(block.cast());
        }
        mi::mi_free(block.cast());
    }
}
