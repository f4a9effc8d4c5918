//! This node's own state, from the driver and for the leader.

use crate::autopilot::message::{Activity, Report};
use crate::core::Cluster;
use crate::node::Node;
use crate::ownership::entry::Owner;
use crate::{DataRequest, DataStatus, Hindrance, OPERATOR_PAUSE};
use tessera_slot::{Impairment, Millis, SLOT_COUNT};

impl Cluster {
    /// Autopilot's wishes; `None` if it is off. The reply is [`Event::Data`](crate::Event::Data).
    /// Keys must be counted only when all effects so far have been carried out.
    pub fn data_request(&self) -> Option<DataRequest> {
        self.is_autopilot_on().then(|| DataRequest {
            counts_keys: self.gets_no_keys() && !self.is_empty_primary(),
            usage_age: self.autopilot.usage_wanted.map(|at| self.context.now().since(at)),
            export: self.autopilot.export.clone(),
        })
    }

    /// Takes the leader's wish for the figures of the slots.
    pub(super) fn want_usage(&mut self, max_age: Option<u64>) {
        let now = self.context.now();
        let max_age = max_age.filter(|_| self.nodes.me().serves_slots());
        self.autopilot.usage_wanted = max_age.map(|age| Millis(now.0.saturating_sub(age)));
        if max_age.is_none() {
            self.autopilot.data.usage = None;
        }
    }

    pub(in crate::core) fn take_data_status(&mut self, mut status: DataStatus) {
        let autopilot = &mut self.autopilot;
        if let Some((name, outcome)) = status.ended.take()
            && autopilot.export.take_if(|export| export.name == name).is_some()
        {
            autopilot.refusal = outcome.err();
        }
        status.has_keys = status.has_keys.or(autopilot.data.has_keys);
        autopilot.data = status;
    }

    /// Forgets what the driver has said of the data, as far as that may change.
    pub(in crate::core) fn doubt_data_status(&mut self) {
        // A resync replaces the indexes, and the driver says nothing while it loads.
        if self.nodes.me().is_replica() && !self.progress.is_up() {
            self.autopilot.data.hindrance.get_or_insert(Hindrance::Indexing);
        }
        if self.autopilot.data.has_keys.is_some() && !self.gets_no_keys() {
            self.autopilot.data.has_keys = None;
        }
    }

    fn gets_no_keys(&self) -> bool {
        let me = self.nodes.me();
        self.is_autopilot_on()
            && me.is_primary()
            && me.slots.is_empty()
            && self.in_sync.copy.incarnation().is_some()
            && self.open.importing().is_empty()
            && !self.autopilot.data.is_migrating
    }

    pub(super) fn is_empty_primary(&self) -> bool {
        self.autopilot.data.has_keys == Some(false) && self.gets_no_keys()
    }

    /// Whether this node has a majority, and sees a live primary for each slot.
    pub(in crate::core) fn are_slots_served(&self) -> bool {
        let serves = |node: &&Node| {
            let has_data = !node.reported.is_out_of_sync && !node.reported.is_loading;
            has_data && node.is_healthy() && self.reaches(node.id)
        };
        let owners = self.nodes.iter().filter(|node| !node.slots.is_empty());
        let served: usize = owners.filter(serves).map(|node| node.slots.len()).sum();
        let is_released = |owner| matches!(owner, Owner::Released { .. });
        let is_decided = self.open.versions.table().iter().all(|(_, it)| !is_released(it.owner));
        served == SLOT_COUNT && is_decided && !self.is_behind()
    }

    /// Whether this node's configuration and its clock let it become a primary.
    pub(super) fn is_eligible(&self) -> bool {
        let config = self.context.config();
        !config.replica_no_failover
            && config.autopilot.is_some_and(|it| it.is_sync_eligible)
            && !self.fitness.has_wrong_clock(&self.context)
    }

    /// Why this node could not serve clients as a primary, even if it is in sync.
    pub(super) fn hindrance(&self) -> Option<Hindrance> {
        let impairment =
            self.fitness.impairment(&self.context).map(|impairment| match impairment {
                Impairment::DiskError => Hindrance::DiskError,
                Impairment::SlowDisk => Hindrance::SlowDisk,
                Impairment::FewReplicas | Impairment::Restarted => Hindrance::FewReplicas,
                Impairment::WrongClock => Hindrance::WrongClock,
            });
        self.autopilot.data.hindrance.max(impairment)
    }

    /// Why this node does not fill its role: a primary must lead, and a replica must keep up.
    pub(super) fn unreadiness(&self) -> Option<&'static str> {
        let me = self.nodes.me();
        if self.in_sync.copy.incarnation().is_none() {
            return Some("this node is loading its data");
        }
        if !self.settings.is_current() {
            return Some("this node lacks the shared settings");
        }
        if me.is_primary() {
            let has_successor = |node: &Node| node.shard == me.shard && node.serves_slots();
            // A node that has just joined stays down for a moment, although nothing has failed.
            let has_outage = self.nodes.iter().any(|node| node.serves_slots() && node.has_failed());
            let is_settling = !self.state.is_ok() && !has_outage && self.nodes.size() > 0;
            let is_unsure = match me.serves_slots() {
                true => self.withholds_data(),
                false => is_settling || self.nodes.others().any(has_successor),
            };
            // Slots that came now would not be served.
            let is_behind = self.is_behind() && self.nodes.size() > 0;
            let leads =
                !is_unsure && !is_behind && self.in_sync.can_commit(&self.nodes, &self.context);
            return (!leads && !me.announced.is_arbiter).then_some("this node does not lead yet");
        }
        let primary = me.primary().and_then(|id| self.nodes.get(id));
        let primary = primary.filter(|it| it.address.ip.is_some());
        let expected = primary.map(|it| it.reported.samples.replicated_by(self.context.now()));
        let has_all = self.in_sync.is_member(me.id)
            || expected.is_some_and(|offset| self.progress.offset() >= offset);
        if !self.progress.is_up() || !has_all || primary.is_none() {
            return Some("this replica has not caught up with its primary");
        }
        let config = self.context.config().autopilot?;
        let primary = me.primary().and_then(|id| self.nodes.get(id));
        let has_place = config.is_sync_eligible
            && self.in_sync.size() <= config.most_in_sync
            && !primary.is_some_and(|primary| primary.status.leaves_out);
        let is_awaited = has_place && self.in_sync.is_out_of_sync(me.id);
        is_awaited.then_some("this replica is not in the in-sync set yet")
    }

    /// Whether this node takes part in a failover or a move of slots, or has just done so.
    pub(super) fn is_changing(&self) -> bool {
        let data = &self.autopilot.data;
        let moves_slots = data.is_migrating
            || self.autopilot.export.is_some()
            || !self.open.undecided.all().is_empty();
        self.manual.is_under_way()
            || self.nodes.me().is_primary() && moves_slots && !self.in_sync.is_unsure()
            || self.gets_no_keys() && data.has_keys.is_none()
    }

    pub(super) fn is_operated(&self) -> bool {
        let has_open_slots = !self.open.importing().is_empty() || !self.open.migrating().is_empty();
        let is_recent = |at| self.context.now().since(at) < OPERATOR_PAUSE;
        self.nodes.me().is_primary() && has_open_slots
            || self.autopilot.data.is_operated
            || self.autopilot.operated_at.is_some_and(is_recent)
    }

    /// The reply to the poll with this stamp; `None` if autopilot is off.
    pub(super) fn report(&self, poll: u64) -> Option<Report> {
        let config = self.context.config().autopilot?;
        let now = self.context.now();
        let me = self.nodes.me();
        let autopilot = &self.autopilot;
        let memory = autopilot.data.memory;
        let export_target = autopilot.export.as_ref().map(|export| export.target);
        Some(Report {
            poll,
            stamp: now.0,
            shape: self.settings.is_current().then_some((config.shards, config.replicas)),
            least_replicas: config.least_replicas,
            primary: me.primary(),
            slots: me.slots.len() as u16,
            memory: [memory.used, memory.data, memory.limit],
            joined_ago: autopilot.joined_at.map(|at| now.since(at)),
            is_stable: autopilot.history.is_stable(now),
            is_ready: self.unreadiness().is_none(),
            is_eligible: self.is_eligible(),
            hindrance: self.hindrance(),
            is_durable: self.in_sync.would_be_durable(self.context.config()),
            is_empty: self.is_empty_primary(),
            is_busy: self.is_changing(),
            is_operated: self.is_operated(),
            exports_to: export_target.or_else(|| self.proposed_target()),
            dismissed: self.in_sync.dismissed(now),
            counted: self.in_sync.is_committed().then(|| self.in_sync.counted()),
            refusal: autopilot.refusal.clone(),
            troubles: autopilot.history.troubles(&self.nodes, now),
            unix_time: Some(self.context.clocks().unix.0),
            slow_transfers: autopilot.data.slow_transfers.clone(),
            activity: Some(Activity {
                balances: config.balances,
                evicts: memory.evicts,
                is_backing_up: autopilot.data.is_backing_up,
                load: autopilot.data.load,
            }),
            usage: autopilot.data.usage.as_ref().map(|usage| {
                usage.iter().map(|(slot, usage)| (*slot, usage.bytes, usage.load)).collect()
            }),
        })
    }
}
