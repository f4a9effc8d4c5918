//! An ordered map whose nodes can be reallocated in bounded steps.
//!
//! A `BTreeMap` cannot move one of its nodes. This map is therefore rebuilt by moving its entries
//! into a second tree, from the last to the first (`map/defrag.rs`). Meanwhile each tree holds one
//! range of the keys. The methods behave like those of `BTreeMap`.

mod defrag;

pub(super) use defrag::{KeyWalk, Rebuild};

use std::borrow::Borrow;
use std::collections::{BTreeMap, btree_map};
use std::fmt::{self, Debug};
use std::iter::Chain;
use std::ops::{Index, RangeBounds};

/// An ordered map that can be defragmented.
#[derive(Clone)]
pub struct Map<K, V> {
    lower: BTreeMap<K, V>,
    /// The new tree during a rebuild. Its keys are greater than all keys of `lower`.
    #[allow(clippy::box_collection)] // one word, because it is nearly always absent
    upper: Option<Box<BTreeMap<K, V>>>,
}

/// The entries within a range of keys.
pub(super) type Range<'a, K, V> = Chain<btree_map::Range<'a, K, V>, btree_map::Range<'a, K, V>>;

impl<K, V> Map<K, V> {
    pub(super) const fn new() -> Map<K, V> {
        Map { lower: BTreeMap::new(), upper: None }
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.lower.len() + self.upper.as_ref().map_or(0, |upper| upper.len())
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entries in the order of their keys.
    pub fn iter(&self) -> Iter<'_, K, V> {
        let upper = self.upper.as_deref().map(BTreeMap::iter).unwrap_or_default();
        Iter(self.lower.iter().chain(upper))
    }

    /// The keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// The values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

/// Whether a key belongs in the upper tree.
fn covers<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized>(upper: &BTreeMap<K, V>, key: &Q) -> bool {
    upper.first_key_value().is_some_and(|(first, _)| first.borrow() <= key)
}

impl<K: Ord, V> Map<K, V> {
    /// The value of a key.
    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.lower.get(key).or_else(|| self.upper.as_ref()?.get(key))
    }

    /// Whether the map has this key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// The tree that holds, or would hold, a key.
    #[inline]
    fn tree_of<Q: Ord + ?Sized>(&mut self, key: &Q) -> &mut BTreeMap<K, V>
    where
        K: Borrow<Q>,
    {
        match self.upper.as_deref_mut() {
            Some(upper) if covers(upper, key) => upper,
            _ => &mut self.lower,
        }
    }

    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.tree_of(key).get_mut(key)
    }

    pub(super) fn entry(&mut self, key: K) -> btree_map::Entry<'_, K, V> {
        self.tree_of(&key).entry(key)
    }

    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.tree_of(&key).insert(key, value)
    }

    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.tree_of(key).remove(key)
    }

    pub(super) fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        self.tree_of(key).remove_entry(key)
    }

    pub(super) fn last_key_value(&self) -> Option<(&K, &V)> {
        let upper = self.upper.as_deref().and_then(BTreeMap::last_key_value);
        upper.or_else(|| self.lower.last_key_value())
    }

    pub(super) fn range(&self, range: impl RangeBounds<K>) -> Range<'_, K, V> {
        let bounds = (range.start_bound(), range.end_bound());
        let upper = self.upper.as_ref().map(|upper| upper.range(bounds));
        self.lower.range(bounds).chain(upper.unwrap_or_default())
    }

    pub(super) fn range_mut(
        &mut self,
        range: impl RangeBounds<K>,
    ) -> Chain<btree_map::RangeMut<'_, K, V>, btree_map::RangeMut<'_, K, V>> {
        let bounds = (range.start_bound(), range.end_bound());
        let upper = self.upper.as_mut().map(|upper| upper.range_mut(bounds));
        self.lower.range_mut(bounds).chain(upper.unwrap_or_default())
    }
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Map<K, V> {
        Map::new()
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for Map<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Map<K, V> {
        Map { lower: BTreeMap::from_iter(entries), upper: None }
    }
}

impl<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized> Index<&Q> for Map<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Map<K, V> {
    fn eq(&self, other: &Map<K, V>) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for Map<K, V> {}

impl<K: Debug, V: Debug> Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// The entries of a map in the order of their keys.
pub struct Iter<'a, K, V>(Chain<btree_map::Iter<'a, K, V>, btree_map::Iter<'a, K, V>>);

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<(&'a K, &'a V)> {
        self.0.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}
