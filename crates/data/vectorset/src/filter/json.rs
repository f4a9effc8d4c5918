//! Finding a field in the text of a JSON object, without building a tree.
//!
//! Attributes are stored unchecked. As in Redis, the text is read only up to the end of the first
//! field with the name, other values are checked just enough to skip them, and names are compared
//! as they are written.

use super::{Value, take_byte, take_quoted, take_while};
use std::borrow::Cow;
use tessera_collections::parse_double_lossy;

/// The deepest nesting of arrays in a field that a filter can use.
const DEPTH_MAX: usize = 32;

/// The value of a top-level field; `None` if it is missing, malformed or has an object in it.
pub(super) fn field<'a>(mut text: &'a [u8], name: &[u8]) -> Option<Value<'a>> {
    let rest = &mut text;
    let mut separator = b'{';
    while take_byte(rest, separator) && peek(rest)? == b'"' {
        let key = take_quoted(rest)?;
        if !take_byte(rest, b':') {
            break;
        }
        if key == name {
            return take_value(rest, 0);
        }
        skip_value(rest)?;
        separator = b',';
    }
    None
}

/// Whether a valid array has an item that equals `wanted`.
pub(super) fn array_contains(mut array: &[u8], wanted: &Value<'_>) -> bool {
    let mut is_found = false;
    take_array(&mut array, 0, &mut |item| is_found |= item.equals(wanted));
    is_found
}

/// Skips spaces, and returns the next byte.
fn peek(rest: &mut &[u8]) -> Option<u8> {
    *rest = rest.trim_ascii_start();
    rest.first().copied()
}

fn take_value<'a>(rest: &mut &'a [u8], depth: usize) -> Option<Value<'a>> {
    match peek(rest)? {
        b'"' => take_quoted(rest).map(|text| Value::Text(unescape(text))),
        b'[' if depth < DEPTH_MAX => {
            let start = *rest;
            take_array(rest, depth, &mut |_| {})?;
            Some(Value::Array(&start[..start.len() - rest.len()]))
        }
        b'0'..=b'9' | b'-' | b'+' => parse_double_lossy(take_number(rest)).map(Value::Number),
        _ => take_word(rest),
    }
}

fn take_array(rest: &mut &[u8], depth: usize, see: &mut dyn FnMut(Value<'_>)) -> Option<()> {
    take_byte(rest, b'[');
    if take_byte(rest, b']') {
        return Some(());
    }
    loop {
        see(take_value(rest, depth + 1)?);
        if !take_byte(rest, b',') {
            return take_byte(rest, b']').then_some(());
        }
    }
}

fn take_number<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    take_while(rest, |byte| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E'))
}

fn take_word(rest: &mut &[u8]) -> Option<Value<'static>> {
    match take_while(rest, |byte| !byte.is_ascii_whitespace() && !b",]}".contains(byte)) {
        b"true" => Some(Value::Number(1.0)),
        b"false" => Some(Value::Number(0.0)),
        b"null" => Some(Value::Null),
        _ => None,
    }
}

fn skip_value(rest: &mut &[u8]) -> Option<()> {
    match peek(rest)? {
        b'"' => take_quoted(rest).map(drop),
        b'[' => skip_nested(rest, b'[', b']'),
        b'{' => skip_nested(rest, b'{', b'}'),
        b't' | b'f' | b'n' => take_word(rest).map(drop),
        _ => (!take_number(rest).is_empty()).then_some(()),
    }
}

fn skip_nested(rest: &mut &[u8], open: u8, close: u8) -> Option<()> {
    let mut depth = 0_usize;
    loop {
        let byte = *rest.first()?;
        if byte == b'"' {
            take_quoted(rest)?;
            continue;
        }
        *rest = &rest[1..];
        depth = depth + usize::from(byte == open) - usize::from(byte == close);
        if depth == 0 {
            return Some(());
        }
    }
}

/// Redis knows `\n`, `\r` and `\t`. Before anything else, even `u`, it only drops the backslash.
fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return text.into();
    }
    let mut plain = Vec::with_capacity(text.len());
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        let escaped = if byte == b'\\' { bytes.next() } else { None };
        plain.push(match escaped {
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            other => other.unwrap_or(byte),
        });
    }
    plain.into()
}
