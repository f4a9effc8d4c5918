//! The calls into the cluster core by which slots change their owner.

use super::{ClusterHandle, KeyspaceView, context};
use crate::system::time;
use std::task::Poll;
use tessera_cluster::{CannotTake, Cluster, CommandError, Now, Release, ReleaseProgress};
use tessera_engine::{ClientInfo, Engine, SlotMigration};
use tessera_slot::{Millis, NodeId};

impl ClusterHandle {
    /// Changes the core, and passes its effects to the control thread.
    fn change<T>(&self, call: impl FnOnce(&mut Cluster, Now) -> T) -> T {
        let mut core = self.core.lock();
        let result = call(&mut core, time::now());
        self.queue_batches(&mut core);
        result
    }

    /// As [`Cluster::hand_slot_over`].
    pub(crate) fn hand_slot_over(
        &self,
        engine: &Engine,
        client: &ClientInfo,
        argv: &[&[u8]],
    ) -> Poll<Result<(), CommandError>> {
        let view = KeyspaceView::new(engine, &self.unsent);
        self.change(|core, now| core.hand_slot_over(now, &context(&view, client), argv))
    }

    /// As [`Cluster::offer_slots`].
    pub(crate) fn offer_slots(&self, job: &SlotMigration) {
        self.change(|core, now| core.offer_slots(now, job.target));
    }

    /// As [`Cluster::expect_slots`].
    pub(crate) fn expect_slots(&self, job: &SlotMigration) {
        self.change(|core, now| core.expect_slots(now, job.source, job.name));
    }

    /// As [`Cluster::release_slots`].
    pub(crate) fn release_slots(&self, job: &SlotMigration) -> Release {
        self.change(|core, now| core.release_slots(now, &job.slots, job.target, job.name))
    }

    /// As [`Cluster::acquire_slots`].
    pub(crate) fn acquire_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        self.change(|core, now| core.acquire_slots(now, &job.slots, job.name))
    }

    /// As [`Cluster::take_slots`].
    pub(crate) fn take_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        self.change(|core, now| core.take_slots(now, &job.slots, job.source))
    }

    /// As [`Cluster::grant_slots`].
    pub(crate) fn grant_slots(&self, job: &SlotMigration) {
        self.change(|core, now| core.grant_slots(now, &job.slots, job.target));
    }

    /// As [`Cluster::reclaim_slots`].
    pub(crate) fn reclaim_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        self.change(|core, now| core.reclaim_slots(now, &job.slots))
    }

    /// As [`Cluster::ask`].
    pub(crate) fn ask(&self, node: NodeId) {
        self.change(|core, now| core.ask(now, node));
    }

    /// As [`Cluster::ask_voters`].
    pub(crate) fn ask_voters(&self) {
        self.change(Cluster::ask_voters);
    }

    /// As [`Cluster::release_progress`].
    pub(crate) fn release_progress(&self, job: &SlotMigration) -> ReleaseProgress {
        self.core.lock().release_progress(&job.slots, job.target)
    }

    /// Since when a majority of the voters has replied, by the monotonic clock.
    pub(crate) fn majority_replied_at(&self) -> Option<Millis> {
        self.core.lock().majority_replied_at(time::now())
    }

    /// When a node last answered, by the monotonic clock.
    pub(crate) fn replied_at(&self, node: NodeId) -> Option<Millis> {
        self.core.lock().replied_at(node)
    }
}
