//! The leader's memory: the members' reports, and the pace of its orders.

use super::clocks::Clocks;
use super::message::{Report, Task};
use super::unsynced::Unsynced;
use super::{SlowTransfer, Summary, VALID_FOR};
use std::collections::BTreeMap;
use tessera_plan::shape::{Obstacle, SlotMoves};
use tessera_slot::{Millis, NodeId};

/// An order is repeated after this many milliseconds, and then after twice as many each time...
const FIRST_RETRY: u64 = 1000;
/// ...up to this many.
const LONGEST_RETRY: u64 = 60_000;
/// A failover that fails has paused writes, so its pauses are longer by this factor.
const FAILOVER_FACTOR: u64 = 10;
/// The rates of a slow transfer are shown for this many milliseconds, since each change is logged.
/// A stall is shown at once.
const RATES_LAST: u64 = 30_000;

#[derive(Clone, Debug)]
struct Attempt {
    task: Task,
    pause: u64,
    retry_at: Millis,
}

/// The state of the node that leads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leader {
    pub(crate) reports: BTreeMap<NodeId, Report>,
    pub(crate) clocks: Clocks,
    pub(crate) unsynced: Unsynced,
    pub(crate) moves: SlotMoves,
    /// The times of the last poll and of the next.
    pub(crate) polled_at: Millis,
    pub(crate) poll_at: Millis,
    /// The time of the last step, or of taking the lead. Earlier polls do not show its effect.
    pub(crate) stepped_at: Millis,
    /// When the planner is asked next.
    pub(crate) plan_at: Millis,
    /// The description of the last step.
    pub(crate) work: String,
    /// `None` before the first decision.
    pub(crate) summary: Option<Summary>,
    /// The dead nodes that are to be replaced as voters.
    pub(crate) retiring: Vec<NodeId>,
    /// The first obstacle, and since when it has been that.
    obstacle: (Option<Obstacle>, Millis),
    /// The slow transfer that the summary names, and when its rates were measured.
    slow: Option<(SlowTransfer, Millis)>,
    /// Each node's last order.
    attempts: BTreeMap<NodeId, Attempt>,
}

impl Leader {
    pub(crate) fn new(now: Millis) -> Leader {
        Leader { stepped_at: now, ..Leader::default() }
    }

    pub(crate) fn take_report(&mut self, sender: NodeId, report: Report, now: Millis) {
        let is_newer = self.reports.get(&sender).is_none_or(|last| last.poll <= report.poll);
        if is_newer && report.poll <= now.0 {
            if let Some(unix) = report.unix_time {
                self.clocks.note(sender, unix, now);
            }
            self.reports.insert(sender, report);
        }
    }

    /// Drops what is too old to count. `interval` is the time between two polls.
    pub(crate) fn expire(&mut self, now: Millis, interval: u64) {
        self.reports.retain(|_, report| now.since(Millis(report.poll)) < VALID_FOR + interval);
        self.attempts.retain(|_, attempt| now.since(attempt.retry_at) < LONGEST_RETRY);
    }

    /// Returns for how many milliseconds this has been the first obstacle.
    pub(crate) fn note_obstacle(&mut self, obstacle: Option<&Obstacle>, now: Millis) -> u64 {
        if self.obstacle.0.as_ref() != obstacle {
            self.obstacle = (obstacle.cloned(), now);
        }
        now.since(self.obstacle.1)
    }

    /// Takes the slow transfer that is awaited, and returns it with the rates that are to be shown.
    pub(crate) fn note_slow(
        &mut self,
        transfer: Option<SlowTransfer>,
        now: Millis,
    ) -> Option<SlowTransfer> {
        let transfer = transfer?;
        self.slow.take_if(|(shown, at)| {
            (shown.receiver, shown.is_move) != (transfer.receiver, transfer.is_move)
                || shown.rate > 0 && transfer.rate == 0
                || now.since(*at) >= RATES_LAST
        });
        Some(self.slow.get_or_insert((transfer, now)).0)
    }

    pub(crate) fn has_reported(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(|report| report.poll >= self.stepped_at.0)
    }

    pub(crate) fn may_order(&self, node: NodeId, task: &Task, now: Millis) -> bool {
        self.attempts
            .get(&node)
            .is_none_or(|last| !task.repeats(&last.task) || now >= last.retry_at)
    }

    pub(crate) fn note_order(&mut self, node: NodeId, task: &Task, now: Millis) {
        let pause = match self.attempts.get(&node) {
            Some(last) if task.repeats(&last.task) => LONGEST_RETRY.min(2 * last.pause),
            _ if matches!(task, Task::TakeOver { .. }) => FAILOVER_FACTOR * FIRST_RETRY,
            _ => FIRST_RETRY,
        };
        self.attempts
            .insert(node, Attempt { task: task.clone(), pause, retry_at: now.plus(pause) });
    }

    /// The planner has nothing to repeat, so the orders so far have succeeded.
    pub(crate) fn note_success(&mut self) {
        self.attempts.clear();
    }
}
