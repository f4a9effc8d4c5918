//! The inverses of a quicklist's changes ([`crate::undo`]).
//!
//! They restore the elements and the encoding. The boundaries between nodes may differ.

use super::Quicklist;
use crate::list::node::{Node, NodeRef, Unpacked};
use crate::list::{Direction, End, List, ListLimits, Side};
use crate::listpack::Element;
use crate::undo;
use std::ops::ControlFlow;

fn quick(list: &mut List) -> &mut Quicklist {
    match list {
        List::Quick(list) => list,
        List::Packed(_) => unreachable!("a list is copied before it becomes a listpack"),
    }
}

impl Quicklist {
    /// Records that `count` elements of `bytes` in all are added from number `start` on.
    pub(in crate::list) fn record_added(
        start: usize,
        count: usize,
        bytes: usize,
        limits: ListLimits,
    ) {
        undo::record(bytes, move |list| quick(list).remove_range(start, count, limits));
    }

    /// Records that element number `index` is about to be replaced with one of `bytes`.
    pub(super) fn record_replaced(&self, index: usize, bytes: usize, limits: ListLimits) {
        let old = self.visit(index, Direction::Forward, |old| ControlFlow::Break(old.to_vec()));
        let old = old.expect("the caller has found it");
        undo::record(bytes, move |list| quick(list).set(index, &old, limits));
    }

    /// Records that element number `index` is removed.
    pub(in crate::list) fn record_removed(index: usize, element: Element<'_>, limits: ListLimits) {
        let text = element.to_vec();
        undo::record_removal(move |list| quick(list).put_back(index, &text, limits));
    }

    /// Records that `count` elements of one node are about to be removed from number `start` on.
    pub(super) fn record_cut(&self, start: usize, count: usize, limits: ListLimits) {
        let mut texts = Vec::with_capacity(count);
        self.visit(start, Direction::Forward, |element| {
            texts.push(element.to_vec());
            if texts.len() == count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        undo::record_removal(move |list| {
            texts.iter().rev().for_each(|text| quick(list).put_back(start, text, limits));
        });
    }

    /// Takes over a removed node whose first element was number `start`.
    pub(super) fn record_node(start: usize, node: Node, limits: ListLimits) {
        undo::record_removal(move |list| quick(list).put_node_back(start, node, limits));
    }

    /// Records that up to `most` elements that equal `text` are about to be removed from a node
    /// whose first element is number `start`.
    pub(super) fn record_equal(
        node: NodeRef<'_>,
        start: usize,
        text: &[u8],
        direction: Direction,
        most: usize,
        limits: ListLimits,
    ) {
        let wanted = Element::of(text);
        let mut places: Vec<usize> = match node {
            NodeRef::Plain(_) => vec![start],
            NodeRef::Packed(listpack) => {
                let numbered = (start..).zip(listpack.iter());
                numbered.filter(|(_, element)| *element == wanted).map(|(at, _)| at).collect()
            }
        };
        match direction {
            Direction::Forward => places.truncate(most),
            Direction::Backward => drop(places.drain(..places.len().saturating_sub(most))),
        }
        let text = text.to_vec();
        undo::record_removal(move |list| {
            places.into_iter().for_each(|at| quick(list).put_back(at, &text, limits));
        });
    }

    fn put_back(&mut self, index: usize, text: &[u8], limits: ListLimits) {
        if index == self.len() {
            self.push(End::Right, text, limits);
        } else {
            self.insert(index, Side::Before, text, limits);
        }
    }

    fn put_node_back(&mut self, start: usize, node: Node, limits: ListLimits) {
        match self.spine.seek(start) {
            None => self.spine.push_back(node),
            Some((next, 0)) => {
                self.spine.insert_before(next, node);
            }
            Some(_) => match node.read(&mut Unpacked::default()) {
                NodeRef::Plain(text) => self.put_back(start, text, limits),
                NodeRef::Packed(listpack) => {
                    for (index, element) in (start..).zip(listpack.iter()) {
                        self.put_back(index, &element.to_vec(), limits);
                    }
                }
            },
        }
        self.settle(limits);
    }
}
