//! A snapshot as RDB bytes, a portion at a time.
//!
//! Not here: who gets the bytes, and when the next portion is made. The server's snapshot thread
//! and the simulator decide that.

mod head;

pub use head::{Head, Moment};

use std::sync::Arc;
use tessera_dataset::{EncodedBatch, EntryFormat, GRAPH, PreservedEntries, SnapshotEncoder};
use tessera_engine::indexes::SavedGraphs;
use tessera_engine::{Engine, Mode};
use tessera_rdb::{Compression, Version, Writer};
use tessera_slot::{Millis, SlotSet};
use tessera_store::{ExclusiveGuard, Snapshot, SnapshotBusy, SnapshotSink, WaitBudget};

/// Bytes encoded under one hold of the global lock: some 0.1 ms of work.
const PORTION: usize = 16 << 10;
/// Bytes of old values in one portion. They are encoded already.
const OLD_VALUES: usize = 64 << 10;

const IN_MEMORY: &str = "writing to memory cannot fail";

/// The data that a snapshot has.
#[derive(Clone, Copy, Debug)]
pub enum Extent<'a> {
    /// Everything.
    All,
    /// The keys of these slots, which become commands before they leave the process.
    Slots(&'a SlotSet),
    /// The functions, the definitions of indexes, and the keys that clients can reach at this node.
    Cut,
}

/// The readers of a snapshot's bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    /// Any reader of RDB.
    Rdb,
    /// Only the translation into an append-only file without a preamble.
    CommandFile,
    /// Only the translation into the commands of a slot migration.
    Commands,
}

/// How a snapshot is taken.
#[derive(Clone, Copy, Debug)]
pub struct WalkPlan<'a> {
    /// Its data.
    pub extent: Extent<'a>,
    /// Its readers.
    pub encoding: Encoding,
    /// The version in its header.
    pub version: Version,
    /// The version whose value types it uses.
    pub types: Version,
    /// Whether it is only sent to others, and not saved.
    pub is_transfer: bool,
    /// The time, Unix ms.
    pub now: Millis,
}

/// Why a snapshot cannot be completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum WalkError {
    #[error("All data was replaced: the snapshot under way is given up")]
    Abandoned,
    #[error("A snapshot has lost a value, and is given up")]
    LostValue,
    #[error(
        "A transfer is given up: one command, transaction or script has changed so much data that \
         there is no memory for the old values. Change less at once, or raise maxmemory."
    )]
    NoMemory,
    #[error(
        "A save starts again: one command, transaction or script has changed so much data that \
         there is no memory for the old values"
    )]
    NoMemoryToSave,
}

/// A snapshot under way. Dropping it gives it up.
pub struct Walk {
    engine: Arc<Engine>,
    version: Version,
    /// It frees its copies before the snapshot, whose end waits for all running commands.
    encoder: SnapshotEncoder,
    snapshot: Snapshot,
    slots: SlotSet,
    preserved: Arc<PreservedEntries>,
    head: Head,
    /// They follow the keys.
    graphs: Option<SavedGraphs>,
    /// `None` until the head is written.
    writer: Option<Writer<Vec<u8>>>,
    db: Option<usize>,
    has_more: bool,
    is_transfer: bool,
    shown_keys: u64,
}

impl Walk {
    /// Starts a snapshot of this moment. If a reader of the log is to follow it, the log is active.
    ///
    /// # Errors
    /// While another one is under way.
    pub fn start(
        engine: &Arc<Engine>,
        global: &mut ExclusiveGuard<'_>,
        plan: WalkPlan<'_>,
    ) -> Result<Walk, SnapshotBusy> {
        let mut format = EntryFormat::of(&engine.config(), &engine.keyspace, plan.types, plan.now);
        let mut head = Head::of(engine, global.has_aging(), plan.now);
        let slots = match plan.extent {
            Extent::All => SlotSet::FULL,
            Extent::Slots(slots) => {
                format.options.compression = Compression::Off;
                head.functions.clear();
                head.indexes = None;
                head.transactions = None;
                slots.clone()
            }
            Extent::Cut => {
                // No part is prepared in a cut, so its decisions are of no use.
                head.transactions = None;
                engine.take_cut(global)
            }
        };
        let preserved = Arc::new(PreservedEntries::new(format, Arc::clone(&engine.old_values)));
        let sink = Arc::clone(&preserved) as Arc<dyn SnapshotSink>;
        let mut snapshot = Snapshot::start_of(&engine.keyspace, global, &slots, sink)?;
        snapshot.limit_copies(global, engine.copy_limit(plan.is_transfer));
        let encoder = match plan.encoding {
            Encoding::Rdb => SnapshotEncoder::new(format, &mut snapshot),
            Encoding::CommandFile => SnapshotEncoder::for_translation(format, &mut snapshot),
            Encoding::Commands => SnapshotEncoder::for_commands(format, &mut snapshot),
        };
        let has_graphs = matches!(plan.extent, Extent::All) && plan.encoding == Encoding::Rdb;
        Ok(Walk {
            engine: Arc::clone(engine),
            version: plan.version,
            snapshot,
            slots,
            preserved,
            encoder,
            head,
            graphs: has_graphs.then(|| engine.search.graphs()),
            writer: None,
            db: None,
            has_more: true,
            is_transfer: plan.is_transfer,
            shown_keys: 0,
        })
    }

    /// Where the snapshot stands in the log.
    pub fn moment(&self) -> &Moment {
        &self.head.moment
    }

    /// The version in its header, and the one whose value types it uses.
    pub fn versions(&self) -> (Version, Version) {
        (self.version, self.preserved.format().options.version)
    }

    /// The keys that were written, or are about to be.
    pub fn keys(&self) -> u64 {
        self.shown_keys + self.preserved.keys()
    }

    /// Whether it cannot be completed, since there is no memory for its old values.
    pub fn exceeds_limit(&self) -> bool {
        self.snapshot.exceeds_limit()
    }

    /// The bytes that were made and not taken yet. The first call writes the head, so nothing may
    /// be locked.
    pub fn output(&mut self) -> &mut Vec<u8> {
        self.writer().get_mut()
    }

    fn writer(&mut self) -> &mut Writer<Vec<u8>> {
        self.writer.get_or_insert_with(|| self.head.write(&self.engine, self.version))
    }

    fn select(&mut self, db: usize) {
        if self.db.replace(db) != Some(db) {
            self.writer().select_db(db as u32).expect(IN_MEMORY);
        }
    }

    /// In a cluster, writes the sizes of the slots, by which Valkey sizes its tables. They are
    /// hints: writes since the snapshot's moment may count.
    pub fn write_slot_sizes(&mut self, thread: usize) {
        let engine = Arc::clone(&self.engine);
        if !engine.mode().intersects(Mode::CLUSTER) {
            return;
        }
        self.writer();
        for slot in self.slots.clone().iter() {
            let mut global = engine.keyspace.enter(thread);
            let Ok(guard) = global.lock_within(slot, &WaitBudget::for_iteration()) else {
                continue;
            };
            for db in (0..guard.databases()).filter(|&db| !guard.is_empty(db)) {
                self.select(db);
                self.writer().slot_info(slot, guard.len(db), guard.expiring(db)).expect(IN_MEMORY);
            }
        }
    }

    /// Writes the next portion, with at most so many steps through the keyspace. Returns the number
    /// of keys that those steps have met; `None`: there is nothing left to write.
    pub fn step(&mut self, thread: usize, most_steps: usize) -> Option<u64> {
        if self.snapshot.exceeds_limit() {
            return None;
        }
        let old_bytes = self.write_old_values();
        if old_bytes >= OLD_VALUES {
            // They take memory, so they go first.
            return Some(0);
        }
        // No old value is added after the last step, since every slot has been walked.
        if !self.has_more && !self.encoder.has_deferred() {
            let chunk = self.graphs.as_mut()?.next()?;
            self.writer().aux(GRAPH.as_bytes(), &chunk).expect(IN_MEMORY);
            return Some(0);
        }
        let mut batch = EncodedBatch::default();
        // A script may hold the global lock for long, and have a module's value copied meanwhile.
        if !self.encoder.has_deferred() {
            self.walk_on(thread, most_steps, &mut batch);
        }
        self.encoder.write_deferred(&mut batch);
        self.shown_keys += batch.keys;
        batch.entries.iter().for_each(|(db, entries)| self.write(*db, entries));
        Some(batch.keys)
    }

    /// Takes steps through the keyspace, under one hold of the global lock.
    fn walk_on(&mut self, thread: usize, most_steps: usize, batch: &mut EncodedBatch) {
        let mut global = self.engine.keyspace.enter(thread);
        for _ in 0..most_steps {
            if !self.has_more || batch.bytes >= PORTION || self.encoder.has_deferred() {
                break;
            }
            let encoder = &mut self.encoder;
            self.has_more = self.snapshot.step(&mut global, |it| encoder.take(batch, it));
            // A step through a large value takes its time, even one that shows little.
            if self.snapshot.is_within_large() {
                break;
            }
        }
    }

    /// Writes entries that writers have handed over, and returns their size. They cannot be written
    /// in the middle of a large value.
    fn write_old_values(&mut self) -> usize {
        let mut bytes = 0;
        while bytes < OLD_VALUES
            && !self.snapshot.is_within_large()
            && !self.encoder.has_deferred()
            && let Some((db, entries)) = self.preserved.take()
        {
            self.write(db, &entries);
            bytes += entries.len();
        }
        bytes
    }

    fn write(&mut self, db: usize, entries: &[u8]) {
        self.select(db);
        self.writer().entries(entries).expect(IN_MEMORY);
    }

    /// Returns the last bytes, once [`Walk::step`] has returned `None`.
    ///
    /// # Errors
    /// If the snapshot is not complete.
    pub fn finish(&mut self) -> Result<Vec<u8>, WalkError> {
        if self.snapshot.is_abandoned() {
            return Err(WalkError::Abandoned);
        }
        if self.snapshot.exceeds_limit() && !self.is_transfer {
            return Err(WalkError::NoMemoryToSave);
        }
        if self.snapshot.exceeds_limit() {
            self.engine.spill.count_aborted();
            return Err(WalkError::NoMemory);
        }
        if !self.snapshot.is_complete() {
            return Err(WalkError::LostValue);
        }
        let writer = self.writer.take().expect("the head was taken first");
        Ok(writer.finish().expect(IN_MEMORY))
    }
}

impl std::fmt::Debug for Walk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Walk").field("moment", self.moment()).finish_non_exhaustive()
    }
}
