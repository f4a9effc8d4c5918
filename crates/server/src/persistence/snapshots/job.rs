//! One walk through the keyspace, for all sinks that have come together.

use super::progress::Progress;
use super::sink::{Moment, Sink, StallLimit};
use crate::background::share::{Share, Work};
use crate::server::random_id;
use crate::system::logging::limited;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tessera_dataset::{
    EncodedBatch, EntryFormat, MODULE_DIALECT, ModuleDialect, OF_REDIS, OWN_CHANGES,
    PreservedEntries, SnapshotEncoder, Versions, WRITER,
};
use tessera_engine::{Engine, Mode};
use tessera_rdb::{Checksum, Compression, Version, Writer};
use tessera_slot::SlotSet;
use tessera_store::{Snapshot, SnapshotSink, WaitBudget};

/// Bytes collected before they are given to the sinks.
const CHUNK: usize = 64 << 10;
/// Bytes encoded before the walk may rest: some 0.1 ms of work, which clients may have to wait for.
const PORTION: usize = 16 << 10;

const UNDER_WAY: &str = "another snapshot is under way";
const OLD_REPLICA: &str = "fields of hashes have a time to live, which a replica before Redis 7.4 \
    or Valkey 9 cannot hold. Redis 7.4, and Redis 8 with 'repl-rdb-channel no', do not tell \
    their version: for such a replica set 'rdb-save-version 12'";

/// Tells sinks why they get no snapshot.
fn refuse(sinks: Vec<Box<dyn Sink>>, for_files: &str, for_replicas: &str) -> Option<Job> {
    for mut sink in sinks {
        let reason = if sink.is_for_replicas() { for_replicas } else { for_files };
        limited!(warn, "No snapshot can be taken: {reason}");
        sink.refuse(reason);
    }
    None
}

/// The present moment of the replication log. The caller has the exclusive global lock.
pub(super) fn moment(engine: &Engine, has_aging: bool) -> Moment {
    let log = &engine.log;
    Moment {
        place: log.is_active().then(|| (log.identity(), log.offset())),
        // A replica that follows a replica cannot know otherwise: SELECT may have come long ago.
        stream_db: log.stream_db(),
        dirty: engine.stats.sum(|thread| &thread.dirty),
        has_own_changes: engine.keys.replica.has_own_changes(),
        has_aging,
    }
}

/// The data of a snapshot that is no key.
#[derive(Default)]
pub(super) struct Keyless {
    /// The code of the libraries of functions.
    functions: Vec<Vec<u8>>,
    /// The open transactions that span shards.
    transactions: Option<Vec<u8>>,
}

impl Keyless {
    /// The caller has the exclusive global lock.
    pub(super) fn of(engine: &Engine) -> Keyless {
        let functions = engine.scripting.functions.codes();
        Keyless { functions, transactions: engine.transactions.note() }
    }
}

/// The head of a payload.
pub(super) fn begin_payload(
    engine: &Engine,
    version: Version,
    moment: &Moment,
    keyless: &Keyless,
) -> Option<Writer<Vec<u8>>> {
    let checksum = match engine.config().persistence.rdbchecksum {
        true => Checksum::On,
        false => Checksum::Off,
    };
    let mut writer = Writer::new(Vec::new(), version, checksum).ok()?;
    let (used, _) = engine.memory();
    let mut fields = vec![
        ("redis-ver", crate::server::REDIS_VERSION.to_owned()),
        ("redis-bits", "64".to_owned()),
        (WRITER, crate::VERSION.to_owned()),
        (OF_REDIS, u8::from(engine.is_of_redis.load(Relaxed)).to_string()),
        ("ctime", (crate::system::time::unix().0 / 1000).to_string()),
        ("used-mem", used.to_string()),
    ];
    if let Some((identity, offset)) = moment.place {
        fields.push(("repl-stream-db", moment.stream_db.to_string()));
        fields.push(("repl-id", identity.id.to_string()));
        fields.push(("repl-offset", offset.to_string()));
        // For replicas: a file says nothing that its reader would believe.
        let (open_slots, imports) =
            (engine.host().open_slots(), engine.migration.slots.imports_field());
        fields.extend((!open_slots.is_empty()).then_some(("cluster-slot-states", open_slots)));
        fields.extend((!imports.is_empty()).then_some(("cluster-slot-imports", imports)));
        let claimants = engine.host().stale_claimants();
        fields.extend((!claimants.is_empty()).then_some(("cluster-slot-rivals", claimants)));
        fields.extend(engine.host().retained_field().map(|slots| ("cluster-slots-spared", slots)));
    }
    let dialect = *engine.module_dialect.lock();
    if dialect != ModuleDialect::Tessera {
        fields.push((MODULE_DIALECT, (dialect as u64).to_string()));
    }
    if moment.has_own_changes {
        fields.push((OWN_CHANGES, "1".to_owned()));
    }
    fields.push(("aof-base", "0".to_owned()));
    for (name, value) in fields {
        writer.aux(name.as_bytes(), value.as_bytes()).ok()?;
    }
    if let Some(note) = &keyless.transactions {
        writer.aux(tessera_dataset::TRANSACTIONS.as_bytes(), note).ok()?;
    }
    for code in &keyless.functions {
        writer.function(code, Compression::Off).ok()?;
    }
    Some(writer)
}

/// The data that a snapshot has.
#[derive(Clone, Copy)]
pub(super) enum Extent<'a> {
    All,
    /// The keys of these slots, which become commands before they leave the process.
    Slots(&'a SlotSet),
    /// The functions, and the keys that clients can reach at this node.
    Cut,
}

/// A snapshot on its way.
pub(super) struct Job {
    engine: Arc<Engine>,
    /// The sinks that still take bytes.
    pub(super) sinks: Vec<Box<dyn Sink>>,
    /// How long a sink may take nothing while others wait.
    stall: Duration,
    snapshot: Snapshot,
    slots: SlotSet,
    pub(super) preserved: Arc<PreservedEntries>,
    db: Option<usize>,
    /// The version of the format.
    pub(super) version: Version,
    /// Where the snapshot stands.
    moment: Moment,
    keyless: Keyless,
}

impl Job {
    /// Starts a snapshot for the first of the `waiting` sinks, and for all that can read the same.
    /// They are taken out of the list. `None`: they were refused.
    pub(super) fn start(
        engine: &Arc<Engine>,
        extent: Extent<'_>,
        waiting: &mut Vec<Box<dyn Sink>>,
        stall: Duration,
    ) -> Option<Job> {
        let (config, now) = (engine.config(), crate::system::time::unix());
        let mut global = engine.enter_exclusive();
        let has_aging = global.has_aging();
        let first = waiting.first()?.versions();
        let is_alike =
            |sink: &mut Box<dyn Sink>| !has_aging || sink.versions().aging == first.aging;
        let mut sinks: Vec<_> = waiting.extract_if(.., is_alike).collect();
        let plain = sinks.iter().map(|sink| sink.versions().plain).min()?;
        let version = match (Versions { plain, ..first }).choose(has_aging) {
            Ok(version) => version,
            Err(cannot) => {
                drop(global);
                return refuse(sinks, &cannot.to_string(), OLD_REPLICA);
            }
        };
        // Redis' form of fields that expire is written only in its own version.
        let types = if version == Version::V12 { version } else { plain };
        let mut format = EntryFormat::of(&config, &engine.keyspace, types, now);
        if matches!(extent, Extent::Slots(_)) {
            format.options.compression = Compression::Off;
        }
        let preserved = Arc::new(PreservedEntries::new(format));
        if sinks.iter().any(|sink| sink.needs_log()) {
            // The replication log begins, if it did not yet, exactly where the snapshot stands.
            engine.log.activate(random_id());
        }
        let (slots, keyless) = match extent {
            Extent::All => (SlotSet::FULL, Keyless::of(engine)),
            Extent::Slots(slots) => (slots.clone(), Keyless::default()),
            // No part is prepared in a cut, so its decisions are of no use.
            Extent::Cut => (
                engine.take_cut(&mut global),
                Keyless { transactions: None, ..Keyless::of(engine) },
            ),
        };
        let kept: Arc<dyn SnapshotSink> = Arc::clone(&preserved) as Arc<dyn SnapshotSink>;
        let Ok(snapshot) = Snapshot::start_of(&engine.keyspace, &global, &slots, kept) else {
            drop(global);
            return refuse(sinks, UNDER_WAY, UNDER_WAY);
        };
        let moment = moment(engine, has_aging);
        sinks.iter_mut().for_each(|sink| sink.begin(engine, &moment));
        drop(global);
        let engine = Arc::clone(engine);
        Some(Job {
            engine,
            sinks,
            stall,
            snapshot,
            slots,
            preserved,
            db: None,
            version,
            moment,
            keyless,
        })
    }

    /// Walks and writes, and tells the sinks how it ended.
    pub(super) fn run(
        mut self,
        thread: usize,
        others_wait: &dyn Fn() -> bool,
        progress: &Progress,
    ) {
        let dbs = 0..self.engine.keyspace.databases();
        let counted = self.engine.keyspace.enter(thread).count(dbs, &WaitBudget::none());
        let is_for_replicas = self.sinks.iter().any(|sink| sink.is_for_replicas());
        progress.begin(counted.iter().map(|db| db.keys as u64).sum(), is_for_replicas);
        let complete = self.walk(thread, others_wait, progress);
        self.engine.snapshot_buffers.store(0, Relaxed);
        progress.end();
        self.sinks.iter_mut().for_each(|sink| sink.end(complete));
    }

    fn encoder(&mut self) -> SnapshotEncoder {
        let format = self.preserved.format();
        if self.sinks.iter().all(|sink| sink.is_for_commands()) {
            SnapshotEncoder::for_commands(format, &mut self.snapshot)
        } else if self.sinks.iter().all(|sink| sink.is_command_file()) {
            SnapshotEncoder::for_translation(format)
        } else {
            SnapshotEncoder::new(format)
        }
    }

    /// Walks and writes; true if the payload is complete.
    fn walk(&mut self, thread: usize, others_wait: &dyn Fn() -> bool, progress: &Progress) -> bool {
        let begun = begin_payload(&self.engine, self.version, &self.moment, &self.keyless);
        let Some(mut writer) = begun else { return false };
        // The head goes out at once: it shows whose file this is.
        let head = std::mem::take(writer.get_mut());
        let head_len = head.len();
        if !self.push(head, others_wait) || self.write_slot_sizes(thread, &mut writer).is_none() {
            return false;
        }
        let (mut keys, mut bytes) = (0, head_len + writer.get_mut().len());
        let mut encoder = self.encoder();
        let is_awaited = self.sinks.iter().any(|sink| sink.is_awaited());
        let work = if is_awaited { Work::FULL_SYNC } else { Work::SAVE };
        let mut share = Share::new(&self.engine, work);
        let mut more = true;
        while more || encoder.has_whole() {
            let mut batch = EncodedBatch::default();
            let mut global = self.engine.keyspace.enter(thread);
            while more && batch.bytes < PORTION && !encoder.has_whole() {
                more = self.snapshot.step(&mut global, |shown| encoder.take(&mut batch, shown));
                // A step through a large value takes its time, even one that shows little.
                if self.snapshot.is_within_large() {
                    break;
                }
            }
            drop(global);
            self.engine.snapshot_buffers.store(encoder.module_buffers(), Relaxed);
            encoder.write_whole(&mut batch);
            if !self.snapshot.is_within_large() && !encoder.has_whole() {
                batch.entries.append(&mut self.preserved.take());
            }
            keys += batch.keys;
            bytes += batch.entries.iter().map(|(_, entries)| entries.len()).sum::<usize>();
            progress.note(keys + self.preserved.keys(), bytes as u64);
            if !self.delay(batch.keys) {
                return false;
            }
            if self.write(&mut writer, batch.entries, others_wait).is_none() {
                return false;
            }
            share.rest(&self.engine);
        }
        if self.snapshot.is_abandoned() {
            tracing::warn!("All data was replaced: the snapshot under way is given up");
            return false;
        }
        if !self.snapshot.is_complete() {
            tracing::error!("A snapshot has lost a value, and is given up");
            return false;
        }
        // Nothing is handed over after the last step: every slot has been walked.
        let rest = self.preserved.take();
        self.write(&mut writer, rest, others_wait).is_some()
            && writer.finish().is_ok_and(|tail| self.push(tail, others_wait))
    }

    /// In a cluster, writes the sizes of the slots, by which Valkey sizes its tables. They are
    /// hints: writes since the snapshot's moment may count.
    fn write_slot_sizes(&mut self, thread: usize, writer: &mut Writer<Vec<u8>>) -> Option<()> {
        if !self.engine.mode().intersects(Mode::CLUSTER) {
            return Some(());
        }
        for slot in self.slots.iter() {
            let mut global = self.engine.keyspace.enter(thread);
            let Ok(guard) = global.lock_within(slot, &WaitBudget::for_iteration()) else {
                continue;
            };
            for db in (0..guard.databases()).filter(|&db| !guard.is_empty(db)) {
                if self.db.replace(db) != Some(db) {
                    writer.select_db(db as u32).ok()?;
                }
                writer.slot_info(slot, guard.len(db), guard.expiring(db)).ok()?;
            }
        }
        Some(())
    }

    /// Waits as `rdb-key-save-delay` wants it for so many keys. False if nobody wants the snapshot
    /// any more.
    fn delay(&mut self, keys: u64) -> bool {
        let engine = Arc::clone(&self.engine);
        let micros = || engine.config().persistence.rdb_key_save_delay;
        crate::persistence::delay::delay(keys, micros, || self.has_sinks())
    }

    /// Whether anybody wants the snapshot still.
    fn has_sinks(&mut self) -> bool {
        self.keep_sinks(|sink| sink.is_wanted())
    }

    /// Keeps these sinks, and tells the others that nothing more comes. False if none is left.
    fn keep_sinks(&mut self, mut keeps: impl FnMut(&mut dyn Sink) -> bool) -> bool {
        self.sinks.retain_mut(|sink| {
            let is_kept = keeps(&mut **sink);
            if !is_kept {
                sink.end(false);
            }
            is_kept
        });
        !self.sinks.is_empty()
    }

    fn write(
        &mut self,
        writer: &mut Writer<Vec<u8>>,
        batch: Vec<(usize, Vec<u8>)>,
        others_wait: &dyn Fn() -> bool,
    ) -> Option<()> {
        for (db, entries) in batch {
            if self.db != Some(db) {
                writer.select_db(db as u32).ok()?;
                self.db = Some(db);
            }
            writer.entries(&entries).ok()?;
        }
        if writer.get_mut().len() >= CHUNK {
            let bytes = std::mem::replace(writer.get_mut(), Vec::with_capacity(CHUNK + PORTION));
            return self.push(bytes, others_wait).then_some(());
        }
        Some(())
    }

    /// Gives bytes to all sinks; false if none takes more. One that takes no more is told at once.
    pub(super) fn push(&mut self, bytes: Vec<u8>, others_wait: &dyn Fn() -> bool) -> bool {
        let chunk = Arc::new(bytes);
        // Without others one holds back nobody but itself: that is for its connection's time-out to
        // end.
        let is_shared = self.sinks.len() > 1;
        let stall_limit =
            StallLimit { stall: self.stall, others_wait: &|| is_shared || others_wait() };
        self.keep_sinks(|sink| sink.push(&chunk, &stall_limit))
    }
}
