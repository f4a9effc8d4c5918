//! A radix tree of bytes, whose clones share their nodes until they are changed.
//!
//! A string is the labels on the path to its node. Children are sorted by their first byte, and lie
//! in one allocation. Every node but the root has an entry or at least two children, so the shape
//! depends only on the strings. A node also summarizes its subtree, which lets walks skip it.

use crate::text::{chars, common_len};
use std::cmp::max_by;
use std::mem::take;
use std::sync::Arc;
use tessera_datatype::Defrag;

/// The bytes of an `Arc`'s reference counts.
const ARC_HEADER: usize = 2 * size_of::<usize>();

/// A dictionary of suggestions.
#[derive(Clone, Default, Debug)]
pub struct Suggestions {
    root: Node,
}

#[derive(Clone, Default, Debug)]
pub(crate) struct Node {
    pub(crate) label: Box<[u8]>,
    pub(crate) entry: Option<Entry>,
    children: Option<Arc<[Node]>>,
    pub(crate) summary: Summary,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Never NaN.
    pub(crate) score: f32,
    /// The characters of its string.
    pub(crate) chars: u8,
    pub(crate) payload: Option<Arc<[u8]>>,
}

/// The totals and extremes of a subtree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    entries: usize,
    bytes: usize,
    pub(crate) score_max: f32,
    pub(crate) chars_min: u8,
    pub(crate) chars_max: u8,
}

impl Default for Summary {
    fn default() -> Summary {
        let score_max = f32::NEG_INFINITY;
        Summary { entries: 0, bytes: 0, score_max, chars_min: u8::MAX, chars_max: 0 }
    }
}

impl Summary {
    fn of(entry: &Entry) -> Summary {
        Summary {
            entries: 1,
            bytes: entry.payload.as_ref().map_or(0, |payload| ARC_HEADER + payload.len()),
            score_max: entry.score,
            chars_min: entry.chars,
            chars_max: entry.chars,
        }
    }

    fn merge(self, other: Summary) -> Summary {
        Summary {
            entries: self.entries + other.entries,
            bytes: self.bytes + other.bytes,
            score_max: max_by(self.score_max, other.score_max, f32::total_cmp),
            chars_min: self.chars_min.min(other.chars_min),
            chars_max: self.chars_max.max(other.chars_max),
        }
    }
}

impl Suggestions {
    pub(crate) fn root(&self) -> &Node {
        &self.root
    }

    pub(crate) fn len(&self) -> usize {
        self.root.summary.entries
    }

    /// The bytes of its allocations, shared or not.
    pub(crate) fn bytes(&self) -> usize {
        self.root.summary.bytes
    }

    pub(crate) fn get(&self, mut text: &[u8]) -> Option<&Entry> {
        let mut node = &self.root;
        while let Some(&first) = text.first() {
            node = &node.children()[node.position(first).ok()?];
            text = text.strip_prefix(&*node.label)?;
        }
        node.entry.as_ref()
    }

    /// Adds or updates a [storable](crate::text::storable) string. An empty payload keeps the
    /// current one, and a score that is not a number becomes 0.
    pub(crate) fn set(&mut self, text: &[u8], score: f32, payload: &[u8]) {
        let score = if score.is_nan() { 0.0 } else { score };
        let chars = chars(text).count().try_into().expect("the string is storable");
        self.replace(text, |old| {
            let payload = if payload.is_empty() {
                old.and_then(|old| old.payload)
            } else {
                Some(payload.into())
            };
            Some(Entry { score, chars, payload })
        });
    }

    pub(crate) fn remove(&mut self, text: &[u8]) {
        self.replace(text, |_| None);
    }

    /// Takes the nodes of a string's path out of the tree, and puts them back from the bottom up.
    fn replace(&mut self, mut text: &[u8], new: impl FnOnce(Option<Entry>) -> Option<Entry>) {
        let mut ancestors = Vec::new();
        let mut node = take(&mut self.root);
        while !text.is_empty() {
            let at = node.make_child(text);
            let child = take(&mut node.children_mut()[at]);
            text = &text[child.label.len()..];
            ancestors.push((std::mem::replace(&mut node, child), at));
        }
        node.entry = new(node.entry.take());
        while let Some((mut parent, at)) = ancestors.pop() {
            match node.compacted() {
                Some(child) => parent.children_mut()[at] = child,
                None => parent.edit_children(|children| drop(children.remove(at))),
            }
            node = parent;
        }
        self.root = node.summarized();
    }

    /// The strings in the order of their bytes, without the first `skipped` ones.
    pub(crate) fn iter_from(&self, mut skipped: usize) -> impl Iterator<Item = (Vec<u8>, &Entry)> {
        let mut path = Vec::new();
        let mut pending = vec![(&self.root, 0)];
        std::iter::from_fn(move || {
            loop {
                let (node, depth) = pending.pop()?;
                if node.summary.entries <= skipped {
                    skipped -= node.summary.entries;
                    continue;
                }
                path.truncate(depth);
                path.extend_from_slice(&node.label);
                pending.extend(node.children().iter().rev().map(|child| (child, path.len())));
                match &node.entry {
                    Some(entry) if skipped == 0 => return Some((path.clone(), entry)),
                    Some(_) => skipped -= 1,
                    None => {}
                }
            }
        })
    }

    /// Copies every node and payload that it shares.
    pub(crate) fn copy_shared(&mut self) {
        let mut pending = vec![&mut self.root];
        while let Some(node) = pending.pop() {
            if let Some(Entry { payload: Some(payload), .. }) = &mut node.entry {
                Arc::make_mut(payload);
            }
            pending.extend(node.children_mut());
        }
    }

    /// Moves the allocations that no clone shares, behind the `done` first strings, until the
    /// budget is spent. Returns whether more are left.
    pub(crate) fn defrag_from(&mut self, done: &mut usize, defrag: &mut Defrag) -> bool {
        let (start, len) = (*done, self.len());
        let mut passed = 0;
        let mut pending = vec![&mut self.root];
        while let Some(node) = pending.pop() {
            let end = passed + node.summary.entries;
            if end <= start {
                passed = end;
                continue;
            }
            if passed >= start {
                node.defrag(defrag);
            }
            passed += usize::from(node.entry.is_some());
            match node.children.as_mut().and_then(Arc::get_mut) {
                Some(children) => pending.extend(children.iter_mut().rev()),
                None => passed = end,
            }
            if passed > start && defrag.is_spent() {
                break;
            }
        }
        *done = passed;
        passed < len
    }
}

impl Node {
    pub(crate) fn children(&self) -> &[Node] {
        self.children.as_deref().unwrap_or_default()
    }

    fn children_mut(&mut self) -> &mut [Node] {
        self.children.as_mut().map(Arc::make_mut).unwrap_or_default()
    }

    /// Gives the children a new allocation, of the size that they need after `edit`.
    fn edit_children(&mut self, edit: impl FnOnce(&mut Vec<Node>)) {
        let mut children = self.children_mut().iter_mut().map(take).collect();
        edit(&mut children);
        self.children = (!children.is_empty()).then(|| children.into());
    }

    /// The position of the child that begins with this byte, or else where it belongs.
    fn position(&self, first: u8) -> Result<usize, usize> {
        self.children().binary_search_by_key(&first, |child| child.label[0])
    }

    /// The position of a child whose whole label begins `text`. One is added or split if necessary.
    fn make_child(&mut self, text: &[u8]) -> usize {
        let at = self.position(text[0]).unwrap_or_else(|at| {
            let child = Node { label: text.into(), ..Node::default() };
            self.edit_children(|children| children.insert(at, child));
            at
        });
        let child = &mut self.children_mut()[at];
        let common = common_len(&child.label, text);
        if common < child.label.len() {
            let lower = Node { label: child.label[common..].into(), ..take(child) }.summarized();
            child.label = text[..common].into();
            child.children = Some(Arc::new([lower]));
        }
        at
    }

    /// The node that takes its place after a change: itself, its only child, or none.
    fn compacted(mut self) -> Option<Node> {
        if self.entry.is_none() && self.children().len() <= 1 {
            let child = take(self.children_mut().first_mut()?);
            self = Node { label: [&*self.label, &*child.label].concat().into(), ..child };
        }
        Some(self.summarized())
    }

    fn summarized(mut self) -> Node {
        let array = self.children.as_deref().map_or(0, |it| ARC_HEADER + size_of_val(it));
        let own = Summary { bytes: self.label.len() + array, ..Summary::default() };
        let below = self.children().iter().map(|child| child.summary);
        self.summary = self.entry.iter().map(Summary::of).chain(below).fold(own, Summary::merge);
        self
    }

    fn defrag(&mut self, defrag: &mut Defrag) {
        defrag.slice(&mut self.label);
        if let Some(Entry { payload: Some(payload), .. }) = &mut self.entry {
            defrag_unshared(payload, defrag);
        }
        if let Some(children) = &mut self.children {
            defrag_unshared(children, defrag);
        }
    }
}

fn defrag_unshared<T: Default>(shared: &mut Arc<[T]>, defrag: &mut Defrag) {
    if let Some(items) = Arc::get_mut(shared)
        && defrag.wants(items.as_ptr().cast(), size_of_val(items))
    {
        *shared = items.iter_mut().map(take).collect();
    }
}
