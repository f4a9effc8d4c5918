//! A map that remembers the order in which its keys came, since rules are shown in that order.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::RangeBounds;

/// Each change takes logarithmic time, however many rules a user has.
#[derive(Clone, Debug)]
pub struct Ordered<K, V> {
    /// Each value with its place in the order.
    entries: BTreeMap<K, (u64, V)>,
    next: u64,
}

impl<K: Ord + Clone, V> Ordered<K, V> {
    pub(super) fn new() -> Self {
        Ordered { entries: BTreeMap::new(), next: 0 }
    }

    /// Adds a key at the end, unless it is there.
    pub(super) fn add(&mut self, key: K, value: V) {
        self.entries.entry(key).or_insert((self.next, value));
        self.next += 1;
    }

    /// Whether the key was there.
    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.entries.remove(key).is_some()
    }

    pub(super) fn remove_range(&mut self, range: impl RangeBounds<K>) {
        self.entries.extract_if(range, |_, _| true).for_each(drop);
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// The keys in their own order.
    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.entries.keys()
    }

    /// The entries in the order in which they came.
    pub fn in_order(&self) -> impl ExactSizeIterator<Item = (&K, &V)> {
        let mut all: Vec<_> = self.entries.iter().collect();
        all.sort_unstable_by_key(|(_, (place, _))| *place);
        all.into_iter().map(|(key, (_, value))| (key, value))
    }
}
