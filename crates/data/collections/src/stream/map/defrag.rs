//! Defragmentation of a map's keys and nodes.
//!
//! Every node of a B-tree holds a key, so the addresses of the keys reveal all nodes. A map is
//! rebuilt only if one of them lies in a sparse span.

use super::Map;
use crate::defrag::{Countdown, Defrag};
use std::borrow::Borrow;
use std::ops::Bound;

/// The cost of searching a tree, or of moving an entry from one tree to the other.
const TREE_COST: usize = 2;

/// The position of a walk from the last key to the first.
#[derive(Debug, Default, Clone)]
pub(in crate::stream) struct KeyWalk<K> {
    passed: Option<K>,
    /// Ends the walk even if keys keep being inserted ahead of it.
    limit: Countdown,
}

impl<K> KeyWalk<K> {
    fn rest(&self) -> (Bound<&K>, Bound<&K>) {
        (Bound::Unbounded, self.passed.as_ref().map_or(Bound::Unbounded, Bound::Excluded))
    }
}

/// The position of [`Map::defrag_nodes`].
#[derive(Debug, Default, Clone)]
pub(in crate::stream) struct Rebuild<K> {
    phase: Countdown,
    walk: KeyWalk<K>,
}

#[derive(Clone, Copy)]
enum Phase {
    Search,
    Migrate,
}

impl<K: Ord + Clone, V> Map<K, V> {
    /// Rebuilds the map if a node lies in a sparse span. Returns whether more is left.
    pub(in crate::stream) fn defrag_nodes(
        &mut self,
        cursor: &mut Rebuild<K>,
        defrag: &mut Defrag,
    ) -> bool {
        // The first phase completes a rebuild that an earlier walk has abandoned.
        let phases = [Phase::Migrate, Phase::Search, Phase::Migrate];
        cursor.phase.run_phases(&phases, defrag, |phase, defrag| match phase {
            Phase::Search => self.search(&mut cursor.walk, defrag),
            Phase::Migrate => self.migrate(&mut cursor.walk.limit, defrag),
        })
    }

    /// Starts a rebuild at the first node that should move. Returns whether the search continues.
    fn search(&mut self, walk: &mut KeyWalk<K>, defrag: &mut Defrag) -> bool {
        let mut keys = self.range(walk.rest()).rev().map(|(key, _)| key);
        let mut previous: Option<&K> = None;
        let mut is_sparse = false;
        let has_more = walk.limit.run_while(self.len(), defrag, |defrag| {
            let Some(key) = keys.next() else { return false };
            let address = std::ptr::from_ref(key);
            let is_same_node = previous.is_some_and(|it| std::ptr::eq(it, address.wrapping_add(1)));
            previous = Some(key);
            defrag.charge(1);
            is_sparse = !is_same_node && defrag.wants(address.cast(), 0);
            !is_sparse
        });
        walk.passed = if has_more { previous.cloned() } else { None };
        if is_sparse {
            self.upper.get_or_insert_default();
        }
        has_more
    }

    /// Continues the rebuild, if there is one. Returns whether more is left.
    fn migrate(&mut self, limit: &mut Countdown, defrag: &mut Defrag) -> bool {
        let has_more = limit.run_while(self.lower.len(), defrag, |defrag| {
            let Some(upper) = &mut self.upper else { return false };
            let Some((key, value)) = self.lower.pop_last() else { return false };
            upper.insert(key, value);
            defrag.charge(TREE_COST);
            true
        });
        if self.lower.is_empty() {
            // This also frees the root that an emptied tree keeps, which no key would reveal.
            self.lower = self.upper.take().map(|upper| *upper).unwrap_or_default();
        }
        has_more
    }
}

impl<K: Ord + Clone + Borrow<[u8]> + for<'a> From<&'a [u8]>, V> Map<K, V> {
    /// Moves the keys and visits the values. `visit` returns whether its value needs another step.
    /// Returns whether more is left.
    ///
    /// Replacing a key rearranges the tree, so this must come before [`Map::defrag_nodes`].
    pub(in crate::stream) fn defrag_entries(
        &mut self,
        walk: &mut KeyWalk<K>,
        defrag: &mut Defrag,
        mut visit: impl FnMut(&mut V, &mut Defrag) -> bool,
    ) -> bool {
        let mut limit = std::mem::take(&mut walk.limit);
        let has_more = limit.run(self.len(), defrag, |_, defrag| {
            defrag.charge(TREE_COST);
            let Some((key, value)) = self.range_mut(walk.rest()).next_back() else { return false };
            if visit(value, defrag) {
                return true;
            }
            let name: &[u8] = key.borrow();
            let passed = K::from(name);
            defrag.charge_copy(name.len());
            if defrag.wants(name.as_ptr(), name.len()) {
                self.replace_key(passed.clone(), defrag);
            }
            walk.passed = Some(passed);
            false
        });
        walk.limit = limit;
        if !has_more {
            walk.passed = None;
        }
        has_more
    }

    /// Replaces a key with an equal one.
    pub(in crate::stream) fn replace_key(&mut self, key: K, defrag: &mut Defrag) {
        defrag.charge(2 * TREE_COST);
        if let Some(value) = self.remove::<K>(&key) {
            self.insert(key, value);
        }
    }
}
