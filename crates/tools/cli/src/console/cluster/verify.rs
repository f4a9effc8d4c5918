//! `verify`: its verdict for people and for programs.

use serde_json::{Map, Value, json};
use tessera_admin::ops::verify::{self, Counts, Verdict};
use tessera_admin::verify::Anomaly;

use super::{Manager, Tone};
use crate::console::session::Failure;

/// How many anomalies of each kind are explained, in text and in JSON.
const EXPLAINED: usize = 2;
const EXPLAINED_IN_JSON: usize = 20;

/// Verifies a cluster. The exit code is 1 for an anomaly, and 2 if there is no verdict.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let run = |entry| Ok(verify::run(&manager.context(), entry, manager.connecting.interval)?);
    let verdict = manager.place_or_default(words).and_then(run).map_err(|failure| {
        if manager.wants_json() {
            manager.print_json(json!({ "ok": false, "problems": [failure.to_string()] }));
        }
        Failure::NoVerdict(failure.to_string())
    })?;
    show(&verdict, manager)
}

/// Prints a verdict, and fails unless all was checked and found correct.
fn show(verdict: &Verdict, manager: &Manager) -> Result<(), Failure> {
    show_counts(verdict, manager);
    for (kind, found) in &verdict.anomalies {
        let [first, last] = [0, found.len() - 1].map(|at| found[at].at.as_secs_f64());
        let (name, count) = (kind.name(), found.len());
        manager.say(Tone::Bad, &format!("[ERR] {name}: {count}, from {first:.3} to {last:.3} s"));
        for Anomaly { key, summary, evidence, .. } in found.iter().take(EXPLAINED) {
            manager.print(format!("  {key}\n    {summary}\n    {}\n", evidence.join("\n    ")));
        }
    }
    if manager.wants_json() {
        manager.print_json(json(verdict));
    }
    match (verdict.anomalies.is_empty(), verdict.problems.is_empty()) {
        (true, true) => {
            manager.ok("No anomaly.");
            Ok(())
        }
        (true, false) => Err(Failure::NoVerdict(problems(verdict).join("\n"))),
        (false, _) => Err(Failure::Said(problems(verdict).join("\n"))),
    }
}

fn show_counts(verdict: &Verdict, manager: &Manager) {
    let Counts { acknowledged, refused, unknown, reads, replica_reads } = verdict.counts;
    manager.print(format!(
        "Writes: {acknowledged} acknowledged, {refused} refused, {unknown} with an unknown \
         outcome\nReads:  {reads} on primaries, {replica_reads} on replicas\n"
    ));
    if !verdict.errors.is_empty() {
        let errors = verdict.errors.iter().map(|(error, count)| format!("{count} {error}"));
        manager.print(format!("Errors: {}\n", errors.collect::<Vec<_>>().join(", ")));
    }
}

fn json(verdict: &Verdict) -> Value {
    let Counts { acknowledged, refused, unknown, reads, replica_reads } = verdict.counts;
    let explain = |Anomaly { kind, key, at, summary, evidence }: &Anomaly| {
        let (kind, at) = (kind.name(), at.as_secs_f64());
        json!({ "kind": kind, "key": key, "at": at, "summary": summary, "evidence": evidence })
    };
    let counts = verdict.anomalies.iter().map(|(kind, all)| (kind.name().into(), all.len().into()));
    let examples = verdict.anomalies.values().flat_map(|all| all.iter().take(EXPLAINED_IN_JSON));
    json!({
        "ok": verdict.anomalies.is_empty() && verdict.problems.is_empty(),
        "problems": problems(verdict),
        "seconds": verdict.elapsed.as_secs_f64(),
        "writes": { "acknowledged": acknowledged, "refused": refused, "unknown": unknown },
        "reads": { "primaries": reads, "replicas": replica_reads },
        "errors": verdict.errors,
        "anomalies": counts.collect::<Map<String, Value>>(),
        "examples": examples.map(explain).collect::<Value>(),
    })
}

fn problems(verdict: &Verdict) -> Vec<String> {
    verdict.problems.iter().map(|gap| format!("[ERR] {gap}")).collect()
}
