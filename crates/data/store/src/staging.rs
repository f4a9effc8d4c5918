//! A keyspace that is filled beside the current one and then takes its place: so a replica can load
//! all of its primary's data while it still serves what it has.
//!
//! Not here: loading, and what clients see meanwhile.

use crate::keyspace::{ExclusiveGuard, Flushed, Keyspace, KeyspaceOptions};
use tessera_slot::Slot;

impl Keyspace {
    /// An empty keyspace in which every key has the place that it has here, to be filled and given
    /// to [`ExclusiveGuard::replace_by`].
    pub fn staging(&self) -> Keyspace {
        let (databases, placement) = (self.databases(), self.placement());
        let options = KeyspaceOptions { databases, placement, seed: 0, threads: 1 };
        let keyspace = Keyspace::with_hasher(options, self.hasher().clone());
        keyspace.set_lfu(self.lfu());
        keyspace.snapshots().begin_as(self.snapshots());
        keyspace
    }
}

impl ExclusiveGuard<'_> {
    /// All keys are replaced by those of a keyspace that was made by [`Keyspace::staging`], which
    /// is empty then. Gives the old ones. A snapshot under way is given up: it would show some of
    /// both.
    pub fn replace_by(&mut self, other: &mut Keyspace) -> Flushed {
        let keyspace = self.keyspace();
        let databases = keyspace.databases();
        keyspace.snapshots().abandon(other.snapshots());
        keyspace.feed().note_replaced();
        let mut flushed = Flushed::default();
        for slot in Slot::all() {
            self.flush_slot(slot, None, &mut flushed);
            let mut theirs = other.cell(slot).lock();
            let mut guard = self.lock(slot);
            for db in 0..theirs.table_count() {
                let table = std::mem::take(theirs.table_mut(db, databases));
                if table.bucket_count() > 0 {
                    *guard.data.table_mut(db, databases) = table;
                    // For those who watch a key that was not there before.
                    guard.on_flush(db);
                }
            }
            guard.publish_layout();
        }
        if other.has_other_databases() {
            keyspace.mark_other_databases();
        }
        if other.take_expiry_news() {
            keyspace.none_expires().refute();
        }
        keyspace.rest().take_over(other.rest());
        flushed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, Lookup, NewValue, Placement, Shown, Snapshot, SnapshotSink};
    use std::collections::BTreeSet;
    use std::sync::Arc;
    use tessera_slot::Millis;

    struct Nobody;

    impl SnapshotSink for Nobody {
        fn preserve(&self, _: usize, _: &Entry) {}
    }

    fn put(keyspace: &Keyspace, db: usize, key: &str, expiry: Option<Millis>) {
        let hash = keyspace.locate(key.as_bytes());
        let mut global = keyspace.enter(0);
        let mut guard = global.lock(hash.slot());
        match guard.lookup(db, key.as_bytes(), hash) {
            Lookup::Vacant(vacant) => vacant.insert(NewValue::String(b"v"), expiry, 0),
            Lookup::Found(_) => panic!("{key} is new"),
        }
    }

    /// The keys that a snapshot shows, and whether it is complete.
    fn shown(keyspace: &Keyspace, mut snapshot: Snapshot) -> (BTreeSet<(usize, String)>, bool) {
        let mut keys = BTreeSet::new();
        let mut see = |shown: Shown<'_>| {
            if let Shown::Entry(db, entry) = shown {
                let key = String::from_utf8_lossy(entry.key()).into_owned();
                assert!(keys.insert((db, key)), "it is shown once");
            }
        };
        while snapshot.step(&mut keyspace.enter(0), &mut see) {}
        (keys, snapshot.is_complete())
    }

    fn snapshot(keyspace: &Arc<Keyspace>) -> Snapshot {
        let global = keyspace.enter_exclusive();
        Snapshot::start(keyspace, &global, Arc::new(Nobody)).expect("none is under way")
    }

    #[test]
    fn the_new_keys_take_the_place_of_the_old_ones_also_for_snapshots() {
        let options =
            KeyspaceOptions { databases: 3, placement: Placement::Local, seed: 9, threads: 2 };
        let keyspace = Arc::new(Keyspace::new(options));
        (0..500).for_each(|key| put(&keyspace, 0, &format!("old:{key}"), None));
        put(&keyspace, 2, "both", None);
        assert!(shown(&keyspace, snapshot(&keyspace)).1);

        let mut other = keyspace.staging();
        let mut expected = BTreeSet::new();
        for key in 0..500 {
            let (db, name) = (key % 2, format!("new:{key}"));
            put(&other, db, &name, (key == 7).then_some(Millis(1)));
            expected.insert((db, name));
        }
        put(&other, 1, "both", None);
        expected.insert((1, "both".to_owned()));
        // Given: a snapshot is under way, and has shown something.
        let mut half = snapshot(&keyspace);
        let mut seen = 0;
        while seen < 100 {
            assert!(half.step(&mut keyspace.enter(0), |_| seen += 1));
        }
        let _ = keyspace.take_expiry_news();

        let flushed = keyspace.enter_exclusive().replace_by(&mut other);

        assert_eq!(flushed.keys(), 501);
        assert!(keyspace.take_expiry_news(), "a key expires");
        let (rest, is_complete) = shown(&keyspace, half);
        assert!(rest.is_empty() && !is_complete, "it is given up: {rest:?}");
        assert_eq!(shown(&keyspace, snapshot(&keyspace)), (expected, true));
        let keys: usize = Slot::all().map(|slot| other.peek_len(slot)).sum();
        assert_eq!(keys, 0);
    }

    #[test]
    fn a_snapshot_after_any_number_of_others_shows_what_was_filled_before_them() {
        let options =
            KeyspaceOptions { databases: 1, placement: Placement::Cluster, seed: 9, threads: 1 };
        for walks in [0, 1, 199, 254, 255, 256, 257, 512] {
            let keyspace = Arc::new(Keyspace::new(options));
            put(&keyspace, 0, "old", None);
            let mut other = keyspace.staging();
            put(&other, 0, "new", None);
            (0..walks).for_each(|_| drop(shown(&keyspace, snapshot(&keyspace))));

            drop(keyspace.enter_exclusive().replace_by(&mut other));

            let expected = BTreeSet::from([(0, "new".to_owned())]);
            assert_eq!(shown(&keyspace, snapshot(&keyspace)), (expected, true), "{walks}");
        }
    }
}
