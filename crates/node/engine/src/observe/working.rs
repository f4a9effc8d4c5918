//! The known parts of working memory, for INFO, the metrics and MEMORY.

use crate::Engine;
use std::sync::atomic::Ordering::Relaxed;
use tessera_memory::Consumer;

/// A use of working memory that is measured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WorkingUse {
    /// The reservations of a consumer of the budget.
    Reserved(Consumer),
    /// The backlog, and what slow readers of the log still need.
    Log,
    /// Old values that a snapshot has not written yet.
    SnapshotValues,
    /// The parts of snapshots that wait for their receivers.
    TransferQueues,
    /// Values that the background is about to free.
    PendingFrees,
    /// Messages on their way to the threads of their receivers.
    PubSubQueues,
}

impl WorkingUse {
    /// All uses.
    pub fn all() -> impl Iterator<Item = WorkingUse> {
        use WorkingUse::*;
        let unreserved = [Log, SnapshotValues, TransferQueues, PendingFrees, PubSubQueues];
        Consumer::ALL.into_iter().map(Reserved).chain(unreserved)
    }

    /// Its name in MEMORY STATS and MEMORY DOCTOR.
    pub fn name(self) -> &'static str {
        match self {
            WorkingUse::Reserved(Consumer::Requests) => "requests",
            WorkingUse::Reserved(Consumer::Replies) => "replies",
            WorkingUse::Reserved(Consumer::Forwarding) => "forwarding",
            WorkingUse::Reserved(Consumer::Queries) => "queries",
            WorkingUse::Reserved(Consumer::Cursors) => "cursors",
            WorkingUse::Reserved(Consumer::Scripts) => "scripts",
            WorkingUse::Reserved(Consumer::Commands) => "commands",
            WorkingUse::Log => "replication-log",
            WorkingUse::SnapshotValues => "snapshot-values",
            WorkingUse::TransferQueues => "transfer-queues",
            WorkingUse::PendingFrees => "pending-frees",
            WorkingUse::PubSubQueues => "pubsub-queues",
        }
    }

    /// The bytes that it takes now.
    pub fn bytes(self, engine: &Engine) -> u64 {
        match self {
            WorkingUse::Reserved(consumer) => engine.budget.reserved(consumer),
            WorkingUse::Log => engine.log.bytes(),
            WorkingUse::SnapshotValues => {
                engine.old_values.load(Relaxed) + engine.keyspace.kept_for_snapshot()
            }
            WorkingUse::TransferQueues => engine.spill.queue_memory(),
            WorkingUse::PendingFrees => engine.keyspace.discards().pending_bytes(),
            WorkingUse::PubSubQueues => engine.push.pubsub.memory() as u64,
        }
    }
}
