//! Snapshots for replicas: the real walk over the keyspace, some slots with every tick.
//!
//! All replicas that wait when a walk begins share it. In between, clients write, and hand over
//! what they change. How long a walk takes is chance's.

use super::Ctx;
use super::node::Node;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use tessera_dataset::{EncodedBatch, EntryFormat, PreservedEntries, SnapshotEncoder, TRANSACTIONS};
use tessera_rdb::{Checksum, Version, Writer};
use tessera_replication::{Payload, PayloadPiece, PayloadStart};
use tessera_slot::{NodeId, SLOT_COUNT, SlotSet};
use tessera_store::{Snapshot, SnapshotSink};

/// The longest walk, in ticks.
const LONGEST_WALK: u64 = 60;

/// The way of a payload from the walk to one replica's sender.
#[derive(Default)]
pub(crate) struct Pipe(Mutex<PipeState>);

#[derive(Default)]
struct PipeState {
    start: Option<PayloadStart>,
    pieces: VecDeque<PayloadPiece>,
    is_closed: bool,
}

impl Pipe {
    fn state(&self) -> MutexGuard<'_, PipeState> {
        self.0.lock().expect("no thread has panicked with it")
    }

    /// Adds a chunk. False if the replica is gone.
    fn add(&self, chunk: &Arc<Vec<u8>>, is_last: bool) -> bool {
        let mut state = self.state();
        state.pieces.extend((!chunk.is_empty()).then(|| PayloadPiece::Chunk(Arc::clone(chunk))));
        state.pieces.extend(is_last.then_some(PayloadPiece::End));
        !state.is_closed
    }
}

impl Payload for Pipe {
    fn take_start(&self) -> Option<Result<PayloadStart, ()>> {
        self.state().start.take().map(Ok)
    }

    fn lag(&self) -> u64 {
        self.state().start.as_ref().map_or(0, |start| start.reader.lag())
    }

    fn next(&self) -> PayloadPiece {
        self.state().pieces.pop_front().unwrap_or(PayloadPiece::Empty)
    }

    fn close(&self) {
        self.state().is_closed = true;
    }
}

/// A snapshot under way.
pub(crate) struct Job {
    snapshot: Snapshot,
    preserved: Arc<PreservedEntries>,
    encoder: SnapshotEncoder,
    writer: Writer<Vec<u8>>,
    has_selected: bool,
    replicas: Vec<Arc<Pipe>>,
    /// The migration that it is for, if it is one of some slots.
    export: Option<NodeId>,
    /// How many slots are walked in a tick.
    pace: usize,
}

impl Node {
    /// Takes the walk on, or begins one if somebody waits.
    pub(crate) fn walk(&mut self, ctx: &mut Ctx<'_>) {
        let Some(mut job) = self.job.take() else {
            if let Some((name, slots)) = self.wanted_slots() {
                self.begin_walk(Some(name), &slots, ctx);
            } else if !self.waiting.is_empty() {
                self.begin_walk(None, &SlotSet::FULL, ctx);
            }
            return;
        };
        let mut batch = EncodedBatch::default();
        let mut global = self.engine.keyspace.enter(0);
        let mut more = true;
        for _ in 0..job.pace {
            more =
                more && job.snapshot.step(&mut global, |shown| job.encoder.take(&mut batch, shown));
        }
        drop(global);
        batch.entries.append(&mut job.preserved.take());
        for (_, entries) in batch.entries {
            if !std::mem::replace(&mut job.has_selected, true) {
                job.writer.select_db(0).expect("memory takes all");
            }
            job.writer.entries(&entries).expect("memory takes all");
        }
        if let Some(name) = job.export {
            if more {
                self.job = Some(job);
            } else if job.snapshot.is_complete() {
                let payload = job.writer.finish().expect("memory takes all");
                self.walk_ends(name, &payload, ctx);
            }
        } else if more {
            let chunk = Arc::new(std::mem::take(job.writer.get_mut()));
            job.replicas.retain(|pipe| pipe.add(&chunk, false));
            self.job = (!job.replicas.is_empty()).then_some(job);
        } else {
            let chunk = Arc::new(job.writer.finish().expect("memory takes all"));
            job.replicas.retain(|pipe| pipe.add(&chunk, true));
        }
    }

    /// Begins the snapshot of a migration's slots, or one for all replicas that wait.
    fn begin_walk(&mut self, export: Option<NodeId>, slots: &SlotSet, ctx: &mut Ctx<'_>) {
        let engine = Arc::clone(&self.engine);
        let (version, now) = (Version::V11, ctx.now.unix);
        let format = EntryFormat::of(&engine.config(), &engine.keyspace, version, now);
        let preserved = Arc::new(PreservedEntries::new(format));
        let global = engine.enter_exclusive();
        engine.log.activate(ctx.random_id());
        let sink: Arc<dyn SnapshotSink> = preserved.clone();
        let snapshot = Snapshot::start_of(&engine.keyspace, &global, slots, sink);
        let snapshot = snapshot.expect("there is one job at a time");
        let mut replicas = Vec::new();
        match export {
            Some(name) => self.walk_begins(name, engine.log.start_full_sync().1, ctx),
            None => replicas = std::mem::take(&mut self.waiting),
        }
        for pipe in &replicas {
            let (id, reader) = engine.log.start_full_sync();
            pipe.state().start = Some(PayloadStart { id, reader, length: None });
        }
        let stream_db = engine.log.stream_db();
        let transactions = engine.transactions.note().filter(|_| export.is_none());
        drop(global);
        let mut writer = Writer::new(Vec::new(), version, Checksum::On).expect("memory takes all");
        writer.aux(b"repl-stream-db", stream_db.to_string().as_bytes()).expect("memory takes all");
        let imports = engine.migration.slots.imports_field();
        writer.aux(b"cluster-slot-imports", imports.as_bytes()).expect("memory takes all");
        let open = engine.host().open_slots();
        writer.aux(b"cluster-slot-states", open.as_bytes()).expect("memory takes all");
        let claimants = engine.host().stale_claimants();
        writer.aux(b"cluster-slot-rivals", claimants.as_bytes()).expect("memory takes all");
        let retained = engine.host().retained_field().unwrap_or_default();
        writer.aux(b"cluster-slots-spared", retained.as_bytes()).expect("memory takes all");
        if let Some(note) = transactions {
            writer.aux(TRANSACTIONS.as_bytes(), &note).expect("memory takes all");
        }
        let ticks = 1 + ctx.rng.below(LONGEST_WALK);
        self.job = Some(Job {
            snapshot,
            encoder: SnapshotEncoder::new(preserved.format()),
            preserved,
            writer,
            has_selected: false,
            replicas,
            export,
            pace: (2 * SLOT_COUNT).div_ceil(ticks as usize),
        });
        self.note_moment(ctx);
    }
}
