//! The memory of an interpreter: from the process' allocator, which counts it, and limited.
//!
//! A running script has a small allowance, and asks its caller for more in steps. Lua cannot
//! collect garbage inside its allocator. If it should, the script overdraws a little, and the hook
//! collects before the next instruction.

use super::state::Shared;
use crate::{Caller, Grant};
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::cell::Cell;
use std::ffi::c_void;

/// The alignment that Lua's values need.
const ALIGN: usize = 8;
/// The bytes that a script takes without asking, and the least further step. Asking takes a lock.
const STEP: usize = 256 << 10;
/// A script may always overdraw so many bytes until its garbage is collected. A large one may
/// overdraw a quarter of its size, if the machine has that.
const OVERDRAFT: usize = 2 << 20;

/// An interpreter's memory use and limit, in bytes.
pub(super) struct Memory {
    pub(super) used: Cell<usize>,
    pub(super) limit: usize,
    /// The use when the script began.
    base: Cell<usize>,
    /// The use up to which the script need not ask, with its buffers outside Lua.
    covered: Cell<usize>,
    /// The lesser of `limit` and `covered`.
    room: Cell<usize>,
    /// The use after the script's last full collection, or `base`.
    pub(super) collected: Cell<usize>,
    /// Rust code is running: it gets what it asks for.
    pub(super) is_granted: Cell<bool>,
    /// Memory was refused since the last full collection between scripts.
    pub(super) was_refused: Cell<bool>,
}

impl Shared {
    /// Asks the caller for a use of `total` bytes, and a step more.
    #[cold]
    pub(super) fn ask(&self, total: usize, may_collect: bool) -> Grant {
        if let Some(why) = self.killed.get() {
            return Grant::End(why);
        }
        let memory = &self.memory;
        let collected = memory.collected.get();
        let has_garbage = may_collect && memory.used.get() > collected + STEP.max(collected / 4);
        let needed = total.saturating_sub(memory.base.get());
        // Bytes that are reserved ahead would hide as many that nobody has reserved.
        let is_roomy = self.with_caller(|caller| caller.has_free(needed.saturating_mul(2)));
        let step = if is_roomy == Some(false) { STEP } else { STEP.max(needed / 8) };
        let wanted = needed.saturating_add(step);
        let grant = self.with_caller(|caller| caller.reserve(wanted, has_garbage));
        let grant = grant.unwrap_or(Grant::Granted);
        match grant {
            Grant::Granted => memory.cover(memory.base.get().saturating_add(wanted)),
            Grant::CollectFirst => self.hurry_hook(),
            Grant::End(why) => {
                memory.was_refused.set(true);
                self.killed.set(Some(why));
                self.hurry_hook();
            }
        }
        grant
    }

    /// Whether Lua's own code may raise the use to `total` bytes, for which there is no room yet.
    #[cold]
    #[inline(never)]
    fn admits(&self, total: usize) -> bool {
        let memory = &self.memory;
        if total > memory.limit {
            memory.was_refused.set(true);
            return false;
        }
        let covered = memory.covered.get();
        let has_free = |caller: &mut dyn Caller| caller.has_free(total - memory.used.get());
        let may_overdraw = total - covered <= OVERDRAFT
            || total - covered <= (covered - memory.base.get()) / 4
                && self.with_caller(has_free) != Some(false);
        !matches!(self.ask(total, may_overdraw), Grant::End(_))
    }
}

impl Memory {
    pub(super) fn new(limit: usize) -> Memory {
        Memory {
            used: Cell::new(0),
            limit,
            base: Cell::new(0),
            covered: Cell::new(usize::MAX),
            room: Cell::new(limit),
            collected: Cell::new(0),
            is_granted: Cell::new(true),
            was_refused: Cell::new(false),
        }
    }

    /// Gives a script that begins its allowance.
    #[inline]
    pub(super) fn begin_script(&self) {
        let used = self.used.get();
        self.base.set(used);
        self.collected.set(used);
        self.cover(used + STEP);
    }

    /// Between scripts only the limit applies.
    #[inline]
    pub(super) fn end_script(&self) {
        self.cover(usize::MAX);
    }

    #[inline]
    fn cover(&self, total: usize) {
        self.covered.set(total);
        self.room.set(total.min(self.limit));
    }

    /// Whether so many more bytes are within the limit, and need no asking.
    #[inline]
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.used.get().saturating_add(bytes) <= self.room.get()
    }

    /// Whether so many more bytes need no asking.
    #[inline]
    pub(super) fn covers(&self, bytes: usize) -> bool {
        self.used.get().saturating_add(bytes) <= self.covered.get()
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
        let shared = unsafe { &*shared.cast::<Shared>() };
        let memory = &shared.memory;
        let old = if block.is_null() { 0 } else { old };
        let used = memory.used.get() - old + new;
        if new > old && used > memory.room.get() && !memory.is_granted.get() && !shared.admits(used)
        {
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
