//! Slots that this node was asked to get (CLUSTER MIGRATION IMPORT).
//!
//! A task has their owner send them: the host asks it ([`Host::import_slots`]), and what comes is a
//! migration as any other. If that fails the task asks again, until the slots are here or somebody
//! cancels it. As long as nobody has come, whoever brings just these slots is taken for the one who
//! was asked: Valkey gives a migration a name of its own.
//!
//! [`Host::import_slots`]: crate::Host::import_slots

use super::job::ranges;
use super::{Operation, Phase, SlotMigration, SlotMigrations};
use crate::{Engine, Mode};
use parking_lot::Mutex;
use std::sync::Arc;
use tessera_slot::{Millis, NodeId, SlotRange, SlotSet};
use tessera_table::Fail;

/// The message of a task, and of its migration, that somebody has ended.
const CANCELLED: &str = "Cancelled due to user request";

/// How far a task is.
#[derive(Clone, Debug)]
enum Stage {
    /// The owner is asked.
    Asking,
    /// The slots come, or have come.
    Coming(Arc<SlotMigration>),
    /// The last attempt has failed.
    Failed,
    /// Somebody has ended it.
    Cancelled,
    /// The slots have come by another way.
    Done,
}

/// A task.
#[derive(Debug)]
pub struct ImportTask {
    /// Its name, which its migration has too where the owner lets it.
    pub id: NodeId,
    /// The slots.
    pub slots: SlotSet,
    /// When it was ordered, Unix ms.
    pub created: Millis,
    /// A leaf, but for the status of its migration.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    source: NodeId,
    stage: Stage,
    /// The owner was asked, and has not come yet.
    is_awaited: bool,
    error: String,
    attempts: u64,
    /// When the present attempt began, and when the task ended. Unix ms, 0: not yet.
    started: Millis,
    ended: Millis,
    /// Keys in the slots when the owner was asked; 0: it has not said.
    keys: u64,
    /// The most keys that were seen here in this attempt. A locked slot cannot be counted.
    most_here: u64,
}

/// A task, or a migration without one, as CLUSTER MIGRATION STATUS shows it.
pub struct Shown {
    /// Its name.
    pub id: NodeId,
    /// Its slots, as ranges.
    pub slots: String,
    /// The source and the target.
    pub nodes: (NodeId, NodeId),
    /// Whether this node imports or exports.
    pub operation: Operation,
    /// Its state, in the words of Redis.
    pub state: &'static str,
    /// Its last error, or empty.
    pub error: String,
    /// How often it has started again.
    pub retries: u64,
    /// When it was created.
    pub created: Millis,
    /// When it started.
    pub started: Millis,
    /// When it ended.
    pub ended: Millis,
    /// How long writes were held back, in milliseconds.
    pub paused: u64,
    /// Percent of the keys.
    pub progress: u64,
    /// The keys that have moved, and all keys. Zero where this node does not know them.
    pub keys: (u64, u64),
    /// On the source: the bytes that were sent, and those of writes that still wait.
    pub bytes: (u64, u64),
}

impl ImportTask {
    fn new(id: NodeId, slots: SlotSet, source: NodeId, now: Millis) -> ImportTask {
        let state = State {
            source,
            stage: Stage::Asking,
            is_awaited: false,
            error: String::new(),
            attempts: 0,
            started: Millis(0),
            ended: Millis(0),
            keys: 0,
            most_here: 0,
        };
        ImportTask { id, slots, created: now, state: Mutex::new(state) }
    }

    /// This node is about to ask the owner. False: somebody has ended the task.
    pub fn ask(&self, source: NodeId, now: Millis) -> bool {
        let mut state = self.state.lock();
        if matches!(state.stage, Stage::Cancelled) {
            return false;
        }
        (state.stage, state.source, state.started) = (Stage::Asking, source, now);
        state.is_awaited = true;
        state.attempts += 1;
        state.most_here = 0;
        true
    }

    /// The owner has agreed to send so many keys.
    pub fn set_keys(&self, keys: u64) {
        self.state.lock().keys = keys;
    }

    /// The migration that this task has led to; `None`: not yet.
    pub fn migration(&self) -> Option<Arc<SlotMigration>> {
        match &self.state.lock().stage {
            Stage::Coming(job) => Some(Arc::clone(job)),
            _ => None,
        }
    }

    /// An attempt has failed. False: somebody has ended the task.
    pub fn fail(&self, why: &str) -> bool {
        let mut state = self.state.lock();
        state.is_awaited = false;
        if matches!(state.stage, Stage::Cancelled) {
            return false;
        }
        state.stage = Stage::Failed;
        why.clone_into(&mut state.error);
        true
    }

    /// This node has the slots, without a migration of this task.
    pub fn finish(&self, now: Millis) {
        let mut state = self.state.lock();
        if !matches!(state.stage, Stage::Cancelled) {
            (state.stage, state.ended) = (Stage::Done, now);
            state.error.clear();
        }
    }

    /// Whether the slots have come, or somebody has ended the task.
    pub fn is_over(&self) -> bool {
        match &self.state.lock().stage {
            Stage::Asking | Stage::Failed => false,
            Stage::Coming(job) => job.phase() == Phase::Success,
            Stage::Cancelled | Stage::Done => true,
        }
    }

    /// Whether this is the migration that the task waits for.
    fn awaits(&self, job: &SlotMigration) -> bool {
        let state = self.state.lock();
        let is_like = state.source == job.source && self.slots == job.slots;
        state.is_awaited && (self.id == job.name || is_like)
    }

    /// The owner comes with the slots. False: somebody has ended the task meanwhile.
    fn take(&self, job: &Arc<SlotMigration>) -> bool {
        let mut state = self.state.lock();
        state.is_awaited = false;
        if matches!(state.stage, Stage::Cancelled) {
            return false;
        }
        state.stage = Stage::Coming(Arc::clone(job));
        true
    }

    /// Ends the task. Gives the migration that is to be ended with it.
    fn cancel(&self, why: &str, now: Millis) -> Option<Arc<SlotMigration>> {
        let mut state = self.state.lock();
        state.ended = now;
        why.clone_into(&mut state.error);
        match std::mem::replace(&mut state.stage, Stage::Cancelled) {
            Stage::Coming(job) => Some(job),
            _ => None,
        }
    }

    fn show(&self, target: NodeId, mut here: u64) -> Shown {
        let mut state = self.state.lock();
        if let Stage::Coming(_) = state.stage {
            here = here.max(state.most_here);
            state.most_here = here;
        }
        let (mut error, mut ended) = (state.error.clone(), state.ended);
        let word = match &state.stage {
            Stage::Asking if state.attempts == 0 => "none",
            Stage::Asking => "connecting",
            Stage::Coming(job) => {
                let status = job.status();
                if status.phase == Phase::Success {
                    (error, ended) = (String::new(), status.updated);
                }
                word(status.phase)
            }
            Stage::Failed => "failed",
            Stage::Cancelled => "canceled",
            Stage::Done => "completed",
        };
        Shown {
            id: self.id,
            slots: ranges(&self.slots),
            nodes: (state.source, target),
            operation: Operation::Import,
            state: word,
            error,
            retries: state.attempts.saturating_sub(1),
            created: self.created,
            started: state.started,
            ended,
            paused: 0,
            progress: percent(word, here, state.keys),
            keys: (if word == "completed" { state.keys } else { here }, state.keys),
            bytes: (0, 0),
        }
    }
}

/// The word that Redis has for a phase.
fn word(phase: Phase) -> &'static str {
    match phase {
        Phase::Connecting => "connecting",
        Phase::WaitingToSnapshot => "wait-bgsave-start",
        Phase::Snapshotting => "send-bulk-and-stream",
        Phase::Replicating => "send-stream",
        Phase::WaitingToPause => "handoff-prep",
        Phase::Paused => "handoff",
        Phase::WaitingForAck => "syncslots-reply",
        Phase::ReceivingSnapshot => "accumulate-buffer",
        Phase::WaitingForPaused => "wait-stream-eof",
        Phase::Granted | Phase::Requested | Phase::Claimed => "takeover",
        Phase::Success => "completed",
        Phase::CleaningUp | Phase::OnPrimary | Phase::Failed => "failed",
        Phase::Cancelled => "canceled",
    }
}

/// The part of the keys that has moved. It is all of them only when the slots have moved, too.
fn percent(word: &str, done: u64, all: u64) -> u64 {
    match (word, all) {
        ("completed", _) => 100,
        (_, 0) => 0,
        _ => (done.saturating_mul(100) / all).min(99),
    }
}

/// Why slots cannot be imported, in the words of Redis.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum NoSource {
    #[error("the cluster is down")]
    ClusterDown,
    #[error("slot migration not allowed on replica.")]
    Replica,
    #[error("all slot states must be STABLE to start a slot migration task.")]
    OpenSlots,
    #[error("slot has no owner: {0}")]
    Unassigned(tessera_slot::Slot),
    #[error("slots belong to different source nodes")]
    SeveralOwners,
}

/// The node that has all of these slots; `None`: it is this one.
///
/// # Errors
/// Why they cannot be got, in the words of Redis.
pub fn source_of(engine: &Engine, slots: &SlotSet) -> Result<Option<NodeId>, NoSource> {
    let view = engine.host().routing().ok_or(NoSource::ClusterDown)?;
    if engine.mode().intersects(Mode::REPLICA) {
        return Err(NoSource::Replica);
    }
    if engine.host().open_slots().contains(['<', '>']) {
        return Err(NoSource::OpenSlots);
    }
    let mut source = None;
    for slot in slots.iter() {
        let owner = view.owner(slot).ok_or(NoSource::Unassigned(slot))?;
        if *source.get_or_insert(owner.id) != owner.id {
            return Err(NoSource::SeveralOwners);
        }
    }
    Ok(source.filter(|&source| source != view.myself().id))
}

/// Begins a task. Gives its name.
pub fn import_slots(engine: &Engine, slots: SlotSet, now: Millis) -> Result<NodeId, Fail> {
    let refusal = |why: String| Fail::text(format!("ERR {why}"));
    let source = source_of(engine, &slots)
        .map_err(|why| refusal(why.to_string()))?
        .ok_or(Fail::text("ERR this node is already the owner of the slot range"))?;
    let migrations = &engine.migration.slots;
    let mut tasks = migrations.tasks.lock();
    let mut imports = migrations.active(Operation::Import);
    // The status of these is already final. The new task waits until their keys are deleted.
    imports.retain(|job| job.phase() != Phase::CleaningUp);
    let is_taken = |range: &SlotRange| {
        let has = |set: &SlotSet| range.slots().any(|slot| set.contains(slot));
        tasks.iter().any(|task: &Arc<ImportTask>| !task.is_over() && has(&task.slots))
            || imports.iter().any(|job| has(&job.slots))
    };
    if let Some(range) = slots.ranges().find(is_taken) {
        return Err(refusal(format!(
            "overlapping import exists for slot range: {}-{}",
            range.start, range.end
        )));
    }
    let mut id = NodeId::default();
    engine.host().fill_random(&mut id.0)?;
    let task = Arc::new(ImportTask::new(id, slots, source, now));
    engine.host().import_slots(&task)?;
    tasks.push_front(task);
    Ok(id)
}

/// Ends a task, and its migration with it. False: it was over.
pub fn end_task(engine: &Engine, task: &ImportTask, why: &str) -> bool {
    if task.is_over() {
        return false;
    }
    let Some(job) = task.cancel(why, engine.host().now()) else { return true };
    engine.fail_import(&job, why);
    if matches!(job.phase(), Phase::Claimed | Phase::Success) {
        // The slots were claimed just before.
        task.state.lock().stage = Stage::Coming(job);
        return false;
    }
    true
}

/// Ends the tasks and migrations with this name, or all. Gives how many there were.
pub fn cancel_migrations(engine: &Engine, id: Option<&[u8]>, now: Millis) -> usize {
    let is_meant = |name: NodeId| id.is_none_or(|id| name.to_hex() == id);
    let tasks: Vec<_> = engine.migration.slots.tasks.lock().iter().cloned().collect();
    let ended = |task: &&Arc<ImportTask>| is_meant(task.id) && end_task(engine, task, CANCELLED);
    let mut count = tasks.iter().filter(ended).count();
    for job in engine.migration.slots.all() {
        if !is_meant(job.name) || !job.phase().is_active() || job.phase() == Phase::CleaningUp {
            continue;
        }
        match job.operation {
            Operation::Export => job.cancel_export(CANCELLED, now),
            Operation::Import => engine.fail_import(&job, CANCELLED),
        }
        count += 1;
    }
    count
}

/// All tasks and migrations, the newest first. Those of a task are not shown beside it.
pub fn migrations_shown(engine: &Engine) -> Vec<Shown> {
    let keys_in = |slots: &SlotSet| {
        slots.iter().map(|slot| engine.keyspace.peek_len(slot) as u64).sum::<u64>()
    };
    let me = engine.host().routing().map_or(NodeId::default(), |view| view.myself().id);
    let tasks: Vec<_> = engine.migration.slots.tasks.lock().iter().cloned().collect();
    let mut all: Vec<Shown> = tasks
        .iter()
        .map(|task| task.show(me, if task.is_over() { 0 } else { keys_in(&task.slots) }))
        .collect();
    let jobs = engine.migration.slots.all();
    all.extend(jobs.iter().filter(|job| !job.is_of_task).map(|job| {
        let status = job.status();
        let state = word(status.phase);
        Shown {
            id: job.name,
            slots: ranges(&job.slots),
            nodes: (job.source, job.target),
            operation: job.operation,
            state,
            error: status.message,
            retries: 0,
            created: job.created,
            started: job.created,
            ended: if status.phase.is_over() { status.updated } else { Millis(0) },
            paused: status.paused,
            progress: percent(state, status.keys.0, status.keys.1),
            keys: status.keys,
            bytes: (status.sent, status.remaining),
        }
    }));
    all.sort_by_key(|shown| std::cmp::Reverse(shown.created));
    all
}

impl SlotMigrations {
    /// The task that waits for this migration, if one does.
    pub(super) fn task_awaiting(&self, job: &SlotMigration) -> Option<Arc<ImportTask>> {
        self.tasks.lock().iter().find(|task| task.awaits(job)).cloned()
    }

    /// A source comes with the slots of a migration.
    ///
    /// # Errors
    /// If the task that has asked for them was ended meanwhile.
    pub(super) fn begin_task(&self, job: &Arc<SlotMigration>) -> Result<(), Fail> {
        match self.task_awaiting(job) {
            Some(task) if !task.take(job) => Err(Fail::text(format!("ERR {CANCELLED}"))),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(byte: u8) -> NodeId {
        NodeId([byte; 20])
    }

    fn job(name: u8, source: u8) -> Arc<SlotMigration> {
        let nodes = (node(source), node(9));
        let job =
            SlotMigration::new(node(name), Operation::Import, SlotSet::FULL, nodes, Millis(3));
        Arc::new(job)
    }

    #[test]
    fn a_task_asks_until_the_slots_have_come() {
        let task = ImportTask::new(node(1), SlotSet::FULL, node(2), Millis(1));
        let word = |task: &ImportTask| task.show(node(9), 0).state;
        assert_eq!(word(&task), "none");
        assert!(!task.awaits(&job(1, 2)), "nobody was asked");
        assert!(task.ask(node(2), Millis(2)));
        assert!(task.fail("no"));
        assert_eq!((word(&task), task.show(node(9), 0).error.as_str()), ("failed", "no"));

        // When the owner is another one by now, which names the migration itself.
        assert!(task.ask(node(3), Millis(3)));
        assert!(!task.awaits(&job(5, 2)));
        let job = job(5, 3);
        assert!(task.awaits(&job) && task.take(&job) && !task.awaits(&job));
        job.enter(Phase::ReceivingSnapshot, Millis(4));
        task.set_keys(200);
        let shown = task.show(node(9), 50);
        assert_eq!((shown.state, shown.retries, shown.progress), ("accumulate-buffer", 1, 25));
        assert_eq!(task.show(node(9), 1).keys, (50, 200), "the progress does not fall");
        job.enter(Phase::Success, Millis(5));
        let shown = task.show(node(9), 0);
        assert_eq!((shown.state, shown.ended, shown.progress), ("completed", Millis(5), 100));
        assert!(task.is_over() && shown.error.is_empty());
    }

    #[test]
    fn who_comes_after_a_task_was_ended_is_sent_away() {
        let task = ImportTask::new(node(1), SlotSet::FULL, node(2), Millis(1));
        assert!(task.ask(node(2), Millis(2)));
        assert!(task.cancel("enough", Millis(3)).is_none());
        let job = job(1, 2);
        assert!(task.awaits(&job) && !task.take(&job));
        assert!(!task.fail("late") && !task.ask(node(2), Millis(4)) && task.is_over());
        let shown = task.show(node(9), 0);
        assert_eq!((shown.state, shown.error.as_str()), ("canceled", "enough"));
    }
}
