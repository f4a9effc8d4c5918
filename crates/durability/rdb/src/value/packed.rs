//! Small values without an allocation of their own.

use std::io::Read;
use std::ops::Range;

use super::parse::{list_node_kind, list_nodes};
use super::{Hash, List, ListNode, Set, SortedSet, Value};
use crate::error::Error;
use crate::format::{ValueType, list_node, special};
use crate::input::{Input, Length};

/// A string or blob up to this length, in bytes, is appended to the caller's buffer. Copying a
/// longer one costs more than an allocation.
const SHORT: u64 = 2048;

/// A value that has been read into a buffer of the caller, if it is small.
#[derive(Clone, PartialEq, Debug)]
pub enum PackedValue {
    /// A string, an intset or a listpack, which stands in the buffer. The type is
    /// [`ValueType::String`], [`ValueType::SetIntset`], one of the listpacks without expiries, or
    /// [`ValueType::ListQuicklist`] for a list of one listpack.
    Blob(ValueType, Range<usize>),
    /// Any other value.
    Plain(Value),
}

/// Reads a value of a type that can be small, and then appends it to `texts`. `None`: it is of
/// another type, and nothing was read.
pub(crate) fn parse_packed<R: Read>(
    input: &mut Input<R>,
    kind: ValueType,
    texts: &mut Vec<u8>,
) -> Result<Option<PackedValue>, Error> {
    use ValueType as T;
    match kind {
        T::String | T::SetIntset | T::SetListpack | T::ZsetListpack | T::HashListpack => {
            parse_blob(input, kind, texts).map(Some)
        }
        T::ListQuicklist => parse_list(input, texts).map(Some),
        _ => Ok(None),
    }
}

fn plain(kind: ValueType, bytes: Vec<u8>) -> Value {
    match kind {
        ValueType::SetIntset => Value::Set(Set::Intset(bytes)),
        ValueType::SetListpack => Value::Set(Set::Listpack(bytes)),
        ValueType::ZsetListpack => Value::SortedSet(SortedSet::Listpack(bytes)),
        ValueType::HashListpack => Value::Hash(Hash::Listpack(bytes)),
        ValueType::ListQuicklist => Value::List(List::Nodes(vec![ListNode::Packed(bytes)])),
        _ => Value::String(bytes),
    }
}

fn parse_blob<R: Read>(
    input: &mut Input<R>,
    kind: ValueType,
    texts: &mut Vec<u8>,
) -> Result<PackedValue, Error> {
    let length = input.length()?;
    let is_short = match length {
        Length::Plain(len) => len <= SHORT,
        // A number. What is compressed has memory of its own in any case.
        Length::Special(encoding) => encoding != special::LZF,
    };
    let start = texts.len();
    if is_short {
        input.append_text(length, texts)?;
    } else {
        let mut bytes = Vec::new();
        input.append_text(length, &mut bytes)?;
        if bytes.len() as u64 > SHORT {
            if !matches!(kind, ValueType::String | ValueType::SetIntset) {
                bytes = input.standard_listpack(bytes);
            }
            return Ok(PackedValue::Plain(plain(kind, bytes)));
        }
        texts.extend_from_slice(&bytes);
    }
    Ok(PackedValue::Blob(kind, start..texts.len()))
}

/// A list of one listpack is a blob.
fn parse_list<R: Read>(input: &mut Input<R>, texts: &mut Vec<u8>) -> Result<PackedValue, Error> {
    let count = input.plain_length()?;
    if count != 1 {
        return Ok(PackedValue::Plain(Value::List(List::Nodes(list_nodes(input, count)?))));
    }
    match list_node_kind(input)? {
        list_node::PACKED => parse_blob(input, ValueType::ListQuicklist, texts),
        _ => {
            let nodes = vec![ListNode::Plain(input.string()?)];
            Ok(PackedValue::Plain(Value::List(List::Nodes(nodes))))
        }
    }
}
