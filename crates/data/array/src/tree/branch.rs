//! The inner nodes of the tree.

use super::{Node, Totals};
use crate::value::Value;
use std::ops::Range;
use triomphe::Arc;

/// The children above which a branch is split.
pub(super) const CHILDREN_MAX: usize = 64;

/// Subtrees of equal height, none of them empty.
#[derive(Clone, Default, Debug)]
pub(super) struct Branch {
    pub(super) children: Vec<Child>,
    /// The sum over the children.
    pub(super) below: Totals,
}

/// A subtree with its lowest index.
#[derive(Clone, Debug)]
pub(super) struct Child {
    pub(super) first: u64,
    pub(super) node: Arc<Node>,
}

impl Branch {
    /// The position of the child in which an index belongs.
    #[inline]
    pub(super) fn position(&self, index: u64) -> usize {
        self.children.partition_point(|child| child.first <= index).saturating_sub(1)
    }

    /// The positions of the children that may have elements from `low` to `high`.
    pub(super) fn positions(&self, low: u64, high: u64) -> Range<usize> {
        self.position(low)..self.position(high) + 1
    }

    pub(super) fn insert(&mut self, at: usize, node: Arc<Node>) {
        self.below.add(node.totals());
        if self.children.len() == self.children.capacity() {
            self.children.reserve_exact(4);
        }
        self.children.insert(at, Child { first: node.first_index(), node });
    }

    fn take(&mut self, at: usize) -> Arc<Node> {
        let node = self.children.remove(at).node;
        self.below.subtract(node.totals());
        node
    }

    /// Changes a child, which is copied first if it is shared.
    #[inline]
    pub(super) fn edit<R>(&mut self, at: usize, change: impl FnOnce(&mut Node) -> R) -> R {
        let child = &mut self.children[at];
        self.below.subtract(child.node.totals());
        let node = Arc::make_mut(&mut child.node);
        let result = change(node);
        self.below.add(node.totals());
        if node.len() > 0 {
            child.first = node.first_index();
        }
        result
    }

    /// Stores an element. Returns the branch's upper half if it had to be split.
    pub(super) fn set(&mut self, index: u64, value: Value<'_>) -> Option<Branch> {
        let at = self.position(index);
        let split_off = self.edit(at, |child| child.set(index, value))?;
        self.insert(at + 1, split_off);
        if self.children.len() <= CHILDREN_MAX {
            return None;
        }
        let mut upper = Branch::default();
        while self.children.len() > CHILDREN_MAX / 2 {
            upper.insert(0, self.take(self.children.len() - 1));
        }
        self.children.shrink_to_fit();
        Some(upper)
    }

    /// Removes the elements from `low` to `high`.
    pub(super) fn remove(&mut self, low: u64, high: u64) {
        let positions = self.positions(low, high);
        for at in positions.clone().rev() {
            let is_covered = at > positions.start && at + 1 < positions.end;
            if !is_covered {
                self.edit(at, |child| child.remove(low, high));
            }
            if is_covered || self.children[at].node.len() == 0 {
                self.take(at);
            }
        }
        // At most two of the children are left, and each may now fit together with a neighbor.
        for at in (positions.start.saturating_sub(1)..positions.start + 2).rev() {
            self.merge_with_next(at);
        }
        if self.children.len() < self.children.capacity() / 4 {
            self.children.shrink_to_fit();
        }
    }

    fn merge_with_next(&mut self, at: usize) {
        let Some([child, next]) = self.children.get(at..at + 2) else { return };
        let Some(merged) = child.node.merged(&next.node) else { return };
        self.take(at + 1);
        self.take(at);
        self.insert(at, Arc::new(merged));
    }

    /// One branch with the children of this and the next, if they leave room to spare.
    pub(super) fn merged(&self, next: &Branch) -> Option<Branch> {
        if self.children.len() + next.children.len() > CHILDREN_MAX * 3 / 4 {
            return None;
        }
        let mut merged = Branch::default();
        for child in self.children.iter().chain(&next.children) {
            merged.insert(merged.children.len(), child.node.clone());
        }
        Some(merged)
    }
}
