//! A snapshot that goes into a file which stays: BGSAVE's, and the base of an append-only file.

use super::sink::{Moment, Sink, StallLimit};
use crate::persistence::disk::OsDisk;
use std::io::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_dataset::Versions;
use tessera_engine::Engine;
use tessera_persist::DataFile;

/// A file that is written by a snapshot.
pub(crate) type SnapshotFile = DataFile<OsDisk>;

/// Whoever wants a snapshot in a file.
pub(crate) trait FileOwner: Send {
    /// Opens the file. Called with nothing locked.
    ///
    /// # Errors
    /// The file system's.
    fn open(&mut self) -> Result<SnapshotFile>;

    /// Whether the replication log must be kept from the moment of the snapshot on.
    fn needs_log(&self) -> bool;

    /// The versions that the file may have.
    fn versions(&self) -> Versions;

    /// The snapshot stands at this moment. The caller has the exclusive global lock: this must not
    /// block.
    fn begun(&mut self, moment: &Moment);

    /// The snapshot is whole. Takes the file, which is still under its temporary name.
    ///
    /// # Errors
    /// The file system's.
    fn complete(&mut self, file: SnapshotFile) -> Result<()>;

    /// It is over: well, or for this reason.
    fn ended(&mut self, outcome: std::result::Result<(), String>);
}

/// A file as a snapshot's sink.
pub(super) struct FileSink {
    owner: Box<dyn FileOwner>,
    /// `None`: it could not be written, or is complete.
    file: Option<SnapshotFile>,
    fault: Option<String>,
    cancelled: Arc<AtomicBool>,
}

impl FileSink {
    /// Opens the owner's file; `None`: it cannot be opened, and the owner knows.
    pub(super) fn open(
        mut owner: Box<dyn FileOwner>,
        cancelled: Arc<AtomicBool>,
    ) -> Option<FileSink> {
        if cancelled.load(Relaxed) {
            owner.ended(Err(CANCELLED.to_owned()));
            return None;
        }
        match owner.open() {
            Ok(file) => Some(FileSink { owner, file: Some(file), fault: None, cancelled }),
            Err(error) => {
                owner.ended(Err(error.to_string()));
                None
            }
        }
    }
}

/// Why a snapshot ended that nobody wants any more.
const CANCELLED: &str = "it was cancelled";

impl Sink for FileSink {
    fn versions(&self) -> Versions {
        self.owner.versions()
    }

    fn refuse(&mut self, reason: &str) {
        self.fault = Some(reason.to_owned());
        self.end(false);
    }

    fn needs_log(&self) -> bool {
        self.owner.needs_log()
    }

    fn begin(&mut self, _: &Engine, moment: &Moment) {
        self.owner.begun(moment);
    }

    fn is_wanted(&self) -> bool {
        !self.cancelled.load(Relaxed)
    }

    fn push(&mut self, chunk: &Arc<Vec<u8>>, _: &StallLimit<'_>) -> bool {
        let Some(file) = &mut self.file else { return false };
        if self.cancelled.load(Relaxed) {
            return false;
        }
        if let Err(error) = file.write(chunk) {
            self.fault = Some(error.to_string());
            self.file = None;
        }
        self.file.is_some()
    }

    fn end(&mut self, complete: bool) {
        let outcome = match self.file.take() {
            _ if self.cancelled.load(Relaxed) => Err(CANCELLED.to_owned()),
            Some(file) if complete => self.owner.complete(file).map_err(|error| error.to_string()),
            _ => Err(self.fault.take().unwrap_or_else(|| "the snapshot failed".to_owned())),
        };
        self.owner.ended(outcome);
    }
}
