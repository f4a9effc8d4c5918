//! `recover`: makes the survivors a working cluster when the majority is gone for good.
//!
//! One survivor becomes the only voter, the best copy of each shard takes over, and all survivors
//! forget the lost nodes. Slots without a copy get a new owner last.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_admin::recovery::{Fate, Recovery, Remnant, has_majority};
use tessera_admin::survey::Survey;
use tessera_admin::view::show_slots;
use tessera_admin::voting::Rule;
use tessera_client::{Reply, info_field};
use tessera_slot::{Slot, SlotSet};

use super::nodes::Cluster;
use super::{Manager, check, fix, members, owners, released, voters};
use crate::console::options::text;
use crate::console::session::Failure;
use crate::console::stop::Stop;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long the survivors may take to learn of a step.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// Shows what may be lost, asks for consent, and recovers.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    manager.asks_failed_nodes = true;
    let (_, survey) = look(manager, words)?;
    if has_majority(&survey) {
        manager.ok("All nodes reply. There is nothing to recover.");
        return Ok(());
    }
    let losses = Recovery::plan(&survey).losses();
    show(manager, &survey, &losses);
    if manager.options.simulates {
        return Ok(());
    }
    if !manager.confirm("Are these nodes gone for good?", false)? {
        return Err(Failure::Silent);
    }
    // Nodes may have returned while the question was open.
    let (mut cluster, current) = look(manager, words)?;
    if lost_places(&current) != lost_places(&survey) {
        return manager.fail("[ERR] The cluster has changed meanwhile. Run the command again.");
    }
    // The first Ctrl-C does not leave the recovery half done.
    let stop = Stop::at_interrupt()?;
    recover(manager, &mut cluster, &current)?;
    voters::await_settled(manager, &mut cluster, Some(&stop))?;
    manager.ok("The cluster serves all slots again. Restore its replicas with `add-node`.");
    Ok(())
}

/// Asks the survivors. Fails if nodes are missing that must not be given up.
fn look(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(Cluster, Survey), Failure> {
    let mut cluster = manager.load_or_default(words)?;
    cluster.refresh_slots()?;
    let survey = cluster.survey()?;
    match objection(&mut cluster, &survey)? {
        Some(why) => manager.fail(&format!("[ERR] {why}. Nothing was changed.")),
        None => Ok((cluster, survey)),
    }
}

fn objection(cluster: &mut Cluster, survey: &Survey) -> Result<Option<String>, Failure> {
    if survey.missing.is_empty() {
        return Ok(None);
    }
    if has_majority(survey) {
        let lost = lost_places(survey);
        return Ok(Some(format!(
            "A majority is reachable. `tessera cluster doctor` says what to do about {lost}"
        )));
    }
    for lost in &survey.missing {
        if let Some(why) = &lost.refusal {
            return Ok(Some(format!("{} still runs, and replies: {why}", lost.place)));
        }
    }
    for node in &mut cluster.nodes {
        for seen in node.view()?.iter().filter(|seen| !seen.failing) {
            if let Some(lost) = survey.missing.iter().find(|lost| lost.id == seen.id) {
                return Ok(Some(format!(
                    "{} does not suspect {} of having failed. Try again after \
                     cluster-node-timeout",
                    node.place(),
                    lost.place
                )));
            }
        }
    }
    if cluster.nodes.iter().all(|node| node.is_arbiter()) {
        return Ok(Some("Only arbiters are left. Restore a backup into a new cluster".to_owned()));
    }
    Ok(None)
}

fn lost_places(survey: &Survey) -> String {
    survey.places_of(survey.missing.iter().map(|node| &node.id))
}

fn show(manager: &Manager, survey: &Survey, losses: &[String]) {
    let lost = lost_places(survey);
    manager.step(&format!("There is no majority. These nodes will be removed: {lost}"));
    let mut losses = losses.to_vec();
    losses.push("Shared settings and users, if any, may lose their latest changes.".to_owned());
    for line in &losses {
        manager.print(format!("  {line}\n"));
    }
    manager.report.borrow_mut().note("losses", losses.into());
    manager.warn(
        "If those nodes still run, or start again with their files, there will be two clusters \
         that both accept writes.",
    );
}

fn recover(manager: &Manager, cluster: &mut Cluster, survey: &Survey) -> Result<(), Failure> {
    for node in &mut cluster.nodes {
        node.session().connection()?.set_timeout(STEP_TIMEOUT)?;
    }
    reset_voters(manager, cluster)?;
    for shard in Recovery::plan(survey).shards.iter().filter(|shard| shard.fate != Fate::Kept) {
        take_over(manager, cluster, shard)?;
    }
    for lost in &survey.missing {
        members::forget(manager, cluster, &lost.id)?;
    }
    cover_lost_slots(manager, cluster)?;
    wait(manager, cluster, "The cluster is still down", |cluster| {
        for node in &mut cluster.nodes {
            let info = node.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
            if info_field(&info, "cluster_state") != Some("ok") {
                return Ok(false);
            }
        }
        check::agree(cluster)
    })
}

/// Makes one survivor the only voter. A former voter is preferred, since it has the latest state.
fn reset_voters(manager: &Manager, cluster: &mut Cluster) -> Result<(), Failure> {
    // Redis, Valkey and older Tessera nodes report no host, and lack the command.
    let able = cluster.nodes.iter_mut().filter(|node| !node.voting.host.is_empty());
    let Some(node) = able.min_by_key(|node| !node.voting.voters.contains(&node.id)) else {
        return Ok(());
    };
    match node.try_ask(&["CLUSTER", "RECOVER"])? {
        // Under the other rules, only the majority of the primaries may be gone.
        Reply::Error(why) if node.voting.rule != Rule::Named && text(&why).contains("majority") => {
        }
        Reply::Error(why) => return Err(node.refusal(&why)),
        _ => manager.step(&format!("{} chooses new voters", node.place())),
    }
    Ok(())
}

/// Promotes a shard's successor, and waits until the other replicas follow it.
fn take_over(manager: &Manager, cluster: &mut Cluster, shard: &Remnant<'_>) -> Result<(), Failure> {
    let at = cluster.find(&shard.successor.id).expect("the survey is of this cluster");
    let node = &mut cluster.nodes[at];
    manager.step(&format!("{} takes over", node.place()));
    let reply = node.try_ask(&["CLUSTER", "FAILOVER", "TAKEOVER"])?;
    node.look_again()?;
    // The new majority may have elected it already.
    if let Reply::Error(why) = reply
        && !node.is_primary()
    {
        return Err(node.refusal(&why));
    }
    if shard.primary == shard.successor.id {
        return Ok(());
    }
    wait(manager, cluster, "Its shard does not follow it", |cluster| {
        cluster.look_again()?;
        Ok(cluster.nodes.iter().all(|node| node.primary.as_deref() != Some(shard.primary)))
    })
}

/// Gives each slot without an owner to the primary that has keys of it from an unfinished move, or
/// else to the primary with the fewest slots.
fn cover_lost_slots(manager: &Manager, cluster: &mut Cluster) -> Result<(), Failure> {
    // Slots that were released to a forgotten shard return to their source.
    if let Some(text) = released::settle(cluster)? {
        return manager.fail(&text);
    }
    let covered: SlotSet = cluster.nodes.iter().flat_map(|node| node.slots.iter()).collect();
    let mut lost: SlotSet = Slot::all().filter(|slot| !covered.contains(*slot)).collect();
    if lost.is_empty() {
        return Ok(());
    }
    for (slot, holders) in owners::of_each(cluster, &lost)? {
        if !holders.is_empty() {
            fix::choose_owner(manager, cluster, slot, &holders)?;
            lost.remove(slot);
        }
    }
    let smallest = cluster.primaries().into_iter().min_by_key(|&at| cluster.nodes[at].slots.len());
    match smallest {
        Some(at) if !lost.is_empty() => {
            let node = &mut cluster.nodes[at];
            manager.step(&format!("{} serves the empty slots {}", node.place(), show_slots(&lost)));
            owners::assign_all(node, &lost)
        }
        _ => Ok(()),
    }
}

/// Waits for a condition, and fails with the complaint after the timeout.
fn wait(
    manager: &Manager,
    cluster: &mut Cluster,
    complaint: &str,
    is_done: impl Fn(&mut Cluster) -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let begun = Instant::now();
    while !is_done(cluster)? {
        if begun.elapsed() > STEP_TIMEOUT {
            return manager
                .fail(&format!("[ERR] {complaint}. `tessera cluster doctor` says more."));
        }
        sleep(LOOK_EVERY);
    }
    Ok(())
}
