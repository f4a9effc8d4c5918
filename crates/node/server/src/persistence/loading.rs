//! How far a load is, for INFO, the log, and those who wait for its end.

use crate::system::time;
use parking_lot::{Condvar, Mutex};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tessera_engine::LoadStatus;
use tessera_slot::Millis;

/// How often progress is logged, in milliseconds.
const LOG_EVERY: u64 = 5000;
/// How long commands wait for a load before they get `-LOADING`, in milliseconds. Redis answers
/// nobody while it loads a little data, so scripts and tests do not expect the error then.
const BRIEF: u64 = 200;

/// A load under way, and what the last one has brought.
#[derive(Default)]
pub(crate) struct Loading {
    /// The server is loading the files that it starts with.
    is_under_way: AtomicBool,
    /// INFO shows the progress of a load: of the files, or of a full synchronization.
    is_shown: AtomicBool,
    /// Held only to wait for the end; a leaf.
    waiting: Mutex<()>,
    ended: Condvar,
    /// When it began: Unix seconds, and milliseconds by the monotonic clock.
    since: (AtomicU64, AtomicU64),
    /// Commands wait for the load until then, by the monotonic clock.
    brief_until: AtomicU64,
    total: AtomicU64,
    done: AtomicU64,
    /// Bytes of the files before the current one.
    before: AtomicU64,
    /// When progress was last logged, by the monotonic clock.
    logged_at: AtomicU64,
    memory_when_saved: AtomicU64,
    keys: AtomicU64,
    expired: AtomicU64,
}

impl Loading {
    /// The load at the server's start begins.
    pub(crate) fn begin(&self) {
        self.begin_progress();
        let _waiting = self.waiting.lock();
        self.is_under_way.store(true, Relaxed);
    }

    /// INFO shows the progress of a new load.
    pub(crate) fn begin_progress(&self) {
        self.since.0.store(time::unix().0 / 1000, Relaxed);
        self.since.1.store(time::monotonic().0, Relaxed);
        self.total.store(0, Relaxed);
        self.done.store(0, Relaxed);
        self.before.store(0, Relaxed);
        self.memory_when_saved.store(0, Relaxed);
        self.set_keys(0, 0);
        self.is_shown.store(true, Relaxed);
    }

    /// INFO shows no more progress.
    pub(crate) fn end_progress(&self) {
        self.is_shown.store(false, Relaxed);
    }

    /// The data is about to be unavailable: commands are to wait for a moment.
    pub(crate) fn hold_commands(&self) {
        self.brief_until.store(time::monotonic().0 + BRIEF, Relaxed);
    }

    /// Whether the moment of [`Loading::hold_commands`] still lasts.
    pub(crate) fn is_brief(&self) -> bool {
        time::monotonic().0 < self.brief_until.load(Relaxed)
    }

    /// Sets the total number of bytes to load.
    pub(crate) fn set_total(&self, bytes: u64) {
        self.total.store(bytes, Relaxed);
    }

    /// Bytes of memory that the data took when it was saved.
    pub(crate) fn set_memory_when_saved(&self, bytes: u64) {
        self.memory_when_saved.store(bytes, Relaxed);
    }

    /// Records the numbers of loaded and expired keys of a snapshot.
    pub(crate) fn set_keys(&self, keys: u64, expired: u64) {
        self.keys.store(keys, Relaxed);
        self.expired.store(expired, Relaxed);
    }

    /// The load at the server's start is over.
    pub(crate) fn end(&self) {
        self.end_progress();
        let _waiting = self.waiting.lock();
        self.is_under_way.store(false, Relaxed);
        self.ended.notify_all();
    }

    /// Whether the load at the server's start still lasts.
    pub(crate) fn is_under_way(&self) -> bool {
        self.is_under_way.load(Relaxed)
    }

    /// Waits until the load at the server's start is over.
    pub(crate) fn wait(&self) {
        let mut waiting = self.waiting.lock();
        while self.is_under_way() {
            self.ended.wait(&mut waiting);
        }
    }

    /// Records how many bytes of the current file are loaded.
    pub(crate) fn note(&self, bytes: u64) {
        self.done.store(self.before.load(Relaxed) + bytes, Relaxed);
        let now = time::monotonic();
        let logged_at = Millis(self.logged_at.load(Relaxed));
        if now.since(logged_at.max(Millis(self.since.1.load(Relaxed)))) < LOG_EVERY {
            return;
        }
        self.logged_at.store(now.0, Relaxed);
        let status = self.status();
        let (keys, percent) = (status.keys, status.percent());
        let [done, total] = [status.done, status.total].map(|bytes| bytes >> 20);
        match status.seconds_left() {
            Some(left) => tracing::info!(
                "Loading: {keys} keys, {done} of {total} MiB, {percent:.0} %, some {left} s to go"
            ),
            None => tracing::info!("Loading: {keys} keys, {done} MiB"),
        }
    }

    /// The next file begins.
    pub(super) fn next_file(&self) {
        self.before.store(self.done.load(Relaxed), Relaxed);
    }

    /// The state of loading, for INFO.
    pub(super) fn status(&self) -> LoadStatus {
        let get = |number: &AtomicU64| number.load(Relaxed);
        LoadStatus {
            started: self.is_shown.load(Relaxed).then(|| get(&self.since.0)),
            total: get(&self.total),
            done: get(&self.done),
            memory_when_saved: get(&self.memory_when_saved),
            elapsed: time::monotonic().0.saturating_sub(get(&self.since.1)) / 1000,
            keys: get(&self.keys),
            expired: get(&self.expired),
        }
    }
}
