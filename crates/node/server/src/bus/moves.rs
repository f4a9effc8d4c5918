//! The calls into the cluster core by which slots change their owner.

use super::{ClusterHandle, KeyspaceView, context};
use crate::system::time;
use std::task::Poll;
use tessera_cluster::{CannotTake, Cluster, CommandError, Now};
use tessera_engine::{ClientInfo, Engine, SlotMigration};

impl ClusterHandle {
    /// Changes the core, and passes its effects to the control thread.
    pub(crate) fn change<T>(&self, call: impl FnOnce(&mut Cluster, Now) -> T) -> T {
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

    /// As [`Cluster::acquire_slots`].
    pub(crate) fn acquire_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        self.change(|core, now| core.acquire_slots(now, &job.slots, job.name))
    }

    /// As [`Cluster::take_slots`].
    pub(crate) fn take_slots(&self, job: &SlotMigration) -> Result<(), CannotTake> {
        self.change(|core, now| core.take_slots(now, &job.slots, job.source))
    }
}
