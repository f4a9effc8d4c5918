//! From CBOR (RFC 8949) to a document, as far as Redis 8.8 writes it.
//!
//! All lengths are definite. An array of numbers may be a typed array (RFC 8746): a tag, and the
//! numbers as a byte string.

use crate::build::Builder;
use crate::number::power_of_two;
use crate::{Digits, Document, Limits, Number, Precision};

/// Redis' own tag for an array of bfloat16.
const BF16_ARRAY: u64 = 0x10000;

impl Document {
    /// Reads CBOR. Returns `None` if it is malformed, too deep, or has no equal in JSON.
    pub fn from_cbor(bytes: &[u8]) -> Option<Document> {
        let builder = Builder::new(bytes.len(), Limits::STORED.depth);
        let mut reader = Reader { bytes, builder };
        reader.value()?;
        reader.bytes.is_empty().then(|| reader.builder.finish())
    }
}

struct Reader<'a> {
    bytes: &'a [u8],
    builder: Builder,
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: u64) -> Option<&'a [u8]> {
        self.bytes.split_off(..usize::try_from(len).ok()?)
    }

    /// The major type, the additional information and the argument of an item.
    fn head(&mut self) -> Option<(u8, u8, u64)> {
        let first = self.take(1)?[0];
        let (major, information) = (first >> 5, first & 31);
        let argument = match information {
            ..24 => information.into(),
            24..28 => big_endian(self.take(1 << (information - 24))?.iter()),
            _ => return None,
        };
        Some((major, information, argument))
    }

    fn text(&mut self, len: u64) -> Option<&'a str> {
        str::from_utf8(self.take(len)?).ok()
    }

    fn value(&mut self) -> Option<()> {
        match self.head()? {
            (0, _, integer) => self.builder.number(Number::of_integer(integer.into())?),
            (1, _, integer) => self.builder.number(Number::of_integer(-1 - i128::from(integer))?),
            (3, _, len) => {
                let text = self.text(len)?;
                self.builder.string(text);
            }
            (major @ (4 | 5), _, count) => self.container(major == 5, count)?,
            (6, _, tag) => self.typed_array(tag)?,
            (7, simple @ (20 | 21), _) => self.builder.boolean(simple == 21),
            (7, 22, _) => self.builder.null(),
            (7, 25, bits) => self.float(Precision::F16, bits, Precision::F64),
            (7, 26, bits) => self.float(Precision::F32, bits, Precision::F64),
            (7, 27, bits) => self.float(Precision::F64, bits, Precision::F64),
            _ => return None,
        }
        Some(())
    }

    fn container(&mut self, is_object: bool, count: u64) -> Option<()> {
        let open = self.builder.open(is_object).ok()?;
        for _ in 0..count {
            if is_object {
                let (3, _, len) = self.head()? else { return None };
                let name = self.text(len)?;
                self.builder.name(name);
            }
            self.value()?;
        }
        self.builder.close(open);
        Some(())
    }

    /// Adds a float of the type `stored`, with the digits that the type `shown` has.
    fn float(&mut self, stored: Precision, bits: u64, shown: Precision) {
        let float = match stored {
            Precision::F16 => half(bits),
            Precision::BF16 => f32::from_bits((bits as u32) << 16).into(),
            Precision::F32 => f32::from_bits(bits as u32).into(),
            Precision::F64 => f64::from_bits(bits),
        };
        match shown.narrow(float, Digits::AsRedis) {
            Some(float) => self.builder.number(Number::Float(float)),
            // JSON has no infinity and no NaN.
            None => self.builder.null(),
        }
    }

    /// The low bits of the tag are: float, signed, little-endian, and two for the width.
    fn typed_array(&mut self, tag: u64) -> Option<()> {
        let (width, precision) = match tag {
            64..=75 | 77..=79 => (1 << (tag & 3), None),
            80 | 84 => (2, Some(Precision::F16)),
            81 | 85 => (4, Some(Precision::F32)),
            82 | 86 => (8, Some(Precision::F64)),
            BF16_ARRAY => (2, Some(Precision::BF16)),
            _ => return None,
        };
        let (2, _, len) = self.head()? else { return None };
        let numbers = self.take(len).filter(|bytes| bytes.len() % width == 0)?;
        let open = self.builder.open(false).ok()?;
        for bytes in numbers.chunks(width) {
            let is_little = tag & 4 != 0 || tag == BF16_ARRAY;
            let bits =
                if is_little { big_endian(bytes.iter().rev()) } else { big_endian(bytes.iter()) };
            let unused = 64 - 8 * width;
            match precision {
                Some(precision) => self.float(precision, bits, precision),
                None if tag & 8 == 0 => self.builder.number(Number::of_integer(bits.into())?),
                None => self.builder.number(Number::Integer((bits << unused) as i64 >> unused)),
            }
        }
        self.builder.close(open);
        Some(())
    }
}

fn big_endian<'a>(bytes: impl Iterator<Item = &'a u8>) -> u64 {
    bytes.fold(0, |number, &byte| number << 8 | u64::from(byte))
}

/// The value of an IEEE 754 binary16.
fn half(bits: u64) -> f64 {
    let (exponent, fraction) = ((bits >> 10 & 31) as i32, (bits & 1023) as f64);
    let magnitude = match exponent {
        0 => fraction * power_of_two(-24),
        31 => f64::NAN,
        _ => (fraction + 1024.0) * power_of_two(exponent - 25),
    };
    if bits & 0x8000 == 0 { magnitude } else { -magnitude }
}
