//! Builds the planner's input from the table of nodes and the members' reports.

use super::{DEFAULT_REPLICAS, DEFAULT_SHARDS};
use crate::autopilot::message::{Report, Trouble};
use crate::core::Cluster;
use crate::node::Node;
use crate::ownership::entry::Owner;
use std::collections::{BTreeMap, BTreeSet};
use tessera_plan::shape::{Absence, Condition, Usage, Wanted};
use tessera_plan::{Member, Memory, SlotUsage};
use tessera_slot::NodeId;

/// A draining node is dead after at most this many milliseconds as failed.
const DRAINED_DEAD_AFTER: u64 = 10_000;
/// No figure of a report counts for more than this, so that sums cannot overflow.
const LARGEST_FIGURE: u64 = 1 << 48;

type Reports = BTreeMap<NodeId, Report>;

/// The cluster, as the planner takes it.
pub(super) struct Observation {
    /// The members' names, sorted.
    pub(super) ids: Vec<NodeId>,
    pub(super) members: Vec<Member>,
    pub(super) conditions: Vec<Condition>,
    pub(super) wanted: Wanted,
    /// The directive for which the members have different values.
    pub(super) disputed: Option<&'static str>,
}

/// The value that all have; the outer `None` if they differ.
fn common<T: Ord>(values: impl Iterator<Item = Option<T>>) -> Option<Option<T>> {
    let mut values: BTreeSet<_> = values.collect();
    (values.len() <= 1).then(|| values.pop_first().flatten())
}

impl Cluster {
    pub(super) fn observe(&self, reports: &Reports) -> Observation {
        let mut troubles: BTreeMap<NodeId, Vec<Trouble>> = BTreeMap::new();
        for trouble in reports.values().flat_map(|report| &report.troubles) {
            troubles.entry(trouble.id).or_default().push(*trouble);
        }
        // Gossip does not tell a newcomer of members that have lost their address.
        let is_forgotten = |id: &NodeId| self.is_retired(*id) || self.forgotten.contains(*id);
        let unknown = troubles.keys().copied().filter(|id| !is_forgotten(id));
        let ids: BTreeSet<NodeId> = self.nodes.members().map(|it| it.id).chain(unknown).collect();
        let ids = Vec::from_iter(ids);
        let serving: Vec<&Report> = reports.values().filter(|report| report.slots > 0).collect();
        let is_durable = serving.iter().any(|report| report.is_durable);
        let now = self.context.now();
        let counted: Option<Vec<&Vec<NodeId>>> =
            serving.iter().map(|it| it.counted.as_ref()).collect();
        let counted: Option<BTreeSet<NodeId>> =
            counted.map(|lists| lists.into_iter().flatten().copied().collect());
        let targets: BTreeSet<NodeId> = reports.values().filter_map(|it| it.exports_to).collect();
        let primaries = self.nodes.iter().filter(|node| node.serves_slots());
        let shards: BTreeSet<NodeId> = primaries.map(|node| node.shard.0).collect();
        let releasing = self.releasing_shards();
        let unsynced = self.autopilot.leader.as_ref().map(|leader| &leader.unsynced);
        let mut conditions = Vec::new();
        for &id in &ids {
            let troubles = troubles.get(&id).map_or(&[][..], Vec::as_slice);
            let mut condition = match self.nodes.get(id).zip(reports.get(&id)) {
                Some((node, report)) => live_condition(node, report, is_durable),
                None => self.absent_condition(id, troubles, &shards, &releasing),
            };
            condition.is_witness = self.electorate().names(id)
                || self.settings.has_witness(id)
                || counted.as_ref().is_none_or(|all| all.contains(&id));
            condition.is_stable &= troubles.len() < (reports.len() / 2).max(1);
            let history = &self.autopilot.history;
            condition.is_on_sick_host =
                self.nodes.get(id).is_some_and(|node| history.is_on_sick_host(node, now));
            condition.is_busy |= targets.contains(&id);
            condition.cannot_sync = unsynced.is_some_and(|it| it.cannot_sync(id));
            condition.has_failed_to_sync = unsynced.is_some_and(|it| it.has_failed(id));
            condition.is_draining = self.is_draining(id);
            conditions.push(condition);
        }
        let members = ids.iter().map(|id| self.planned_member(*id, &ids, reports)).collect();
        let (wanted, disputed) = self.wanted_shape(&ids, reports);
        Observation { ids, members, conditions, wanted, disputed }
    }

    /// The sources of undecided handovers. They do not list those slots, but may get them back.
    fn releasing_shards(&self) -> BTreeSet<NodeId> {
        let sources =
            self.open.versions.table().iter().filter_map(|(_, entry)| match entry.owner {
                Owner::Released { from, .. } => Some(from.0),
                Owner::Shard(_) | Owner::ByEpoch(_) => None,
            });
        sources.collect()
    }

    /// A node that has returned just as it was forgotten must leave as well.
    fn is_draining(&self, id: NodeId) -> bool {
        self.autopilot.record.draining.contains(&id) || self.is_retired(id)
    }

    fn planned_member(&self, id: NodeId, ids: &[NodeId], reports: &Reports) -> Member {
        let absent = Member { place: self.place_of(id), is_down: true, ..Member::default() };
        let Some(node) = self.nodes.get(id) else { return absent };
        let index = |id: NodeId| ids.binary_search(&id).ok();
        // A replica of an unknown primary is given as its own.
        let primary = node.primary().and_then(index).or(index(id));
        Member {
            host: node.host(),
            zone: node.announced.zone.clone(),
            is_arbiter: node.announced.is_arbiter,
            replica_of: if node.is_replica() { primary } else { None },
            slots: node.slots.set().clone(),
            is_down: !reports.contains_key(&id),
            ..absent
        }
    }

    /// Each member has seen a part of the absence, since it may have restarted or joined meanwhile.
    /// `serving` are the shards that have slots, and `releasing` those that may get some back.
    fn absent_condition(
        &self,
        id: NodeId,
        troubles: &[Trouble],
        serving: &BTreeSet<NodeId>,
        releasing: &BTreeSet<NodeId>,
    ) -> Condition {
        let is_superseded = troubles.iter().any(|trouble| trouble.is_superseded);
        let down_for = troubles.iter().filter_map(|trouble| trouble.down_for).max();
        let failed_for = troubles.iter().filter_map(|trouble| trouble.failed_for).max();
        let mut limit = self.context.config().autopilot.map_or(u64::MAX, |it| it.replace_after);
        if self.is_draining(id) {
            limit = limit.min(DRAINED_DEAD_AFTER);
        }
        let is_overdue = failed_for.is_some_and(|millis| millis >= limit || is_superseded);
        let absence = match self.reaches(id) || self.is_retired(id) {
            true => Absence::default(),
            false if is_superseded => Absence { duration: u64::MAX, is_dead: is_overdue },
            false => Absence { duration: down_for.unwrap_or(0), is_dead: is_overdue },
        };
        // A node makes up the shard of a member that it has never reached.
        let own = self.nodes.get(id).map(|node| node.shard.0);
        let mut shards = own.into_iter().chain(troubles.iter().map(|trouble| trouble.shard));
        let is_busy = shards.clone().any(|shard| releasing.contains(&shard));
        let shard = shards.find(|shard| serving.contains(shard)).unwrap_or(id);
        Condition { shard, absence, is_busy, ..Condition::default() }
    }

    fn wanted_shape(&self, ids: &[NodeId], reports: &Reports) -> (Wanted, Option<&'static str>) {
        let record = &self.autopilot.record;
        let has_say = |id: NodeId| self.nodes.get(id).is_some_and(|it| !it.announced.is_arbiter);
        let shapes = || reports.iter().filter(|it| has_say(*it.0)).filter_map(|it| it.1.shape);
        let shards = common(shapes().map(|shape| shape.0.filter(|shards| *shards > 0)));
        let replicas = common(shapes().map(|shape| shape.1));
        let disputed = match (shards, replicas) {
            (None, _) => Some("cluster-shards"),
            (_, None) => Some("cluster-replicas"),
            _ => None,
        };
        let is_formed = self.is_formed();
        let index = |id: NodeId| ids.binary_search(&id).ok();
        let primaries = reports.values().filter(|report| report.slots > 0 || !is_formed);
        let wanted = Wanted {
            shards: shards.flatten().or((!is_formed).then_some(DEFAULT_SHARDS)).map(usize::from),
            replicas: replicas.flatten().unwrap_or_else(|| self.present_replicas()).into(),
            least_replicas: primaries.map(|it| it.least_replicas).max().unwrap_or(0).into(),
            keeps_surplus: replicas.flatten().is_none(),
            is_formed,
            resizing_to: record.resizing_to.map(usize::from),
            relocation: record.relocation.and_then(|(old, new)| index(old).zip(index(new))),
            balances: reports
                .iter()
                .filter(|it| has_say(*it.0))
                .all(|(_, report)| report.activity.is_some_and(|activity| activity.balances)),
        };
        (wanted, disputed)
    }

    /// Whether the slots have ever been assigned.
    pub(super) fn is_formed(&self) -> bool {
        let is_recorded =
            self.voters.cluster_id.is_some() && self.autopilot.record.replicas.is_some();
        is_recorded || self.nodes.size() > 0
    }

    /// The replicas that a shard gets without `cluster-replicas`: at first the median.
    pub(super) fn present_replicas(&self) -> u8 {
        if !self.is_formed() {
            return DEFAULT_REPLICAS;
        }
        self.autopilot.record.replicas.unwrap_or_else(|| {
            let count =
                |primary: &Node| self.nodes.iter().filter(|it| it.shard == primary.shard).count();
            let mut copies: Vec<usize> =
                self.nodes.iter().filter(|node| node.serves_slots()).map(count).collect();
            copies.sort_unstable();
            u8::try_from(copies[copies.len() / 2] - 1).unwrap_or(u8::MAX)
        })
    }
}

fn live_condition(node: &Node, report: &Report, is_durable: bool) -> Condition {
    let [used, data, limit] = report.memory.map(|bytes| bytes.min(LARGEST_FIGURE));
    let activity = report.activity.unwrap_or_default();
    let figures = |&(slot, bytes, load): &(_, u64, u64)| {
        (slot, SlotUsage { bytes: bytes.min(LARGEST_FIGURE), load: load.min(LARGEST_FIGURE) })
    };
    let usage = match &report.usage {
        Some(usage) => Usage::Known(usage.iter().map(figures).collect()),
        None if report.activity.is_some() => Usage::Pending,
        None => Usage::Unknown,
    };
    // The table has news that the report lacks, or the reverse.
    let has_changed = usize::from(report.slots) != node.slots.len()
        || report.is_ready && report.primary != node.primary();
    Condition {
        shard: node.shard.0,
        joined_ago: report.joined_ago,
        is_stable: report.is_stable,
        is_ready: report.is_ready && !has_changed,
        // A shard has durable writes only while its primary asks for them.
        is_eligible: report.is_eligible && (report.is_durable || !is_durable),
        hindrance: report.hindrance,
        is_out_of_sync: node.reported.is_out_of_sync,
        is_empty: report.is_empty,
        is_busy: report.is_busy || has_changed,
        memory: Memory { used, data, limit, evicts: activity.evicts },
        load: activity.load.min(LARGEST_FIGURE),
        usage,
        is_backing_up: activity.is_backing_up,
        ..Condition::default()
    }
}
