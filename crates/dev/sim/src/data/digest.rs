//! The digest of a node's data, as one number.
//!
//! The number is kept up to date key by key: after a write the written key is looked at again. It
//! is made again from the whole keyspace after a load, and when nodes are compared at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use tessera_engine::{Engine, Prepared};
use tessera_slot::Slot;
use tessera_store::{Keyspace, StringRef};
use tessera_table::{Args, Flags};

/// The value of a key, if it has one. A list stands for its length. A key that expires has none
/// here, since nodes drop it at different times.
pub(crate) fn value_of(keyspace: &Keyspace, key: &[u8]) -> Option<Vec<u8>> {
    let place = keyspace.locate(key);
    let mut global = keyspace.enter(0);
    let guard = global.lock(place.slot());
    let entry = guard.entry(0, key, place).filter(|entry| entry.expiry().is_none())?;
    if let Some(list) = entry.any_collection() {
        return Some(list.len().to_string().into_bytes());
    }
    Some(match entry.string()? {
        StringRef::Integer(number) => number.to_string().into_bytes(),
        StringRef::Bytes(bytes) => bytes.to_vec(),
    })
}

fn exists(keyspace: &Keyspace, key: &[u8]) -> bool {
    let place = keyspace.locate(key);
    keyspace.enter(0).lock(place.slot()).entry(0, key, place).is_some()
}

/// The keys that commands may have changed.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    keys: Vec<Vec<u8>>,
    is_all: bool,
}

impl Touched {
    /// A command has run, or is queued. Of the writes here, only MSET and DEL have several keys.
    pub(crate) fn note(&mut self, prepared: &Prepared, args: Args<'_>) {
        if prepared.command.is_some_and(|command| command.flags.contains(Flags::WRITE)) {
            self.is_all |= args.is(0, "flushall");
            let steps = [("mset", 2), ("del", 1), ("unlink", 1)];
            let step =
                steps.iter().find(|(name, _)| args.is(0, name)).map_or(args.len(), |it| it.1);
            self.keys.extend(args.from(1).step_by(step).map(<[u8]>::to_vec));
        }
    }
}

/// The sum over all keys of a hash of key and value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Digest {
    keys: BTreeMap<Vec<u8>, u64>,
    sum: u64,
}

impl Digest {
    pub(crate) fn sum(&self) -> u64 {
        self.sum
    }

    /// The keys in which two nodes differ.
    pub(crate) fn difference(&self, other: &Digest) -> Vec<String> {
        let differs = |key: &&Vec<u8>| self.keys.get(*key) != other.keys.get(*key);
        let keys: BTreeSet<_> = self.keys.keys().chain(other.keys.keys()).filter(differs).collect();
        keys.iter().map(|key| key.escape_ascii().to_string()).collect()
    }

    /// A key may have changed. One that has tentative writes counts as it was before them.
    pub(crate) fn look_at(&mut self, engine: &Engine, key: &[u8]) {
        if engine.has_tentative_write(key) {
            return;
        }
        let present = value_of(&engine.keyspace, key).map(|value| hash_of(key, &value));
        let before = match present {
            Some(hash) => self.keys.insert(key.to_vec(), hash),
            None => self.keys.remove(key),
        };
        self.sum ^= before.unwrap_or(0) ^ present.unwrap_or(0);
    }

    /// Keys may have been evicted. Returns those that are gone.
    pub(crate) fn look_at_known(&mut self, engine: &Engine) -> Vec<Vec<u8>> {
        let mut gone: Vec<Vec<u8>> = self.keys.keys().cloned().collect();
        gone.retain(|key| !exists(&engine.keyspace, key));
        gone.iter().for_each(|key| self.look_at(engine, key));
        gone
    }

    /// Commands have run.
    pub(crate) fn look_after(&mut self, engine: &Engine, touched: Touched) {
        match touched.is_all {
            true => self.compute(engine),
            false => touched.keys.iter().for_each(|key| self.look_at(engine, key)),
        }
    }

    /// Looks at everything again.
    pub(crate) fn compute(&mut self, engine: &Engine) {
        self.compute_of(engine, Slot::all());
    }

    /// The same, where only these slots have keys.
    pub(crate) fn compute_of(&mut self, engine: &Engine, slots: impl Iterator<Item = Slot>) {
        let mut keys = Vec::new();
        for slot in slots.filter(|slot| engine.keyspace.peek_len(*slot) > 0) {
            engine.keyspace.enter(0).lock(slot).keys(0, usize::MAX, |key| keys.push(key.to_vec()));
        }
        self.keys.retain(|key, _| engine.has_tentative_write(key));
        self.sum = self.keys.values().fold(0, |sum, hash| sum ^ hash);
        keys.iter().for_each(|key| self.look_at(engine, key));
    }
}

fn hash_of(key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (key, value).hash(&mut hasher);
    hasher.finish() | 1
}
