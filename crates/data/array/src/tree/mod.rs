//! A B+ tree of elements, whose nodes are shared between clones.
//!
//! A write copies the shared nodes on its path. Every branch knows the totals below it, so counts
//! and memory need no walk. Indexes are at most [`INDEX_MAX`](crate::INDEX_MAX), and ranges include
//! both ends.

mod branch;
mod indexes;
mod leaf;

use crate::value::Value;
use branch::{Branch, Child};
use leaf::Leaf;
use std::ops::Range;
use tessera_datatype::Defrag;
use triomphe::Arc;

/// The most elements in a leaf.
pub(crate) const LEAF_ELEMENTS: usize = leaf::ELEMENTS_MAX;
/// The bytes of a node with its reference count.
const NODE_BYTES: usize = size_of::<usize>() + size_of::<Node>();

/// Gets an index and its element, and returns whether to go on.
pub(crate) type Visitor<'a> = &'a mut dyn FnMut(u64, Value<'_>) -> bool;

/// Elements by their indexes.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    root: Arc<Node>,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Leaf),
    Branch(Branch),
}

/// The size of a subtree.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Totals {
    pub(crate) elements: u64,
    pub(crate) leaves: u64,
    pub(crate) branches: u64,
    /// The bytes of all allocations, shared or not.
    pub(crate) bytes: usize,
}

impl Totals {
    #[inline]
    fn add(&mut self, other: Totals) {
        self.elements += other.elements;
        self.leaves += other.leaves;
        self.branches += other.branches;
        self.bytes += other.bytes;
    }

    #[inline]
    fn subtract(&mut self, other: Totals) {
        self.elements -= other.elements;
        self.leaves -= other.leaves;
        self.branches -= other.branches;
        self.bytes -= other.bytes;
    }
}

impl Default for Tree {
    fn default() -> Tree {
        Tree { root: Arc::new(Node::Leaf(Leaf::default())) }
    }
}

impl Tree {
    #[inline]
    pub(crate) fn totals(&self) -> Totals {
        self.root.totals()
    }

    /// The leaf in which an index belongs.
    #[inline]
    fn leaf(&self, index: u64) -> &Leaf {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf,
                Node::Branch(branch) => node = &branch.children[branch.position(index)].node,
            }
        }
    }

    pub(crate) fn get(&self, index: u64) -> Option<Value<'_>> {
        self.leaf(index).get(index)
    }

    /// The allocation of the element at an index, if it has one of its own.
    pub(crate) fn long_text(&self, index: u64) -> Option<&Arc<[u8]>> {
        self.leaf(index).long_text(index)
    }

    pub(crate) fn last_index(&self) -> Option<u64> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return Some(leaf.indexes.get(leaf.len().checked_sub(1)?)),
                Node::Branch(branch) => node = &branch.children.last()?.node,
            }
        }
    }

    pub(crate) fn set(&mut self, index: u64, value: Value<'_>) {
        let Some(upper) = Arc::make_mut(&mut self.root).set(index, value) else { return };
        let mut root = Branch::default();
        root.insert(0, self.root.clone());
        root.insert(1, upper);
        self.root = Arc::new(Node::Branch(root));
    }

    /// Removes the elements from `low` to `high`.
    pub(crate) fn remove(&mut self, low: u64, high: u64) {
        Arc::make_mut(&mut self.root).remove(low, high);
        while let Node::Branch(root) = &*self.root {
            match root.children.as_slice() {
                [] => *self = Tree::default(),
                [only] => self.root = only.node.clone(),
                _ => break,
            }
        }
    }

    /// The number of elements from `low` to `high`.
    pub(crate) fn count(&self, low: u64, high: u64) -> u64 {
        self.root.count(low, high)
    }

    /// Shows the elements from `start` to `end`, downward if `end` is the lower one. Returns false
    /// if the visitor has stopped.
    pub(crate) fn visit(&self, start: u64, end: u64, see: Visitor) -> bool {
        self.root.visit(start.min(end), start.max(end), start > end, see)
    }

    /// Shows the number of elements of each leaf, and whether it stores no indexes.
    pub(crate) fn visit_leaves(&self, see: &mut dyn FnMut(usize, bool)) {
        self.root.visit_leaves(see);
    }

    /// Copies everything that it shares.
    pub(crate) fn unshare(&mut self) {
        Arc::make_mut(&mut self.root).unshare();
    }

    /// Moves the unshared nodes from index `from` on. Returns the index at which the budget ran
    /// out.
    pub(crate) fn defrag(&mut self, from: u64, defrag: &mut Defrag) -> Option<u64> {
        defrag_node(&mut self.root, from, defrag)
    }
}

impl Node {
    /// The number of elements or children.
    #[inline]
    fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.len(),
            Node::Branch(branch) => branch.children.len(),
        }
    }

    /// The lowest index of a node that is not empty.
    #[inline]
    fn first_index(&self) -> u64 {
        match self {
            Node::Leaf(leaf) => leaf.indexes.get(0),
            Node::Branch(branch) => branch.children[0].first,
        }
    }

    #[inline]
    fn totals(&self) -> Totals {
        match self {
            Node::Leaf(leaf) => {
                let bytes = NODE_BYTES + leaf.memory();
                Totals { elements: leaf.len() as u64, leaves: 1, branches: 0, bytes }
            }
            Node::Branch(Branch { children, below }) => {
                let bytes = below.bytes + NODE_BYTES + children.capacity() * size_of::<Child>();
                Totals { branches: below.branches + 1, bytes, ..*below }
            }
        }
    }

    /// Stores an element. Returns the node's upper part if it had to be split.
    fn set(&mut self, index: u64, value: Value<'_>) -> Option<Arc<Node>> {
        let upper = match self {
            Node::Leaf(leaf) => {
                let at = leaf.set(index, value);
                Node::Leaf(leaf.split(at)?)
            }
            Node::Branch(branch) => Node::Branch(branch.set(index, value)?),
        };
        Some(Arc::new(upper))
    }

    fn remove(&mut self, low: u64, high: u64) {
        match self {
            Node::Leaf(leaf) => leaf.remove(leaf.positions(low, high)),
            Node::Branch(branch) => branch.remove(low, high),
        }
    }

    fn merged(&self, next: &Node) -> Option<Node> {
        match (self, next) {
            (Node::Leaf(leaf), Node::Leaf(next)) => leaf.merged(next).map(Node::Leaf),
            (Node::Branch(branch), Node::Branch(next)) => branch.merged(next).map(Node::Branch),
            _ => unreachable!("neighbors have the same height"),
        }
    }

    fn count(&self, low: u64, high: u64) -> u64 {
        match self {
            Node::Leaf(leaf) => leaf.positions(low, high).len() as u64,
            Node::Branch(branch) => match &branch.children[branch.positions(low, high)] {
                [first, covered @ .., last] => {
                    let between: u64 = covered.iter().map(|it| it.node.totals().elements).sum();
                    first.node.count(low, high) + between + last.node.count(low, high)
                }
                one => one[0].node.count(low, high),
            },
        }
    }

    fn visit(&self, low: u64, high: u64, is_reverse: bool, see: Visitor) -> bool {
        match self {
            Node::Leaf(leaf) => leaf.visit(leaf.positions(low, high), is_reverse, see),
            Node::Branch(branch) => {
                let mut children = branch.children[branch.positions(low, high)].iter();
                let visit = |child: &Child| child.node.visit(low, high, is_reverse, see);
                if is_reverse { children.rev().all(visit) } else { children.all(visit) }
            }
        }
    }

    fn visit_leaves(&self, see: &mut dyn FnMut(usize, bool)) {
        match self {
            Node::Leaf(leaf) => see(leaf.len(), leaf.indexes.is_consecutive()),
            Node::Branch(branch) => branch.children.iter().for_each(|it| it.node.visit_leaves(see)),
        }
    }

    fn unshare(&mut self) {
        match self {
            Node::Leaf(leaf) => leaf.unshare(),
            Node::Branch(branch) => {
                (0..branch.children.len()).for_each(|at| branch.edit(at, Node::unshare));
            }
        }
    }
}

/// As [`Tree::defrag`]. Moves keep all capacities, so the totals stay valid.
fn defrag_node(place: &mut Arc<Node>, from: u64, defrag: &mut Defrag) -> Option<u64> {
    defrag.charge(1);
    let node = Arc::get_mut(place)?;
    if defrag.wants((&raw const *node).cast(), NODE_BYTES) {
        *place = Arc::new(std::mem::replace(node, Node::Leaf(Leaf::default())));
    }
    match Arc::get_mut(place)? {
        Node::Leaf(leaf) => leaf.defrag(defrag),
        Node::Branch(branch) => {
            defrag.vec(&mut branch.children);
            let start = branch.position(from);
            for (done, child) in branch.children[start..].iter_mut().enumerate() {
                if done > 0 && defrag.is_spent() {
                    return Some(child.first);
                }
                if let Some(next) = defrag_node(&mut child.node, from, defrag) {
                    return Some(next);
                }
            }
        }
    }
    None
}

/// Replaces a range of a small buffer, whose capacity stays close to its length.
#[inline]
fn splice<T: Copy + Default>(buffer: &mut Vec<T>, range: Range<usize>, new: &[T]) {
    let old_len = buffer.len();
    let len = old_len - range.len() + new.len();
    let room = len + len / 4 + 7;
    if len > buffer.capacity() {
        buffer.reserve_exact(room - old_len);
    }
    if range.start == old_len {
        return buffer.extend_from_slice(new);
    }
    let end = range.start + new.len();
    if len != old_len {
        buffer.resize(len.max(old_len), T::default());
        buffer.copy_within(range.end..old_len, end);
        buffer.truncate(len);
    }
    buffer[range.start..end].copy_from_slice(new);
    if buffer.capacity() > room + len / 2 {
        buffer.shrink_to(room);
    }
}

#[cfg(test)]
mod tests;
