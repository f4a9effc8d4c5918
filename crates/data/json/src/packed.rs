//! Small values as bytes. Each begins with a tag, which tells its size.
//!
//! | tag | value | behind the tag |
//! | --- | --- | --- |
//! | `00`-`7f` | a string of that length | its bytes |
//! | `80`-`bf` | an integer from 0 to 63 | |
//! | `c0`-`c7` | an array | the low byte of an 11-bit length; its values |
//! | `c8`-`cf` | an object | the same; a string before each value |
//! | `d0`-`d7` | a string | the same; its bytes |
//! | `d8`-`df` | an integer | 1 to 8 bytes, little-endian |
//! | `e0`-`ef` | a float with 0 to 7 decimal places | its digits as `i16`, from `e8` on as `i32` |
//! | `f0`-`f6` | see the constants | |
//!
//! A packed value has no link in it. Only the chunks of large values have links.

use crate::document::Edit;
use crate::node::Form;
use crate::{Number, Shape};
use smallvec::SmallVec;
use std::ops::Range;

/// The bytes of a packed value at most.
pub(crate) const PACKED_MAX: usize = 1024;
/// The bytes before the content of an array or object.
pub(crate) const HEADER: usize = 2;

const SMALL: u8 = 0x80;
const ARRAY: u8 = 0xc0;
const OBJECT: u8 = 0xc8;
const STRING: u8 = 0xd0;
const INTEGER: u8 = 0xd8;
const SHORT_DECIMAL: u8 = 0xe0;
const DECIMAL: u8 = 0xe8;
pub(crate) const NULL: u8 = 0xf0;
pub(crate) const FALSE: u8 = 0xf1;
pub(crate) const TRUE: u8 = 0xf2;
/// A `u64` follows.
const UNSIGNED: u8 = 0xf3;
/// An `f64` follows.
const FLOAT: u8 = 0xf4;
/// The value is the chunk's next link.
pub(crate) const LINK: u8 = 0xf5;
/// A `u64` and as many bytes follow. Only a name in a chunk is that long.
const LONG_NAME: u8 = 0xf6;

const POWERS_OF_TEN: [f64; 8] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7];

#[inline]
fn behind_tag<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *bytes[1..].first_chunk().expect("a tag has its bytes behind it")
}

/// The size of a value by its tag, or 0 if a length follows the tag.
static SIZES: [u8; 256] = {
    let (mut sizes, mut at) = ([0; 256], 0);
    while at < sizes.len() {
        sizes[at] = match at as u8 {
            len @ ..SMALL => 1 + len,
            ARRAY..INTEGER | LONG_NAME => 0,
            tag @ INTEGER..SHORT_DECIMAL => 2 + (tag & 7),
            SHORT_DECIMAL..DECIMAL => 3,
            DECIMAL..NULL => 5,
            UNSIGNED | FLOAT => 9,
            SMALL..ARRAY | NULL.. => 1,
        };
        at += 1;
    }
    sizes
};

/// The size of the value at the beginning. A search spends most of its time here.
#[inline(always)]
pub(crate) fn size(bytes: &[u8]) -> usize {
    let tag = bytes[0];
    if tag < SMALL {
        return 1 + usize::from(tag);
    }
    match SIZES[usize::from(tag)] {
        0 if tag == LONG_NAME => long_name_size(bytes),
        0 => HEADER + (usize::from(tag & 7) << 8 | usize::from(bytes[1])),
        size => size.into(),
    }
}

#[cold]
fn long_name_size(bytes: &[u8]) -> usize {
    9 + u64::from_le_bytes(behind_tag(bytes)) as usize
}

/// The string at the beginning, and the bytes behind it.
#[inline(always)]
pub(crate) fn string(bytes: &[u8]) -> (&[u8], &[u8]) {
    let tag = bytes[0];
    if tag < SMALL {
        return bytes[1..].split_at(tag.into());
    }
    let header = if tag == LONG_NAME { 9 } else { HEADER };
    bytes[header..].split_at(size(bytes) - header)
}

#[inline]
pub(crate) fn is_object(bytes: &[u8]) -> bool {
    bytes[0] & !7 == OBJECT
}

#[inline]
pub(crate) fn is_array(bytes: &[u8]) -> bool {
    bytes[0] & !7 == ARRAY
}

#[inline]
pub(crate) fn shape(bytes: &[u8]) -> Shape<'_> {
    let tag = bytes[0];
    let decimal = |digits: f64| Number::Float(digits / POWERS_OF_TEN[usize::from(tag & 7)]);
    Shape::Number(match tag {
        ..SMALL | STRING..INTEGER => return Shape::String(string(bytes).0),
        ARRAY..OBJECT => return Shape::Array,
        OBJECT..STRING => return Shape::Object,
        NULL => return Shape::Null,
        FALSE | TRUE => return Shape::Bool(tag == TRUE),
        SMALL..ARRAY => Number::Integer((tag - SMALL).into()),
        INTEGER..SHORT_DECIMAL => {
            let (high, low) = bytes[1..size(bytes)].split_last().expect("it has a byte");
            let shift_in = |integer: i64, byte: &u8| integer << 8 | i64::from(*byte);
            Number::Integer(low.iter().rfold(i64::from(*high as i8), shift_in))
        }
        SHORT_DECIMAL..DECIMAL => decimal(i16::from_le_bytes(behind_tag(bytes)).into()),
        DECIMAL..NULL => decimal(i32::from_le_bytes(behind_tag(bytes)).into()),
        UNSIGNED => Number::Unsigned(u64::from_le_bytes(behind_tag(bytes))),
        FLOAT => Number::Float(f64::from_le_bytes(behind_tag(bytes))),
        _ => unreachable!("a packed value has no link and no long name"),
    })
}

/// The header of an array or object with `len` bytes of content.
pub(crate) fn header(is_object: bool, len: usize) -> [u8; HEADER] {
    debug_assert!(len <= PACKED_MAX);
    [if is_object { OBJECT } else { ARRAY } | (len >> 8) as u8, len as u8]
}

/// The bytes before a string of this length.
#[inline]
pub(crate) fn string_header(len: usize) -> SmallVec<u8, 16> {
    match len {
        ..0x80 => SmallVec::from([len as u8]),
        0x80..0x800 => SmallVec::from([STRING | (len >> 8) as u8, len as u8]),
        _ => std::iter::once(LONG_NAME).chain((len as u64).to_le_bytes()).collect(),
    }
}

pub(crate) fn put_number(out: &mut Vec<u8>, number: Number) {
    let mut put = |tag: u8, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match number {
        Number::Integer(small @ 0..64) => put(SMALL + small as u8, &[]),
        Number::Integer(integer) => {
            let more = (64 - (integer ^ (integer >> 63)).leading_zeros() as u8) / 8;
            put(INTEGER + more, &integer.to_le_bytes()[..=more.into()]);
        }
        Number::Unsigned(integer) => put(UNSIGNED, &integer.to_le_bytes()),
        Number::Float(float) => match as_decimal(float) {
            Some((places, digits)) => match i16::try_from(digits) {
                Ok(digits) => put(SHORT_DECIMAL + places, &digits.to_le_bytes()),
                Err(_) => put(DECIMAL + places, &digits.to_le_bytes()),
            },
            None => put(FLOAT, &float.to_le_bytes()),
        },
    }
}

/// The decimal places and the digits that give exactly this float.
fn as_decimal(float: f64) -> Option<(u8, i32)> {
    (0..).zip(POWERS_OF_TEN).find_map(|(places, power)| {
        let digits = (float * power + 0.5_f64.copysign(float)) as i32;
        ((f64::from(digits) / power).to_bits() == float.to_bits()).then_some((places, digits))
    })
}

/// The offset behind `count` items, which are names or values.
#[inline]
pub(crate) fn skip(bytes: &[u8], offset: usize, count: usize) -> usize {
    (0..count).fold(offset, |offset, _| offset + size(&bytes[offset..]))
}

/// Replaces a range of bytes by some parts. The vector keeps little spare room.
pub(crate) fn splice(bytes: &mut Vec<u8>, range: Range<usize>, parts: &[&[u8]]) {
    let (old_len, added) = (bytes.len(), parts.iter().map(|part| part.len()).sum::<usize>());
    if added != range.len() {
        let len = old_len + added - range.len();
        bytes.reserve_exact(len.saturating_sub(old_len));
        bytes.resize(len.max(old_len), 0);
        bytes.copy_within(range.end..old_len, range.start + added);
        bytes.truncate(len);
        fit(bytes);
    }
    let mut at = range.start;
    for part in parts {
        bytes[at..at + part.len()].copy_from_slice(part);
        at += part.len();
    }
}

/// Gives spare room back. It copies, since a block that shrinks a little stays as it is.
pub(crate) fn fit(bytes: &mut Vec<u8>) {
    if bytes.capacity() > bytes.len() + bytes.len() / 8 + 16 {
        *bytes = bytes.as_slice().to_vec();
    }
}

/// Edits the packed value at `start`. Returns false, with nothing changed, if the result would be
/// too large to be packed.
pub(crate) fn edit(bytes: &mut Vec<u8>, start: usize, place: &[u32], edit: &Edit<'_>) -> bool {
    let items = |offset: usize| 1 + usize::from(is_object(&bytes[offset..]));
    let mut around = SmallVec::<usize, 8>::new();
    let mut offset = start;
    for &position in place {
        around.push(offset);
        offset = skip(bytes, offset + HEADER, (position as usize + 1) * items(offset) - 1);
    }
    let entry = |position: usize| skip(bytes, offset + HEADER, position * items(offset));
    let (range, name, form) = match edit {
        Edit::Replace(new) => (offset..skip(bytes, offset, 1), None, new.0),
        Edit::Insert(position, name, new) => {
            let at = entry(*position);
            (at..at, (items(offset) == 2).then_some(*name), new.0)
        }
        Edit::Remove(range) => (entry(range.start)..entry(range.end), None, Form::Packed(&[])),
    };
    let Form::Packed(value) = form else { return false };
    if !matches!(edit, Edit::Replace(_)) {
        around.push(offset);
    }
    let name_header = name.map(|name| string_header(name.len())).unwrap_or_default();
    let parts = [&name_header[..], name.unwrap_or_default(), value];
    let added = parts.iter().map(|part| part.len()).sum::<usize>();
    if size(&bytes[start..]) + added - range.len() > PACKED_MAX {
        return false;
    }
    for offset in around {
        let container = &mut bytes[offset..];
        let new = header(is_object(container), size(container) - HEADER + added - range.len());
        container[..HEADER].copy_from_slice(&new);
    }
    splice(bytes, range, &parts);
    true
}
