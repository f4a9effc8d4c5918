//! A replica's local changes: writes by clients (`replica-read-only no`), and evictions. They are
//! not in the primary's replication log, so no other reader of that log has the same data. This
//! matters when the replica becomes a primary ([`ReplicaKeys::take_own_changes`]).
//!
//! The replica records the keys that its clients wrote with an expiry, and expires them itself. All
//! other keys stay until the primary deletes them.

use crate::Engine;
use crate::keys::db::Db;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_slot::Millis;
use tessera_store::Lookup;
use tessera_table::{Args, Command};

/// A replica's local changes.
#[derive(Debug, Default)]
pub struct ReplicaKeys {
    /// Database and key of those that expire.
    mortal: Mutex<BTreeSet<(usize, Vec<u8>)>>,
    has_changes: AtomicBool,
}

impl ReplicaKeys {
    /// How many there are.
    pub fn count(&self) -> usize {
        self.mortal.lock().len()
    }

    /// This replica has changed its data by itself.
    pub fn note_change(&self) {
        self.has_changes.store(true, Relaxed);
    }

    /// Forgets them all: this node is a primary, which looks at every key.
    pub(crate) fn clear(&self) {
        self.mortal.lock().clear();
    }

    /// Whether this node, as a replica, has changed its data by itself since that was last asked.
    /// The caller has the exclusive global lock.
    pub fn take_own_changes(&self) -> bool {
        self.has_changes.swap(false, Relaxed)
    }

    /// The same question, which may be asked again.
    pub fn has_own_changes(&self) -> bool {
        self.has_changes.load(Relaxed)
    }

    /// Notes that a client has run this command on a replica, and its keys where they have an
    /// expiry.
    #[cold]
    pub(crate) fn note_write(&self, db: &mut Db<'_, '_>, command: &Command, args: Args<'_>) {
        self.note_change();
        for (ordinal, at) in
            command.keys.positions(args).unwrap_or_default().into_iter().enumerate()
        {
            let key = db.key(args.at(at), ordinal);
            if db.peek(key).is_some_and(|found| found.expiry().is_some()) {
                self.mortal.lock().insert((db.index, key.bytes.to_vec()));
            }
        }
    }
}

/// Removes those of the noted keys whose time has come; gives their number.
pub(crate) fn expire_replica_keys(engine: &Engine, thread: usize, now: Millis) -> u64 {
    let noted: Vec<_> = engine.keys.replica.mortal.lock().iter().cloned().collect();
    let mut removed = 0;
    for (db, key) in noted {
        let hash = engine.keyspace.locate(&key);
        let mut global = engine.keyspace.enter(thread);
        let Some(mut guard) = global.lock_or_yield(hash.slot()) else { continue };
        if let Lookup::Found(found) = guard.lookup(db, &key, hash)
            && let Some(at) = found.expiry()
        {
            if at > now {
                continue;
            }
            found.delete();
            engine.stats.thread(thread).bump(|stats| &stats.expired, 1);
            removed += 1;
        }
        // Gone, or without an expiry any more.
        engine.keys.replica.mortal.lock().remove(&(db, key));
    }
    removed
}
