//! Repairs: slots whose move was interrupted, slots without owner, and slots with several.
//!
//! No key is lost by it: whoever has keys of a slot keeps or gives them, and nobody forgets them.
//! A slot that one node serves changes its owner only by an ordinary move, so clients can go on.

use std::collections::BTreeMap;

use tessera_slot::{Slot, SlotSet};

use super::moving::{MoveMode, move_slot};
use super::nodes::LiveCluster;
use super::{Context, Error, Obstacle, Question, downgrade, owners};
use crate::view::show_slots;

/// Refuses to repair a cluster without some of its primaries: what they have would be taken for
/// lost.
fn guard(cx: &Context<'_>, cluster: &LiveCluster) -> Result<(), Error> {
    let missing = cluster.missing_primaries();
    if missing == 0 || cx.options.ignores_unreachable {
        return Ok(());
    }
    let word = cx.primaries();
    cx.warn(&format!(
        "Fixing with {missing} unreachable {word} is dangerous: their slots would go to others, \
         and their data would be lost. If they are gone for good, use \
         --cluster-fix-with-unreachable-{word}."
    ));
    Err(Error::Unhealthy)
}

/// The primaries that have to do with an open slot, by their places.
struct OpenSlot {
    slot: Slot,
    migrating: Vec<usize>,
    importing: Vec<usize>,
    /// The nodes that serve it or have keys of it.
    holders: Vec<usize>,
}

/// Ends the move of a slot: forwards if its owner still sends clients to a target, else back.
pub(super) fn close(cx: &Context<'_>, cluster: &mut LiveCluster, slot: Slot) -> Result<(), Error> {
    guard(cx, cluster)?;
    cx.step(&format!("Fixing open slot {slot}"));
    owners::await_same_epoch(cluster)?;
    cluster.look_again()?;
    let open = look_at(cx, cluster, slot)?;
    let Some(owner) = owners::sole(cluster, slot) else {
        return close_without_owner(cx, cluster, &open);
    };
    let target = target_of(cx, cluster, &open, owner)?;
    // Keys on other nodes may be stale. They are left to the search for unreachable keys.
    let mut others = [&open.importing[..], &open.migrating[..]].concat();
    others.retain(|&at| at != owner && Some(at) != target);
    let source = cluster.nodes[owner].place();
    let Some(target) = target else {
        cx.step(&match open.importing.is_empty() {
            true => format!("Case 4: Closing slot {slot} on {source}"),
            false => format!("Case 2: Moving all the {slot} slot keys to its owner {source}"),
        });
        cluster.nodes[owner].close_slot(slot)?;
        gather(cx, cluster, slot, &others, owner)?;
        return close_on_replicas(cluster, slot);
    };
    downgrade::check(cx, cluster, [(owner, target)])?;
    let place = cluster.nodes[target].place();
    cx.step(&format!("Case 1: Moving slot {slot} from {source} to {place}"));
    // Another importer would claim the slot as soon as the source does not.
    for &at in &others {
        cluster.nodes[at].close_slot(slot)?;
    }
    move_slot(cx, cluster, (owner, target), slot, MoveMode::Shown)?;
    gather(cx, cluster, slot, &others, target)
}

/// Finds out who has something to do with a slot.
fn look_at(cx: &Context<'_>, cluster: &mut LiveCluster, slot: Slot) -> Result<OpenSlot, Error> {
    let holders = owners::of(cluster, slot)?;
    let mut open = OpenSlot { slot, migrating: Vec::new(), importing: Vec::new(), holders };
    for at in cluster.primaries() {
        let node = &cluster.nodes[at];
        if node.migrating.contains_key(&slot) {
            open.migrating.push(at);
        } else if node.importing.contains_key(&slot) {
            open.importing.push(at);
        }
    }
    for (nodes, state) in [(&open.migrating, "migrating"), (&open.importing, "importing")] {
        if !nodes.is_empty() {
            let places: Vec<String> = nodes.iter().map(|&at| cluster.nodes[at].place()).collect();
            cx.detail(format!("Set as {state} in: {}\n", places.join(",")));
        }
    }
    Ok(open)
}

/// The node that the owner is moving the slot to; `None` if the move has not begun on both sides.
fn target_of(
    cx: &Context<'_>,
    cluster: &LiveCluster,
    open: &OpenSlot,
    owner: usize,
) -> Result<Option<usize>, Error> {
    let Some(id) = cluster.nodes[owner].migrating.get(&open.slot) else { return Ok(None) };
    let has_begun = |at: usize| open.importing.contains(&at) || open.holders.contains(&at);
    match (cluster.find(id), &open.importing[..]) {
        (Some(named), _) if named != owner && has_begun(named) => Ok(Some(named)),
        // A replica may have replaced the target.
        (_, &[only]) => Ok(Some(only)),
        (None, _) if !cx.options.ignores_unreachable => {
            Err(Obstacle::TargetDown { slot: open.slot, id: id.clone() }.into())
        }
        _ => Ok(None),
    }
}

/// No node serves the open slot, or several do.
fn close_without_owner(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    open: &OpenSlot,
) -> Result<(), Error> {
    cx.step("No single clear owner for the slot, selecting an owner by # of keys...");
    let candidates = [&open.holders[..], &open.importing[..], &cluster.primaries()[..]].concat();
    if candidates.is_empty() {
        return Err(Obstacle::NoCandidate.into());
    }
    choose_owner(cx, cluster, open.slot, &candidates)
}

/// A slot can be open on a replica alone. Only a SETSLOT from its primary closes it there.
fn close_on_replicas(cluster: &mut LiveCluster, slot: Slot) -> Result<(), Error> {
    for at in 0..cluster.nodes.len() {
        let node = &cluster.nodes[at];
        let is_open = node.migrating.contains_key(&slot) || node.importing.contains_key(&slot);
        if is_open && let Some(primary) = node.primary.as_ref().and_then(|id| cluster.find(id)) {
            cluster.nodes[primary].close_slot(slot)?;
        }
    }
    Ok(())
}

/// Makes the keys reachable that `holder` has in a slot of `owner`. The search for multiple owners
/// gives the slot to the node with more keys, as redis-cli does.
pub(super) fn reunite(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    slot: Slot,
    holder: usize,
    owner: usize,
) -> Result<(), Error> {
    if cx.options.searches_owners
        && owners::with_most_keys(cluster, &[owner, holder], slot)? == Some(holder)
    {
        guard(cx, cluster)?;
        downgrade::check(cx, cluster, [(owner, holder)])?;
        owners::await_same_epoch(cluster)?;
        return move_slot(cx, cluster, (owner, holder), slot, MoveMode::Shown);
    }
    gather(cx, cluster, slot, &[holder], owner)
}

/// Moves the keys that other primaries have of a slot to its owner, and closes the slot on them.
fn gather(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    slot: Slot,
    others: &[usize],
    owner: usize,
) -> Result<(), Error> {
    let id = cluster.nodes[owner].id.clone();
    for &at in others {
        let node = &mut cluster.nodes[at];
        // A node that has lost its last slot is a replica by now.
        node.look_again()?;
        if !node.is_primary() {
            continue;
        }
        if node.count_keys(slot)? > 0 {
            // In this state it may still send keys of a slot that is not its own.
            node.set_slot(slot, "IMPORTING", &id)?;
            move_slot(cx, cluster, (at, owner), slot, MoveMode::KeysOnly)?;
        }
        cluster.nodes[at].close_slot(slot)?;
    }
    Ok(())
}

/// Gives owners to the slots that are not covered; gives how many. It asks first, always.
pub(super) fn cover(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    covered: &SlotSet,
) -> Result<usize, Error> {
    guard(cx, cluster)?;
    cx.step("Fixing slots coverage...");
    // For each slot the nodes that have keys of it.
    let (mut none, mut one, mut several) = (SlotSet::EMPTY, BTreeMap::new(), BTreeMap::new());
    let uncovered = Slot::all().filter(|slot| !covered.contains(*slot)).collect();
    for (slot, holders) in owners::of_each(cluster, &uncovered)? {
        match holders.as_slice() {
            [] => drop(none.insert(slot)),
            &[only] => drop(one.insert(slot, only)),
            more => drop(several.insert(slot, more.to_vec())),
        }
    }
    let mut fixed = 0;
    if !none.is_empty() {
        let text = "The following uncovered slots have no keys across the cluster:";
        cx.detail(format!("{text}\n{}\n", show_slots(&none)));
        if cx.operator.confirm(Question::CoverEmpty)? {
            cover_empty(cx, cluster, &none)?;
            fixed += none.len();
        }
    }
    if !one.is_empty() {
        let slots = show_slots(&one.keys().copied().collect());
        let text = "The following uncovered slots have keys in just one node:";
        cx.detail(format!("{text}\n{slots}\n"));
        if cx.operator.confirm(Question::CoverWithHolder)? {
            for (slot, at) in one {
                fixed += cover_with(cx, cluster, slot, at)?;
            }
        }
    }
    if !several.is_empty() {
        let slots = show_slots(&several.keys().copied().collect());
        let text = "The following uncovered slots have keys in multiple nodes:";
        cx.detail(format!("{text}\n{slots}\n"));
        if cx.operator.confirm(Question::CoverByMerging)? {
            for (slot, nodes) in several {
                choose_owner(cx, cluster, slot, &nodes)?;
                fixed += 1;
            }
        }
    }
    Ok(fixed)
}

/// Gives each primary one run of these slots, so that the numbers of slots become most even.
fn cover_empty(cx: &Context<'_>, cluster: &mut LiveCluster, slots: &SlotSet) -> Result<(), Error> {
    let primaries = cluster.primaries();
    let mut totals: Vec<usize> = cluster.nodes.iter().map(|node| node.slots.len()).collect();
    for _ in 0..slots.len() {
        let poorest = primaries.iter().copied().min_by_key(|&at| totals[at]);
        totals[poorest.unwrap_or(0)] += 1;
    }
    let mut rest = slots.iter();
    for (node, total) in cluster.nodes.iter_mut().zip(totals) {
        let share: SlotSet = rest.by_ref().take(total - node.slots.len()).collect();
        for slot in share.iter() {
            cx.step(&format!("Covering slot {slot} with {}", node.place()));
        }
        if !share.is_empty() {
            owners::assign_all(node, &share)?;
        }
    }
    Ok(())
}

fn cover_with(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    slot: Slot,
    at: usize,
) -> Result<usize, Error> {
    let node = &mut cluster.nodes[at];
    cx.step(&format!("Covering slot {slot} with {}", node.place()));
    owners::assign(node, slot)?;
    Ok(1)
}

/// Several nodes have keys of a slot: the one with most becomes its owner and gets those of others.
pub(super) fn choose_owner(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    slot: Slot,
    nodes: &[usize],
) -> Result<(), Error> {
    let Some(owner) = owners::with_most_keys(cluster, nodes, slot)? else { return Ok(()) };
    let place = cluster.nodes[owner].place();
    cx.step(&format!("Covering slot {slot} moving keys to {place}"));
    let others: Vec<usize> = cluster.primaries().into_iter().filter(|&at| at != owner).collect();
    owners::await_same_epoch(cluster)?;
    owners::give_up(cluster, slot, &others, owner)?;
    // SETSLOT stays outside of the transaction. Within one it can crash a Valkey that has replicas.
    cluster.nodes[owner].close_slot(slot)?;
    owners::assign(&mut cluster.nodes[owner], slot)?;
    gather(cx, cluster, slot, &others, owner)
}
