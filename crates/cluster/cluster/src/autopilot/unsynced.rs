//! The replicas that run, but do not catch up with their primaries.

use super::message::Report;
use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId};

/// A replica has `cluster-replace-after` to catch up, within these limits in milliseconds...
const LEAST_PATIENCE: u64 = 20_000;
const MOST_PATIENCE: u64 = 60_000;
/// ...and the time for its primary's data at this rate, in bytes per millisecond.
const SLOWEST_RATE: u64 = 5000;
/// A node that has failed to sync is the last choice for this many milliseconds.
const REMEMBERED_FOR: u64 = 3_600_000;

/// The leader's record of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unsynced {
    /// Each replica that is behind, with its primary and since when.
    behind: BTreeMap<NodeId, (NodeId, Millis)>,
    /// When each node was last found unable to sync.
    failed_at: BTreeMap<NodeId, Millis>,
}

impl Unsynced {
    pub(crate) fn note(
        &mut self,
        reports: &BTreeMap<NodeId, Report>,
        replace_after: u64,
        now: Millis,
    ) {
        let before = std::mem::take(&mut self.behind);
        for (&id, report) in reports.iter().filter(|(_, report)| !report.is_ready) {
            let Some(primary) = report.primary else { continue };
            let Some(source) = reports.get(&primary).filter(|it| it.is_ready) else { continue };
            let since = before.get(&id).filter(|it| it.0 == primary).map_or(now, |it| it.1);
            self.behind.insert(id, (primary, since));
            let [_, data, _] = source.memory;
            let is_slow = source.slow_transfers.iter().any(|it| it.receiver == id && !it.is_move);
            let transfer = if is_slow { 0 } else { data / SLOWEST_RATE };
            if now.since(since) >= replace_after.clamp(LEAST_PATIENCE, MOST_PATIENCE) + transfer {
                self.failed_at.insert(id, now);
            }
        }
        self.failed_at.retain(|_, at| now.since(*at) < REMEMBERED_FOR);
    }

    /// Whether a replica has taken too long for its current attempt.
    pub(crate) fn cannot_sync(&self, id: NodeId) -> bool {
        let times = self.behind.get(&id).zip(self.failed_at.get(&id));
        times.is_some_and(|((_, since), failed_at)| failed_at > since)
    }

    pub(crate) fn has_failed(&self, id: NodeId) -> bool {
        self.failed_at.contains_key(&id)
    }
}
