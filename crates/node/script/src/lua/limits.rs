//! Limits on the memory and the time of native functions.
//!
//! Lua's allocator does not see the buffers of a native, and its hook counts a call as one
//! instruction. So natives report both here.

use super::frame::Frame;
use super::native::Raise;
use crate::Grant;
use mlua_sys as ffi;

/// Steps between two looks at whether others want to run. A step is about one byte's work.
const LOOK: usize = 100_000;

/// The steps that encoding or decoding one value counts as.
const VALUE_STEPS: usize = 16;

impl Frame<'_> {
    /// Bytes that the interpreter takes.
    pub(crate) fn memory_used(&self) -> usize {
        self.shared().memory.used.get()
    }

    /// Bytes that the interpreter may take. A command or a reply may be as long.
    pub(crate) fn memory_limit(&self) -> usize {
        self.shared().memory.limit
    }

    /// Fails unless the interpreter has room for so many more bytes.
    #[inline]
    pub(crate) fn check_room(&self, bytes: usize) -> Result<(), Raise> {
        let memory = &self.shared().memory;
        if memory.has_room(bytes) {
            return Ok(());
        }
        if memory.used.get().saturating_add(bytes) <= memory.limit {
            return self.reserve_memory(bytes);
        }
        memory.was_refused.set(true);
        Err(Raise::NO_MEMORY)
    }

    /// Fails unless the caller grants so many more bytes. The interpreter's limit does not apply.
    #[inline]
    pub(crate) fn reserve_memory(&self, bytes: usize) -> Result<(), Raise> {
        if self.shared().memory.covers(bytes) { Ok(()) } else { self.ask_for(bytes) }
    }

    #[cold]
    fn ask_for(&self, bytes: usize) -> Result<(), Raise> {
        let shared = self.shared();
        let total = || shared.memory.used.get().saturating_add(bytes);
        let mut grant = shared.ask(total(), true);
        if grant == Grant::CollectFirst {
            self.collect();
            if !shared.memory.covers(bytes) {
                grant = shared.ask(total(), false);
            }
        }
        if matches!(grant, Grant::End(_)) { Err(Raise::NO_MEMORY) } else { Ok(()) }
    }

    fn collect(&self) {
        // SAFETY: memory is granted, and there are no finalizers. Borrowed values are on the stack.
        unsafe { ffi::lua_gc(self.raw(), ffi::LUA_GCCOLLECT, 0) };
        let memory = &self.shared().memory;
        memory.collected.set(memory.used.get());
    }

    /// Counts a buffer as the interpreter's memory while `act` calls back into the script.
    pub(crate) fn holding<R>(&mut self, bytes: usize, act: impl FnOnce(&mut Self) -> R) -> R {
        let used = &self.shared().memory.used;
        used.set(used.get() + bytes);
        let result = act(self);
        used.set(used.get() - bytes);
        result
    }

    /// Counts work, and lets others run when there was enough. Fails if the script was killed.
    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Raise> {
        let spent = &self.shared().steps;
        spent.set(spent.get() + steps);
        if spent.get() < LOOK {
            return Ok(());
        }
        spent.set(0);
        self.let_others_run()
    }

    /// Checks both limits for one value of an encoder or decoder, which has buffered so many bytes.
    #[inline]
    pub(crate) fn count_value(&mut self, buffered: usize) -> Result<(), Raise> {
        self.check_room(buffered)?;
        self.spend(VALUE_STEPS)
    }

    /// Makes room for the bytes that a native has taken. Fails if collecting garbage does not help.
    #[cold]
    pub(super) fn reclaim(&mut self) -> Result<(), Raise> {
        if self.memory_used() > self.memory_limit() {
            self.collect();
            self.let_others_run()?;
        }
        self.check_room(0)
    }

    /// Has the collector's settings restored when the script ends.
    pub(crate) fn note_collector_use(&self) {
        self.shared().is_collector_changed.set(true);
    }
}
