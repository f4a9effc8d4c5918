//! Spans: the pieces of memory that are cut into blocks of one size class.
//!
//! One range of addresses is reserved at the first allocation. Each span in it has a tag and a
//! header in arrays of their own. The tag names its class and is read without a lock. Everything
//! else is guarded by the mutex of the span's bin, or of the pool while it has no class.

use super::class::{CLASSES, Class};
use super::memcheck;
use rustix::mm::{MapFlags, MprotectFlags, ProtFlags, mmap_anonymous, mprotect};
use rustix::process::{Resource, getrlimit};
use std::ops::Range;
use std::ptr::null_mut;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU16, AtomicU32, AtomicU64, AtomicUsize};
use tessera_platform::mutex::StaticMutex;
use tessera_platform::{huge_pages, memory};

/// The size of a span in bytes.
pub(super) const SPAN: usize = 128 << 10;
/// The bits of the bitmap in a header. A longer bitmap follows the span's last block.
pub(super) const INLINE_BITS: usize = 128;
/// The range is this many times the machine's memory, within the next two limits.
const TIMES: usize = 4;
const LEAST: usize = 64 << 20;
const MOST: usize = 1 << 44;
/// The range takes at most this part of a limited address space (`ulimit -v`).
const SHARE_OF_LIMIT: usize = 4;
/// Bytes that are made writable at once.
const STEP: usize = 16 << 20;

/// The spans in a huge page. They are made together, for one owner.
pub(super) const GROUP: usize = 16;
/// Owners take each other's free spans when more than this many, and half of all, are free.
const MANY_FREE: usize = 64 * GROUP;
/// The owner of the spans of all classes that have only a few.
const COMMON: usize = CLASSES;

/// The bits of a tag above the class.
const IN_USE: u16 = 1 << 9;
const DRAINING: u16 = 1 << 10;
const _: () = assert!(CLASSES <= IN_USE as usize);

/// The reserved range. It is set once, and has a cache line to itself.
#[repr(align(64))]
struct Reserved {
    start: AtomicPtr<u8>,
    tags: AtomicPtr<AtomicU16>,
    headers: AtomicPtr<Header>,
    /// Bytes. It is stored last.
    length: AtomicUsize,
}

static RANGE: Reserved = Reserved {
    start: AtomicPtr::new(null_mut()),
    tags: AtomicPtr::new(null_mut()),
    headers: AtomicPtr::new(null_mut()),
    length: AtomicUsize::new(0),
};

/// The spans without a class. They have no memory.
///
/// A class with many spans owns whole groups, and gets their free spans back. Otherwise a class
/// that shrinks would leave gaps among the others, which could then not have huge pages.
struct Pool {
    /// Whether the system was asked for the range.
    has_reserved: bool,
    /// Spans from this number on have never been used.
    made: usize,
    /// The free spans of each class, and of [`COMMON`].
    free: [List; CLASSES + 1],
}

static POOL: StaticMutex<Pool> =
    StaticMutex::new(Pool { has_reserved: false, made: 0, free: [List::EMPTY; CLASSES + 1] });

impl Pool {
    /// Adds a group of spans that have never been used. `None`: the range is used up.
    fn grow(&mut self, owner: usize) -> Option<()> {
        if self.made * SPAN == RANGE.length.load(Relaxed) {
            return None;
        }
        if self.made.is_multiple_of(STEP / SPAN) {
            let start = Span(self.made as u32).start();
            let flags = MprotectFlags::READ | MprotectFlags::WRITE;
            // SAFETY: these addresses are reserved, and not used yet.
            unsafe { mprotect(start.cast(), STEP, flags) }.ok()?;
            memcheck::poison(start, STEP);
            if self.made > 0 {
                // `disable-thp` overrides this advice.
                // SAFETY: these addresses are reserved.
                unsafe { huge_pages::advise(start, STEP, true) };
            }
        }
        let numbers = self.made..self.made + GROUP;
        numbers.for_each(|number| self.free[owner].push(Span(number as u32)));
        self.made += GROUP;
        Some(())
    }

    fn take(&mut self, owner: usize) -> Option<Span> {
        if self.free[owner].len() == 0 {
            let free: usize = self.free.iter().map(List::len).sum();
            if free > MANY_FREE.max(self.made / 2) || self.grow(owner).is_none() {
                return self.free.iter_mut().max_by_key(|list| list.len())?.pop();
            }
        }
        self.free[owner].pop()
    }
}

/// A number in a header. A mutex orders all accesses.
pub(super) struct Count(AtomicU16);

impl Count {
    #[inline]
    pub(super) fn get(&self) -> usize {
        self.0.load(Relaxed).into()
    }

    #[inline]
    pub(super) fn set(&self, count: usize) {
        self.0.store(count as u16, Relaxed);
    }
}

/// The state of a span. All zeros stand for one without blocks in use.
pub(super) struct Header {
    bitmap: [AtomicU64; INLINE_BITS / 64],
    prev: AtomicU32,
    next: AtomicU32,
    /// Blocks that are allocated, or in a thread's cache.
    pub(super) used: Count,
    /// About how many blocks have memory, including those in use.
    pub(super) resident: Count,
    /// The words of the bitmap before this one are full.
    pub(super) first_word: Count,
    /// The list of the pool to which it returns.
    owner: Count,
    /// Whether the span lies in a huge page that `huge.rs` has made. No mutex guards this.
    is_huge: AtomicBool,
}

/// A span of the reserved range, by its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Span(u32);

impl Span {
    /// The span that contains an address, if any does.
    #[inline]
    pub(super) fn at(address: *const u8) -> Option<Span> {
        let length = RANGE.length.load(Acquire);
        let offset = address.addr().wrapping_sub(RANGE.start.load(Relaxed).addr());
        (offset < length).then_some(Span((offset / SPAN) as u32))
    }

    /// The spans with these numbers, as far as they have ever been used.
    pub(super) fn numbered(numbers: Range<usize>) -> impl ExactSizeIterator<Item = Span> + Clone {
        (numbers.start..numbers.end.min(POOL.lock().made)).map(|number| Span(number as u32))
    }

    /// Takes a span of zeros from the pool, for a class that has so many. `None`: the range is used
    /// up, or there is none.
    pub(super) fn take(class: Class, spans: usize) -> Option<Span> {
        let mut pool = POOL.lock();
        if !pool.has_reserved {
            pool.has_reserved = true;
            reserve();
        }
        let owner = if spans >= GROUP / 2 { class.index() } else { COMMON };
        pool.take(owner).inspect(|span| span.header().owner.set(owner))
    }

    /// Returns a span to the pool, and its memory to the system.
    ///
    /// # Safety
    /// No block of it is in use, and it is in no list.
    pub(super) unsafe fn release(self) {
        // SAFETY: the caller's promise.
        unsafe { self.clear(0..SPAN) };
        memcheck::poison(self.start(), SPAN);
        POOL.lock().free[self.header().owner.get()].push(self);
    }

    /// Returns whole pages to the system. They read as zeros afterward.
    ///
    /// # Safety
    /// The bytes lie within the span, and nobody uses them.
    pub(super) unsafe fn clear(self, bytes: Range<usize>) {
        // SAFETY: the caller's promise.
        unsafe {
            let start = self.start().add(bytes.start);
            if self.is_huge() {
                tessera_platform::huge_pages::split(start, bytes.len());
            }
            if memory::discard(start, bytes.len()).is_err() {
                memcheck::unpoison(start, bytes.len());
                start.write_bytes(0, bytes.len());
                memcheck::poison(start, bytes.len());
            }
        }
        self.set_huge(false);
    }

    pub(super) fn is_huge(self) -> bool {
        self.header().is_huge.load(Relaxed)
    }

    pub(super) fn set_huge(self, is_huge: bool) {
        self.header().is_huge.store(is_huge, Relaxed);
    }

    /// About how many bytes of a span in use have memory; 0 if it is not in use.
    pub(super) fn resident_bytes(self) -> usize {
        let class = self.class();
        let blocks = if self.is_used_for(class) { self.header().resident.get() } else { 0 };
        blocks * SPAN / class.blocks()
    }

    #[inline]
    pub(super) fn start(self) -> *mut u8 {
        RANGE.start.load(Relaxed).wrapping_add(self.0 as usize * SPAN)
    }

    #[inline]
    pub(super) fn header(self) -> &'static Header {
        // SAFETY: every span of the range has a header, and all zeros are a valid one.
        unsafe { &*RANGE.headers.load(Relaxed).add(self.0 as usize) }
    }

    #[inline]
    fn tag(self) -> &'static AtomicU16 {
        // SAFETY: every span of the range has a tag.
        unsafe { &*RANGE.tags.load(Relaxed).add(self.0 as usize) }
    }

    /// The class of its blocks. It cannot change while one of them is in use.
    #[inline]
    pub(super) fn class(self) -> Class {
        Class(self.tag().load(Relaxed) % IN_USE)
    }

    /// Whether it has blocks of this class in use. The result holds while that bin is locked.
    pub(super) fn is_used_for(self, class: Class) -> bool {
        self.tag().load(Relaxed) & !DRAINING == IN_USE | class.0
    }

    /// Whether defragmentation is emptying it.
    #[inline]
    pub(super) fn is_draining(self) -> bool {
        self.tag().load(Relaxed) & DRAINING != 0
    }

    pub(super) fn mark_used(self, class: Class) {
        self.tag().store(IN_USE | class.0, Relaxed);
    }

    pub(super) fn mark_draining(self) {
        self.tag().fetch_or(DRAINING, Relaxed);
    }

    pub(super) fn mark_unused(self) {
        self.tag().store(0, Relaxed);
    }

    /// One bit for each block, which is set while the block is in use.
    ///
    /// # Safety
    /// The span belongs to this class for as long as the result is used.
    #[inline]
    pub(super) unsafe fn bitmap(self, class: Class) -> &'static [AtomicU64] {
        let blocks = class.blocks();
        if blocks <= INLINE_BITS {
            return &self.header().bitmap;
        }
        // SAFETY: the class leaves room for these words after its blocks, whose size is aligned.
        unsafe {
            let start = self.start().add(blocks * class.size());
            std::slice::from_raw_parts(start.cast(), blocks.div_ceil(64))
        }
    }
}

/// A queue of spans, linked in a ring through their headers.
pub(super) struct List {
    first: Span,
    len: usize,
}

impl List {
    pub(super) const EMPTY: List = List { first: Span(0), len: 0 };

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn first(&self) -> Option<Span> {
        (self.len > 0).then_some(self.first)
    }

    /// Appends a span that is in no list.
    pub(super) fn push(&mut self, span: Span) {
        match self.first() {
            Some(first) => link(Span(first.header().prev.load(Relaxed)), span),
            None => self.first = span,
        }
        link(span, self.first);
        self.len += 1;
    }

    /// Removes a span that is in this list.
    pub(super) fn remove(&mut self, span: Span) {
        let next = Span(span.header().next.load(Relaxed));
        link(Span(span.header().prev.load(Relaxed)), next);
        if self.first == span {
            self.first = next;
        }
        self.len -= 1;
    }

    pub(super) fn pop(&mut self) -> Option<Span> {
        self.first().inspect(|&first| self.remove(first))
    }
}

fn link(span: Span, next: Span) {
    span.header().next.store(next.0, Relaxed);
    next.header().prev.store(span.0, Relaxed);
}

/// Reserves the range: addresses without memory. If the system refuses, there are no spans.
fn reserve() {
    let map = |bytes: usize, protection| {
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: new addresses, wherever the system wants them.
        let start = unsafe { mmap_anonymous(null_mut(), bytes, protection, flags) }.ok()?;
        // A huge page for a few blocks would be a waste, and its fault takes long.
        // SAFETY: the range was just mapped.
        unsafe { huge_pages::advise(start.cast(), bytes, false) };
        Some(start.cast::<u8>())
    };
    let memory = memory::total() as usize;
    let allowed = getrlimit(Resource::As).current.map_or(usize::MAX, |bytes| bytes as usize);
    let mut length = memory.saturating_mul(TIMES).clamp(LEAST, MOST).next_power_of_two();
    while length >= LEAST {
        let spans = length / SPAN;
        let arrays = spans * (size_of::<Header>() + size_of::<AtomicU16>());
        if length <= allowed / SHARE_OF_LIMIT
            && let Some(start) = map(length + STEP, ProtFlags::empty())
            && let Some(headers) = map(arrays, ProtFlags::READ | ProtFlags::WRITE)
        {
            let headers = headers.cast::<Header>();
            RANGE.headers.store(headers, Relaxed);
            RANGE.tags.store(headers.wrapping_add(spans).cast(), Relaxed);
            RANGE.start.store(start.wrapping_add(start.align_offset(STEP)), Relaxed);
            RANGE.length.store(length, Release);
            return;
        }
        length /= 2;
    }
}
