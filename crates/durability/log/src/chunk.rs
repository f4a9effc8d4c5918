//! A piece of the log. Writers fill different parts of it while readers read those before them.
//!
//! The chunk does not know which of its bytes are written: the tail does (`tail.rs`).

use std::cell::UnsafeCell;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tessera_collections::SharedBytes;
use tessera_collections::table::prefetch;

use crate::sync::{Accesses, AtomicUsize};

/// The distances from an append at which the space is prefetched, in bytes. A chunk is out of the
/// cache when it is reused, and the end of an append waits for all stores.
const AHEAD: [usize; 3] = [256, 320, 384];

/// Bytes of the log from `start` on.
pub(crate) struct Chunk {
    start: u64,
    /// The bytes that it has when it is full. The log's end orders a change of it.
    len: AtomicUsize,
    bytes: Bytes,
    accesses: Accesses,
}

enum Bytes {
    /// Space that appends are copied to.
    Space(Box<[UnsafeCell<u8>]>),
    /// A range of a buffer, and whether that counts as the memory of another owner.
    Shared(SharedBytes, Range<usize>, AtomicBool),
}

// SAFETY: the bytes are only reached through `read` and `space`, whose callers keep a writer apart
// from all others.
unsafe impl Sync for Chunk {}

impl Chunk {
    /// Space for `capacity` bytes of the log from `start` on.
    pub(crate) fn new(start: u64, capacity: usize) -> Chunk {
        let bytes =
            Box::into_raw(vec![0u8; capacity].into_boxed_slice()) as *mut [UnsafeCell<u8>];
        // SAFETY: `UnsafeCell<u8>` has the layout of `u8`, and the box was just released.
        let bytes = Bytes::Space(unsafe { Box::from_raw(bytes) });
        Chunk { start, len: AtomicUsize::new(capacity), bytes, accesses: Accesses::new() }
    }

    /// A full chunk: this range of a buffer is the log from `start` on.
    pub(crate) fn shared(start: u64, owner: SharedBytes, range: Range<usize>) -> Chunk {
        Chunk {
            start,
            len: AtomicUsize::new(range.len()),
            bytes: Bytes::Shared(owner, range, false.into()),
            accesses: Accesses::new(),
        }
    }

    /// Whether it is space of this size.
    pub(crate) fn is_space_of(&self, capacity: usize) -> bool {
        matches!(&self.bytes, Bytes::Space(space) if space.len() == capacity)
    }

    /// Empties it for the log from `start` on.
    pub(crate) fn reuse(&mut self, start: u64) {
        (self.start, self.len) = (start, AtomicUsize::new(self.capacity()));
    }

    /// The offset of the first byte.
    #[inline]
    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    /// The offset behind the last byte that it has, or will have.
    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.start + self.len.load(Relaxed) as u64
    }

    /// Ends it at this offset: the rest of its space stays unused.
    pub(crate) fn end_at(&self, end: u64) {
        self.len.store((end - self.start) as usize, Relaxed);
    }

    /// The bytes that it keeps in memory.
    pub(crate) fn capacity(&self) -> usize {
        match &self.bytes {
            Bytes::Space(space) => space.len(),
            Bytes::Shared(_, _, is_elsewhere) if is_elsewhere.load(Relaxed) => 0,
            Bytes::Shared(_, range, _) => range.len(),
        }
    }

    /// Looks whether a key still has its string, and gives the new [`Chunk::capacity`].
    pub(crate) fn recount(&self) -> usize {
        if let Bytes::Shared(owner, _, is_elsewhere) = &self.bytes {
            is_elsewhere.store(owner.is_shared(), Relaxed);
        }
        self.capacity()
    }

    /// The bytes at these offsets.
    ///
    /// # Safety
    /// All appends to them have ended, and that happens before this call.
    pub(crate) unsafe fn read(&self, offsets: Range<u64>) -> &[u8] {
        let at = (offsets.start - self.start) as usize..(offsets.end - self.start) as usize;
        match &self.bytes {
            Bytes::Space(space) => {
                self.accesses.note_read(offsets);
                let cells = &space[at];
                // SAFETY: the cells are initialized, and nobody writes to them again before
                // `reuse`, which needs the chunk for itself.
                unsafe { std::slice::from_raw_parts(cells.as_ptr().cast(), cells.len()) }
            }
            Bytes::Shared(owner, range, _) => &owner.buffer()[range.clone()][at],
        }
    }

    /// The space for `len` bytes from offset `at` on.
    ///
    /// # Safety
    /// Nobody else reads or writes these bytes while the slice lives.
    #[inline]
    #[allow(clippy::mut_from_ref, reason = "each writer has its own part")]
    pub(crate) unsafe fn space(&self, at: u64, len: usize) -> &mut [u8] {
        let Bytes::Space(space) = &self.bytes else { unreachable!("a shared chunk is full") };
        self.accesses.note_write(at, len);
        let first = UnsafeCell::raw_get(space[(at - self.start) as usize..][..len].as_ptr());
        for distance in AHEAD {
            prefetch(first.wrapping_add(len + distance));
        }
        // SAFETY: these cells exist and are initialized, and the caller has them for itself.
        unsafe { std::slice::from_raw_parts_mut(first, len) }
    }
}
