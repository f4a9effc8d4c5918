//! The events of durable writes: replicas join or leave an in-sync set, and shards wait.

use std::collections::BTreeMap;

use super::events::Event;
use crate::survey::{NodeStatus, Survey};

/// Keeps the last known state of the in-sync sets.
#[derive(Debug, Default)]
pub(super) struct SyncWatcher {
    /// Whether each node is in sync, by its id.
    in_sync: BTreeMap<String, bool>,
    /// The addresses that each shard waits for, by the id of its primary.
    waiting: BTreeMap<String, String>,
}

impl SyncWatcher {
    /// Takes in all nodes; gives the changes. Only the reports of nodes that reply are believed.
    pub(super) fn see(
        &mut self,
        survey: &Survey,
        replies: impl Fn(&NodeStatus) -> bool,
    ) -> Vec<Event<String>> {
        let mut events = Vec::new();
        self.in_sync.retain(|id, _| survey.nodes.iter().any(|node| node.id == *id));
        for (primary, replicas) in survey.shards() {
            let report = primary.durability.as_ref().filter(|report| report.state == "leading");
            let Some(report) = report.filter(|_| replies(primary)) else { continue };
            self.in_sync.insert(primary.id.clone(), true);
            for replica in replicas {
                let is_member = report.members.contains(&replica.id);
                let (port, primary) = (replica.place.clone(), primary.place.clone());
                match (self.in_sync.insert(replica.id.clone(), is_member), is_member) {
                    (Some(false), true) => events.push(Event::InSync { port, primary }),
                    (Some(true), false) => events.push(Event::OutOfSync { port, primary }),
                    _ => {}
                }
            }
        }
        self.look_for_waiting_shards(survey, replies, &mut events);
        events
    }

    fn look_for_waiting_shards(
        &mut self,
        survey: &Survey,
        replies: impl Fn(&NodeStatus) -> bool,
        events: &mut Vec<Event<String>>,
    ) {
        let mut before = std::mem::take(&mut self.waiting);
        for (id, awaited) in survey.waiting_shards(&replies) {
            let (primary, awaited) = (survey.place_of(id).to_owned(), survey.places_of(awaited));
            if before.remove(id).as_ref() != Some(&awaited) {
                events.push(Event::ShardWaits { primary, awaited: awaited.clone() });
            }
            self.waiting.insert(id.to_owned(), awaited);
        }
        for (id, awaited) in before {
            let mut shard = survey.nodes.iter().filter(|node| node.primary_id() == id).peekable();
            // A shard that has fallen silent has not stopped waiting.
            if shard.peek().is_some() && !shard.any(&replies) {
                self.waiting.insert(id, awaited);
            } else {
                events.push(Event::ShardGoesOn { primary: survey.place_of(&id).to_owned() });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::durability::Durability;

    #[test]
    fn a_replica_leaves_and_the_shard_then_waits_for_its_primary() {
        let mut watcher = SyncWatcher::default();
        // Node `a` is the primary of `b`. Each letter of an argument is a node.
        let mut look = |members: &str, awaited: &str, silent: &str| -> Vec<String> {
            let ids = |letters: &str| letters.chars().map(String::from).collect();
            let node = |id: &str, state: &str| NodeStatus {
                id: id.to_owned(),
                place: id.to_uppercase(),
                replica_of: (id == "b").then(|| "a".to_owned()),
                durability: Some(Durability {
                    state: state.to_owned(),
                    members: ids(members),
                    waiting_for: ids(awaited),
                    ..Durability::default()
                }),
                ..NodeStatus::default()
            };
            let nodes = vec![node("a", "leading"), node("b", "in-sync")];
            let survey = Survey::of(nodes, Vec::new(), true);
            let events = watcher.see(&survey, |node| !silent.contains(&node.id));
            events.iter().map(ToString::to_string).collect()
        };
        assert_eq!(look("ab", "", ""), [""; 0], "the first look");
        assert_eq!(look("a", "", "b"), ["node B has left the in-sync set of A"]);
        assert_eq!(look("a", "a", "a"), ["the shard of A waits for A"]);
        assert_eq!(look("a", "a", "a"), [""; 0], "nothing new");
        assert_eq!(look("a", "a", "ab"), [""; 0], "nobody says that it goes on");
        assert_eq!(look("a", "", ""), ["the shard of A waits no more"]);
        assert_eq!(look("ab", "", ""), ["node B has joined the in-sync set of A"]);
    }
}
