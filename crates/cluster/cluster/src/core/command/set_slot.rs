//! SETSLOT.

use super::context::{
    CommandContext, CommandResult, integer, node_named, ok, printable, refuse_arbiter, slot,
    unknown_node,
};
use super::error::CommandError;
use crate::context::Step;
use crate::core::Cluster;
use crate::ownership::placement::primary_of;
use crate::{LogLevel, Now};
use std::task::Poll;
use tessera_slot::{NodeId, Slot, SlotSet};

/// How long replicas may take to hear of a SETSLOT, in milliseconds, where no TIMEOUT is given.
const REPLICAS_TIMEOUT: u64 = 2000;

/// The change that SETSLOT requests for a slot.
enum Order {
    Migrate(NodeId),
    Import(NodeId),
    Close,
    Give(NodeId),
    /// A replicated NODE that a failover has outdated. Gossip tells the owner.
    Ignore,
}

/// A SETSLOT that can be carried out.
struct SetSlot {
    slot: Slot,
    order: Order,
    timeout: u64,
}

impl Cluster {
    /// Whether a SETSLOT (`argv[0]` is its name) can be carried out, to be asked before replicas
    /// are notified of it. Gives how long these may take, in milliseconds; 0: any time.
    ///
    /// # Errors
    /// The reply to the command, if it cannot.
    pub fn check_set_slot(
        &self,
        context: &CommandContext<'_>,
        argv: &[&[u8]],
    ) -> Result<u64, CommandError> {
        parse(self, context, &argv[1..]).map(|wanted| wanted.timeout)
    }

    /// Hands the slot of a SETSLOT NODE over, if that is called for (`argv[0]` is its name). The
    /// caller asks again while this is pending, and then runs the command. Drain
    /// [`Cluster::poll_batch`] afterward.
    pub fn hand_slot_over(
        &mut self,
        now: Now,
        context: &CommandContext<'_>,
        argv: &[&[u8]],
    ) -> Poll<Result<(), CommandError>> {
        self.context.set_now(now);
        let SetSlot { slot, order: Order::Give(to), timeout } = parse(self, context, &argv[1..])?
        else {
            return Poll::Ready(Ok(()));
        };
        let progress = self.poll_handover(slot, to, timeout);
        self.settle();
        progress
    }
}

pub(super) fn set(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    argv: &[&[u8]],
) -> CommandResult {
    let SetSlot { slot, order, .. } = parse(cluster, context, argv)?;
    if ends_defense(cluster, slot, &order) {
        cluster.open.stop_defending(&SlotSet::from_iter([slot]));
    }
    match order {
        Order::Migrate(to) => {
            let text = format!("Migrating slot {slot} to node {}", cluster.nodes.name_of(to));
            cluster.context.log(LogLevel::Notice, text);
            cluster.open.migrate(slot, to);
            cluster.prepare_handover(to);
        }
        Order::Import(from) => {
            let text = format!("Importing slot {slot} from node {}", cluster.nodes.name_of(from));
            cluster.context.log(LogLevel::Notice, text);
            cluster.open.import(slot, from);
            cluster.prepare_handover(from);
        }
        Order::Close => {
            cluster.context.log(LogLevel::Notice, format!("Marking slot {slot} stable"));
            if context.by_primary && context.keyspace.keys_in_slot(slot) > 0 {
                // A replica that has restarted may have got the keys without the IMPORTING.
                cluster.orphans.spare(slot);
            }
            cluster.open.end_import(slot);
            cluster.open.end_migration(slot);
        }
        Order::Ignore => {}
        Order::Give(to) => assign(cluster, context, slot, to)?,
    }
    cluster.context.changed_durably();
    ok()
}

/// Whether an order shows that a slot which was given to this shard is not to stay here.
fn ends_defense(cluster: &Cluster, slot: Slot, order: &Order) -> bool {
    let mine = cluster.nodes.me().primary().unwrap_or(cluster.id());
    match *order {
        Order::Migrate(to) => cluster.open.defended_against(to).is_some(),
        Order::Import(_) => true,
        Order::Ignore => false,
        Order::Close => !cluster.nodes.get(mine).is_some_and(|node| node.slots.contains(slot)),
        Order::Give(to) => to != mine,
    }
}

/// Reads a SETSLOT, and checks that it fits what this node knows.
fn parse(
    cluster: &Cluster,
    context: &CommandContext<'_>,
    argv: &[&[u8]],
) -> Result<SetSlot, CommandError> {
    if cluster.nodes.me().is_replica() && !context.by_primary {
        return Err(CommandError::SetSlotOnReplica);
    }
    let slot = slot(argv[0])?;
    let action = argv[1].to_ascii_lowercase();
    let (order, options) = match (action.as_slice(), argv.get(2)) {
        (b"migrating", Some(name)) => (target(cluster, context, slot, name)?, &argv[3..]),
        (b"importing", Some(name)) => (source(cluster, context, slot, name)?, &argv[3..]),
        (b"stable", _) => (Order::Close, &argv[2..]),
        (b"node", Some(name)) => (owner(cluster, context, slot, name)?, &argv[3..]),
        _ => {
            return Err(CommandError::InvalidAction);
        }
    };
    match order {
        Order::Migrate(to) | Order::Give(to) if !context.by_primary => refuse_arbiter(cluster, to)?,
        Order::Import(_) => refuse_arbiter(cluster, cluster.id())?,
        _ => {}
    }
    Ok(SetSlot { slot, order, timeout: timeout(options)? })
}

fn timeout(options: &[&[u8]]) -> Result<u64, CommandError> {
    let timeout = options.iter().position(|option| option.eq_ignore_ascii_case(b"timeout"));
    let Some(position) = timeout else { return Ok(REPLICAS_TIMEOUT) };
    match options.get(position + 1).map(|value| integer(value)) {
        None => Err(CommandError::MissingTimeout),
        Some(None) => Err(CommandError::InvalidTimeout),
        Some(Some(value)) => u64::try_from(value).map_err(|_| CommandError::NegativeTimeout),
    }
}

/// A node that slots may move from or to.
fn peer(
    cluster: &Cluster,
    context: &CommandContext<'_>,
    name: &[u8],
) -> Result<NodeId, CommandError> {
    let Some(id) = node_named(cluster, name) else {
        return Err(CommandError::UnknownPeer(printable(name)));
    };
    // A replica with an old view must open the slot too, since it may take the move over.
    // It may even have won an election while the order was on its way.
    primary(cluster, id).or_else(|error| context.by_primary.then_some(id).ok_or(error))
}

fn primary(cluster: &Cluster, id: NodeId) -> Result<NodeId, CommandError> {
    let Some(node) = cluster.nodes.get(id).filter(|node| node.is_replica()) else { return Ok(id) };
    // A replica may hear of a failover earlier or later than its primary, which has accepted the
    // order. It takes the node's shard for the one that is meant.
    let is_primary = |id: &NodeId| cluster.nodes.get(*id).is_some_and(|node| !node.is_replica());
    let of_shard = || primary_of(&cluster.nodes, node.shard).map(|primary| primary.id);
    let meant = node.primary().filter(is_primary).or_else(of_shard);
    meant.filter(|_| cluster.nodes.me().is_replica()).ok_or(CommandError::TargetNotPrimary)
}

fn target(
    cluster: &Cluster,
    context: &CommandContext<'_>,
    slot: Slot,
    name: &[u8],
) -> Result<Order, CommandError> {
    let me = cluster.nodes.me();
    if !context.by_primary && !me.slots.contains(slot) {
        return Err(CommandError::NotOwner(slot));
    }
    if !context.by_primary && cluster.open.undecided.all().contains(slot) {
        return Err(CommandError::HandedOver(slot));
    }
    let to = peer(cluster, context, name)?;
    if to == me.id {
        return Err(CommandError::MigratesToItself);
    }
    Ok(Order::Migrate(to))
}

fn source(
    cluster: &Cluster,
    context: &CommandContext<'_>,
    slot: Slot,
    name: &[u8],
) -> Result<Order, CommandError> {
    if !context.by_primary && cluster.nodes.me().slots.contains(slot) {
        return Err(CommandError::AlreadyOwner(slot));
    }
    let from = peer(cluster, context, name)?;
    if context.by_primary {
        return Ok(Order::Import(from));
    }
    if cluster.open.undecided.all().contains(slot) {
        return Err(CommandError::HandedOver(slot));
    }
    let has_left = cluster.open.versions.binding().contains(slot) && cluster.orphans.is_due(slot);
    let is_kept = has_left || cluster.open.kept_slots().contains(slot);
    if is_kept && context.keyspace.keys_in_slot(slot) > 0 {
        // The keys that this node still has would count as imported.
        return Err(CommandError::HandedOver(slot));
    }
    if cluster.in_sync.is_on() && cluster.nodes.is_mixed() && has_missed_move(cluster, slot, from) {
        return Err(CommandError::UnheardClaim(slot));
    }
    Ok(Order::Import(from))
}

/// Whether this primary is to begin an import from a shard that it has not heard claim the slot.
/// Its epoch for the slot might not beat the older claims that are still on their way.
fn has_missed_move(cluster: &Cluster, slot: Slot, from: NodeId) -> bool {
    let (nodes, open) = (&cluster.nodes, &cluster.open);
    let Some(owner) = nodes.others().find(|node| node.slots.contains(slot)) else { return false };
    let is_heard = nodes.same_shard(owner.id, from) && !open.promised.contains(slot);
    nodes.me().is_primary() && !is_heard && !open.importing().contains_key(&slot)
}

fn owner(
    cluster: &Cluster,
    context: &CommandContext<'_>,
    slot: Slot,
    name: &[u8],
) -> Result<Order, CommandError> {
    let id = node_named(cluster, name).ok_or_else(|| unknown_node(name))?;
    if context.by_primary && cluster.nodes.me().is_primary() && !cluster.nodes.is_mixed() {
        return Ok(Order::Ignore);
    }
    let id = match primary(cluster, id) {
        Err(_) if context.by_primary => return Ok(Order::Ignore),
        found => found?,
    };
    let me = cluster.nodes.me();
    let may_not_claim = cluster.may_be_replaced() || cluster.open.has_provisional_claim();
    if id == me.id && may_not_claim && cluster.open.importing().contains_key(&slot) {
        // It would claim the slot by an epoch that may be older than the present owner's.
        return Err(CommandError::NotCaughtUp);
    }
    if me.slots.contains(slot) && id != me.id && context.keyspace.keys_in_slot(slot) != 0 {
        return Err(CommandError::HoldsKeys(slot));
    }
    Ok(Order::Give(id))
}

/// SETSLOT NODE, after [`Cluster::hand_slot_over`].
fn assign(
    cluster: &mut Cluster,
    context: &CommandContext<'_>,
    slot: Slot,
    to: NodeId,
) -> Result<(), CommandError> {
    let slots = SlotSet::from_iter([slot]);
    let is_durable = cluster.in_sync.is_on();
    if is_durable && cluster.handover_peer(slot, to).is_some() {
        return Err(CommandError::NotHandedOver(slot));
    }
    let me = cluster.nodes.me();
    // A durable replica may not have heard the entry yet.
    let awaits_entry = is_durable && me.is_replica() && !cluster.nodes.is_mixed();
    let is_for_me = to == me.id;
    if is_for_me && !cluster.nodes.assigned().contains(slot) {
        // CLUSTER FORGET would have closed the import, so the source's shard is only failing over.
        if is_durable && cluster.open.importing().contains_key(&slot) && !cluster.nodes.is_mixed() {
            return Err(CommandError::NotHandedOver(slot));
        }
        cluster.override_owner(&slots);
    } else if is_for_me != me.slots.contains(slot) {
        cluster.move_by_epoch(&slots);
    }
    let has_entry = cluster.open.versions.binding().contains(slot)
        || cluster.open.undecided.proposed.contains(slot);
    if !has_entry && !awaits_entry {
        give(cluster, context, slot, to);
    } else if context.keyspace.keys_in_slot(slot) == 0 {
        cluster.open.end_migration(slot);
    }
    Ok(())
}

/// A slot has another owner by Redis' rule. A replica learns so from its primary, before that one
/// does the same itself.
fn give(cluster: &mut Cluster, context: &CommandContext<'_>, slot: Slot, to: NodeId) {
    let me = cluster.nodes.me();
    let (is_primary, mine) = (me.is_primary(), me.primary().unwrap_or(me.id));
    let owned = |cluster: &Cluster| {
        cluster.nodes.get(mine).map_or(SlotSet::EMPTY, |node| node.slots.set().clone())
    };
    let was_mine = owned(cluster).contains(slot);
    let keys = context.keyspace.keys_in_slot(slot);
    cluster.ownership().give_slot(slot, to, keys);
    if was_mine != (to == mine) {
        cluster.open.note_unversioned_move(&cluster.nodes);
    }
    if was_mine && to != mine && owned(cluster).is_empty() {
        leave_empty(cluster, to);
    }
    let former = if to == mine { cluster.open.end_import(slot) } else { None };
    if let Some(former) = former {
        cluster.open.defend(&cluster.nodes, former, &SlotSet::from_iter([slot]));
    }
    if !is_primary {
        return;
    }
    if former.is_some() {
        // The new owner must win over the old one's claim.
        if cluster.ownership().bump_epoch() {
            let text = format!("ConfigEpoch updated after importing slot {slot}");
            cluster.context.log(LogLevel::Notice, text);
        }
        cluster.broadcast_pong(|_| true);
        cluster.ask_former_owners();
    } else if was_mine != (to == mine) {
        cluster.context.want(Step::Announce);
    }
}

/// This shard has given its last slot away.
fn leave_empty(cluster: &mut Cluster, to: NodeId) {
    let name = cluster.nodes.name_of(to);
    if cluster.context.config().migrates() {
        let text = format!(
            "Lost my last slot during slot migration. Reconfiguring myself as a replica of {name}"
        );
        cluster.context.log(LogLevel::Notice, text);
        cluster.become_replica_of(to);
    } else {
        let text = format!("My last slot was migrated to node {name}. I am now an empty primary.");
        cluster.context.log(LogLevel::Notice, text);
    }
}
