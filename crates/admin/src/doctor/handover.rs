//! The findings about slots that a shard has released, and that their target has not decided.

use tessera_slot::SlotSet;

use super::Find;
use super::outage::is_down;
use crate::survey::{Missing, NodeStatus, Survey};
use crate::view::show_slots;

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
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
                "The move ends by itself once both shards reach a majority of the primaries.",
            );
        }
    }
}

/// The released slots that are listed under this missing primary, and under no live successor.
fn waiting_for(survey: &Survey, source: &NodeStatus, target: &Missing) -> SlotSet {
    let listed = source.released.iter().filter(|slot| target.slots.contains(*slot));
    listed.filter(|slot| !survey.nodes.iter().any(|node| node.slots.contains(*slot))).collect()
}

fn take_back_command(slots: &SlotSet) -> String {
    let ranges = slots.ranges().map(|range| format!("{} {}", range.start, range.end));
    format!("CLUSTER ADDSLOTSRANGE {}", ranges.collect::<Vec<_>>().join(" "))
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
