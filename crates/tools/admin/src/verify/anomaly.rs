//! Anomalies, and their explanations.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::{Event, Key, Operation, Outcome, Shape, Source, TAIL, Value};

/// The ways in which a history can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AnomalyKind {
    /// An acknowledged write is missing at the end.
    LostWrite,
    /// A primary did not show what was acknowledged or read before.
    StaleRead,
    /// A client saw a value or a take that did not stay.
    UndoneRead,
    /// A write had an effect, although its error promised none.
    RefusedWrite,
    /// An element was stored or delivered twice.
    Duplicate,
    /// A transaction or a script changed only some of its keys.
    HalfTransaction,
    /// Elements have another order than their clients saw.
    WrongOrder,
    /// A key has a value that no client wrote to it.
    ForeignValue,
    /// No serial order of some transactions fits what they saw, and their times.
    NoOrder,
}

impl AnomalyKind {
    /// Its name, for people and programs.
    pub fn name(self) -> &'static str {
        match self {
            AnomalyKind::LostWrite => "lost write",
            AnomalyKind::StaleRead => "stale read",
            AnomalyKind::UndoneRead => "undone read",
            AnomalyKind::RefusedWrite => "refused write that took effect",
            AnomalyKind::Duplicate => "duplicate",
            AnomalyKind::HalfTransaction => "half transaction",
            AnomalyKind::WrongOrder => "wrong order",
            AnomalyKind::ForeignValue => "foreign value",
            AnomalyKind::NoOrder => "no serial order",
        }
    }
}

/// Operations that a correct store cannot have replied to as it did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// The rule that they break.
    pub kind: AnomalyKind,
    /// The name of the key.
    pub key: String,
    /// The end of the operation that is to blame, since the start of the run.
    pub at: Duration,
    /// The contradiction, in one sentence.
    pub summary: String,
    /// A line for each operation, with its times and its node.
    pub evidence: Vec<String>,
}

/// One key while it is checked.
pub(super) struct Findings<'a> {
    pub(super) key: &'a Key,
    nodes: &'a [String],
    /// The write of each value.
    pub(super) writes: HashMap<Value, &'a Operation>,
    /// A value counts once for a kind of anomaly, however often it was read.
    reported: HashSet<(AnomalyKind, Value)>,
    pub(super) anomalies: Vec<Anomaly>,
}

impl<'a> Findings<'a> {
    pub(super) fn new(key: &'a Key, nodes: &'a [String]) -> Findings<'a> {
        let writes = key.operations.iter().filter_map(|operation| match operation.event {
            Event::Write(value, _) => Some((value, operation)),
            _ => None,
        });
        let writes = writes.collect();
        Findings { key, nodes, writes, reported: HashSet::new(), anomalies: Vec::new() }
    }

    /// The final read, with its values.
    pub(super) fn final_read(&self) -> Option<(&'a Operation, &'a [Vec<Value>; 2])> {
        self.key.operations.iter().rev().find_map(|operation| match &operation.event {
            Event::Read(Source::Final, values) => Some((operation, values)),
            _ => None,
        })
    }

    /// Records an anomaly. `blamed` gives it its time, and `others` complete the evidence.
    pub(super) fn report(
        &mut self,
        kind: AnomalyKind,
        summary: String,
        blamed: &Operation,
        others: &[&Operation],
    ) {
        let mut operations = [&[blamed], others].concat();
        operations.sort_by_key(|operation| operation.end);
        operations.dedup_by(|one, other| std::ptr::eq(*one, *other));
        let evidence = operations.iter().map(|operation| self.describe(operation)).collect();
        let key = self.key.name.clone();
        self.anomalies.push(Anomaly { kind, key, at: blamed.end, summary, evidence });
    }

    /// Whether this kind of anomaly is new for the value. From now on it is not.
    pub(super) fn is_new(&mut self, kind: AnomalyKind, value: Value) -> bool {
        self.reported.insert((kind, value))
    }

    /// The write of a value that an operation has seen. If it cannot have taken effect, that is
    /// reported instead.
    pub(super) fn origin(&mut self, value: Value, seen_by: &Operation) -> Option<&'a Operation> {
        match self.writes.get(&value).copied() {
            Some(write @ Operation { event: Event::Write(_, Outcome::Refused(_)), .. }) => {
                if self.is_new(AnomalyKind::RefusedWrite, value) {
                    let summary = format!("The write of {value} was refused, but took effect.");
                    self.report(AnomalyKind::RefusedWrite, summary, write, &[seen_by]);
                }
                None
            }
            Some(write) if write.begin <= seen_by.end => Some(write),
            _ => {
                if self.is_new(AnomalyKind::ForeignValue, value) {
                    let summary = format!("No client had written {value} to this key.");
                    self.report(AnomalyKind::ForeignValue, summary, seen_by, &[]);
                }
                None
            }
        }
    }

    fn describe(&self, operation: &Operation) -> String {
        let shape = self.key.shape;
        let what = match &operation.event {
            Event::Write(value, Outcome::Done([first, second])) => {
                let place = match shape {
                    Shape::Register | Shape::Queue => String::new(),
                    Shape::Pair if first != second => format!(" as elements {first} and {second}"),
                    Shape::List | Shape::Pair => format!(" as element {first}"),
                };
                format!("acknowledged the write of {value}{place}")
            }
            Event::Write(value, Outcome::Refused(code)) => {
                format!("refused the write of {value} with {code}")
            }
            Event::Write(value, Outcome::Unknown) => {
                format!("got the write of {value}, with an unknown outcome")
            }
            Event::Take(Outcome::Done(Some(value))) => format!("delivered {value}"),
            Event::Take(Outcome::Done(None)) => "said that the queue is empty".to_owned(),
            Event::Take(Outcome::Refused(code)) => format!("refused a take with {code}"),
            Event::Take(Outcome::Unknown) => "got a take, with an unknown outcome".to_owned(),
            Event::Read(source, values) => describe_read(shape, *source, values),
        };
        let node = self.nodes.get(operation.node).map_or("a node", String::as_str);
        let (begin, end) = (operation.begin.as_secs_f64(), operation.end.as_secs_f64());
        format!("{begin:.4} to {end:.4} s: {node} {what}")
    }
}

fn describe_read(shape: Shape, source: Source, [first, second]: &[Vec<Value>; 2]) -> String {
    let show = |values: &[Value]| match (source, values.len()) {
        (_, 0) => "nothing".to_owned(),
        (Source::Final, count) if count > TAIL => {
            format!("{count} elements up to {}", values[count - 1])
        }
        _ => values.iter().map(Value::to_string).collect::<Vec<_>>().join(" "),
    };
    let shown = match shape {
        Shape::Queue => format!("{} as waiting and {} as taken", show(first), show(second)),
        Shape::Pair if first != second => format!("{} beside {}", show(first), show(second)),
        _ => show(first),
    };
    match source {
        Source::Primary => format!("showed {shown}"),
        Source::Replica => format!("showed {shown} to a READONLY client"),
        Source::Final => format!("showed {shown} in the final read"),
    }
}
