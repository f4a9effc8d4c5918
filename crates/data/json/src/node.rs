//! A view of a value in a document.

use crate::document::Owned;
use crate::large::{Chunks, Large};
use crate::packed::{self, HEADER, LINK};
use crate::write::string_text_len;
use crate::{Document, Number};
use std::fmt;
use triomphe::Arc;

/// A value in a document.
#[derive(Clone, Copy)]
pub struct Node<'a>(pub(crate) Form<'a>);

#[derive(Clone, Copy)]
pub(crate) enum Form<'a> {
    Packed(&'a [u8]),
    String(&'a Arc<[u8]>),
    Large(&'a Arc<Large>),
}

/// The type of a value, with the content of a scalar.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Shape<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string, in UTF-8.
    String(&'a [u8]),
    /// An array.
    Array,
    /// An object.
    Object,
}

impl<'a> Node<'a> {
    /// Its type and content.
    #[inline]
    pub fn shape(self) -> Shape<'a> {
        match self.0 {
            Form::Packed(bytes) => packed::shape(bytes),
            Form::String(text) => Shape::String(text),
            Form::Large(large) if large.is_object() => Shape::Object,
            Form::Large(_) => Shape::Array,
        }
    }

    /// Whether it is an object.
    #[inline]
    pub fn is_object(self) -> bool {
        match self.0 {
            Form::Packed(bytes) => packed::is_object(bytes),
            Form::String(_) => false,
            Form::Large(large) => large.is_object(),
        }
    }

    /// Whether it is an array.
    #[inline]
    pub fn is_array(self) -> bool {
        match self.0 {
            Form::Packed(bytes) => packed::is_array(bytes),
            Form::String(_) => false,
            Form::Large(large) => !large.is_object(),
        }
    }

    /// The number of its entries. A scalar has none.
    pub fn len(self) -> usize {
        if let Form::Large(large) = self.0 { large.len() } else { self.entries().count() }
    }

    /// Whether it has no entries.
    #[inline]
    pub fn is_empty(self) -> bool {
        match self.0 {
            Form::Large(large) => large.len() == 0,
            _ => self.content().is_empty(),
        }
    }

    /// The packed entries.
    #[inline]
    fn content(self) -> &'a [u8] {
        match self.0 {
            Form::Packed(bytes) if self.is_array() || self.is_object() => &bytes[HEADER..],
            _ => &[],
        }
    }

    /// Its entries in order: names and values. The names in an array are empty.
    #[inline]
    pub fn entries(self) -> Entries<'a> {
        self.entries_from(0)
    }

    /// Its entries from a position on.
    #[inline]
    pub(crate) fn entries_from(self, position: usize) -> Entries<'a> {
        match self.0 {
            Form::Large(large) => large.entries_from(position),
            _ => Entries {
                run: Run::new(self.is_object(), self.content(), &[]).without(position),
                chunks: Chunks::default(),
            },
        }
    }

    /// The value at a position.
    #[inline]
    pub(crate) fn child(self, position: usize) -> Option<Node<'a>> {
        self.entries_from(position).next().map(|(_, value)| value)
    }

    /// The position and the value of an object's member.
    #[inline]
    pub fn member(self, name: &[u8]) -> Option<(usize, Node<'a>)> {
        match self.0 {
            _ if !self.is_object() => None,
            Form::Large(large) => large.member(name),
            _ => Run::new(true, self.content(), &[]).member(name),
        }
    }

    /// The value at a place, which must exist.
    pub(crate) fn at(self, place: &[u32]) -> Node<'a> {
        let step = |node: Node<'a>, &at: &u32| node.child(at as usize).expect("the place exists");
        place.iter().fold(self, step)
    }

    /// A copy.
    pub(crate) fn to_document(self) -> Document {
        Document(match self.0 {
            Form::Packed(bytes) => Owned::Packed(bytes.to_vec()),
            Form::String(text) => Owned::String(text.clone()),
            Form::Large(large) => Owned::Large(large.clone()),
        })
    }

    /// Its bytes in memory, without the allocator's rounding. This takes constant time.
    pub fn memory(self) -> usize {
        match self.0 {
            Form::Packed(bytes) => bytes.len(),
            Form::String(text) => size_of::<usize>() + text.len(),
            Form::Large(large) => large.memory(),
        }
    }

    /// The length of its compact text. A large array or object knows it.
    pub fn text_len(self) -> usize {
        if let Form::Large(large) = self.0 {
            return large.text_len();
        }
        match self.shape() {
            Shape::Null | Shape::Bool(true) => 4,
            Shape::Bool(false) => 5,
            Shape::Number(number) => {
                let mut len = 0;
                number.write(|part| len += part.len());
                len
            }
            Shape::String(text) => string_text_len(text),
            shape => {
                let entry = |(name, value)| entry_text_len(shape == Shape::Object, name, value);
                (1 + self.entries().map(entry).sum::<usize>()).max(2)
            }
        }
    }

    /// An upper bound of [`Node::text_len`] that is quick to find. It is exact above 8 KiB.
    #[inline]
    pub fn text_bound(self) -> usize {
        if let Form::Packed(bytes) = self.0 { 8 * bytes.len() } else { self.text_len() }
    }

    /// Its levels of arrays and objects.
    pub(crate) fn depth(self) -> usize {
        if !self.is_array() && !self.is_object() {
            return 0;
        }
        1 + self.entries().map(|(_, value)| value.depth()).max().unwrap_or(0)
    }

    /// Whether two values are the same, in any order of members. `1` is not `1.0`.
    pub fn is_same(self, other: Node<'_>) -> bool {
        self.equals(other, |left, right| left == right)
    }

    /// The same, with a rule for numbers.
    pub(crate) fn equals(self, other: Node<'_>, numbers: fn(Number, Number) -> bool) -> bool {
        match (self.shape(), other.shape()) {
            (Shape::Number(left), Shape::Number(right)) => numbers(left, right),
            (Shape::Array, Shape::Array) => {
                let mut pairs = self.entries().zip(other.entries());
                self.len() == other.len() && pairs.all(|(a, b)| a.1.equals(b.1, numbers))
            }
            (Shape::Object, Shape::Object) => {
                let is_in_other = |(name, value): (_, Node<'_>)| {
                    other.member(name).is_some_and(|(_, it)| value.equals(it, numbers))
                };
                self.len() == other.len() && self.entries().all(is_in_other)
            }
            (left, right) => left == right,
        }
    }
}

impl fmt::Debug for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.to_text()))
    }
}

/// The length of an entry's text, with a comma.
pub(crate) fn entry_text_len(is_object: bool, name: &[u8], value: Node<'_>) -> usize {
    value.text_len() + 1 + if is_object { string_text_len(name) + 1 } else { 0 }
}

/// Entries that lie side by side, and the values of the links among them.
#[derive(Clone)]
pub(crate) struct Run<'a> {
    is_object: bool,
    pub(crate) bytes: &'a [u8],
    pub(crate) links: &'a [Document],
}

impl<'a> Run<'a> {
    #[inline]
    pub(crate) fn new(is_object: bool, bytes: &'a [u8], links: &'a [Document]) -> Run<'a> {
        Run { is_object, bytes, links }
    }

    /// The run without its first entries.
    #[inline]
    pub(crate) fn without(mut self, count: usize) -> Run<'a> {
        for _ in 0..count {
            if self.bytes.is_empty() {
                break;
            }
            self.take_name();
            self.skip_value();
        }
        self
    }

    #[inline(always)]
    pub(crate) fn take_name(&mut self) -> &'a [u8] {
        if !self.is_object {
            return &[];
        }
        let name;
        (name, self.bytes) = packed::string(self.bytes);
        name
    }

    #[inline(always)]
    fn skip_value(&mut self) {
        if self.bytes[0] == LINK {
            self.links = &self.links[1..];
        }
        self.bytes = &self.bytes[packed::size(self.bytes)..];
    }

    /// The value behind the name that was just taken.
    #[inline]
    pub(crate) fn value(&self) -> Node<'a> {
        match self.bytes[0] {
            LINK => self.links[0].node(),
            _ => Node(Form::Packed(&self.bytes[..packed::size(self.bytes)])),
        }
    }

    #[inline]
    pub(crate) fn member(mut self, name: &[u8]) -> Option<(usize, Node<'a>)> {
        let mut position = 0;
        while !self.bytes.is_empty() {
            let found = self.take_name();
            // Names often differ at their ends only, and that test saves a call.
            if found.len() == name.len() && found.last() == name.last() && found == name {
                return Some((position, self.value()));
            }
            self.skip_value();
            position += 1;
        }
        None
    }
}

impl<'a> Iterator for Run<'a> {
    type Item = (&'a [u8], Node<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.bytes.first()?;
        let entry = (self.take_name(), self.value());
        self.skip_value();
        Some(entry)
    }
}

/// The entries of an array or object.
#[derive(Clone)]
pub struct Entries<'a> {
    pub(crate) run: Run<'a>,
    pub(crate) chunks: Chunks<'a>,
}

impl<'a> Iterator for Entries<'a> {
    type Item = (&'a [u8], Node<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while self.run.bytes.is_empty() {
            self.run = self.chunks.next()?.run(self.run.is_object);
        }
        self.run.next()
    }
}
