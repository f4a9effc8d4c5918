//! When a node counts as ready, so that a rolling restart may go on to the next one.
//!
//! A new node may stand for one that has lost its disk. The cluster must first have made up for
//! that node's copy and for its vote.

use crate::AutopilotState;
use crate::autopilot::Summary;
use crate::core::Cluster;

/// A silent voter is replaced after two node timeouts, if any node can do as well. A new node waits
/// for that for three, and this many milliseconds more.
const REPLACED_WITHIN: u64 = 5000;

impl Cluster {
    pub(super) fn why_not_placed(&self, summary: &Summary) -> Option<&'static str> {
        let me = self.nodes.me();
        if !self.is_autopilot_on() {
            return None;
        }
        if self.nodes.size() == 0 {
            return Some("this node has not joined a cluster with slots yet");
        }
        let is_unplaced = me.is_primary()
            && me.slots.is_empty()
            && !me.announced.is_arbiter
            && !self.autopilot.record.draining.contains(&me.id)
            && self.nodes.replicas_of(me.id).next().is_none();
        let may_be_needed = self.is_empty_primary()
            && summary.state != AutopilotState::Paused
            && !summary.spares.contains(&me.id);
        // This node may have lost its disk. A roll must not go on to the shard's last copy.
        let may_lack_copy = !self.autopilot.has_seen_all_copies && self.pause().is_none();
        if let Some(why) = self.unreadiness() {
            Some(why)
        } else if is_unplaced && may_be_needed {
            Some("this node is waiting for its role")
        } else if is_unplaced && may_lack_copy {
            Some("this node is new, and a shard lacks a copy")
        } else {
            self.awaits_voters().then_some("this node is new, and a lost voter is not replaced yet")
        }
    }

    /// Notes it once a leader that knows this node says that every shard has its copies. This node
    /// cannot tell by itself, since a replica in a resync looks like any other on the bus.
    pub(super) fn note_copies(&mut self) {
        if self.autopilot.has_seen_all_copies || self.nodes.size() == 0 {
            return;
        }
        let (summary, me) = (self.summary(), self.nodes.me());
        let is_known = summary.spares.contains(&me.id) || me.is_replica() || me.serves_slots();
        self.autopilot.has_seen_all_copies = is_known && summary.is_replicated;
    }

    fn awaits_voters(&self) -> bool {
        self.autopilot.joined_at.is_some() && !self.autopilot.has_seen_all_voters
    }

    /// Notes it once this new node reaches all voters and witnesses, or the others are there to
    /// stay.
    pub(super) fn note_voters(&mut self) {
        let Some(joined_at) = self.autopilot.joined_at else { return };
        let Some(record) = self.voters.register.record() else { return };
        if self.autopilot.has_seen_all_voters || self.nodes.size() == 0 {
            return;
        }
        // A primary that has replied has sent its shard's record.
        let primaries = || self.nodes.iter().filter(|node| node.serves_slots());
        let of_shards = primaries().flat_map(|node| self.in_sync.witnesses_of(node.shard));
        let mut all = record.all_witnesses().chain(self.settings.witnesses()).chain(of_shards);
        let reaches_all = self.settings.is_current()
            && primaries().all(|node| self.reaches(node.id))
            && all.all(|id| self.reaches(id));
        let patience = 3 * self.context.config().node_timeout + REPLACED_WITHIN;
        let is_overdue = self.context.now().since(joined_at) >= patience;
        self.autopilot.has_seen_all_voters = reaches_all || is_overdue && self.are_voters_settled();
    }
}
