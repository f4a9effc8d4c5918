//! The findings about the causes of an outage, which come before those about its effects.

use tessera_slot::SlotSet;

use super::{Find, durable, handover, places, without_replica};
use crate::autopilot::State;
use crate::durability::Durability;
use crate::recovery::best_copy;
use crate::survey::{Missing, NodeStatus, Survey};
use crate::view::show_slots;
use crate::voting::Electorate;

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    silent_nodes(survey, find);
    for node in &survey.missing {
        if let Some(why) = &node.refusal {
            find(
                true,
                format!("{} runs, but refuses to be examined: {why}", node.place),
                "Remove the cause of that error. All nodes need the same users and passwords.",
            );
        }
    }
    majority(survey, find);
    durable::waiting_shards(survey, find);
    failed_primaries(survey, find);
}

/// Whether a node that replies has lost its link to this one too, or counts it as failed.
pub(super) fn is_down(survey: &Survey, node: &Missing) -> bool {
    let has_no_address = node.host.is_empty() || node.place.ends_with(":0");
    let has_lost = |other: &NodeStatus| {
        other.unreached.contains(&node.place) || other.distrusted.contains(&node.id)
    };
    has_no_address || survey.nodes.iter().any(has_lost)
}

/// Whether the primary with this id replies, but its shard waits or others count it as failed.
pub(super) fn is_out_of_service(survey: &Survey, id: &String) -> bool {
    let waits = |node: &NodeStatus| node.durability.as_ref().is_some_and(Durability::awaits_data);
    let primary = survey.nodes.iter().find(|node| node.id == *id && !node.slots.is_empty());
    primary.is_some_and(|it| waits(it) || survey.nodes.iter().any(|it| it.distrusted.contains(id)))
}

/// The primaries that have declared themselves failed, or were failed until a moment ago. A shard
/// that waits has a finding of its own.
fn failed_primaries(survey: &Survey, find: &mut Find<'_>) {
    let waiting = survey.waiting_shards(|_| true);
    let failed = survey.nodes.iter().filter(|node| is_out_of_service(survey, &node.id));
    let failed = places(failed.filter(|node| !waiting.contains_key(node.id.as_str())));
    if !failed.is_empty() {
        find(
            true,
            format!("Other nodes reach {failed}, but do not count on these primaries yet"),
            "After a restart a replica takes over, or the primary serves again, within two node \
             timeouts. If neither happens, the primary's log says what it waits for.",
        );
    }
}

/// Whether autopilot has its shape, and no missing node has slots or a vote.
fn is_whole_without_missing(survey: &Survey) -> bool {
    let Some(report) = survey.autopilot().filter(|it| it.state == State::Idle) else {
        return false;
    };
    let voting = survey.voting();
    let is_needed = |node: &Missing| {
        !node.slots.is_empty()
            || voting.voters.contains(&node.id)
            || voting.arbiters.contains(&node.id)
    };
    // The report can be a second old.
    let has_copies = survey.shards().iter().all(|(primary, replicas)| {
        primary.slots.is_empty() || replicas.len() >= report.replicas as usize
    });
    has_copies && !survey.missing.iter().any(is_needed)
}

/// The nodes that do not reply, in one finding with all that follows from it.
pub(super) fn silent_nodes(survey: &Survey, find: &mut Find<'_>) {
    let silent = || survey.missing.iter().filter(|node| node.refusal.is_none());
    let names: Vec<&str> = silent().map(|node| node.place.as_str()).collect();
    if names.is_empty() {
        return;
    }
    let mut what = format!("No answer from {}", names.join(", "));
    if is_whole_without_missing(survey) && silent().all(|node| is_down(survey, node)) {
        let advice = "All shards are whole without it. Autopilot forgets it after \
                      cluster-replace-after, or sooner if it is drained.";
        return find(false, what, advice);
    }
    let served: SlotSet = survey.nodes.iter().flat_map(|node| node.slots.iter()).collect();
    let down = silent().filter(|node| is_down(survey, node)).flat_map(|node| node.slots.iter());
    let down: SlotSet = down.filter(|slot| !served.contains(*slot)).collect();
    if !down.is_empty() {
        what.push_str(&format!(". Meanwhile nobody serves the slots {}", show_slots(&down)));
    }
    if let (alone, true) = without_replica(survey)
        && silent().any(|node| is_down(survey, node))
    {
        what.push_str(&format!(". Meanwhile no replica follows {alone}"));
    }
    let advice = if !down.is_empty() && survey.autopilot().is_some() {
        "Start it again with its files, or let a replica take over. If it runs, open its ports. If \
         all copies are gone for good, give their keys up with `tessera cluster fix \
         --cluster-fix-with-unreachable-masters`."
    } else if !down.is_empty() {
        "Start it again, or let a replica take over. If it runs, open its ports."
    } else if handover::lacks_source(survey) {
        "Start it again. If it runs, open its ports. Do not remove it while released slots wait."
    } else if survey.autopilot().is_some() && silent().all(|node| is_down(survey, node)) {
        "Start it again. If it runs, open its ports. If it is gone for good, start an empty node: \
         autopilot replaces it and forgets it."
    } else if silent().all(|node| is_down(survey, node)) {
        "Start it again. If it runs, open its ports. If it is gone for good: `tessera cluster \
         del-node`."
    } else {
        "The other nodes still have links to it. It may have stalled just now. Otherwise check its \
         client port and its certificate from this machine."
    };
    find(true, what, advice);
}

/// The largest number of an electorate's members that one of them reaches.
fn connected(survey: &Survey, electorate: &Electorate) -> usize {
    let replying = || survey.nodes.iter().filter(|node| electorate.ids.contains(&node.id));
    let missing = survey.missing.iter().filter(|node| electorate.ids.contains(&node.id));
    let linked = missing.filter(|node| !is_down(survey, node)).count();
    let voters: Vec<&NodeStatus> = replying().collect();
    let reached_by = |node: &NodeStatus| {
        voters.iter().filter(|other| !node.unreached.contains(&other.place)).count()
    };
    linked + replying().map(reached_by).max().unwrap_or(0)
}

/// No voter reaches a majority of the voters, so no election can succeed.
fn majority(survey: &Survey, find: &mut Find<'_>) {
    let electorates = survey.voting().electorates(survey);
    let Some(electorate) = electorates.iter().find(|one| !one.is_majority(connected(survey, one)))
    else {
        return;
    };
    let down = survey.missing.iter().filter(|node| !node.slots.is_empty() && is_down(survey, node));
    let best = places(down.filter_map(|primary| best_copy(survey, &primary.id)));
    let mut what = format!(
        "There is no majority for a failover: {} of {} {} are connected",
        connected(survey, electorate),
        electorate.ids.len(),
        electorate.noun()
    );
    if !best.is_empty() {
        what.push_str(&format!(". The replicas with the most data of the others are {best}"));
    }
    find(
        true,
        what,
        "Start or reconnect the others. If they are gone for good, `tessera cluster recover` says \
         what may be lost, and runs CLUSTER FAILOVER TAKEOVER where it is needed.",
    );
}

#[cfg(test)]
mod tests {
    use super::super::examine;
    use super::super::tests::{healthy, kill};

    #[test]
    fn without_a_majority_the_advice_is_takeover() {
        let mut survey = healthy();
        kill(&mut survey, 0);
        kill(&mut survey, 0);
        let findings = examine(&survey);
        assert!(findings[1].what.ends_with("are 10.0.0.3:7000, 10.0.0.4:7000"), "{findings:?}");
        assert!(findings[1].advice.contains("CLUSTER FAILOVER TAKEOVER"));
        assert!(!format!("{findings:?}").contains("del-node"));
    }

    #[test]
    fn a_primary_that_is_reached_but_counts_as_failed_is_one_finding() {
        let mut survey = healthy();
        survey.nodes[1..].iter_mut().for_each(|node| node.distrusted.push("0".to_owned()));
        survey.nodes[3].is_linked = false;
        let findings = examine(&survey);
        assert!(matches!(&findings[..], [only] if only.what.contains("reach 10.0.0.0:7000, but")));
    }

    #[test]
    fn a_node_that_runs_is_not_to_be_removed() {
        let mut survey = healthy();
        kill(&mut survey, 4);
        assert!(examine(&survey)[0].advice.contains("del-node"));
        survey.nodes.iter_mut().for_each(|node| node.unreached.clear());
        assert!(!examine(&survey)[0].advice.contains("del-node"));
        survey.missing[0].refusal = Some("NOAUTH".to_owned());
        let findings: Vec<String> = examine(&survey).into_iter().map(|one| one.what).collect();
        assert_eq!(findings, ["10.0.0.4:7000 runs, but refuses to be examined: NOAUTH"]);
    }
}
