//! The result of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use super::client::Errors;
use crate::ops::Gap;
use crate::verify::transactions::Transaction;
use crate::verify::{Anomaly, AnomalyKind, Event, Outcome, Source};

/// A run with fewer acknowledged writes shows nothing.
const WRITES_MIN: u64 = 20;

/// The operations of a history, by how they ended. A take counts as a write.
#[derive(Default)]
pub struct Counts {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Writes that had no effect.
    pub refused: u64,
    /// Writes with an unknown outcome.
    pub unknown: u64,
    /// Reads on primaries.
    pub reads: u64,
    /// Reads on replicas.
    pub replica_reads: u64,
}

impl Counts {
    pub(super) fn note_transaction(&mut self, transaction: &Transaction) {
        *match (transaction.outcome, transaction.is_read()) {
            (Outcome::Done(()), true) => &mut self.reads,
            (_, true) => return,
            (Outcome::Done(()), false) => &mut self.acknowledged,
            (Outcome::Refused(_), false) => &mut self.refused,
            (Outcome::Unknown, false) => &mut self.unknown,
        } += 1;
    }

    pub(super) fn note(&mut self, event: &Event) {
        *match event {
            Event::Read(Source::Replica, _) => &mut self.replica_reads,
            Event::Read(..) | Event::Take(Outcome::Done(None)) => &mut self.reads,
            Event::Write(_, Outcome::Done(_)) | Event::Take(Outcome::Done(_)) => {
                &mut self.acknowledged
            }
            Event::Write(_, Outcome::Refused(_)) | Event::Take(Outcome::Refused(_)) => {
                &mut self.refused
            }
            Event::Write(_, Outcome::Unknown) | Event::Take(Outcome::Unknown) => &mut self.unknown,
        } += 1;
    }
}

/// The result of a run.
pub struct Verdict {
    /// How long the clients ran.
    pub elapsed: Duration,
    /// The operations.
    pub counts: Counts,
    /// How often each error was met, by its code.
    pub errors: Errors,
    /// The anomalies of each kind, the earliest first.
    pub anomalies: BTreeMap<AnomalyKind, Vec<Anomaly>>,
    /// The reasons why a lack of anomalies would prove nothing.
    pub problems: Vec<Gap>,
}

impl Verdict {
    /// `unread` of all `keys` have had no final read.
    pub(super) fn new(
        counts: Counts,
        found: Vec<Anomaly>,
        errors: Errors,
        (unread, keys): (usize, usize),
        elapsed: Duration,
    ) -> Verdict {
        let mut anomalies: BTreeMap<_, Vec<_>> = BTreeMap::new();
        found.into_iter().for_each(|one| anomalies.entry(one.kind).or_default().push(one));
        let mut problems = Vec::new();
        let (done, sent) =
            (counts.acknowledged, counts.acknowledged + counts.refused + counts.unknown);
        if done < WRITES_MIN.max(sent / 100) {
            problems.push(Gap::FewWrites { done, sent });
        }
        if unread > 0 {
            problems.push(Gap::Unread { unread, keys });
        }
        Verdict { elapsed, counts, errors, anomalies, problems }
    }
}
