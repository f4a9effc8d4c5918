//! Plans the recovery of a cluster whose majority is gone for good. It does no I/O.

use tessera_slot::{Slot, SlotSet};

use crate::durability::Durability;
use crate::survey::{NodeStatus, Survey};
use crate::view::show_slots;

/// The outcome of a recovery for a shard, which decides what it may lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Its primary has survived.
    Kept,
    /// A replica takes over that was in sync, as far as it knows.
    InSync,
    /// A node takes over that may lack acknowledged writes.
    Behind,
}

/// A shard that has a surviving copy.
#[derive(Clone, Debug, PartialEq)]
pub struct Remnant<'a> {
    /// The id of its primary before the recovery.
    pub primary: &'a str,
    /// Its primary after the recovery.
    pub successor: &'a NodeStatus,
    /// Whether the successor takes over, and with which data.
    pub fate: Fate,
    slots: &'a SlotSet,
}

/// The plan of a recovery.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovery<'a> {
    /// The shards that have a surviving copy.
    pub shards: Vec<Remnant<'a>>,
    /// The slots that have none.
    lost_slots: SlotSet,
}

/// Whether the nodes that reply are a majority under the rule in force.
pub fn has_majority(survey: &Survey) -> bool {
    let electorates = survey.voting().electorates(survey);
    electorates.iter().all(|electorate| electorate.is_majority(electorate.count(&survey.nodes)))
}

/// The node of a shard that loses the fewest writes if it takes over.
pub(crate) fn best_copy<'a>(survey: &'a Survey, primary: &str) -> Option<&'a NodeStatus> {
    let shard = survey.nodes.iter().filter(|node| node.primary_id() == primary);
    shard.max_by_key(|node| (has_state(node, "in-sync"), node.offset, node.replica_of.is_none()))
}

fn has_state(node: &NodeStatus, wanted: &str) -> bool {
    matches!(&node.durability, Some(Durability { state, .. }) if state == wanted)
}

impl<'a> Recovery<'a> {
    /// Plans for the case that all missing nodes are gone for good.
    pub fn plan(survey: &'a Survey) -> Recovery<'a> {
        let mut shards = Vec::new();
        for node in survey.nodes.iter().filter(|node| !node.slots.is_empty()) {
            let slots = &node.slots;
            if has_state(node, "waiting") {
                shards.extend(Remnant::with_takeover(survey, &node.id, slots));
            } else {
                shards.push(Remnant {
                    primary: &node.id,
                    successor: node,
                    fate: Fate::Kept,
                    slots,
                });
            }
        }
        for node in &survey.missing {
            // A shard that has released its last slots may still have the only copy of their keys.
            let has_keys = |shard: &Remnant<'_>| {
                !shard.slots.is_empty() || !shard.successor.released.is_empty()
            };
            shards.extend(Remnant::with_takeover(survey, &node.id, &node.slots).filter(has_keys));
        }
        shards.sort_by_key(|shard| shard.slots.iter().next());
        let kept: SlotSet = shards.iter().flat_map(|shard| shard.slots.iter()).collect();
        Recovery { shards, lost_slots: Slot::all().filter(|slot| !kept.contains(*slot)).collect() }
    }

    /// A line for each shard, with what it may lose.
    pub fn losses(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.shards.iter().map(Remnant::describe).collect();
        if !self.lost_slots.is_empty() {
            lines.push(format!(
                "Slots {}: no copy is left. ALL THEIR KEYS ARE LOST, and another shard serves them.",
                show_slots(&self.lost_slots)
            ));
        }
        lines
    }
}

impl<'a> Remnant<'a> {
    fn with_takeover(survey: &'a Survey, primary: &'a str, slots: &'a SlotSet) -> Option<Self> {
        let successor = best_copy(survey, primary)?;
        let fate = if has_state(successor, "in-sync") { Fate::InSync } else { Fate::Behind };
        Some(Remnant { primary, successor, fate, slots })
    }

    fn describe(&self) -> String {
        let NodeStatus { place, offset, keys, .. } = self.successor;
        let outcome = match self.fate {
            Fate::Kept => {
                "stays the primary. Writes are lost only if the lost nodes had replaced it"
            }
            Fate::InSync => {
                "takes over. It was in sync, so writes are lost only if its primary continued \
                 without it"
            }
            Fate::Behind => &format!(
                "takes over with {keys} keys. ANY WRITES AFTER ITS OFFSET {offset} ARE LOST"
            ),
        };
        format!("Slots {}: {place} {outcome}.", show_slots(self.slots))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::tests::{healthy, kill, name_voters};
    use crate::voting::Rule;

    fn state(word: &str) -> Option<Durability> {
        Some(Durability { state: word.to_owned(), ..Durability::default() })
    }

    fn successors(survey: &Survey) -> Vec<(&str, Fate)> {
        let shards = Recovery::plan(survey).shards.into_iter();
        shards.map(|shard| (shard.successor.id.as_str(), shard.fate)).collect()
    }

    #[test]
    fn the_majority_follows_the_rule_in_force() {
        let mut survey = healthy();
        kill(&mut survey, 0);
        assert!(has_majority(&survey));
        kill(&mut survey, 0);
        assert!(!has_majority(&survey));
        for (rule, expected) in [(Rule::Named, true), (Rule::Switching, false)] {
            name_voters(&mut survey, rule, "045");
            assert_eq!(has_majority(&survey), expected);
        }
    }

    #[test]
    fn an_in_sync_replica_is_preferred_to_one_with_a_higher_offset() {
        let mut survey = healthy();
        survey.nodes[4].replica_of = Some("0".to_owned());
        survey.nodes[4].offset = 100;
        kill(&mut survey, 0);
        kill(&mut survey, 0);
        assert_eq!(successors(&survey), [("4", Fate::Behind), ("2", Fate::Kept)]);
        survey.nodes[1].durability = state("in-sync");
        assert_eq!(successors(&survey), [("3", Fate::InSync), ("2", Fate::Kept)]);
        assert_eq!(Recovery::plan(&survey).lost_slots, survey.missing[1].slots);
    }

    #[test]
    fn a_primary_that_waits_for_a_lost_copy_takes_over_itself() {
        let mut survey = healthy();
        survey.nodes[0].durability = state("waiting");
        kill(&mut survey, 3);
        assert_eq!(successors(&survey)[0], ("0", Fate::Behind));
    }
}
