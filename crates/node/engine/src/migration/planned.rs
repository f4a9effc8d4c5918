//! The data's part in autopilot: its size, and the migrations that autopilot orders.

use super::atomic::{Operation, Phase, SlotMigration};
use super::transfers::Transfer;
use crate::{Engine, Mode};
use std::sync::Arc;
use tessera_cluster::{
    DataRequest, DataStatus, Export, Hindrance, Memory, OPERATOR_PAUSE, SlotUsage, SlowTransfer,
};
use tessera_slot::{NodeId, Slot, SlotSet, TransferKind, TransferState};

/// One migration takes slots until it has about this many bytes, so a failure loses little work.
const PART_BYTES: u64 = 64 << 20;
/// A backup counts as running for this many milliseconds after it has asked for a cut.
const BACKUP_LINGERS: u64 = 10_000;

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
        let DataRequest { counts_keys, usage_age, .. } = *request.as_ref()?;
        let _global = engine.keyspace.try_enter(thread)?;
        let ended = export.and_then(|it| Some((it.name, self.advance(engine, it)?)));
        let migrations = &engine.migration.slots;
        let now = engine.host().now();
        let is_operators = |job: &Arc<SlotMigration>| {
            let is_recent = || job.status().updated.0.abs_diff(now.0) < OPERATOR_PAUSE;
            let is_ordered = job.operation == Operation::Export && !job.is_planned;
            is_ordered && (!job.phase().is_over() || is_recent())
        };
        let figures = &engine.observed.slots;
        let has_usage = usage_age.is_some_and(|age| figures.request(age, now));
        let usage = || figures.all().into_iter().map(|(slot, _, usage)| (slot, usage)).collect();
        let transfers = engine.transfers.all();
        Some(DataStatus {
            has_keys: counts_keys.then(|| Slot::all().any(|it| engine.keyspace.peek_len(it) > 0)),
            memory: memory(engine),
            load: figures.load(),
            usage: has_usage.then(usage),
            is_backing_up: engine.waits.cut.is_recent(now, BACKUP_LINGERS)
                || transfers.iter().any(|transfer| transfer.kind == TransferKind::Backup),
            is_migrating: migrations.active_count() > 0 || !migrations.dropping().is_empty(),
            is_operated: migrations.all().iter().any(is_operators),
            hindrance: hindrance(engine),
            slow_transfers: transfers.iter().filter_map(slow_transfer).collect(),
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
    fn advance(&mut self, engine: &Engine, export: &Export) -> Option<Result<(), String>> {
        if let Some(job) = &self.job {
            let status = job.status();
            return match status.phase {
                Phase::Success => Some(Ok(())),
                Phase::Cancelled => Some(Err("the migration was canceled".to_owned())),
                phase => phase.is_over().then_some(Err(status.message)),
            };
        }
        match begin(engine, export) {
            Ok(job) => self.job = Some(job),
            Err(why) => return Some(Err(why)),
        }
        None
    }
}

fn hindrance(engine: &Engine) -> Option<Hindrance> {
    match engine.mode().intersects(Mode::DISK_ERROR) {
        true => Some(Hindrance::DiskError),
        false => engine.search.is_building().then_some(Hindrance::Indexing),
    }
}

/// This node's memory, as the planner sees it. Working memory has no part in this.
pub fn memory(engine: &Engine) -> Memory {
    let config = &engine.config().memory;
    let used = engine.budget.usage().data;
    let data = used.saturating_sub(engine.budget.base());
    let limit = config.maxmemory.bytes;
    let evicts = config.eviction().evicts_any_key();
    Memory { used, data, limit, evicts }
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

fn begin(engine: &Engine, export: &Export) -> Result<Arc<SlotMigration>, String> {
    let view = engine.host().routing().ok_or("the cluster is down")?;
    let is_served = |slot| view.is_surely_mine(slot) && !view.undecided.contains(slot);
    if engine.migration.slots.active_count() > 0 || !export.slots.iter().all(is_served) {
        return Err("the slots are moving already".to_owned());
    }
    let (slots, keys) = first_part(export, &engine.observed.slots.all())?;
    let now = engine.host().now();
    let nodes = (view.myself().id, export.target);
    let mut job = SlotMigration::new(export.name, Operation::Export, slots, nodes, now);
    job.is_planned = true;
    begin_export(engine, job, keys).map_err(|fail| fail.to_string())
}

/// Has the host send the slots of a new migration, which have so many keys.
pub fn begin_export(
    engine: &Engine,
    job: SlotMigration,
    keys: u64,
) -> Result<Arc<SlotMigration>, tessera_table::Fail> {
    let job = Arc::new(job);
    job.set_keys(0, keys);
    engine.migration.slots.add(&job);
    if let Err(fail) = engine.host().export_slots(&job) {
        job.enter_with(Phase::Failed, &fail.to_string(), job.created);
        return Err(fail);
    }
    Ok(job)
}

/// The slots that one migration takes, and their keys. `figures` are sorted by slot.
fn first_part(
    export: &Export,
    figures: &[(Slot, u64, SlotUsage)],
) -> Result<(SlotSet, u64), String> {
    let mut slots = SlotSet::EMPTY;
    let mut keys = 0;
    let mut bytes = 0;
    let mut smallest_left = u64::MAX;
    for slot in export.slots.iter() {
        let found = figures.binary_search_by_key(&slot, |it| it.0).ok().map(|at| figures[at]);
        let (_, count, usage) = found.unwrap_or((slot, 0, SlotUsage::default()));
        if bytes + usage.bytes > export.room {
            smallest_left = smallest_left.min(usage.bytes);
            // Skipping it would scatter the slots that follow.
            if bytes > 0 {
                break;
            }
            continue;
        }
        slots.insert(slot);
        keys += count;
        bytes += usage.bytes;
        if bytes >= PART_BYTES {
            break;
        }
    }
    if slots.is_empty() {
        let size = smallest_left.div_ceil(1 << 20);
        return Err(format!(
            "about {size} MiB would not fit into the memory of the target's shard"
        ));
    }
    Ok((slots, keys))
}

/// The payload of FUNCTION RESTORE for a new shard to which autopilot sends its first slots.
/// Without functions there is none, since FUNCTION may have been renamed away.
pub fn functions_for_target(engine: &Engine, job: &SlotMigration) -> Option<Vec<u8>> {
    let view = engine.host().routing()?;
    let is_targets = |slot| view.owner(slot).is_some_and(|owner| owner.id == job.target);
    let is_new = job.is_planned && !Slot::all().any(is_targets);
    let codes = engine.scripting.functions.codes();
    (is_new && !codes.is_empty()).then(|| tessera_rdb::dump_functions(&codes))
}
