//! The leader polls the members, asks the planner, and orders its steps.

use super::observe::Observation;
use crate::autopilot::message::{Order, Poll, Report, Task};
use crate::autopilot::{Leader, Record, Summary, VALID_FOR};
use crate::core::Cluster;
use crate::node::Node;
use crate::{AutopilotState, LogLevel, VoterRule};
use std::collections::{BTreeMap, BTreeSet};
use tessera_plan::shape::{Action, Decision, Obstacle, StepReason, next_steps};
use tessera_slot::{Millis, NodeId};

/// The members are polled this often while steps are taken, in milliseconds...
const BUSY_POLL: u64 = 90;
/// ...and otherwise this often. A large cluster takes longer.
const IDLE_POLL: u64 = 1000;
/// A step follows the confirmation of the leader's ballot within this many milliseconds.
const CONFIRMED_FOR: u64 = 500;

impl Cluster {
    pub(super) fn poll_interval(&self, is_busy: bool) -> u64 {
        let pace = self.nodes.pace();
        if is_busy { BUSY_POLL.max(10 * pace) } else { IDLE_POLL.max(50 * pace) }
    }

    fn is_autopilot_leader(&self) -> bool {
        self.is_autopilot_on()
            && self.electorate().rule == VoterRule::Named
            && self.voters.is_maintained_here(&self.nodes, &self.context)
            && self.voters.register.reaches_quorum(&self.nodes, &self.context)
            && self.pause().is_none()
    }

    fn leader(&mut self) -> &mut Leader {
        let now = self.context.now();
        self.autopilot.leader.get_or_insert_with(|| Leader::new(now))
    }

    pub(super) fn lead_autopilot(&mut self) {
        if !self.is_autopilot_leader() {
            self.autopilot.leader = None;
            return;
        }
        let now = self.context.now();
        let mut orders = BTreeMap::new();
        let before = self.leader().summary.clone();
        if now >= self.leader().plan_at && self.collect_reports() {
            self.leader().plan_at = now.plus(self.poll_interval(false));
            if let Some(summary) = self.decide(&mut orders) {
                self.leader().summary = Some(Summary { leader: Some(self.id()), ..summary });
            }
        }
        let summary = self.leader().summary.clone();
        let is_busy = !self.is_formed()
            || self.leader().moves.wanted_age(now.0).is_some()
            || summary.as_ref().is_none_or(|summary| summary.state == AutopilotState::Working);
        let poll_at = now.plus(self.poll_interval(is_busy));
        // The reports of a large cluster take a while, and an order must rest on a recent one.
        let plan_at = now.plus(4 * self.nodes.pace());
        let leader = self.leader();
        leader.poll_at = leader.poll_at.min(poll_at);
        if now >= leader.poll_at || leader.stepped_at == now || summary != before {
            leader.poll_at = poll_at;
            leader.plan_at = plan_at;
            self.poll(summary, orders);
        }
    }

    /// Keeps the reports that count. False if some member has yet to report since the last step.
    fn collect_reports(&mut self) -> bool {
        let now = self.context.now();
        let interval = self.poll_interval(false);
        let members = self.nodes.members().map(|node| node.id);
        let reached: BTreeSet<NodeId> = members.filter(|id| self.reaches(*id)).collect();
        let troubles = self.autopilot.history.all_troubles(&self.nodes, now);
        let own = self.report(now.0).map(|report| (self.id(), Report { troubles, ..report }));
        let leader = self.leader();
        leader.expire(now, interval);
        leader.reports.extend(own);
        leader.reports.retain(|id, _| reached.contains(id));
        let is_overdue = now.since(leader.stepped_at) >= VALID_FOR + interval;
        is_overdue || reached.iter().all(|id| leader.has_reported(*id))
    }

    fn poll(&mut self, summary: Option<Summary>, mut orders: BTreeMap<NodeId, Order>) {
        let cluster_time = self.agree_on_time();
        if let Some(order) = orders.remove(&self.id()) {
            self.take_order(self.id(), order);
        }
        let register = self.voters.register.name();
        let stamp = self.context.now().0;
        let usage_age = self.leader().moves.wanted_age(stamp);
        self.want_usage(usage_age);
        let last_poll = std::mem::replace(&mut self.leader().polled_at, Millis(stamp));
        for id in self.nodes.other_ids() {
            // A leader that is short of processor time would queue replies faster than it reads
            // them, and answer nobody in time.
            let pinged_at = self.nodes.get(id).and_then(|node| node.heartbeat.ping_sent);
            let owes_reply = pinged_at.is_some_and(|at| at <= last_poll);
            if self.reaches(id) && (!owes_reply || orders.contains_key(&id)) {
                let order = orders.remove(&id);
                let summary = summary.clone();
                self.autopilot.poll =
                    Some(Poll { register, stamp, summary, order, cluster_time, usage_age });
                self.ping(id);
            }
        }
        self.autopilot.poll = None;
    }

    /// The Unix time of most hosts, by which this node judges its own clock too.
    fn agree_on_time(&mut self) -> Option<u64> {
        let now = self.context.clocks();
        let (nodes, context) = (&self.nodes, &self.context);
        let clocks = &mut self.autopilot.leader.as_mut()?.clocks;
        clocks.note(nodes.my_id(), now.unix.0, now.mono);
        let host_of = |id| nodes.get(id).filter(|_| nodes.reaches(id, context)).map(Node::host);
        let time = clocks.agreed(now.mono, host_of)?;
        self.fitness.note_cluster_time(Millis(time), now.mono);
        Some(time)
    }

    /// Takes the next steps, and adds those of other nodes to `orders`. `None`: nothing is new.
    fn decide(&mut self, orders: &mut BTreeMap<NodeId, Order>) -> Option<Summary> {
        if !self.is_formed()
            && let Err(text) = self.continue_founding()
        {
            return Some(self.own_summary(AutopilotState::Forming, text));
        }
        let now = self.context.now();
        let replace_after = self.context.config().autopilot?.replace_after;
        let leader = self.leader();
        leader.unsynced.note(&leader.reports, replace_after, now);
        if let Some((&id, _)) = leader.reports.iter().find(|(_, report)| report.is_operated) {
            leader.moves.discard();
            let text = format!("An operator is changing slots or roles on {}", self.place_of(id));
            return Some(self.own_summary(AutopilotState::Paused, text));
        }
        if !self.settings.is_founded() {
            let text = "Waiting for the shared settings, which begin when all nodes reply";
            return Some(self.own_summary(AutopilotState::Waiting, text.to_owned()));
        }
        if !self.settings.is_current() || self.settings.is_changing() {
            return None;
        }
        let seen = self.observe(&self.autopilot.leader.as_ref()?.reports);
        let moves = &mut self.leader().moves;
        let mut decision = next_steps(&seen.wanted, &seen.members, &seen.conditions, moves, now.0);
        let replicas = Some(seen.wanted.replicas as u8);
        if seen.wanted.is_formed && self.autopilot.record.replicas != replicas {
            self.change_record(|record| record.replicas = replicas);
            return None;
        }
        if !seen.wanted.is_formed && seen.disputed.is_some() {
            decision = Decision::default();
        }
        self.leader().retiring = decision.retiring.iter().map(|&node| seen.ids[node]).collect();
        let waited = self.leader().note_obstacle(decision.obstacles.first(), now);
        let mut summary = self.summarize(&seen, &decision, waited);
        if let Some((purpose, actions)) = &decision.steps {
            (summary.state, summary.text) = self.take_steps(&seen, *purpose, actions, orders);
        } else if decision.obstacles.is_empty() {
            self.leader().note_success();
        } else if matches!(decision.obstacles[0], Obstacle::Busy(_))
            && !self.leader().work.is_empty()
        {
            summary.text = self.leader().work.clone();
        }
        let awaited = self.awaited_transfer(&decision);
        if let Some(transfer) = self.leader().note_slow(awaited, now) {
            summary.state = AutopilotState::Waiting;
            summary.text = self.describe_slow(transfer);
        }
        if summary.state == AutopilotState::Idle {
            self.leader().work.clear();
        }
        if let Some(seed) = self.autopilot.seeds.foreign_to(self.standing()) {
            summary.text +=
                &format!(". Not joining the seed at {seed}, which is in another cluster");
        }
        if !seen.wanted.is_formed {
            summary.state = AutopilotState::Forming;
        }
        Some(summary)
    }

    fn take_steps(
        &mut self,
        seen: &Observation,
        purpose: StepReason,
        actions: &[Action],
        orders: &mut BTreeMap<NodeId, Order>,
    ) -> (AutopilotState, String) {
        let now = self.context.now();
        let mut outcome = None;
        for action in actions {
            let text = format!("{purpose}: {}", seen.describe(action));
            let task = self.task_of(seen, action);
            if let Some((id, task)) = &task
                && !self.leader().may_order(*id, task, now)
            {
                outcome.get_or_insert(match &self.leader().reports[id].refusal {
                    Some(why) => (AutopilotState::Waiting, format!("{text}. Will retry: {why}")),
                    None => (AutopilotState::Working, text),
                });
                continue;
            }
            let Some(term) = self.voters.confirmed_term(CONFIRMED_FOR, &mut self.context) else {
                return (AutopilotState::Working, text);
            };
            if let Some((id, task)) = task {
                self.leader().note_order(id, &task, now);
                orders.insert(id, Order { term, report: self.leader().reports[&id].stamp, task });
            } else {
                self.change_record(|record| record_step(record, seen, action));
            }
            self.context.log(LogLevel::Notice, format!("Autopilot step: {text}."));
            self.autopilot.steps += 1;
            self.leader().stepped_at = now;
            // Only copies are added while another step is under way.
            if purpose != StepReason::AddCopy {
                self.leader().work.clone_from(&text);
            }
            outcome = Some((AutopilotState::Working, text));
        }
        outcome.expect("the planner gives no empty list of steps")
    }

    /// The node that takes a step, and its task. `None`: the step changes the record.
    fn task_of(&mut self, seen: &Observation, action: &Action) -> Option<(NodeId, Task)> {
        let id = |node: &usize| seen.ids[*node];
        Some(match action {
            Action::Replicate { node, primary } => {
                (id(node), Task::Replicate { primary: id(primary) })
            }
            Action::TakeOver { node, from } => (id(node), Task::TakeOver { from: id(from) }),
            Action::Dismiss { node, primary, remaining } => {
                let remaining = remaining.iter().map(id).collect();
                match self.leader().reports[&id(primary)].dismissed == Some(id(node)) {
                    true => (id(node), Task::Leave { primary: Some(id(primary)) }),
                    false => (id(primary), Task::Dismiss { replica: id(node), remaining }),
                }
            }
            Action::Empty { node } => (id(node), Task::Leave { primary: None }),
            Action::Move { from, to, slots, room, .. } => {
                let ranges = slots.ranges().map(|range| (range.start, range.end)).collect();
                (id(from), Task::Move { target: id(to), ranges, room: *room })
            }
            Action::Serve { .. }
            | Action::Forget { .. }
            | Action::Relocate(_)
            | Action::Resize(_) => {
                return None;
            }
        })
    }
}

fn record_step(record: &mut Record, seen: &Observation, action: &Action) {
    match action {
        Action::Serve { primaries } => {
            assert!(record.replicas.is_none(), "the slots are assigned twice");
            record.first_shards = primaries.iter().map(|&it| seen.conditions[it].shard).collect();
            record.replicas = Some(seen.wanted.replicas as u8);
        }
        Action::Forget { nodes } => nodes.iter().for_each(|&node| record.retire(seen.ids[node])),
        Action::Relocate(pair) => {
            record.relocation = pair.map(|(old, new)| (seen.ids[old], seen.ids[new]));
        }
        Action::Resize(count) => record.resizing_to = count.map(|count| count as u16),
        _ => unreachable!("a node takes this step"),
    }
}
