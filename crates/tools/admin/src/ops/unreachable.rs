//! Finds the keys that no client can reach: those in slots for which nobody is sent to their node.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use super::nodes::{LiveCluster, Node};
use super::{Context, Error, Obstacle};
use crate::handover::Handover;
use crate::migration::{exports, imports};
use crate::view::SeenNode;

/// After a failover or a restart, a node deletes stale keys at their owner's first pong that comes
/// so many milliseconds later.
const SURE_AFTER: u64 = 1000;

/// How long such a pong is awaited.
const PONG_TIMEOUT: Duration = Duration::from_secs(60);

/// Some ticks of a node's cluster timer.
const TICKS: Duration = Duration::from_millis(300);

/// Numbers of keys, by the place of their node and by slot.
pub(super) type Counts = BTreeMap<usize, BTreeMap<Slot, u64>>;

/// Searches all primaries. Stale keys that a node is deleting do not count, since moving them to
/// the owner would bring deleted keys back.
pub(super) fn find(cluster: &mut LiveCluster) -> Result<Counts, Error> {
    let before = count(cluster)?;
    if before.is_empty() {
        return Ok(before);
    }
    let begun = Instant::now();
    for (&at, counts) in &before {
        await_owners(&mut cluster.nodes[at], counts, begun)?;
    }
    sleep(TICKS);
    let mut found = count(cluster)?;
    // A node deletes slot by slot, so any change shows that it has not finished.
    found.retain(|at, counts| before.get(at) == Some(counts));
    Ok(found)
}

/// Fails if one of these primaries, which are about to lose their last slot, has unreachable keys.
/// It would drop them when it becomes a replica.
pub(super) fn protect(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    emptied: &[usize],
) -> Result<(), Error> {
    let Some(&first) = emptied.first() else { return Ok(()) };
    let node = &mut cluster.nodes[first];
    if let Reply::Error(why) = node.try_ask(&["CLUSTER", "COUNTKEYSINSLOT", "0"])?
        && why.starts_with(b"NOPERM")
    {
        // redis-cli moves slots without this right.
        warn_of_failure(cx, &node.refusal(&why));
        return Ok(());
    }
    match find(cluster)?.into_keys().find(|at| emptied.contains(at)) {
        None => Ok(()),
        Some(at) => Err(Obstacle::UnreachableKeys { place: cluster.nodes[at].place() }.into()),
    }
}

/// Waits until a node has heard the owners of these slots, well after `begun`.
fn await_owners(
    node: &mut Node,
    counts: &BTreeMap<Slot, u64>,
    begun: Instant,
) -> Result<(), Error> {
    let now = node.info_number("server", "server_time_usec")? / 1000;
    let due = now.saturating_sub(begun.elapsed().as_millis() as u64) + SURE_AFTER;
    let is_awaited = |other: &SeenNode| {
        let is_owner = other.slots().iter().any(|slot| counts.contains_key(&slot));
        is_owner && !other.myself && !other.failing && other.pong_received <= due
    };
    while begun.elapsed() < PONG_TIMEOUT {
        if !node.view()?.iter().any(is_awaited) {
            return Ok(());
        }
        sleep(TICKS);
    }
    let place = node.place();
    Err(Error::OwnersUnheard { place })
}

pub(super) fn warn_of_failure(cx: &Context<'_>, failure: &Error) {
    cx.aside(&format!("The keys outside of each node's slots could not be counted. {failure}"));
}

fn count(cluster: &mut LiveCluster) -> Result<Counts, Error> {
    cluster.look_again()?;
    let reached = |at: usize| -> (String, SlotSet) {
        let node = &cluster.nodes[at];
        let slots = node.slots.iter().chain(node.importing.keys().copied());
        (node.id.clone(), slots.filter(|&slot| gets_clients(cluster, at, slot)).collect())
    };
    let reached: BTreeMap<String, SlotSet> = cluster.primaries().into_iter().map(reached).collect();
    let found = cluster.ask_primaries(|node| count_on(node, &reached[&node.id]))?;
    Ok(found.into_iter().filter(|(_, counts)| !counts.is_empty()).collect())
}

/// The keys of a primary outside of the slots for which it gets clients.
fn count_on(node: &mut Node, reached: &SlotSet) -> Result<BTreeMap<Slot, u64>, Error> {
    let mut slots = SlotSet::FULL.combined(reached, |all, reached| all & !reached);
    // Without this question a user who lacks the right would get a thousand denials.
    node.ask(&["CLUSTER", "COUNTKEYSINSLOT", "0"])?;
    let mut moves = imports(node.link())?.unwrap_or_default();
    moves.extend(exports(node.link())?.unwrap_or_default());
    for slot in moves.iter().filter(|one| one.is_active()).flat_map(|one| one.slots.iter()) {
        slots.remove(slot);
    }
    // The source needs these keys if the target declines, even after its export has ended.
    for slot in Handover::ask(node.link())?.released.iter() {
        slots.remove(slot);
    }
    node.key_counts(&slots)
}

/// Whether a node serves a slot, or imports it from an owner that redirects with ASK.
fn gets_clients(cluster: &LiveCluster, at: usize, slot: Slot) -> bool {
    let node = &cluster.nodes[at];
    if !node.importing.contains_key(&slot) {
        return node.slots.contains(slot);
    }
    let owner = cluster.nodes.iter().find(|owner| owner.slots.contains(slot));
    owner.is_none_or(|owner| owner.migrating.get(&slot) == Some(&node.id))
}
