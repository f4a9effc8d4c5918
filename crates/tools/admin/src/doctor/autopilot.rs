//! The findings about an autopilot that cannot do its work.

use tessera_slot::SLOT_COUNT;

use super::Find;
use crate::autopilot::State;
use crate::survey::Survey;

pub(super) fn examine(survey: &Survey, find: &mut Find<'_>) {
    // The leader does not know of a member that cannot read its record or its messages.
    let mut reports = survey.nodes.iter().filter_map(|node| node.autopilot.as_ref());
    let paused = reports.find(|report| report.state == State::Paused && report.leader.is_empty());
    let Some(report) = paused.or(survey.autopilot()) else { return };
    let advice = match report.state {
        State::Forming => {
            "It forms or joins a cluster by itself. Start all seeds and enough empty nodes, with the \
             same cluster-seeds and cluster-bus-secret."
        }
        State::Paused => {
            "Meanwhile it replaces no node. It resumes when all members run it and nobody else \
             moves slots. Upgrade any node that cannot read its record or its messages."
        }
        State::Waiting => {
            "It continues as soon as that is resolved. If it lacks nodes or memory, start empty \
             nodes, or change the shape with `tessera cluster config`."
        }
        State::Working | State::Idle => return,
    };
    find(is_unformed(survey), format!("Autopilot is {}", report.summary()), advice);
}

/// Whether there is no cluster to examine yet.
pub(super) fn is_unformed(survey: &Survey) -> bool {
    // A node with foreign keys claims their slots.
    let is_alone = survey.missing.is_empty()
        && matches!(&survey.nodes[..], [node] if node.slots.len() < SLOT_COUNT);
    survey.autopilot().is_some_and(|report| match report.state {
        State::Forming => is_alone || survey.nodes.iter().all(|node| node.slots.is_empty()),
        State::Waiting => is_alone && report.cluster_id.is_empty(),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::super::examine;
    use super::super::tests::{healthy, kill};
    use super::*;
    use crate::autopilot::Autopilot;

    fn piloted(state: State) -> Survey {
        let mut survey = healthy();
        for node in &mut survey.nodes {
            node.autopilot =
                Some(Autopilot { state, text: "why".into(), replicas: 1, ..Autopilot::default() });
        }
        survey
    }

    #[test]
    fn only_an_autopilot_that_stands_still_is_a_finding() {
        assert_eq!(examine(&piloted(State::Working)), []);
        assert_eq!(examine(&piloted(State::Paused))[0].what, "Autopilot is paused: why");
    }

    #[test]
    fn a_member_that_has_paused_by_itself_is_a_finding() {
        let mut survey = piloted(State::Idle);
        let leader = survey.nodes[0].id.clone();
        survey.nodes[0].autopilot.as_mut().unwrap().leader = leader;
        survey.nodes[2].autopilot.as_mut().unwrap().state = State::Paused;
        assert_eq!(examine(&survey)[0].what, "Autopilot is paused: why");
    }

    #[test]
    fn a_failed_node_is_urgent_until_it_is_replaced() {
        let mut survey = piloted(State::Idle);
        let mut successor = survey.nodes[4].clone();
        kill(&mut survey, 4);
        assert!(examine(&survey)[0].is_urgent);
        successor.id = "new".into();
        successor.place = "10.0.0.4:7001".into();
        survey.nodes.push(successor);
        assert!(!examine(&survey)[0].is_urgent);
    }

    #[test]
    fn no_advice_competes_with_autopilot() {
        let changes: [fn(&mut Survey); 3] = [
            |survey| kill(survey, 4),
            |survey| drop(survey.nodes.remove(4)),
            |survey| survey.nodes[3].host = "10.0.0.0".into(),
        ];
        for change in changes {
            let mut survey = piloted(State::Idle);
            change(&mut survey);
            let advice = examine(&survey)[0].advice;
            assert!(advice.to_lowercase().contains("autopilot"), "{advice}");
        }
    }
}
