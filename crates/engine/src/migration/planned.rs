//! The data's part in autopilot: its size, and the migrations that autopilot orders.

use super::atomic::{Operation, Phase, SlotMigration};
use super::transfers::Transfer;
use crate::keys::evict::uncounted_memory;
use crate::{Engine, Mode};
use std::sync::Arc;
use tessera_cluster::{DataRequest, DataStatus, Export, Memory, OPERATOR_PAUSE, SlowTransfer};
use tessera_slot::{NodeId, Slot, SlotSet, TransferKind, TransferState};
use tessera_store::{SharedGuard, SlotGuard, used_memory};

/// One migration takes slots until it has about this many bytes, so a failure loses little work...
const PART_BYTES: u64 = 64 << 20;
/// ...or this many keys, all of which may have to be measured.
const PART_KEYS: u64 = 200_000;
/// A slot with more keys than this is measured by a sample of about this size.
const SAMPLED_KEYS: usize = 1024;
/// The elements by which a collection's size is estimated.
const SAMPLED_ELEMENTS: usize = 5;

/// Answers the cluster core's [`DataRequest`]s.
#[derive(Default)]
pub struct PlannedMoves {
    job: Option<Arc<SlotMigration>>,
    /// The name of the last import that has succeeded.
    imported: Option<NodeId>,
}

impl PlannedMoves {
    /// Begins or cancels a migration, and describes the data. `None`: autopilot is off, or the
    /// global lock is taken. Called with nothing locked, by the thread with this number.
    pub fn step(
        &mut self,
        engine: &Engine,
        thread: usize,
        request: Option<DataRequest>,
    ) -> Option<DataStatus> {
        let export = request.as_ref().and_then(|request| request.export.as_ref());
        if let Some(job) = self.job.take_if(|job| export.is_none_or(|it| it.name != job.name)) {
            job.cancel_export("Autopilot has stopped", engine.host().now());
        }
        let counts_keys = request.as_ref()?.counts_keys;
        let global = engine.keyspace.try_enter(thread)?;
        let ended = export.and_then(|it| Some((it.name, self.advance(engine, &global, it)?)));
        let migrations = &engine.migration.slots;
        let now = engine.host().now();
        let is_operators = |job: &Arc<SlotMigration>| {
            let is_recent = || job.status().updated.0.abs_diff(now.0) < OPERATOR_PAUSE;
            let is_ordered = job.operation == Operation::Export && !job.is_planned;
            is_ordered && (!job.phase().is_over() || is_recent())
        };
        let used = (used_memory() as u64).saturating_sub(uncounted_memory(engine));
        let buffers = engine.log.bytes() + engine.clients.memory() as u64;
        let data = (used_memory() as u64).saturating_sub(engine.memory.startup + buffers).min(used);
        Some(DataStatus {
            has_keys: counts_keys.then(|| Slot::all().any(|it| engine.keyspace.peek_len(it) > 0)),
            memory: Memory { used, data, limit: engine.config().memory.maxmemory.0 },
            is_migrating: migrations.active_count() > 0 || !migrations.dropping().is_empty(),
            is_operated: migrations.all().iter().any(is_operators),
            is_failing: engine.mode().intersects(Mode::DISK_ERROR),
            slow_transfers: engine.transfers.all().iter().filter_map(slow_transfer).collect(),
            ended,
        })
    }

    /// Whether this node or its primary has imported slots since the last call.
    pub fn take_import(&mut self, engine: &Engine) -> bool {
        let mut jobs = engine.migration.slots.all().into_iter();
        let last =
            jobs.find(|it| it.operation == Operation::Import && it.phase() == Phase::Success);
        last.is_some_and(|job| self.imported.replace(job.name) != Some(job.name))
    }

    /// The outcome of a migration; `None` while it runs.
    fn advance(
        &mut self,
        engine: &Engine,
        global: &SharedGuard<'_>,
        export: &Export,
    ) -> Option<Result<(), String>> {
        if let Some(job) = &self.job {
            let status = job.status();
            return match status.phase {
                Phase::Success => Some(Ok(())),
                Phase::Cancelled => Some(Err("the migration was cancelled".to_owned())),
                phase => phase.is_over().then_some(Err(status.message)),
            };
        }
        match begin(engine, global, export) {
            Ok(job) => self.job = Some(job),
            Err(why) => return Some(Err(why)),
        }
        None
    }
}

/// A transfer to another node, if that does not keep up.
fn slow_transfer(transfer: &Transfer) -> Option<SlowTransfer> {
    let Transfer { kind, node, report, .. } = transfer;
    let is_slow = report.state != TransferState::Ok && *kind != TransferKind::Backup;
    is_slow.then_some(SlowTransfer {
        receiver: (*node)?,
        is_move: *kind == TransferKind::SlotMove,
        rate: report.rate,
        write_rate: report.write_rate,
    })
}

fn begin(
    engine: &Engine,
    global: &SharedGuard<'_>,
    export: &Export,
) -> Result<Arc<SlotMigration>, String> {
    let view = engine.host().routing().ok_or("the cluster is down")?;
    let is_served = |slot| view.is_surely_mine(slot) && !view.undecided.contains(slot);
    if engine.migration.slots.active_count() > 0 || !export.slots.iter().all(is_served) {
        return Err("the slots are moving already".to_owned());
    }
    let mut slots = SlotSet::EMPTY;
    let mut keys = 0;
    let mut bytes = 0;
    for slot in export.slots.iter() {
        slots.insert(slot);
        // A slot that a command has locked is taken to be of average size.
        let average = (keys / slots.len() as u64, bytes / slots.len() as u64);
        let size = global.try_lock(slot).map_or(average, |guard| size_of(&guard));
        keys += size.0;
        bytes += size.1;
        if keys >= PART_KEYS || bytes >= PART_BYTES {
            break;
        }
    }
    if bytes > export.room {
        let size = bytes.div_ceil(1 << 20);
        return Err(format!(
            "about {size} MiB would not fit into the memory of the target's shard"
        ));
    }
    let now = engine.host().now();
    let nodes = (view.myself().id, export.target);
    let mut job = SlotMigration::new(export.name, Operation::Export, slots, nodes, now);
    job.is_planned = true;
    begin_export(engine, job, keys).map_err(|fail| fail.to_string())
}

/// Has the host send the slots of a new migration, which have so many keys.
pub(crate) fn begin_export(
    engine: &Engine,
    job: SlotMigration,
    keys: u64,
) -> Result<Arc<SlotMigration>, crate::Fail> {
    let job = Arc::new(job);
    job.set_keys(0, keys);
    engine.migration.slots.add(&job);
    if let Err(fail) = engine.host().export_slots(&job) {
        job.enter_with(Phase::Failed, &fail.to_string(), job.created);
        return Err(fail);
    }
    Ok(job)
}

/// The keys of a slot, and about how many bytes they take.
fn size_of(slot: &SlotGuard<'_>) -> (u64, u64) {
    let mut keys = 0;
    let mut bytes = slot.table_memory();
    for db in 0..slot.databases() {
        let mut seen = 0;
        let mut sum = 0;
        let mut measure = |entry: &tessera_store::Entry| {
            seen += 1;
            sum += entry.allocated(SAMPLED_ELEMENTS);
        };
        if slot.len(db) <= SAMPLED_KEYS {
            slot.for_each(db, measure);
        } else {
            for number in 0..SAMPLED_KEYS as u64 {
                slot.random_entry(db, number.wrapping_mul(0x9E37_79B9_7F4A_7C15), &mut measure);
            }
        }
        keys += slot.len(db);
        bytes += sum / seen.max(1) * slot.len(db);
    }
    (keys as u64, bytes as u64)
}

/// The payload of FUNCTION RESTORE for a new shard to which autopilot sends its first slots.
pub fn functions_for_target(engine: &Engine, job: &SlotMigration) -> Option<Vec<u8>> {
    let view = engine.host().routing()?;
    let is_targets = |slot| view.owner(slot).is_some_and(|owner| owner.id == job.target);
    let is_new = job.is_planned && !Slot::all().any(is_targets);
    is_new.then(|| tessera_rdb::dump_functions(&engine.scripting.functions.codes()))
}
