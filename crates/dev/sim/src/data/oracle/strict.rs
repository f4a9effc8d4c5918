//! The promise of durable writes: the history of each key is linearizable, through all faults.
//!
//! The check searches for an order of the operations that a plain model of the key accepts (Wing
//! and Gong, "Testing and verifying concurrent objects", 1993). It remembers the states that it
//! has been in (Lowe, "Testing for linearizability", 2017).
//!
//! - A refused operation is left out, so any effect of it is a violation.
//! - An operation with an unknown outcome may take effect at any time after it was sent, or never.
//! - A READONLY read may be of any earlier moment. So a replica shows nothing that is undone.
//! - Operations of one pipeline take effect in their order.
//! - A key that expires may vanish at any moment, but it does not come back.
//! - The two keys of a transaction are one key here. A read must find them equal.
//!
//! A lost write, and an element that is popped twice, leave no such order.

use super::{Kind, Operation, Outcome, TOKEN};
use std::collections::{BTreeMap, HashSet};

/// The search gives up after this many states of one key, and reports that.
const MOST_STATES: usize = 1_000_000;
/// A report shows this many operations before the one that cannot be placed.
const SHOWN: usize = 12;

/// The model of a key. A counter has one byte for each increment.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Model {
    value: Vec<u8>,
    expires: bool,
}

/// An operation, as the search takes it.
struct Step<'a> {
    operation: &'a Operation,
    /// It takes effect between these two steps of the oracle.
    asked: u64,
    done: u64,
    /// It must have taken effect: it was acknowledged, or its token was seen.
    is_certain: bool,
    /// The step that must come before it.
    after: Option<usize>,
    /// The reply that first showed its token, and the token's place there. It guides the search.
    seen: Option<(u64, usize)>,
}

/// Every history of a key that cannot be put in order.
pub(super) fn check(operations: &[Operation]) -> Vec<String> {
    let mut by_key: BTreeMap<&[u8], Vec<&Operation>> = BTreeMap::new();
    for operation in operations.iter().filter(|operation| operation.is_promised) {
        by_key.entry(&operation.key).or_default().push(operation);
    }
    let wrong = |(key, history): (&[u8], Vec<&Operation>)| {
        Some(format!("key {}: {}", key.escape_ascii(), check_key(&history)?))
    };
    by_key.into_iter().filter_map(wrong).collect()
}

fn check_key(history: &[&Operation]) -> Option<String> {
    let steps = steps(history);
    let mut search = OrderFinder { steps: &steps, seen: HashSet::new(), stuck_at: 0 };
    if search.from(vec![false; steps.len()], Model::default()) {
        return None;
    }
    let stuck = history.iter().position(|operation| operation.done == search.stuck_at);
    let before = |operation: &&&Operation| operation.asked < search.stuck_at;
    let shown = history[stuck.unwrap_or(0).saturating_sub(SHOWN)..].iter().filter(before);
    let lines: String = shown.map(|operation| format!("\n  {operation}")).collect();
    let is_given_up = search.seen.len() >= MOST_STATES;
    let what = if is_given_up { "the search gives up at" } else { "no order explains" };
    Some(format!("{what} the reply at step {}:{lines}", search.stuck_at))
}

/// The steps of a history. A token that nobody has seen needs no place in the order, and one that
/// was seen was written before that.
fn steps<'a>(history: &[&'a Operation]) -> Vec<Step<'a>> {
    let first_seen = |token: &[u8]| {
        let place = |read: &&Operation| {
            let mut tokens = read.value().unwrap_or_default().chunks(TOKEN);
            Some((read.done, tokens.position(|it| it == &token[..TOKEN])?))
        };
        let is_read = |read: &&&Operation| matches!(read.kind, Kind::Get | Kind::Pop);
        history.iter().filter(is_read).filter_map(place).min()
    };
    let mut steps: Vec<Step<'a>> = Vec::new();
    for &operation in history {
        let asked = if operation.is_readonly { 0 } else { operation.asked };
        let last = |is_it: &dyn Fn(&Step<'_>) -> bool| steps.iter().rposition(is_it);
        let (done, is_certain, after) = match (&operation.outcome, &operation.kind) {
            (Outcome::Refused, _) | (Outcome::Unknown, Kind::Get) => continue,
            (Outcome::Acknowledged(_), _) => {
                let is_before = |step: &Step<'_>| {
                    step.operation.pipeline == operation.pipeline
                        && step.operation.is_acknowledged()
                };
                (operation.done, true, last(&is_before))
            }
            (_, Kind::Set(token) | Kind::SetExpiring(token) | Kind::Append(token)) => {
                match first_seen(token) {
                    Some((done, _)) => (done, true, None),
                    // Its expiry may be why the key is gone.
                    None if matches!(operation.kind, Kind::SetExpiring(_)) => {
                        (u64::MAX, false, last(&|step| !step.is_certain))
                    }
                    None => continue,
                }
            }
            // These cannot be told apart, so the oldest is tried first.
            (_, Kind::Del | Kind::Incr | Kind::Pop) => {
                (u64::MAX, false, last(&|step| !step.is_certain))
            }
        };
        let seen = match &operation.kind {
            Kind::Append(token) => first_seen(token).or(Some((u64::MAX, 0))),
            _ => None,
        };
        steps.push(Step { operation, asked, done, is_certain, after, seen });
    }
    steps
}

impl Model {
    /// The key after an operation; `None` if that cannot have given its reply here.
    fn after(&self, step: &Step<'_>) -> Option<Model> {
        let operation = step.operation;
        let reply = operation.value().unwrap_or_default();
        let is_told = operation.is_acknowledged();
        let count = || std::str::from_utf8(reply).ok().map(|text| text.parse().unwrap_or(0));
        let lasting = |value: Vec<u8>| Model { value, expires: false };
        match (&operation.kind, operation.key[0]) {
            (Kind::Get, b'c') => (count() == Some(self.value.len())).then(|| self.clone()),
            (Kind::Get, b'm') => (reply == self.value.repeat(2)).then(|| self.clone()),
            (Kind::Get, _) if reply == self.value => Some(self.clone()),
            (Kind::Get, _) => (reply.is_empty() && self.expires).then(Model::default),
            (Kind::Set(value), _) => Some(lasting(value.clone())),
            (Kind::SetExpiring(value), _) if step.is_certain => {
                Some(Model { value: value.clone(), expires: true })
            }
            (Kind::Del | Kind::SetExpiring(_), _) => Some(Model::default()),
            (Kind::Append(token), _) => Some(lasting([&self.value[..], token].concat())),
            (Kind::Incr, _) => (!is_told || count() == Some(self.value.len() + 1))
                .then(|| lasting([&self.value[..], b"+"].concat())),
            (Kind::Pop, _) => {
                let (first, rest) = self.value.split_at(self.value.len().min(TOKEN));
                // The time-out of a pop says nothing of the list: the server's clock has ended it.
                match (is_told, reply.is_empty()) {
                    (true, true) => Some(self.clone()),
                    _ => (!is_told || reply == first).then(|| lasting(rest.to_vec())),
                }
            }
        }
    }
}

/// A depth-first search for an order.
struct OrderFinder<'a> {
    steps: &'a [Step<'a>],
    seen: HashSet<(Vec<bool>, Model)>,
    /// The latest reply that the search has come to.
    stuck_at: u64,
}

impl OrderFinder<'_> {
    /// Whether the steps that are not taken yet can follow in some order.
    fn from(&mut self, mut taken: Vec<bool>, model: Model) -> bool {
        let steps = self.steps;
        let next = loop {
            let open = || (0..steps.len()).filter(|&at| !taken[at]);
            let ends = open().filter(|&at| steps[at].is_certain).map(|at| steps[at].done);
            let Some(first_end) = ends.min() else { return true };
            self.stuck_at = self.stuck_at.max(first_end);
            let is_ready = |&at: &usize| {
                steps[at].asked < first_end && steps[at].after.is_none_or(|before| taken[before])
            };
            let fitting = |at: usize| Some((at, model.after(&steps[at])?));
            let next: Vec<(usize, Model)> = open().filter(is_ready).filter_map(fitting).collect();
            // A read that fits now loses nothing by being taken now.
            let is_read = |(at, after): &&(usize, Model)| {
                matches!(steps[*at].operation.kind, Kind::Get | Kind::Pop)
                    && steps[*at].is_certain
                    && *after == model
            };
            match next.iter().find(is_read) {
                Some((at, _)) => taken[*at] = true,
                None => break next,
            }
        };
        if self.seen.len() >= MOST_STATES || !self.seen.insert((taken.clone(), model)) {
            return false;
        }
        let mut next = next;
        next.sort_by_key(|(at, _)| (!steps[*at].is_certain, steps[*at].seen, steps[*at].done));
        next.into_iter().any(|(at, model)| {
            let mut taken = taken.clone();
            taken[at] = true;
            self.from(taken, model)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The history of a key, one operation after the other. A request is a letter and a token's
    /// letter; a reply is `?` (unknown), `!` (refused), or tokens' letters. `R` is READONLY.
    fn is_accepted(key: &str, story: &str) -> bool {
        let tokens = |text: &str| -> Vec<u8> {
            let widened = |byte: u8| vec![byte; if byte.is_ascii_digit() { 1 } else { TOKEN }];
            text.bytes().flat_map(widened).collect()
        };
        let operation = |(at, word): (usize, &str)| {
            let (request, reply) = word.split_once('=').unwrap_or((word, ""));
            let kind = match request.split_at(1) {
                ("s", token) => Kind::Set(tokens(token)),
                ("x", token) => Kind::SetExpiring(tokens(token)),
                ("a", token) => Kind::Append(tokens(token)),
                ("i", _) => Kind::Incr,
                ("p", _) => Kind::Pop,
                _ => Kind::Get,
            };
            let outcome = match reply {
                "?" => Outcome::Unknown,
                "!" => Outcome::Refused,
                _ => Outcome::Acknowledged(Some(tokens(reply))),
            };
            let asked = 2 * at as u64 + 1;
            let new = Operation::new(key.into(), kind, (0, 0), asked, 0);
            Operation {
                outcome,
                done: asked + 1,
                is_readonly: request == "R",
                is_promised: true,
                ..new
            }
        };
        check(&story.split(' ').enumerate().map(operation).collect::<Vec<_>>()).is_empty()
    }

    #[test]
    fn each_anomaly_is_found_and_its_lawful_neighbour_is_not() {
        for (anomaly, key, lawful, wrong) in [
            ("a lost write", "r", "sA sB=? g=A", "sA sB g=A"),
            ("a read that is undone", "r", "sA sB=? g=A g=B", "sA sB=? g=B g=A"),
            ("an effect of a refusal", "a", "aA aB=! g=A", "aA aB=! g=AB"),
            ("a replica's read that is undone", "a", "aA aB R=A g=AB", "aA aB=? R=AB g=A"),
            ("half a transaction", "m", "aA aB=? g=ABAB", "aA aB=? g=ABA"),
            ("an element popped twice", "q", "aA p=? p=A", "aA p=A p=A"),
            ("a lost element", "q", "aA aB p=? g=B", "aA aB g=B"),
            ("a key that comes back", "e", "xA g=A g", "xA g g=A"),
            ("a key that expires without a time", "e", "sA xB=? g", "sA g"),
            ("a lost increment", "c", "i=1 i=? i=3", "i=1 i=2 i=2"),
        ] {
            assert!(is_accepted(key, lawful), "{lawful} is refused");
            assert!(!is_accepted(key, wrong), "{anomaly} is not found");
        }
    }
}
