//! Queues whose takes keep the element in a second list.
//!
//! The taken elements and the waiting ones together are a list that only grows. So a take with an
//! unknown outcome cannot hide a lost element.

use std::collections::HashMap;
use std::time::Duration;

use super::anomaly::{AnomalyKind, Findings};
use super::list::{Order, check_times};
use super::{Event, Operation, Outcome, Timeline, Value};

pub(super) fn check(findings: &mut Findings) {
    let Some((final_read, [waiting, taken])) = findings.final_read() else { return };
    let all = [taken.as_slice(), waiting].concat();
    let order = Order::new(findings, &all, final_read);
    let writes = order.place_writes(findings);
    check_times(findings, &writes);

    // The first delivery of each element.
    let mut deliveries: HashMap<Value, &Operation> = HashMap::new();
    let mut takes = Vec::new();
    for take in &findings.key.operations {
        let Event::Take(Outcome::Done(Some(value))) = take.event else { continue };
        let Some(write) = findings.origin(value, take) else { continue };
        if let Some(other) = deliveries.insert(value, take) {
            if other.begin < take.begin {
                deliveries.insert(value, other);
            }
            let summary = format!("{value} was delivered twice.");
            findings.report(AnomalyKind::Duplicate, summary, take, &[write, other]);
        } else if let Some(place) = order.place_of(value).filter(|place| *place <= taken.len()) {
            takes.push((place, take));
        } else {
            let summary = format!("{value} was delivered, but is not among the taken at the end.");
            findings.report(AnomalyKind::UndoneRead, summary, take, &[write, final_read]);
        }
    }
    takes.retain(|(place, take)| std::ptr::eq(deliveries[&all[place - 1]], *take));
    check_times(findings, &takes);
    check_undelivered(findings, taken, &deliveries, final_read);

    // An element waits from the end of its write at least until the beginning of its take.
    let waits = writes.iter().map(|&(place, write)| {
        let until = match deliveries.get(&all[place - 1]) {
            Some(take) => take.begin,
            None if place > taken.len() => Duration::MAX,
            None => Duration::ZERO,
        };
        (write.done_by(), until, write)
    });
    check_empty_takes(findings, &Timeline::new(waits));
}

/// Reports elements that left the queue for no client, beyond what unknown outcomes explain.
fn check_undelivered(
    findings: &mut Findings,
    taken: &[Value],
    deliveries: &HashMap<Value, &Operation>,
    final_read: &Operation,
) {
    let operations = &findings.key.operations;
    let unknown = operations.iter().filter(|one| one.event == Event::Take(Outcome::Unknown));
    let undelivered = taken.iter().filter(|value| !deliveries.contains_key(value));
    let (unknown, undelivered): (usize, Vec<&Value>) = (unknown.count(), undelivered.collect());
    if undelivered.len() <= unknown {
        return;
    }
    let summary = format!(
        "{} elements were taken for no client, such as {}. Only {unknown} takes had an unknown \
         outcome.",
        undelivered.len(),
        undelivered[0]
    );
    let write = findings.writes.get(undelivered[0]).copied().unwrap_or(final_read);
    findings.report(AnomalyKind::RefusedWrite, summary, write, &[final_read]);
}

/// Reports takes that found nothing while an element was waiting.
fn check_empty_takes(findings: &mut Findings, waits: &Timeline<Duration, &Operation>) {
    for take in &findings.key.operations {
        if take.event == Event::Take(Outcome::Done(None))
            && let Some((until, write)) = waits.highest_before(take.begin)
            && until > take.end
        {
            let summary = "A take found nothing while an element was waiting.".to_owned();
            findings.report(AnomalyKind::StaleRead, summary, take, &[write]);
        }
    }
}
