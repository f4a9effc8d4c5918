//! With durable writes: the keys of a migrating slot that its target may have too.
//!
//! A MIGRATE that breaks off, or whose source fails over, can leave a key on both sides. If a
//! client then deleted it here, ASK would lead to the old copy. So such a key is *in doubt*: it can
//! be read, and writes get TRYAGAIN until MIGRATE has moved it.
//!
//! Before keys leave, the source commits a note for its replicas. Each note replaces the last one.
//! It is a PING, so servers that do not know it pass over it.
//!
//! ```text
//! PING "in-doubt slot hash hash ..."     or     PING "in-doubt slot all"
//! ```
//!
//! A node that has not seen a slot being opened, nor a note since, doubts all of its keys.

use crate::{Engine, Mode};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tessera_slot::{NodeId, Offset, Slot, SlotState};
use tessera_store::{Busy, WaitBudget};
use xxhash_rust::xxh3::xxh3_64;

const NOTE: &str = "in-doubt";
/// The last word of a SETSLOT that was logged before. Keys may have left since, so doubts stay.
pub const REPEATED: &str = "repeated";
/// A slot with more keys in doubt has all in doubt.
const MOST_KEYS: usize = 1024;

/// By slot: the hashes of the keys in doubt. The mutex is a leaf.
#[derive(Default)]
pub struct Doubts(Mutex<BTreeMap<Slot, BTreeSet<u64>>>);

impl Doubts {
    /// A slot begins to migrate. None of its keys has left yet.
    pub fn open(&self, slot: Slot) {
        self.0.lock().insert(slot, BTreeSet::new());
    }

    /// The data was replaced: all keys of migrating slots are in doubt.
    pub fn forget(&self) {
        self.0.lock().clear();
    }

    /// Whether a key of a migrating slot is in doubt.
    pub fn has(&self, slot: Slot, key: &[u8]) -> bool {
        self.0.lock().get(&slot).is_none_or(|keys| keys.contains(&xxh3_64(key)))
    }

    /// A key was sent without a clear reply, or has arrived after all.
    pub(super) fn set(&self, key: &[u8], is_in_doubt: bool) {
        let (mut slots, slot) = (self.0.lock(), Slot::of_key(key));
        let Some(keys) = slots.get_mut(&slot) else { return };
        if !is_in_doubt {
            keys.remove(&xxh3_64(key));
        } else if keys.insert(xxh3_64(key)) && keys.len() > MOST_KEYS {
            slots.remove(&slot);
        }
    }

    /// The note that precedes these keys.
    fn note(&self, slot: Slot, leaving: &[Vec<u8>]) -> String {
        let Some(mut keys) = self.0.lock().get(&slot).cloned() else {
            return format!("{NOTE} {slot} all");
        };
        keys.extend(leaving.iter().map(|key| xxh3_64(key)));
        keys.iter().fold(format!("{NOTE} {slot}"), |note, hash| format!("{note} {hash:x}"))
    }

    /// Takes the argument of a PING from the primary.
    pub fn take_note(&self, text: &[u8]) {
        let mut words = str::from_utf8(text).unwrap_or_default().split(' ');
        let slot = words.next().filter(|word| *word == NOTE).and(words.next());
        let Some(slot) = slot.and_then(|slot| Slot::new(slot.parse().ok()?)) else { return };
        let keys: Option<BTreeSet<u64>> =
            words.map(|it| u64::from_str_radix(it, 16).ok()).collect();
        match keys.filter(|keys| keys.len() <= MOST_KEYS) {
            Some(keys) => drop(self.0.lock().insert(slot, keys)),
            None => drop(self.0.lock().remove(&slot)),
        }
    }
}

impl Engine {
    /// Tells replicas again that these slots migrate. `thread` is the number of the calling
    /// thread, which is not under the global lock.
    pub fn repeat_migrations(&self, thread: usize, slots: &[(Slot, NodeId)]) {
        let _global = self.keyspace.enter(thread);
        for (slot, to) in slots {
            self.repeat_setslot(*slot, b"MIGRATING", to.to_string().as_bytes());
        }
    }

    /// Appends a SETSLOT that opens a slot again, under the global lock. Gives the log's end.
    pub fn repeat_setslot(&self, slot: Slot, action: &[u8], node: &[u8]) -> Offset {
        let (slot, mark) = (slot.to_string(), REPEATED.as_bytes());
        self.log.append_control(&[b"CLUSTER", &b"SETSLOT"[..], slot.as_bytes(), action, node, mark])
    }

    /// Appends the note that these keys of one slot are about to leave. They may when the log is
    /// committed up to the result; `None`: at once. `thread` is the number of the calling thread,
    /// which is not under the global lock.
    ///
    /// # Errors
    /// If the slot is locked, or writes are paused: it is to be tried again.
    pub fn note_leaving(&self, thread: usize, keys: &[Vec<u8>]) -> Result<Option<Offset>, Busy> {
        let mut global = self.keyspace.enter(thread);
        let mode = self.mode();
        let is_needed = mode.intersects(Mode::IN_SYNC) && !mode.intersects(Mode::REPLICA);
        let Some(slot) = keys.first().filter(|_| is_needed).map(|key| Slot::of_key(key)) else {
            return Ok(None);
        };
        if mode.intersects(Mode::WRITES_PAUSED) {
            return Err(Busy::GLOBAL);
        }
        let guard = global.lock_within(slot, &WaitBudget::for_iteration())?;
        let note = || self.log.append_control(&["PING", &self.migration.doubts.note(slot, keys)]);
        Ok(matches!(guard.state(), SlotState::Migrating { .. }).then(note))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_doubts_the_keys_that_were_leaving_and_those_that_its_primary_doubts() {
        let (primary, replica, slot) = (Doubts::default(), Doubts::default(), Slot::of_key(b"t"));
        let doubted = |of: &Doubts| [b"{t}a", b"{t}b", b"{t}c"].map(|key| of.has(slot, key));
        assert_eq!(doubted(&replica), [true; 3], "it has not seen the slot being opened");
        primary.open(slot);
        primary.set(b"{t}a", true);
        replica.take_note(primary.note(slot, &[b"{t}b".to_vec()]).as_bytes());
        assert_eq!(
            [doubted(&primary), doubted(&replica)],
            [[true, false, false], [true, true, false]]
        );

        (0..MOST_KEYS).for_each(|key| primary.set(format!("{{t}}{key}").as_bytes(), true));
        replica.take_note(primary.note(slot, &[]).as_bytes());
        assert_eq!(doubted(&replica), [true; 3]);
    }
}
