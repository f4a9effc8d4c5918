//! The switches between durable and asynchronous replication, on top of the main model.
//!
//! A primary may end durable writes at any time, even one that is deposed and does not know it. Its
//! record without members may be lost or arrive anywhere, committed or not. So from then on any
//! replica may be elected without a ballot, and each that could be must have every durable write.
//! The voters of that election are the witnesses.
//!
//! In the other direction, a first record names replicas that may lack asynchronous writes.

use crate::effects::Violation;
use crate::protocol::Step;
use crate::rules::Model;
use crate::search::Counterexample;
use crate::state::{Log, Primary, Set, State};
use crate::{BASE, SPARE};
use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// A rule that a search can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// The primary withdraws the promise before it takes the offset of the ending.
    WithdrawFirst,
    /// It takes that offset only when its inherited log is committed.
    EndAtInheritedEnd,
    /// A candidate's log reaches the ending.
    ReachEnding,
    /// A candidate was in the last set, or has followed the primary that ended it.
    SameHistory,
    /// Such a node follows no primary of an earlier ballot, whose config epoch is lower.
    NoEarlierPrimary,
    /// A voter with a record of a later ballot refuses the candidate, unless that is a member of
    /// it. A member then hears of the record, and needs a ballot.
    VotersKnowLaterBallots,
    /// A replica is in a first record only if it has the writes of the last ending.
    FirstMembersReachEnding,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Ending {
    primary: u8,
    /// Its last ballot, as long as the reign that it has ended goes on.
    ballot: u8,
    /// Nodes can compare only the lengths of their logs.
    length: usize,
    /// The last set, and the nodes that have followed the primary since.
    holders: Set,
}

#[derive(Clone, Copy, Debug)]
struct Switching {
    shard: State,
    ending: Option<Ending>,
    /// The writes that clients were told of under the promise.
    durable: Log,
}

#[derive(Clone, Copy, Debug)]
enum Move {
    Usual(Step),
    End,
}

#[derive(Clone, Copy)]
struct Modes {
    model: Model,
    /// The shard has just been asynchronous, and its first record is not committed yet.
    resumes: bool,
    without: Option<Rule>,
}

impl Modes {
    fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// In a shard that resumes, write 0 was durable and write 1 was not. Each replica lacks one
    /// more.
    fn start(&self) -> Switching {
        let mut shard = self.model.start();
        if self.resumes {
            for (node, log) in shard.nodes.iter_mut().zip([0b11, 0b1, 0]) {
                node.log = Set(log);
            }
            shard.nodes[0].primary = Some(Primary { inherited: Set(0b11), ..Primary::default() });
            (shard.told, shard.used.writes) = (Set(0b1), 2);
            if !self.keeps(Rule::FirstMembersReachEnding) {
                shard.records[0].members = Set(0b111);
            }
        }
        Switching { shard, ending: None, durable: shard.told }
    }

    fn moves(&self, state: &Switching, node: u8) -> Vec<Move> {
        let mut steps = Vec::new();
        self.model.steps(&state.shard, node, &mut steps);
        let is_way_back = |step: &Step, ending: Ending| {
            matches!(*step, Step::Follow { primary, .. }
                if ending.holders.has(node) && state.shard.record_of(primary).ballot < ending.ballot)
        };
        if let Some(ending) = state.ending.filter(|_| self.keeps(Rule::NoEarlierPrimary)) {
            steps.retain(|step| !is_way_back(step, ending));
        }
        let may_end = |primary: Primary| {
            self.model.serves(&state.shard, node, &primary)
                && (primary.commit_offset >= primary.inherited
                    || !self.keeps(Rule::EndAtInheritedEnd))
        };
        let ends = state.ending.is_none() && state.shard.node(node).primary.is_some_and(may_end);
        steps.into_iter().map(Move::Usual).chain(ends.then_some(Move::End)).collect()
    }

    fn take(&self, state: &mut Switching, node: u8, step: Move) -> Result<(), Violation> {
        let (told, record) = (state.shard.told, state.shard.record_of(node));
        let has_withdrawn = |state: &Switching, node| {
            let ballot = state.shard.record_of(node).ballot;
            state.ending.is_some_and(|it| (it.primary, it.ballot) == (node, ballot))
        };
        match step {
            Move::Usual(step) => {
                let had_withdrawn = has_withdrawn(state, node);
                self.model.take(&mut state.shard, node, step)?;
                if let Some(ending) = state.ending.as_mut().filter(|_| had_withdrawn)
                    && state.shard.node(node).primary.is_some_and(|it| it.is_established)
                {
                    ending.ballot = state.shard.record_of(node).ballot;
                }
                let is_promised = !has_withdrawn(state, node) || !self.keeps(Rule::WithdrawFirst);
                if state.shard.told != told && is_promised {
                    state.durable = state.shard.told;
                }
                if let Step::Follow { primary, .. } = step
                    && has_withdrawn(state, primary)
                    && let Some(ending) = &mut state.ending
                {
                    ending.holders = ending.holders.with(node);
                }
            }
            Move::End => {
                let primary = state.shard.node(node).primary.expect("only a primary ends");
                let holders = self.model.counted_replicas(&state.shard, node, &primary).with(node);
                let length = primary.commit_offset.iter().count();
                state.ending =
                    Some(Ending { primary: node, ballot: record.ballot, length, holders });
            }
        }
        let lacks = |node| !state.shard.node(node).log.includes(state.durable);
        match self.electable(state).iter().any(lacks) {
            true => Err(Violation::LostWrite),
            false => Ok(()),
        }
    }

    /// The replicas that an asynchronous election could choose.
    fn electable(&self, state: &Switching) -> Set {
        let (Some(ending), shard) = (state.ending, &state.shard) else { return Set::EMPTY };
        let voters = shard.witnesses_with(|witness| {
            shard.record(witness.record).ballot <= ending.ballot
                || !self.keeps(Rule::VotersKnowLaterBallots)
        });
        let may_win = |node: &u8| {
            *node != ending.primary
                && voters.is_majority_of(self.model.all_witnesses())
                && (shard.node(*node).log.iter().count() >= ending.length
                    || !self.keeps(Rule::ReachEnding))
                && (ending.holders.has(*node)
                    || ending.length == 0
                    || !self.keeps(Rule::SameHistory))
        };
        (0..self.model.nodes).filter(may_win).fold(Set::EMPTY, Set::with)
    }

    /// Checks all states. True if one of them is the goal.
    fn reaches(
        &self,
        goal: impl Fn(&Switching) -> bool,
    ) -> Result<bool, Counterexample<Violation, Move>> {
        let fingerprint = |state: &Switching| {
            let State { nodes, witnesses, records, told, told_in, used, .. } = state.shard;
            let all = (nodes, witnesses, records, told, told_in, used, state.ending, state.durable);
            BuildHasherDefault::<DefaultHasher>::default().hash_one(all)
        };
        let (mut seen, mut trail, mut is_reached) = (HashSet::new(), Vec::new(), false);
        let mut queue = VecDeque::from([(self.start(), None)]);
        while let Some((state, entry)) = queue.pop_front() {
            is_reached = is_reached || goal(&state);
            for node in 0..self.model.nodes {
                for step in self.moves(&state, node) {
                    let mut next = state;
                    if let Err(violation) = self.take(&mut next, node, step) {
                        return Err(Counterexample::trace(violation, &trail, (entry, node, step)));
                    }
                    if seen.insert(fingerprint(&next)) {
                        queue.push_back((next, Some(trail.len() as u32)));
                        trail.push((entry, node, step));
                    }
                }
            }
        }
        Ok(is_reached)
    }
}

const ENDING: Modes =
    Modes { model: Model { elections: 1, writes: 2, ..SPARE }, resumes: false, without: None };
const RESUMING: Modes =
    Modes { model: Model { writes: 3, ..ENDING.model }, resumes: true, ..ENDING };
const THREE_VOTERS: Modes =
    Modes { model: Model { witnesses: &[Set(0b111)], elections: 1, ..BASE }, ..ENDING };

#[track_caller]
fn assert_safe_and_reaches(modes: Modes, goal: impl Fn(&Switching) -> bool) {
    match modes.reaches(goal) {
        Ok(is_reached) => assert!(is_reached, "no state is the goal"),
        Err(counterexample) => panic!("{counterexample}"),
    }
}

#[test]
fn a_replica_outside_the_last_set_can_be_elected_when_it_has_caught_up() {
    assert_safe_and_reaches(ENDING, |state| {
        state.durable != Log::EMPTY
            && state.ending.is_some_and(|it| it.primary == 1)
            && !state.shard.record_of(1).members.has(2)
            && ENDING.electable(state).has(2)
    });
}

#[test]
fn the_ending_of_a_deposed_primary_elects_nobody() {
    assert_safe_and_reaches(THREE_VOTERS, |state| {
        state.ending.is_some_and(|it| it.primary == 0) && state.shard.told_in == 1
    });
}

#[test]
fn a_first_record_with_replicas_keeps_the_writes_of_both_durable_times() {
    assert_safe_and_reaches(RESUMING, |state| {
        state.shard.told_in == 1 && state.durable == Set(0b101)
    });
}

#[test]
fn every_rule_of_the_switches_is_needed() {
    for (rule, modes) in [
        (Rule::WithdrawFirst, ENDING),
        (Rule::EndAtInheritedEnd, ENDING),
        (Rule::ReachEnding, ENDING),
        (Rule::SameHistory, ENDING),
        (Rule::NoEarlierPrimary, RESUMING),
        (Rule::VotersKnowLaterBallots, ENDING),
        (Rule::FirstMembersReachEnding, RESUMING),
    ] {
        let Err(found) = (Modes { without: Some(rule), ..modes }).reaches(|_| false) else {
            panic!("the model is safe without {rule:?}");
        };
        println!("Without {rule:?}: {found}");
        assert_eq!(found.violation, Violation::LostWrite, "without {rule:?}");
    }
}
