//! Builds the live view of a cluster from the current poll and the earlier ones.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tessera_slot::Slot;

use super::durable::SyncWatcher;
use super::events::{Event, NodeState, Watcher};
use super::poll::{Look, Outcome, Report};
use crate::autopilot::{Autopilot, State};
use crate::survey::{NodeStatus, Survey, nodes_json};
use crate::view::SeenNode;

/// How many events are kept.
const EVENTS: usize = 100;

/// How many hot slots are shown.
const HOT: usize = 5;

/// From which share of the load on a slot is hot, in percent. On average a slot has 0.006.
const HOT_FROM: f64 = 1.0;

/// A slot that takes much of a processor.
#[derive(Clone, Debug, PartialEq)]
pub struct Hot {
    /// The hash slot.
    pub slot: Slot,
    /// The address of its primary.
    pub place: String,
    /// Its part of what the commands on all slots take, in percent.
    pub share: f64,
    /// Processor use, in percent of one core.
    pub processor: f64,
}

/// Slots on their way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moving {
    /// Ranges such as `0-99`.
    pub slots: String,
    /// The address of the source.
    pub from: String,
    /// The address of the target, or its id if the address is not known.
    pub to: String,
    /// How far the migration is.
    pub state: String,
}

/// A survey and the changes since earlier ones, as `watch` and the dashboard show them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WatchView {
    /// All nodes; those that are down have their last known status.
    pub survey: Survey,
    /// How the nodes are that do not reply, by their ids.
    pub down: BTreeMap<String, &'static str>,
    /// The slot migrations that run.
    pub moving: Vec<Moving>,
    /// The slots with most load; `None`: nobody measures it.
    pub hot: Option<Vec<Hot>>,
    /// Recent events with their age, newest first.
    pub events: Vec<(Duration, String)>,
}

impl WatchView {
    /// The view for programs. It has only the events since the look before.
    pub fn json(&self) -> Value {
        let moving = |one: &Moving| {
            let Moving { slots, from, to, state } = one;
            json!({ "slots": slots, "from": from, "to": to, "state": state })
        };
        let hot = |one: &Hot| {
            let slot = one.slot.number();
            json!({ "slot": slot, "address": one.place, "percent_of_load": one.share })
        };
        let events = self.events.iter().rev().filter(|(age, _)| age.is_zero());
        json!({
            "nodes": nodes_json(&self.survey),
            "down": self.down,
        "autopilot": self.survey.autopilot().map(Autopilot::json),
            "moving": self.moving.iter().map(moving).collect::<Value>(),
            "hot": self.hot.as_ref().map(|slots| slots.iter().map(hot).collect::<Value>()),
            "events": events.map(|(_, text)| text.as_str()).collect::<Value>(),
        })
    }
}

/// The previous look at the cluster.
#[derive(Debug, Default)]
pub struct Past {
    watcher: Watcher<String>,
    sync_watcher: SyncWatcher,
    autopilot: Option<Autopilot>,
    events: VecDeque<(Instant, Event<String>)>,
    /// The last report of each node.
    status: BTreeMap<String, NodeStatus>,
    /// The processor time of slots, and when it was so.
    times: BTreeMap<(String, Slot), (Instant, u64)>,
}

impl Past {
    /// Takes in a look at all nodes; gives what is to be shown.
    pub fn take<E>(&mut self, look: Look<E>) -> WatchView {
        let Look { at, outcomes } = look;
        let replies = || outcomes.iter().filter_map(|outcome| outcome.reply.as_ref().ok());
        let widest = replies().max_by_key(|reply| reply.seen.len());
        let seen = widest.map(|reply| reply.seen.as_slice()).unwrap_or_default();
        let (mut nodes, mut down) = (Vec::new(), BTreeMap::new());
        for outcome in &outcomes {
            let Some(id) = &outcome.id else { continue };
            nodes.push(match &outcome.reply {
                Ok(reply) => reply.status.clone(),
                Err(_) => {
                    let others = seen.iter().find(|node| node.id == *id);
                    let is_failed = others.is_some_and(|node| node.has_flag("fail"));
                    down.insert(id.clone(), if is_failed { "failed" } else { "no answer" });
                    self.silent(outcome, id, others)
                }
            });
        }
        give_heirs(&mut nodes, &down, &self.status);
        self.note_events(at, &nodes, &down);
        let place = |id: &String| {
            let node = nodes.iter().find(|node| node.id == *id);
            node.map_or_else(|| id.clone(), |node| node.place.clone())
        };
        let moving = replies().flat_map(|reply| reply.moving.iter().map(move |one| (reply, one)));
        let moving = moving.map(|(reply, one)| Moving {
            slots: one.slots.clone(),
            from: reply.status.place.clone(),
            to: place(&one.to),
            state: one.state.clone(),
        });
        let moving = moving.collect();
        let hot = self.hot(at, replies());
        for node in nodes.iter().filter(|node| !down.contains_key(&node.id)) {
            self.status.insert(node.id.clone(), node.clone());
        }
        let survey = Survey::of(nodes, Vec::new(), true);
        for event in self.sync_watcher.see(&survey, |node| !down.contains_key(&node.id)) {
            self.events.push_front((at, event));
        }
        self.note_autopilot(at, survey.autopilot());
        self.events.truncate(EVENTS);
        let events = self
            .events
            .iter()
            .map(|(when, event)| (at.saturating_duration_since(*when), event.to_string()));
        let events = events.collect();
        WatchView { survey, down, moving, hot, events }
    }

    /// Describes a node that does not reply, from its last report and the other nodes' view.
    fn silent<E>(&self, outcome: &Outcome<E>, id: &str, others: Option<&SeenNode>) -> NodeStatus {
        let mut status = self.status.get(id).cloned().unwrap_or_default();
        (status.id, status.place, status.rate) = (id.to_owned(), outcome.place.clone(), 0);
        status.is_linked = false;
        status.autopilot = None;
        if let Some(others) = others {
            status.slots = others.slots();
            // Other nodes see a demoted primary as an empty one until they learn its new role.
            if others.primary.is_some() || !status.slots.is_empty() {
                status.replica_of.clone_from(&others.primary);
            }
        }
        status
    }

    fn note_autopilot(&mut self, at: Instant, report: Option<&Autopilot>) {
        let before = std::mem::replace(&mut self.autopilot, report.cloned());
        let Some((before, now)) = before.zip(report) else { return };
        if now.state != before.state || (now.state == State::Working && now.text != before.text) {
            self.events.push_front((at, Event::Autopilot { summary: now.summary() }));
        }
    }

    fn note_events(&mut self, at: Instant, nodes: &[NodeStatus], down: &BTreeMap<String, &str>) {
        let place =
            |id: &String| nodes.iter().find(|node| node.id == *id).map(|node| node.place.clone());
        let state = |node: &NodeStatus| match &node.replica_of {
            _ if down.contains_key(&node.id) => NodeState::Silent,
            Some(primary) => NodeState::Replica(place(primary)),
            None => {
                let ranges = node.slots.ranges();
                NodeState::Primary(
                    ranges.map(|range| (range.start.number(), range.end.number())).collect(),
                )
            }
        };
        let seen: Vec<(String, NodeState<String>)> =
            nodes.iter().map(|node| (node.place.clone(), state(node))).collect();
        for event in self.watcher.see(at, &seen) {
            // While slots move one by one, only the last state of a node is news.
            if let Event::Slots { port, .. } = &event {
                let is_alike =
                    |(_, event): &&(Instant, Event<String>)| matches!(event, Event::Slots { .. });
                let is_older = |(_, event): &(Instant, Event<String>)| matches!(event, Event::Slots { port: other, .. } if other == port);
                let older = self.events.iter().take_while(is_alike).position(is_older);
                older.and_then(|older| self.events.remove(older));
            }
            self.events.push_front((at, event));
        }
    }

    /// The slots that take most of a processor since the last look.
    fn hot<'a>(
        &mut self,
        at: Instant,
        replies: impl Iterator<Item = &'a Report>,
    ) -> Option<Vec<Hot>> {
        let (mut hot, mut is_measured) = (Vec::new(), false);
        let mut times = BTreeMap::new();
        for reply in replies {
            let Some(own) = &reply.times else { continue };
            is_measured = true;
            let NodeStatus { id, place, .. } = &reply.status;
            for (slot, time) in own {
                let key = (id.clone(), *slot);
                if let Some((before, then)) = self.times.get(&key) {
                    let elapsed = at.saturating_duration_since(*before).as_micros().max(1) as f64;
                    let processor = 100.0 * time.saturating_sub(*then) as f64 / elapsed;
                    hot.push(Hot { slot: *slot, place: place.clone(), share: 0.0, processor });
                }
                times.insert(key, (at, *time));
            }
        }
        self.times = times;
        let all: f64 = hot.iter().map(|one| one.processor).sum();
        hot.iter_mut()
            .for_each(|one| one.share = 100.0 * one.processor / all.max(f64::MIN_POSITIVE));
        hot.retain(|one| one.share >= HOT_FROM);
        hot.sort_by(|one, other| other.share.total_cmp(&one.share));
        hot.truncate(HOT);
        is_measured.then_some(hot)
    }
}

/// A node that has lost its slots while it was down stays in its shard: it will follow whoever has
/// taken over.
fn give_heirs(
    nodes: &mut [NodeStatus],
    down: &BTreeMap<String, &'static str>,
    before: &BTreeMap<String, NodeStatus>,
) {
    for at in 0..nodes.len() {
        let node = &nodes[at];
        let first = before.get(&node.id).and_then(|before| before.slots.iter().next());
        let has_lost =
            down.contains_key(&node.id) && node.replica_of.is_none() && node.slots.is_empty();
        if let Some(slot) = first.filter(|_| has_lost) {
            let heir = nodes.iter().find(|node| node.slots.contains(slot));
            nodes[at].replica_of = heir.map(|heir| heir.id.clone());
        }
    }
    // Replicas may not have heard of it yet.
    for at in 0..nodes.len() {
        let primary = nodes[at].replica_of.clone();
        let primary = nodes.iter().find(|node| Some(&node.id) == primary.as_ref());
        if let Some(next) = primary.and_then(|primary| primary.replica_of.clone()) {
            nodes[at].replica_of = Some(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_slot::SlotSet;

    /// Three shards of two nodes, `a` to `f`; the last three are the replicas.
    fn status() -> Vec<NodeStatus> {
        let node = |at: usize| {
            let id = |at: usize| char::from(b'a' + at as u8).to_string();
            let slots =
                |third: usize| Slot::all().skip(third * 5461).take(5461 + third / 2).collect();
            NodeStatus {
                id: id(at),
                place: format!("10.0.0.{}:7000", at + 1),
                host: format!("10.0.0.{}", at + 1),
                replica_of: (at > 2).then(|| id(at - 3)),
                slots: if at > 2 { SlotSet::EMPTY } else { slots(at) },
                keys: 100,
                memory: 3 << 20,
                rate: 7,
                is_linked: true,
                ..NodeStatus::default()
            }
        };
        (0..6).map(node).collect()
    }

    /// A look at these nodes; those that are named do not reply, and the others say so.
    fn look(at: Instant, nodes: &[NodeStatus], silent: &[&str]) -> Look<()> {
        let seen = |node: &NodeStatus| SeenNode {
            id: node.id.clone(),
            host: node.host.clone(),
            port: 7000,
            flags: silent.iter().filter(|id| **id == node.id).map(|_| "fail".to_owned()).collect(),
            primary: node.replica_of.clone(),
            linked: true,
            ranges: node.slots.ranges().map(|one| (one.start.number(), one.end.number())).collect(),
            ..SeenNode::default()
        };
        let seen: Vec<SeenNode> = nodes.iter().map(seen).collect();
        let outcome = |node: &NodeStatus| Outcome {
            id: Some(node.id.clone()),
            place: node.place.clone(),
            reply: match silent.contains(&node.id.as_str()) {
                true => Err(()),
                false => {
                    Ok(Report { status: node.clone(), seen: seen.clone(), ..Report::default() })
                }
            },
        };
        Look { at, outcomes: nodes.iter().map(outcome).collect() }
    }

    #[test]
    fn a_failed_primary_stays_in_its_shard() {
        let (start, mut past, mut nodes) = (Instant::now(), Past::default(), status());
        let view = past.take(look(start, &nodes, &[]));
        assert_eq!((view.down.len(), view.events.len()), (0, 0));

        // Given: its process has ended. The others hold it to be failed, and its replica took over.
        nodes[3].slots = std::mem::take(&mut nodes[0].slots);
        nodes[3].replica_of = None;
        let later = start + Duration::from_secs(1);
        let view = past.take(look(later, &nodes, &["a"]));
        assert_eq!(view.down, BTreeMap::from([("a".to_owned(), "failed")]));
        let shards = view.survey.shards();
        assert_eq!((shards.len(), shards[0].0.id.as_str()), (3, "d"));
        assert_eq!(shards[0].1.iter().map(|node| node.id.as_str()).collect::<Vec<_>>(), ["a"]);
        let events: Vec<&str> = view.events.iter().map(|(_, event)| event.as_str()).collect();
        assert_eq!(
            events,
            [
                "node 10.0.0.4:7000 took over slots 0-5460 from 10.0.0.1:7000 after 0 ms",
                "node 10.0.0.1:7000 does not answer",
            ]
        );

        // When nobody replies, all are still there.
        let all = ["a", "b", "c", "d", "e", "f"];
        let view = past.take(look(later, &nodes, &all));
        assert_eq!((view.survey.nodes.len(), view.down.len()), (6, 6));
        assert_eq!(view.down["b"], "no answer", "nobody is there to say more");
    }

    #[test]
    fn a_replica_that_fails_before_others_learn_its_role_stays_in_its_shard() {
        let mut past = Past::default();
        let mut nodes = status();
        past.take(look(Instant::now(), &nodes, &[]));

        nodes[3].replica_of = None;
        let view = past.take(look(Instant::now(), &nodes, &["d"]));
        let shards = view.survey.shards();
        assert_eq!(shards.len(), 3);
        assert_eq!(shards[0].1[0].id, "d");
    }

    #[test]
    fn slots_are_hot_by_what_they_take_now() {
        let (start, mut past, nodes) = (Instant::now(), Past::default(), status());
        let slot = Slot::from_low_bits;
        let mut busy = |ms, times: &[(u16, u64)]| {
            let mut look = look(start + Duration::from_millis(ms), &nodes, &[]);
            if let Ok(reply) = &mut look.outcomes[0].reply {
                reply.times = Some(times.iter().map(|(at, time)| (slot(*at), *time)).collect());
            }
            past.take(look).hot
        };
        assert_eq!(busy(0, &[(1, 9_000_000), (2, 5)]), Some(vec![]), "that was long ago");
        let place = "10.0.0.1:7000".to_owned();
        let hot = Hot { slot: slot(2), place, share: 100.0, processor: 50.0 };
        assert_eq!(busy(1000, &[(1, 9_000_000), (2, 500_005)]), Some(vec![hot]));
        assert_eq!(past.take(look(start, &nodes, &[])).hot, None, "nobody measures it");
    }
}
