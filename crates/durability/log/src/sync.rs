//! The primitives that order the log's writers and readers.
//!
//! Unit tests replace this module with `tests/sync.rs`, so that loom checks the real code. A unit
//! test can therefore use a log only inside a model. Other tests of logs are integration tests.

use std::ops::Range;
pub(crate) use std::sync::atomic::{AtomicU64, AtomicUsize, fence};

pub(crate) use parking_lot::{Mutex, MutexGuard};
pub(crate) use std::thread_local;

/// The number of the tail's shards. Further threads share them.
pub(crate) const SHARDS: usize = 64;

/// The threads of the process that have appended to any log.
pub(crate) static WRITERS: AtomicUsize = AtomicUsize::new(0);

/// The accesses to a chunk's bytes, which only the model records.
pub(crate) struct Accesses;

impl Accesses {
    pub(crate) fn new() -> Accesses {
        Accesses
    }

    #[inline(always)]
    pub(crate) fn note_write(&self, _at: u64, _len: usize) {}

    #[inline(always)]
    pub(crate) fn note_read(&self, _offsets: Range<u64>) {}
}
