//! Lists of links that several threads use at once.
//!
//! Walks and new links need only `&Graph`. Walks read the lists without a lock, and each change of
//! a link takes a short one. Adding, removing and renumbering nodes need `&mut Graph`.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::repair::{self, Hole};
use super::{Editor, Link, Lists, NONE, Space};
use crate::pages::Pages;

/// The links of a search index.
pub(crate) struct Graph {
    /// The most links of a node in an upper layer. Layer 0 allows twice as many.
    m: usize,
    lowest: Pages<AtomicU32>,
    /// For each node, `m` links for each layer from 1 to its level.
    upper: Pages<Box<[AtomicU32]>>,
    upper_bytes: usize,
    /// Where walks start: a node of the highest layer.
    entry: AtomicU32,
    editing: Mutex<()>,
}

impl Graph {
    pub(crate) fn new(m: usize) -> Self {
        Graph {
            m,
            lowest: Pages::new(2 * m),
            upper: Pages::new(1),
            upper_bytes: 0,
            entry: AtomicU32::new(NONE),
            editing: Mutex::new(()),
        }
    }

    pub(crate) fn memory(&self) -> usize {
        self.lowest.memory() + self.upper.memory() + self.upper_bytes
    }

    /// Appends a node of level 0 without links.
    pub(crate) fn push(&mut self) {
        self.lowest.push();
        self.upper.push();
        self.lowest.row_mut(self.len() - 1).fill_with(|| AtomicU32::new(NONE));
    }

    /// Drops the last node, which has no links.
    pub(crate) fn pop(&mut self) {
        self.set_level(self.len() - 1, 0);
        self.lowest.pop();
        self.upper.pop();
    }

    /// Sets the highest layer of a node that has no links.
    pub(crate) fn set_level(&mut self, node: u32, level: usize) {
        let lists = self.upper.item_mut(node);
        self.upper_bytes -= size_of_val(&**lists);
        *lists = (0..level * self.m).map(|_| AtomicU32::new(NONE)).collect();
        self.upper_bytes += size_of_val(&**lists);
    }

    /// Makes `node` the entry if there is none, or if the entry has a lower level.
    pub(crate) fn promote(&self, node: u32) {
        let _editing = self.editing.lock();
        if self.entry().is_none_or(|entry| self.level(entry) < self.level(node)) {
            self.entry.store(node, Relaxed);
        }
    }

    /// The entry, which is `node` itself if the graph was empty.
    pub(crate) fn entry_or(&self, node: u32) -> u32 {
        self.entry.compare_exchange(NONE, node, Relaxed, Relaxed).err().unwrap_or(node)
    }

    /// Overwrites the first `old` in a list. Returns whether there was one.
    fn replace(&self, node: u32, level: usize, old: u32, new: u32) -> bool {
        let place = self.list(node, level).iter().find(|link| link.load(Relaxed) == old);
        place.map(|link| link.store(new, Relaxed)).is_some()
    }

    /// Gives the level and links of `from` to `to`, which has no links.
    pub(crate) fn renumber(&mut self, from: u32, to: u32) {
        self.set_level(to, self.level(from));
        for level in 0..=self.level(from) {
            for (old, new) in self.list(from, level).iter().zip(self.list(to, level)) {
                let neighbor = old.swap(NONE, Relaxed);
                new.store(neighbor, Relaxed);
                self.replace(neighbor, level, from, to);
            }
        }
        if self.entry() == Some(from) {
            self.entry.store(to, Relaxed);
        }
    }

    /// Takes `node` out of the graph, as [`repair::unlink`] does.
    pub(crate) fn remove(&mut self, space: &impl Space, node: u32, lowest: Hole) -> Vec<u32> {
        if self.entry() == Some(node) {
            self.entry.store(repair::successor(self, node).unwrap_or(NONE), Relaxed);
        }
        let weak = repair::unlink(&mut &*self, space, node, lowest);
        self.set_level(node, 0);
        weak
    }

    /// As [`Lists::validate_links`].
    pub(crate) fn validate(&self) {
        let _editing = self.editing.lock();
        self.validate_links();
    }
}

impl Link for AtomicU32 {
    #[inline(always)]
    fn node(&self) -> u32 {
        self.load(Relaxed)
    }
}

impl Lists for Graph {
    type Link = AtomicU32;

    fn m(&self) -> usize {
        self.m
    }

    fn len(&self) -> u32 {
        self.lowest.len()
    }

    fn level(&self, node: u32) -> usize {
        self.upper.item(node).len() / self.m
    }

    fn entry(&self) -> Option<u32> {
        Some(self.entry.load(Relaxed)).filter(|&entry| entry != NONE)
    }

    /// The list is empty if the node or its layer does not exist, as can happen to a walk that has
    /// paused.
    #[inline(always)]
    fn list(&self, node: u32, level: usize) -> &[AtomicU32] {
        match level {
            _ if node >= self.len() => &[],
            0 => self.lowest.row(node),
            _ => self.upper.item(node).get((level - 1) * self.m..level * self.m).unwrap_or(&[]),
        }
    }

    fn has_room(&self, node: u32, level: usize) -> bool {
        self.list(node, level).last().is_some_and(|link| link.load(Relaxed) == NONE)
    }
}

impl Editor for &Graph {
    fn exclusively<R>(&mut self, edit: impl FnOnce(&mut Self) -> R) -> R {
        let graph = *self;
        let _editing = graph.editing.lock();
        edit(self)
    }

    fn join(&mut self, a: u32, b: u32, level: usize) {
        self.replace(a, level, NONE, b);
        self.replace(b, level, NONE, a);
    }

    fn cut(&mut self, a: u32, b: u32, level: usize) -> bool {
        let mut was_linked = false;
        for (node, other) in [(a, b), (b, a)] {
            let list = &self.list(node, level)[..self.links(node, level).count()];
            if let Some(last) = list.last()
                && self.replace(node, level, other, last.load(Relaxed))
            {
                last.store(NONE, Relaxed);
                was_linked = true;
            }
        }
        was_linked
    }
}
