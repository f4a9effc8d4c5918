//! The figures of the whole cluster over the last hour.

use std::collections::VecDeque;

use serde_json::{Map, Value};

use super::figures::Figures;

/// An hour of samples.
const SAMPLES_MAX: usize = 1800;

const SERIES: [&str; 9] = [
    "commands",
    "latency",
    "round_trip",
    "memory",
    "working_memory",
    "network_in",
    "network_out",
    "keys",
    "clients",
];

/// Times with a value for each of [`SERIES`], oldest first.
#[derive(Default)]
pub(super) struct History(VecDeque<(u64, [Option<f64>; SERIES.len()])>);

impl History {
    /// Adds a sample of the nodes that reply, each with whether it is a primary.
    pub(super) fn add(&mut self, time: u64, nodes: &[(Figures, bool)]) {
        let known = || nodes.iter().filter(|(figures, _)| figures.are_known);
        let sum = |of: fn(&Figures, bool) -> f64| {
            known().map(|(figures, is_primary)| of(figures, *is_primary)).reduce(|a, b| a + b)
        };
        let commands = sum(|node, _| node.commands);
        let latency = sum(|node, _| node.busy).zip(commands.filter(|commands| *commands > 0.0));
        let waiting =
            sum(|node, is_primary| if is_primary { node.commands * node.commit_wait } else { 0.0 });
        let served = sum(|node, is_primary| if is_primary { node.commands } else { 0.0 });
        let commit_wait = waiting.unwrap_or(0.0) / served.unwrap_or(0.0).max(f64::MIN_POSITIVE);
        let sample = [
            commands,
            latency.map(|(busy, commands)| busy / commands + commit_wait),
            nodes.iter().map(|(node, _)| node.round_trip).max().map(|time| time as f64),
            sum(|node, _| node.memory as f64),
            sum(|node, _| node.working_memory as f64),
            sum(|node, _| node.network[0]),
            sum(|node, _| node.network[1]),
            sum(|node, is_primary| if is_primary { node.keys as f64 } else { 0.0 }),
            sum(|node, _| node.clients as f64),
        ];
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((time, sample.map(|value| Some((value? * 100.0).round() / 100.0))));
    }

    pub(super) fn json(&self, since: u64) -> Value {
        let samples = || self.0.iter().filter(|(time, _)| *time > since);
        let mut all = Map::new();
        all.insert("time".to_owned(), samples().map(|(time, _)| *time).collect());
        for (at, name) in SERIES.into_iter().enumerate() {
            all.insert(name.to_owned(), samples().map(|(_, values)| values[at]).collect());
        }
        all.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_latency_includes_the_wait_for_the_commit_while_there_are_writes() {
        let mut history = History::default();
        let mut node = Figures::default();
        let start = std::time::Instant::now();
        for (second, offset) in [(0, 0), (1, 500), (2, 500)] {
            node.read_info(&format!(
                "sync_commit_offset:{offset}\r\nsync_commit_latency_usec:900\r\n"
            ));
            let commands = format!("cmdstat_set:calls={second}0,usec={}\r\n", second * 20);
            node.read_commands(&commands, start + std::time::Duration::from_secs(second));
            history.add(second, &[(node, true), (node, false)]);
        }
        assert_eq!(history.json(0)["latency"], json!([902.0, 2.0]));
    }

    #[test]
    fn it_keeps_an_hour_and_shows_a_lost_cluster_as_a_gap() {
        let (mut history, mut node) = (History::default(), Figures::default());
        node.read_info(
            "used_memory:14\r\nmem_not_counted_for_evict:4\r\n\
             db0:keys=3,expires=0\r\ndb5:keys=4,expires=0\r\n",
        );
        (1..2000).for_each(|time| history.add(time, &[(node, true), (node, false)]));
        history.add(2000, &[]);
        assert_eq!(history.json(0)["time"][0], 201);
        let last = history.json(1998);
        assert_eq!([&last["keys"], &last["memory"]], [&json!([7.0, null]), &json!([20.0, null])]);
        assert_eq!(last["working_memory"], json!([8.0, null]));
    }
}
