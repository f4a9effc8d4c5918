//! Lists that only grow, alone or as a pair.
//!
//! The final read gives the order of all writes. Each operation has a place in that order, and no
//! operation may have an earlier place than one that ended before it began.

use std::collections::HashMap;

use super::anomaly::{AnomalyKind, Findings};
use super::{Event, Operation, Outcome, Shape, Source, TAIL, Timeline, Value};

/// The writes that took effect, in their order.
pub(super) struct Order<'a> {
    values: &'a [Value],
    /// The place of each value, counted from 1.
    places: HashMap<Value, usize>,
    final_read: &'a Operation,
}

/// An operation, with the number of elements after it.
pub(super) type Placed<'a> = (usize, &'a Operation);

pub(super) fn check(findings: &mut Findings) {
    let Some((final_read, [values, _])) = findings.final_read() else { return };
    let order = Order::new(findings, values, final_read);
    let mut placed = order.place_writes(findings);
    for operation in &findings.key.operations {
        if findings.key.shape == Shape::Pair && is_half(&operation.event) {
            let summary = "Two lists differ that are only written together.".to_owned();
            findings.report(AnomalyKind::HalfTransaction, summary, operation, &[]);
        }
        if let Event::Read(Source::Primary | Source::Replica, [tail, _]) = &operation.event {
            let place = order.place_read(findings, operation, tail);
            placed.extend(place.map(|place| (place, operation)));
        }
    }
    check_times(findings, &placed);
}

fn is_half(event: &Event) -> bool {
    match event {
        Event::Write(_, Outcome::Done([first, second])) => first != second,
        // A replica has only one of the keys while their slot moves key by key.
        Event::Read(Source::Replica, lists) if lists.iter().any(Vec::is_empty) => false,
        Event::Read(_, [first, second]) => first != second,
        _ => false,
    }
}

impl<'a> Order<'a> {
    /// Takes the elements of the final read, and reports those that must not be there.
    pub(super) fn new(
        findings: &mut Findings,
        values: &'a [Value],
        final_read: &'a Operation,
    ) -> Order<'a> {
        let mut places = HashMap::with_capacity(values.len());
        for (place, &value) in (1..).zip(values) {
            let first = *places.entry(value).or_insert(place);
            if let Some(write) = findings.origin(value, final_read)
                && first != place
            {
                let summary = format!("{value} was sent once, but is element {first} and {place}.");
                findings.report(AnomalyKind::Duplicate, summary, write, &[final_read]);
            }
        }
        Order { values, places, final_read }
    }

    pub(super) fn place_of(&self, value: Value) -> Option<usize> {
        self.places.get(&value).copied()
    }

    /// Places the writes that took effect, and reports acknowledged ones that did not.
    pub(super) fn place_writes<'k>(&self, findings: &mut Findings<'k>) -> Vec<Placed<'k>> {
        let mut placed = Vec::new();
        for write in &findings.key.operations {
            let Event::Write(value, outcome) = write.event else { continue };
            // The length of a queue is no place, since takes shorten it.
            let has_place = findings.key.shape != Shape::Queue;
            match (outcome, self.place_of(value)) {
                (Outcome::Done([told, _]), None) => {
                    let summary = format!("{value} was acknowledged, but is missing at the end.");
                    let instead = self.values.get(told.wrapping_sub(1)).filter(|_| has_place);
                    let mut evidence = vec![self.final_read];
                    evidence.extend(instead.and_then(|other| findings.writes.get(other)));
                    findings.report(AnomalyKind::LostWrite, summary, write, &evidence);
                }
                (Outcome::Done([told, _]), Some(place)) if has_place && told != place => {
                    let summary = format!("{value} was element {told}, but ends up as {place}.");
                    findings.report(AnomalyKind::WrongOrder, summary, write, &[self.final_read]);
                }
                (Outcome::Done(_) | Outcome::Unknown, Some(place)) => placed.push((place, write)),
                _ => {}
            }
        }
        placed
    }

    /// The length of the list whose end a read has seen. A read that fits no length is reported.
    fn place_read(
        &self,
        findings: &mut Findings,
        read: &Operation,
        tail: &[Value],
    ) -> Option<usize> {
        let Some(&last) = tail.last() else { return Some(0) };
        if let Some(place) = self.place_of(last)
            && self.values[place.saturating_sub(TAIL)..place] == *tail
        {
            return Some(place);
        }
        let mut gone = tail.iter().filter(|value| self.place_of(**value).is_none()).peekable();
        if gone.peek().is_none() {
            let summary = "A read showed elements in another order than the final one.".to_owned();
            findings.report(AnomalyKind::WrongOrder, summary, read, &[self.final_read]);
        }
        for &value in gone {
            if let Some(write) = findings.origin(value, read)
                && findings.is_new(AnomalyKind::UndoneRead, value)
            {
                let summary = format!("{value} was read, but is missing at the end.");
                findings.report(AnomalyKind::UndoneRead, summary, read, &[write, self.final_read]);
            }
        }
        None
    }
}

/// Reports each operation whose place is before that of one that had ended when it began.
pub(super) fn check_times(findings: &mut Findings, placed: &[Placed]) {
    let timeline = Timeline::new(placed.iter().map(|&(place, one)| (one.done_by(), place, one)));
    for &(place, operation) in placed {
        let Some((reached, earlier)) = timeline.highest_before(operation.sees_from()) else {
            continue;
        };
        let is_read = matches!(operation.event, Event::Read(..));
        if is_read && place < reached {
            let summary = format!("A read saw {place} elements after there were {reached}.");
            findings.report(AnomalyKind::StaleRead, summary, operation, &[earlier]);
        } else if !is_read && place <= reached {
            let summary = format!("Element {place} had its turn after element {reached}.");
            findings.report(AnomalyKind::WrongOrder, summary, operation, &[earlier]);
        }
    }
}
