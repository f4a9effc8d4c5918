//! The process' allocator, which counts what is in use in each account (`tessera_memory`).
//!
//! | size of a block | where it comes from |
//! | --- | --- |
//! | up to 64 KiB | a [`span`] of its size [`class`], through a [`bin`] and a [`cache`] |
//! | up to 8 MiB | mimalloc ([`heap`]), or the thread's [`recycled`] blocks |
//! | larger | [`mapped`] by itself, so that it grows without being copied |
//!
//! Spans belong to no thread and know how full they are. Any thread can therefore empty sparse ones
//! ([`compact`]). mimalloc also serves small blocks if there are no addresses for spans.
//! A span has blocks of one account, and [`accounts`] remembers those of the other blocks.
//! Dense spans get [`huge`] pages. Under pressure nothing that is free is kept ([`thrift`]).
//! Debug builds describe their blocks to valgrind ([`memcheck`]).

mod accounts;
mod bin;
mod cache;
mod class;
pub(crate) mod compact;
mod heap;
mod huge;
mod mapped;
mod memcheck;
mod recycled;
mod span;
mod thrift;

pub use cache::flush_thread_cache;
pub use compact::fragmented_memory;
pub use heap::purge_promptly;
pub use huge::Collapser;
pub use recycled::renew_recycled;
pub use tessera_memory::{taken_by_thread, used_memory};
pub use thrift::{is_thrifty, set_thrift};

use class::{Class, LARGEST, with_room};
use mapped::is_mapped;
use span::Span;
use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{CStr, c_char, c_void};
use std::ptr::null_mut;
use tessera_memory::{Account, count};

/// The allocator. [`used_memory`] and defragmentation need it as the `#[global_allocator]`.
///
/// A block that is reallocated gets room to grow. Reallocating it with the size that it has *fits*
/// it: it gives that room up.
pub struct CountingAlloc;

/// The size of the block that is allocated for so many bytes, as far as size classes go.
#[inline]
pub(crate) fn block_size(bytes: usize) -> usize {
    if bytes <= LARGEST { Class::of(bytes, Account::Data).size() } else { bytes }
}

/// The size of the block at an address, if that lies in a span. It is only a hint unless the block
/// is in use.
#[inline]
pub(crate) fn size_at(address: *const u8) -> Option<usize> {
    Span::at(address).map(|span| span.class().size())
}

/// The account of a block that is in use, and was allocated for so many bytes.
pub(crate) fn account_at(block: *const u8, size: usize) -> Account {
    Span::at(block).map_or_else(|| accounts::of(block, size), |span| span.class().account())
}

/// The bytes that are counted for a buffer, which the allocator has rounded up.
pub(crate) fn counted_size(buffer: &Vec<u8>) -> usize {
    let (block, size) = (buffer.as_ptr(), buffer.capacity());
    match size {
        0..=LARGEST => size_at(block).unwrap_or(size),
        mapped::FROM.. => mapped::mapped(size),
        _ => heap::size_of(buffer).map_or(size, |usable| heap::counted(usable, size)),
    }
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
fn take_small(size: usize, layout: Layout, account: Account) -> Option<*mut u8> {
    if size > LARGEST {
        return None;
    }
    let class = Class::of(size, account);
    let block = cache::take(class)?;
    memcheck::note_allocated(block, layout.size());
    count(account, class.size() as i64);
    Some(block)
}

/// A block of at least `size` bytes, counted; null if there is none.
///
/// # Safety
/// As for [`GlobalAlloc::alloc`].
#[inline(always)]
unsafe fn take(size: usize, layout: Layout, account: Account) -> *mut u8 {
    // SAFETY: the caller's promises.
    take_small(size, layout, account).unwrap_or_else(|| unsafe { take_large(layout, account) })
}

/// A block outside the spans, counted; null if there is none.
///
/// # Safety
/// As for [`GlobalAlloc::alloc`].
#[cold]
unsafe fn take_large(layout: Layout, account: Account) -> *mut u8 {
    if !is_mapped(layout)
        && let Some(block) = recycled::take(layout)
    {
        return counted(block, layout, account);
    }
    if layout.size() > LARGEST && is_thrifty() {
        bin::purge(0);
    }
    if is_mapped(layout) {
        return take_mapped(layout, account);
    }
    collect_before(layout.size());
    // SAFETY: the caller's promises are mimalloc's.
    counted(unsafe { heap::take(layout) }, layout, account)
}

/// Takes back the blocks that other threads have freed. mimalloc does so at every hundredth
/// allocation, which is too late if a hundred blocks of this size are a tenth of the memory in use.
fn collect_before(size: usize) {
    if size >= 1 << 20 && size >= used_memory() / 1000 {
        // SAFETY: allowed at any time; it touches the calling thread's own heap.
        unsafe { libmimalloc_sys::mi_collect(false) };
    }
}

/// A mapped block reuses nothing that is free, so under pressure that is returned first.
fn make_room_to_map() {
    if is_thrifty() {
        renew_recycled(0);
        // SAFETY: allowed at any time; it touches the calling thread's own heap and what no heap
        // owns.
        unsafe { libmimalloc_sys::mi_collect(true) };
    }
}

/// A mapped block, counted; null if there is none. Its bytes are zeros.
#[cold]
fn take_mapped(layout: Layout, account: Account) -> *mut u8 {
    make_room_to_map();
    let ptr = mapped::take(layout.size());
    if !ptr.is_null() {
        count_new(ptr, mapped::mapped(layout.size()), account);
    }
    ptr
}

/// Counts a block that mimalloc has just returned.
fn counted(ptr: *mut u8, layout: Layout, account: Account) -> *mut u8 {
    if !ptr.is_null() {
        // SAFETY: `ptr` was just allocated by mimalloc.
        let usable = unsafe { heap::usable_size(ptr) };
        count_new(ptr, heap::counted(usable, layout.size()), account);
    }
    ptr
}

fn count_new(ptr: *mut u8, size: usize, account: Account) {
    count(accounts::open(ptr, size, account), size as i64);
}

/// Stops counting a block outside the spans, before its address can be reused. Returns its account.
fn count_freed(ptr: *mut u8, size: usize) -> Account {
    let account = accounts::close(ptr, size);
    count(account, -(size as i64));
    account
}

/// Frees a block outside the spans.
///
/// # Safety
/// As for [`GlobalAlloc::dealloc`].
#[cold]
unsafe fn give_large(ptr: *mut u8, layout: Layout) {
    if is_mapped(layout) {
        count_freed(ptr, mapped::mapped(layout.size()));
        // SAFETY: it is a mapped block, which the caller does not use any more.
        return unsafe { mapped::give(ptr, layout.size()) };
    }
    // SAFETY: `ptr` came from this allocator.
    let size = unsafe { heap::usable_size(ptr) };
    let is_thrifty = size > LARGEST && is_thrifty();
    count_freed(ptr, heap::counted(size, layout.size()));
    if !is_thrifty && recycled::keep(ptr, size) {
        return;
    }
    if is_thrifty || size > LARGEST && !thrift::allows(size) {
        // SAFETY: the caller does not use the block any more.
        unsafe { thrift::discard(ptr, size) };
    }
    // SAFETY: the caller's promises are mimalloc's.
    unsafe { heap::give(ptr) }
}

// SAFETY: a block lies in a span, which its address tells, or is mapped, which its layout tells, or
// is mimalloc's. It goes back where it came from, and has at least the size and the alignment of
// its layout. Nothing here allocates through this allocator.
unsafe impl GlobalAlloc for CountingAlloc {
    // A test build does not optimize the program's own crate, so it must not get a copy of these.
    #[cfg_attr(not(debug_assertions), inline)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises.
        unsafe { take(layout.pad_to_align().size(), layout, Account::current()) }
    }

    #[cfg_attr(not(debug_assertions), inline)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let account = Account::current();
        if let Some(block) = take_small(layout.pad_to_align().size(), layout, account) {
            // SAFETY: the block has these bytes.
            unsafe { block.write_bytes(0, layout.size()) };
            return block;
        }
        if is_mapped(layout) {
            return take_mapped(layout, account);
        }
        collect_before(layout.size());
        // SAFETY: the caller's promises are mimalloc's.
        counted(unsafe { heap::take_zeroed(layout) }, layout, account)
    }

    #[cfg_attr(not(debug_assertions), inline)]
    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        // SAFETY: the caller's promises.
        let Some(span) = Span::at(ptr) else { return unsafe { give_large(ptr, layout) } };
        let class = span.class();
        count(class.account(), -(class.size() as i64));
        memcheck::note_freed(ptr);
        // SAFETY: the caller's promises.
        unsafe { cache::give(ptr, span) }
    }

    #[cfg_attr(not(debug_assertions), inline)]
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
        unsafe { move_to(take(size, new, span.class().account()), ptr, layout, new) }
    }
}

/// Resizes a block outside the spans.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`].
#[cold]
unsafe fn resize_large(ptr: *mut u8, old: Layout, new: Layout) -> *mut u8 {
    if is_mapped(old) && is_mapped(new) {
        make_room_to_map();
        let account = count_freed(ptr, mapped::mapped(old.size()));
        // SAFETY: it is a mapped block.
        let resized = unsafe { mapped::resize(ptr, old.size(), new.size()) };
        let (block, layout) = if resized.is_null() { (ptr, old) } else { (resized, new) };
        count_new(block, mapped::mapped(layout.size()), account);
        return resized;
    }
    // SAFETY: it is a block of mimalloc unless it is mapped.
    let present = if is_mapped(old) { old.size() } else { unsafe { heap::usable_size(ptr) } };
    let account = accounts::of(ptr, present);
    if !is_mapped(old) && !is_mapped(new) && (present / 2..=present).contains(&new.size()) {
        let [before, after] = [old, new].map(|it| heap::counted(present, it.size()) as i64);
        count(account, after - before);
        return ptr;
    }
    // SAFETY: the caller's promises; no layout here is empty.
    unsafe { move_to(take(new.pad_to_align().size(), new, account), ptr, old, new) }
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
