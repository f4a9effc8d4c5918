//! A journal that outlives its slot locks, while a snapshot goes on. The engine's tests roll back
//! every command.

use super::*;
use crate::{KeyspaceOptions, Placement, Shown, Snapshot, SnapshotSink};
use std::sync::Arc;
use tessera_collections::capture::ValuePart;

const MEMBERS: usize = 20_000;

struct NoSmallValues;

impl SnapshotSink for NoSmallValues {
    fn preserve(&self, _: usize, _: &Entry) {
        panic!("the only value is large");
    }
}

impl<'k> LockedSlots<'k> for SlotGuard<'k> {
    fn guard(&mut self, _: Slot) -> &mut SlotGuard<'k> {
        self
    }
}

fn start(keyspace: &Arc<Keyspace>) -> Snapshot {
    Snapshot::start(keyspace, &keyspace.enter_exclusive(), Arc::new(NoSmallValues)).unwrap()
}

/// The members that up to so many steps show.
fn walk(keyspace: &Keyspace, snapshot: &mut Snapshot, steps: usize) -> usize {
    let mut members = 0;
    let mut see = |shown: Shown<'_>| {
        members += usize::from(matches!(shown, Shown::Part(ValuePart::Member(_))))
    };
    let _ = (0..steps).all(|_| snapshot.step(&mut keyspace.enter(0), &mut see));
    members
}

/// A large set that was deleted under a journal after a snapshot had begun.
fn deleted() -> (Arc<Keyspace>, Snapshot, Journal) {
    let options =
        KeyspaceOptions { databases: 1, placement: Placement::Local, seed: 1, threads: 1 };
    let keyspace = Arc::new(Keyspace::new(options));
    let hash = keyspace.locate(b"k");
    let members = Vec::from_iter((0..MEMBERS).map(usize::to_le_bytes));
    let set = Set::table_of(members.iter().map(|member| &member[..])).unwrap();
    if let Lookup::Vacant(vacant) = keyspace.enter(0).lock(hash.slot()).lookup(0, b"k", hash) {
        vacant.insert(set.into(), None, 0);
    }
    let snapshot = start(&keyspace);
    let mut journal = Journal::default();
    if let Lookup::Found(found) =
        keyspace.enter(0).lock(hash.slot()).lookup(0, b"k", hash).with_journal(Some(&mut journal))
    {
        found.delete();
    }
    assert!(journal.bytes() < 200);
    (keyspace, snapshot, journal)
}

fn roll_back(keyspace: &Keyspace, journal: Journal) {
    journal.roll_back(&mut keyspace.enter(0).lock(keyspace.locate(b"k").slot()));
}

#[test]
#[cfg_attr(miri, ignore = "too slow")]
fn a_snapshot_shows_a_value_that_is_moved_aside() {
    for steps in [0, 3, usize::MAX] {
        for end in ["roll back", "commit", "drop"] {
            let (keyspace, mut snapshot, mut journal) = deleted();
            let first = walk(&keyspace, &mut snapshot, steps);
            match end {
                "roll back" => roll_back(&keyspace, journal),
                "commit" => journal.commit(&keyspace),
                _ => drop(journal),
            }
            assert_eq!(first + walk(&keyspace, &mut snapshot, usize::MAX), MEMBERS);
            assert!(snapshot.is_complete(), "{end} after {steps} steps");
        }
    }
}

#[test]
#[cfg_attr(miri, ignore = "too slow")]
fn a_snapshot_that_is_given_up_ends_the_capture_of_a_value_that_is_moved_aside() {
    let (keyspace, mut snapshot, journal) = deleted();
    walk(&keyspace, &mut snapshot, 3);
    drop(snapshot);
    roll_back(&keyspace, journal);
    assert_eq!(walk(&keyspace, &mut start(&keyspace), usize::MAX), MEMBERS);
}
