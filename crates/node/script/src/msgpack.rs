//! The library `cmsgpack`: values of Lua in the MessagePack format
//! (<https://github.com/msgpack/msgpack/blob/master/spec.md>), as lua-cmsgpack 0.4 writes them.

use crate::lua::{Frame, Kind, Outcome, Raise};

/// Tables that are nested deeper are written as nil.
const DEEPEST: u32 = 16;

/// Values that are nested deeper are not read.
const DEEPEST_READ: u32 = 1000;

/// `cmsgpack.pack(value, …)`.
fn pack(frame: &mut Frame<'_>) -> Outcome {
    let count = frame.top();
    if count == 0 {
        return Err(Raise::Argument(0, "MessagePack pack needs input.".into()));
    }
    let mut packed = Vec::new();
    for at in 1..=count {
        write(&mut packed, frame, at, 0)?;
    }
    frame.push_bytes(packed)?;
    Ok(1)
}

fn write(to: &mut Vec<u8>, frame: &mut Frame<'_>, at: i32, depth: u32) -> Result<(), Raise> {
    frame.count_value(to.len())?;
    match frame.kind(at) {
        Kind::String => write_string(to, frame.bytes(at).unwrap_or_default()),
        Kind::Number => write_number(to, frame.number(at).unwrap_or_default()),
        Kind::Boolean => to.push(if frame.truth(at) { 0xC3 } else { 0xC2 }),
        Kind::Table if depth < DEEPEST => return write_table(to, frame, at, depth),
        _ => to.push(0xC0),
    }
    Ok(())
}

/// A length, in the smallest of its forms: in the first byte, in two bytes, in four.
fn write_len(to: &mut Vec<u8>, len: usize, (fixed, short, long): (u8, u8, u8)) {
    match len {
        0..=15 => to.push(fixed | len as u8),
        16..=0xFFFF => {
            to.push(short);
            to.extend((len as u16).to_be_bytes());
        }
        _ => {
            to.push(long);
            to.extend((len as u32).to_be_bytes());
        }
    }
}

fn write_string(to: &mut Vec<u8>, bytes: &[u8]) {
    match bytes.len() {
        len @ 0..=31 => to.push(0xA0 | len as u8),
        len @ 32..=0xFF => to.extend([0xD9, len as u8]),
        len => write_len(to, len, (0, 0xDA, 0xDB)),
    }
    to.extend_from_slice(bytes);
}

fn write_number(to: &mut Vec<u8>, number: f64) {
    let whole = number as i64;
    if whole as f64 != number || number.abs() >= 9.3e18 {
        let short = number as f32;
        if f64::from(short) == number {
            to.push(0xCA);
            to.extend(short.to_be_bytes());
        } else {
            to.push(0xCB);
            to.extend(number.to_be_bytes());
        }
        return;
    }
    // The last bytes of the number, as many as it needs.
    let (kind, len) = match whole {
        -32..=127 => return to.push(whole as u8),
        128..=0xFF => (0xCC, 1),
        0x100..=0xFFFF => (0xCD, 2),
        0x1_0000..=0xFFFF_FFFF => (0xCE, 4),
        0x1_0000_0000.. => (0xCF, 8),
        -128..=-33 => (0xD0, 1),
        -32768..=-129 => (0xD1, 2),
        -2_147_483_648..=-32769 => (0xD2, 4),
        _ => (0xD3, 8),
    };
    to.push(kind);
    to.extend_from_slice(&whole.to_be_bytes()[8 - len..]);
}

/// A table is an array if its keys are 1 to its length.
fn write_table(to: &mut Vec<u8>, frame: &mut Frame<'_>, at: i32, depth: u32) -> Result<(), Raise> {
    let top = frame.top();
    let (mut count, mut longest, mut is_array) = (0usize, 0f64, true);
    frame.for_each_pair(at, |frame, key| {
        count += 1;
        match frame.number(key) {
            Some(index) if index > 0.0 && index.floor() == index => longest = longest.max(index),
            _ => is_array = false,
        }
        Ok(())
    })?;
    frame.truncate(top);
    if is_array && longest == count as f64 {
        write_len(to, count, (0x90, 0xDC, 0xDD));
        for index in 1..=count {
            frame.push_element(at, index as i32)?;
            write(to, frame, top + 1, depth + 1)?;
            frame.truncate(top);
        }
        return Ok(());
    }
    write_len(to, count, (0x80, 0xDE, 0xDF));
    frame.for_each_pair(at, |frame, key| {
        write(to, frame, key, depth + 1)?;
        write(to, frame, key + 1, depth + 1)
    })?;
    frame.truncate(top);
    Ok(())
}

/// Why no value could be read.
enum Fault {
    CutShort,
    BadFormat,
    Raise(Raise),
}

impl From<Raise> for Fault {
    fn from(raise: Raise) -> Fault {
        Fault::Raise(raise)
    }
}

impl From<Fault> for Raise {
    fn from(fault: Fault) -> Raise {
        match fault {
            Fault::CutShort => Raise::text("Missing bytes in input."),
            Fault::BadFormat => Raise::text("Bad data format in input."),
            Fault::Raise(raise) => raise,
        }
    }
}

/// Bytes that are still to be read.
struct Reader<'b>(&'b [u8]);

impl<'b> Reader<'b> {
    fn take(&mut self, len: usize) -> Result<&'b [u8], Fault> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or(Fault::CutShort)?;
        self.0 = rest;
        Ok(taken)
    }

    /// A number of so many bytes, the highest first.
    fn unsigned(&mut self, len: usize) -> Result<u64, Fault> {
        Ok(self.take(len)?.iter().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    fn signed(&mut self, len: usize) -> Result<i64, Fault> {
        let unused = 64 - 8 * len as u32;
        Ok((self.unsigned(len)? << unused) as i64 >> unused)
    }

    /// Pushes the next value.
    fn push(&mut self, frame: &mut Frame<'_>, depth: u32) -> Result<(), Fault> {
        frame.count_value(0)?;
        let kind = self.take(1)?[0];
        let len = match kind {
            0x00..=0x7F => return Ok(frame.push_number(f64::from(kind))?),
            0xE0..=0xFF => return Ok(frame.push_number(f64::from(kind as i8))?),
            0xC0 => return Ok(frame.push_nil()?),
            0xC2 | 0xC3 => return Ok(frame.push_boolean(kind == 0xC3)?),
            0xCA => f64::from(f32::from_bits(self.unsigned(4)? as u32)),
            0xCB => f64::from_bits(self.unsigned(8)?),
            0xCC..=0xCF => self.unsigned(1 << (kind - 0xCC))? as f64,
            0xD0..=0xD3 => self.signed(1 << (kind - 0xD0))? as f64,
            _ => return self.push_sized(frame, kind, depth),
        };
        Ok(frame.push_number(len)?)
    }

    /// A value with a length: a string, an array or a map.
    fn push_sized(&mut self, frame: &mut Frame<'_>, kind: u8, depth: u32) -> Result<(), Fault> {
        let len = match kind {
            0xA0..=0xBF => usize::from(kind & 0x1F),
            0x80..=0x9F => usize::from(kind & 0xF),
            0xD9 => self.unsigned(1)? as usize,
            0xDA | 0xDC | 0xDE => self.unsigned(2)? as usize,
            0xDB | 0xDD | 0xDF => self.unsigned(4)? as usize,
            _ => return Err(Fault::BadFormat),
        };
        if matches!(kind, 0xA0..=0xBF | 0xD9..=0xDB) {
            return Ok(frame.push_bytes(self.take(len)?)?);
        }
        if depth == DEEPEST_READ {
            return Err(Raise::text("too many nested values").into());
        }
        let is_map = matches!(kind, 0x80..=0x8F | 0xDE | 0xDF);
        frame.push_table(0, 0)?;
        let table = frame.top();
        for index in 1..=len {
            self.push(frame, depth + 1)?;
            if is_map {
                self.push(frame, depth + 1)?;
                frame.set_pair(table)?;
            } else {
                frame.set_element(table, index as i32);
            }
        }
        Ok(())
    }
}

/// Pushes up to `limit` values from `offset` on; `None`: all, and the result is not led by the
/// offset of the next one.
fn unpack_some(frame: &mut Frame<'_>, limit: Option<i64>, offset: i64) -> Outcome {
    let bytes = frame.expect_bytes(1)?.to_vec();
    let len = bytes.len();
    let most = limit.unwrap_or(i64::from(i32::MAX));
    if offset < 0 || most < 0 {
        let text = format!("Invalid request to unpack with offset of {offset} and limit of {len}.");
        return Err(Raise::text(text));
    }
    if offset > len as i64 {
        let text = format!("Start offset {offset} greater than input length {len}.");
        return Err(Raise::text(text));
    }
    frame.truncate(1);
    let mut reader = Reader(&bytes[offset as usize..]);
    let mut count = 0;
    while !reader.0.is_empty() && i64::from(count) < most {
        reader.push(frame, 0)?;
        count += 1;
    }
    if limit.is_some() {
        let next = if reader.0.is_empty() { -1.0 } else { (len - reader.0.len()) as f64 };
        frame.push_number(next)?;
        frame.insert(2);
        count += 1;
    }
    Ok(count)
}

/// An argument that is a whole number, 0 if it is not there.
fn optional(frame: &Frame<'_>, at: i32) -> Result<i64, Raise> {
    match frame.kind(at) {
        Kind::None | Kind::Nil => Ok(0),
        _ => Ok(frame.expect_number(at)? as i64),
    }
}

fn unpack(frame: &mut Frame<'_>) -> Outcome {
    unpack_some(frame, None, 0)
}

fn unpack_one(frame: &mut Frame<'_>) -> Outcome {
    let offset = optional(frame, 2)?;
    unpack_some(frame, Some(1), offset)
}

fn unpack_limit(frame: &mut Frame<'_>) -> Outcome {
    let (limit, offset) = (frame.expect_number(2)? as i64, optional(frame, 3)?);
    // Neither limit nor offset: all, as `unpack` gives them.
    unpack_some(frame, (limit != 0 || offset != 0).then_some(limit), offset)
}

/// Pushes the library.
pub(crate) fn push_library(frame: &mut Frame<'_>) -> Result<(), Raise> {
    frame.push_table(0, 6)?;
    let table = frame.top();
    frame.push_native(pack)?;
    frame.set_field(table, "pack")?;
    frame.push_native(unpack)?;
    frame.set_field(table, "unpack")?;
    frame.push_native(unpack_one)?;
    frame.set_field(table, "unpack_one")?;
    frame.push_native(unpack_limit)?;
    frame.set_field(table, "unpack_limit")?;
    frame.push_bytes("cmsgpack")?;
    frame.set_field(table, "_NAME")?;
    frame.push_bytes("lua-cmsgpack 0.4.0")?;
    frame.set_field(table, "_VERSION")
}
