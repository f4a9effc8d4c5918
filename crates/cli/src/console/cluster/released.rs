//! Waits for slots that a source has released, and that their target has not decided.
//!
//! CLUSTER NODES lists such slots under the target, so the move looks finished and the source's
//! keys look orphaned. But the target may still decline, and then those keys are the only copy.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_admin::Query;
use tessera_admin::handover::Handover;
use tessera_admin::view::show_slots;
use tessera_slot::SlotSet;

use super::nodes::{Cluster, Node};
use crate::console::session::Failure;

/// How long a live target may take to decide. It declines after one second.
const DECISION_TIMEOUT: Duration = Duration::from_secs(5);

/// How often the source is asked.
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

/// Waits for the decision on those of `slots` that a node has released by now.
pub(super) fn await_decision<Q: Query>(
    source: &mut Q,
    slots: &SlotSet,
    timeout: Duration,
) -> Result<Outcome, Q::Error> {
    let deadline = Instant::now() + timeout;
    let mut awaited = slots.clone();
    let mut outcome = Outcome::NoneReleased;
    loop {
        let released = Handover::ask(source)?.released;
        awaited = released.iter().filter(|slot| awaited.contains(*slot)).collect();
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

/// Waits for the released slots of all primaries. Returns an error text if some stay undecided.
pub(super) fn settle(cluster: &mut Cluster) -> Result<Option<String>, Failure> {
    for at in cluster.primaries() {
        let node = &mut cluster.nodes[at];
        match await_decision(node.session(), &SlotSet::FULL, DECISION_TIMEOUT)? {
            Outcome::NoneReleased => {}
            Outcome::Decided => cluster.look_again()?,
            Outcome::Undecided(slots) => return Ok(Some(error_text(node, &slots))),
        }
    }
    Ok(None)
}

pub(super) fn error_text(source: &Node, slots: &str) -> String {
    format!(
        "[ERR] {} has released the slots {slots}, and their target has neither acquired nor \
         declined them. `tessera cluster doctor` says what to do.",
        source.place()
    )
}

#[cfg(test)]
mod tests {
    use tessera_admin::Refusal;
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
