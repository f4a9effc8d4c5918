//! The memory that the copies of a module's value keep while a snapshot has still to write them.
//!
//! A copy takes almost no memory at first. It keeps each part that the value then replaces. The
//! writer's own copy outlives the capture, so the value reports its changes until that is gone too.

use super::Module;
use crate::capture::OldParts;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Keeps the old parts of a value counted. It is to be dropped after the copy that it comes with.
#[derive(Clone, Debug)]
pub struct CopyCount(Arc<Mutex<Count>>);

/// A capture that has not ended.
pub(super) struct Open {
    /// `None`: the capture was given up.
    pub(super) copy: Option<Module>,
    pub(super) count: CopyCount,
}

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
    pub(super) open: Option<Box<Open>>,
    counts: Vec<Weak<Mutex<Count>>>,
}

impl Captures {
    pub(super) fn begin(&mut self, copy: Module, old_parts: OldParts) {
        assert!(self.open.is_none(), "it is captured already");
        let most = copy.value().allocated();
        let count = Arc::new(Mutex::new(Count { old_parts, counted: 0, most }));
        self.counts.retain(|count| count.strong_count() > 0);
        self.counts.push(Arc::downgrade(&count));
        self.open = Some(Box::new(Open { copy: Some(copy), count: CopyCount(count) }));
    }

    /// Counts so many more bytes for each copy. Returns whether any copy is left.
    pub(super) fn count(&mut self, bytes: usize) -> bool {
        self.counts.retain(|count| {
            let Some(count) = count.upgrade() else { return false };
            count.lock().unwrap_or_else(PoisonError::into_inner).add(bytes);
            true
        });
        if let Some(open) = &mut self.open
            && open.count.0.lock().unwrap_or_else(PoisonError::into_inner).old_parts.is_given_up()
        {
            open.copy = None;
        }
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
