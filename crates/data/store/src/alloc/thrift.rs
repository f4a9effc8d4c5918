//! Freed memory goes back to the system at once while there is much working memory.
//!
//! Kept spans, recycled blocks and mimalloc's delays save page faults. But they are resident and in
//! no account, so a burst of large buffers could otherwise take a process beyond its cgroup.
//!
//! Kept spans and recycled blocks have limits. mimalloc has none, even with few blocks in use, so
//! it gets only an allowance of resident bytes.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_memory::Usage;

static FROM: AtomicU64 = AtomicU64::new(u64::MAX);
static ALLOWANCE: AtomicU64 = AtomicU64::new(u64::MAX);

/// The allocator is thrifty while there are more than `working` bytes of working memory. Until the
/// next call, mimalloc gets at most `allowance` bytes of freed blocks with their pages.
pub fn set_thrift(working: u64, allowance: u64) {
    FROM.store(working, Relaxed);
    ALLOWANCE.store(allowance, Relaxed);
}

/// Whether a freed block of this size may keep its pages. If so, it uses up some of the allowance.
pub(super) fn allows(size: usize) -> bool {
    ALLOWANCE.try_update(Relaxed, Relaxed, |left| left.checked_sub(size as u64)).is_ok()
}

/// Whether freed memory is to go back to the system at once. This reads all threads' counters.
pub fn is_thrifty() -> bool {
    Usage::of_process().working > FROM.load(Relaxed)
}

/// Returns the whole pages of a block to the system.
///
/// # Safety
/// The block has so many bytes, and is about to be freed.
pub(super) unsafe fn discard(block: *mut u8, size: usize) {
    let page = rustix::param::page_size();
    let skipped = block.align_offset(page).min(size);
    // SAFETY: the pages lie within the block, whose content nobody needs. If the system refuses,
    // they only stay resident.
    let _ = unsafe {
        tessera_platform::memory::discard(block.add(skipped), (size - skipped) / page * page)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_runs_out_until_it_is_renewed() {
        // The blocks that other tests free meanwhile are far smaller.
        let size = 1 << 50;
        for _ in 0..2 {
            set_thrift(u64::MAX, 5 << 49);
            assert_eq!([size; 3].map(allows), [true, true, false]);
        }
    }

    #[test]
    fn only_the_whole_pages_of_a_block_are_discarded() {
        let page = rustix::param::page_size();
        let start = tessera_platform::memory::map_block(4 * page);
        // SAFETY: all accesses lie within the mapping, which is unmapped last.
        unsafe {
            start.write_bytes(1, 4 * page);
            discard(start.add(8), 4 * page - 16);
            let expected = [1, 0, 0, 1].map(|byte| vec![byte; page]).concat();
            assert!(std::slice::from_raw_parts(start, 4 * page) == expected);
            tessera_platform::memory::unmap_block(start, 4 * page);
        }
    }
}
