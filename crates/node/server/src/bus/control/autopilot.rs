//! The control thread's part in autopilot: it tells the core about the data.

use super::{ClusterHandle, Control};
use crate::background::minimum::Copies;
use crate::system::cgroup;
use tessera_cluster::{Event, Hindrance};

impl Control {
    pub(super) fn serve_autopilot(&mut self, cluster: &ClusterHandle) {
        let config = self.server.engine.config();
        if config.replication.min_sync_replicas_auto {
            self.server.deferred.note_copies(Copies::of(&config, &cluster.autopilot_status()));
        }
        if self.server.persistence.loading.is_under_way() {
            return;
        }
        let mut request = cluster.core.lock().data_request();
        if let Some(request) = &mut request {
            request.counts_keys &= !cluster.has_pending_data_effects();
        }
        let engine = &self.server.engine;
        let Some(mut status) = self.planned.step(engine, self.thread, request) else { return };
        if self.planned.take_import(engine) {
            self.server.persistence.saves.note_imported(&engine.config());
            self.server.persistence.saves.tick(&self.server);
        }
        if self.server.stop.is_asked() {
            status.hindrance = Some(Hindrance::Stopping);
        }
        if status.memory.limit == 0 {
            status.memory.limit = machine_memory();
        }
        cluster.event(Event::Data(status));
    }
}

/// The bytes that the process may use at most.
fn machine_memory() -> u64 {
    cgroup::memory_limit().map_or_else(tessera_platform::memory::total, |limit| limit.0)
}
