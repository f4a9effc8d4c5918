//! A group of queues: an element is in one of them from its push until its pop.
//!
//! A *snapshot* reads all queues of the group as one. The last one closes the books: what has come
//! to a queue has left it or is still there, as far as unknown outcomes cannot explain the rest.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use super::{AnomalyKind, Findings, KeyId, Outcome, Step, Value};

/// The history of an element. Each entry has its transaction.
#[derive(Default)]
struct Element {
    push: Option<(usize, KeyId)>,
    /// Each with its queue, and the queue to which it has moved the element.
    takes: Vec<(usize, KeyId, Option<KeyId>)>,
    /// The last snapshot that has it.
    seen: Option<usize>,
}

impl Element {
    fn pops(&self) -> impl Iterator<Item = usize> {
        self.takes.iter().filter(|(.., to)| to.is_none()).map(|take| take.0)
    }

    /// Some transaction that has found it.
    fn witness(&self) -> Option<usize> {
        self.takes.last().map(|take| take.0).or(self.seen)
    }
}

/// The history of a group.
#[derive(Default)]
struct Books<'a> {
    elements: BTreeMap<Value, Element>,
    /// In the order of their beginnings, each with its elements and their queues.
    snapshots: Vec<(usize, Vec<(Value, KeyId)>)>,
    /// The sources and the destinations of the takes whose outcomes are unknown.
    unknown: Vec<(&'a [KeyId], Option<KeyId>)>,
    /// When the last push or take has ended.
    changed: Duration,
}

pub(super) fn check(findings: &mut Findings, group: Range<KeyId>) {
    let books = Books::of(findings, &group);
    for (value, element) in &books.elements {
        let Some(witness) = element.witness() else { continue };
        let (kind, summary) = match element.push.map(|(one, _)| findings.history[one].outcome) {
            None => (AnomalyKind::ForeignValue, format!("No client had pushed {value}.")),
            Some(Outcome::Refused(_)) => {
                (AnomalyKind::RefusedWrite, format!("The push of {value} took effect."))
            }
            Some(_) => continue,
        };
        let push = element.push.map_or(witness, |(one, _)| one);
        findings.report(kind, group.start, summary, &[push, witness]);
    }
    books.check_pops(findings, group.start);
    books.check_snapshots(findings);
    let is_last = |(one, _): &&(usize, _)| findings.history[*one].begin >= books.changed;
    if let Some((last, left)) = books.snapshots.last().filter(is_last) {
        books.check_losses(findings, group.start, *last);
        group.for_each(|queue| books.check_balance(findings, queue, (*last, left)));
    }
}

impl<'a> Books<'a> {
    fn of(findings: &Findings<'a>, group: &Range<KeyId>) -> Books<'a> {
        let (history, mut books) = (findings.history, Books::default());
        for (one, transaction) in history.iter().enumerate() {
            let mut snapshot = None;
            for step in &transaction.steps {
                match step {
                    Step::Read(key, values) if group.contains(key) => {
                        let found = values.iter().map(|value| (*value, *key));
                        snapshot.get_or_insert_with(Vec::new).extend(found);
                        continue;
                    }
                    Step::Push(key, value) if group.contains(key) => {
                        books.elements.entry(*value).or_default().push = Some((one, *key));
                    }
                    Step::Take { from, to, taken } if group.contains(&from[0]) => {
                        if let Some((key, value)) = taken {
                            books.elements.entry(*value).or_default().takes.push((one, *key, *to));
                        } else if transaction.outcome == Outcome::Unknown {
                            books.unknown.push((from, *to));
                        }
                    }
                    _ => continue,
                }
                books.changed = books.changed.max(transaction.end);
            }
            books.snapshots.extend(snapshot.map(|found| (one, found)));
        }
        books.snapshots.sort_by_key(|(one, _)| history[*one].begin);
        for (one, found) in &books.snapshots {
            for (value, _) in found {
                books.elements.entry(*value).or_default().seen = Some(*one);
            }
        }
        books
    }

    /// Nobody finds an element after its pop.
    fn check_pops(&self, findings: &mut Findings, key: KeyId) {
        let history = findings.history;
        for (value, element) in &self.elements {
            let Some(pop) = element.pops().next() else { continue };
            let finders = element.takes.iter().map(|take| take.0).chain(element.seen);
            let later = finders.filter(|&one| history[one].begin > history[pop].end);
            if let Some(other) = element.pops().skip(1).chain(later).next() {
                let summary = format!("{value} was delivered, and found again.");
                findings.report(AnomalyKind::Duplicate, key, summary, &[other, pop]);
            }
        }
    }

    /// A snapshot has each element once that was pushed before it and found after it.
    fn check_snapshots(&self, findings: &mut Findings) {
        let history = findings.history;
        let stay = |(value, element): (&Value, &Element)| {
            let push = element.push.filter(|(one, _)| history[*one].is_done())?;
            let finders = element.takes.iter().map(|take| take.0).chain(element.seen);
            Some((*value, push, finders.max_by_key(|&one| history[one].begin)?))
        };
        let mut stays: Vec<_> = self.elements.iter().filter_map(stay).collect();
        stays.sort_by_key(|(_, (push, _), _)| history[*push].end);
        let (mut stays, mut present) = (stays.into_iter().peekable(), Vec::new());
        let mut reported = HashSet::new();
        for (one, found) in &self.snapshots {
            let (snapshot, mut values) = (&history[*one], HashSet::new());
            for &(value, key) in found {
                if !values.insert(value) && reported.insert(value) {
                    let summary = format!("{value} is in the queues twice.");
                    findings.report(AnomalyKind::Duplicate, key, summary, &[*one]);
                }
            }
            while let Some(stay) = stays.next_if(|it| history[it.1.0].end < snapshot.begin) {
                present.push(stay);
            }
            present.retain(|(.., finder)| history[*finder].begin > snapshot.begin);
            for &(value, (push, key), finder) in &present {
                let is_missed = history[finder].begin > snapshot.end && !values.contains(&value);
                if is_missed && reported.insert(value) {
                    let summary = format!("{value} was in none of its queues for a moment.");
                    let shown = [*one, push, finder];
                    findings.report(AnomalyKind::HalfTransaction, key, summary, &shown);
                }
            }
        }
    }

    /// The elements whose pushes have taken effect, with those pushes.
    fn pushed(
        &self,
        findings: &Findings<'a>,
    ) -> impl Iterator<Item = (Value, &Element, (usize, KeyId))> + use<'_, 'a> {
        let history = findings.history;
        self.elements.iter().filter_map(move |(value, element)| {
            let has_effect =
                |push: &(usize, _)| history[push.0].is_done() || element.witness().is_some();
            Some((*value, element, element.push.filter(has_effect)?))
        })
    }

    /// Only a pop with an unknown outcome can take an element for no client.
    fn check_losses(&self, findings: &mut Findings, key: KeyId, last: usize) {
        let is_gone = |it: &Element| it.seen != Some(last) && it.pops().next().is_none();
        let gone: Vec<_> = self.pushed(findings).filter(|(_, it, _)| is_gone(it)).collect();
        let unknown = self.unknown.iter().filter(|(_, to)| to.is_none()).count();
        if let Some(&(value, element, (push, _))) = gone.get(unknown) {
            let summary = format!(
                "{} elements are gone, such as {value}. Only {unknown} pops had an unknown outcome.",
                gone.len()
            );
            let shown = [element.witness().unwrap_or(push), push, last];
            findings.report(AnomalyKind::LostWrite, key, summary, &shown);
        }
    }

    /// Only a take with an unknown outcome can bring an element to a queue unseen, or remove it.
    fn check_balance(
        &self,
        findings: &mut Findings,
        queue: KeyId,
        (last, left): (usize, &[(Value, KeyId)]),
    ) {
        let (mut arrived, mut departed) = (Vec::new(), Vec::new());
        for (value, element, (push, first)) in self.pushed(findings) {
            let moved_in = element.takes.iter().filter(|(.., to)| *to == Some(queue)).count();
            let taken = element.takes.iter().filter(|(_, from, _)| *from == queue).count();
            let came = usize::from(first == queue) + moved_in;
            let went = usize::from(left.contains(&(value, queue))) + taken;
            let unexplained = if came > went { &mut departed } else { &mut arrived };
            unexplained.extend(std::iter::repeat_n((value, push), came.abs_diff(went)));
        }
        let into = self.unknown.iter().filter(|(_, to)| *to == Some(queue)).count();
        let out_of = self.unknown.iter().filter(|(from, _)| from.contains(&queue)).count();
        for (unseen, unknown, verb) in [(arrived, into, "reached"), (departed, out_of, "left")] {
            if let Some(&(value, push)) = unseen.get(unknown) {
                let summary = format!(
                    "{} elements, such as {value}, have {verb} the queue for no client. Only \
                     {unknown} takes had an unknown outcome.",
                    unseen.len()
                );
                findings.report(AnomalyKind::RefusedWrite, queue, summary, &[last, push]);
            }
        }
    }
}
