//! A plan for people and for programs.

use serde_json::{Value, json};
use tessera_admin::plan::{Step, after, weigh};
use tessera_admin::size::{Size, sum};
use tessera_slot::SlotSet;

use super::{Moving, Plan};
use crate::console::cluster::{Manager, Tone};
use crate::table::{columns, human};

impl Plan {
    /// A step for people.
    fn describe(&self, step: &Step) -> String {
        let place = |at: &usize| self.members[*at].place.as_str();
        match step {
            Step::Serve { node, slots } => {
                format!("{} serves {} slots: {}", place(node), slots.len(), ranges(slots))
            }
            Step::Join { node, .. } if self.members[*node].is_arbiter => {
                format!("{} joins the cluster as an arbiter", place(node))
            }
            Step::Join { node, .. } => format!("{} joins the cluster", place(node)),
            Step::Replicate { node, primary } => {
                format!("{} becomes a replica of {}", place(node), place(primary))
            }
            Step::Move { from, to, slots } => {
                let Size { keys, bytes, .. } = sum(slots, &self.sizes);
                let (from, to, bytes) = (place(from), place(to), human(bytes as i64));
                let (count, slots) = (slots.len(), ranges(slots));
                format!("{count} slots move from {from} to {to}, {keys} keys, {bytes}: {slots}")
            }
            Step::TakeOver { node, from } => {
                format!("{} takes over from {}, once it has all data", place(node), place(from))
            }
            Step::Leave { node } => format!("{} leaves the cluster", place(node)),
        }
    }

    /// Shows all steps, and what they change.
    pub(super) fn show(&self, manager: &Manager) {
        if self.is_empty() {
            manager.ok("There is nothing to do.");
            return;
        }
        let mut lines: Vec<String> = Vec::new();
        for Moving { from, to, slots, .. } in &self.unfinished {
            let (slots, [source, target]) =
                (ranges(slots), [from, to].map(|at| &self.members[*at].place));
            lines.push(match from == to {
                true => format!("slots {slots}, whose move was interrupted, stay at {source}"),
                false => format!("slots {slots} arrive at {target}, on their way from {source}"),
            });
        }
        lines.extend(self.steps.iter().map(|step| self.describe(step)));
        let lines: String =
            lines.iter().enumerate().map(|(at, line)| format!("{:>3}. {line}\n", at + 1)).collect();
        manager.print(format!("{lines}\n{}\n", self.table()));
        if self.lacks_voters {
            manager.say(
                Tone::Warning,
                "[WARNING] With fewer than three primaries nobody takes over for one that fails.",
            );
        }
    }

    /// The slots of each primary, before and after the plan.
    fn shares(&self) -> Vec<(&str, [SlotSet; 2])> {
        let after = after(&self.members, &self.steps);
        let both = self.members.iter().zip(after);
        let shares =
            both.map(|(one, after)| (one.place.as_str(), [one.slots.clone(), after.slots]));
        shares.filter(|(_, slots)| slots.iter().any(|slots| !slots.is_empty())).collect()
    }

    fn table(&self) -> String {
        let load = if self.load.is_some() { "load" } else { "" };
        let mut rows = vec![["node", "slots", "keys", "memory", load].map(str::to_owned)];
        for (place, slots) in self.shares() {
            let change = |show: &dyn Fn(&SlotSet) -> String| {
                let [before, after] = [&slots[0], &slots[1]].map(show);
                if before == after { before } else { format!("{before} -> {after}") }
            };
            rows.push([
                place.to_owned(),
                change(&|slots| slots.len().to_string()),
                change(&|slots| sum(slots, &self.sizes).keys.to_string()),
                change(&|slots| human(sum(slots, &self.sizes).bytes as i64)),
                self.load.as_ref().map_or(String::new(), |load| {
                    let all = load.iter().sum::<f64>().max(1.0);
                    change(&|slots| format!("{:.0} %", 100.0 * weigh(slots, load) / all))
                }),
            ]);
        }
        columns(&rows)
    }

    /// The same for programs.
    pub(super) fn json(&self, is_done: bool) -> Value {
        let place = |at: &usize| self.members[*at].place.as_str();
        let list = |slots: &SlotSet| -> Vec<String> {
            slots.ranges().map(|range| range.to_string()).collect()
        };
        let moved = |kind: &str, from: &usize, to: &usize, slots: &SlotSet| {
            let Size { keys, bytes, .. } = sum(slots, &self.sizes);
            json!({
                "do": kind, "from": place(from), "to": place(to),
                "slots": list(slots), "keys": keys, "bytes": bytes,
            })
        };
        let step = |step: &Step| match step {
            Step::Serve { node, slots } => {
                json!({ "do": "serve", "node": place(node), "slots": list(slots) })
            }
            Step::Join { node, .. } => json!({ "do": "join", "node": place(node) }),
            Step::Replicate { node, primary } => {
                json!({ "do": "follow", "node": place(node), "primary": place(primary) })
            }
            Step::Move { from, to, slots } => moved("move", from, to, slots),
            Step::TakeOver { node, from } => {
                json!({ "do": "take-over", "node": place(node), "from": place(from) })
            }
            Step::Leave { node } => json!({ "do": "leave", "node": place(node) }),
        };
        let unfinished = self.unfinished.iter();
        let unfinished = unfinished.map(|one| moved("finish", &one.from, &one.to, &one.slots));
        let steps: Vec<Value> = unfinished.chain(self.steps.iter().map(step)).collect();
        let node = |(place, [before, after]): (&str, [SlotSet; 2])| {
            json!({
                "address": place, "slots_before": before.len(), "slots_after": after.len(),
            })
        };
        let nodes: Vec<Value> = self.shares().into_iter().map(node).collect();
        json!({ "steps": steps, "nodes": nodes, "warnings": self.warnings, "done": is_done })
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
