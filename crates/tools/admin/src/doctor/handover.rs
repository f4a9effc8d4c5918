//! The findings about slots that a shard has released, and that their target has not decided.

use tessera_slot::{Slot, SlotSet};

use super::Find;
use super::outage::is_down;
use crate::handover::{LOST_SOURCE_ADVICE, UNKNOWN_SOURCE_ADVICE, take_back_command};
use crate::survey::{Missing, NodeStatus, Survey};
use crate::view::show_slots;

const WAIT_ADVICE: &str =
    "The move ends by itself once both shards reach a majority of the primaries.";

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    live_sources(survey, find);
    lost_sources(survey, find);
    unknown_sources(survey, find);
}

/// Whether some slots are undecided, and no primary that replies reports their release.
pub(super) fn lacks_source(survey: &Survey) -> bool {
    let reported = survey.nodes.iter().flat_map(|node| [&node.released, &node.incoming]);
    reported.flat_map(SlotSet::iter).any(|slot| !has_live_source(survey, slot))
}

fn has_live_source(survey: &Survey, slot: Slot) -> bool {
    survey.nodes.iter().any(|node| node.replica_of.is_none() && node.released.contains(slot))
}

/// The released slots that only the replicas of a dead primary report.
fn lost_sources(survey: &Survey, find: &mut Find<'_>) {
    let is_in_sync = |node: &NodeStatus| {
        node.durability.as_ref().is_some_and(|report| report.members.contains(&node.id))
    };
    for source in survey.missing.iter().filter(|node| is_down(survey, node)) {
        let replicas = || survey.nodes.iter().filter(|node| node.primary_id() == source.id);
        let released = replicas().flat_map(|node| node.released.iter());
        let slots: SlotSet = released.filter(|slot| !has_live_source(survey, *slot)).collect();
        if !slots.is_empty()
            && let Some(best) = replicas().max_by_key(|node| (is_in_sync(node), node.offset))
        {
            let state = if is_in_sync(best) { "is in sync" } else { "may lack some writes" };
            let what = format!(
                "{} has released the slots {} and is down. Its shard may have the only copy of \
                 their keys. Its best replica, {}, {state}",
                source.place,
                show_slots(&slots),
                best.place
            );
            find(true, what, LOST_SOURCE_ADVICE);
        }
    }
}

/// The released slots that only the target's shard reports.
fn unknown_sources(survey: &Survey, find: &mut Find<'_>) {
    let released: SlotSet = survey.nodes.iter().flat_map(|node| node.released.iter()).collect();
    let incoming = survey.nodes.iter().flat_map(|node| node.incoming.iter());
    let slots: SlotSet = incoming.filter(|slot| !released.contains(*slot)).collect();
    if slots.is_empty() {
        return;
    }
    let what = format!(
        "The slots {} are released and undecided, and no node of their source reports them",
        show_slots(&slots)
    );
    if survey.missing.iter().any(|node| node.primary.is_none() && is_down(survey, node)) {
        find(true, what, UNKNOWN_SOURCE_ADVICE);
    } else {
        find(false, what, WAIT_ADVICE);
    }
}

fn live_sources(survey: &Survey, find: &mut Find<'_>) {
    for source in survey.nodes.iter().filter(|node| node.replica_of.is_none()) {
        let mut undecided = source.released.clone();
        for target in survey.missing.iter().filter(|node| is_down(survey, node)) {
            let waiting = waiting_for(survey, source, target);
            if waiting.is_empty() {
                continue;
            }
            for slot in waiting.iter() {
                undecided.remove(slot);
            }
            find(
                true,
                format!(
                    "The slots {} wait for the shard of {}, which has no live primary. `{}` on {} \
                     takes them back",
                    show_slots(&waiting),
                    target.place,
                    take_back_command(&waiting),
                    source.place
                ),
                "Start a node of that shard, or let its replica take over. Take the slots back \
                 only if the shard is gone for good: its writes to them are lost, and so are keys \
                 that were moved one by one.",
            );
        }
        if !undecided.is_empty() {
            find(
                false,
                format!(
                    "{} has released the slots {}, and has not heard their target's decision",
                    source.place,
                    show_slots(&undecided)
                ),
                WAIT_ADVICE,
            );
        }
    }
}

/// The released slots that are listed under this missing primary, and under no live successor.
fn waiting_for(survey: &Survey, source: &NodeStatus, target: &Missing) -> SlotSet {
    let listed = source.released.iter().filter(|slot| target.slots.contains(*slot));
    listed.filter(|slot| !survey.nodes.iter().any(|node| node.slots.contains(*slot))).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{healthy, kill};
    use super::super::{Finding, examine};
    use crate::migration::read_slots;
    use crate::survey::Survey;

    /// Shard 0 has released the slots 1 and 4 to shard 1, and slot 2 to shard 2.
    fn releasing() -> Survey {
        let mut survey = healthy();
        survey.nodes[0].released = read_slots("1-2,4");
        survey.nodes[3].released = read_slots("1-2,4");
        survey
    }

    fn with_command(survey: &Survey) -> Vec<Finding> {
        examine(survey).into_iter().filter(|it| it.what.contains("ADDSLOTSRANGE")).collect()
    }

    #[test]
    fn slots_released_to_live_shards_are_one_warning() {
        let findings = examine(&releasing());
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert!(!findings[0].is_urgent);
        assert!(findings[0].what.starts_with("10.0.0.0:7000 has released the slots [1-2],[4]"));
    }

    #[test]
    fn the_command_takes_back_only_the_slots_of_the_lost_shard() {
        let mut survey = releasing();
        kill(&mut survey, 4);
        kill(&mut survey, 1);
        let findings = with_command(&survey);
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert!(findings[0].is_urgent);
        assert_eq!(
            findings[0].what,
            "The slots [1],[4] wait for the shard of 10.0.0.1:7000, which has no live primary. \
             `CLUSTER ADDSLOTSRANGE 1 1 4 4` on 10.0.0.0:7000 takes them back"
        );
    }

    #[test]
    fn a_dead_source_is_to_be_removed_only_after_a_takeover() {
        let mut survey = releasing();
        survey.nodes[0].slots = read_slots("");
        kill(&mut survey, 0);
        let mut findings = examine(&survey);
        findings.retain(|it| it.advice.contains("del-node"));
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert!(findings[0].what.contains("[1-2],[4] and is down"));
        assert!(findings[0].advice.contains("TAKEOVER"));
        survey.nodes[2].replica_of = None;
        assert!(examine(&survey)[0].advice.contains("del-node"));
    }

    #[test]
    fn no_loss_is_offered_after_the_target_has_failed_over() {
        let mut survey = releasing();
        survey.nodes[4].replica_of = None;
        survey.nodes[4].slots = survey.nodes[1].slots.clone();
        kill(&mut survey, 1);
        assert_eq!(with_command(&survey), []);
    }

    #[test]
    fn no_loss_is_offered_while_the_other_nodes_reach_the_target() {
        let mut survey = releasing();
        kill(&mut survey, 1);
        survey.nodes.iter_mut().for_each(|node| node.unreached.clear());
        assert_eq!(with_command(&survey), []);
    }
}
