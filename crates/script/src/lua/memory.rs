//! The memory of an interpreter: from the process' allocator, which counts it, and limited.

use super::state::Shared;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::cell::Cell;
use std::ffi::c_void;

/// The alignment that Lua's values need.
const ALIGN: usize = 8;

/// An interpreter's memory use and limit, in bytes.
pub(super) struct Memory {
    pub(super) used: Cell<usize>,
    pub(super) limit: usize,
    /// Rust code is running: it gets what it asks for.
    pub(super) is_granted: Cell<bool>,
    /// Memory was refused since the last full collection between scripts.
    pub(super) was_refused: Cell<bool>,
}

impl Memory {
    pub(super) fn new(limit: usize) -> Memory {
        Memory {
            used: Cell::new(0),
            limit,
            is_granted: Cell::new(true),
            was_refused: Cell::new(false),
        }
    }

    /// Whether so many more bytes are within the limit.
    #[inline]
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.used.get().saturating_add(bytes) <= self.limit
    }

    /// Lua's allocation function (`lua_Alloc`): allocates, resizes and frees.
    ///
    /// # Safety
    /// `shared` is a [`Shared`], and `block` null or a block of `old` bytes from this function.
    pub(super) unsafe extern "C" fn allocate(
        shared: *mut c_void,
        block: *mut c_void,
        old: usize,
        new: usize,
    ) -> *mut c_void {
        // SAFETY: by this function's contract.
        let memory = unsafe { &(*shared.cast::<Shared>()).memory };
        let old = if block.is_null() { 0 } else { old };
        let used = memory.used.get() - old + new;
        if new > old && used > memory.limit && !memory.is_granted.get() {
            memory.was_refused.set(true);
            return std::ptr::null_mut();
        }
        let (Ok(before), Ok(after)) =
            (Layout::from_size_align(old, ALIGN), Layout::from_size_align(new, ALIGN))
        else {
            return std::ptr::null_mut();
        };
        // SAFETY: by this function's contract `block` was allocated with the layout of `old` bytes.
        // No layout here is empty: blocks of no bytes are null.
        let moved = unsafe {
            match (old, new) {
                (0, 0) => std::ptr::null_mut(),
                (0, _) => alloc(after),
                (_, 0) => {
                    dealloc(block.cast(), before);
                    std::ptr::null_mut()
                }
                _ => realloc(block.cast(), before, new),
            }
        };
        if moved.is_null() && new > 0 {
            handle_alloc_error(after);
        }
        memory.used.set(used);
        moved.cast()
    }
}
