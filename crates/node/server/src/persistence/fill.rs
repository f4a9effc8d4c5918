//! A snapshot is put into the keyspace by several threads: one reads and checks it, the others put
//! in what it has read. The reader helps them when they are behind.

use parking_lot::Mutex;
use std::io::Read;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use tessera_dataset::{
    Batch, BatchReader, LoadError, LoadOptions, Loaded, Notice, Observer, Progress, Target,
};
use tessera_store::Keyspace;
use tessera_table::Fail;

/// Batches that may wait for each thread. A batch has some 64 KiB, or one large value.
const BATCHES: usize = 4;
/// The most threads that put batches in.
const MOST_THREADS: usize = 8;
/// Bytes of a library's first line that an error shows.
const SHOWN_HEAD: usize = 100;

/// Something in a snapshot is passed over.
pub(crate) fn note(notice: Notice<'_>) {
    match notice {
        Notice::EmptyKey(key) => {
            tracing::warn!("Passing over key '{}' without elements", key.escape_ascii());
        }
        Notice::Function(_) => unreachable!("whoever reads the data takes them"),
        Notice::SlotImport(_) => {
            tracing::warn!(
                "The data was saved during an import of slots. Some keys may be missing"
            );
        }
        Notice::Protection(keys) => {
            tracing::warn!(
                "{keys} keys lose the protection from eviction that BLESS gave them. They can be \
                 evicted if this server gets a maxmemory-policy that evicts"
            );
        }
        Notice::ModuleAux(id) => {
            let module = id.describe_module();
            tracing::warn!(
                "Dropping the auxiliary data of {module}, of the type {id}. Any indexes or \
                 settings that it holds are not loaded. The keys are not affected"
            );
        }
    }
}

/// Whoever wants to know how far it is. A thread that puts batches in has nothing to say but
/// notices.
struct Inserting;

impl Observer for Inserting {
    fn notice(&mut self, notice: Notice<'_>) {
        note(notice);
    }
}

/// Says how far it is, and whether to go on.
pub(crate) trait Watch {
    /// The head of the snapshot says that its data took so many bytes of memory.
    fn memory_when_saved(&mut self, _bytes: u64) {}

    /// So much has been loaded. With [`ControlFlow::Break`] loading ends.
    fn look(&mut self, progress: Progress) -> ControlFlow<()>;

    /// The snapshot has a library of functions, whose code this is.
    ///
    /// # Errors
    /// Why it cannot be loaded. The whole load fails then.
    fn function(&mut self, code: &[u8]) -> Result<(), Fail>;
}

/// The thread that reads.
struct Reading<'w, W> {
    watch: &'w mut W,
    /// The error of the first library that cannot be loaded.
    fault: Option<LoadError>,
}

impl<W: Watch> Observer for Reading<'_, W> {
    fn notice(&mut self, notice: Notice<'_>) {
        match notice {
            Notice::Function(_) if self.fault.is_some() => {}
            Notice::Function(code) => {
                let head = code.iter().copied().take(SHOWN_HEAD).take_while(|&byte| byte != b'\n');
                self.fault = self.watch.function(code).err().map(|fail| LoadError::Library {
                    head: head.collect(),
                    reason: fail.to_string(),
                });
            }
            notice => note(notice),
        }
    }
}

/// Where loaded keys go.
#[derive(Clone, Copy)]
pub(crate) struct Into<'k> {
    pub(crate) keyspace: &'k Keyspace,
    /// The shard of the global lock.
    pub(crate) thread: usize,
}

impl Into<'_> {
    fn insert(self, batch: &mut Batch, options: &LoadOptions) -> Result<u64, LoadError> {
        let mut target = Target::Shared { keyspace: self.keyspace, thread: self.thread };
        batch.insert(&mut target, options, &mut Inserting)
    }
}

/// Reads a whole snapshot into a keyspace. The input is read by the calling thread alone.
///
/// # Errors
/// [`LoadError`]. What was loaded before stays: the caller drops it.
pub(crate) fn fill(
    input: impl Read,
    into: Into<'_>,
    options: &LoadOptions,
    watch: &mut impl Watch,
) -> Result<Loaded, LoadError> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = (cores - 1).clamp(1, MOST_THREADS);
    let (full, filled) = sync_channel(BATCHES * threads);
    let (spare, emptied) = sync_channel(BATCHES * threads * 2);
    let shared = Shared {
        filled: Mutex::new(filled),
        spare,
        keys: AtomicU64::new(0),
        has_failed: AtomicBool::new(false),
        fault: Mutex::default(),
    };
    std::thread::scope(|scope| {
        for number in 0..threads {
            let name = format!("load-{number}");
            let spawned = std::thread::Builder::new()
                .name(name)
                .spawn_scoped(scope, || shared.work(into, options));
            if let Err(error) = spawned {
                // The reader does it all by itself, if it must.
                tracing::warn!("No thread to help with loading: {error}");
            }
        }
        let read = read(input, into, options, watch, (full, emptied), &shared);
        if read.is_err() {
            shared.has_failed.store(true, Relaxed);
        }
        read
    })
    .and_then(|loaded| {
        if let Some(fault) = shared.fault.lock().take() {
            return Err(fault);
        }
        let loaded = Loaded { keys: shared.keys.load(Relaxed), ..loaded };
        let Loaded { keys, expired, bytes, .. } = loaded;
        match watch.look(Progress { bytes, keys, expired }) {
            ControlFlow::Continue(()) => Ok(loaded),
            ControlFlow::Break(()) => Err(LoadError::Stopped),
        }
    })
}

/// The state that the threads share.
struct Shared {
    filled: Mutex<Receiver<Batch>>,
    spare: SyncSender<Batch>,
    keys: AtomicU64,
    /// Something has gone wrong: what is still to come is not put in.
    has_failed: AtomicBool,
    fault: Mutex<Option<LoadError>>,
}

impl Shared {
    /// Puts batches in until no more come.
    fn work(&self, into: Into<'_>, options: &LoadOptions) {
        loop {
            // One waits with the mutex held, the others for the mutex.
            let next = self.filled.lock().recv();
            let Ok(mut batch) = next else { return };
            if !self.has_failed.load(Relaxed) {
                self.insert(into, options, &mut batch);
            }
            // There is room for all batches; if not, this one is dropped.
            let _ = self.spare.try_send(batch);
        }
    }

    fn insert(&self, into: Into<'_>, options: &LoadOptions, batch: &mut Batch) {
        match into.insert(batch, options) {
            Ok(keys) => {
                self.keys.fetch_add(keys, Relaxed);
            }
            Err(fault) => {
                self.has_failed.store(true, Relaxed);
                self.fault.lock().get_or_insert(fault);
            }
        }
    }
}

/// Reads batches, and has them put in.
fn read(
    input: impl Read,
    into: Into<'_>,
    options: &LoadOptions,
    watch: &mut impl Watch,
    (full, emptied): (SyncSender<Batch>, Receiver<Batch>),
    shared: &Shared,
) -> Result<Loaded, LoadError> {
    let mut reader = BatchReader::new(input, into.keyspace.databases(), options)?;
    let mut is_first = true;
    loop {
        let mut batch = emptied.try_recv().unwrap_or_default();
        let mut reading = Reading { watch, fault: None };
        let more = reader.fill(&mut batch, &mut reading)?;
        if let Some(fault) = reading.fault {
            return Err(fault);
        }
        if std::mem::take(&mut is_first)
            && let Some(bytes) = reader.loaded(0).origin.used_memory
        {
            watch.memory_when_saved(bytes);
        }
        if let Err(TrySendError::Full(mut batch) | TrySendError::Disconnected(mut batch)) =
            full.try_send(batch)
        {
            shared.insert(into, options, &mut batch);
        }
        if !more || shared.has_failed.load(Relaxed) {
            return Ok(reader.loaded(0));
        }
        let keys = shared.keys.load(Relaxed);
        let progress = Progress { bytes: reader.offset(), keys, expired: reader.expired() };
        if watch.look(progress).is_break() {
            return Err(LoadError::Stopped);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::Server;
    use tessera_rdb::{Checksum, Compression, Options, ValueRef, Version, Writer, encode_entry};

    /// Looks until so many bytes are loaded.
    struct Until(u64);

    impl Watch for Until {
        fn look(&mut self, progress: Progress) -> ControlFlow<()> {
            match progress.bytes < self.0 {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        }

        fn function(&mut self, _: &[u8]) -> Result<(), Fail> {
            Ok(())
        }
    }

    fn a_file(keys: usize) -> Vec<u8> {
        let options = Options { version: Version::V10, compression: Compression::Off };
        let mut writer = Writer::new(Vec::new(), Version::V10, Checksum::On).expect("memory");
        writer.select_db(0).expect("memory");
        for key in 0..keys {
            let mut entry = Vec::new();
            let (key, value) = (format!("key:{key}"), [b'v'; 100]);
            encode_entry(&mut entry, key.as_bytes(), None, None, ValueRef::String(&value), options);
            writer.entries(&entry).expect("memory");
        }
        writer.finish().expect("memory")
    }

    #[test]
    fn many_threads_take_in_what_one_would() {
        const KEYS: usize = 20_000;
        let server = Server::without_threads(tessera_config::Config::default(), None);
        let into = Into { keyspace: &server.engine.keyspace, thread: 0 };
        let options = LoadOptions::of(
            &server.engine.config(),
            tessera_types::modules::loaders(),
            crate::system::time::unix(),
        );
        let file = a_file(KEYS);
        let loaded = fill(&*file, into, &options, &mut Until(u64::MAX)).expect("it is whole");
        assert_eq!((loaded.keys, loaded.bytes), (KEYS as u64, file.len() as u64));
        let slots = tessera_slot::Slot::all();
        let keys: usize = slots.map(|slot| server.engine.keyspace.peek_len(slot)).sum();
        assert_eq!(keys, KEYS);
    }

    #[test]
    fn what_is_damaged_or_no_longer_wanted_ends_in_an_error() {
        let server = Server::without_threads(tessera_config::Config::default(), None);
        let into = Into { keyspace: &server.engine.keyspace, thread: 0 };
        let options = LoadOptions::of(
            &server.engine.config(),
            tessera_types::modules::loaders(),
            crate::system::time::unix(),
        );
        let mut file = a_file(5_000);
        let stopped = fill(&*file, into, &options, &mut Until(100_000));
        assert!(matches!(stopped, Err(LoadError::Stopped)));
        let cut = fill(&file[..file.len() - 1], into, &options, &mut Until(u64::MAX));
        assert!(matches!(cut, Err(LoadError::Format(_))));
        let last = file.len() - 1;
        file[last] ^= 1;
        let damaged = fill(&*file, into, &options, &mut Until(u64::MAX));
        assert!(matches!(damaged, Err(LoadError::Format(_))));
    }
}
