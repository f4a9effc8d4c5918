//! A model of the handover of one slot, checked in every state that up to three shards can reach.
//!
//! The invariants are that no acknowledged write is lost, and that no key has two writers. The
//! model shares no code with the product. It builds on the model of durable writes: a shard has one
//! primary that can commit, and a successor has every committed write and record. Node n in a
//! counterexample is the primary of shard n.
//!
//! - A shard may fail over or restart at any time, and any number of times. The successor may or
//!   may not inherit each uncommitted record and each uncommitted change of the keys.
//! - A successor knows no gossip. An entry that was once gossiped can arrive anywhere, at any later
//!   time or never.
//! - There are no timers. Either side may give up a move at any time, and the target may decline.
//! - An asynchronous shard differs only in serving before its first record is committed. The writes
//!   that its failovers lose anyway are not modeled, nor is its deposed primary.
//!
//! Some rules of the product are not among the [`Rule`]s, because others back them up:
//!
//! - The move id in a release. `RELEASED` on the move's connection already identifies the move.
//! - An acquire outranks a decline. Without an override, only one of the two is committed.
//! - The target always acquires a slot that moves key by key. After a decline the source's mark
//!   would still send clients to the keys.
//!
//! Deliberately not here: the source's wait for its own log (a write and its commit are one step),
//! an interrupted MIGRATE, transactions, the operator's overrides including FORGET, slots that
//! move by epoch, and whether a move makes progress.

mod effects;
mod protocol;
mod rules;
mod search;
mod state;

use effects::Violation::{LostWrite, TwoWriters};
use rules::Move::{ByKey, Whole};
use rules::{Model, Rule};
use search::search;
use state::{Entry, Owner};

const BACK: Model = Model {
    shards: 2,
    moves: &[Whole { to: 1 }, Whole { to: 0 }],
    is_durable: true,
    dissolving: None,
    without: None,
};
const RETRY: Model = Model { moves: &[Whole { to: 1 }, Whole { to: 1 }], ..BACK };
const BACK_BY_KEY: Model = Model { moves: &[Whole { to: 1 }, ByKey { to: 0 }], ..BACK };
const THREE_MOVES: Model =
    Model { moves: &[ByKey { to: 1 }, Whole { to: 0 }, ByKey { to: 1 }], ..BACK };
const ASYNCHRONOUS: Model = Model { is_durable: false, ..BACK };
const ONWARD: Model =
    Model { shards: 3, moves: &[Whole { to: 1 }, ByKey { to: 2 }], dissolving: Some(1), ..BACK };
const ONWARD_BY_KEY: Model = Model { moves: &[ByKey { to: 1 }, ByKey { to: 2 }], ..ONWARD };
const DISSOLVED: Model = Model { moves: &[Whole { to: 1 }], dissolving: Some(1), ..BACK };

/// Checks the invariants in all states. In one of those, `shard` must serve after committing that
/// it owns the slot at `version`. A finished move adds 3 to the version, and a failed one 2.
#[track_caller]
fn assert_safe_and_reaches(model: Model, shard: u8, version: u8) {
    let goal = Entry { version, owner: Owner::Shard(shard) };
    let mut is_reached = false;
    let result = search(&model, |state| {
        is_reached |= state.shard(shard).committed == goal && model.serves(state, shard);
    });
    result.unwrap_or_else(|counterexample| panic!("{counterexample}"));
    assert!(is_reached, "no state is the goal");
}

#[test]
fn a_slot_moves_and_moves_back() {
    assert_safe_and_reaches(BACK, 0, 6);
}

#[test]
fn a_declined_move_is_tried_again() {
    assert_safe_and_reaches(RETRY, 1, 5);
}

#[test]
fn a_slot_moves_back_key_by_key() {
    assert_safe_and_reaches(BACK_BY_KEY, 0, 6);
}

#[test]
fn the_two_methods_alternate() {
    assert_safe_and_reaches(THREE_MOVES, 1, 9);
}

#[test]
fn a_slot_moves_between_asynchronous_shards() {
    assert_safe_and_reaches(ASYNCHRONOUS, 0, 6);
}

#[test]
fn a_slot_moves_on_to_a_third_shard() {
    assert_safe_and_reaches(ONWARD, 2, 6);
}

#[test]
#[ignore = "full tier: long"]
fn a_whole_slot_moves_on_to_a_third_shard() {
    assert_safe_and_reaches(Model { moves: &[Whole { to: 1 }, Whole { to: 2 }], ..ONWARD }, 2, 6);
}

#[test]
fn a_slot_moves_on_key_by_key() {
    assert_safe_and_reaches(ONWARD_BY_KEY, 2, 6);
}

#[test]
fn a_slot_returns_from_a_dissolved_shard() {
    assert_safe_and_reaches(DISSOLVED, 0, 2);
}

/// Each of these models is safe with all rules, as the tests above show.
#[test]
fn every_rule_is_needed() {
    for (rule, model, expected) in [
        (Rule::GossipOnlyCommitted, BACK, LostWrite),
        (Rule::HigherVersionWins, BACK, LostWrite),
        (Rule::InheritEntry, BACK, TwoWriters),
        (Rule::CommitInherited, BACK, LostWrite),
        (Rule::ProposeAfterCommit, BACK, LostWrite),
        (Rule::NoServingBehindRecord, BACK, LostWrite),
        (Rule::NoDeletingBehindRecord, BACK, LostWrite),
        (Rule::FirstRecordBeforeDeleting, BACK, LostWrite),
        (Rule::HoldWrites, BACK, LostWrite),
        (Rule::CommitKeysBeforeAsking, BACK, LostWrite),
        (Rule::AcquireWithLiveImport, BACK, LostWrite),
        (Rule::AcquireAfterReleased, ASYNCHRONOUS, LostWrite),
        (Rule::OnlyTargetDecides, BACK, TwoWriters),
        (Rule::KeepUntilAcquired, BACK, LostWrite),
        (Rule::StayUntilAcquired, BACK, LostWrite),
        (Rule::KeepImportedKeys, BACK_BY_KEY, LostWrite),
        (Rule::EmptyBeforeImport, BACK, LostWrite),
        (Rule::ReleaseOnlyEmpty, ONWARD_BY_KEY, LostWrite),
        (Rule::ReleaseToImporter, ONWARD_BY_KEY, TwoWriters),
        (Rule::MergeBeforeReturn, ONWARD, TwoWriters),
    ] {
        let Err(found) = search(&Model { without: Some(rule), ..model }, |_| ()) else {
            panic!("the model is safe without {rule:?}");
        };
        println!("Without {rule:?}: {found}");
        assert_eq!(found.violation, expected, "without {rule:?}");
    }
}
