//! The last moments of a reign whose shard becomes asynchronous.

use super::{Commit, CommitConfig, Local};
use tessera_slot::SyncRequest;

impl Commit {
    /// Whether the promise of durable writes is withdrawn, although replies still wait.
    pub fn is_ending(&self) -> bool {
        self.duty.is_ending
    }

    /// The node's state with the directives that apply. `min-sync-replicas` ends with the promise.
    pub(super) fn in_force(&self, local: &Local) -> Local {
        let least_replicas = if self.is_ending() { 0 } else { local.config.least_replicas };
        Local { config: CommitConfig { least_replicas, ..local.config }, ..*local }
    }

    /// Reports the commit offset once, when it covers the durable writes of earlier primaries too.
    pub(super) fn report_of_end(&mut self, local: &Local) -> Option<SyncRequest> {
        let reign = self.reign.as_ref().filter(|reign| reign.serves(local.now))?.number();
        if !self.is_ending() || self.offset < self.base || self.ended_reign == Some(reign) {
            return None;
        }
        self.ended_reign = Some(reign);
        Some(SyncRequest::Ended { reign, offset: self.offset })
    }
}
