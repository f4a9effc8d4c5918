//! Data in transit that spills to disk: the log that slow replicas still need, and snapshots that
//! their receivers have not taken yet.
//!
//! Both are a [`Log`]; a snapshot has one of its own ([`SpillQueue`]). A window at the end of each
//! stays in memory. The [`Spiller`] copies older bytes into files, and reads them back ahead of the
//! readers. So neither writers nor readers ever wait for a file, and nothing is written while all
//! readers stay within the window.
//!
//! When memory is over its budget ([`MemoryUse`]), writers wait for the spiller. If the disk has no
//! room either ([`DiskSpace`]), the spiller gives up what is furthest behind.
//!
//! Deliberately not here: the spiller's thread, and the file system ([`SpillDisk`]).

mod files;
mod limits;
mod queue;
mod spiller;

pub(crate) use files::Block;
pub use files::{MemoryDisk, SpillDisk, SpillFile};
pub use limits::{DiskSpace, MemoryUse, SpillLimits};
pub use queue::SpillQueue;
pub use spiller::Spiller;

use crate::Log;
use crate::inner::Inner;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

/// Wakes the spiller's thread, if it has one.
#[derive(Default)]
pub(crate) struct Waker(OnceLock<Box<dyn Fn() + Send + Sync>>);

impl Waker {
    pub(crate) fn wake(&self) {
        if let Some(wake) = self.0.get() {
            wake();
        }
    }
}

/// A node's data in transit, as all threads see it.
pub struct Spill {
    log: Log,
    /// A leaf in the lock order.
    queues: Mutex<Vec<Weak<SpillQueue>>>,
    disk_bytes: AtomicU64,
    disk_limit: AtomicU64,
    written_bytes: AtomicU64,
    aborted: AtomicU64,
}

impl Spill {
    /// For this replication log. Nothing spills until a [`Spiller`] runs.
    pub fn new(log: Log) -> Spill {
        Spill {
            log,
            queues: Mutex::default(),
            disk_bytes: AtomicU64::new(0),
            disk_limit: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            aborted: AtomicU64::new(0),
        }
    }

    /// Says how to wake the spiller's thread. Only the first call has an effect.
    pub fn set_waker(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.log.shared.waker.0.get_or_init(|| Box::new(wake));
    }

    /// Wakes the spiller's thread.
    pub fn wake(&self) {
        self.log.shared.waker.wake();
    }

    /// A new queue that holds about `capacity` bytes in memory. The spiller calls `on_change` when
    /// it has made room in it, has read bytes back, or has given it up.
    pub fn queue(
        &self,
        capacity: u64,
        on_change: impl Fn() + Send + Sync + 'static,
    ) -> Arc<SpillQueue> {
        let waker = Arc::clone(&self.log.shared.waker);
        let queue = Arc::new(SpillQueue::new(capacity, waker, Box::new(on_change)));
        queue.log.shared.set_spill_limit(self.log.spill_limit());
        self.queues.lock().push(Arc::downgrade(&queue));
        queue
    }

    fn queues(&self) -> Vec<Arc<SpillQueue>> {
        let mut queues = self.queues.lock();
        queues.retain(|queue| queue.strong_count() > 0);
        queues.iter().filter_map(Weak::upgrade).collect()
    }

    /// Bytes of memory in all queues.
    pub fn queue_memory(&self) -> u64 {
        self.queues().iter().map(|queue| queue.log.bytes()).sum()
    }

    /// Bytes of the replication log that are in memory only because they have not spilled yet,
    /// beyond a window of this size.
    pub fn unspilled(&self, window: u64) -> u64 {
        let due = due(&self.log.shared.lock(), window);
        due.end - due.start
    }

    /// Bytes that the files take.
    pub fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Relaxed)
    }

    /// Bytes that the files may grow to.
    pub fn disk_limit(&self) -> u64 {
        self.disk_limit.load(Relaxed)
    }

    /// Bytes that were ever written to the files.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Relaxed)
    }

    /// The number of transfers that were given up for lack of space, or for a damaged file.
    pub fn aborted(&self) -> u64 {
        self.aborted.load(Relaxed)
    }

    /// Counts a transfer that was given up for lack of room.
    pub fn count_aborted(&self) {
        self.aborted.fetch_add(1, Relaxed);
    }
}

impl std::fmt::Debug for Spill {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Spill").field("disk_bytes", &self.disk_bytes()).finish_non_exhaustive()
    }
}

/// The offsets of a log that are due to spill.
fn due(inner: &Inner, window: u64) -> Range<u64> {
    let from = inner.unspilled_from();
    from..inner.pinned_from().saturating_sub(window).max(from)
}
