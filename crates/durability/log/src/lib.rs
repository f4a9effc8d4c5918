//! The ordered log of writes: one sequence of bytes with one offset.
//!
//! Every write is appended under its slot's lock, in the form in which replicas receive it (RESP
//! arrays of bulk strings, with SELECT where the database changes). Readers ([`Reader`]) stand
//! anywhere in the log and follow it at their own speed: a replica's connection, the append-only
//! file.
//!
//! The bytes lie in chunks of 64 KiB. Writers reserve space in the last chunk with one atomic
//! operation, and copy side by side (`tail.rs`). The log's mutex is taken once per chunk, and for a
//! change of the database. A large write becomes a chunk of its own, which shares a large string
//! with its key. Chunks that are older than the backlog's size, and that no reader needs, are
//! reused or dropped. Those that only slow readers need may [spill](Spill) to disk.
//!
//! The log has an identity ([`ReplId`], [`Identity`]), by which a replica may continue where it was
//! cut off (PSYNC, version 2).
//!
//! Deliberately not here: the file system, sockets, clocks, randomness, waking of readers. Until
//! the first reader needs the log it is inactive, and an append costs one relaxed load.
//!
//! Invariant: a reader sees whole appends only, in the order of their offsets, and never blocks an
//! appender for longer than it takes to look up a chunk.

mod append;
mod batch;
mod chunk;
mod identity;
mod inner;
mod log;
mod omission;
mod reader;
mod spill;
#[cfg_attr(test, path = "tests/sync.rs")]
mod sync;
mod tail;
#[cfg(test)]
mod tests;

pub use append::{Appender, encode_command};
pub use batch::WriteBatch;
pub use identity::{CannotServe, Identity, ParseReplIdError, ReplId, SecondId};
pub use log::Log;
pub use omission::{Omission, ends_import, import_end_in, is_for_nodes, is_placeholder};
pub use reader::{LogLost, Reader};
pub use spill::{
    DiskSpace, MemoryDisk, MemoryUse, Spill, SpillDisk, SpillFile, SpillLimits, SpillQueue, Spiller,
};
