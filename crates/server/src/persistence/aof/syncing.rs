//! Syncs of the append-only file on a thread of their own, so that what comes during a slow one is
//! written all the same: a process that is killed then loses milliseconds, and not what the disk
//! was busy with.
//!
//! Not here: when a sync is due, and what its outcome means (`writing.rs`).

use crate::persistence::disk::OsFile;
use crate::server::Server;
use std::io::{Error, Result};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// A sync that has ended.
pub(super) struct Synced {
    pub(super) outcome: Result<()>,
    pub(super) took: Duration,
}

/// The handle of the thread that syncs. The thread ends with it.
pub(super) struct Syncer {
    files: Sender<OsFile>,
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
        let (files, wanted) = channel::<OsFile>();
        let (handle, ended) = channel();
        let server: Weak<Server> = Arc::downgrade(server);
        std::thread::Builder::new().name("aof-sync".to_owned()).spawn(move || {
            while let Ok(mut file) = wanted.recv() {
                let started = Instant::now();
                let outcome = file.sync_and_evict();
                drop(file);
                if handle.send(Synced { outcome, took: started.elapsed() }).is_err() {
                    return;
                }
                if let Some(server) = server.upgrade() {
                    server.persistence.aof.wake();
                }
            }
        })?;
        Ok(Syncer { files, ended, since: None })
    }

    /// Whether a sync is under way.
    pub(super) fn is_busy(&self) -> bool {
        self.since.is_some()
    }

    /// Begins a sync. None may be under way.
    pub(super) fn begin(&mut self, file: OsFile) {
        debug_assert!(!self.is_busy(), "one sync at a time");
        self.since = Some(Instant::now());
        // If the thread is gone, the outcome says so.
        let _ = self.files.send(file);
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
        let since = self.since?;
        let synced = match self.ended.recv_timeout(time) {
            Ok(synced) => synced,
            Err(RecvTimeoutError::Timeout) => return None,
            Err(RecvTimeoutError::Disconnected) => {
                let outcome = Err(Error::other("the thread that syncs has ended"));
                Synced { outcome, took: since.elapsed() }
            }
        };
        self.since = None;
        Some(synced)
    }
}
