//! Which transaction must come before which. A history is strictly serializable if this graph has
//! no cycle.
//!
//! A transaction comes before all that began after its acknowledgement. Those edges would be too
//! many, so they lead through a chain of *moments*, one for each acknowledgement.

use std::collections::{HashMap, VecDeque};

use super::{Anomaly, AnomalyKind, Findings, KeyId, QUEUES, Transaction};

/// The search ends after so many cycles.
const MOST_CYCLES: usize = 20;

/// Why one transaction comes before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The other appends to this key behind it.
    Appends(KeyId),
    /// The other reads what it has appended.
    Reads(KeyId),
    /// It has read this key without what the other appends.
    Misses(KeyId),
    /// The other began after its end.
    Time,
    /// The other was sent behind it.
    Pipeline,
}

/// Transactions, each with the reason why it comes before the next one. The first follows the last.
type Cycle = Vec<(usize, Reason)>;

/// Its nodes are the transactions of a history, and then the moments.
pub(super) struct Graph {
    /// For each transaction, whether it has taken effect. The others have no edges.
    has_effect: Vec<bool>,
    /// For each node, those that come before it.
    earlier: Vec<Vec<(usize, Reason)>>,
}

impl Graph {
    /// The graph of what the times and pipelines demand.
    pub(super) fn new(history: &[Transaction], has_effect: Vec<bool>) -> Graph {
        let mut done: Vec<usize> = (0..history.len()).filter(|&it| history[it].is_done()).collect();
        let mut earlier = vec![Vec::new(); history.len() + done.len()];
        for pair in done.windows(2) {
            if history[pair[0] + 1..=pair[1]].iter().all(|it| it.is_pipelined) {
                earlier[pair[1]].push((pair[0], Reason::Pipeline));
            }
        }
        done.sort_by_key(|&one| history[one].end);
        for (moment, &one) in (history.len()..).zip(&done) {
            earlier[moment].push((one, Reason::Time));
            earlier[moment].extend((moment > history.len()).then(|| (moment - 1, Reason::Time)));
        }
        for (one, transaction) in history.iter().enumerate().filter(|(one, _)| has_effect[*one]) {
            let ended = done.partition_point(|&it| history[it].end < transaction.begin);
            earlier[one].extend(ended.checked_sub(1).map(|at| (history.len() + at, Reason::Time)));
        }
        Graph { has_effect, earlier }
    }

    /// Whether a transaction has taken effect.
    pub(super) fn has(&self, one: usize) -> bool {
        self.has_effect[one]
    }

    pub(super) fn add(&mut self, first: usize, second: usize, reason: Reason) {
        if first != second {
            self.earlier[second].push((first, reason));
        }
    }

    fn is_transaction(&self, node: usize) -> bool {
        node < self.has_effect.len()
    }

    pub(super) fn report_cycles(mut self, findings: &mut Findings) {
        for _ in 0..MOST_CYCLES {
            let Some(one) = self.on_a_cycle() else { return };
            // A long cycle usually has a shortcut, which explains better.
            let through = self.shortest_through(one);
            let cycles = through.iter().map(|&(one, _)| self.shortest_through(one));
            let cycle = cycles.min_by_key(Vec::len).expect("a cycle has transactions");
            cycle.iter().for_each(|&(one, _)| self.earlier[one].clear());
            findings.anomalies.push(explain(findings, &cycle));
        }
    }

    /// A transaction that comes before itself, by a depth-first search.
    fn on_a_cycle(&self) -> Option<usize> {
        let mut is_visited = vec![false; self.earlier.len()];
        let mut is_on_path = is_visited.clone();
        // Each node of the path, with the number of its edges that were followed.
        let mut path: Vec<(usize, usize)> = Vec::new();
        for root in 0..self.has_effect.len() {
            path.extend((!is_visited[root]).then_some((root, 0)));
            while let Some((node, followed)) = path.pop() {
                let next = self.earlier[node].get(followed);
                (is_visited[node], is_on_path[node]) = (true, next.is_some());
                let Some(&(next, _)) = next else { continue };
                path.push((node, followed + 1));
                if is_on_path[next] {
                    // Moments alone form no cycle.
                    return path.iter().map(|it| it.0).rfind(|&node| self.is_transaction(node));
                }
                path.extend((!is_visited[next]).then_some((next, 0)));
            }
        }
        None
    }

    /// The cycle through a transaction that has the fewest others, by a breadth-first search.
    fn shortest_through(&self, start: usize) -> Cycle {
        // For each node that was reached, the next one on its way to the start.
        let (mut later, mut queue) = (HashMap::new(), VecDeque::from([start]));
        while !later.contains_key(&start) {
            let node = queue.pop_front().expect("the transaction is on a cycle");
            for &(before, reason) in &self.earlier[node] {
                later.entry(before).or_insert_with(|| {
                    match self.is_transaction(before) {
                        true => queue.push_back(before),
                        false => queue.push_front(before),
                    }
                    (node, reason)
                });
            }
        }
        let way = std::iter::successors(Some(start), |node| {
            Some(later[node].0).filter(|it| *it != start)
        });
        way.filter(|&node| self.is_transaction(node)).map(|one| (one, later[&one].1)).collect()
    }
}

fn explain(findings: &Findings, cycle: &Cycle) -> Anomaly {
    use Reason::{Appends, Misses, Pipeline, Reads, Time};
    let (kind, summary) = match cycle[..] {
        [(_, Reads(_)), (_, Misses(_))] | [(_, Misses(_)), (_, Reads(_))] => (
            AnomalyKind::HalfTransaction,
            "A read saw one write of a transaction, but not another.",
        ),
        [(_, Time), (_, Misses(_))] | [(_, Misses(_)), (_, Time)] => {
            (AnomalyKind::StaleRead, "A read missed a write that was acknowledged before.")
        }
        _ => (AnomalyKind::NoOrder, "Each of these must come before the next, and the last first."),
    };
    let mut evidence = Vec::new();
    for &(one, reason) in cycle {
        evidence.push(findings.describe(one));
        evidence.push(match reason {
            Appends(key) => format!("  the next one adds to {} behind it", findings.name(key)),
            Reads(key) => format!("  the next one reads its write to {}", findings.name(key)),
            Misses(key) => format!("  it misses the next one's write to {}", findings.name(key)),
            Time => "  it ended before the next one began".to_owned(),
            Pipeline => "  the next one was sent behind it".to_owned(),
        });
    }
    let key = cycle.iter().find_map(|(_, reason)| match reason {
        Appends(key) | Reads(key) | Misses(key) => Some(*key),
        Time | Pipeline => None,
    });
    let at = cycle.iter().map(|&(one, _)| findings.history[one].end).max().unwrap_or_default();
    let (key, summary) = (findings.keys[key.unwrap_or(QUEUES)].clone(), summary.to_owned());
    Anomaly { kind, key, at, summary, evidence }
}
