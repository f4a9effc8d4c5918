//! The process' allocator, which counts what is in use.
//!
//! | size of a block | where it comes from |
//! | --- | --- |
//! | up to 64 KiB | a [`span`] of its size [`class`], through a [`bin`] and a [`cache`] |
//! | up to 8 MiB | mimalloc ([`heap`]), or the thread's [`recycled`] blocks |
//! | larger | [`mapped`] by itself, so that it grows without being copied |
//!
//! Spans belong to no thread and know how full they are. Any thread can therefore empty sparse ones
//! ([`compact`]). mimalloc also serves small blocks if there are no addresses for spans.
//! Dense spans get [`huge`] pages. Debug builds describe their blocks to valgrind ([`memcheck`]).

mod bin;
mod cache;
mod class;
pub(crate) mod compact;
mod counters;
mod heap;
mod huge;
mod mapped;
mod memcheck;
mod recycled;
mod span;

pub use cache::flush_thread_cache;
pub use compact::fragmented_memory;
pub use counters::{taken_by, taken_by_thread, thread_counter, used_memory};
pub use huge::Collapser;
pub use recycled::renew_recycled;

use class::{Class, LARGEST, with_room};
use counters::count;
use mapped::is_mapped;
use span::Span;
use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{CStr, c_char, c_void};
use std::ptr::null_mut;

/// The allocator. [`used_memory`] and defragmentation need it as the `#[global_allocator]`.
///
/// A block that is reallocated gets room to grow. Reallocating it with the size that it has *fits*
/// it: it gives that room up.
pub struct CountingAlloc;

/// The size of the block that is allocated for so many bytes, as far as size classes go.
#[inline]
pub(crate) fn block_size(bytes: usize) -> usize {
    if bytes <= LARGEST { Class::of(bytes).size() } else { bytes }
}

/// The size of the block at an address, if that lies in a span. It is only a hint unless the block
/// is in use.
#[inline]
pub(crate) fn size_at(address: *const u8) -> Option<usize> {
    Span::at(address).map(|span| span.class().size())
}

/// Returns empty spans to the system, and what is free in the calling thread's mimalloc heap.
/// Otherwise that memory could stay resident for ever after a burst.
pub fn give_back_freed() {
    flush_thread_cache();
    bin::purge(0);
    // SAFETY: allowed at any time, from any thread; it touches the calling thread's own heap and
    // what no heap owns.
    unsafe { libmimalloc_sys::mi_collect(true) };
}

/// The allocator's own report, for people.
pub fn allocator_report() -> String {
    // SAFETY: the allocator calls it, with a text of its own and the argument that is given to it
    // below.
    unsafe extern "C" fn append(line: *const c_char, text: *mut c_void) {
        // SAFETY: `line` is a text of the allocator's, which ends with a zero; `text` is the one
        // that is passed below, and no other code uses it.
        let (line, text) = unsafe { (CStr::from_ptr(line), &mut *text.cast::<String>()) };
        text.push_str(&line.to_string_lossy());
    }
    let mut text = format!(
        "{} bytes in use, {} bytes fragmented. Blocks above 64 KiB, in mimalloc:\n",
        used_memory(),
        fragmented_memory()
    );
    // SAFETY: the function takes this argument, and both live as long as the call.
    unsafe { libmimalloc_sys::mi_stats_print_out(Some(append), (&raw mut text).cast()) };
    text
}

/// A block of a span, counted. The size is a multiple of the alignment, and then so is its class.
/// The caller may use only the bytes of `layout`.
#[inline]
fn take_small(size: usize, layout: Layout) -> Option<*mut u8> {
    if size > LARGEST {
        return None;
    }
    let class = Class::of(size);
    let block = cache::take(class)?;
    memcheck::note_allocated(block, layout.size());
    count(class.size() as i64);
    Some(block)
}

/// A block outside the spans, counted; null if there is none.
///
/// # Safety
/// As for [`GlobalAlloc::alloc`].
#[cold]
unsafe fn take_large(layout: Layout) -> *mut u8 {
    if is_mapped(layout) {
        return take_mapped(layout);
    }
    if let Some(block) = recycled::take(layout) {
        return counted(block);
    }
    collect_before(layout.size());
    // SAFETY: the caller's promises are mimalloc's.
    counted(unsafe { heap::take(layout) })
}

/// Takes back the blocks that other threads have freed. mimalloc does so at every hundredth
/// allocation, which is too late if a hundred blocks of this size are a tenth of the memory in use.
fn collect_before(size: usize) {
    if size >= 1 << 20 && size >= used_memory() / 1000 {
        // SAFETY: allowed at any time; it touches the calling thread's own heap.
        unsafe { libmimalloc_sys::mi_collect(false) };
    }
}

/// A mapped block, counted; null if there is none. Its bytes are zeros.
#[cold]
fn take_mapped(layout: Layout) -> *mut u8 {
    let ptr = mapped::take(layout.size());
    if !ptr.is_null() {
        count(mapped::mapped(layout.size()) as i64);
    }
    ptr
}

/// Counts a block that mimalloc has just returned.
fn counted(ptr: *mut u8) -> *mut u8 {
    if !ptr.is_null() {
        // SAFETY: `ptr` was just allocated by mimalloc.
        count(unsafe { heap::usable_size(ptr) } as i64);
    }
    ptr
}

/// Frees a block outside the spans.
///
/// # Safety
/// As for [`GlobalAlloc::dealloc`].
#[cold]
unsafe fn give_large(ptr: *mut u8, layout: Layout) {
    if is_mapped(layout) {
        count(-(mapped::mapped(layout.size()) as i64));
        // SAFETY: it is a mapped block, which the caller does not use any more.
        return unsafe { mapped::give(ptr, layout.size()) };
    }
    // SAFETY: `ptr` came from this allocator.
    let size = unsafe { heap::usable_size(ptr) };
    count(-(size as i64));
    if !recycled::keep(ptr, size) {
        // SAFETY: the caller's promises are mimalloc's.
        unsafe { heap::give(ptr) }
    }
}

// SAFETY: a block lies in a span, which its address tells, or is mapped, which its layout tells, or
// is mimalloc's. It goes back where it came from, and has at least the size and the alignment of
// its layout. Nothing here allocates through this allocator.
unsafe impl GlobalAlloc for CountingAlloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises.
        take_small(layout.pad_to_align().size(), layout)
            .unwrap_or_else(|| unsafe { take_large(layout) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if let Some(block) = take_small(layout.pad_to_align().size(), layout) {
            // SAFETY: the block has these bytes.
            unsafe { block.write_bytes(0, layout.size()) };
            return block;
        }
        if is_mapped(layout) {
            return take_mapped(layout);
        }
        collect_before(layout.size());
        // SAFETY: the caller's promises are mimalloc's.
        counted(unsafe { heap::take_zeroed(layout) })
    }

    #[inline]
    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        // SAFETY: the caller's promises.
        let Some(span) = Span::at(ptr) else { return unsafe { give_large(ptr, layout) } };
        count(-(span.class().size() as i64));
        memcheck::note_freed(ptr);
        // SAFETY: the caller's promises.
        unsafe { cache::give(ptr, span) }
    }

    #[inline]
    unsafe fn realloc(&self, ptr: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let Ok(new) = Layout::from_size_align(new_size, layout.align()) else { return null_mut() };
        // SAFETY: the caller's promises.
        let Some(span) = Span::at(ptr) else { return unsafe { resize_large(ptr, layout, new) } };
        let present = span.class().size();
        let needed = new.pad_to_align().size();
        let is_fitting = new == layout;
        if !is_fitting && (present / 3 * 2..=present).contains(&needed) {
            memcheck::note_resized(ptr, layout.size(), new_size);
            return ptr;
        }
        let size = if is_fitting { block_size(needed) } else { with_room(needed) };
        if size == present {
            memcheck::note_resized(ptr, layout.size(), new_size);
            return ptr;
        }
        // SAFETY: the caller's promises; the target has room for the new layout.
        unsafe {
            move_to(take_small(size, new).unwrap_or_else(|| take_large(new)), ptr, layout, new)
        }
    }
}

/// Resizes a block outside the spans.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`].
#[cold]
unsafe fn resize_large(ptr: *mut u8, old: Layout, new: Layout) -> *mut u8 {
    if is_mapped(old) && is_mapped(new) {
        // SAFETY: it is a mapped block.
        let resized = unsafe { mapped::resize(ptr, old.size(), new.size()) };
        if !resized.is_null() {
            count(mapped::mapped(new.size()) as i64 - mapped::mapped(old.size()) as i64);
        }
        return resized;
    }
    if !is_mapped(old) && !is_mapped(new) {
        // SAFETY: it is a block of mimalloc.
        let present = unsafe { heap::usable_size(ptr) };
        if (present / 2..=present).contains(&new.size()) {
            return ptr;
        }
    }
    // SAFETY: the caller's promises; no layout here is empty.
    unsafe { move_to(CountingAlloc.alloc(new), ptr, old, new) }
}

/// Moves an allocation to `target`, and returns that. Nothing changes if it is null.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`]; `target` was just allocated for the new layout.
unsafe fn move_to(target: *mut u8, ptr: *mut u8, old: Layout, new: Layout) -> *mut u8 {
    if !target.is_null() {
        // SAFETY: both have this many bytes, and one is new; the old one is not used any more.
        unsafe {
            std::ptr::copy_nonoverlapping(ptr, target, old.size().min(new.size()));
            CountingAlloc.dealloc(ptr, old);
        }
    }
    target
}

#[cfg(test)]
mod tests;
