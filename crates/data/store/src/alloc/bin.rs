//! Bins: the spans of each size class, shared by all threads.
//!
//! Threads take and return blocks in batches (`cache.rs`). A bin's mutex is a leaf, and is not held
//! during a system call.

use super::class::{CLASSES, Class};
use super::memcheck;
use super::span::{List, SPAN, Span};
use crossbeam_utils::CachePadded;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tessera_platform::mutex::{Guard, StaticMutex};

/// The most empty spans that keep their memory, in all bins together.
pub(super) const MOST_KEPT: usize = (8 << 20) / SPAN;

/// A bin updates the count of gaps when its own have changed by so many bytes.
const GAP_STEP: usize = 16 << 10;

static KEPT: AtomicUsize = AtomicUsize::new(0);
static BINS: [CachePadded<StaticMutex<Spans>>; CLASSES] =
    [const { CachePadded::new(StaticMutex::new(Spans::NONE)) }; CLASSES];

/// The spans of one class. Full ones are in no list.
struct Spans {
    /// Partly used spans. New blocks come from the first.
    open: List,
    /// Partly used spans that defragmentation is emptying.
    draining: List,
    /// Empty spans that still have their memory.
    kept: List,
    /// The number of spans that are not empty, and the sums of their headers' counts.
    count: usize,
    used: usize,
    resident: usize,
    /// The bytes of gaps that the process-wide count has for this bin.
    counted_gaps: usize,
}

impl Spans {
    const NONE: Spans = Spans {
        open: List::EMPTY,
        draining: List::EMPTY,
        kept: List::EMPTY,
        count: 0,
        used: 0,
        resident: 0,
        counted_gaps: 0,
    };
}

/// A locked bin.
pub(super) struct Bin {
    class: Class,
    spans: Guard<Spans>,
    /// This comes after the guard, so that it is dropped once the bin is unlocked.
    deferred: Deferred,
}

impl Drop for Bin {
    fn drop(&mut self) {
        let (gaps, counted) = (self.fragmented_bytes(), self.spans.counted_gaps);
        if gaps.abs_diff(counted) >= GAP_STEP {
            self.spans.counted_gaps = gaps;
            tessera_memory::count_gaps(self.class.account(), gaps as i64 - counted as i64);
        }
    }
}

/// Work that must not run under a bin's lock, and is done when this is dropped.
struct Deferred {
    /// Spans that go back to the system.
    emptied: List,
    /// The panic for this allocates, perhaps from the same bin.
    is_freed_twice: bool,
}

impl Drop for Deferred {
    fn drop(&mut self) {
        assert!(!self.is_freed_twice, "a block is freed only once");
        while let Some(span) = self.emptied.pop() {
            span.header().resident.set(0);
            // SAFETY: the span is empty, and has just left its only list.
            unsafe { span.release() };
        }
    }
}

/// Allocates at least one block into `blocks`, and returns their number. 0: there is no span.
pub(super) fn take(class: Class, blocks: &mut [*mut u8]) -> usize {
    let mut bin = Bin::lock(class);
    let count = bin.take(blocks);
    let spans = bin.spans.count;
    drop(bin);
    if count > 0 {
        return count;
    }
    let Some(span) = Span::take(class, spans) else { return 0 };
    // SAFETY: this thread has the span for itself, and gives it this class.
    let bitmap = unsafe { span.bitmap(class) };
    memcheck::unpoison(bitmap.as_ptr().cast(), size_of_val(bitmap));
    // The bitmap's page fault happens here, and not under the lock.
    bitmap[0].store(0, Relaxed);
    let mut bin = Bin::lock(class);
    bin.add(span);
    bin.take_from(span, blocks)
}

/// Returns empty spans to the system, until `keep` of them are left.
pub(super) fn purge(keep: usize) {
    let has_more = || KEPT.load(Relaxed) > keep;
    for class in Class::all().take_while(|_| has_more()) {
        let mut bin = Bin::lock(class);
        while has_more()
            && let Some(span) = bin.spans.kept.pop()
        {
            KEPT.fetch_sub(1, Relaxed);
            bin.deferred.emptied.push(span);
        }
    }
}

impl Bin {
    pub(super) fn lock(class: Class) -> Bin {
        let deferred = Deferred { emptied: List::EMPTY, is_freed_twice: false };
        Bin { class, spans: BINS[class.index()].lock(), deferred }
    }

    /// Locks the bin of a span, if the span has both used and free blocks.
    pub(super) fn of_partly_used(span: Span) -> Option<Bin> {
        let class = span.class();
        let is_partly_used =
            || span.is_used_for(class) && span.header().used.get() < class.blocks();
        if !is_partly_used() {
            return None;
        }
        let bin = Bin::lock(class);
        is_partly_used().then_some(bin)
    }

    fn bitmap(&self, span: Span) -> &[AtomicU64] {
        // SAFETY: callers pass spans of this bin, which keep their class while it is locked.
        unsafe { span.bitmap(self.class) }
    }

    /// Begins to use an empty span. The caller takes a block from it.
    fn add(&mut self, span: Span) {
        span.mark_used(self.class);
        self.spans.open.push(span);
        self.spans.count += 1;
        self.spans.resident += span.header().resident.get();
    }

    fn take(&mut self, blocks: &mut [*mut u8]) -> usize {
        if self.spans.open.len() == 0 {
            // Free blocks are used up before any new memory is.
            if let Some(span) = self.spans.draining.first() {
                self.stop_draining(span);
            } else if let Some(span) = self.spans.kept.pop() {
                KEPT.fetch_sub(1, Relaxed);
                self.add(span);
            }
        }
        let mut count = 0;
        while count < blocks.len()
            && let Some(span) = self.spans.open.first()
        {
            count += self.take_from(span, &mut blocks[count..]);
        }
        count
    }

    /// Takes the lowest free blocks of an open span, so that its end stays without memory.
    fn take_from(&mut self, span: Span, blocks: &mut [*mut u8]) -> usize {
        let header = span.header();
        let bitmap = self.bitmap(span);
        let count = blocks.len().min(self.class.blocks() - header.used.get());
        let mut word = header.first_word.get();
        for block in &mut blocks[..count] {
            while bitmap[word].load(Relaxed) == u64::MAX {
                word += 1;
            }
            let bits = bitmap[word].load(Relaxed);
            let bit = bits.trailing_ones() as usize;
            bitmap[word].store(bits | 1 << bit, Relaxed);
            *block = span.start().wrapping_add((word * 64 + bit) * self.class.size());
        }
        header.first_word.set(word);
        self.count_taken(span, count);
        count
    }

    fn count_taken(&mut self, span: Span, count: usize) {
        let used = span.header().used.get() + count;
        span.header().used.set(used);
        self.spans.used += count;
        self.set_resident(span, span.header().resident.get());
        if used == self.class.blocks() {
            self.spans.open.remove(span);
        }
    }

    /// Notes how many blocks of a span have memory. Blocks in use always count.
    pub(super) fn set_resident(&mut self, span: Span, blocks: usize) {
        let header = span.header();
        let blocks = blocks.max(header.used.get());
        self.spans.resident = self.spans.resident + blocks - header.resident.get();
        header.resident.set(blocks);
    }

    /// Whether a block of one of this bin's spans is free.
    pub(super) fn is_free(&self, span: Span, block: usize) -> bool {
        self.bitmap(span)[block / 64].load(Relaxed) & 1 << (block % 64) == 0
    }

    fn flip(&self, span: Span, block: usize) {
        let word = &self.bitmap(span)[block / 64];
        word.store(word.load(Relaxed) ^ 1 << (block % 64), Relaxed);
    }

    /// Allocates exactly these blocks, which are free.
    pub(super) fn take_run(&mut self, span: Span, blocks: Range<usize>) {
        self.stop_draining(span);
        blocks.clone().for_each(|block| self.flip(span, block));
        self.count_taken(span, blocks.len());
    }

    /// Frees a block.
    ///
    /// # Safety
    /// It was taken from this bin, and is not used any more.
    pub(super) unsafe fn give(&mut self, block: *mut u8) {
        let number = ((block.addr() % SPAN) as u32 / self.class.size() as u32) as usize;
        let Some(span) = Span::at(block).filter(|&span| !self.is_free(span, number)) else {
            self.deferred.is_freed_twice = true;
            return;
        };
        self.flip(span, number);
        let header = span.header();
        header.first_word.set(header.first_word.get().min(number / 64));
        let used = header.used.get();
        header.used.set(used - 1);
        self.spans.used -= 1;
        if used == self.class.blocks() {
            self.spans.open.push(span);
        }
        if used == 1 {
            self.remove_empty(span);
        }
    }

    fn remove_empty(&mut self, span: Span) {
        // Defragmentation empties many spans under a slot's lock, and releases them afterward.
        let is_kept = span.is_draining() || KEPT.load(Relaxed) < MOST_KEPT;
        self.stop_draining(span);
        span.mark_unused();
        self.spans.open.remove(span);
        self.spans.count -= 1;
        self.spans.resident -= span.header().resident.get();
        if is_kept {
            KEPT.fetch_add(1, Relaxed);
            self.spans.kept.push(span);
        } else {
            self.deferred.emptied.push(span);
        }
    }

    /// Stops allocating from a partly used span, if the others have room for its blocks.
    pub(super) fn drain(&mut self, span: Span) -> bool {
        let needed = self.spans.used.div_ceil(self.class.blocks());
        if span.is_draining() || self.spans.count - self.spans.draining.len() <= needed {
            return false;
        }
        self.spans.open.remove(span);
        self.spans.draining.push(span);
        span.mark_draining();
        true
    }

    pub(super) fn stop_draining(&mut self, span: Span) {
        if span.is_draining() {
            self.spans.draining.remove(span);
            self.spans.open.push(span);
            span.mark_used(self.class);
        }
    }

    /// The resident bytes of free blocks in partly used spans.
    pub(super) fn fragmented_bytes(&self) -> usize {
        (self.spans.resident - self.spans.used) * self.class.size()
    }
}
