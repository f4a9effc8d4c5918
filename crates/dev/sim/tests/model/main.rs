//! A model of durable writes, checked in every state that a few small shards can reach.
//!
//! The model has a shard's in-sync set, its elections, its changing witnesses and its leases. It
//! shares no code with the product, so it checks the design only. It allows more than the product
//! does, and whatever is safe here is safe with these restrictions too:
//!
//! - Any node may stand, step down, follow any primary or drop its data at any time. Timeouts and
//!   the cluster's own election only choose among these steps. So does an impaired primary's offer
//!   of its role.
//! - A primary may keep or remove any member at any time, which covers a stopped member that stays.
//! - There is no network. A record that was once written can arrive anywhere, at any later time or
//!   never. That covers lost, repeated, delayed and reordered messages.
//! - Witnesses hold no data. A node that is both shares one promise and one record between the two
//!   roles, which only rules steps out.
//! - A lease has no duration. It ends at any time, for its holder no later than for its giver.
//!
//! Deliberately not here: the operator's overrides, and whether a shard makes progress. `modes.rs`
//! adds the switches to and from asynchronous replication, and `salvage.rs` the restart from the
//! best copy. Slots that move and the voters have models of their own, in `handover/` and
//! `voters/`.

mod effects;
mod handover;
mod modes;
mod protocol;
mod rules;
mod salvage;
mod search;
mod state;
mod succession;
mod voters;

use effects::Violation::{self, Conflict, DependsOnSickNode, LostWrite, StaleRead};
use rules::{Model, Rule};
use search::search;
use state::{Log, Record, Set, State, copy};

/// Two nodes, one witness, two elections and one write.
const BASE: Model = Model {
    nodes: 2,
    members: 2,
    witnesses: &[Set(0b1)],
    joining: Set::EMPTY,
    elections: 2,
    winners_remove: true,
    member_changes: 0,
    witness_changes: 0,
    writes: 1,
    losses: 0,
    leases: false,
    successions: false,
    salvages: false,
    sick: None,
    without: None,
};
const MAJORITY: Model = Model { witnesses: &[Set(0b111)], member_changes: 1, ..BASE };
const REJOIN: Model = Model { elections: 1, member_changes: 2, writes: 2, losses: 1, ..BASE };
const LOSS: Model = Model { member_changes: 1, writes: 2, losses: 1, ..BASE };
const THREE_ELECTIONS: Model = Model { elections: 3, writes: 2, ..BASE };
const TWO_REPLICAS: Model = Model { nodes: 3, members: 3, writes: 2, ..BASE };
const SPARE: Model = Model { nodes: 3, member_changes: 1, ..BASE };
const REELECTION: Model = Model { elections: 3, winners_remove: false, ..SPARE };
const DISJOINT: Model =
    Model { witnesses: &[Set(0b111), Set(0b111_000)], elections: 1, witness_changes: 2, ..BASE };
const BOTH_CHANGES: Model =
    Model { witnesses: &[Set(0b01), Set(0b10)], member_changes: 1, ..DISJOINT };
const JOINT: Model = Model { joining: Set(0b10), elections: 2, member_changes: 0, ..BOTH_CHANGES };
const LEASES: Model = Model { nodes: 3, members: 3, leases: true, ..BASE };
const SPARE_WITH_LEASES: Model = Model { leases: true, ..SPARE };
const SUCCESSION: Model = Model { successions: true, ..BASE };
const SIBLINGS: Model = Model { successions: true, ..TWO_REPLICAS };
const SICK_PRIMARY: Model =
    Model { nodes: 3, members: 3, elections: 1, member_changes: 2, sick: Some(0), ..BASE };

/// Checks the invariants in all states. One of those must be a `goal`, which shows that the model
/// does not get stuck before it.
#[track_caller]
fn assert_safe_and_reaches(model: Model, goal: impl Fn(&State) -> bool) {
    let mut is_reached = false;
    match search(&model, |state| is_reached = is_reached || goal(state)) {
        Ok(states) => assert!(is_reached, "none of {states} states is the goal"),
        Err(counterexample) => panic!("{counterexample}"),
    }
}

/// Whether a node leads with a committed record that passes a test, and has committed every write.
fn has_committed_all(state: &State, model: Model, node: u8, test: impl Fn(Record) -> bool) -> bool {
    let (record, all) = (state.record_of(node), Set((1 << model.writes) - 1));
    let primary = state.node(node).primary.filter(|primary| primary.committed == record.version);
    primary.is_some_and(|primary| primary.commit_offset == all && state.told == all) && test(record)
}

#[test]
fn a_majority_of_witnesses_lets_a_primary_go_on_alone() {
    assert_safe_and_reaches(MAJORITY, |state| {
        has_committed_all(state, MAJORITY, 0, |record| record.version == 2)
            && state.node(1).log == Log::EMPTY
    });
}

#[test]
fn a_replica_is_removed_and_added_in_a_new_incarnation() {
    let members = Set::EMPTY.with(copy(0, 0)).with(copy(1, 1));
    assert_safe_and_reaches(REJOIN, |state| {
        has_committed_all(state, REJOIN, 0, |record| {
            record.version == 3 && record.members == members
        })
    });
}

#[test]
fn a_primary_that_has_lost_its_data_returns_to_lead() {
    assert_safe_and_reaches(LOSS, |state| {
        state.node(0).incarnation == 1
            && has_committed_all(state, LOSS, 0, |record| record.ballot == 2)
    });
}

#[test]
fn writes_are_committed_after_three_elections() {
    assert_safe_and_reaches(THREE_ELECTIONS, |state| state.record_count == 4 && state.told_in == 3);
}

#[test]
#[ignore = "full tier: long"]
fn writes_are_committed_after_a_second_failover() {
    assert_safe_and_reaches(TWO_REPLICAS, |state| {
        state.record_of(1).ballot == 1
            && state.told_in == 2
            && has_committed_all(state, TWO_REPLICAS, 2, |record| record.ballot == 2)
    });
}

#[test]
fn a_replica_that_a_new_primary_has_added_takes_over() {
    assert_safe_and_reaches(SPARE, |state| {
        state.record_of(1).version == 2
            && has_committed_all(state, SPARE, 2, |record| record.ballot == 2)
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_primary_that_is_elected_again_commits_before_its_new_record_does() {
    assert_safe_and_reaches(REELECTION, |state| {
        let is_pending = state.node(0).primary.is_some_and(|primary| primary.committed == 0);
        is_pending && state.told_in > 0 && state.told_in == state.record_of(0).ballot
    });
}

#[test]
#[ignore = "full tier: long"]
fn three_witnesses_are_replaced_by_three_others() {
    assert_safe_and_reaches(DISJOINT, |state| {
        has_committed_all(state, DISJOINT, 1, |record| record.witnesses == DISJOINT.witnesses[1])
    });
}

#[test]
fn members_and_witnesses_change_at_once() {
    assert_safe_and_reaches(BOTH_CHANGES, |state| {
        has_committed_all(state, BOTH_CHANGES, 0, |record| {
            record.witnesses == BOTH_CHANGES.witnesses[1] && record.members == Set(0b1)
        })
    });
}

#[test]
fn a_new_primary_ends_a_change_of_witnesses_that_it_inherits() {
    assert_safe_and_reaches(JOINT, |state| {
        has_committed_all(state, JOINT, 1, |record| {
            record.version == 2 && record.witnesses == JOINT.joining
        })
    });
}

#[test]
fn a_replaced_primary_has_no_lease() {
    assert_safe_and_reaches(LEASES, |state| {
        state.node(0).primary.is_some()
            && state.node(2).primary.is_some_and(|primary| primary.leases.has(1))
            && has_committed_all(state, LEASES, 2, |record| record.members.has(1))
    });
}

#[test]
#[ignore = "full tier: long"]
fn an_added_replica_does_not_outrun_a_lease() {
    assert_safe_and_reaches(SPARE_WITH_LEASES, |state| {
        state.node(0).primary.is_some() && has_committed_all(state, SPARE_WITH_LEASES, 2, |_| true)
    });
}

#[test]
fn a_sick_primary_leaves_a_member_that_can_replace_it() {
    assert_safe_and_reaches(SICK_PRIMARY, |state| {
        state.record_of(0).version == 2
            && has_committed_all(state, SICK_PRIMARY, 1, |record| !record.members.has(0))
    });
}

#[test]
fn a_former_primary_releases_the_replies_that_its_successor_has_committed() {
    assert_safe_and_reaches(SUCCESSION, |state| {
        let is_held = state.node(0).primary.is_some_and(|it| it.commit_offset == Log::EMPTY);
        is_held && state.told != Log::EMPTY && SUCCESSION.has_reported(state, 1, 0)
    });
}

#[test]
#[ignore = "full tier: long"]
fn a_successor_commits_a_write_that_it_has_fetched_from_its_sibling() {
    assert_safe_and_reaches(SIBLINGS, |state| {
        let is_fetched = state.node(0).primary.is_some_and(|it| it.acknowledged[1] == Log::EMPTY);
        is_fetched && state.told != Log::EMPTY && SIBLINGS.has_reported(state, 1, 0)
    });
}

/// Each of these models is safe with all rules, as the tests above show.
#[test]
#[ignore = "full tier: long"]
fn every_rule_is_needed() {
    assert_needed(&[
        (Rule::OnlyMembersStand, REJOIN, LostWrite),
        (Rule::MemberAtPromotion, REJOIN, LostWrite),
        (Rule::MergeReplies, MAJORITY, LostWrite),
        (Rule::PromiseInCommit, MAJORITY, LostWrite),
        (Rule::SaveBeforeReply, REJOIN, LostWrite),
        (Rule::CountUntilRemoved, REJOIN, LostWrite),
        (Rule::CountBeforeAdding, REJOIN, LostWrite),
        (Rule::CountPendingRecords, REJOIN, LostWrite),
        (Rule::AddAtCommitOffset, REJOIN, LostWrite),
        (Rule::AddAtInheritedEnd, SPARE, LostWrite),
        (Rule::ReadAtInheritedEnd, SPARE, LostWrite),
        (Rule::FirstRecordBeforeWrites, SPARE, LostWrite),
        (Rule::FirstRecordBeforeAdding, REELECTION, LostWrite),
        (Rule::FirstRecordBeforeWitnesses, JOINT, LostWrite),
        (Rule::JointQuorum, BOTH_CHANGES, LostWrite),
        (Rule::SwitchAfterCommit, BOTH_CHANGES, LostWrite),
        (Rule::Incarnations, REJOIN, LostWrite),
        (Rule::StandAfterRestart, REJOIN, LostWrite),
        (Rule::ResyncFromPrefix, LOSS, LostWrite),
        (Rule::StopAcknowledging, SPARE, LostWrite),
        (Rule::RefuseLowerBallots, SPARE, LostWrite),
        (Rule::ReadUnderLease, LEASES, StaleRead),
        (Rule::WaitBeforeServing, LEASES, StaleRead),
        (Rule::WaitBeforeAdding, SPARE_WITH_LEASES, StaleRead),
        (Rule::WaitAfterRestart, LEASES, StaleRead),
        (Rule::WaitForEveryPrimary, LEASES, StaleRead),
        (Rule::KeepMinimum, SICK_PRIMARY, DependsOnSickNode),
    ]);
}

#[test]
#[ignore = "full tier: long"]
fn every_rule_of_a_succession_is_needed() {
    assert_needed(&[
        (Rule::FetchFromPrefix, SIBLINGS, Conflict),
        (Rule::ReportAfterCommit, SIBLINGS, LostWrite),
        (Rule::ReportOfOwnLog, SIBLINGS, Conflict),
        (Rule::ReleaseUpToEnd, SUCCESSION, LostWrite),
        (Rule::DeliverFromSameLog, SIBLINGS, Conflict),
        (Rule::StampBeforePromotion, SUCCESSION, StaleRead),
    ]);
}

fn assert_needed(controls: &[(Rule, Model, Violation)]) {
    for &(rule, model, expected) in controls {
        let Err(found) = search(&Model { without: Some(rule), ..model }, |_| ()) else {
            panic!("the model is safe without {rule:?}");
        };
        println!("Without {rule:?}: {found}");
        assert_eq!(found.violation, expected, "without {rule:?}");
    }
}
