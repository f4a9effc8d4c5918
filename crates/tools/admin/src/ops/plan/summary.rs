//! A plan for people and for programs.

use serde::{Serialize, Serializer};
use tessera_slot::SlotSet;

use super::Plan;
use crate::ops::{Error, Obstacle, Risk};
use crate::plan::{Step, after};
use crate::size::{Size, human, sum};

/// A plan with its nodes named by their addresses. It is the output of `plan --json`.
#[derive(Debug, Serialize)]
pub struct Summary {
    /// In their order.
    pub steps: Vec<PlannedStep>,
    /// The primaries with slots.
    pub nodes: Vec<NodeShare>,
    /// The harm that the steps may do.
    pub warnings: Vec<Risk>,
    pub(super) done: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) losses: Option<Vec<Risk>>,
}

impl Summary {
    /// Fails if nodes have evicted keys to make room for slots.
    pub fn expect_no_losses(&self) -> Result<(), Error> {
        let losses: Vec<String> = self.losses.iter().flatten().map(Risk::to_string).collect();
        if losses.is_empty() { Ok(()) } else { Err(Obstacle::KeysLost(losses.join(" ")).into()) }
    }
}

/// How many slots a primary has before and after a plan.
#[derive(Debug, Serialize)]
pub struct NodeShare {
    address: String,
    slots_before: usize,
    slots_after: usize,
}

/// A [`Step`], or the end of an interrupted move. It displays as a sentence.
#[derive(Debug, Serialize, thiserror::Error)]
#[serde(tag = "do", rename_all = "kebab-case")]
#[expect(missing_docs, reason = "each variant's message documents it")]
pub enum PlannedStep {
    #[error("{node} serves {} slots: {slots}", .slots.0.len())]
    Serve { node: String, slots: Ranges },
    #[error("{node} joins the cluster")]
    Join { node: String },
    #[error("{node} joins the cluster as an arbiter")]
    #[serde(rename = "join")]
    JoinAsArbiter { node: String },
    #[error("{node} becomes a replica of {primary}")]
    Follow { node: String, primary: String },
    #[error("{} slots move from {from} to {to}, {keys} keys, {}: {slots}",
        .slots.0.len(), human(*.bytes as i64))]
    Move { from: String, to: String, slots: Ranges, keys: u64, bytes: u64 },
    #[error("slots {slots} arrive at {to}, on their way from {from}")]
    Finish { from: String, to: String, slots: Ranges, keys: u64, bytes: u64 },
    #[error("slots {slots}, whose move was interrupted, stay at {from}")]
    #[serde(rename = "finish")]
    Stay { from: String, to: String, slots: Ranges, keys: u64, bytes: u64 },
    #[error("{node} takes over from {from}, once it has all data")]
    TakeOver { node: String, from: String },
    #[error("{node} leaves the cluster")]
    Leave { node: String },
}

impl Plan {
    /// The plan for people and for programs.
    pub fn summary(&self) -> Summary {
        let finish = |one: &super::Moving| {
            let [from, to] = [one.from, one.to].map(|at| self.members[at].place.clone());
            let Size { keys, bytes, .. } = sum(&one.slots, &self.sizes);
            let slots = Ranges(Box::new(one.slots.clone()));
            match one.from == one.to {
                true => PlannedStep::Stay { from, to, slots, keys, bytes },
                false => PlannedStep::Finish { from, to, slots, keys, bytes },
            }
        };
        let share = |(place, [before, after]): (&str, [SlotSet; 2])| NodeShare {
            address: place.to_owned(),
            slots_before: before.len(),
            slots_after: after.len(),
        };
        let steps = self.steps.iter().map(|step| self.describe(step));
        let steps = self.unfinished.iter().map(finish).chain(steps).collect();
        let nodes = self.shares().into_iter().map(share).collect();
        Summary { steps, nodes, warnings: self.warnings.clone(), done: false, losses: None }
    }

    fn describe(&self, step: &Step) -> PlannedStep {
        use PlannedStep::{Follow, Join, JoinAsArbiter, Leave, Move, Serve, TakeOver};
        let place = |at: usize| self.members[at].place.clone();
        match step.clone() {
            Step::Serve { node, slots } => Serve { node: place(node), slots: Ranges(slots) },
            Step::Join { node, .. } if self.members[node].is_arbiter => {
                JoinAsArbiter { node: place(node) }
            }
            Step::Join { node, .. } => Join { node: place(node) },
            Step::Replicate { node, primary } => {
                Follow { node: place(node), primary: place(primary) }
            }
            Step::Move { from, to, slots } => {
                let Size { keys, bytes, .. } = sum(&slots, &self.sizes);
                Move { from: place(from), to: place(to), slots: Ranges(slots), keys, bytes }
            }
            Step::TakeOver { node, from } => TakeOver { node: place(node), from: place(from) },
            Step::Leave { node } => Leave { node: place(node) },
        }
    }

    /// The slots of each primary, before and after the plan.
    pub fn shares(&self) -> Vec<(&str, [SlotSet; 2])> {
        let after = after(&self.members, &self.steps);
        let both = self.members.iter().zip(after);
        let shares =
            both.map(|(one, after)| (one.place.as_str(), [one.slots.clone(), after.slots]));
        shares.filter(|(_, slots)| slots.iter().any(|slots| !slots.is_empty())).collect()
    }
}

/// Slots that are written as ranges.
#[derive(Debug, thiserror::Error)]
#[error("{}", ranges(.0))]
pub struct Ranges(pub Box<SlotSet>);

impl Serialize for Ranges {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.ranges().map(|range| range.to_string()))
    }
}

/// Ranges of slots for people, who do not read hundreds of them.
fn ranges(slots: &SlotSet) -> String {
    const SHOWN: usize = 4;
    let all: Vec<String> = slots.ranges().map(|range| range.to_string()).collect();
    match all.len().saturating_sub(SHOWN) {
        0 | 1 => all.join(", "),
        more => format!("{} and {more} other ranges", all[..SHOWN].join(", ")),
    }
}
