//! `recover`: makes the survivors a working cluster when the majority is gone for good.
//!
//! One survivor becomes the only voter, the best copy of each shard takes over, and all survivors
//! forget the lost nodes. Slots without a copy get a new owner last.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::{Reply, info_field};
use tessera_slot::{Slot, SlotSet};

use super::nodes::LiveCluster;
use super::{
    Context, Error, Event, Obstacle, Place, Question, check, fix, members, owners, released, text,
    voters,
};
use crate::recovery::{Fate, Recovery, Remnant, has_majority};
use crate::survey::Survey;
use crate::view::show_slots;
use crate::voting::Rule;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long the survivors may take to learn of a step.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// Shows what may be lost, asks for consent, and recovers.
pub fn run(cx: &Context<'_>, entry: &Place) -> Result<(), Error> {
    let cx = &Context { asks_failed_nodes: true, ..cx.expecting_faults() };
    let (_, survey) = look(cx, entry)?;
    if has_majority(&survey) {
        cx.ok("All nodes reply. There is nothing to recover.");
        return Ok(());
    }
    let losses = Recovery::plan(&survey).losses();
    show(cx, &survey, &losses);
    if cx.options.simulates {
        return Ok(());
    }
    if !cx.operator.confirm(Question::GiveUpNodes)? {
        return Err(Error::Declined);
    }
    // Nodes may have returned while the question was open.
    let (mut cluster, current) = look(cx, entry)?;
    if lost_places(&current) != lost_places(&survey) {
        return Err(Obstacle::Changed.into());
    }
    // A stop does not leave the recovery half done.
    cx.operator.defer_stops()?;
    recover(cx, &mut cluster, &current)?;
    voters::await_settled(cx, &mut cluster)?;
    let how =
        if current.autopilot().is_some() { "by starting empty nodes" } else { "with `add-node`" };
    cx.ok(&format!("The cluster serves all slots again. Restore its replicas {how}."));
    if current.nodes.iter().any(|node| node.sync_settings.is_some_and(|it| it.minimum > 0)) {
        cx.warn("A shard refuses writes until it has min-sync-replicas replicas in sync.");
    }
    Ok(())
}

/// Asks the survivors. Fails if nodes are missing that must not be given up.
fn look(cx: &Context<'_>, entry: &Place) -> Result<(LiveCluster, Survey), Error> {
    let mut cluster = LiveCluster::load(cx, entry)?;
    cluster.refresh_slots()?;
    let survey = cluster.survey()?;
    match objection(&mut cluster, &survey)? {
        Some(why) => Err(Obstacle::NotLost { why }.into()),
        None => Ok((cluster, survey)),
    }
}

fn objection(cluster: &mut LiveCluster, survey: &Survey) -> Result<Option<String>, Error> {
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

fn show(cx: &Context<'_>, survey: &Survey, losses: &[String]) {
    let lost = lost_places(survey);
    cx.step(&format!("There is no majority. These nodes will be removed: {lost}"));
    let mut losses = losses.to_vec();
    losses.push("Shared settings and users, if any, may lose their latest changes.".to_owned());
    cx.report(Event::Losses(&losses));
    cx.warn(
        "If those nodes still run, or start again with their files, there may be two clusters \
         that both accept writes. With named voters, they stop once they reach a survivor.",
    );
}

fn recover(cx: &Context<'_>, cluster: &mut LiveCluster, survey: &Survey) -> Result<(), Error> {
    for node in &mut cluster.nodes {
        node.link().connection.set_timeout(STEP_TIMEOUT)?;
    }
    reset_voters(cx, cluster)?;
    for shard in Recovery::plan(survey).shards.iter().filter(|shard| shard.fate != Fate::Kept) {
        take_over(cx, cluster, shard)?;
    }
    for lost in &survey.missing {
        members::forget(cx, cluster, &lost.id)?;
    }
    cover_lost_slots(cx, cluster)?;
    wait(cluster, "The cluster is still down", |cluster| {
        let are_up = cluster.ask_nodes(|node| {
            let info = node.ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
            Ok(info_field(&info, "cluster_state") == Some("ok"))
        })?;
        Ok(!are_up.contains(&false) && check::agree(cluster)?)
    })
}

/// Makes one survivor the only voter. A former voter is preferred, since it has the latest state.
fn reset_voters(cx: &Context<'_>, cluster: &mut LiveCluster) -> Result<(), Error> {
    // Redis and Valkey report no host, and lack the command.
    let able = cluster.nodes.iter_mut().filter(|node| !node.voting.host.is_empty());
    let Some(node) = able.min_by_key(|node| !node.voting.voters.contains(&node.id)) else {
        return Ok(());
    };
    match node.try_ask(&["CLUSTER", "RECOVER"])? {
        // Under the other rules, only the majority of the primaries may be gone.
        Reply::Error(why) if node.voting.rule != Rule::Named && text(&why).contains("majority") => {
        }
        Reply::Error(why) => return Err(node.refusal(&why)),
        _ => cx.step(&format!("{} chooses new voters", node.place())),
    }
    Ok(())
}

/// Promotes a shard's successor, and waits until the other replicas follow it.
fn take_over(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    shard: &Remnant<'_>,
) -> Result<(), Error> {
    let at = cluster.find(&shard.successor.id).expect("the survey is of this cluster");
    let node = &mut cluster.nodes[at];
    cx.step(&format!("{} takes over", node.place()));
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
    wait(cluster, "Its shard does not follow it", |cluster| {
        cluster.look_again()?;
        Ok(cluster.nodes.iter().all(|node| node.primary.as_deref() != Some(shard.primary)))
    })
}

/// Gives each slot without an owner to the primary that has keys of it from an unfinished move, or
/// else to the primary with the fewest slots.
fn cover_lost_slots(cx: &Context<'_>, cluster: &mut LiveCluster) -> Result<(), Error> {
    // Slots that were released to a forgotten shard return to their source.
    if let Some(obstacle) = released::settle(cluster)? {
        return Err(obstacle.into());
    }
    let covered: SlotSet = cluster.nodes.iter().flat_map(|node| node.slots.iter()).collect();
    let mut lost: SlotSet = Slot::all().filter(|slot| !covered.contains(*slot)).collect();
    if lost.is_empty() {
        return Ok(());
    }
    for (slot, holders) in owners::of_each(cluster, &lost)? {
        if !holders.is_empty() {
            fix::choose_owner(cx, cluster, slot, &holders)?;
            lost.remove(slot);
        }
    }
    let smallest = cluster.primaries().into_iter().min_by_key(|&at| cluster.nodes[at].slots.len());
    match smallest {
        Some(at) if !lost.is_empty() => {
            let node = &mut cluster.nodes[at];
            cx.step(&format!("{} serves the empty slots {}", node.place(), show_slots(&lost)));
            owners::assign_all(node, &lost)
        }
        _ => Ok(()),
    }
}

/// Waits for a condition, and fails with the complaint after the timeout.
fn wait(
    cluster: &mut LiveCluster,
    complaint: &str,
    is_done: impl Fn(&mut LiveCluster) -> Result<bool, Error>,
) -> Result<(), Error> {
    let begun = Instant::now();
    while !is_done(cluster)? {
        if begun.elapsed() > STEP_TIMEOUT {
            return Err(Obstacle::Stalled { complaint: complaint.to_owned() }.into());
        }
        sleep(LOOK_EVERY);
    }
    Ok(())
}
