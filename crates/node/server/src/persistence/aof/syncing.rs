//! The thread that waits for the disk on behalf of the append-only file. Writes go on during a slow
//! sync or change of the manifest, and so do the replies that wait for them.
//!
//! Not here: when a sync is due, and what its outcome means (`writing.rs`).

use crate::persistence::disk::{OsDisk, OsFile};
use crate::server::Server;
use std::io::Result;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tessera_persist::{Flush, Flushed};

/// A sync that has ended.
pub(super) struct Synced {
    pub(super) outcome: Flushed<OsDisk>,
    pub(super) took: Duration,
}

/// The handle of the thread that syncs. The thread ends with it.
pub(super) struct Syncer {
    work: Sender<Flush<OsDisk>>,
    ended: Receiver<Synced>,
    /// When the sync that is under way was begun.
    since: Option<Instant>,
}

impl Syncer {
    /// Starts the thread. It wakes the one that writes after each sync.
    ///
    /// # Errors
    /// If there can be no more threads.
    pub(super) fn start(server: &Arc<Server>) -> Result<Syncer> {
        let (work, wanted) = channel::<Flush<OsDisk>>();
        let (handle, ended) = channel();
        let server: Weak<Server> = Arc::downgrade(server);
        std::thread::Builder::new().name("aof-sync".to_owned()).spawn(move || {
            while let Ok(flush) = wanted.recv() {
                let started = Instant::now();
                let outcome = flush.run(OsFile::sync_and_evict);
                if handle.send(Synced { outcome, took: started.elapsed() }).is_err() {
                    return;
                }
                if let Some(server) = server.upgrade() {
                    server.persistence.aof.wake();
                }
            }
        })?;
        Ok(Syncer { work, ended, since: None })
    }

    /// When the sync that is under way was begun.
    pub(super) fn busy_since(&self) -> Option<Instant> {
        self.since
    }

    /// Whether a sync is under way.
    pub(super) fn is_busy(&self) -> bool {
        self.since.is_some()
    }

    /// Begins a sync. None may be under way.
    pub(super) fn begin(&mut self, flush: Flush<OsDisk>) {
        debug_assert!(!self.is_busy(), "one sync at a time");
        self.since = Some(Instant::now());
        self.work.send(flush).expect("the thread outlives its handle");
    }

    /// The outcome of the sync that was begun, once there is one.
    pub(super) fn take(&mut self) -> Option<Synced> {
        self.take_within(Duration::ZERO)
    }

    /// Waits for the sync that is under way, if one is.
    pub(super) fn wait(&mut self) -> Option<Synced> {
        self.take_within(Duration::MAX)
    }

    fn take_within(&mut self, time: Duration) -> Option<Synced> {
        self.since?;
        let synced = match self.ended.recv_timeout(time) {
            Err(RecvTimeoutError::Timeout) => return None,
            synced => synced.expect("the thread outlives its handle"),
        };
        self.since = None;
        Some(synced)
    }
}
