//! The reply to `/api/overview`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use tessera_admin::autopilot::Autopilot;
use tessera_admin::doctor::{self, Finding};
use tessera_admin::survey::{Missing, NodeStatus, Survey};
use tessera_admin::survival::{self, Domain, Forecast};
use tessera_admin::transfer;
use tessera_admin::voting::Voting;
use tessera_admin::watch::WatchView;
use tessera_slot::SLOT_COUNT;

use super::observer::Readings;
use super::probe::Deployment;
use crate::failure::Code;

/// Everything that is known at one moment.
pub(super) struct Picture<'a> {
    pub(super) view: &'a WatchView,
    pub(super) readings: &'a Readings,
    pub(super) agrees: bool,
    pub(super) deployment: Deployment,
    pub(super) last_contact: Option<u64>,
    /// The time of the view, since 1970.
    pub(super) taken: Duration,
}

impl Picture<'_> {
    pub(super) fn json(&self) -> Value {
        let replying = self.replying();
        let findings = replying.as_ref().map(|survey| self.findings(survey)).unwrap_or_default();
        let is_informed = |_: &&Survey| self.has_all_figures();
        let forecasts = replying.iter().filter(is_informed).flat_map(survival::forecasts);
        let forecasts: Vec<Forecast> = forecasts.collect();
        let (state, text) = self.health(&findings);
        let event = |(age, text): &(Duration, String)| json!({ "time": self.taken.saturating_sub(*age).as_millis() as u64, "text": text });
        let moving = self.view.moving.iter();
        let moving = moving.map(
            |one| json!({ "slots": one.slots, "from": one.from, "to": one.to, "state": one.state }),
        );
        let survey = &self.view.survey;
        let current = survey.nodes.iter().filter(|node| self.is_up(node) || self.is_lost());
        let voting = Voting::prevailing(current);
        let senders = survey.nodes.iter().filter(|node| self.is_up(node));
        json!({
            "time": crate::now_ms(),
            "health": { "state": state, "text": text },
            "last_contact": self.last_contact,
            "standalone": self.deployment == Deployment::Standalone,
            "durable": survey.is_durable(),
            "voting": voting.json(survey),
            "autopilot": survey.autopilot().map(Autopilot::json),
            "shards": self.shards(&voting),
            "forecasts": forecasts.iter().map(Forecast::json).collect::<Value>(),
            "backup": self.backup(),
            "moving": moving.collect::<Value>(),
            "transfers": transfer::json(survey, senders),
            "events": self.view.events.iter().map(event).collect::<Value>(),
            "findings": doctor::json(&findings),
            "gaps": self.gaps(),
        })
    }

    fn is_up(&self, node: &NodeStatus) -> bool {
        !self.view.down.contains_key(&node.id)
    }

    fn is_lost(&self) -> bool {
        !self.view.survey.nodes.iter().any(|node| self.is_up(node))
    }

    /// Whether a node runs, but does not accept the user.
    fn refuses(&self, node: &NodeStatus) -> bool {
        matches!(self.readings.get(&node.id), Some(Err(failure)) if failure.code == Code::Login)
    }

    /// The survey with the silent nodes as missing ones; `None` if there is no cluster to judge.
    fn replying(&self) -> Option<Survey> {
        if self.is_lost() || self.deployment != Deployment::Cluster {
            return None;
        }
        let (up, down): (Vec<_>, Vec<_>) =
            self.view.survey.nodes.iter().cloned().partition(|node| self.is_up(node));
        let missing = down.into_iter().map(|node| {
            let refusal = self.refuses(&node).then(|| "it does not accept this login".to_owned());
            let NodeStatus { place, host, hostname, id, replica_of, slots, .. } = node;
            Missing { place, host, hostname, id, primary: replica_of, slots, refusal }
        });
        Some(Survey::of(up, missing.collect(), self.agrees))
    }

    /// Without INFO every replica seems to be cut off, and nothing seems to be saved.
    fn has_all_figures(&self) -> bool {
        self.readings.values().flatten().all(|one| one.figures.are_known)
    }

    fn findings(&self, survey: &Survey) -> Vec<Finding> {
        if self.has_all_figures() {
            doctor::examine(survey)
        } else {
            doctor::examine_silence(survey)
        }
    }

    /// The age of the last backup that any node knows of.
    fn backup(&self) -> Option<Value> {
        let nodes = self.view.survey.nodes.iter().filter(|node| self.is_up(node));
        let ages: Vec<Option<u64>> = nodes.filter_map(|node| node.checkup.backup_age()).collect();
        (!ages.is_empty()).then(|| json!({ "age_seconds": ages.into_iter().flatten().min() }))
    }

    fn health(&self, findings: &[Finding]) -> (&'static str, String) {
        let nodes = &self.view.survey.nodes;
        if self.is_lost() {
            return ("lost", "The dashboard has lost the cluster: no node answers.".to_owned());
        }
        match self.deployment {
            Deployment::Standalone => {
                return ("ok", "One server answers. It is not a cluster.".to_owned());
            }
            Deployment::Hidden => {
                let text = "This user may not run CLUSTER NODES, so only one node is shown.";
                return ("warning", text.to_owned());
            }
            Deployment::Cluster => {}
        }
        let primaries = || nodes.iter().filter(|node| !node.slots.is_empty());
        let serving = primaries().filter(|node| self.is_up(node) || self.refuses(node));
        let mut is_served = vec![false; SLOT_COUNT];
        for range in serving.flat_map(|node| node.slots.ranges()) {
            is_served[range.start.index()..=range.end.index()].fill(true);
        }
        let unserved = is_served.iter().filter(|is_served| !**is_served).count();
        if unserved > 0 {
            return (
                "down",
                format!("{unserved} of {SLOT_COUNT} slots have no primary that answers."),
            );
        }
        if self.readings.values().flatten().all(|reading| reading.says_down) {
            return ("down", "The nodes say that the cluster is down.".to_owned());
        }
        if let Some(urgent) = findings.iter().find(|finding| finding.is_urgent) {
            let first = urgent.what.split(". ").next().unwrap_or_default();
            return ("warning", format!("{first}."));
        }
        let (shards, nodes) = (primaries().count(), nodes.len());
        ("ok", format!("All {SLOT_COUNT} slots are served: {shards} shards, {nodes} nodes."))
    }

    /// The survey has the nodes shard by shard. A replica of an unknown node is a shard itself.
    fn shards(&self, voting: &Voting) -> Value {
        let nodes = &self.view.survey.nodes;
        let shard_of =
            |node: &'_ NodeStatus| node.replica_of.clone().unwrap_or_else(|| node.id.clone());
        let shards = nodes.chunk_by(|one, other| shard_of(one) == shard_of(other));
        let shard = |nodes: &[NodeStatus]| {
            let ranges = nodes[0].slots.ranges();
            let ranges = ranges.map(|range| json!([range.start.number(), range.end.number()]));
            let members = nodes.iter().map(|node| self.node(node, &nodes[0], voting));
            let usage = nodes[0].usage.as_ref();
            json!({
                "slots": ranges.collect::<Value>(),
                "bytes": usage.map(|usage| usage.bytes),
                "load": usage.map(|usage| usage.total.load),
                "nodes": members.collect::<Value>(),
            })
        };
        shards.map(shard).collect()
    }

    fn node(&self, node: &NodeStatus, primary: &NodeStatus, voting: &Voting) -> Value {
        let reading = self.readings.get(&node.id).and_then(|reading| reading.as_ref().ok());
        let figures = reading.map(|reading| reading.figures);
        let is_replica = node.replica_of.is_some();
        let is_known = is_replica && figures.is_none_or(|figures| figures.are_known);
        let is_spare = self.view.survey.is_spare(node);
        let holds_data = !node.is_arbiter() && !is_spare;
        let durability = primary.durability.as_ref().filter(|report| report.is_on() && holds_data);
        let role = match is_replica {
            true => "replica",
            false if voting.arbiters.contains(&node.id) => "arbiter",
            false if is_spare => "spare",
            false => "primary",
        };
        json!({
            "id": node.id,
            "address": node.place,
            "role": role,
            "state": self.view.down.get(&node.id).unwrap_or(&"up"),
            "version": node.version,
            "zone": node.zone,
            "host": Domain::Host.of(node),
            "hostname": node.hostname,
            "keys": figures.map_or(node.keys, |figures| figures.keys as i64),
            "memory": node.memory,
            "working_memory": node.working.json(),
            "memory_limit": node.memory_limit,
            "commands_per_second": figures.map_or(0, |figures| figures.commands.round() as u64),
            "clients": figures.map_or(0, |figures| figures.clients),
            "lag": is_known.then(|| primary.offset.saturating_sub(node.offset).max(0)),
            "linked": is_known.then_some(node.is_linked),
            "in_sync": durability.map(|report| report.members.contains(&node.id)),
        })
    }

    /// The nodes that deny the user something. Equal refusals are reported once.
    fn gaps(&self) -> Value {
        let mut gaps = BTreeMap::new();
        for node in &self.view.survey.nodes {
            let failure = match self.readings.get(&node.id) {
                Some(Ok(reading)) => reading.denied.as_ref(),
                Some(Err(failure)) if failure.code != Code::Unreachable => Some(failure),
                _ => None,
            };
            if let Some(failure) = failure {
                gaps.entry(&failure.text).or_insert_with(|| failure.gap(&node.place));
            }
        }
        gaps.into_values().collect()
    }
}
