//! The result of a run, for people and for programs.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value, json};
use tessera_admin::verify::transactions::Transaction;
use tessera_admin::verify::{Anomaly, AnomalyKind, Event, Outcome, Source};

use super::super::{Manager, Tone};
use super::client::Errors;
use crate::console::screen;
use crate::console::session::Failure;

/// A run with fewer acknowledged writes shows nothing.
const WRITES_MIN: u64 = 20;

/// How many anomalies of each kind are explained, in text and in JSON.
const EXPLAINED: usize = 2;
const EXPLAINED_IN_JSON: usize = 20;

/// The operations of a history, by how they ended. A take counts as a write.
#[derive(Default)]
pub(super) struct Counts {
    acknowledged: u64,
    refused: u64,
    unknown: u64,
    reads: u64,
    replica_reads: u64,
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

pub(super) struct Verdict {
    elapsed: Duration,
    counts: Counts,
    errors: Errors,
    /// The anomalies of each kind, the earliest first.
    anomalies: BTreeMap<AnomalyKind, Vec<Anomaly>>,
    /// The reasons why a lack of anomalies would prove nothing.
    problems: Vec<String>,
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
            problems.push(format!(
                "[ERR] Nothing could be checked: only {done} of {sent} writes were acknowledged."
            ));
        }
        if unread > 0 {
            problems.push(format!(
                "[ERR] {unread} of {keys} keys could not be checked: no node served their final \
                 read."
            ));
        }
        Verdict { elapsed, counts, errors, anomalies, problems }
    }

    /// Prints it, and fails unless all was checked and found correct.
    pub(super) fn show(&self, manager: &Manager) -> Result<(), Failure> {
        self.show_counts(manager);
        for (kind, found) in &self.anomalies {
            let [first, last] = [0, found.len() - 1].map(|at| found[at].at.as_secs_f64());
            let (name, count) = (kind.name(), found.len());
            manager
                .say(Tone::Bad, &format!("[ERR] {name}: {count}, from {first:.3} to {last:.3} s"));
            for Anomaly { key, summary, evidence, .. } in found.iter().take(EXPLAINED) {
                manager.print(format!("  {key}\n    {summary}\n    {}\n", evidence.join("\n    ")));
            }
        }
        if manager.wants_json() {
            screen::print(format!("{:#}\n", self.json()));
        }
        match (self.anomalies.is_empty(), self.problems.is_empty()) {
            (true, true) => {
                manager.ok("No anomaly.");
                Ok(())
            }
            (true, false) => Err(Failure::NoVerdict(self.problems.join("\n"))),
            (false, _) => Err(Failure::Said(self.problems.join("\n"))),
        }
    }

    fn show_counts(&self, manager: &Manager) {
        let Counts { acknowledged, refused, unknown, reads, replica_reads } = self.counts;
        manager.print(format!(
            "Writes: {acknowledged} acknowledged, {refused} refused, {unknown} with an unknown \
             outcome\nReads:  {reads} on primaries, {replica_reads} on replicas\n"
        ));
        if !self.errors.is_empty() {
            let errors = self.errors.iter().map(|(error, count)| format!("{count} {error}"));
            manager.print(format!("Errors: {}\n", errors.collect::<Vec<_>>().join(", ")));
        }
    }

    fn json(&self) -> Value {
        let Counts { acknowledged, refused, unknown, reads, replica_reads } = self.counts;
        let explain = |Anomaly { kind, key, at, summary, evidence }: &Anomaly| {
            let (kind, at) = (kind.name(), at.as_secs_f64());
            json!({ "kind": kind, "key": key, "at": at, "summary": summary, "evidence": evidence })
        };
        let counts =
            self.anomalies.iter().map(|(kind, all)| (kind.name().into(), all.len().into()));
        let examples = self.anomalies.values().flat_map(|all| all.iter().take(EXPLAINED_IN_JSON));
        json!({
            "ok": self.anomalies.is_empty() && self.problems.is_empty(),
            "problems": self.problems,
            "seconds": self.elapsed.as_secs_f64(),
            "writes": { "acknowledged": acknowledged, "refused": refused, "unknown": unknown },
            "reads": { "primaries": reads, "replicas": replica_reads },
            "errors": self.errors,
            "anomalies": counts.collect::<Map<String, Value>>(),
            "examples": examples.map(explain).collect::<Value>(),
        })
    }
}
