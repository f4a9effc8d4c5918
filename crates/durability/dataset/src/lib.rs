//! The keyspace as RDB, in both directions: the bridge between `store`, which knows no file format,
//! and `rdb`, which knows no keyspace.
//!
//! [`Payload`] writes the value of an entry, straight from its encoding; [`SnapshotEncoder`] writes
//! what a snapshot shows, entry by entry and, of large values, part by part. [`take_in`] makes a
//! value of what a file holds, and [`load`] fills a keyspace from a whole file or stream.
//! [`translate`] makes commands of it.
//!
//! Whoever saves, synchronizes a replica, reloads, or answers DUMP and RESTORE uses these. Nothing
//! here knows which of them it is.
//!
//! Deliberately not here: the format itself (`rdb`), when a snapshot is taken and where its bytes
//! go (`server`), files, sockets, clocks, threads.

mod commands;
mod load;
mod neutral;
mod pieces;
mod snapshot;
mod value;
mod version;

pub use commands::{Destination, TranslateError, translate};
pub use load::{
    Batch, BatchReader, Existing, Expired, GRAPH, INDEXES, LoadError, LoadOptions, Loaded,
    MODULE_DIALECT, ModuleDialect, Notice, OF_REDIS, OWN_CHANGES, Observer, Origin, Progress,
    TRANSACTIONS, Target, WRITER, load,
};
pub use neutral::{left_out, neutral_payload, split_aging};
pub use snapshot::{EncodedBatch, EntryFormat, PreservedEntries, SnapshotEncoder};
pub use value::{CollectionPayload, LargePayload, Payload, Refused, Thresholds, take_in};
pub use version::{CannotHold, Versions, version_check};
