//! Each thread's cache of free blocks, which serves most allocations without a lock.

use super::bin::{self, Bin};
use super::class::{CLASSES, Class};
use super::memcheck;
use super::span::Span;
use std::cell::Cell;
use std::ptr::null_mut;

/// The most blocks, and the most bytes, that a thread keeps of one class.
const MOST_BLOCKS: usize = 256;
const MOST_BYTES: usize = 16 << 10;
/// The most blocks that move between a cache and a bin at once.
const BATCH: usize = 32;
/// The bytes of a free block that link it to the next.
const LINK: usize = size_of::<*mut u8>();

/// Free blocks of one class. The first word of each points to the next.
struct Stack {
    top: Cell<*mut u8>,
    /// How many more fit. It is 0 while the cache is closed.
    room: Cell<usize>,
}

/// Opens a thread's cache, and closes it when the thread ends.
struct Lifetime;

thread_local! {
    static STACKS: [Stack; CLASSES] =
        const { [const { Stack { top: Cell::new(null_mut()), room: Cell::new(0) } }; CLASSES] };
    static LIFETIME: Lifetime = {
        Class::all().for_each(|class| with_stack(class, |stack| stack.room.set(capacity(class))));
        Lifetime
    };
}

impl Drop for Lifetime {
    fn drop(&mut self) {
        flush_thread_cache();
        Class::all().for_each(|class| with_stack(class, |stack| stack.room.set(0)));
    }
}

/// Opens the cache if necessary. False: the thread is ending.
fn open() -> bool {
    LIFETIME.try_with(|_| ()).is_ok()
}

#[inline(always)]
fn with_stack<T>(class: Class, work: impl FnOnce(&Stack) -> T) -> T {
    STACKS.with(|stacks| work(&stacks[class.index()]))
}

fn capacity(class: Class) -> usize {
    (MOST_BYTES / class.size()).clamp(1, MOST_BLOCKS)
}

fn batch(class: Class) -> usize {
    capacity(class).div_ceil(2).min(BATCH)
}

impl Stack {
    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let block = self.top.get();
        if block.is_null() {
            return None;
        }
        memcheck::unpoison(block, LINK);
        // SAFETY: `push` has written this word.
        self.top.set(unsafe { block.cast::<*mut u8>().read() });
        memcheck::poison(block, LINK);
        self.room.set(self.room.get() + 1);
        Some(block)
    }

    /// False: the stack is full.
    ///
    /// # Safety
    /// The block has this stack's class, and nobody uses it.
    #[inline]
    unsafe fn push(&self, block: *mut u8) -> bool {
        let Some(room) = self.room.get().checked_sub(1) else { return false };
        memcheck::unpoison(block, LINK);
        // SAFETY: every block has at least one aligned word.
        unsafe { block.cast::<*mut u8>().write(self.top.replace(block)) };
        memcheck::poison(block, LINK);
        self.room.set(room);
        true
    }

    fn give_back(&self, bin: &mut Bin, most: usize) {
        for block in std::iter::from_fn(|| self.pop()).take(most) {
            // SAFETY: the cache's blocks are free, and callers pass the bin of their class.
            unsafe { bin.give(block) };
        }
    }
}

/// Allocates a block. `None`: there is no span for it.
#[inline]
pub(super) fn take(class: Class) -> Option<*mut u8> {
    with_stack(class, Stack::pop).or_else(|| refill(class))
}

#[cold]
fn refill(class: Class) -> Option<*mut u8> {
    let mut blocks = [null_mut(); BATCH];
    let wanted = if open() { batch(class) } else { 1 };
    let count = bin::take(class, &mut blocks[..wanted]);
    let (first, others) = blocks[..count].split_first()?;
    for &block in others.iter().rev() {
        // SAFETY: it was just taken. The stack was empty, so it has room for a batch.
        with_stack(class, |stack| unsafe { stack.push(block) });
    }
    Some(*first)
}

/// Frees a block.
///
/// # Safety
/// It came from [`take`], lies in this span, and is not used any more.
#[inline]
pub(super) unsafe fn give(block: *mut u8, span: Span) {
    // SAFETY: the caller's promises.
    unsafe {
        if span.is_draining() || !with_stack(span.class(), |stack| stack.push(block)) {
            give_to_bin(block, span.class());
        }
    }
}

/// Frees a block past the cache, and makes room there.
///
/// # Safety
/// As for [`give`].
#[cold]
unsafe fn give_to_bin(block: *mut u8, class: Class) {
    open();
    let mut bin = Bin::lock(class);
    // SAFETY: the caller's promises.
    unsafe { bin.give(block) };
    with_stack(class, |stack| {
        if stack.room.get() == 0 {
            stack.give_back(&mut bin, batch(class));
        }
    });
}

/// Empties the calling thread's cache of free blocks, which keep their spans from being released.
pub fn flush_thread_cache() {
    for class in Class::all() {
        with_stack(class, |stack| {
            if !stack.top.get().is_null() {
                stack.give_back(&mut Bin::lock(class), MOST_BLOCKS);
            }
        });
    }
}
