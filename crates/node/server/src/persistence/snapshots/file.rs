//! A snapshot that goes into a file which stays: BGSAVE's, and the base of an append-only file.

use super::sink::{Sink, StallLimit};
use crate::persistence::disk::OsDisk;
use std::io::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_dataset::Versions;
use tessera_engine::Engine;
use tessera_persist::{DataFile, Fault, OpenError};
use tessera_transfer::Moment;

/// A file that is written by a snapshot.
pub(crate) type SnapshotFile = DataFile<OsDisk>;

/// Why a snapshot has not become a file that stays.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SaveError {
    #[error("it was canceled")]
    Cancelled,
    /// It did not begin, for this reason.
    #[error("{0}")]
    Refused(String),
    #[error("the snapshot failed")]
    Incomplete,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Directory(#[from] OpenError),
    /// The append-only file could not take it as its base.
    #[error(transparent)]
    Install(#[from] Fault),
    /// It could not be written again as commands.
    #[error(transparent)]
    Translation(anyhow::Error),
    #[error("the file has been restarted since")]
    Outdated,
}

/// For a fault that the writer of the append-only file needs too.
impl From<&Fault> for SaveError {
    fn from(Fault { action, file, error }: &Fault) -> SaveError {
        let error = std::io::Error::new(error.kind(), error.to_string());
        SaveError::Install(Fault { action: *action, file: file.clone(), error })
    }
}

/// Whoever wants a snapshot in a file.
pub(crate) trait FileOwner: Send {
    /// Opens the file. Called with nothing locked.
    ///
    /// # Errors
    /// The file system's.
    fn open(&mut self) -> Result<SnapshotFile>;

    /// Whether the replication log must be kept from the moment of the snapshot on.
    fn needs_log(&self) -> bool;

    /// Whether the snapshot is only read to write an append-only file without an RDB preamble.
    fn is_command_file(&self) -> bool {
        false
    }

    /// The versions that the file may have.
    fn versions(&self) -> Versions;

    /// The snapshot stands at this moment. The caller has the exclusive global lock: this must not
    /// block.
    fn begun(&mut self, moment: &Moment);

    /// The snapshot that has begun is dropped. Another follows, from [`FileOwner::open`] on.
    fn restarted(&mut self) {}

    /// The snapshot is whole. Takes the file, which is still under its temporary name.
    ///
    /// # Errors
    /// The file system's.
    fn complete(&mut self, file: SnapshotFile) -> Result<()>;

    /// It is over: well, or for this reason.
    fn ended(&mut self, outcome: std::result::Result<(), SaveError>);
}

/// A file as a snapshot's sink.
pub(super) struct FileSink {
    owner: Box<dyn FileOwner>,
    /// `None`: it could not be written, or is complete.
    file: Option<SnapshotFile>,
    fault: Option<SaveError>,
    cancelled: Arc<AtomicBool>,
}

impl FileSink {
    /// Opens the owner's file; `None`: it cannot be opened, and the owner knows.
    pub(super) fn open(
        mut owner: Box<dyn FileOwner>,
        cancelled: Arc<AtomicBool>,
    ) -> Option<FileSink> {
        if cancelled.load(Relaxed) {
            owner.ended(Err(SaveError::Cancelled));
            return None;
        }
        match owner.open() {
            Ok(file) => Some(FileSink { owner, file: Some(file), fault: None, cancelled }),
            Err(error) => {
                owner.ended(Err(error.into()));
                None
            }
        }
    }
}

impl Sink for FileSink {
    fn is_command_file(&self) -> bool {
        self.owner.is_command_file()
    }

    fn versions(&self) -> Versions {
        self.owner.versions()
    }

    fn refuse(&mut self, reason: &str) {
        self.fault = Some(SaveError::Refused(reason.to_owned()));
        self.end(false);
    }

    fn restart(&mut self) -> bool {
        self.file = None;
        if self.is_wanted() {
            self.owner.restarted();
            self.file = self.owner.open().map_err(|error| self.fault = Some(error.into())).ok();
        }
        self.file.is_some()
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

    fn push(&mut self, chunk: &[u8], _: &StallLimit<'_>) -> bool {
        let Some(file) = &mut self.file else { return false };
        if self.cancelled.load(Relaxed) {
            return false;
        }
        if let Err(error) = file.write(chunk) {
            self.fault = Some(error.into());
            self.file = None;
        }
        self.file.is_some()
    }

    fn end(&mut self, complete: bool) {
        let outcome = match self.file.take() {
            _ if self.cancelled.load(Relaxed) => Err(SaveError::Cancelled),
            Some(file) if complete => self.owner.complete(file).map_err(SaveError::Io),
            _ => Err(self.fault.take().unwrap_or(SaveError::Incomplete)),
        };
        self.owner.ended(outcome);
    }
}
