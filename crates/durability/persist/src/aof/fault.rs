//! Errors from the files that make up the append-only file.

use std::fmt;
use std::io::{Error, ErrorKind};

/// The file system operation that failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Create a file.
    Create,
    /// Make a directory.
    CreateDir,
    /// Open a file for writing at its end.
    Open,
    /// Read a file, or its length.
    Read,
    /// List a directory.
    List,
    /// Write to a file.
    Write,
    /// Have what was written on disk.
    Sync,
    /// Have what has happened to the names in a directory on disk.
    SyncDir,
    /// Shorten a file.
    Truncate,
    /// Give a file another name.
    Rename,
    /// Remove a file.
    Remove,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Action::Create => "create",
            Action::CreateDir => "create the directory",
            Action::Open => "open",
            Action::Read => "read",
            Action::List => "list",
            Action::Write => "write",
            Action::Sync => "sync",
            Action::SyncDir => "sync the directory",
            Action::Truncate => "truncate",
            Action::Rename => "rename",
            Action::Remove => "remove",
        })
    }
}

/// The file system has failed: what was to be done, with which file, and its error.
#[derive(Debug, thiserror::Error)]
#[error("can't {action} {file}: {error}")]
pub struct Fault {
    /// The operation that failed.
    pub action: Action,
    /// The file or directory, as a name of the [`crate::Disk`].
    pub file: String,
    /// The file system's error.
    #[source]
    pub error: Error,
}

impl Fault {
    /// Whether there is no room left: it may come back by itself when files are removed.
    pub fn is_disk_full(&self) -> bool {
        matches!(self.error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
    }
}

/// Gives an error of the file system its place.
pub(crate) fn fault(action: Action, file: &str) -> impl FnOnce(Error) -> Fault + use<'_> {
    move |error| {
        let file = if file.is_empty() { "the data directory" } else { file };
        Fault { action, file: file.to_owned(), error }
    }
}

/// Why the files that are there cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The manifest is not one.
    #[error("{file}, line {line}: {what}{}", shown(text))]
    Manifest {
        /// The manifest, as a name of the [`crate::Disk`].
        file: String,
        /// The line, from 1; 0 for the file as a whole.
        line: usize,
        /// The description of the fault.
        what: &'static str,
        /// The line's text.
        text: String,
    },
    /// The manifest names a file that is not there.
    #[error("{manifest} names {file} which cannot be opened: No such file or directory")]
    Missing {
        /// The manifest.
        manifest: String,
        /// The file that is missing.
        file: String,
    },
    /// The file system has failed.
    #[error(transparent)]
    Disk(#[from] Fault),
}

/// A line of the manifest, behind what is said about it.
fn shown(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": '{text}'") }
}
