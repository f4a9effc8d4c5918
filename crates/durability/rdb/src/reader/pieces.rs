//! Reading a value piece by piece, so that memory does not depend on its size.
//!
//! Every encoding of a type gives the same pieces. The largest thing held at once is one listpack,
//! or the consumer groups of one stream.

use crate::array;
use std::io::Read;
use tessera_collections::module::{Items, ModuleId};

use tessera_collections::{Digits, Element, IntSet, Listpack, StreamHistory, StreamLoader};
use tessera_slot::Millis;

use super::{Attributes, Item, Next, Reader};
use crate::error::Error;
use crate::format::{ValueType, list_node};
use crate::input::Input;
use crate::module;
use crate::value::{
    Hash, List, Set, SortedSet, Stream, StreamId, StreamNode, Strings, Value, parse,
};

/// The longest element that is held, in bytes.
const HELD_MAX: u64 = 256 * 1024;

/// The key or item that [`Reader::next_key`] has read.
#[derive(Clone, PartialEq, Debug)]
pub enum Step {
    /// A key. [`Reader::read_value`] must be called next.
    Key(Head),
    /// Anything but an entry.
    Item(Item),
}

/// The attributes of an entry, which precede its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    /// Where its type stands in the input, in bytes.
    pub offset: u64,
    /// How its value is stored.
    pub kind: ValueType,
    /// When it expires, as in [`crate::Entry`].
    pub expires_at: Option<Millis>,
}

/// An element of a collection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Text<'a> {
    /// Its bytes.
    Held(&'a [u8]),
    /// It is too long to hold. It has been checked, and stands in the input as a string.
    Skipped {
        /// The offset of that string.
        start: u64,
        /// The offset behind it.
        end: u64,
        /// The element's length in bytes, unpacked.
        len: u64,
    },
}

impl Text<'_> {
    /// Its length in bytes.
    pub fn size(self) -> u64 {
        match self {
            Text::Held(bytes) => bytes.len() as u64,
            Text::Skipped { len, .. } => len,
        }
    }
}

/// A piece of a value.
#[derive(Debug)]
pub enum Piece<'a> {
    /// The next bytes of a string or a bitmap. An empty string has one piece.
    Bytes(&'a [u8]),
    /// The next element of a list.
    Element(Text<'a>),
    /// A member of a set.
    Member(Text<'a>),
    /// A member of a sorted set, and its score.
    Scored(Text<'a>, f64),
    /// A field of a hash, its value, and when it expires.
    Field(Text<'a>, Text<'a>, Option<Millis>),
    /// The next node of a stream. It has been checked.
    Node(StreamNode),
    /// The last piece of a stream: all but its nodes.
    StreamRest(Box<Stream>),
    /// A module's value or an array, which has been skipped: the id of its type.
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

    /// Reads the module value or the array whose key was just read. It has items if it `is_wanted`.
    ///
    /// # Errors
    /// The error of the input.
    pub fn read_module(
        &mut self,
        kind: ValueType,
        is_wanted: &dyn Fn(ModuleId) -> bool,
    ) -> Result<(ModuleId, Option<Items>), Error> {
        let input = &mut self.input;
        let is_array = kind == ValueType::Array;
        let id = if is_array { ModuleId::ARRAY } else { ModuleId(input.plain_length()?) };
        let items = match (is_array, is_wanted(id)) {
            (true, true) => Some(array::parse(input)?),
            (true, false) => array::skip(input).map(|()| None)?,
            (false, true) => Some(module::parse_items(input)?),
            (false, false) => module::skip_parts(input).map(|()| None)?,
        };
        Ok((id, items))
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
            T::Module | T::Array => {
                let (id, _) = self.read_module(kind, &|_| false)?;
                see(Piece::Module(id.0), self.offset())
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
            T::ListQuicklistZiplist => (0..input.plain_length()?).try_for_each(|_| {
                let node = Value::List(List::Elements(parse::ziplists(input, 1)?));
                show(&node, input.offset(), see)
            }),
            T::List
            | T::ListQuicklist
            | T::Set
            | T::ZsetText
            | T::ZsetBinary
            | T::Hash
            | T::HashExpiry
            | T::HashExpiryPreGa
            | T::HashValkeyExpiry => elements(input, kind, see),
            _ => {
                let value = self.parse_value(kind)?.ok_or(Error::UnsupportedPayload { kind })?;
                show(&value, self.input.offset(), see)
            }
        }
    }
}

/// Reads a value that is a count and its elements.
fn elements<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    kind: ValueType,
    see: &mut impl FnMut(Piece<'_>, u64) -> Result<(), E>,
) -> Result<(), E> {
    use ValueType as T;
    let is_redis_form = matches!(kind, T::HashExpiry | T::HashExpiryPreGa);
    let earliest = if is_redis_form { parse::earliest_expiry(input, kind)? } else { None };
    let (mut first, mut second) = (Vec::new(), Vec::new());
    for _ in 0..input.plain_length()? {
        if kind == T::ListQuicklist && parse::list_node_kind(input)? == list_node::PACKED {
            let (blob, offset) = (input.listpack()?, input.offset());
            rows(&blob, offset, |[text]| see(Piece::Element(Text::Held(text)), offset))?;
            continue;
        }
        let expiry = if is_redis_form { parse::field_expiry(input, earliest)? } else { None };
        let element = text(input, &mut first)?;
        let piece = match kind {
            T::List | T::ListQuicklist => Piece::Element(element),
            T::Set => Piece::Member(element),
            T::ZsetText | T::ZsetBinary => {
                let read =
                    if kind == T::ZsetText { parse::text_score } else { parse::binary_score };
                let score = read(input)?;
                Piece::Scored(element, parse::number(input, score)?)
            }
            T::HashValkeyExpiry => {
                Piece::Field(element, text(input, &mut second)?, parse::valkey_expiry(input)?)
            }
            _ => Piece::Field(element, text(input, &mut second)?, expiry),
        };
        see(piece, input.offset())?;
    }
    Ok(())
}

/// Reads an element into `buffer`, or past it if it is long.
fn text<'a, R: Read>(input: &mut Input<R>, buffer: &'a mut Vec<u8>) -> Result<Text<'a>, Error> {
    let (start, mut len) = (input.offset(), 0);
    buffer.clear();
    input.string_in_pieces(&mut |bytes, _| {
        len += bytes.len() as u64;
        if len <= HELD_MAX {
            buffer.extend_from_slice(bytes);
        }
        Ok::<(), Error>(())
    })?;
    let skipped = Text::Skipped { start, end: input.offset(), len };
    Ok(if len <= HELD_MAX { Text::Held(buffer) } else { skipped })
}

/// Shows the pieces of a value that was read whole and ends at `offset`.
fn show<E: From<Error>>(
    value: &Value,
    offset: u64,
    see: &mut impl FnMut(Piece<'_>, u64) -> Result<(), E>,
) -> Result<(), E> {
    use Text::Held;
    let wrong = |what| E::from(Error::Corrupt { offset, what });
    let mut see = |piece: Piece<'_>| see(piece, offset);
    match value {
        Value::Bitmap(bitmap) => bitmap.pieces(|bytes| see(Piece::Bytes(bytes))),
        Value::Set(Set::Members(texts)) => {
            texts.iter().try_for_each(|text| see(Piece::Member(Held(text))))
        }
        Value::List(List::Elements(texts)) => {
            texts.iter().try_for_each(|text| see(Piece::Element(Held(text))))
        }
        Value::Set(Set::Listpack(blob)) => {
            rows(blob, offset, |[text]| see(Piece::Member(Held(text))))
        }
        Value::Set(Set::Intset(blob)) => {
            let set = IntSet::from_bytes(blob).map_err(|_| wrong("an intset that is none"))?;
            let mut digits = Digits::default();
            set.iter().try_for_each(|number| see(Piece::Member(Held(digits.format(number)))))
        }
        Value::SortedSet(SortedSet::Members { members, scores }) => members
            .iter()
            .zip(scores)
            .try_for_each(|(text, score)| see(Piece::Scored(Held(text), *score))),
        Value::SortedSet(SortedSet::Listpack(blob)) => rows(blob, offset, |[member, score]| {
            let score = number::<f64>(score).filter(|score| !score.is_nan());
            see(Piece::Scored(
                Held(member),
                score.ok_or_else(|| wrong("a score that is no number"))?,
            ))
        }),
        Value::Hash(Hash::Fields { texts, .. }) => {
            let mut texts = texts.iter();
            while let (Some(field), Some(value)) = (texts.next(), texts.next()) {
                see(Piece::Field(Held(field), Held(value), None))?;
            }
            Ok(())
        }
        Value::Hash(Hash::Listpack(blob)) => {
            rows(blob, offset, |[field, value]| see(Piece::Field(Held(field), Held(value), None)))
        }
        Value::Hash(Hash::ExpiringListpack { listpack, .. }) => {
            rows(listpack, offset, |[field, value, at]| {
                let at = number::<u64>(at).ok_or_else(|| wrong("an expiry that is no time"))?;
                see(Piece::Field(Held(field), Held(value), (at > 0).then_some(Millis(at))))
            })
        }
        Value::String(_) | Value::Stream(_) | Value::Module(..) | Value::List(List::Nodes(_)) => {
            unreachable!("these are never read whole")
        }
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
