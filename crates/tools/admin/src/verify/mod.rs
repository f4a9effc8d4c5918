//! The history of a cluster's clients, and its checker.
//!
//! Every write has a value of its own, and the end of a run reads every key. So the order in which
//! writes took effect can be read off the history, and [`check`] needs no search: its cost is that
//! of sorting each key's operations.
//!
//! Operations on primaries must be linearizable. A read on a replica may be stale, but may show
//! only what stays. An operation whose outcome is unknown may take effect once, at any later time.
//!
//! [`transactions`] has a workload and a checker for keys that are used together.
//!
//! Deliberately not here: connections and clocks. The caller runs the clients.

mod anomaly;
mod list;
mod queue;
mod register;
#[cfg(test)]
mod tests;
pub mod transactions;

use std::time::Duration;

pub use anomaly::{Anomaly, AnomalyKind};

use anomaly::Findings;

/// How many elements a read takes from the end of a list. A final read takes all.
pub const TAIL: usize = 4;

/// The codes of the errors which promise that a command had no effect. After any other error, such
/// as UNCOMMITTED, the outcome is unknown.
const REFUSALS: [&str; 16] = [
    "MOVED",
    "ASK",
    "REDIRECT",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "CROSSSLOT",
    "MASTERDOWN",
    "LOADING",
    "NOREPLICAS",
    "READONLY",
    "OOM",
    "MISCONF",
    "BUSY",
    "NOAUTH",
    "NOPERM",
    "EXECABORT",
];

/// The value of a write. No two writes to a key have the same.
pub type Value = u64;

/// All that the clients did.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The names of the nodes.
    pub nodes: Vec<String>,
    /// The keys, each with its operations.
    pub keys: Vec<Key>,
}

/// A key, or two keys of one slot that are used together. It does not exist at the start.
#[derive(Clone, Debug)]
pub struct Key {
    /// Its name, for explanations.
    pub name: String,
    /// How it is used.
    pub shape: Shape,
    /// Its operations, in any order.
    pub operations: Vec<Operation>,
}

/// How a key is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A write replaces the value.
    Register,
    /// A write appends an element.
    List,
    /// A write appends the same element to two lists, atomically.
    Pair,
    /// A write appends an element. A take moves the first element to the end of a second list.
    Queue,
}

/// One request to one node. A request that is sent again is another operation, with another value.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The node that was asked, as an index into [`History::nodes`].
    pub node: usize,
    /// A time before the request was sent, since the start of the run.
    pub begin: Duration,
    /// A time after the reply came, or when the client gave up.
    pub end: Duration,
    /// The request and its reply.
    pub event: Event,
}

/// A request and its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A write of a value. Its reply has the new lengths of the lists, or 0 where there is none.
    Write(Value, Outcome<[usize; 2]>),
    /// A take from a queue. Its reply has the element, unless the queue was empty.
    Take(Outcome<Option<Value>>),
    /// A read that has succeeded, with the values of the first and the second key.
    Read(Source, [Vec<Value>; 2]),
}

/// How a request that may change a key has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// It was acknowledged with this reply.
    Done(T),
    /// It got an error with this code, which promises that it had no effect.
    Refused(&'static str),
    /// It may have had its effect, or may still have it.
    Unknown,
}

/// The kind of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Only a primary may reply to it.
    Primary,
    /// A replica may reply to it.
    Replica,
    /// It reads the whole key from a primary, after all other operations have ended.
    Final,
}

impl Operation {
    /// The time after which the operation must see all that had taken effect.
    fn sees_from(&self) -> Duration {
        match self.event {
            Event::Read(Source::Replica, _) => Duration::ZERO,
            _ => self.begin,
        }
    }

    /// The time by which the operation has taken effect, if it ever does.
    fn done_by(&self) -> Duration {
        match self.event {
            Event::Write(_, Outcome::Unknown) => Duration::MAX,
            _ => self.end,
        }
    }

    fn is_final(&self) -> bool {
        matches!(self.event, Event::Read(Source::Final, _))
    }
}

/// The first word of an error.
pub fn code(error: &[u8]) -> &[u8] {
    error.split(|byte| *byte == b' ').next().unwrap_or_default()
}

/// The code of an error which promises that its command had no effect.
pub fn refusal(error: &[u8]) -> Option<&'static str> {
    // The limits of the proxy port say so in words.
    let is_limit = code(error) == b"ERR" && error.ends_with(b"Nothing was changed");
    REFUSALS.into_iter().find(|known| known.as_bytes() == code(error)).or(is_limit.then_some("ERR"))
}

/// Finds the anomalies of a history, the earliest first. A list or a queue without a final read is
/// not checked.
pub fn check(history: &History) -> Vec<Anomaly> {
    let mut anomalies = Vec::new();
    for key in &history.keys {
        let mut findings = Findings::new(key, &history.nodes);
        match key.shape {
            Shape::Register => register::check(&mut findings),
            Shape::List | Shape::Pair => list::check(&mut findings),
            Shape::Queue => queue::check(&mut findings),
        }
        anomalies.append(&mut findings.anomalies);
    }
    anomalies.sort_by_key(|anomaly| anomaly.at);
    anomalies
}

/// Ranked items by their times. It says which had the highest rank before any given time.
struct Timeline<R, T>(Vec<(Duration, R, T)>);

impl<R: Copy + Ord, T: Copy> Timeline<R, T> {
    fn new(items: impl Iterator<Item = (Duration, R, T)>) -> Timeline<R, T> {
        let mut items: Vec<_> = items.collect();
        items.sort_by_key(|(time, ..)| *time);
        // Only an item that outranks all earlier ones can be the highest.
        items.dedup_by(|later, earlier| later.1 <= earlier.1);
        Timeline(items)
    }

    fn highest_before(&self, time: Duration) -> Option<(R, T)> {
        let count = self.0.partition_point(|(at, ..)| *at < time);
        self.0[..count].last().map(|&(_, rank, item)| (rank, item))
    }
}
