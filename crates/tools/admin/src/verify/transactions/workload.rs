//! The keys of a run, the choice of its requests, and its history.

use std::collections::BTreeMap;
use std::time::Duration;

use tessera_slot::{Slot, SlotSet};

use super::request::{Extra, Form, Request};
use super::{Anomaly, GROUP, KeyId, Outcome, QUEUES, Step, Transaction, Value};

/// A string is replaced by a new one after so many appends, so that reads stay short.
const APPENDS: usize = 32;
/// About so many elements go round in the first group of queues.
const CIRCLING: usize = 3;
/// The proxy port runs a pipeline of so many commands as a batch.
const LONG_PIPELINE: usize = 20;
/// A final read takes so many strings.
const FINAL_KEYS: usize = 64;

/// Gives a random number below its argument.
type Chance<'c> = &'c mut dyn FnMut(usize) -> usize;

/// The port that a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// The proxy port, or a single server: a request may use any keys.
    Proxy,
    /// The normal port of a cluster's node: its keys are in one slot.
    Cluster,
}

/// The requests of all clients of a run. None of its keys exists at the start.
#[derive(Clone, Debug)]
pub struct Workload {
    prefix: String,
    slots: Vec<Slot>,
    keys: Vec<String>,
    /// The two strings of each slot that are in use, with the numbers of their appends.
    strings: Vec<(KeyId, usize)>,
    last_value: Value,
    /// The acknowledged pushes to the first group.
    circling: usize,
    history: Vec<Transaction>,
    /// By position in the history: the keys of each request with an unknown outcome. Its steps lack
    /// the reads, but any key's slot may hold its decision.
    keys_of_unknown: BTreeMap<usize, Vec<KeyId>>,
}

impl Workload {
    /// A workload in these slots, of which there is at least one. The prefix has no braces.
    pub fn new(prefix: &str, slots: Vec<Slot>) -> Workload {
        let queue = |at: usize| {
            format!("{prefix}{{{}}}q{at}", slots[at % GROUP * slots.len() / GROUP].tag())
        };
        let mut workload = Workload {
            prefix: prefix.to_owned(),
            keys: (0..QUEUES).map(queue).collect(),
            slots,
            strings: Vec::new(),
            last_value: 0,
            circling: 0,
            history: Vec::new(),
            keys_of_unknown: BTreeMap::new(),
        };
        workload.strings =
            (0..2 * workload.slots.len()).map(|at| workload.new_string(at)).collect();
        workload
    }

    fn new_string(&mut self, at: usize) -> (KeyId, usize) {
        let key = self.keys.len();
        self.keys.push(format!("{}{{{}}}s{key}", self.prefix, self.slots[at / 2].tag()));
        (key, 0)
    }

    /// The next request of a client. `below` gives a random number below its argument.
    pub fn choose(&mut self, port: Port, below: Chance<'_>) -> Request {
        let (form, steps) = match (port, below(4)) {
            (_, 0) => self.choose_for_queues(port, below),
            (Port::Proxy, _) => {
                let form = match below(100) {
                    0..24 => Form::Multi,
                    24..29 => Form::MultiWith(Extra::Combination),
                    29 => Form::MultiWith(Extra::Pattern),
                    30 => Form::MultiWith(Extra::AllKeys),
                    31..45 => Form::Gather,
                    45..57 => Form::Script,
                    57..69 => Form::Undeclared(below(2)),
                    69..84 => Form::Watch,
                    _ => Form::Pipeline,
                };
                let is_long = form == Form::Pipeline && below(2) == 0;
                let count = if is_long { LONG_PIPELINE } else { 2 + below(3) };
                let strings = (0..count).map(|_| below(self.strings.len())).collect();
                (form, self.steps_on(strings, form, below))
            }
            (Port::Cluster, _) => {
                let form = [Form::Pipeline, Form::Gather, Form::Multi, Form::Script][below(4)];
                let (first, count) =
                    (below(self.strings.len()), 1 + usize::from(form != Form::Pipeline));
                (form, self.steps_on((0..count).map(|at| first ^ at).collect(), form, below))
            }
        };
        self.request(form, steps)
    }

    /// Reads of these strings, and appends to them.
    fn steps_on(&mut self, mut strings: Vec<usize>, form: Form, below: Chance<'_>) -> Vec<Step> {
        let mut steps = Vec::new();
        if form == Form::Watch {
            strings.sort_unstable();
            strings.dedup();
            steps.extend(strings.iter().map(|&at| Step::Read(self.strings[at].0, Vec::new())));
            let written = strings[below(strings.len())];
            strings.retain(|&at| at == written || below(2) == 0);
        }
        for &at in &strings {
            let (key, appends) = &mut self.strings[at];
            if form == Form::Gather || form != Form::Watch && below(5) < 2 {
                steps.push(Step::Read(*key, Vec::new()));
            } else {
                (*appends, self.last_value) = (*appends + 1, self.last_value + 1);
                steps.push(Step::Append(*key, self.last_value, None));
            }
        }
        for at in strings {
            if self.strings[at].1 >= APPENDS {
                self.strings[at] = self.new_string(at);
            }
        }
        steps
    }

    fn choose_for_queues(&mut self, port: Port, below: Chance<'_>) -> (Form, Vec<Step>) {
        let first = if port == Port::Proxy { below(2) * GROUP } else { GROUP };
        let (at, distance) = (below(GROUP), 1 + below(GROUP - 1));
        let [one, other] = [at, at + distance].map(|at| first + at % GROUP);
        let take = |from, to| vec![Step::Take { from, to, taken: None }];
        let (chance, has_pops) = (below(10), first == GROUP);
        let pushes = if has_pops { chance < 3 } else { self.circling < CIRCLING };
        match (port, chance, has_pops) {
            _ if pushes => {
                self.last_value += 1;
                (Form::Pipeline, vec![Step::Push(one, self.last_value)])
            }
            (Port::Cluster, ..) => (Form::Blocking, take(vec![one], None)),
            (Port::Proxy, 3..7, true) => (Form::Blocking, take(vec![one, other], None)),
            (Port::Proxy, 0 | 1 | 9, _) => (Form::Multi, snapshot(first)),
            (Port::Proxy, ..) => {
                let form = [Form::Pipeline, Form::Blocking, Form::Multi][below(3)];
                (form, take(vec![one], Some(other)))
            }
        }
    }

    fn request(&self, form: Form, steps: Vec<Step>) -> Request {
        let names = steps.iter().flat_map(Step::keys).map(|key| (key, self.keys[key].clone()));
        Request { form, names: names.collect(), steps, is_asking: false, replies: Vec::new() }
    }

    /// Reads of all keys, for the proxy port. Each is to succeed once after all other requests.
    pub fn final_reads(&self) -> Vec<Request> {
        let strings: Vec<Step> =
            (QUEUES..self.keys.len()).map(|it| Step::Read(it, Vec::new())).collect();
        let strings = strings.chunks(FINAL_KEYS).map(|it| self.request(Form::Gather, it.to_vec()));
        strings.chain([0, GROUP].map(|first| self.request(Form::Multi, snapshot(first)))).collect()
    }

    /// Adds a request to the history, when it has ended or its client has given up. It was sent to
    /// `node` after `begin`. True: all of it was acknowledged.
    pub fn record(&mut self, request: &Request, node: usize, [begin, end]: [Duration; 2]) -> bool {
        let first = self.history.len();
        for (at, (outcome, steps)) in request.results().into_iter().enumerate() {
            let one = Transaction { node, begin, end, is_pipelined: at > 0, steps, outcome };
            let circles = matches!(one.steps[..], [Step::Push(key, _)] if key < GROUP);
            self.circling += usize::from(circles && one.is_done());
            if one.outcome == Outcome::Unknown && one.steps.len() > 1 {
                let keys = request.names.iter().map(|(key, _)| *key).collect();
                self.keys_of_unknown.insert(self.history.len(), keys);
            }
            self.history.push(one);
        }
        self.history[first..].iter().all(Transaction::is_done)
    }

    /// Removes from the history what the loss of these slots' data may have broken: the steps on
    /// their keys, and on the queues that exchange elements with theirs.
    pub fn forget(&mut self, slots: &SlotSet) {
        let mut is_lost: Vec<bool> =
            self.keys.iter().map(|key| slots.contains(Slot::of_key(key.as_bytes()))).collect();
        for group in is_lost[..QUEUES].chunks_mut(GROUP) {
            group.fill(group.contains(&true));
        }
        let keys_of_unknown = std::mem::take(&mut self.keys_of_unknown);
        for (at, mut one) in std::mem::take(&mut self.history).into_iter().enumerate() {
            one.steps.retain(|step| !is_lost[step.keys()[0]]);
            if keys_of_unknown.get(&at).is_some_and(|keys| keys.iter().any(|&key| is_lost[key])) {
                // The decision may have been lost when only some of the other shards knew it.
                for step in std::mem::take(&mut one.steps) {
                    self.history.push(Transaction { steps: vec![step], ..one.clone() });
                }
            } else {
                self.history.push(one);
            }
        }
    }

    /// The transactions so far.
    pub fn history(&self) -> &[Transaction] {
        &self.history
    }

    /// Finds the anomalies so far, the earliest first. `nodes` has the names of the nodes.
    pub fn check(&self, nodes: &[String]) -> Vec<Anomaly> {
        super::check(&self.history, &self.keys, nodes)
    }
}

/// The reads of a group of queues.
fn snapshot(first: KeyId) -> Vec<Step> {
    (first..first + GROUP).map(|key| Step::Read(key, Vec::new())).collect()
}
