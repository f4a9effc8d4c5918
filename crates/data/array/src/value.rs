//! The forms in which elements are stored.

use tessera_collections::{Digits, DoubleText, canonical_integer, parse_double};
use tessera_resp::Reply;

/// The longest text that may be stored as a number.
const NUMBER_BYTES_MAX: usize = 26;

/// An element. Clients see only its text.
///
/// The texts that become numbers are those that Redis stores as numbers. That shows in RDB files,
/// and in AROP, which reads other texts with more precision than a double has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Value<'a> {
    Text(&'a [u8]),
    /// An integer of 62 bits.
    Integer(i64),
    /// A double whose two lowest bits are zero.
    Double(f64),
}

impl<'a> Value<'a> {
    /// The form of a text.
    #[inline]
    pub(crate) fn of(text: &'a [u8]) -> Value<'a> {
        if text.len() > NUMBER_BYTES_MAX || !matches!(text, [b'-' | b'0'..=b'9', ..]) {
            return Value::Text(text);
        }
        match canonical_integer(text) {
            Some(number) if number << 2 >> 2 == number => Value::Integer(number),
            _ => as_double(text).map_or(Value::Text(text), Value::Double),
        }
    }

    /// Shows its text.
    #[inline]
    pub(crate) fn with_text<R>(self, see: impl FnOnce(&[u8]) -> R) -> R {
        let mut digits = Digits::default();
        let mut buffer;
        see(match self {
            Value::Text(text) => text,
            Value::Integer(number) => digits.format(number),
            Value::Double(number) => {
                buffer = [0; 34];
                double_text(number, &mut buffer)
            }
        })
    }

    /// Whether both have the same text. A text has only one form.
    #[inline]
    pub(crate) fn is_same(self, other: Value<'_>) -> bool {
        match (self, other) {
            (Value::Text(a), Value::Text(b)) => a == b,
            (Value::Integer(a), Value::Integer(b)) => a == b,
            (Value::Double(a), Value::Double(b)) => a.to_bits() == b.to_bits(),
            _ => false,
        }
    }

    /// Replies with its text.
    pub(crate) fn reply(self, reply: &mut Reply) {
        self.with_text(|text| reply.bulk(text));
    }
}

/// The double that stands for exactly this text.
fn as_double(text: &[u8]) -> Option<f64> {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    if !unsigned.iter().all(|byte| matches!(byte, b'.' | b'0'..=b'9')) {
        return None;
    }
    let number = parse_double(text)?;
    (number.to_bits() & 3 == 0 && double_text(number, &mut [0; 34]) == text).then_some(number)
}

/// The shortest text of a double. A whole number ends with `.0`.
fn double_text(number: f64, buffer: &mut [u8; 34]) -> &[u8] {
    let mut shortest = DoubleText::default();
    let shortest = shortest.format(number).as_bytes();
    let mut len = shortest.len();
    buffer[..len].copy_from_slice(shortest);
    if shortest.iter().all(|byte| matches!(byte, b'-' | b'0'..=b'9')) {
        buffer[len..len + 2].copy_from_slice(b".0");
        len += 2;
    }
    &buffer[..len]
}
