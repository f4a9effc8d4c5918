//! A model of changing voters, and of the switch between Redis' rule and named voters.
//!
//! No partition may have two majorities, no epoch two winners, and named voters must not decide
//! alone while any node has an old member. The model shares no code with the product.
//!
//! - There are no timers. A node may hear any other at any time or never, and may act on a reply
//!   any time later. A leader may stop at any step, and want any of the given voters and rules.
//! - Every node may vote. Only the candidate decides whose votes count.
//!
//! Deliberately not here: the first record, changes of the primaries, and the operator's overrides.

mod protocol;

use crate::search::{Counterexample, Mixer};
use protocol::Violation::{OldMemberUnderNamedVoters, TwoMajorities, TwoWinners};
use protocol::{Record, Set, Step, Violation, Voting};
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault};

/// A rule that a search can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// A node writes only after a quorum has promised its ballot.
    WinBeforeWriting,
    /// A record follows only a committed one.
    CommitBeforeNext,
    /// While the voters change, a decision needs a majority of the joining ones too.
    CountJoiningVoters,
    /// While the rule changes, a decision needs a majority of the primaries too.
    CountBothRules,
    /// Named voters follow only when every member has stored the switch.
    AskEveryMember,
    /// They do not follow if one of those has an old member.
    HeedObjections,
    /// An old node becomes a member only under Redis' rule.
    AdmitAfterSwitch,
    /// A voter's register precedes its vote.
    SendRecordWithVote,
    /// A candidate that learns of other voters gives up its epoch.
    WithdrawOnChange,
}

/// The bounds of a search.
#[derive(Clone, Copy, Debug)]
struct Model {
    nodes: u8,
    /// The rule at first.
    voting: Voting,
    /// The possible voters, beginning with the first ones.
    voters: &'static [Set],
    /// The primaries. Without any, the rule does not change.
    primaries: Set,
    /// The holders of the ballots, in order.
    proposers: &'static [u8],
    /// The most records that change something.
    changes: u8,
    /// The nodes that may stand for election in one epoch.
    candidates: Set,
    meets_old_node: Option<u8>,
    without: Option<Rule>,
}

const CHANGE: Model = Model {
    nodes: 3,
    voting: Voting::Named,
    voters: &[0b111, 0b001, 0b100],
    primaries: 0,
    proposers: &[0, 2, 1],
    changes: 5,
    candidates: 0,
    meets_old_node: None,
    without: None,
};
const REPLACE: Model =
    Model { nodes: 4, voters: &[0b0111, 0b1110], proposers: &[0, 3], changes: 4, ..CHANGE };
const TO_REDIS: Model =
    Model { voters: &[0b111], primaries: 0b010, meets_old_node: Some(1), ..CHANGE };
const TO_NAMED: Model = Model { voting: Voting::Primaries, ..TO_REDIS };
const BOTH_CHANGE: Model = Model { voters: &[0b001, 0b100], ..TO_NAMED };
const ELECTION: Model =
    Model { proposers: &[0, 2], changes: 2, primaries: 0b010, candidates: 0b110, ..CHANGE };

/// Checks every reachable state, and returns the records that some node has had.
fn search(model: &Model) -> Result<BTreeSet<Record>, Counterexample<Violation, Step>> {
    let hasher = BuildHasherDefault::<Mixer>::default();
    let mut seen = HashSet::with_hasher(hasher.clone());
    let mut records = BTreeSet::new();
    let mut trail = Vec::new();
    let mut queue = VecDeque::from([(model.start(), None)]);
    while let Some((state, entry)) = queue.pop_front() {
        for node in 0..model.nodes {
            records.insert(state.nodes[usize::from(node)].record);
            for step in model.steps(&state, node) {
                let mut next = state;
                let trace =
                    |violation| Counterexample::trace(violation, &trail, (entry, node, step));
                model.take(&mut next, node, step).map_err(trace)?;
                if seen.insert(hasher.hash_one(next)) {
                    model.check(&next).map_err(trace)?;
                    queue.push_back((next, Some(trail.len() as u32)));
                    trail.push((entry, node, step));
                }
            }
        }
    }
    println!("{} states", seen.len());
    Ok(records)
}

#[track_caller]
fn assert_safe_and_reaches(model: Model, voting: Voting, voters: Set) {
    let records = search(&model).unwrap_or_else(|counterexample| panic!("{counterexample}"));
    assert!(records.iter().any(|it| (it.voting, it.voters, it.joining) == (voting, voters, 0)));
}

#[test]
fn the_voters_change_under_competing_ballots() {
    assert_safe_and_reaches(CHANGE, Voting::Named, 0b100);
    assert_safe_and_reaches(REPLACE, Voting::Named, 0b1110);
}

#[test]
fn the_rule_switches_either_way_while_an_old_node_joins() {
    assert_safe_and_reaches(TO_REDIS, Voting::Primaries, 0b111);
    assert_safe_and_reaches(TO_NAMED, Voting::Named, 0b111);
    assert_safe_and_reaches(BOTH_CHANGE, Voting::Named, 0b100);
}

#[test]
fn an_epoch_has_one_winner_while_the_voters_or_the_rule_change() {
    assert_safe_and_reaches(ELECTION, Voting::Primaries, 0b111);
    assert_safe_and_reaches(Model { voting: Voting::Primaries, ..ELECTION }, Voting::Named, 0b111);
}

/// Each of these models is safe with all rules, as the tests above show.
#[test]
fn every_rule_is_needed() {
    for (rule, model, expected) in [
        (Rule::WinBeforeWriting, CHANGE, TwoMajorities),
        (Rule::CommitBeforeNext, CHANGE, TwoMajorities),
        (Rule::CountJoiningVoters, CHANGE, TwoMajorities),
        (Rule::CountBothRules, TO_NAMED, TwoMajorities),
        (Rule::AskEveryMember, TO_NAMED, TwoMajorities),
        (Rule::HeedObjections, TO_NAMED, OldMemberUnderNamedVoters),
        (Rule::AdmitAfterSwitch, TO_REDIS, OldMemberUnderNamedVoters),
        (Rule::SendRecordWithVote, ELECTION, TwoWinners),
        (Rule::WithdrawOnChange, ELECTION, TwoWinners),
    ] {
        let Err(found) = search(&Model { without: Some(rule), ..model }) else {
            panic!("the model is safe without {rule:?}");
        };
        println!("Without {rule:?}: {found}");
        assert_eq!(found.violation, expected, "without {rule:?}");
    }
}
