//! Data files: how they are written, replaced, found again and checked.
//!
//! Everything here works on a [`Disk`], which is an argument: the server's is the file system, the
//! tests' is a simulated one that loses what was not synced, reorders what happened in directories,
//! writes short and fails. So the very code that the server runs is taken through thousands of
//! crashes.
//!
//! [`DataFile`] writes a file that appears under its name only when it is whole and on disk. The
//! append-only file is found by [`AofDir`], read by [`CommandReader`], and written by
//! [`AofWriter`].
//!
//! Deliberately not here: what the bytes mean (`rdb`, `dataset`, `engine`), threads, clocks, the
//! file system, and when something is written (`server`).

mod aof;
mod data_file;
mod disk;
pub mod edits;
pub mod simulated;

pub use aof::{
    Action, AofDir, AofFile, AofWriter, BaseKind, Batch, Checksum, Command, CommandCheck,
    CommandReader, Event, Fault, FileKind, Flush, Flushed, LogEnd, LogMark, Manifest,
    ManifestError, ManifestFile, OWN_CHANGES, OpenError, ReadError, Start, Tail, check_commands,
    correct_checksums,
};
pub use data_file::DataFile;
pub use disk::{Disk, DiskFile};
