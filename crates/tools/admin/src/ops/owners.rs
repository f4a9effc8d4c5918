//! Finds the owner of a slot, and assigns a slot to a node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tessera_client::{Reply, info_field};
use tessera_slot::{Slot, SlotSet};

use super::Error;
use super::moving::notify_former_owner;
use super::nodes::{LiveCluster, Node};
use crate::view::SeenNode;

/// How long the primaries may take to hear of each other's epochs.
const EPOCHS_SPREAD_WITHIN: Duration = Duration::from_secs(30);

/// Waits until all primaries know the same current epoch. A node that knows an older one takes a
/// slot by an epoch that the former owner's claim beats. Redis then deletes the slot's keys.
pub(super) fn await_same_epoch(cluster: &mut LiveCluster) -> Result<(), Error> {
    let deadline = Instant::now() + EPOCHS_SPREAD_WITHIN;
    loop {
        let infos = cluster.ask_primaries(|node| Ok(node.ask(&["CLUSTER", "INFO"])?.text()))?;
        let infos = infos.iter().map(|(_, info)| info.as_deref().unwrap_or_default());
        let epochs: BTreeSet<_> = infos.map(|it| info_field(it, "cluster_current_epoch")).collect();
        if epochs.len() <= 1 {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::EpochsDiffer);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The primaries that serve a slot or have keys of it, by their places.
pub(super) fn of(cluster: &mut LiveCluster, slot: Slot) -> Result<Vec<usize>, Error> {
    Ok(of_each(cluster, &SlotSet::from_iter([slot]))?.remove(&slot).unwrap_or_default())
}

/// The same for each of many slots.
pub(super) fn of_each(
    cluster: &mut LiveCluster,
    slots: &SlotSet,
) -> Result<BTreeMap<Slot, Vec<usize>>, Error> {
    let mut all: BTreeMap<_, _> = slots.iter().map(|slot| (slot, Vec::new())).collect();
    let count =
        |node: &mut Node| node.key_counts(&slots.combined(&node.slots, |all, own| all & !own));
    for (at, counts) in cluster.ask_primaries(count)? {
        let node = &cluster.nodes[at];
        for (slot, owners) in &mut all {
            if node.slots.contains(*slot) || counts.contains_key(slot) {
                owners.push(at);
            }
        }
    }
    Ok(all)
}

/// The place of the primary that serves a slot, if exactly one does.
pub(super) fn sole(cluster: &LiveCluster, slot: Slot) -> Option<usize> {
    let mut serving = cluster.primaries();
    serving.retain(|&at| cluster.nodes[at].slots.contains(slot));
    if let [only] = serving[..] { Some(only) } else { None }
}

/// The one among these nodes with most keys of a slot.
pub(super) fn with_most_keys(
    cluster: &mut LiveCluster,
    among: &[usize],
    slot: Slot,
) -> Result<Option<usize>, Error> {
    let mut best = None;
    for &at in among {
        let count = cluster.nodes[at].count_keys(slot)?;
        if best.is_none_or(|(most, _)| count > most) {
            best = Some((count, at));
        }
    }
    Ok(best.map(|(_, at)| at))
}

/// Makes a node the owner of a slot, whoever it belonged to, and lets it say so with a new epoch.
/// Both are one transaction, so the slot is never seen unowned.
pub(super) fn assign(node: &mut Node, slot: Slot) -> Result<(), Error> {
    let slots = SlotSet::from_iter([slot]);
    reassign(node, &slots, &slots)
}

/// The same for many slots, in one transaction.
pub(super) fn assign_all(node: &mut Node, slots: &SlotSet) -> Result<(), Error> {
    // DELSLOTS does nothing if one of its slots is unassigned.
    let listed: Vec<SlotSet> = node.view()?.iter().map(SeenNode::slots).collect();
    let assigned = listed.iter().flat_map(SlotSet::iter).filter(|slot| slots.contains(*slot));
    reassign(node, &assigned.collect(), slots)
}

fn reassign(node: &mut Node, deleted: &SlotSet, added: &SlotSet) -> Result<(), Error> {
    // Redis 6 lacks the commands for ranges.
    let command = |name: &str, slots: &SlotSet| {
        let mut words = vec!["CLUSTER".to_owned(), name.to_owned()];
        words.extend(slots.iter().map(|slot| slot.to_string()));
        words
    };
    node.ask(&["MULTI"])?;
    if !deleted.is_empty() {
        node.ask(&command("DELSLOTS", deleted))?;
    }
    node.ask(&command("ADDSLOTS", added))?;
    node.ask(&["CLUSTER", "BUMPEPOCH"])?;
    // Only ADDSLOTS must succeed, because the slots may be unassigned already.
    if let Some([.., Reply::Error(why), _]) = node.ask(&["EXEC"])?.array() {
        return Err(node.refusal(why));
    }
    node.slots = node.slots.iter().chain(added.iter()).collect();
    Ok(())
}

/// Has the `others` name a new owner of a slot, before that one claims it. A former owner that
/// hears the claim first deletes its keys.
pub(super) fn give_up(
    cluster: &mut LiveCluster,
    slot: Slot,
    others: &[usize],
    owner: usize,
) -> Result<(), Error> {
    // A node that imports the slot would claim it as soon as its source does not.
    for at in cluster.primaries().into_iter().filter(|&at| at != owner) {
        if cluster.nodes[at].importing.contains_key(&slot) {
            cluster.nodes[at].close_slot(slot)?;
        }
    }
    let id = cluster.nodes[owner].id.clone();
    for &at in others {
        take(&mut cluster.nodes[at], slot)?;
        notify_former_owner(&mut cluster.nodes[at], slot, &id)?;
    }
    Ok(())
}

/// Takes a slot from a node; it may have lost it already.
fn take(node: &mut Node, slot: Slot) -> Result<(), Error> {
    let reply = node.try_ask(&["CLUSTER", "DELSLOTS", &slot.to_string()])?;
    match reply {
        Reply::Error(why) if !why.ends_with(b"already unassigned") => Err(node.refusal(&why)),
        _ => {
            node.slots.remove(slot);
            Ok(())
        }
    }
}
