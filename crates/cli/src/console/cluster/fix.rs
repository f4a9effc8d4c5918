//! Repairs: slots whose move was interrupted, slots without owner, and slots with several.
//!
//! No key is lost by it: whoever has keys of a slot keeps or gives them, and nobody forgets them.

use std::collections::BTreeMap;

use tessera_admin::view::show_slots;
use tessera_slot::{Slot, SlotSet};

use super::moving::{MoveMode, move_slot};
use super::nodes::Cluster;
use super::{Manager, Tone, owners};
use crate::console::session::Failure;

/// Refuses to repair a cluster without some of its primaries: what they have would be taken for
/// lost.
fn guard(manager: &Manager, cluster: &Cluster) -> Result<(), Failure> {
    let missing = cluster.missing_primaries();
    if missing == 0 || manager.options.ignores_unreachable {
        return Ok(());
    }
    let word = manager.names.primaries();
    manager.warn(&format!(
        "Fixing with {missing} unreachable {word} is dangerous: their slots would go to others, \
         and their data would be lost. If they are gone for good, use \
         --cluster-fix-with-unreachable-{word}."
    ));
    Err(Failure::Silent)
}

/// The state of a slot that is being migrated.
struct OpenSlot {
    slot: Slot,
    owner: Option<usize>,
    /// Nodes that give it away.
    migrating: Vec<usize>,
    /// Nodes that get it, or have keys of it without any state.
    importing: Vec<usize>,
}

/// Ends the move of a slot: forwards if it is clear whereto, else back.
pub(super) fn close(manager: &Manager, cluster: &mut Cluster, slot: Slot) -> Result<(), Failure> {
    guard(manager, cluster)?;
    manager.step(&format!("Fixing open slot {slot}"));
    owners::await_same_epoch(cluster)?;
    let mut open = look_at(manager, cluster, slot)?;
    let owner = settle_owner(manager, cluster, &mut open)?;
    match (open.migrating.as_slice(), open.importing.as_slice()) {
        (&[from], &[to]) => {
            let [source, target] = [from, to].map(|at| cluster.nodes[at].place());
            manager.step(&format!("Case 1: Moving slot {slot} from {source} to {target}"));
            move_slot(manager, cluster, (from, to), slot, MoveMode::Shown)
        }
        ([], [_, ..]) => bring_home(manager, cluster, &open, owner),
        (&[from], [_, _, ..]) => choose_target(manager, cluster, &open, from),
        (&[from], []) if from == owner || cluster.nodes[from].count_keys(slot)? == 0 => {
            let place = cluster.nodes[from].place();
            manager.step(&format!("Case 4: Closing slot {slot} on {place}"));
            cluster.nodes[from].close_slot(slot)
        }
        // Only its states on the owner are left over: the owner was taken off the lists.
        ([], []) => cluster.nodes[owner].close_slot(slot),
        _ => unclear(manager, cluster, &open),
    }
}

fn places(cluster: &Cluster, nodes: &[usize]) -> String {
    nodes.iter().map(|&at| cluster.nodes[at].place()).collect::<Vec<_>>().join(",")
}

fn unclear(manager: &Manager, cluster: &Cluster, open: &OpenSlot) -> Result<(), Failure> {
    let [migrating, importing] =
        [&open.migrating, &open.importing].map(|nodes| places(cluster, nodes));
    manager.fail(&format!(
        "[ERR] Slot {} cannot be fixed by itself: it is set as migrating in {migrating}, as \
         importing in {importing}. Move its keys by MIGRATE, then close it by CLUSTER SETSLOT.",
        open.slot
    ))
}

/// Finds out who has something to do with a slot.
fn look_at(manager: &Manager, cluster: &mut Cluster, slot: Slot) -> Result<OpenSlot, Failure> {
    let claims = owners::of(cluster, slot)?;
    let owner = if let [only] = claims.as_slice() { Some(*only) } else { None };
    let mut open = OpenSlot { slot, owner, migrating: Vec::new(), importing: Vec::new() };
    for at in cluster.primaries() {
        let node = &cluster.nodes[at];
        if node.migrating.contains_key(&slot) {
            open.migrating.push(at);
        } else if node.importing.contains_key(&slot) {
            open.importing.push(at);
        } else if claims.contains(&at) && !node.slots.contains(slot) && owner != Some(at) {
            let place = node.place();
            manager.warn(&format!("Found keys about slot {slot} in node {place}!"));
            open.importing.push(at);
        }
    }
    for (nodes, state) in [(&open.migrating, "migrating"), (&open.importing, "importing")] {
        if !nodes.is_empty() {
            manager.print(format!("Set as {state} in: {}\n", places(cluster, nodes)));
        }
    }
    // If several claim it, the one with most keys keeps it. The others get ready to give theirs.
    if owner.is_none() && !claims.is_empty() {
        manager.step("No single clear owner for the slot, selecting an owner by # of keys...");
        let chosen = owners::with_most_keys(cluster, &claims, slot)?.unwrap_or(claims[0]);
        let others: Vec<usize> = claims.into_iter().filter(|&at| at != chosen).collect();
        owners::give_up(cluster, slot, &others, chosen)?;
        make_owner(manager, cluster, &mut open, chosen)?;
        let id = cluster.nodes[chosen].id.clone();
        for other in others {
            cluster.nodes[other].set_slot(slot, "IMPORTING", &id)?;
            open.migrating.retain(|&at| at != other);
            open.importing.retain(|&at| at != other);
            open.importing.push(other);
        }
    }
    Ok(open)
}

/// The slot's owner; somebody becomes it if there is none.
fn settle_owner(
    manager: &Manager,
    cluster: &mut Cluster,
    open: &mut OpenSlot,
) -> Result<usize, Failure> {
    if let Some(owner) = open.owner {
        return Ok(owner);
    }
    let Some(&first) = open.importing.first().or(cluster.primaries().first()) else {
        return manager.fail("[ERR] Can't select a slot owner. Impossible to fix.");
    };
    make_owner(manager, cluster, open, first)?;
    Ok(first)
}

fn make_owner(
    manager: &Manager,
    cluster: &mut Cluster,
    open: &mut OpenSlot,
    at: usize,
) -> Result<(), Failure> {
    let node = &mut cluster.nodes[at];
    manager.warn(&format!("Configuring {} as the slot owner", node.place()));
    node.close_slot(open.slot)?;
    owners::assign(node, open.slot)?;
    open.owner = Some(at);
    open.migrating.retain(|&other| other != at);
    open.importing.retain(|&other| other != at);
    Ok(())
}

/// Nobody gives the slot away, but others have keys of it: these go to the owner.
fn bring_home(
    manager: &Manager,
    cluster: &mut Cluster,
    open: &OpenSlot,
    owner: usize,
) -> Result<(), Failure> {
    let (slot, place) = (open.slot, cluster.nodes[owner].place());
    manager.step(&format!("Case 2: Moving all the {slot} slot keys to its owner {place}"));
    for &at in open.importing.iter().filter(|&&at| at != owner) {
        move_slot(manager, cluster, (at, owner), slot, MoveMode::KeysOnly)?;
        let node = &mut cluster.nodes[at];
        manager.step(&format!("Setting {slot} as STABLE in {}", node.place()));
        node.close_slot(slot)?;
    }
    // The owner itself may have been getting it.
    cluster.nodes[owner].close_slot(slot)?;
    let id = cluster.nodes[owner].id.clone();
    for at in cluster.primaries().into_iter().filter(|&at| at != owner) {
        cluster.nodes[at].set_slot(slot, "NODE", &id)?;
    }
    Ok(())
}

/// One gives the slot away, and several get it: the one that it was meant for has it, if the others
/// have no keys of it.
fn choose_target(
    manager: &Manager,
    cluster: &mut Cluster,
    open: &OpenSlot,
    from: usize,
) -> Result<(), Failure> {
    let slot = open.slot;
    for &at in &open.importing {
        if cluster.nodes[at].count_keys(slot)? > 0 {
            return unclear(manager, cluster, open);
        }
    }
    let wanted = cluster.nodes[from].migrating.get(&slot).cloned();
    let target =
        open.importing.iter().copied().find(|&at| Some(&cluster.nodes[at].id) == wanted.as_ref());
    if let Some(to) = target {
        let [source, place] = [from, to].map(|at| cluster.nodes[at].place());
        manager.step(&format!(
            "Case 3: Moving slot {slot} from {source} to {place} and closing it on all the other \
             importing nodes."
        ));
        move_slot(manager, cluster, (from, to), slot, MoveMode::Shown)?;
    } else {
        manager
            .step(&format!("Case 3: Closing slot {slot} on both migrating and importing nodes."));
        cluster.nodes[from].close_slot(slot)?;
    }
    for &at in open.importing.iter().filter(|&&at| Some(at) != target) {
        cluster.nodes[at].close_slot(slot)?;
    }
    Ok(())
}

/// Gives owners to the slots that are not covered; gives how many. It asks first, always.
pub(super) fn cover(
    manager: &mut Manager,
    cluster: &mut Cluster,
    covered: &SlotSet,
) -> Result<usize, Failure> {
    guard(manager, cluster)?;
    manager.step("Fixing slots coverage...");
    // For each slot the nodes that have keys of it.
    let (mut none, mut one, mut several) = (SlotSet::EMPTY, BTreeMap::new(), BTreeMap::new());
    for slot in Slot::all().filter(|slot| !covered.contains(*slot)) {
        match owners::of(cluster, slot)?.as_slice() {
            [] => drop(none.insert(slot)),
            &[only] => drop(one.insert(slot, only)),
            more => drop(several.insert(slot, more.to_vec())),
        }
    }
    let mut fixed = 0;
    if !none.is_empty() {
        let text = "The following uncovered slots have no keys across the cluster:";
        manager.print(format!("{text}\n{}\n", show_slots(&none)));
        if manager.confirm("Fix these slots by covering with a random node?", true)? {
            for slot in none.iter() {
                let primaries = cluster.primaries().into_iter();
                let poorest = primaries.min_by_key(|&at| cluster.nodes[at].slots.len());
                fixed += cover_with(manager, cluster, slot, poorest.unwrap_or(0))?;
            }
        }
    }
    if !one.is_empty() {
        let slots = show_slots(&one.keys().copied().collect());
        let text = "The following uncovered slots have keys in just one node:";
        manager.print(format!("{text}\n{slots}\n"));
        if manager.confirm("Fix these slots by covering with those nodes?", true)? {
            for (slot, at) in one {
                fixed += cover_with(manager, cluster, slot, at)?;
            }
        }
    }
    if !several.is_empty() {
        let slots = show_slots(&several.keys().copied().collect());
        let text = "The following uncovered slots have keys in multiple nodes:";
        manager.print(format!("{text}\n{slots}\n"));
        if manager.confirm("Fix these slots by moving keys into a single node?", true)? {
            for (slot, nodes) in several {
                choose_owner(manager, cluster, slot, &nodes)?;
                fixed += 1;
            }
        }
    }
    Ok(fixed)
}

fn cover_with(
    manager: &Manager,
    cluster: &mut Cluster,
    slot: Slot,
    at: usize,
) -> Result<usize, Failure> {
    let node = &mut cluster.nodes[at];
    manager.step(&format!("Covering slot {slot} with {}", node.place()));
    owners::assign(node, slot)?;
    Ok(1)
}

/// Several nodes have keys of a slot: the one with most becomes its owner and gets those of others.
pub(super) fn choose_owner(
    manager: &Manager,
    cluster: &mut Cluster,
    slot: Slot,
    nodes: &[usize],
) -> Result<(), Failure> {
    let Some(owner) = owners::with_most_keys(cluster, nodes, slot)? else { return Ok(()) };
    let place = cluster.nodes[owner].place();
    manager.say(Tone::Step, &format!(">>> Covering slot {slot} moving keys to {place}"));
    let others: Vec<usize> = cluster.primaries().into_iter().filter(|&at| at != owner).collect();
    owners::await_same_epoch(cluster)?;
    owners::give_up(cluster, slot, &others, owner)?;
    // SETSLOT stays outside of the transaction. Within one it can crash a Valkey that has replicas.
    cluster.nodes[owner].close_slot(slot)?;
    owners::assign(&mut cluster.nodes[owner], slot)?;
    let id = cluster.nodes[owner].id.clone();
    for at in others {
        let node = &mut cluster.nodes[at];
        if node.count_keys(slot)? > 0 {
            // In this state it may still send keys of a slot that is not its own.
            node.set_slot(slot, "IMPORTING", &id)?;
            move_slot(manager, cluster, (at, owner), slot, MoveMode::KeysOnly)?;
            cluster.nodes[at].close_slot(slot)?;
        }
    }
    Ok(())
}
