//! Variable-length integers (LEB128), and numbers in text.

pub(crate) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Takes a number off the front. `None` if the bytes end first.
#[inline]
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    let mut shift = 0;
    while shift < 64 {
        let (&byte, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
    None
}

/// Appends bytes behind their length.
pub(crate) fn put_counted(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[inline]
pub(crate) fn take_counted<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(take_varint(bytes)?).ok()?;
    bytes.split_off(..len)
}

/// A decimal number or an infinity, but not NaN.
pub(crate) fn parse_float(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// An integer. As in Redis, it may be written as a float, such as `5000.0` or `1e3`.
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let range = i64::MIN as f64..i64::MAX as f64;
    let whole = || parse_float(text).filter(|it| it.fract() == 0.0 && range.contains(it));
    str::from_utf8(text).ok()?.parse().ok().or_else(|| whole().map(|number| number as i64))
}

pub(crate) fn parse_count(text: &[u8]) -> Option<usize> {
    str::from_utf8(text).ok()?.parse().ok().or_else(|| parse_integer(text)?.try_into().ok())
}

/// The value that a table has for a name, in any case.
pub(crate) fn named<T: Copy>(table: &[(&str, T)], name: &[u8]) -> Option<T> {
    table.iter().find(|(it, _)| it.as_bytes().eq_ignore_ascii_case(name)).map(|&(_, value)| value)
}
