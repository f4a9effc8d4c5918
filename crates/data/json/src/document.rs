//! A value that owns its memory, and the three edits that all changes are made of.

use crate::large::Large;
use crate::node::{Form, entry_text_len};
use crate::packed::{self, HEADER, PACKED_MAX};
use crate::{Node, Number, Shape};
use std::fmt;
use std::ops::Range;
use triomphe::{Arc, UniqueArc};

/// A JSON value. A copy takes at most 1 KiB, and shares the rest.
#[derive(Clone)]
pub struct Document(pub(crate) Owned);

#[derive(Clone)]
pub(crate) enum Owned {
    Packed(Vec<u8>),
    /// A string that is too long to be packed.
    String(Arc<[u8]>),
    Large(Arc<Large>),
}

/// An edit of one value.
pub(crate) enum Edit<'a> {
    Replace(Node<'a>),
    /// A new entry at a position. In an object that is the end, and the name is new.
    Insert(usize, &'a [u8], Node<'a>),
    /// The positions of entries that go.
    Remove(Range<usize>),
}

impl Edit<'_> {
    /// The bytes by which the text of `target` grows.
    pub(crate) fn growth(&self, target: Node<'_>) -> isize {
        let entry = |(name, value)| entry_text_len(target.is_object(), name, value) as isize;
        // The last entry has no comma.
        match self {
            Edit::Replace(new) => new.text_len() as isize - target.text_len() as isize,
            Edit::Insert(_, name, new) => entry((*name, *new)) - isize::from(target.is_empty()),
            Edit::Remove(range) => {
                let gone = target.entries_from(range.start).take(range.len());
                let is_emptied = !range.is_empty() && range.len() == target.len();
                isize::from(is_emptied) - gone.map(entry).sum::<isize>()
            }
        }
    }
}

impl Document {
    /// A scalar, or an empty array or object. A string must be UTF-8.
    pub fn of(shape: Shape<'_>) -> Document {
        Document(Owned::Packed(match shape {
            Shape::Null => vec![packed::NULL],
            Shape::Bool(value) => vec![if value { packed::TRUE } else { packed::FALSE }],
            Shape::Number(number) => return Document::of_number(number),
            Shape::String(text) if text.len() > PACKED_MAX - HEADER => {
                return Document(Owned::String(text.into()));
            }
            Shape::String(text) => [&packed::string_header(text.len())[..], text].concat(),
            Shape::Array | Shape::Object => packed::header(shape == Shape::Object, 0).to_vec(),
        }))
    }

    /// The concatenation of two strings. A long one is allocated only once.
    pub(crate) fn of_strings(first: &[u8], second: &[u8]) -> Document {
        let len = first.len() + second.len();
        if len <= PACKED_MAX {
            return Document::of(Shape::String(&[first, second].concat()));
        }
        let mut text: UniqueArc<[u8]> = std::iter::repeat_n(0, len).collect();
        text[..first.len()].copy_from_slice(first);
        text[first.len()..].copy_from_slice(second);
        Document(Owned::String(text.shareable()))
    }

    fn of_number(number: Number) -> Document {
        let mut bytes = Vec::with_capacity(9);
        packed::put_number(&mut bytes, number);
        Document(Owned::Packed(bytes))
    }

    /// Its root.
    #[inline]
    pub fn node(&self) -> Node<'_> {
        Node(match &self.0 {
            Owned::Packed(bytes) => Form::Packed(bytes),
            Owned::String(text) => Form::String(text),
            Owned::Large(large) => Form::Large(large),
        })
    }

    /// The first bytes that a lookup reads, if they are in one block.
    #[inline]
    pub fn first_bytes(&self) -> &[u8] {
        if let Owned::Packed(bytes) = &self.0 { bytes } else { &[] }
    }

    /// The memory of the parts that it shares with no other document.
    pub fn own_memory(&self) -> usize {
        match &self.0 {
            Owned::String(text) if !text.is_unique() => 0,
            Owned::Packed(_) | Owned::String(_) => self.node().memory(),
            Owned::Large(large) if large.is_unique() => large.own_memory(),
            Owned::Large(_) => 0,
        }
    }

    /// Copies every part that it shares with another document.
    pub fn unshare(&mut self) {
        match &mut self.0 {
            Owned::String(text) if !text.is_unique() => *text = Arc::from(&text[..]),
            Owned::Packed(_) | Owned::String(_) => {}
            Owned::Large(large) => Arc::make_mut(large).unshare(),
        }
    }

    /// Edits the value at a place, which must exist.
    pub(crate) fn edit(&mut self, place: &[u32], edit: &Edit<'_>) {
        if let ([], Edit::Replace(new)) = (place, edit) {
            *self = new.to_document();
            return;
        }
        if let Owned::Packed(bytes) = &mut self.0 {
            if packed::edit(bytes, 0, place, edit) {
                return;
            }
            let root = self.node();
            let large = Large::of(root.is_object(), root.len(), root.entries());
            self.0 = Owned::Large(Arc::new(large));
        }
        let Owned::Large(large) = &mut self.0 else { unreachable!("a string has no entries") };
        Arc::make_mut(large).edit(place, edit);
        // The gap to the limit keeps a value from changing its form with each edit.
        if let Some(bytes) = large.packed(PACKED_MAX / 2) {
            self.0 = Owned::Packed(bytes);
        }
    }
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node().fmt(f)
    }
}
