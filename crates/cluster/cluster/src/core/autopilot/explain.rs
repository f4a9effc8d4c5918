//! Says what autopilot is doing, why, and what it waits for.

use super::DEFAULT_SHARDS;
use super::observe::Observation;
use crate::autopilot::{Summary, VALID_FOR};
use crate::core::Cluster;
use crate::node::Support;
use crate::{AutopilotState, AutopilotStatus, LogLevel, SlowTransfer, VoterRule, voters};
use tessera_plan::shape::{Action, Decision, Hindrance, Obstacle};
use tessera_slot::NodeId;

/// The summary is logged at most this often, in milliseconds.
const LOG_EVERY: u64 = 1000;
/// A replica that has not caught up after this many milliseconds may need an operator.
const SLOW_SYNC: u64 = 60_000;

impl Cluster {
    /// The state of autopilot, as far as this node knows it.
    pub fn autopilot_status(&self) -> AutopilotStatus {
        let summary = self.summary();
        let draining = &self.autopilot.record.draining;
        let not_ready = self.why_not_placed(&summary);
        let Summary { state, text, leader, shards, replicas, spares, mut drained, is_replicated } =
            summary;
        drained.retain(|id| draining.contains(id));
        AutopilotStatus {
            state,
            text: text + ".",
            cluster_id: self.voters.cluster_id,
            leader,
            shards,
            replicas,
            is_replicated,
            spares,
            draining: draining.iter().copied().filter(|id| self.nodes.get(*id).is_some()).collect(),
            drained,
            steps: self.autopilot.steps,
            not_ready,
        }
    }

    /// A node's address for clients, or its id if it has none.
    pub(super) fn place_of(&self, id: NodeId) -> String {
        let is_tls = self.context.config().base_port_is_tls();
        match self.nodes.get(id).filter(|node| node.address.ip.is_some()) {
            Some(node) => format!("{}:{}", node.ip_text(), node.address.client_port(is_tls)),
            None => format!("node {id}"),
        }
    }

    /// The reason why autopilot is paused, in a sentence.
    pub(super) fn pause(&self) -> Option<String> {
        if let Some(why) = self.autopilot.record_error {
            let place = self.place_of(self.id());
            return Some(format!("Paused because {place} cannot read autopilot's record: {why}"));
        }
        self.nodes.members().find_map(|node| {
            let is_off = self.autopilot.peers.get(&node.id).is_some_and(|it| !it.is_on);
            let why = if node.dialect.autopilot == Support::No {
                "is a Redis, Valkey or older Tessera node"
            } else if self.autopilot.unreadable_peers.contains(&node.id) && self.reaches(node.id) {
                "sends messages that this release cannot read"
            } else if is_off && self.reaches(node.id) {
                "has cluster-autopilot off"
            } else {
                return None;
            };
            Some(format!("Paused because {} {why}", self.place_of(node.id)))
        })
    }

    pub(super) fn summary(&self) -> Summary {
        if !self.is_autopilot_on() {
            return Summary { text: "cluster-autopilot is off".to_owned(), ..Summary::default() };
        }
        if self.has_damaged_files() {
            let text = format!(
                "Waiting for another copy to serve, because the files of {} are damaged. Its log \
                 names them",
                self.place_of(self.id())
            );
            return self.own_summary(AutopilotState::Waiting, text);
        }
        if let Some(text) = self.pause() {
            return self.own_summary(AutopilotState::Paused, text);
        }
        let valid_for = VALID_FOR + self.poll_interval(false);
        let own = self.autopilot.leader.as_ref().and_then(|leader| leader.summary.as_ref());
        let heard = self.autopilot.heard.as_ref();
        let heard = heard.filter(|(_, at)| self.context.now().since(*at) < valid_for);
        match own.or(heard.map(|(summary, _)| summary)) {
            Some(summary) => summary.clone(),
            None if self.is_formed() => {
                self.own_summary(AutopilotState::Waiting, self.why_no_leader())
            }
            None => self.own_summary(AutopilotState::Forming, self.why_no_cluster()),
        }
    }

    /// A summary that rests on this node's directives alone.
    pub(super) fn own_summary(&self, state: AutopilotState, text: String) -> Summary {
        let config = self.context.config().autopilot;
        let present = if self.is_formed() { self.nodes.size() } else { DEFAULT_SHARDS.into() };
        let replicas = config.and_then(|it| it.replicas).unwrap_or_else(|| self.present_replicas());
        let shards = config.and_then(|it| it.shards).map_or(present, usize::from);
        Summary { state, text, shards, replicas: replicas.into(), ..Summary::default() }
    }

    fn why_no_leader(&self) -> String {
        if self.nodes.members().count() == 1 && !self.are_slots_served() {
            return self.why_no_cluster();
        }
        if self.electorate().rule != VoterRule::Named {
            return match voters::obstacles(&self.nodes, &self.context).first() {
                Some(&id) => format!("Waiting for {} to accept named voters", self.place_of(id)),
                None => "Waiting for named voters, which need all slots assigned and no node with \
                         cluster-voters primaries"
                    .to_owned(),
            };
        }
        match self.voters.register.reaches_quorum(&self.nodes, &self.context) {
            true => "Waiting for a voter to take the lead".to_owned(),
            false => "Waiting for a majority of the voters".to_owned(),
        }
    }

    fn why_no_cluster(&self) -> String {
        let has_data = self.autopilot.data.has_keys == Some(true) || self.nodes.size() > 0;
        let text = if self.was_removed() {
            "Not joining, because this node was drained and removed. CLUSTER RESET HARD lets it join"
        } else if has_data && !self.may_join() {
            "Not joining, because this node is not empty: it has keys or slots of its own. Start it \
             with an empty directory"
        } else if !self.may_join() {
            "Waiting for this node's data to load"
        } else if !self.voters.register.reaches_quorum(&self.nodes, &self.context) {
            "Waiting for a majority of the voters"
        } else if self.voters.cluster_id.is_some() {
            "Joining the cluster"
        } else {
            return self.founders().err().unwrap_or_else(|| "Founding the cluster".to_owned());
        };
        text.to_owned()
    }

    /// The leader's summary, unless it takes a step. It has `waited` for the first obstacle.
    pub(super) fn summarize(
        &self,
        seen: &Observation,
        decision: &Decision,
        waited: u64,
    ) -> Summary {
        let wanted = &seen.wanted;
        let shards = wanted.shards.or(wanted.resizing_to).unwrap_or(self.nodes.size());
        let replicas = wanted.replicas.max(wanted.least_replicas);
        let draining = (0..seen.ids.len()).filter(|&node| seen.conditions[node].is_draining);
        let (drained, undrained): (Vec<usize>, Vec<usize>) =
            draining.partition(|&node| seen.is_removable(node));
        let waiting = |text| (AutopilotState::Waiting, text);
        let (state, text) = match (decision.obstacles.first(), seen.disputed, undrained.first()) {
            (Some(obstacle @ Obstacle::Syncing { .. }), ..) if waited >= SLOW_SYNC => {
                waiting(format!(
                    "{obstacle}, which is taking long. If its log shows a fault, fix that, or \
                     start a spare"
                ))
            }
            (
                Some(
                    obstacle @ (Obstacle::Busy(_) | Obstacle::Syncing { .. } | Obstacle::Measuring),
                ),
                ..,
            ) => (AutopilotState::Working, obstacle.to_string()),
            (Some(obstacle @ Obstacle::Hindered(_, Hindrance::Indexing)), ..)
                if waited < SLOW_SYNC =>
            {
                (AutopilotState::Working, obstacle.to_string())
            }
            (Some(obstacle), ..) => waiting(obstacle.to_string()),
            (None, Some(directive), _) => waiting(format!(
                "Waiting for all nodes to have the same {directive}. Set it with `tessera cluster \
                 config`"
            )),
            (None, None, Some(&node)) => waiting(format!(
                "Waiting for the draining node {} to have neither data nor a vote",
                seen.members[node].place
            )),
            (None, None, None) if replicas > wanted.replicas => (
                AutopilotState::Idle,
                "Keeping the replicas that min-sync-replicas or min-replicas-to-write needs"
                    .to_owned(),
            ),
            (None, None, None) => (AutopilotState::Idle, "The cluster has its shape".to_owned()),
        };
        let ids = |nodes: &[usize]| nodes.iter().map(|&node| seen.ids[node]).collect();
        let spares = ids(&decision.spares);
        let drained = ids(&drained);
        let is_replicated = decision.is_replicated && self.are_reports_newer_than_members();
        Summary { state, text, leader: None, shards, replicas, spares, drained, is_replicated }
    }

    /// Whether all reports answer polls from after the last join. An earlier one may be that of the
    /// process whose place the new member has taken.
    fn are_reports_newer_than_members(&self) -> bool {
        let reports = || self.autopilot.leader.iter().flat_map(|leader| leader.reports.values());
        let joins = reports().filter_map(|it| it.poll.checked_sub(it.joined_ago?));
        joins.max() <= reports().map(|report| report.poll).min()
    }

    /// The slow transfer that keeps the planner from its next step, if there is one.
    pub(super) fn awaited_transfer(&self, decision: &Decision) -> Option<SlowTransfer> {
        if decision.steps.is_some() {
            return None;
        }
        let is_awaited = |transfer: &&SlowTransfer| {
            decision.obstacles.iter().any(|obstacle| match obstacle {
                Obstacle::Busy(_) => transfer.is_move,
                // The stream to a failed node stalls too, but nobody waits for that.
                Obstacle::Syncing { node, .. } => {
                    !transfer.is_move && *node == self.place_of(transfer.receiver)
                }
                _ => false,
            })
        };
        let reports = self.autopilot.leader.as_ref()?.reports.values();
        reports.flat_map(|report| &report.slow_transfers).find(is_awaited).copied()
    }

    pub(super) fn describe_slow(&self, transfer: SlowTransfer) -> String {
        let what = if transfer.is_move { "move of slots to" } else { "resync of" };
        let [rate, write_rate] =
            [transfer.rate, transfer.write_rate].map(|rate| rate as f64 / f64::from(1 << 20));
        format!(
            "The {what} {} cannot finish at these rates: it receives {rate:.2} MiB/s, and writes \
             add {write_rate:.2} MiB/s",
            self.place_of(transfer.receiver)
        )
    }

    /// Logs news. Of the steps, which the leader logs one by one, it names only the first.
    pub(super) fn log_summary(&mut self) {
        let now = self.context.now();
        let (logged, at) = &self.autopilot.logged;
        let stays_off = !self.is_autopilot_on() && logged.state == AutopilotState::Off;
        if stays_off || now.since(*at) < LOG_EVERY {
            return;
        }
        let summary = self.summary();
        let is_news = summary.state != logged.state
            || summary.state != AutopilotState::Working && summary.text != logged.text;
        if is_news {
            let text = summary.text.replace(char::is_control, " ");
            self.context.log(LogLevel::Notice, format!("Autopilot: {text}."));
        }
        self.autopilot.logged = (summary, now);
    }
}

impl Observation {
    /// Whether the cluster would miss nothing without a node.
    fn is_removable(&self, node: usize) -> bool {
        let condition = &self.conditions[node];
        let is_unused = match self.members[node].is_down {
            true => condition.shard == self.ids[node],
            false => condition.is_empty && !condition.is_busy,
        };
        let has_replicas = self.members.iter().any(|it| !it.is_down && it.replica_of == Some(node));
        is_unused && !has_replicas && !condition.is_witness
    }

    pub(super) fn describe(&self, action: &Action) -> String {
        let place = |node: &usize| self.members[*node].place.as_str();
        let places = |nodes: &[usize]| nodes.iter().map(place).collect::<Vec<_>>().join(", ");
        match action {
            Action::Serve { primaries } => format!("the slots go to {}", places(primaries)),
            Action::Replicate { node, primary } => {
                format!("{} replicates {}", place(node), place(primary))
            }
            Action::TakeOver { node, from } => {
                format!("{} takes over from {}", place(node), place(from))
            }
            Action::Dismiss { node, primary, .. } => {
                format!("{} leaves the shard of {}", place(node), place(primary))
            }
            Action::Empty { node } => format!("{} becomes a spare", place(node)),
            Action::Move { from, to, slots, may_evict, .. } => {
                let (from, to) = (place(from), place(to));
                let eviction = if *may_evict { ", which may evict keys for them" } else { "" };
                format!("{} more slots move from {from} to {to}{eviction}", slots.len())
            }
            Action::Forget { nodes } => format!("forgetting {}", places(nodes)),
            Action::Relocate(Some((old, new))) => {
                format!("{} will take the place of {}", place(new), place(old))
            }
            Action::Relocate(None) => "the replacement has ended".to_owned(),
            Action::Resize(Some(_)) => "slots begin to move".to_owned(),
            Action::Resize(None) => {
                "the slots are spread as evenly as their data allows".to_owned()
            }
        }
    }
}
