//! Tells the driver what has changed for commands: slot states, the routing view, the role.

use crate::context::Context;
use crate::node::{Exclusion, Role, ShardId};
use crate::nodes::Nodes;
use crate::ownership::open_slots::OpenSlots;
use crate::slot_sets::{minus, ranges, union};
use crate::{ClientWay, ClusterConfig, ClusterState, Effect, NodeView, RoutingView, ViewRole};
use std::net::IpAddr;
use std::sync::Arc;
use tessera_slot::{Epoch, NodeId, Slot, SlotRange, SlotState};

/// The state that was last reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct Published {
    slots: Vec<(SlotRange, SlotState)>,
    view: Option<Arc<RoutingView>>,
    following: Option<(NodeId, Option<IpAddr>, u16)>,
    /// The shard whose data this node has. A node that changes its shard has that of the old one
    /// until it is in sync with its new primary.
    data_of: Option<ShardId>,
    /// A primary, and the replica that this node replicates in its place.
    source: Option<(NodeId, NodeId)>,
}

impl Published {
    /// The picture that commands are routed by now.
    pub(crate) fn view(&self) -> Option<&Arc<RoutingView>> {
        self.view.as_ref()
    }

    /// This replica is in sync with its primary.
    pub(crate) fn note_in_sync(&mut self, nodes: &Nodes) {
        self.data_of = Some(nodes.me().shard);
    }

    /// Names a replica to be replicated in place of its primary. True if that is a change.
    pub(crate) fn set_source(&mut self, source: Option<(NodeId, NodeId)>) -> bool {
        std::mem::replace(&mut self.source, source) != source
    }

    pub(crate) fn publish(
        &mut self,
        nodes: &Nodes,
        open: &OpenSlots,
        state: ClusterState,
        context: &mut Context,
    ) {
        self.publish_slots(slot_states(nodes, open), context);
        self.publish_view(build_view(nodes, open, state, context.config()), context);
        self.publish_role(nodes, context);
    }

    fn publish_slots(&mut self, now: Vec<(SlotRange, SlotState)>, context: &mut Context) {
        let mut changed = Vec::new();
        for (range, state) in &now {
            push_differences(&mut changed, *range, *state, &self.slots);
        }
        if !changed.is_empty() {
            context.push(Effect::SetSlots(changed));
            self.slots = now;
        }
    }

    fn publish_view(&mut self, view: RoutingView, context: &mut Context) {
        if self.view.as_deref() != Some(&view) {
            let view = Arc::new(view);
            self.view = Some(Arc::clone(&view));
            context.push(Effect::Routing(view));
        }
    }

    /// Follows the primary, or stops following. Derived from the role, so that no path forgets it.
    fn publish_role(&mut self, nodes: &Nodes, context: &mut Context) {
        let shard = nodes.me().shard;
        let Some(primary) = nodes.me().primary() else {
            self.data_of = Some(shard);
            if nodes.me().is_primary() && self.following.take().is_some() {
                context.push(Effect::Promote);
            }
            return;
        };
        let primary = self.source.filter(|(of, _)| *of == primary).map_or(primary, |(_, id)| id);
        let Some(node) = nodes.get(primary) else { return };
        let is_duplicate = nodes.me().failover.exclusion == Some(Exclusion::Duplicate);
        let host = if is_duplicate { None } else { node.address.ip };
        let is_followed = self.following.is_some_and(|(followed, ..)| followed == primary);
        if node.address.ip.is_none() && is_followed && !is_duplicate {
            return;
        }
        let port = node.address.client_port(context.config().tls_replication);
        let target = (primary, host, port);
        if self.following != Some(target) {
            self.following = Some(target);
            let from_elsewhere = *self.data_of.get_or_insert(shard) != shard;
            context.push(Effect::Follow { primary, host, port, from_elsewhere });
        }
    }
}

/// The state of every slot, as maximal ranges in ascending order.
fn slot_states(nodes: &Nodes, open: &OpenSlots) -> Vec<(SlotRange, SlotState)> {
    let mut owners: Vec<(SlotRange, NodeId)> = Vec::new();
    let mut provisional = open.provisional_slots();
    if nodes.me().is_primary() {
        provisional = union(&provisional, &open.undecided.all());
    }
    let is_any_provisional = !provisional.is_empty();
    for node in nodes.iter().filter(|node| !node.slots.is_empty()) {
        let settled = match is_any_provisional {
            true => &ranges(&minus(node.slots.set(), &provisional)),
            false => node.slots.ranges(),
        };
        owners.extend(settled.iter().map(|range| (*range, node.id)));
    }
    owners.extend(provisional.ranges().map(|range| (range, nodes.my_id())));
    owners.sort_unstable_by_key(|(range, _)| range.start);
    let mut states = Vec::new();
    let mut next = Some(Slot::MIN);
    for (range, owner) in owners {
        if let Some(gap) = gap_before(next, range.start) {
            add_states(&mut states, (nodes, open), gap, None);
        }
        match provisional.contains(range.start) {
            true => states.push((range, SlotState::Provisional)),
            false => add_states(&mut states, (nodes, open), range, Some(owner)),
        }
        next = Slot::new(range.end.number() + 1);
    }
    if let Some(start) = next {
        add_states(&mut states, (nodes, open), SlotRange { start, end: Slot::MAX }, None);
    }
    states
}

/// Adds a range with one owner, cut where single slots are on the move.
fn add_states(
    states: &mut Vec<(SlotRange, SlotState)>,
    (nodes, open): (&Nodes, &OpenSlots),
    range: SlotRange,
    owner: Option<NodeId>,
) {
    let me = nodes.me();
    let mine = owner == Some(me.id);
    let base = if mine { SlotState::Served } else { SlotState::Remote { owner } };
    let moving = if mine { open.migrating() } else { open.importing() };
    let mut start = range.start;
    for (&slot, &node) in moving.range(range.start..=range.end) {
        let state = match mine {
            true => SlotState::Migrating { to: node },
            false if me.is_primary() => SlotState::Importing { from: node },
            false => continue,
        };
        if let Some(before) = gap_before(Some(start), slot) {
            states.push((before, base));
        }
        states.push((SlotRange { start: slot, end: slot }, state));
        match Slot::new(slot.number() + 1).filter(|next| *next <= range.end) {
            Some(next) => start = next,
            None => return,
        }
    }
    states.push((SlotRange { start, end: range.end }, base));
}

fn build_view(
    nodes: &Nodes,
    open: &OpenSlots,
    state: ClusterState,
    config: &ClusterConfig,
) -> RoutingView {
    let known: Vec<_> = nodes.iter().filter(|node| !node.in_handshake()).collect();
    let views = known.iter().map(|node| NodeView {
        id: node.id,
        ip: node.address.ip,
        port: node.address.port,
        tls_port: node.address.tls_port,
        hostname: node.announced.hostname.clone(),
        endpoints: [false, true].map(|ipv6| node.endpoint(config, ClientWay { tls: false, ipv6 })),
        for_clients: node.announced.for_clients.clone(),
        role: match node.role {
            Role::Replica { of } => ViewRole::Replica(of),
            Role::Primary | Role::Unknown => ViewRole::Primary,
        },
        failed: node.has_failed(),
        is_arbiter: node.announced.is_arbiter,
        has_slow_disk: node.status.has_slow_disk,
        is_inheriting: node.status.is_inheriting,
        is_stock: node.dialect.durable_writes == crate::node::Support::No,
        config_epoch: if node.slots.is_empty() { Epoch(0) } else { node.config_epoch },
    });
    let me = known.iter().position(|node| node.id == nodes.my_id());
    let me = me.expect("this node is in its own table and never in a handshake");
    let mut view = RoutingView::new(state, config.allow_reads_when_down, views.collect(), me);
    let claimed = union(&open.provisional_slots(), open.kept_slots());
    view.provisional = union(&claimed, &open.undecided.released());
    view.undecided = open.undecided.all();
    view.overdue = open.undecided.overdue.clone();
    for (index, node) in known.iter().enumerate() {
        for range in node.slots.ranges() {
            view.set_owner(*range, index);
        }
    }
    for (&slot, &to) in open.migrating() {
        view.set_open(slot, SlotState::Migrating { to });
    }
    for (&slot, &from) in open.importing() {
        view.set_open(slot, SlotState::Importing { from });
    }
    view
}

/// The range from `start` to the slot before `end`, if it is not empty.
fn gap_before(start: Option<Slot>, end: Slot) -> Option<SlotRange> {
    let start = start?;
    let last = Slot::new(end.number().checked_sub(1)?)?;
    (start <= last).then_some(SlotRange { start, end: last })
}

/// Adds those parts of a range whose state is another than before.
fn push_differences(
    changed: &mut Vec<(SlotRange, SlotState)>,
    range: SlotRange,
    state: SlotState,
    before: &[(SlotRange, SlotState)],
) {
    if before.is_empty() {
        changed.push((range, state));
        return;
    }
    let first = before.partition_point(|(old, _)| old.end < range.start);
    for (old, old_state) in &before[first..] {
        if old.start > range.end {
            break;
        }
        if *old_state != state {
            let start = old.start.max(range.start);
            let end = old.end.min(range.end);
            changed.push((SlotRange { start, end }, state));
        }
    }
}
