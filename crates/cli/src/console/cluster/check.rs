//! `check` and `fix`: do the nodes agree, is a slot on its way, has each an owner?

use std::collections::BTreeSet;

use tessera_admin::view::parse_nodes;
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::nodes::{Cluster, Node};
use super::{Manager, Tone, owners, released, unreachable};
use crate::console::session::Failure;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    /// All is well, or was repaired.
    pub(super) is_well: bool,
    /// How many problems there were.
    pub(super) problems: usize,
}

/// Looks at a cluster, and repairs it if `fixes`.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>], fixes: bool) -> Result<(), Failure> {
    let mut cluster = manager.load(words)?;
    manager.show_summary(&mut cluster)?;
    let verdict = check(manager, &mut cluster, false, fixes)?;
    let are_reachable = check_keys(manager, &mut cluster, fixes)?;
    if verdict.is_well && are_reachable { Ok(()) } else { Err(Failure::Silent) }
}

/// Gives whether clients can reach all keys. It prints nothing then, as redis-cli has no such step.
fn check_keys(manager: &Manager, cluster: &mut Cluster, fixes: bool) -> Result<bool, Failure> {
    let found = match unreachable::find(cluster) {
        // The user may lack the right to count keys.
        Err(failure @ Failure::Said(_)) if !fixes => {
            unreachable::warn_of_failure(&failure);
            return Ok(true);
        }
        found => found?,
    };
    let mut are_reachable = true;
    for (at, counts) in found {
        let text = format!(
            "[WARNING] Node {} has {} key(s) that no client can reach, in the slots {}.",
            cluster.nodes[at].place(),
            counts.values().sum::<u64>(),
            list(counts.keys().copied())
        );
        manager.say(Tone::Bad, &text);
        for slot in counts.into_keys() {
            match owners::sole(cluster, slot) {
                Some(owner) if fixes => super::fix::reunite(manager, cluster, slot, at, owner)?,
                _ => are_reachable = false,
            }
        }
    }
    Ok(are_reachable)
}

/// Looks at a cluster. `is_quiet`: without a list of its nodes. `fixes`: repairs it.
pub(super) fn check(
    manager: &mut Manager,
    cluster: &mut Cluster,
    is_quiet: bool,
    fixes: bool,
) -> Result<Verdict, Failure> {
    let first = cluster.nodes[0].place();
    manager.step(&format!("Performing Cluster Check (using node {first})"));
    if !is_quiet {
        manager.print(cluster.describe());
    }
    let mut verdict = Verdict { is_well: true, problems: 0 };
    let undecided = released::settle(cluster)?;
    if agree(cluster)? {
        manager.ok("All nodes agree about slots configuration.");
    } else {
        manager.say(Tone::Bad, "[ERR] Nodes don't agree about configuration!");
        verdict = Verdict { is_well: false, problems: 1 };
    }
    if let Some(text) = undecided {
        // A repair would move the source's keys, or assign the slots against the target's decision.
        if fixes {
            return manager.fail(&text);
        }
        manager.say(Tone::Bad, &text);
        verdict.is_well = false;
        verdict.problems += 1;
    }
    check_open_slots(manager, cluster, fixes, &mut verdict)?;
    check_coverage(manager, cluster, fixes, &mut verdict)?;
    if manager.options.searches_owners {
        check_owners(manager, cluster, fixes, &mut verdict)?;
    }
    Ok(verdict)
}

/// Whether all nodes say the same about who serves which slots.
pub(super) fn agree(cluster: &mut Cluster) -> Result<bool, Failure> {
    let mut first = None;
    for node in &mut cluster.nodes {
        let view = Some(who_serves_what(node)?);
        if *first.get_or_insert_with(|| view.clone()) != view {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Nodes that have slots: their ids, and the first and last slots of their ranges.
type Owners = Vec<(String, Vec<(u16, u16)>)>;

/// The nodes that have slots, as one node sees them.
fn who_serves_what(node: &mut Node) -> Result<Owners, Failure> {
    let reply = node.ask(&["CLUSTER", "NODES"])?.text().unwrap_or_default();
    let seen = parse_nodes(&reply).unwrap_or_default();
    let serving = seen.into_iter().filter(|node| !node.ranges.is_empty());
    let mut view: Vec<_> = serving.map(|node| (node.id, node.ranges)).collect();
    view.sort();
    Ok(view)
}

fn list(slots: impl IntoIterator<Item = Slot>) -> String {
    slots.into_iter().map(|slot| slot.to_string()).collect::<Vec<_>>().join(",")
}

fn check_open_slots(
    manager: &mut Manager,
    cluster: &mut Cluster,
    fixes: bool,
    verdict: &mut Verdict,
) -> Result<(), Failure> {
    manager.step("Check for open slots...");
    let mut open = BTreeSet::new();
    for node in &cluster.nodes {
        for (slots, state) in [(&node.migrating, "migrating"), (&node.importing, "importing")] {
            if !slots.is_empty() {
                let (place, which) = (node.place(), list(slots.keys().copied()));
                let text = format!("[WARNING] Node {place} has slots in {state} state {which}.");
                manager.say(Tone::Bad, &text);
                verdict.problems += 1;
                open.extend(slots.keys().copied());
            }
        }
    }
    if open.is_empty() {
        return Ok(());
    }
    let which = list(open.iter().copied());
    manager.say(Tone::Bad, &format!("[WARNING] The following slots are open: {which}."));
    verdict.is_well = false;
    if fixes {
        for slot in open {
            super::fix::close(manager, cluster, slot)?;
        }
        verdict.is_well = true;
    }
    Ok(())
}

fn check_coverage(
    manager: &mut Manager,
    cluster: &mut Cluster,
    fixes: bool,
    verdict: &mut Verdict,
) -> Result<(), Failure> {
    manager.step("Check slots coverage...");
    let covered: SlotSet = cluster.nodes.iter().flat_map(|node| node.slots.iter()).collect();
    if covered.len() == SLOT_COUNT {
        manager.ok(&format!("All {SLOT_COUNT} slots covered."));
        return Ok(());
    }
    let text = format!("[ERR] Not all {SLOT_COUNT} slots are covered by nodes.\n");
    manager.say(Tone::Bad, &text);
    verdict.problems += 1;
    verdict.is_well =
        fixes && super::fix::cover(manager, cluster, &covered)? == SLOT_COUNT - covered.len();
    Ok(())
}

/// Looks for slots that several nodes have, or have keys of.
fn check_owners(
    manager: &mut Manager,
    cluster: &mut Cluster,
    fixes: bool,
    verdict: &mut Verdict,
) -> Result<(), Failure> {
    manager.step("Check for multiple slot owners...");
    let mut is_well = true;
    for (slot, owners) in owners::of_each(cluster, &SlotSet::FULL)? {
        if owners.len() < 2 {
            continue;
        }
        let places: Vec<String> =
            owners.iter().map(|&at| format!("\n    {}", cluster.nodes[at].place())).collect();
        let (count, places) = (owners.len(), places.concat());
        manager.say(Tone::Bad, &format!("[WARNING] Slot {slot} has {count} owners:{places}"));
        if !fixes {
            is_well = false;
        } else if owners::sole(cluster, slot).is_none() {
            // `check_keys` repairs a slot with a sole owner, once stale keys are ruled out.
            super::fix::choose_owner(manager, cluster, slot, &owners)?;
        }
    }
    verdict.is_well &= is_well;
    if is_well {
        manager.ok("No multiple owners found.");
    }
    Ok(())
}
