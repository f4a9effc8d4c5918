//! The limit on what writers copy for one snapshot.
//!
//! Writes can wait for memory between commands, but not within a command, a transaction or a
//! script. So the copies themselves are reported, and the snapshot's owner can give it up.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The bytes that are copied between two checks.
const CHECK_EVERY: usize = 256 << 10;

/// Shared by all captures of a snapshot.
pub struct CopyLimit {
    copied: AtomicUsize,
    is_exceeded: AtomicBool,
    has_room: Box<dyn Fn() -> bool + Send + Sync>,
}

impl CopyLimit {
    /// Writers call `has_room` with their slots locked, so it must not block.
    pub fn new(has_room: impl Fn() -> bool + Send + Sync + 'static) -> CopyLimit {
        CopyLimit {
            copied: AtomicUsize::new(0),
            is_exceeded: AtomicBool::new(false),
            has_room: Box::new(has_room),
        }
    }

    /// Reports that so many more bytes are kept.
    pub fn note(&self, bytes: usize) {
        let before = self.copied.fetch_add(bytes, Relaxed);
        if before % CHECK_EVERY + bytes >= CHECK_EVERY {
            self.check();
        }
    }

    /// Gives the snapshot up if there is no room for what is kept.
    pub fn check(&self) {
        if !self.is_exceeded() && !(self.has_room)() {
            self.is_exceeded.store(true, Relaxed);
        }
    }

    /// Whether the snapshot is given up. That is final. Writers then keep nothing more, so the walk
    /// must ask under a value's lock before it reads the value's capture.
    #[inline]
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Relaxed)
    }
}

impl fmt::Debug for CopyLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CopyLimit").field("is_exceeded", &self.is_exceeded).finish_non_exhaustive()
    }
}
