//! Strings that only grow.
//!
//! The reads of a string give the order of its writes. Each write comes before the next one, and
//! each read between two writes. The order of all transactions must fit that, and their times.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::graph::{Graph, Reason};
use super::{AnomalyKind, Findings, KeyId, Outcome, QUEUES, Step, Transaction, Value};

/// The steps on one string, each with its transaction.
#[derive(Default)]
struct Uses<'a> {
    reads: Vec<(usize, &'a [Value])>,
    /// By their values, with the lengths that they were told.
    appends: BTreeMap<Value, (usize, Option<usize>)>,
}

pub(super) fn check(findings: &mut Findings) {
    let history = findings.history;
    let mut by_key = BTreeMap::<KeyId, Uses>::new();
    let mut seen = HashSet::<Value>::new();
    for (one, transaction) in history.iter().enumerate() {
        check_own_view(findings, one);
        for step in &transaction.steps {
            match step {
                Step::Append(key, value, told) => {
                    by_key.entry(*key).or_default().appends.insert(*value, (one, *told));
                }
                Step::Read(key, values) if *key >= QUEUES => {
                    by_key.entry(*key).or_default().reads.push((one, values));
                    seen.extend(values);
                }
                _ => {}
            }
        }
    }
    let has_effect = |transaction: &Transaction| {
        let is_seen = |step: &Step| matches!(step, Step::Append(_, it, _) if seen.contains(it));
        transaction.is_done()
            || transaction.outcome == Outcome::Unknown && transaction.steps.iter().any(is_seen)
    };
    let mut graph = Graph::new(history, history.iter().map(has_effect).collect());
    for (key, uses) in &by_key {
        check_key(findings, &mut graph, *key, uses);
    }
    graph.report_cycles(findings);
}

/// The steps of a transaction on one key must follow each other without a gap.
fn check_own_view(findings: &mut Findings, one: usize) {
    let mut lengths = HashMap::new();
    for step in &findings.history[one].steps {
        let (key, before, after) = match step {
            Step::Append(key, _, Some(told)) => (*key, told.wrapping_sub(1), *told),
            Step::Read(key, values) if *key >= QUEUES => (*key, values.len(), values.len()),
            _ => continue,
        };
        if lengths.insert(key, after).is_some_and(|known| known != before) {
            let summary = "The steps of a transaction saw different states of a key.".to_owned();
            findings.report(AnomalyKind::NoOrder, key, summary, &[one]);
        }
    }
}

fn check_key(findings: &mut Findings, graph: &mut Graph, key: KeyId, uses: &Uses) {
    let history = findings.history;
    // The last read shows what has stayed. One that ran beside it may show more.
    let Some(&(last, stayed)) = uses.reads.iter().max_by_key(|(one, _)| history[*one].begin) else {
        return;
    };
    let extends = |(one, values): &&(usize, &[Value])| {
        history[*one].end >= history[last].begin && values.starts_with(stayed)
    };
    let longest = uses.reads.iter().filter(extends).max_by_key(|(_, values)| values.len());
    let &(reader, order) = longest.unwrap_or(&(last, stayed));
    let Some(writers) = writers_of(findings, key, uses, (reader, order)) else { return };
    for pair in writers.windows(2) {
        graph.add(pair[0], pair[1], Reason::Appends(key));
    }
    // These have taken effect behind all that was read.
    let mut later = Vec::new();
    for (value, &(one, told)) in uses.appends.iter().filter(|(_, it)| graph.has(it.0)) {
        match (order.iter().position(|it| it == value), told) {
            (Some(at), Some(told)) if at + 1 != told => {
                let summary = format!("{value} was element {told}, but ends up as {}.", at + 1);
                findings.report(AnomalyKind::WrongOrder, key, summary, &[one, reader]);
            }
            (None, _) if history[one].is_done() && history[one].end < history[last].begin => {
                let summary = format!("{value} was acknowledged, but is missing at the end.");
                findings.report(AnomalyKind::LostWrite, key, summary, &[one, last]);
            }
            (None, _) => later.push(one),
            (Some(_), _) => {}
        }
    }
    let mut undone = HashSet::new();
    for &(one, values) in &uses.reads {
        if let Some(at) = (0..values.len()).find(|&at| order.get(at) != Some(&values[at])) {
            if undone.insert(values[at]) {
                let summary =
                    format!("{} was read as element {}, but did not stay.", values[at], at + 1);
                findings.report(AnomalyKind::UndoneRead, key, summary, &[one, reader]);
            }
            continue;
        }
        let (before, behind) = writers.split_at(values.len());
        before.last().into_iter().for_each(|&writer| graph.add(writer, one, Reason::Reads(key)));
        for &writer in behind.get(..1).unwrap_or(&later) {
            graph.add(one, writer, Reason::Misses(key));
        }
    }
    if let Some(&writer) = writers.last() {
        later.iter().for_each(|&one| graph.add(writer, one, Reason::Appends(key)));
    }
}

/// The transaction of each value of a read. `None`: one of them must not be there.
fn writers_of(
    findings: &mut Findings,
    key: KeyId,
    uses: &Uses,
    (reader, order): (usize, &[Value]),
) -> Option<Vec<usize>> {
    let writer_of = |(at, value): (usize, &Value)| {
        let writer = uses.appends.get(value).map(|&(one, _)| one);
        let (kind, summary) = match writer.map(|one| findings.history[one].outcome) {
            None => (AnomalyKind::ForeignValue, format!("No client had written {value} here.")),
            Some(Outcome::Refused(_)) => {
                (AnomalyKind::RefusedWrite, format!("The write of {value} took effect."))
            }
            _ if order[..at].contains(value) => {
                (AnomalyKind::Duplicate, format!("{value} was sent once, but is stored twice."))
            }
            _ => return writer,
        };
        findings.report(kind, key, summary, &[writer.unwrap_or(reader), reader]);
        None
    };
    order.iter().enumerate().map(writer_of).collect()
}
