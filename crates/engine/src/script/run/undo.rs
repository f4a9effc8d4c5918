//! The undo log of a script that writes without the turn (`reach.rs`).
//!
//! It has a copy of each key from before the script's first write to it. The script holds the keys'
//! slots, and its writes are not in the log yet. So no client and no replica sees a write that is
//! undone. WATCH and client-side caches may hear of a change too early, which is safe.
//!
//! Not here: messages, keyspace events and large values. A script needs the turn for these.

use crate::Db;
use crate::db::{Key, store};
use std::collections::HashMap;
use tessera_slot::Millis;
use tessera_store::{Lookup, NewValue, Value};

/// The elements from which the size of a collection is estimated.
const SAMPLES: usize = 16;
/// The bytes that a key takes here, beside its name and its value.
const OVERHEAD: usize = 64;

/// A key's entry as it was.
struct Before {
    value: Value,
    expiry: Option<Millis>,
    access: u32,
}

/// The state to which a script's writes can be rolled back.
pub(super) struct UndoLog {
    /// By database and key. `None`: the key did not exist.
    keys: HashMap<(usize, Vec<u8>), Option<Before>>,
    /// The estimated size of the copies.
    bytes: usize,
}

impl UndoLog {
    /// Begins before the script's first write.
    pub(super) fn begin(db: &mut Db<'_, '_>) -> UndoLog {
        // The unit has only deletions of expired keys so far. They are never undone.
        if let Some(unit) = &mut db.unit {
            unit.append_to(db.told.log);
        }
        UndoLog { keys: HashMap::new(), bytes: 0 }
    }

    /// Prepares a key for any command. An expired key is deleted for good, outside of the unit.
    pub(super) fn expire(db: &mut Db<'_, '_>, key: Key<'_>) {
        let unit = db.unit.take();
        db.peek(key);
        db.unit = unit;
    }

    /// Copies a key before a write. False: all copies would take more than `limit` bytes.
    pub(super) fn save(&mut self, db: &mut Db<'_, '_>, key: Key<'_>, limit: usize) -> bool {
        let name = (db.index, key.bytes.to_vec());
        if self.keys.contains_key(&name) {
            return true;
        }
        let found = db.peek_due(key);
        let size = found.as_ref().map_or(0, |found| found.entry().memory(SAMPLES));
        let bytes = self.bytes + OVERHEAD + key.bytes.len() + size;
        if bytes > limit {
            return false;
        }
        let before = found.map(|found| {
            let entry = found.entry();
            Before { value: entry.clone_value(), expiry: entry.expiry(), access: entry.access() }
        });
        self.keys.insert(name, before);
        self.bytes = bytes;
        true
    }

    /// Puts all keys back, and drops the writes that the log was to get.
    pub(super) fn roll_back(self, db: &mut Db<'_, '_>) {
        for ((index, key), before) in self.keys {
            let hash = db.keyspace.locate(&key);
            let guard = db.locks.guard(hash.slot());
            if let Lookup::Found(found) = guard.lookup(index, &key, hash) {
                found.delete();
            }
            if let Some(Before { value, expiry, access }) = before {
                store(guard.lookup(index, &key, hash), NewValue::Owned(value), expiry, access);
            }
        }
        if let Some(unit) = &mut db.unit {
            unit.truncate(0);
        }
    }
}
