//! The index from labels to the names of keys, for the whole process.
//!
//! It follows the lifetime of values, not the keyspace. So it also names keys of other databases,
//! and keys whose old value a snapshot still holds. It knows a label only by its hash. Whoever uses
//! a name must check the series that the key has now.

use crate::Name;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tessera_collections::hasher::hasher;
use tessera_memory::Scope;

const SHARDS: usize = 64;

/// For a label and a name, the number of values that have both. Without a name, the sum of those.
/// Unlike a hash table, the tree never pauses to grow, and shrinks with its content.
type Shard = BTreeMap<(Label, Option<Name>), usize>;

static INDEX: [Mutex<Shard>; SHARDS] = [const { Mutex::new(BTreeMap::new()) }; SHARDS];

/// The hash of a label's name and value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Label(u64);

impl Label {
    pub(crate) fn new(name: &[u8], value: &[u8]) -> Label {
        Label(hasher().hash(name).0.rotate_left(17) ^ hasher().hash(value).0)
    }

    fn shard(self) -> MutexGuard<'static, Shard> {
        INDEX[self.0 as usize % SHARDS].lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn register(self, key: &Name) {
        let (_scope, mut shard) = (Scope::data(), self.shard());
        for name in [None, Some(key.clone())] {
            *shard.entry((self, name)).or_default() += 1;
        }
    }

    pub(crate) fn unregister(self, key: &Name) {
        let mut shard = self.shard();
        for name in [None, Some(key.clone())] {
            let Entry::Occupied(mut entry) = shard.entry((self, name)) else {
                unreachable!("the label was registered")
            };
            *entry.get_mut() -= 1;
            if *entry.get() == 0 {
                entry.remove();
            }
        }
    }

    /// The number of values that have it.
    pub(crate) fn count(self) -> usize {
        self.shard().get(&(self, None)).copied().unwrap_or(0)
    }

    /// Appends the names that have it, in ascending order.
    pub(crate) fn names(self, out: &mut Vec<Name>) {
        let shard = self.shard();
        let entries = shard.range((self, None)..).take_while(|(entry, _)| entry.0 == self);
        out.extend(entries.filter_map(|(entry, _)| entry.1.clone()));
    }
}

/// Appends the names that have any label, once for each.
pub(crate) fn all_names(out: &mut Vec<Name>) {
    for shard in &INDEX {
        let shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
        out.extend(shard.keys().filter_map(|(_, name)| name.clone()));
    }
}
