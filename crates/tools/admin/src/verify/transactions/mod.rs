//! Transactions over keys of several shards: their workload, and a checker of strict
//! serializability. The simulator and `cluster verify` both run them.
//!
//! Strings only grow, by values that are written once, and a read takes the whole string. So the
//! reads tell the order of each key's writes, and no search is needed (Kingsbury and Alvaro, "Elle:
//! inferring isolation anomalies from experimental observations", 2020). Elements move among
//! queues beside that, and must be conserved.
//!
//! | file | what |
//! | --- | --- |
//! | `workload.rs` | the keys, and the choice of requests |
//! | `request.rs` | the commands of a request, and the meaning of their replies |
//! | `strings.rs` | the order of each string's writes, and what follows for the transactions |
//! | `graph.rs` | transactions that would have to come before themselves |
//! | `queues.rs` | the conservation of elements |

mod graph;
mod queues;
mod request;
mod strings;
#[cfg(test)]
mod tests;
mod workload;

use std::time::Duration;

pub use request::Request;
pub use workload::{Port, Workload};

use super::{Anomaly, AnomalyKind, Outcome, Value};

/// The number of queues among which an element moves. They are a *group*.
const GROUP: usize = 4;
/// The first keys are queues, and all others strings. Nothing is popped from the first group, so no
/// unknown outcome can hide a loss there.
const QUEUES: usize = 2 * GROUP;

/// A key, as an index into the names.
type KeyId = usize;

/// One action of a transaction, with its result as far as that is known.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// The result is the number of values in the string afterward.
    Append(KeyId, Value, Option<usize>),
    /// It reads a whole string or queue.
    Read(KeyId, Vec<Value>),
    Push(KeyId, Value),
    /// It takes an element from the first of some queues that has one, and may add it to another.
    Take {
        from: Vec<KeyId>,
        to: Option<KeyId>,
        taken: Option<(KeyId, Value)>,
    },
}

/// Steps that must take effect as one.
#[derive(Clone, Debug)]
pub struct Transaction {
    node: usize,
    begin: Duration,
    end: Duration,
    /// It was sent behind the one before it in the history, in one pipeline.
    is_pipelined: bool,
    /// It has reads only if it was acknowledged.
    steps: Vec<Step>,
    /// How it has ended.
    pub outcome: Outcome<()>,
}

impl Transaction {
    /// Whether it only reads.
    pub fn is_read(&self) -> bool {
        self.steps.iter().all(|step| matches!(step, Step::Read(..)))
    }

    fn is_done(&self) -> bool {
        self.outcome == Outcome::Done(())
    }
}

/// A history while it is checked. Transactions are known by their positions in it.
struct Findings<'a> {
    history: &'a [Transaction],
    keys: &'a [String],
    nodes: &'a [String],
    anomalies: Vec<Anomaly>,
}

/// Finds the anomalies of a history, the earliest first.
fn check(history: &[Transaction], keys: &[String], nodes: &[String]) -> Vec<Anomaly> {
    let mut findings = Findings { history, keys, nodes, anomalies: Vec::new() };
    strings::check(&mut findings);
    (0..QUEUES).step_by(GROUP).for_each(|first| queues::check(&mut findings, first..first + GROUP));
    findings.anomalies.sort_by_key(|anomaly| anomaly.at);
    findings.anomalies
}

impl Findings<'_> {
    /// Records an anomaly. The first of the transactions is to blame.
    fn report(&mut self, kind: AnomalyKind, key: KeyId, summary: String, shown: &[usize]) {
        let at = self.history[shown[0]].end;
        let mut shown = shown.to_vec();
        shown.sort_by_key(|&one| (self.history[one].end, one));
        shown.dedup();
        let evidence = shown.iter().map(|&one| self.describe(one)).collect();
        self.anomalies.push(Anomaly { kind, key: self.keys[key].clone(), at, summary, evidence });
    }

    /// A key's name without the prefix that all have.
    fn name(&self, key: KeyId) -> &str {
        let name = &self.keys[key];
        &name[name.find('{').unwrap_or(0)..]
    }

    fn describe(&self, one: usize) -> String {
        /// A final read has many steps.
        const SHOWN: usize = 6;
        let Transaction { node, begin, end, steps, outcome, .. } = &self.history[one];
        let verb = match outcome {
            Outcome::Done(()) => "acknowledged".to_owned(),
            Outcome::Refused(code) => format!("refused with {code}"),
            Outcome::Unknown => "left unknown".to_owned(),
        };
        let steps: Vec<String> = match steps.len() {
            count if count > SHOWN => vec![format!("a read of {count} keys")],
            _ => steps.iter().map(|step| self.describe_step(step)).collect(),
        };
        let node = self.nodes.get(*node).map_or("a node", String::as_str);
        let (begin, end) = (begin.as_secs_f64(), end.as_secs_f64());
        format!("{begin:.4} to {end:.4} s: {node} {verb}: {}", steps.join(", "))
    }

    fn describe_step(&self, step: &Step) -> String {
        match step {
            Step::Append(key, value, _) | Step::Push(key, value) => {
                format!("add {value} to {}", self.name(*key))
            }
            Step::Read(key, values) => {
                let (cut, tail) = values.split_at(values.len().saturating_sub(super::TAIL));
                let cut = if cut.is_empty() { "" } else { "…" };
                format!("read {} as {cut}{tail:?}", self.name(*key))
            }
            Step::Take { from, to, taken } => {
                let what = taken.map_or_else(String::new, |(_, value)| format!("{value} "));
                let from = self.name(taken.map_or(from[0], |(key, _)| key));
                let to = to.map_or_else(String::new, |to| format!(" to {}", self.name(to)));
                format!("take {what}from {from}{to}")
            }
        }
    }
}
