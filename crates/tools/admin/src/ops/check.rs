//! `check` and `fix`: do the nodes agree, is a slot on its way, has each an owner?

use std::collections::BTreeSet;

use tessera_client::cluster::LinkError;
use tessera_slot::{SLOT_COUNT, SlotSet};

use super::nodes::{LiveCluster, Node};
use super::{Context, Error, Finding, Place, logins, owners, released, unreachable};
use crate::checkup::Checkup;
use crate::survey::Survey;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// All is well, or was repaired.
    pub is_well: bool,
    /// How many problems there were.
    pub problems: usize,
}

/// Looks at a cluster, and repairs it if `fixes`.
pub fn run(cx: &Context<'_>, cluster: &mut LiveCluster, fixes: bool) -> Result<(), Error> {
    let verdict = check(cx, cluster, false, fixes)?;
    let are_reachable = check_keys(cx, cluster, fixes)?;
    if verdict.is_well && are_reachable { Ok(()) } else { Err(Error::Unhealthy) }
}

/// Gives whether clients can reach all keys. It prints nothing then, as redis-cli has no such step.
fn check_keys(cx: &Context<'_>, cluster: &mut LiveCluster, fixes: bool) -> Result<bool, Error> {
    let found = match unreachable::find(cluster) {
        // The user may lack the right to count keys.
        Err(failure @ (Error::Link(LinkError::Refused(_)) | Error::OwnersUnheard { .. }))
            if !fixes =>
        {
            unreachable::warn_of_failure(cx, &failure);
            return Ok(true);
        }
        found => found?,
    };
    let mut are_reachable = true;
    for (at, counts) in found {
        cx.found(Finding::UnreachableKeys {
            place: cluster.nodes[at].place(),
            keys: counts.values().sum(),
            slots: counts.keys().copied().collect(),
        });
        for slot in counts.into_keys() {
            match owners::sole(cluster, slot) {
                Some(owner) if fixes => super::fix::reunite(cx, cluster, slot, at, owner)?,
                _ => are_reachable = false,
            }
        }
    }
    Ok(are_reachable)
}

/// Looks at a cluster. `is_quiet`: without a list of its nodes. `fixes`: repairs it.
pub fn check(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    is_quiet: bool,
    fixes: bool,
) -> Result<Verdict, Error> {
    let first = cluster.nodes[0].place();
    cx.step(&format!("Performing Cluster Check (using node {first})"));
    if !is_quiet {
        cx.detail(cluster.describe());
    }
    let mut verdict = Verdict { is_well: true, problems: 0 };
    let undecided = released::settle(cluster)?;
    if agree(cluster)? {
        cx.ok("All nodes agree about slots configuration.");
    } else {
        cx.found(Finding::Disagreement);
        verdict = Verdict { is_well: false, problems: 1 };
    }
    if let Some(obstacle) = undecided {
        // A repair would move the source's keys, or assign the slots against the target's decision.
        if fixes {
            return Err(obstacle.into());
        }
        cx.found(Finding::Undecided(obstacle));
        verdict.is_well = false;
        verdict.problems += 1;
    }
    check_open_slots(cx, cluster, fixes, &mut verdict)?;
    check_coverage(cx, cluster, fixes, &mut verdict)?;
    if cx.options.searches_owners {
        check_owners(cx, cluster, fixes, &mut verdict)?;
    }
    Ok(verdict)
}

/// Whether all nodes say the same about who serves which slots.
pub(super) fn agree(cluster: &mut LiveCluster) -> Result<bool, Error> {
    let views = cluster.ask_nodes(who_serves_what)?;
    Ok(views.windows(2).all(|pair| pair[0] == pair[1]))
}

/// Nodes that have slots: their ids, and the first and last slots of their ranges.
type Owners = Vec<(String, Vec<(u16, u16)>)>;

/// The nodes that have slots, as one node sees them.
fn who_serves_what(node: &mut Node) -> Result<Owners, Error> {
    let serving = node.view()?.into_iter().filter(|node| !node.ranges.is_empty());
    let mut view: Vec<_> = serving.map(|node| (node.id, node.ranges)).collect();
    view.sort();
    Ok(view)
}

fn check_open_slots(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    fixes: bool,
    verdict: &mut Verdict,
) -> Result<(), Error> {
    cx.step("Check for open slots...");
    let mut open = BTreeSet::new();
    for node in &cluster.nodes {
        for (slots, state) in [(&node.migrating, "migrating"), (&node.importing, "importing")] {
            if !slots.is_empty() {
                cx.found(Finding::OpenOnNode {
                    place: node.place(),
                    state,
                    slots: slots.keys().copied().collect(),
                });
                verdict.problems += 1;
                open.extend(slots.keys().copied());
            }
        }
    }
    if open.is_empty() {
        return Ok(());
    }
    cx.found(Finding::OpenSlots { slots: open.iter().copied().collect() });
    verdict.is_well = false;
    if fixes {
        for slot in open {
            super::fix::close(cx, cluster, slot)?;
        }
        verdict.is_well = true;
    }
    Ok(())
}

fn check_coverage(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    fixes: bool,
    verdict: &mut Verdict,
) -> Result<(), Error> {
    cx.step("Check slots coverage...");
    let covered: SlotSet = cluster.nodes.iter().flat_map(|node| node.slots.iter()).collect();
    if covered.len() == SLOT_COUNT {
        cx.ok(&format!("All {SLOT_COUNT} slots covered."));
        return Ok(());
    }
    cx.found(Finding::Uncovered);
    verdict.problems += 1;
    verdict.is_well =
        fixes && super::fix::cover(cx, cluster, &covered)? == SLOT_COUNT - covered.len();
    Ok(())
}

/// Looks for slots that several nodes have, or have keys of.
fn check_owners(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    fixes: bool,
    verdict: &mut Verdict,
) -> Result<(), Error> {
    cx.step("Check for multiple slot owners...");
    let mut is_well = true;
    for (slot, owners) in owners::of_each(cluster, &SlotSet::FULL)? {
        if owners.len() < 2 {
            continue;
        }
        let places = owners.iter().map(|&at| cluster.nodes[at].place()).collect();
        cx.found(Finding::SeveralOwners { slot, places });
        if !fixes {
            is_well = false;
        } else if owners::sole(cluster, slot).is_none() {
            // `check_keys` repairs a slot with a sole owner, once stale keys are ruled out.
            super::fix::choose_owner(cx, cluster, slot, &owners)?;
        }
    }
    verdict.is_well &= is_well;
    if is_well {
        cx.ok("No multiple owners found.");
    }
    Ok(())
}

/// Asks every node for all that the findings need.
pub fn full_survey(cx: &Context<'_>, entry: &Place) -> Result<Survey, Error> {
    let cx = &Context { asks_failed_nodes: true, ..cx.expecting_faults() };
    let mut cluster = LiveCluster::load(cx, entry)?;
    let answers = cluster.ask_each(cx, |node| {
        let owners = who_serves_what(node)?;
        let mut status = node.status()?;
        status.checkup = Checkup::ask(node.link(), &status)?;
        Ok((status, owners))
    })?;
    let (nodes, views): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
    let agrees = views.iter().all(|view| *view == views[0]);
    let mut survey = Survey::of(nodes, cluster.missing.clone(), agrees);
    logins::check(cx, &mut cluster, &mut survey);
    // This comes last and may fail, since a shard that cannot commit does not count keys.
    let mut found = unreachable::find(&mut cluster).unwrap_or_else(|failure| {
        unreachable::warn_of_failure(cx, &failure);
        unreachable::Counts::new()
    });
    for status in &mut survey.nodes {
        let counts = cluster.find(&status.id).and_then(|at| found.remove(&at));
        status.unreachable_keys = counts.unwrap_or_default();
    }
    Ok(survey)
}
