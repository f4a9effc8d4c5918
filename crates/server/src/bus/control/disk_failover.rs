//! A primary with durable writes hands its shard over when its disk makes it refuse writes.
//!
//! It asks its in-sync replicas in turn, through the replication log. Each of them has every
//! acknowledged write, and stands in an ordinary election unless its own disk fails too.

use crate::bus::ClusterHandle;
use crate::server::Server;
use std::sync::atomic::Ordering::Acquire;
use tessera_engine::Mode;
use tessera_slot::Millis;

/// How long the fault must last, in milliseconds. By then the write has been retried, and a replica
/// on the same disk has noticed the fault too.
const LEAST_FAULT: u64 = 1500;

#[derive(Default)]
pub(super) struct DiskFailover {
    /// When the next replica is asked; `None`: the disk works.
    due: Option<Millis>,
    requests: usize,
}

impl DiskFailover {
    /// Asks a replica if that is due. `thread` is the caller's shard of the global lock.
    pub(super) fn tick(
        &mut self,
        server: &Server,
        cluster: &ClusterHandle,
        thread: usize,
        now: Millis,
    ) {
        let engine = &server.engine;
        if !engine.mode().intersects(Mode::DISK_ERROR) || !server.commits.with(|it| it.leads()) {
            self.due = None;
            return;
        }
        if now < *self.due.get_or_insert(now.plus(LEAST_FAULT)) {
            return;
        }
        let mut replicas = cluster.sync_status().set;
        replicas.retain(|&id| cluster.has_replica(id) && !cluster.is_barred(id));
        if replicas.is_empty() || !cluster.serves_slots() {
            return;
        }
        let replica = replicas[self.requests % replicas.len()].to_string();
        let Some(global) = engine.keyspace.try_enter(thread) else { return };
        if engine.mode().intersects(Mode::REPLICA) || server.log_closed.load(Acquire) {
            return;
        }
        let request = ["CLUSTER", "FAILOVER", "FORCE", "IFWRITABLE", &replica];
        engine.log.append_control(&request);
        drop(global);
        server.wake_senders(usize::MAX);
        tracing::warn!("The disk takes no writes. Asking in-sync replica {replica} to take over.");
        self.requests += 1;
        self.due = Some(now.plus(engine.config().cluster.manual_failover_timeout.into()));
    }
}
