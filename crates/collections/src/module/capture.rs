//! The memory that the copies of a module's value keep while a snapshot has still to write them.
//!
//! A copy takes almost no memory at first. It keeps each part that the value then replaces. The
//! writer's own copy outlives the capture, so the value reports its changes until that is gone too.

use super::Module;
use crate::capture::OldParts;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Keeps the old parts of a value counted. It is to be dropped after the copy that it comes with.
#[derive(Clone, Debug)]
pub struct CopyCount(#[expect(dead_code, reason = "it is only held")] Arc<Mutex<Count>>);

#[derive(Debug)]
struct Count {
    old_parts: OldParts,
    counted: usize,
    /// The size of the copy, which cannot keep more.
    most: usize,
}

/// The state of a value that is captured, or whose copy may still be with a writer.
#[derive(Default)]
pub(super) struct Captures {
    /// The capture that has not ended.
    pub(super) open: Option<Box<(Module, CopyCount)>>,
    counts: Vec<Weak<Mutex<Count>>>,
}

impl Captures {
    pub(super) fn begin(&mut self, copy: Module, old_parts: OldParts) {
        assert!(self.open.is_none(), "it is captured already");
        let most = copy.value().allocated();
        let count = Arc::new(Mutex::new(Count { old_parts, counted: 0, most }));
        self.counts.retain(|count| count.strong_count() > 0);
        self.counts.push(Arc::downgrade(&count));
        self.open = Some(Box::new((copy, CopyCount(count))));
    }

    /// Counts so many more bytes for each copy. Returns whether any copy is left.
    pub(super) fn count(&mut self, bytes: usize) -> bool {
        self.counts.retain(|count| {
            let Some(count) = count.upgrade() else { return false };
            count.lock().unwrap_or_else(PoisonError::into_inner).add(bytes);
            true
        });
        !self.counts.is_empty()
    }
}

impl Count {
    fn add(&mut self, bytes: usize) {
        let bytes = bytes.min(self.most - self.counted);
        if bytes > 0 {
            self.counted += bytes;
            self.old_parts.add(bytes);
        }
    }
}
