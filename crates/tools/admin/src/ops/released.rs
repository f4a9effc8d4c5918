//! Waits for slots that a source has released, and that their target has not decided.
//!
//! CLUSTER NODES lists such slots under the target, so the move looks finished and the source's
//! keys look orphaned. But the target may still decline, and then those keys are the only copy.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_slot::SlotSet;

use super::nodes::{LiveCluster, Node};
use super::{Error, Obstacle};
use crate::Query;
use crate::handover::{Handover, take_back_command};
use crate::view::show_slots;

/// How long a live target may take to decide. It declines after one second.
const DECISION_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a node is asked.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The fate of the slots that were released when a wait began.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    NoneReleased,
    /// They were acquired or declined, so their owner may have changed.
    Decided,
    /// These slots, as text, are still undecided.
    Undecided(String),
}

/// Waits for the decision on those of `slots` that a node reports as undecided by now.
pub(super) fn await_decision<Q: Query>(
    node: &mut Q,
    slots: &SlotSet,
    timeout: Duration,
) -> Result<Outcome, Q::Error> {
    let deadline = Instant::now() + timeout;
    let mut awaited = slots.clone();
    let mut outcome = Outcome::NoneReleased;
    loop {
        let undecided = Handover::ask(node)?.undecided();
        awaited = undecided.iter().filter(|slot| awaited.contains(*slot)).collect();
        if awaited.is_empty() {
            return Ok(outcome);
        }
        if Instant::now() >= deadline {
            return Ok(Outcome::Undecided(show_slots(&awaited)));
        }
        outcome = Outcome::Decided;
        sleep(LOOK_EVERY);
    }
}

/// Waits for the undecided slots of all nodes. Returns an obstacle if some stay undecided.
pub(super) fn settle(cluster: &mut LiveCluster) -> Result<Option<Obstacle>, Error> {
    let mut may_be_stale = !cluster.missing.is_empty();
    let outcomes = cluster
        .ask_nodes(|node| Ok(await_decision(node.link(), &SlotSet::FULL, DECISION_TIMEOUT)?))?;
    for (node, outcome) in cluster.nodes.iter().zip(outcomes) {
        match outcome {
            Outcome::NoneReleased => {}
            Outcome::Decided => may_be_stale = true,
            Outcome::Undecided(slots) => return Ok(Some(undecided(node, &slots))),
        }
    }
    if may_be_stale {
        cluster.refresh_slots()?;
    }
    Ok(None)
}

pub(super) fn undecided(node: &Node, slots: &str) -> Obstacle {
    Obstacle::Undecided { place: node.place(), slots: slots.to_owned() }
}

/// Returns an obstacle if undecided slots forbid the removal of this node.
pub(super) fn removal_error(
    cluster: &mut LiveCluster,
    id: &str,
) -> Result<Option<Obstacle>, Error> {
    let Some(at) = cluster.find(id) else {
        let reports = cluster.ask_nodes(|node| Ok(Handover::ask(node.link())?))?;
        cluster.refresh_slots()?;
        return Ok(dead_node_error(cluster, &reports, id));
    };
    let node = &mut cluster.nodes[at];
    let released = Handover::ask(node.link())?.released;
    if let Outcome::Undecided(slots) = await_decision(node.link(), &released, DECISION_TIMEOUT)? {
        return Ok(Some(undecided(node, &slots)));
    }
    // A decline may have returned slots to it.
    node.look_again()?;
    Ok(None)
}

/// The same for a node that does not reply. `reports` has an entry for each node that does.
fn dead_node_error(cluster: &LiveCluster, reports: &[Handover], id: &str) -> Option<Obstacle> {
    let dead = cluster.find_missing(id)?;
    let place = &dead.place;
    for (node, report) in cluster.nodes.iter().zip(reports) {
        if node.primary.as_ref() == Some(&dead.id) && !report.released.is_empty() {
            return Some(Obstacle::SourceDown {
                place: place.clone(),
                slots: show_slots(&report.released),
            });
        }
        let waiting: SlotSet =
            report.released.iter().filter(|slot| dead.slots.contains(*slot)).collect();
        if node.is_primary() && !waiting.is_empty() {
            return Some(Obstacle::AwaitedTarget {
                place: place.clone(),
                slots: show_slots(&waiting),
                command: take_back_command(&waiting),
                owner: node.place(),
            });
        }
    }
    // The target does not name the source, so it may be any shard without a live primary.
    let released: SlotSet = reports.iter().flat_map(|report| report.released.iter()).collect();
    let incoming = reports.iter().flat_map(|report| report.incoming.iter());
    let slots: SlotSet = incoming.filter(|slot| !released.contains(*slot)).collect();
    let has_live_primary = dead.primary.as_ref().is_some_and(|id| cluster.find(id).is_some());
    if slots.is_empty() || has_live_primary {
        return None;
    }
    Some(Obstacle::PossibleSource { place: place.clone(), slots: show_slots(&slots) })
}

#[cfg(test)]
mod tests {
    use crate::Refusal;
    use tessera_client::Reply;
    use tessera_slot::Slot;

    use super::*;

    /// A source that reports these released slots, one list for each request.
    struct Source<'a>(std::slice::Iter<'a, &'a str>);

    impl Query for Source<'_> {
        type Error = Refusal;

        fn ask(&mut self, _: &[&str]) -> Result<Reply, Refusal> {
            let slots = self.0.next().expect("the wait has ended by now");
            Ok(Reply::Bulk(format!("cluster_slots_released:{slots}\r\n").into_bytes()))
        }
    }

    #[test]
    fn the_wait_covers_only_the_chosen_slots_that_were_released_at_its_start() {
        let chosen: SlotSet = Slot::all().take(10).collect();
        let long = Duration::from_secs(600);
        for (reports, timeout, expected) in [
            (&[""][..], long, Outcome::NoneReleased),
            (&["20"], long, Outcome::NoneReleased),
            (&["0-5", "5", ""], long, Outcome::Decided),
            (&["0-5", "6-9"], long, Outcome::Decided),
            (&["8-20"], Duration::ZERO, Outcome::Undecided("[8-9]".to_owned())),
        ] {
            let mut source = Source(reports.iter());
            assert_eq!(await_decision(&mut source, &chosen, timeout), Ok(expected), "{reports:?}");
            assert_eq!(source.0.next(), None, "{reports:?}");
        }
    }
}
