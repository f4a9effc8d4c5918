//! Loading: a keyspace is filled from an RDB file or stream.
//!
//! [`load`] does all of it on one thread. [`BatchReader`] and [`Batch`] are its two halves, for a
//! caller with several: one thread reads, any number of others put batches into the keyspace.

mod batch;
mod origin;

pub(crate) use batch::LONGEST_STRING;
pub use batch::{Batch, BatchReader};
pub use origin::{
    GRAPH, INDEXES, MODULE_DIALECT, ModuleDialect, OF_REDIS, OWN_CHANGES, Origin, TRANSACTIONS,
    WRITER,
};

use crate::{Refused, Thresholds};
use std::io::Read;
use std::ops::ControlFlow;
use tessera_collections::module::{Loader, ModuleId};
use tessera_config::Config;
use tessera_config::table::memory::MaxmemoryPolicy;
use tessera_rdb::{Eviction, VersionCheck};
use tessera_slot::{Millis, Slot};
use tessera_store::{ExclusiveGuard, Keyspace};

/// Where keys go.
pub enum Target<'t, 'k> {
    /// Into a keyspace that others may use meanwhile; it is entered for each key. `thread` is the
    /// shard of its global lock, as for [`Keyspace::enter`].
    Shared {
        /// The keyspace.
        keyspace: &'k Keyspace,
        /// The loading thread's shard of the global lock.
        thread: usize,
    },
    /// Into a keyspace that the caller has for itself.
    Alone(&'t mut ExclusiveGuard<'k>),
}

/// The policy for a key that already exists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Existing {
    /// The loaded key replaces the existing one.
    Replace,
    /// Loading fails.
    Refuse,
}

/// The policy for a key that has already expired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expired {
    /// It is taken in, as on a replica: its primary says when it goes.
    Keep,
    /// It is left out and counted, as on a primary that loads its file. It is taken in all the same
    /// if the data belongs to a replication log that goes on: whoever follows that is to see it
    /// deleted.
    Drop,
}

/// How keys are taken in.
#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// The thresholds that decide how values are encoded here.
    pub thresholds: Thresholds,
    /// The time, Unix ms, by which idle times and expiries are judged.
    pub now: Millis,
    /// The policy for a key that already exists.
    pub existing: Existing,
    /// The policy for a key that has already expired.
    pub expired: Expired,
    /// The policy for a snapshot of an unknown version.
    pub versions: VersionCheck,
    /// Whether this server evicts keys, so that it cannot take one that Redis protects from that.
    pub evicts: bool,
}

impl LoadOptions {
    /// The options for this configuration: existing keys are replaced, expired keys are kept.
    pub fn of(config: &Config, modules: &'static [Loader], now: Millis) -> LoadOptions {
        LoadOptions {
            thresholds: Thresholds::of(config, modules),
            now,
            existing: Existing::Replace,
            expired: Expired::Keep,
            versions: crate::version_check(config),
            evicts: config.memory.eviction() != MaxmemoryPolicy::Noeviction,
        }
    }
}

/// Something in the input that is passed over, for people to know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice<'a> {
    /// A key of a collection without elements, as old servers have written.
    EmptyKey(&'a [u8]),
    /// A library of functions: its source text.
    Function(&'a [u8]),
    /// Slots that were being imported when a Valkey 9 server wrote the file, as first and last of
    /// each range: some of their keys may be loaded.
    SlotImport(&'a [(Slot, Slot)]),
    /// A module's auxiliary data, such as its dictionaries, with the type that has written it.
    ModuleAux(ModuleId),
    /// The protection from eviction that Redis' BLESS has given to so many keys.
    Protection(u64),
}

/// How far loading has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Bytes of the input that have been read.
    pub bytes: u64,
    /// Keys that have been taken in.
    pub keys: u64,
    /// Keys that had expired ([`Expired::Drop`]).
    pub expired: u64,
}

/// Whoever wants to know how loading goes.
pub trait Observer {
    /// Something is passed over.
    fn notice(&mut self, notice: Notice<'_>) {
        let _ = notice;
    }

    /// Some more has been loaded, about every 64 KiB of the input. With [`ControlFlow::Break`]
    /// loading ends with [`LoadError::Stopped`].
    fn progress(&mut self, progress: Progress) -> ControlFlow<()> {
        let _ = progress;
        ControlFlow::Continue(())
    }
}

/// Nobody wants to know.
impl Observer for () {}

/// The summary of a load.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Loaded {
    /// Keys taken in.
    pub keys: u64,
    /// Keys that had expired ([`Expired::Drop`]). They were taken in only if the replication log
    /// goes on.
    pub expired: u64,
    /// Bytes of the input up to the end of the data. What follows, such as the commands behind the
    /// preamble of an append-only file, begins there.
    pub bytes: u64,
    /// The database in which the replication stream behind the data begins.
    pub stream_db: usize,
    /// The origin of the data, from its auxiliary fields.
    pub origin: Origin,
}

/// Why not all was loaded. What was loaded before stays: the caller drops it.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The input cannot be read, or is no RDB.
    #[error(transparent)]
    Format(#[from] tessera_rdb::Error),
    /// A database that is not here.
    #[error("the data has a database {found}, this server has {here} (directive 'databases')")]
    Database {
        /// The database.
        found: u64,
        /// How many there are here.
        here: usize,
    },
    /// A value that is corrupt.
    #[error("key '{}' at byte {offset}: {reason}", key.escape_ascii())]
    Value {
        /// Its key.
        key: Vec<u8>,
        /// Where it begins in the input.
        offset: u64,
        /// The reason for the refusal.
        reason: Refused,
    },
    /// A key that is there already, and must not be.
    #[error("key '{}' is there already", .0.escape_ascii())]
    Exists(Vec<u8>),
    /// A key that must not be evicted, on a server that might evict it.
    #[error(
        "key '{}' is protected from eviction by BLESS, which is not supported. Run BLESS CLEAR at \
         the source, or load the data with 'maxmemory-policy noeviction'",
        .0.escape_ascii()
    )]
    Protected(Vec<u8>),
    /// A library of functions that this server cannot run.
    #[error("the library of functions '{}' cannot be loaded: {reason}", head.escape_ascii())]
    Library {
        /// The beginning of its first line, which names it.
        head: Vec<u8>,
        /// The reason for the refusal.
        reason: String,
    },
    /// The observer wanted no more.
    #[error("loading was stopped")]
    Stopped,
}

/// Reads a whole RDB stream into a keyspace.
///
/// # Errors
/// [`LoadError`].
pub fn load(
    input: impl Read,
    target: &mut Target<'_, '_>,
    options: &LoadOptions,
    observer: &mut impl Observer,
) -> Result<Loaded, LoadError> {
    let mut reader = BatchReader::new(input, target.keyspace().databases(), options)?;
    let (mut batch, mut keys) = (Batch::default(), 0);
    loop {
        let more = reader.fill(&mut batch, observer)?;
        keys += batch.insert(target, options, observer)?;
        if !more {
            return Ok(reader.loaded(keys));
        }
        let (bytes, expired) = (reader.offset(), reader.expired());
        if observer.progress(Progress { bytes, keys, expired }).is_break() {
            return Err(LoadError::Stopped);
        }
    }
}

impl Target<'_, '_> {
    fn keyspace(&self) -> &Keyspace {
        match self {
            Target::Shared { keyspace, .. } => keyspace,
            Target::Alone(global) => global.keyspace(),
        }
    }

    /// The access clock of a key of which the input says this.
    fn access(&self, eviction: Option<Eviction>, now: Millis) -> u32 {
        let (idle, counter) = match eviction {
            None => (None, None),
            Some(Eviction::Idle(seconds)) => (Some(seconds), None),
            Some(Eviction::Frequency(counter)) => (None, Some(counter)),
        };
        self.keyspace().access_of(idle, counter, now)
    }
}

#[cfg(test)]
mod tests;
