//! Reading a value piece by piece, so that memory does not depend on its size.
//!
//! Every encoding of a type gives the same pieces. The largest thing held at once is one element,
//! one listpack, or the consumer groups of one stream.

use std::io::Read;

use tessera_collections::{Digits, Element, IntSet, Listpack, StreamHistory, StreamLoader};
use tessera_slot::Millis;

use super::{Attributes, Item, Next, Reader};
use crate::error::Error;
use crate::format::ValueType;
use crate::input::Input;
use crate::module;
use crate::value::{
    Hash, List, ListNode, Set, SortedSet, Stream, StreamId, StreamNode, Strings, Value, parse,
};

/// About how many bytes of input are parsed at once.
const STEP_BYTES: u64 = 64 * 1024;

/// The most elements that are parsed at once.
const STEP_MAX: u64 = 16;

/// What [`Reader::next_key`] has read.
#[derive(Clone, PartialEq, Debug)]
pub enum Step {
    /// A key. [`Reader::read_value`] must be called next.
    Key(Head),
    /// Anything but an entry.
    Item(Item),
}

/// What is known of an entry before its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    /// Where its type stands in the input, in bytes.
    pub offset: u64,
    /// How its value is stored.
    pub kind: ValueType,
    /// When it expires, as in [`crate::Entry`].
    pub expires_at: Option<Millis>,
}

/// A piece of a value.
#[derive(Debug)]
pub enum Piece<'a> {
    /// The next bytes of a string. An empty string has one piece.
    Bytes(&'a [u8]),
    /// The next element of a list.
    Element(&'a [u8]),
    /// A member of a set.
    Member(&'a [u8]),
    /// A member of a sorted set, and its score.
    Scored(&'a [u8], f64),
    /// A field of a hash, its value, and when it expires.
    Field(&'a [u8], &'a [u8], Option<Millis>),
    /// The next node of a stream. It has been checked.
    Node(StreamNode),
    /// The last piece of a stream: all but its nodes.
    StreamRest(Box<Stream>),
    /// A module's value, which has been skipped: the id of its type.
    Module(u64),
}

impl<R: Read> Reader<R> {
    /// The next item, or the next key, which replaces the content of `key`.
    pub fn next_key(&mut self, key: &mut Vec<u8>) -> Result<Step, Error> {
        let mut with = Attributes::default();
        key.clear();
        match self.parse_next(&mut with)? {
            Next::Item(item) => Ok(Step::Item(item)),
            Next::Entry(offset, kind) => {
                self.input.append_string(key)?;
                Ok(Step::Key(Head { offset, kind, expires_at: with.expires_at }))
            }
        }
    }

    /// Shows the pieces of the value whose key was just read, each with the bytes read so far.
    ///
    /// # Errors
    /// The first error of `see`, or of the input. A type that cannot be read is
    /// [`Error::UnsupportedPayload`]. Nothing may be read after an error.
    pub fn read_value<E: From<Error>>(
        &mut self,
        kind: ValueType,
        see: &mut impl FnMut(Piece<'_>, u64) -> Result<(), E>,
    ) -> Result<(), E> {
        use ValueType as T;
        let input = &mut self.input;
        match kind {
            T::String => input.string_in_pieces(&mut |bytes, at| see(Piece::Bytes(bytes), at)),
            T::Module => {
                let id = input.plain_length()?;
                module::skip_parts(input)?;
                see(Piece::Module(id), input.offset())
            }
            T::Stream | T::Stream2 | T::Stream3 | T::Stream4 | T::Stream5 => {
                for _ in 0..input.plain_length()? {
                    let node = parse::stream_node(input)?;
                    node.load().ok_or_else(|| input.corrupt("a node of a stream that is none"))?;
                    see(Piece::Node(node), input.offset())?;
                }
                let rest = parse::stream_rest(input, kind, Vec::new())?;
                see(Piece::StreamRest(Box::new(rest)), input.offset())
            }
            T::HashExpiry | T::HashExpiryPreGa => {
                let earliest = parse::earliest_expiry(input, kind)?;
                in_steps(input, see, |input, count| {
                    parse::expiring_fields(input, earliest, count).map(Value::Hash)
                })
            }
            T::ListQuicklistZiplist => in_steps(input, see, |input, count| {
                Ok(Value::List(List::Elements(parse::ziplists(input, count)?)))
            }),
            T::List
            | T::ListQuicklist
            | T::Set
            | T::ZsetText
            | T::ZsetBinary
            | T::Hash
            | T::HashValkeyExpiry => in_steps(input, see, |input, count| {
                Ok(parse::parse_elements(input, kind, count)?.expect("the type has elements"))
            }),
            _ => {
                let value = self.parse_value(kind)?.ok_or(Error::UnsupportedPayload { kind })?;
                show(&value, self.input.offset(), see)
            }
        }
    }
}

/// Reads a count, and then that many elements. Small elements are parsed several at a time.
fn in_steps<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    see: &mut impl FnMut(Piece<'_>, u64) -> Result<(), E>,
    parse: impl Fn(&mut Input<R>, u64) -> Result<Value, Error>,
) -> Result<(), E> {
    let (mut left, mut step) = (input.plain_length()?, 1);
    while left > 0 {
        let (start, count) = (input.offset(), left.min(step));
        let value = parse(input, count)?;
        show(&value, input.offset(), see)?;
        left -= count;
        let each = (input.offset() - start) / count;
        step = if each * STEP_MAX <= STEP_BYTES { STEP_MAX } else { 1 };
    }
    Ok(())
}

/// Shows the elements of a collection that ends at `offset`.
fn show<E: From<Error>>(
    value: &Value,
    offset: u64,
    see: &mut impl FnMut(Piece<'_>, u64) -> Result<(), E>,
) -> Result<(), E> {
    let wrong = |what| E::from(Error::Corrupt { offset, what });
    let mut see = |piece: Piece<'_>| see(piece, offset);
    match value {
        Value::List(List::Elements(texts)) => {
            texts.iter().try_for_each(|text| see(Piece::Element(text)))
        }
        Value::List(List::Nodes(nodes)) => nodes.iter().try_for_each(|node| match node {
            ListNode::Plain(text) => see(Piece::Element(text)),
            ListNode::Packed(blob) => rows(blob, offset, |[text]| see(Piece::Element(text))),
        }),
        Value::Set(Set::Members(texts)) => {
            texts.iter().try_for_each(|text| see(Piece::Member(text)))
        }
        Value::Set(Set::Listpack(blob)) => rows(blob, offset, |[text]| see(Piece::Member(text))),
        Value::Set(Set::Intset(blob)) => {
            let set = IntSet::from_bytes(blob).map_err(|_| wrong("an intset that is none"))?;
            let mut digits = Digits::default();
            set.iter().try_for_each(|number| see(Piece::Member(digits.format(number))))
        }
        Value::SortedSet(SortedSet::Members { members, scores }) => members
            .iter()
            .zip(scores)
            .try_for_each(|(text, score)| see(Piece::Scored(text, *score))),
        Value::SortedSet(SortedSet::Listpack(blob)) => rows(blob, offset, |[member, score]| {
            let score = number::<f64>(score).filter(|score| !score.is_nan());
            see(Piece::Scored(member, score.ok_or_else(|| wrong("a score that is no number"))?))
        }),
        Value::Hash(Hash::Fields { texts, expiries }) => {
            let (mut texts, mut expiries) = (texts.iter(), expiries.iter());
            while let (Some(field), Some(value)) = (texts.next(), texts.next()) {
                see(Piece::Field(field, value, expiries.next().copied().flatten()))?;
            }
            Ok(())
        }
        Value::Hash(Hash::Listpack(blob)) => {
            rows(blob, offset, |[field, value]| see(Piece::Field(field, value, None)))
        }
        Value::Hash(Hash::ExpiringListpack { listpack, .. }) => {
            rows(listpack, offset, |[field, value, at]| {
                let at = number::<u64>(at).ok_or_else(|| wrong("an expiry that is no time"))?;
                see(Piece::Field(field, value, (at > 0).then_some(Millis(at))))
            })
        }
        Value::String(_) | Value::Stream(_) => unreachable!("these are read in their own way"),
    }
}

/// Shows the elements of a listpack as texts, `N` at a time.
fn rows<const N: usize, E: From<Error>>(
    blob: &[u8],
    offset: u64,
    mut see: impl FnMut([&[u8]; N]) -> Result<(), E>,
) -> Result<(), E> {
    let wrong =
        || Error::Corrupt { offset, what: "a listpack that is none, or has a part missing" };
    let listpack = Listpack::from_bytes(blob).map_err(|_| wrong())?;
    let mut elements = listpack.iter().peekable();
    let mut digits: [Digits; N] = std::array::from_fn(|_| Digits::default());
    while elements.peek().is_some() {
        let mut row: [&[u8]; N] = [&[]; N];
        for (text, digits) in row.iter_mut().zip(&mut digits) {
            *text = elements.next().ok_or_else(wrong)?.text(digits);
        }
        see(row)?;
    }
    Ok(())
}

fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

impl StreamNode {
    /// Its entries that are not deleted, each with field, value, field, value …; `None` if the node
    /// is corrupt.
    pub fn entries(&self) -> Option<Vec<(StreamId, Strings)>> {
        let stream = self.load()?;
        let mut digits = Digits::default();
        let entries = stream.entries.range(StreamId::MIN, StreamId::MAX).map(|entry| {
            let mut texts = Strings::new();
            let elements = entry.pairs().flat_map(<[Element<'_>; 2]>::from);
            elements.for_each(|element| texts.push(element.text(&mut digits)));
            (entry.id, texts)
        });
        Some(entries.collect())
    }

    /// A stream of this node alone.
    fn load(&self) -> Option<tessera_collections::Stream> {
        let mut loader = StreamLoader::default();
        loader.node(self.id, &self.listpack).ok()?;
        loader.finish(StreamHistory { len: 0, last_id: StreamId::MAX, counters: None }).ok()
    }
}
