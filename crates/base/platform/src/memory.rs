//! Pages of memory, for the allocator. Nothing here allocates.

use nix::libc;
use rustix::io::Result;
use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};
use std::ptr::null_mut;

const WRITABLE: ProtFlags = ProtFlags::READ.union(ProtFlags::WRITE);

/// The machine's memory, in bytes.
pub fn total() -> u64 {
    // SAFETY: this only reads a value of the system.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    u64::try_from(pages).unwrap_or(0) * rustix::param::page_size() as u64
}

/// Returns pages to the system. They stay writable, and read as zeros.
///
/// # Safety
/// The range consists of whole pages of a private, anonymous, writable mapping, and is not in use.
pub unsafe fn discard(start: *mut u8, len: usize) -> Result<()> {
    // SAFETY: the caller's promise.
    #[cfg(not(portable))]
    unsafe {
        rustix::mm::madvise(start.cast(), len, rustix::mm::Advice::LinuxDontNeed)
    }
    // On other systems, pages keep their content after MADV_DONTNEED.
    // SAFETY: the caller's promise.
    #[cfg(portable)]
    unsafe {
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE | MapFlags::FIXED;
        mmap_anonymous(start.cast(), len, WRITABLE, flags).map(drop)
    }
}

/// The addresses that a block of `len` bytes takes. Without mremap a block must be copied when it
/// outgrows them, so they double. Pages that are never touched take no memory.
fn capacity(len: usize) -> usize {
    if cfg!(portable) { len.next_power_of_two() } else { len }
}

/// Maps a block of zeros. It is null if the system has none. `len` is at most 2^63.
pub fn map_block(len: usize) -> *mut u8 {
    // SAFETY: new addresses, wherever the system wants them.
    let start = unsafe { mmap_anonymous(null_mut(), capacity(len), WRITABLE, MapFlags::PRIVATE) };
    start.map_or(null_mut(), |start| start.cast())
}

/// Unmaps a block.
///
/// # Safety
/// It came from [`map_block`] or [`resize_block`] with this length, and is no longer used.
pub unsafe fn unmap_block(start: *mut u8, len: usize) {
    // SAFETY: the caller's promise.
    let unmapped = unsafe { munmap(start.cast(), capacity(len)) };
    debug_assert!(unmapped.is_ok(), "{unmapped:?}");
}

/// Changes the length of a block, and may move it. Growing it in small steps takes linear time. If
/// the result is null, nothing has changed.
///
/// # Safety
/// As for [`unmap_block`], if it is moved.
pub unsafe fn resize_block(start: *mut u8, old: usize, new: usize) -> *mut u8 {
    // SAFETY: the caller's promise.
    #[cfg(not(portable))]
    unsafe {
        let moved = rustix::mm::mremap(start.cast(), old, new, rustix::mm::MremapFlags::MAYMOVE);
        moved.map_or(null_mut(), |start| start.cast())
    }
    // SAFETY: the caller's promise. The discarded pages lie behind the new end, within the
    // capacity. Both blocks have the bytes that are copied.
    #[cfg(portable)]
    unsafe {
        if capacity(new) == capacity(old) {
            let [kept, used] =
                [new, old].map(|len| len.next_multiple_of(rustix::param::page_size()));
            if kept < used {
                let _ = discard(start.add(kept), used - kept);
            }
            return start;
        }
        let moved = map_block(new);
        if !moved.is_null() {
            std::ptr::copy_nonoverlapping(start, moved, old.min(new));
            unmap_block(start, old);
        }
        moved
    }
}

/// The size of a block of the C library's heap, which may be more than was requested.
///
/// # Safety
/// The block came from that heap, and has not been freed.
pub unsafe fn malloc_size(block: *mut u8) -> usize {
    // SAFETY: the caller's promise.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::malloc_usable_size(block.cast())
    }
    // SAFETY: the caller's promise.
    #[cfg(target_os = "macos")]
    unsafe {
        libc::malloc_size(block.cast())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discarded_pages_read_as_zeros_and_their_neighbors_stay() {
        let page = rustix::param::page_size();
        let start = map_block(3 * page);
        // SAFETY: all accesses lie within the block, which is unmapped last.
        unsafe {
            start.write_bytes(1, 3 * page);
            discard(start.add(page), page).unwrap();
            let expected = [1, 0, 1].map(|byte| vec![byte; page]).concat();
            assert!(std::slice::from_raw_parts(start, 3 * page) == expected);
            start.add(page).write(2);
            unmap_block(start, 3 * page);
        }
    }

    #[test]
    fn a_block_keeps_its_content_while_it_grows_and_shrinks() {
        const STEP: usize = 4096;
        let mut len = 64 * STEP;
        let mut start = map_block(len);
        let mut model = vec![0; len];
        for steps in (65..300).chain((40..290).rev().step_by(13)).chain([250]) {
            let new = steps * STEP;
            // SAFETY: the block has `len` bytes before the call, and `new` after it.
            let block = unsafe {
                start = resize_block(start, len, new);
                std::slice::from_raw_parts_mut(start, new)
            };
            model.resize(new, steps as u8);
            block[len.min(new)..].fill(steps as u8);
            assert!(block == model, "from {len} to {new} bytes");
            len = new;
        }
        // SAFETY: it has this length now.
        unsafe { unmap_block(start, len) };
    }

    #[test]
    fn the_machine_has_more_memory_than_this_process_uses() {
        assert!(total() > crate::os::resident_memory().unwrap());
    }
}
