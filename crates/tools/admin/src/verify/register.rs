//! Registers whose writes have unique values.
//!
//! A value's write and its reads must follow each other without another write in between. So two
//! values conflict if each has an operation that ended before one of the other began. A history
//! without such a pair is linearizable.

use std::collections::HashMap;
use std::time::Duration;

use super::anomaly::{AnomalyKind, Findings};
use super::{Event, Operation, Outcome, Timeline, Value};

/// The two operations that bound the time in which the register has a value.
#[derive(Clone, Copy)]
struct Span<'a> {
    value: Value,
    /// The operation that ended first.
    first: &'a Operation,
    /// The operation that began last.
    last: &'a Operation,
}

pub(super) fn check(findings: &mut Findings) {
    let (mut spans, last_empty) = spans(findings);
    spans.sort_by_key(|span| (span.first.done_by(), span.value));
    // The register is empty before all writes.
    let empty = last_empty.map(|read| (Duration::ZERO, read.sees_from(), read));
    let filled = spans.iter().map(|span| (span.first.done_by(), span.last.sees_from(), span.last));
    let timeline = Timeline::new(empty.into_iter().chain(filled));
    let mut stale_reads = Vec::new();
    for newer in &spans {
        // A pair is found from the value that was done later, which leaves out the span itself.
        let before = newer.last.sees_from().min(newer.first.done_by());
        let Some((begin, read)) = timeline.highest_before(before) else { continue };
        if begin <= newer.first.done_by() {
            continue;
        }
        if read.is_final() {
            report_missing(findings, newer, read);
        } else {
            stale_reads.push((read, newer));
        }
    }
    stale_reads.sort_by_key(|(read, _)| read.begin);
    stale_reads.dedup_by(|one, other| std::ptr::eq(one.0, other.0));
    for (read, newer) in stale_reads {
        let summary = format!("A read showed an older state after {} was there.", newer.value);
        let mut evidence = vec![newer.first];
        evidence.extend(write_seen_by(findings, read));
        findings.report(AnomalyKind::StaleRead, summary, read, &evidence);
    }
}

/// The span of each value that may have been written, and the last read that found no value.
fn spans<'a>(findings: &mut Findings<'a>) -> (Vec<Span<'a>>, Option<&'a Operation>) {
    let mut spans: HashMap<Value, Span> = HashMap::new();
    let mut last_empty: Option<&Operation> = None;
    for operation in &findings.key.operations {
        let value = match &operation.event {
            Event::Write(_, Outcome::Refused(_)) | Event::Take(_) => continue,
            Event::Write(value, _) => *value,
            Event::Read(_, [values, _]) => match values.first() {
                Some(&value) if findings.origin(value, operation).is_some() => value,
                Some(_) => continue,
                None => {
                    if last_empty.is_none_or(|last| last.sees_from() < operation.sees_from()) {
                        last_empty = Some(operation);
                    }
                    continue;
                }
            },
        };
        let span = spans.entry(value).or_insert(Span { value, first: operation, last: operation });
        if operation.done_by() < span.first.done_by() {
            span.first = operation;
        }
        if operation.sees_from() > span.last.sees_from() {
            span.last = operation;
        }
    }
    (spans.into_values().collect(), last_empty)
}

/// Reports a value after which the final read has found an older one.
fn report_missing(findings: &mut Findings, newer: &Span, read: &Operation) {
    let (value, write) = (newer.value, findings.writes[&newer.value]);
    let mut evidence = vec![write, read];
    evidence.extend(write_seen_by(findings, read));
    if matches!(write.event, Event::Write(_, Outcome::Done(_))) {
        let summary = format!("{value} was acknowledged, but an older state remains.");
        findings.report(AnomalyKind::LostWrite, summary, write, &evidence);
    } else {
        let summary = format!("{value} was read, but an older state remains.");
        findings.report(AnomalyKind::UndoneRead, summary, newer.first, &evidence);
    }
}

fn write_seen_by<'a>(findings: &Findings<'a>, read: &Operation) -> Option<&'a Operation> {
    let Event::Read(_, [values, _]) = &read.event else { return None };
    findings.writes.get(values.first()?).copied()
}
