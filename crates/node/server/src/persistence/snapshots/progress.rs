//! How far the walk of a snapshot is, for INFO and the log.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How often progress is logged.
const LOG_EVERY: Duration = Duration::from_secs(5);

/// How far the walk under way is. The snapshot thread writes, anybody reads.
#[derive(Default)]
pub(crate) struct Progress {
    is_running: AtomicBool,
    is_for_replicas: AtomicBool,
    keys: AtomicU64,
    total: AtomicU64,
    bytes: AtomicU64,
    /// When the walk began, and when progress was last logged. A leaf.
    since: Mutex<Option<(Instant, Instant)>>,
}

impl Progress {
    /// A walk over so many keys begins.
    pub(super) fn begin(&self, total: u64, is_for_replicas: bool) {
        let now = Instant::now();
        self.keys.store(0, Relaxed);
        self.bytes.store(0, Relaxed);
        self.total.store(total, Relaxed);
        *self.since.lock() = Some((now, now));
        self.is_for_replicas.store(is_for_replicas, Relaxed);
        self.is_running.store(true, Relaxed);
    }

    /// Notes the keys that have been seen, and the bytes that have been written.
    pub(super) fn note(&self, keys: u64, bytes: u64) {
        self.bytes.store(bytes, Relaxed);
        self.keys.store(keys, Relaxed);
        let mut since = self.since.lock();
        let Some((_, logged_at)) = &mut *since else { return };
        if logged_at.elapsed() < LOG_EVERY {
            return;
        }
        *logged_at = Instant::now();
        drop(since);
        // The total leaves out the keys of an import that is under way.
        let (total, left) = (self.total.load(Relaxed).max(keys), self.seconds_left());
        let percent = keys * 100 / total.max(1);
        tracing::info!(
            "Saving: {keys} of {total} keys, {bytes} bytes, {percent} %, some {left} s to go"
        );
    }

    /// Bytes that the walk under way has written; 0 without one.
    pub(crate) fn bytes(&self) -> u64 {
        if self.is_running.load(Relaxed) { self.bytes.load(Relaxed) } else { 0 }
    }

    /// The part of the keys that the walk has seen, from 0 to 1.
    pub(super) fn walked(&self) -> f64 {
        (self.keys.load(Relaxed) as f64 / self.total.load(Relaxed).max(1) as f64).min(1.0)
    }

    /// Seconds that the walk still needs at its pace so far; 0 if that is not known.
    pub(crate) fn seconds_left(&self) -> u64 {
        let since = *self.since.lock();
        let (Some((started, _)), Some((keys @ 1.., total))) = (since, self.keys()) else {
            return 0;
        };
        let per_key = started.elapsed().as_secs_f64() / keys as f64;
        (per_key * total.saturating_sub(keys) as f64).ceil() as u64
    }

    /// Whether a walk is under way that began for a full synchronization.
    pub(crate) fn is_for_replicas(&self) -> bool {
        self.is_running.load(Relaxed) && self.is_for_replicas.load(Relaxed)
    }

    /// The walk has ended.
    pub(super) fn end(&self) {
        self.is_running.store(false, Relaxed);
        *self.since.lock() = None;
    }

    /// Keys seen, and keys in all, of the walk under way.
    pub(crate) fn keys(&self) -> Option<(u64, u64)> {
        let keys = || (self.keys.load(Relaxed), self.total.load(Relaxed));
        self.is_running.load(Relaxed).then(keys)
    }
}
