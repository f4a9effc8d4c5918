//! The time and memory that one half of a request may take.

use crate::Error;
use std::cell::Cell;

/// The steps between two looks at the clock. A step takes about 100 ns.
const STEPS_PER_POLL: usize = 1024;
/// The bytes that can be copied or compared in one step.
const BYTES_PER_STEP: usize = 128;

/// Counts work and bytes, and fails when the time is up or the rows are too large.
pub(crate) struct Meter<'a> {
    pub(crate) stop: &'a dyn Fn() -> bool,
    /// The documents that have been loaded, for FT.PROFILE.
    pub(crate) loads: Cell<u64>,
    steps: Cell<usize>,
    bytes: Cell<usize>,
    bytes_max: usize,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(stop: &'a dyn Fn() -> bool, bytes_max: usize) -> Meter<'a> {
        Meter { stop, loads: Cell::new(0), steps: Cell::new(0), bytes: Cell::new(0), bytes_max }
    }

    /// Counts steps of work.
    pub(crate) fn work(&self, steps: usize) -> Result<(), Error> {
        let steps = self.steps.get().saturating_add(steps);
        if steps < STEPS_PER_POLL {
            self.steps.set(steps);
            return Ok(());
        }
        self.steps.set(0);
        if (self.stop)() { Err(Error::Timeout) } else { Ok(()) }
    }

    /// Counts the work of one pass over so many bytes.
    pub(crate) fn pass(&self, bytes: usize) -> Result<(), Error> {
        self.work(1 + bytes / BYTES_PER_STEP)
    }

    /// Fails unless there is room for so many more bytes.
    pub(crate) fn check(&self, bytes: usize) -> Result<(), Error> {
        if self.bytes.get().saturating_add(bytes) > self.bytes_max {
            return Err(Error::Message(format!(
                "The query needs more than {} bytes for its rows (MAX_QUERY_MEMORY)",
                self.bytes_max
            )));
        }
        self.pass(bytes)
    }

    /// Counts bytes that are kept.
    pub(crate) fn hold(&self, bytes: usize) -> Result<(), Error> {
        self.check(bytes)?;
        self.bytes.set(self.bytes.get() + bytes);
        Ok(())
    }

    /// Counts bytes that are no longer kept.
    pub(crate) fn release(&self, bytes: usize) {
        self.bytes.set(self.bytes.get().saturating_sub(bytes));
    }
}
