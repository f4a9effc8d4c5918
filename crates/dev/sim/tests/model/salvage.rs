//! The one rule that `target-sync-replicas auto` adds: when every member has lost data, the best
//! copy is elected without being one. Its other rules only choose among the steps of the main model
//! and of `modes.rs`.
//!
//! Such an election may give up the writes that no node has any more, and no others. From then on
//! all promises hold again.

use crate::effects::Violation::LostWrite;
use crate::protocol::Step;
use crate::rules::{Model, Rule};
use crate::state::{Log, Record, Set, State, copy};
use crate::{BASE, assert_needed, assert_safe_and_reaches};

impl Model {
    /// A power failure leaves a node any prefix of its log.
    pub(crate) fn power_failures(&self, state: &State, node: u8, steps: &mut Vec<Step>) {
        let log = state.node(node).log;
        steps.extend(log.prefixes().map(|log| Step::LoseData { log }));
    }

    /// Whether a node that is no member of a record may be elected on its basis.
    pub(crate) fn may_salvage(&self, state: &State, node: u8, record: &Record) -> bool {
        let length = |node| state.node(node).log.iter().count();
        let is_member = |node| record.members.has(state.copy_of(node));
        let mut nodes = 0..self.nodes;
        self.salvages
            && (!nodes.clone().any(is_member) || !self.keeps(Rule::SalvageWithoutMembers))
            && (nodes.all(|it| length(it) <= length(node)) || !self.keeps(Rule::SalvageBestCopy))
    }

    /// Takes back the promise for the writes that no node has.
    pub(crate) fn give_up_lost_writes(&self, state: &mut State) {
        let logs = (0..self.nodes).map(|node| state.node(node).log);
        state.told = Set(state.told.0 & logs.fold(Log::EMPTY, Set::union).0);
    }
}

const BOTH_FAIL: Model = Model { salvages: true, elections: 1, writes: 3, losses: 2, ..BASE };
const WITH_SPARE: Model = Model { nodes: 3, member_changes: 1, writes: 2, ..BOTH_FAIL };

#[test]
fn the_best_copy_keeps_what_is_left_and_commits_again() {
    assert_safe_and_reaches(BOTH_FAIL, |state| {
        state.record_of(1).members == Set::EMPTY.with(copy(1, 1)) && state.told == Set(0b101)
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_replica_outside_the_set_may_be_the_best_copy() {
    assert_safe_and_reaches(WITH_SPARE, |state| {
        state.record_of(2).ballot == 1 && state.used.member_changes == 0 && state.told_in == 1
    });
}

#[test]
fn every_rule_of_a_salvage_is_needed() {
    assert_needed(&[
        (Rule::SalvageWithoutMembers, WITH_SPARE, LostWrite),
        (Rule::SalvageBestCopy, BOTH_FAIL, LostWrite),
    ]);
}
