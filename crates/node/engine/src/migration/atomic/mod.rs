//! Slots that move to another node as a whole (CLUSTER MIGRATESLOTS).
//!
//! The source connects to the target (`export/` has its decisions). It sends the slots' data as
//! commands, and after that what is written to them meanwhile. When little is left it holds such
//! writes back (`hold.rs`), and the target claims the slots. Until then the target hides their keys
//! (`import.rs`). So clients see one owner before and one after, and no slot is ever split.
//!
//! Both sides keep a list of their migrations (`job.rs`), which CLUSTER GETSLOTMIGRATIONS shows.
//! The target's replicas, and its append-only file, hear of the beginning and the end in the
//! replication log: `CLUSTER SYNCSLOTS ESTABLISH` and `FINISH`.
//!
//! The target can be asked to ask for the slots, as in Redis 8.4 (`task.rs`).
//!
//! Not here: the source's connection (`server`), who owns a slot (`cluster`), keys that move one by
//! one (`migration`).

mod catch_up;
mod hold;
mod import;
mod job;
pub mod task;

pub use catch_up::CatchUp;
pub use hold::SlotHold;
pub use job::{Login, Operation, Phase, SlotMigration, Status};
pub use task::{ImportTask, NoSource};

use hold::HeldSlots;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tessera_slot::{Slot, SlotSet};

/// This node's migrations, and what tests want of them.
#[derive(Default)]
pub struct SlotMigrations {
    /// The newest first. Only their statuses are locked under it.
    jobs: Mutex<VecDeque<Arc<SlotMigration>>>,
    /// The imports that this node was asked for, newest first. Locked before `jobs`.
    tasks: Mutex<VecDeque<Arc<ImportTask>>>,
    /// The slots whose keys the host is deleting. Locked before `jobs`, and held while the hidden
    /// slots are set.
    dropping: Mutex<SlotSet>,
    /// The slots whose writes are held back for a handover.
    pub held: HeldSlots,
    /// DEBUG SLOTMIGRATION PREVENT-PAUSE: no source holds writes back.
    pub prevents_pause: AtomicBool,
    /// DEBUG SLOTMIGRATION PREVENT-FAILOVER: no target claims slots.
    pub prevents_failover: AtomicBool,
}

impl SlotMigrations {
    /// All of them, the newest first.
    pub fn all(&self) -> Vec<Arc<SlotMigration>> {
        self.jobs.lock().iter().cloned().collect()
    }

    /// The slots whose keys the host is deleting.
    pub fn dropping(&self) -> SlotSet {
        self.dropping.lock().clone()
    }

    /// The migrations that are under way in this direction.
    pub fn active(&self, operation: Operation) -> Vec<Arc<SlotMigration>> {
        let is_active =
            |job: &&Arc<SlotMigration>| job.operation == operation && job.phase().is_active();
        self.jobs.lock().iter().filter(is_active).cloned().collect()
    }

    /// How many migrations and tasks are under way.
    pub fn active_count(&self) -> usize {
        let tasks = self.tasks.lock().iter().filter(|task| !task.is_over()).count();
        let is_active = |job: &&Arc<SlotMigration>| !job.is_of_task && !job.phase().is_over();
        tasks + self.jobs.lock().iter().filter(is_active).count()
    }

    /// The first of these slots that is on the move in this direction.
    pub fn busy_slot(&self, operation: Operation, slots: &SlotSet) -> Option<Slot> {
        let active = self.active(operation);
        slots.iter().find(|&slot| active.iter().any(|job| job.slots.contains(slot)))
    }

    pub(crate) fn add(&self, job: &Arc<SlotMigration>) {
        self.jobs.lock().push_front(Arc::clone(job));
    }

    /// Forgets the oldest of those that are over, but for as many as are to be remembered
    /// (`cluster-slot-migration-log-max-len`).
    pub fn trim(&self, remembered: usize) {
        keep_newest(&mut self.jobs.lock(), remembered, |job| job.phase().is_over());
        keep_newest(&mut self.tasks.lock(), remembered, |task| task.is_over());
    }
}

fn keep_newest<T>(all: &mut VecDeque<T>, count: usize, is_over: impl Fn(&T) -> bool) {
    let mut left = count;
    all.retain(|one| {
        let is_over = is_over(one);
        let is_kept = left > 0 || !is_over;
        left = left.saturating_sub(usize::from(is_over));
        is_kept
    });
}

/// How long after its request the target may still claim the slots, in milliseconds.
pub const GRANT_LASTS: u64 = 1000;

/// The message of a migration whose other side says nothing.
pub const SILENT: &str = "Timed out after too long with no interaction";

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_slot::Millis;
    use tessera_slot::NodeId;

    fn job(phase: Phase, slot: u16) -> Arc<SlotMigration> {
        let slots = SlotSet::from_iter([Slot::from_low_bits(slot)]);
        let nodes = (NodeId([1; 20]), NodeId([2; 20]));
        let name = NodeId([slot as u8; 20]);
        let job = SlotMigration::new(name, Operation::Export, slots, nodes, Millis(5));
        job.enter(phase, Millis(6));
        Arc::new(job)
    }

    #[test]
    fn only_the_newest_that_are_over_are_remembered() {
        let migrations = SlotMigrations::default();
        for (slot, phase) in [Phase::Success, Phase::Snapshotting, Phase::Failed, Phase::Cancelled]
            .iter()
            .enumerate()
        {
            migrations.add(&job(*phase, slot as u16));
        }
        let left = || migrations.all().iter().map(|job| job.phase()).collect::<Vec<_>>();
        migrations.trim(2);
        assert_eq!(left(), [Phase::Cancelled, Phase::Failed, Phase::Snapshotting]);
        migrations.trim(0);
        assert_eq!(left(), [Phase::Snapshotting]);
        assert_eq!(migrations.busy_slot(Operation::Export, &SlotSet::FULL), Slot::new(1));
        assert_eq!(migrations.busy_slot(Operation::Import, &SlotSet::FULL), None);
    }
}
