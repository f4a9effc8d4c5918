//! The append-only file: a base, increments, and a manifest that names them.
//!
//! The layout is that of Redis 7 and Valkey 8, whose servers can load what is written here, and the
//! other way round. An increment holds the bytes of the replication log as they are. Its
//! annotations say which part of the log it is, so that a server that has loaded it can continue
//! the replication log, and resume a replication partially.
//!
//! [`AofDir`] finds what is there, [`CommandReader`] reads it, [`AofWriter`] goes on with it.

mod check;
mod checksum;
mod dir;
mod fault;
mod flush;
mod increment;
mod manifest;
mod mark;
mod reader;
mod writer;

pub use check::{CommandCheck, check_commands};
pub use checksum::Checksum;
pub use dir::{AofDir, AofFile, BaseKind, FileKind};
pub use fault::{Action, Fault, OpenError};
pub use flush::{Flush, Flushed};
pub use manifest::{Manifest, ManifestError, ManifestFile};
pub use mark::{LogMark, OWN_CHANGES};
pub use reader::{
    Batch, Command, CommandReader, Event, LogEnd, ReadError, Start, Tail, correct_checksums,
};
pub use writer::AofWriter;
