//! Autopilot: passes messages between pings and `autopilot/`, and acts on them.
//!
//! `join.rs` finds the cluster and `found.rs` starts one. Members send a report (`report.rs`), from
//! which the leader builds the planner's input (`observe.rs`). It orders steps (`lead.rs`), which
//! their nodes check and take (`perform.rs`). `explain.rs` says what is going on.

mod explain;
mod found;
mod join;
mod lead;
mod observe;
mod perform;
mod readiness;
mod report;
#[cfg(test)]
mod tests;

use super::{Cluster, CommandError};
use crate::autopilot::Record;
use crate::autopilot::message::{Message, Poll, Regard, Standing};
use crate::bus::{Extension, PingKind};
use crate::node::{ShardId, Support};
use crate::settings::OWN_TICKET;
use crate::{LogLevel, Unreadable, VoterRule};
use std::collections::BTreeSet;
use tessera_slot::{Millis, NodeId};

/// The shape of a new cluster whose directives give none.
const DEFAULT_SHARDS: u16 = 3;
const DEFAULT_REPLICAS: u8 = 1;

impl Cluster {
    fn is_autopilot_on(&self) -> bool {
        self.context.config().autopilot.is_some()
    }

    fn reaches(&self, id: NodeId) -> bool {
        self.nodes.reaches(id, &self.context)
    }

    fn standing(&self) -> Standing {
        let knows_slots = self.nodes.knows_slots();
        let has_data = self.autopilot.data.has_keys == Some(true) || self.lost_data.awaits_files();
        let invites = self.is_autopilot_on() && self.nodes.members().nth(1).is_some();
        Standing {
            cluster: self.voters.cluster_id,
            is_on: self.is_autopilot_on(),
            knows_slots,
            is_vacant: !knows_slots && self.is_empty_primary(),
            has_own_data: self.is_autopilot_on()
                && has_data
                && !knows_slots
                && self.voters.cluster_id.is_none(),
            seeds: if invites { self.context.seeds_hash() } else { 0 },
        }
    }

    /// Whether autopilot has forgotten a node.
    pub(super) fn is_retired(&self, id: NodeId) -> bool {
        self.voters.cluster_id.is_some() && self.autopilot.record.retired.contains(&id)
    }

    fn regard(&self, id: NodeId) -> Regard {
        if self.nodes.get(id).is_some() {
            Regard::Member
        } else if self.is_retired(id) {
            Regard::Retired { is_dispensable: self.is_autopilot_on() && self.are_slots_served() }
        } else if self.forgotten.contains(id) {
            Regard::Banned
        } else {
            Regard::Stranger
        }
    }

    /// The extension for a known node. A cluster that has never used autopilot does without.
    pub(super) fn autopilot_for(&mut self, receiver: NodeId) -> Option<Extension> {
        let node = self.nodes.get(receiver)?;
        let is_used = self.is_autopilot_on() || self.voters.cluster_id.is_some();
        let is_wanted = node.dialect.autopilot == Support::Yes && is_used;
        is_wanted.then(|| self.autopilot_message(receiver))
    }

    pub(super) fn autopilot_message(&mut self, receiver: NodeId) -> Extension {
        let poll = self.autopilot.poll.take();
        let report = self.autopilot.polled.take().and_then(|stamp| self.report(stamp));
        let regard = self.regard(receiver);
        Message { standing: self.standing(), regard, poll, report }.to_extension()
    }

    /// Takes the message in a known node's ping, just before that is answered.
    pub(super) fn take_autopilot(&mut self, sender: NodeId, kind: PingKind, message: Message) {
        let now = self.context.now();
        if let Some((leader, report)) = self.autopilot.leader.as_mut().zip(message.report) {
            leader.take_report(sender, report, now);
        }
        let Some(Poll { register, stamp, summary, order, cluster_time, usage_age }) = message.poll
        else {
            return;
        };
        if kind != PingKind::Ping || register != self.voters.register.name() {
            return;
        }
        if let Some(summary) = summary {
            self.autopilot.heard = Some((summary, now));
        }
        if let Some(unix) = cluster_time {
            self.fitness.note_cluster_time(Millis(unix), now);
        }
        if let Some(order) = order {
            self.take_order(sender, order);
        }
        self.want_usage(usage_age);
        self.autopilot.polled = Some(stamp);
    }

    pub(super) fn tick_autopilot(&mut self) {
        // This looks at all nodes several times, and only a voter can become the leader.
        let now = self.context.now();
        let is_due = now.since(self.autopilot.ticked_at) >= 5 * self.nodes.pace();
        if self.nodes.is_bystander() && !is_due {
            return;
        }
        self.autopilot.ticked_at = now;
        if self.is_autopilot_on() || self.voters.cluster_id.is_some() {
            self.follow_record();
        }
        self.autopilot.peers.retain(|id, _| self.nodes.get(*id).is_some());
        self.autopilot.unreadable_peers.retain(|id| self.nodes.get(*id).is_some());
        if self.autopilot.export.is_some() && (!self.is_autopilot_on() || self.pause().is_some()) {
            self.autopilot.export = None;
        }
        if self.is_autopilot_on() {
            let is_failing = self.autopilot.data.hindrance.is_some_and(|why| !why.is_passing())
                || self.lost_data.awaits_files()
                || self.fitness.is_unfit(&self.context);
            self.note_copies();
            self.note_voters();
            self.autopilot.history.tick(&self.nodes, &self.context, is_failing);
            if self.nodes.size() > 0 && self.electorate().rule == VoterRule::Named {
                self.adopt_cluster_id(self.voters.register.name());
            }
            self.look_for_seeds();
            self.found_voters();
        }
        self.lead_autopilot();
        self.log_summary();
    }

    /// Reads the committed record. Autopilot is paused for as long as that fails.
    fn read_record(&mut self) -> Result<Record, Unreadable> {
        let result = Record::read(self.settings.entries(), self.voters.cluster_id);
        let error = result.as_ref().err().copied();
        if error != self.autopilot.record_error
            && let Some(why) = error
        {
            let text = format!("Cannot read autopilot's record in the shared settings: {why}.");
            self.context.log(LogLevel::Warning, text);
        }
        self.autopilot.record_error = error;
        result
    }

    /// Carries out the committed record.
    fn follow_record(&mut self) {
        let Ok(record) = self.read_record() else { return };
        self.autopilot.record = record;
        if self.voters.cluster_id.is_none() {
            return;
        }
        if !self.has_entries() && !self.autopilot.record.first_shards.is_empty() {
            let shards = self.autopilot.record.first_shards.iter().map(|id| ShardId(*id));
            self.assign_first_slots(&shards.collect::<Vec<_>>());
        }
        for id in self.autopilot.record.retired.clone() {
            let is_idle = self.nodes.get(id).is_some_and(|node| node.slots.is_empty());
            // A removal would change the local majority, and this node's records may be old.
            if is_idle && id != self.id() && !self.counts_on(id) {
                let text = format!("Autopilot: Forgetting node {id}.");
                self.context.log(LogLevel::Notice, text);
                self.remove_node(id);
            }
        }
        let retiring = self.autopilot.leader.iter().flat_map(|leader| &leader.retiring);
        let has_no_data = |id: &&NodeId| {
            self.nodes.get(**id).is_some_and(|node| node.is_primary() && node.slots.is_empty())
        };
        let record = &self.autopilot.record;
        let emptied = record.draining.iter().filter(has_no_data);
        let leaving: BTreeSet<NodeId> =
            emptied.chain(retiring).chain(&record.retired).copied().collect();
        for node in self.nodes.iter_mut() {
            node.failover.is_leaving = leaving.contains(&node.id);
        }
    }

    /// Whether a node is this one's primary, or is named by a register in which it takes part.
    fn counts_on(&self, id: NodeId) -> bool {
        self.electorate().names(id)
            || self.settings.has_witness(id)
            || self.in_sync.counted().contains(&id)
            || self.nodes.me().is_replica_of(id)
    }

    /// Proposes a change of the record. It fails if another has come first. A record that cannot
    /// be read is never replaced.
    fn change_record(&mut self, change: impl FnOnce(&mut Record)) {
        let Ok(mut record) = self.read_record() else { return };
        let before = record.clone();
        change(&mut record);
        if record != before {
            let edits = vec![record.to_edit(self.settings.entries())];
            self.settings.request(OWN_TICKET, edits, &mut self.context);
        }
    }

    /// CLUSTER AUTOPILOT DRAIN and UNDRAIN.
    pub(super) fn set_draining(&mut self, id: NodeId, is_wanted: bool) -> Result<(), CommandError> {
        if !self.is_autopilot_on() || self.voters.cluster_id.is_none() {
            return Err(CommandError::NoAutopilot);
        }
        self.read_record().map_err(CommandError::UnreadableAutopilotRecord)?;
        let members: Vec<NodeId> = self.nodes.members().map(|node| node.id).collect();
        self.change_record(|record| {
            record.prune_drains(&members);
            if is_wanted {
                record.draining.insert(id);
            } else {
                record.draining.remove(&id);
            }
        });
        Ok(())
    }
}
