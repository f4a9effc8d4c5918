//! Durable writes: passes registers between pings and `in_sync/`, and acts on what follows.

use super::Cluster;
use crate::bus::Extension;
use crate::context::Step;
use crate::in_sync::{Lead, OwnData, SyncFlaw, SyncStatus};
use crate::lost_data::gives_way;
use crate::node::Node;
use crate::status::Status;
use crate::{Effect, LogLevel, Now, PrimaryLink};
use tessera_slot::{Incarnation, NodeId, Offset, SlotSet, SyncRequest};

impl Cluster {
    /// The state of durable writes in this node's shard.
    pub fn sync_status(&self) -> SyncStatus {
        let mut status = self.in_sync.status(&self.nodes, &self.context);
        status.impairment = self.fitness.impairment(&self.context);
        let is_open = !self.open.importing().is_empty() || !self.open.migrating().is_empty();
        if (self.open.has_unversioned_moves() || is_open)
            && let Some(node) = self.nodes.without_slot_versions()
        {
            status.flaw.get_or_insert(SyncFlaw::MovedByEpoch(node.id));
        }
        status
    }

    /// Asks whether a full resync may drop this node's data, and takes a new incarnation if so. An
    /// in-sync replica must be taken out of the set first, since it may have the last copy, and
    /// after an override the data is set aside first. Drain [`Cluster::poll_batch`], and carry the
    /// batches out, before the data is dropped.
    pub fn gives_up_copy(&mut self, now: Now) -> bool {
        self.context.set_now(now);
        if let Some(primary) = self.nodes.me().primary().filter(|_| self.in_sync.awaits_loads()) {
            self.ping(primary);
        }
        let may_drop = self.nodes.me().is_replica()
            && !self.in_sync.is_member(self.id())
            && !self.in_sync.awaits_loads()
            && self.only_copy.allows_dropping(&SlotSet::FULL, &mut self.context);
        if may_drop {
            self.in_sync.give_up_copy(&mut self.context);
            self.context.want(Step::InSync);
        }
        self.settle();
        may_drop
    }

    pub(super) fn lead(&mut self) -> Lead<'_> {
        Lead {
            defers: self.is_contested() || self.lost_data.defers_to_replicas(&self.nodes),
            is_empty: self.in_sync.is_out_of_sync(self.id()) && self.is_shard_empty(),
            in_sync: &mut self.in_sync,
            nodes: &self.nodes,
            context: &mut self.context,
        }
    }

    /// Merges the registers of a known node's ping, before that is answered.
    pub(super) fn take_registers(
        &mut self,
        sender: NodeId,
        extensions: &[Extension],
        status: Option<&Status>,
    ) {
        let term = self.in_sync.term();
        let was_out_of_sync = self.in_sync.is_out_of_sync(self.id());
        let texts = extensions.iter().filter_map(|extension| match extension {
            Extension::InSync(text) => Some(text),
            _ => None,
        });
        let mut leads = false;
        let written = self.in_sync.slots_of(self.nodes.me().shard).cloned();
        for text in texts.take(2) {
            leads |= self.in_sync.take(sender, text, &self.nodes, &mut self.context);
        }
        for &(shard, mark) in status.iter().flat_map(|status| &status.marks) {
            self.in_sync.take_mark(shard, mark, self.id());
        }
        self.take_endings(sender, status);
        self.in_sync.warn_if_outdated(self.id(), &mut self.context);
        let lacks_my_writes = self.take_loads(sender, extensions, status);
        if was_out_of_sync && self.in_sync.is_member(self.id()) {
            self.only_copy.clear(&mut self.context);
        } else if term.is_some_and(|term| self.in_sync.is_overridden_since(term)) {
            let why = "another node has taken its shard over without an election";
            self.only_copy.mark(&SlotSet::FULL, why, &mut self.context);
        } else if lacks_my_writes {
            let why = "its shard has restarted with less data";
            self.only_copy.mark(&SlotSet::FULL, why, &mut self.context);
        }
        if self.in_sync.slots_of(self.nodes.me().shard) != written.as_ref() {
            self.note_undecided();
        }
        if leads {
            self.detection().clear_failure_of_leader(sender);
        }
        self.note_own_part();
    }

    /// Takes the endings in a ping, and lets one lapse if the sender serves without its writes.
    fn take_endings(&mut self, sender: NodeId, status: Option<&Status>) {
        for (shard, ending) in status.iter().flat_map(|status| &status.endings) {
            self.in_sync.take_ending(*shard, ending, &mut self.context);
        }
        let serves = |node: &&Node| node.serves_slots() && node.reported.is_serving;
        if let Some(primary) = self.nodes.get(sender).filter(serves)
            && !self.in_sync.is_ended_by(primary)
        {
            self.in_sync.note_served(primary, primary.reported.offset, &mut self.context);
        }
    }

    /// Lets the ending of this primary's shard lapse, if it serves without those writes.
    fn check_own_ending(&mut self) {
        let me = self.nodes.me();
        let serves = me.serves_slots() && self.state.is_ok() && !self.withholds_data();
        // The driver reports the offset of a running primary with a delay.
        if serves && !self.in_sync.has_written_ending {
            self.in_sync.note_served(me, self.progress.offset(), &mut self.context);
        }
    }

    /// Whether a replica with this offset lacks writes from the durable time of its shard.
    pub(super) fn is_behind_ending(&self, replica: &Node, offset: Offset) -> bool {
        let primary = replica.primary().and_then(|id| self.nodes.get(id));
        let has_lost_data = |primary: &Node| match primary.id == self.id() {
            true => self.lost_data.gives_way_since().is_some(),
            false => gives_way(primary, self.context.now()),
        };
        let gives_way = primary.is_some_and(has_lost_data);
        self.in_sync.is_behind_ending(replica, offset, gives_way, &self.nodes)
    }

    pub(super) fn take_primary_link(&mut self, link: PrimaryLink) {
        let was_up = self.progress.is_up();
        self.progress.set_link(link, self.context.now());
        let is_up = self.progress.is_up();
        self.in_sync.note_progress(self.progress.offset(), is_up);
        if !was_up {
            // A link that comes up now leads to the current primary.
            self.in_sync.note_link(false, &self.nodes, &mut self.context);
        }
        self.in_sync.note_link(is_up, &self.nodes, &mut self.context);
        self.note_own_part();
        let primary = self.nodes.me().primary().and_then(|id| self.nodes.get(id));
        if let Some(primary) = primary.filter(|it| is_up != was_up && it.status.is_suspended) {
            // It must know which copies can be in its first set.
            self.ping(primary.id);
        }
    }

    /// The copy that this replica offers to its primary for a first in-sync set.
    pub(super) fn offered_copy(&self, receiver: &Node) -> Option<Incarnation> {
        self.in_sync
            .offered_copy(self.nodes.me().is_replica_of(receiver.id) && self.progress.is_up())
    }

    /// Whether a ping shows that the shard's leader may lack committed writes of this node.
    fn take_loads(
        &mut self,
        sender: NodeId,
        extensions: &[Extension],
        status: Option<&Status>,
    ) -> bool {
        let has_register = extensions.iter().any(|it| matches!(it, Extension::InSync(_)));
        let is_sibling = self.nodes.same_shard(sender, self.id());
        let Some(status) = status.filter(|_| has_register && is_sibling) else { return false };
        let end = (!self.progress.is_up()).then(|| self.progress.offset());
        self.in_sync.take_loads(sender, &status.loads, end, &mut self.context)
    }

    pub(super) fn take_sync_request(&mut self, request: SyncRequest) {
        match request {
            SyncRequest::Replicas(set) => self.in_sync.request(set, self.nodes.my_id()),
            SyncRequest::Stores(stored, offset) => {
                self.in_sync.copy.store(stored, offset, &mut self.context);
            }
            SyncRequest::Committed { reign, offset } => {
                return self.in_sync.note_committed(reign, offset, self.nodes.my_id());
            }
            SyncRequest::Ended { reign, offset } => {
                self.in_sync.end_at(reign, offset, self.nodes.me(), &mut self.context);
            }
            SyncRequest::Inherited(log, end) => return self.report_inheritance(log, end),
            SyncRequest::Health(health) => return self.take_health(health),
        }
        self.context.want(Step::InSync);
    }

    pub(super) fn shutting_down(&mut self, offset: Offset) {
        if self.in_sync.is_on() {
            self.in_sync.copy.shut_down(offset, &mut self.context);
        }
    }

    /// Takes the steps of the in-sync set that are due.
    pub(super) fn run_in_sync(&mut self) {
        let is_challenged = std::mem::take(&mut self.nodes.me_mut().failover.is_challenged);
        self.note_remnant();
        let next = self.lead().proceed(is_challenged);
        if next.has_salvaged {
            self.only_copy.clear(&mut self.context);
        }
        let has_new_entries = self.take_committed(&next.committed);
        // The slots of a provisional claim go back to their source first, which has their keys.
        if let Some(successor) = next.follows.filter(|_| !self.open.has_provisional_claim()) {
            let outcome = self.ownership().yield_to(successor);
            self.act_on_claims(vec![outcome]);
            self.broadcast_pong(|_| true);
            self.context.want(Step::InSync);
        }
        if next.outbids {
            let outcome = self.ownership().outbid_own_shard();
            self.act_on_claims(outcome.into_iter().collect());
        }
        self.check_own_ending();
        self.note_own_part();
        next.ask.into_iter().for_each(|id| self.ping(id));
        if has_new_entries {
            self.broadcast_pong(|_| true);
        } else if next.announces {
            let shard = self.nodes.me().shard;
            let votes = self.voter_filter();
            self.broadcast_pong(|node| {
                node.has_durable_writes() && (votes(node) || node.shard == shard)
            });
        }
        self.note_awaited_copies();
        self.in_sync.note_peers(&self.nodes, self.manual.replica(), &self.context);
    }

    /// Tells the shard what this node has left, if it is down.
    fn note_remnant(&mut self) {
        let data = match self.progress.is_incomplete() {
            _ if self.has_damaged_files() => OwnData::Damaged,
            true => OwnData::Incomplete,
            false => OwnData::UpTo(self.progress.offset()),
        };
        if self.in_sync.note_remnant(data, &self.nodes, &self.context) {
            self.announce_to_shard();
        }
    }

    /// Gives the driver its duty. A new reign first repeats the slots that migrate: a former
    /// primary may have logged SETSLOT and never run it. If that node led again, it would create
    /// keys that ASK has sent to the target meanwhile.
    pub(super) fn publish_duty(&mut self) {
        let me = self.nodes.me();
        if self.in_sync.begins_reign() {
            let migrating = self.open.migrating().iter().map(|(slot, to)| (*slot, *to));
            let own: Vec<_> = migrating.filter(|(slot, _)| me.slots.contains(*slot)).collect();
            if !own.is_empty() {
                self.context.push(Effect::RepeatMigrations(own));
            }
        }
        self.in_sync.publish(me, &mut self.context);
    }

    /// Lets the other handlers see this node's part.
    fn note_own_part(&mut self) {
        let (id, offset) = (self.id(), self.progress.offset());
        self.in_sync.lacks_last_writes = self.is_behind_ending(self.nodes.me(), offset);
        let me = self.nodes.me_mut();
        me.failover.is_durable = self.in_sync.is_on();
        me.failover.is_latest_primary = self.in_sync.is_latest_primary(id);
        me.reported.is_out_of_sync =
            self.in_sync.is_out_of_sync(id) || self.in_sync.may_have_diverged(me, offset);
    }

    /// Keeps a primary without an in-sync copy from serving, and logs whom the shard waits for.
    fn note_awaited_copies(&mut self) {
        let awaited = self.in_sync.awaited_copies(&self.nodes);
        let gives_way = awaited.is_some() && self.nodes.me().is_primary();
        if self.lost_data.set_out_of_sync(gives_way, self.context.now()) {
            self.context.want(Step::State);
            self.broadcast_pong(|_| true);
        }
        if awaited == self.awaited_copies {
            return;
        }
        self.awaited_copies.clone_from(&awaited);
        let Some(awaited) = awaited else { return };
        let text = format!(
            "My shard is down, and I may lack writes that it has acknowledged. It waits for one of \
             these nodes to be back with its data: {}. If none can, CLUSTER FAILOVER TAKEOVER here \
             accepts the loss.",
            self.names_of(&awaited)
        );
        self.context.log(LogLevel::Warning, text);
    }

    /// CLUSTER FAILOVER TAKEOVER: this node's data is the shard's from now on.
    pub(super) fn take_shard_over(&mut self) {
        if self.in_sync.lacks_last_writes {
            let text = "DATA LOSS: I take over without all writes from the time when my shard was \
                        durable.";
            self.context.log(LogLevel::Warning, text);
        }
        if !self.in_sync.is_on() {
            return;
        }
        if self.in_sync.is_out_of_sync(self.id()) {
            let status = self.sync_status();
            let offset = |id: &NodeId| self.nodes.get(*id).map(|node| node.reported.offset);
            let theirs = status.set.iter().filter_map(offset).max().unwrap_or_default();
            let text = format!(
                "DATA LOSS: I take over without being in sync. Acknowledged writes that only {} had \
                 in term {} may be lost. My data ends at offset {}, and they last reported {theirs}.",
                self.names_of(&status.set),
                status.term,
                self.progress.offset()
            );
            self.context.log(LogLevel::Warning, text);
        }
        self.only_copy.clear(&mut self.context);
        self.lead().take_over();
    }

    pub(super) fn names_of(&self, ids: &[NodeId]) -> String {
        let name = |id: &NodeId| match self.nodes.get(*id) {
            Some(node) => format!("{id} at {}:{}", node.ip_text(), node.address.client_port(false)),
            None => id.to_string(),
        };
        ids.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}
