//! Keeps a replica out of the in-sync set for a growing time if it falls behind again and again.
//! Each removal has stalled the shard's writes for `sync-replica-timeout`.

use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId};

/// The delay after the second removal, in milliseconds. It doubles with each further one...
const FIRST_DELAY: u64 = 1000;
/// ...up to this.
const LONGEST_DELAY: u64 = 16_000;
/// Removals are forgotten this long after their delay, in milliseconds.
const FORGIVEN_AFTER: u64 = 30_000;

/// The replicas that were removed recently, each with its delay and the end of that.
#[derive(Debug, Default)]
pub(super) struct Probation(BTreeMap<NodeId, (u64, Millis)>);

impl Probation {
    pub(super) fn note_removal(&mut self, node: NodeId, now: Millis) {
        self.0.retain(|_, (_, until)| now.since(*until) < FORGIVEN_AFTER);
        let doubled = |(delay, _): &(u64, Millis)| (2 * delay).clamp(FIRST_DELAY, LONGEST_DELAY);
        let delay = self.0.get(&node).map_or(0, doubled);
        self.0.insert(node, (delay, now.plus(delay)));
    }

    pub(super) fn bars(&self, node: NodeId, now: Millis) -> bool {
        self.0.get(&node).is_some_and(|(_, until)| now < *until)
    }
}
