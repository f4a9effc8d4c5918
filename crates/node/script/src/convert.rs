//! Replies as Lua values, and Lua values as replies, by the rules that Redis documents for scripts.

use crate::lua::{Frame, Kind, Raise};
use std::ops::Range;
use tessera_collections::{DoubleText, parse_double};
use tessera_resp::{Protocol, Reply};

/// The field of an error that says that it was counted when its command ran.
const COUNTED: &str = "ignore_error_stats_update";

/// Replies that are nested deeper end in an error.
const DEEPEST: u32 = 1000;

/// The text of an error as scripts see it, with a code word: `-CODE text` keeps its own, any other
/// text gets `ERR`.
fn error_text(text: &[u8]) -> Vec<u8> {
    let text = text.trim_ascii_end();
    match text.strip_prefix(b"-") {
        Some(coded) if coded.contains(&b' ') => coded.to_vec(),
        Some(word) => [b"ERR ", word].concat(),
        None => [b"ERR ", text].concat(),
    }
}

/// Pushes an error as scripts see those of commands: a table with the field `err`.
pub(crate) fn push_error(frame: &mut Frame<'_>, text: impl AsRef<[u8]>) -> Result<(), Raise> {
    frame.push_table(0, 1)?;
    let table = frame.top();
    frame.push_bytes(error_text(text.as_ref()))?;
    frame.set_field(table, "err")
}

/// As [`push_error`], for an error that was counted.
pub(crate) fn push_counted_error(frame: &mut Frame<'_>, coded: &[u8]) -> Result<(), Raise> {
    frame.push_table(0, 2)?;
    let table = frame.top();
    frame.push_bytes(coded.trim_ascii_end())?;
    frame.set_field(table, "err")?;
    frame.push_boolean(true)?;
    frame.set_field(table, COUNTED)
}

/// Bytes of a reply that are still to be read. They come from this server, so a reply that is cut
/// short, or no reply at all, is a bug.
struct Reader<'r>(&'r [u8]);

impl<'r> Reader<'r> {
    fn line(&mut self) -> &'r [u8] {
        let end = self.0.iter().position(|&byte| byte == b'\r').expect("a whole reply");
        let (line, rest) = self.0.split_at(end);
        self.0 = &rest[2..];
        line
    }

    fn integer(&mut self) -> i64 {
        let line = self.line();
        let (negative, digits) = match line {
            [b'-', digits @ ..] => (true, digits),
            digits => (false, digits),
        };
        let value = digits.iter().fold(0i64, |value, digit| {
            value.wrapping_mul(10).wrapping_add(i64::from(digit.wrapping_sub(b'0')))
        });
        if negative { value.wrapping_neg() } else { value }
    }

    /// The bytes behind a length; `None`: there is no value.
    fn bulk(&mut self) -> Option<&'r [u8]> {
        let len = usize::try_from(self.integer()).ok()?;
        let (bytes, rest) = self.0.split_at(len);
        self.0 = &rest[2..];
        Some(bytes)
    }
}

/// Pushes a reply of this server as a value.
pub(crate) fn push_reply(frame: &mut Frame<'_>, reply: &[u8]) -> Result<(), Raise> {
    let mut reader = Reader(reply);
    push_next(frame, &mut reader)
}

fn push_next(frame: &mut Frame<'_>, reader: &mut Reader<'_>) -> Result<(), Raise> {
    let (&kind, rest) = reader.0.split_first().expect("a whole reply");
    reader.0 = rest;
    match kind {
        b'$' => match reader.bulk() {
            Some(bytes) => frame.push_bytes(bytes),
            None => frame.push_boolean(false),
        },
        b':' => frame.push_number(reader.integer() as f64),
        b'+' => push_named(frame, "ok", |frame| frame.push_bytes(reader.line())),
        b'-' => push_counted_error(frame, reader.line()),
        b'*' | b'>' => push_array(frame, reader),
        b'%' => push_named(frame, "map", |frame| push_pairs(frame, reader, true)),
        b'~' => push_named(frame, "set", |frame| push_pairs(frame, reader, false)),
        b'_' => {
            reader.line();
            frame.push_nil()
        }
        b'#' => frame.push_boolean(reader.line() == b"t"),
        b',' => push_named(frame, "double", |frame| {
            frame.push_number(parse_double(reader.line()).unwrap_or(f64::NAN))
        }),
        b'(' => push_named(frame, "big_number", |frame| frame.push_bytes(reader.line())),
        b'=' => push_named(frame, "verbatim_string", |frame| {
            let text = reader.bulk().expect("a verbatim string has bytes");
            let (format, text) = text.split_at(4);
            frame.push_table(0, 2)?;
            let table = frame.top();
            frame.push_bytes(text)?;
            frame.set_field(table, "string")?;
            frame.push_bytes(&format[..3])?;
            frame.set_field(table, "format")
        }),
        b'|' => {
            // Attributes are not shown to scripts.
            let count = reader.integer() * 2;
            let top = frame.top();
            for _ in 0..count {
                push_next(frame, reader)?;
                frame.truncate(top);
            }
            push_next(frame, reader)
        }
        _ => panic!("no reply begins so"),
    }
}

/// Pushes a table with one field, whose value `push` pushes.
fn push_named<'a>(
    frame: &mut Frame<'a>,
    name: &str,
    push: impl FnOnce(&mut Frame<'a>) -> Result<(), Raise>,
) -> Result<(), Raise> {
    frame.push_table(0, 1)?;
    let table = frame.top();
    push(frame)?;
    frame.set_field(table, name)
}

fn push_array(frame: &mut Frame<'_>, reader: &mut Reader<'_>) -> Result<(), Raise> {
    let Ok(len) = i32::try_from(reader.integer()) else { return frame.push_boolean(false) };
    if len < 0 {
        return frame.push_boolean(false);
    }
    frame.push_table(len as usize, 0)?;
    let table = frame.top();
    for index in 1..=len {
        frame.check_room(0)?;
        push_next(frame, reader)?;
        frame.set_element(table, index);
    }
    Ok(())
}

/// Pushes a table with the pairs of a map, or with the members of a set as keys.
fn push_pairs(frame: &mut Frame<'_>, reader: &mut Reader<'_>, map: bool) -> Result<(), Raise> {
    let len = reader.integer().max(0) as usize;
    frame.push_table(0, len)?;
    let table = frame.top();
    for _ in 0..len {
        frame.check_room(0)?;
        push_next(frame, reader)?;
        if map {
            push_next(frame, reader)?
        } else {
            frame.push_boolean(true)?
        }
        frame.set_pair(table)?;
    }
    Ok(())
}

/// The rules for all values of one reply.
#[derive(Clone, Copy)]
struct Rules {
    /// The protocol that the script has chosen.
    script: Protocol,
    /// The length of the buffer before the reply.
    start: usize,
}

/// Writes a value that a script has returned. `script` is the protocol that the script has chosen:
/// it says what booleans are. Gives whether it was an error that was counted already.
pub(crate) fn write_reply(
    frame: &mut Frame<'_>,
    reply: &mut Reply,
    script: Protocol,
) -> Result<bool, Raise> {
    let at = frame.top();
    let start = reply.buf.len();
    let rules = Rules { script, start };
    write_value(frame, at, reply, rules, 0)?;
    let is_counted = reply.buf.get(start) == Some(&b'-') && {
        let kind = frame.push_field(at, COUNTED)?;
        kind == Kind::Boolean && frame.truth(frame.top())
    };
    frame.truncate(at);
    Ok(is_counted)
}

fn write_value(
    frame: &mut Frame<'_>,
    at: i32,
    reply: &mut Reply,
    rules: Rules,
    depth: u32,
) -> Result<(), Raise> {
    // A table can hold one value many times, so the interpreter's size does not bound the reply.
    let written = reply.buf.len() - rules.start;
    if written > frame.memory_limit() {
        return Err(Raise::NO_MEMORY);
    }
    frame.reserve_memory(written)?;
    match frame.kind(at) {
        Kind::String => {
            let bytes = frame.bytes(at).unwrap_or_default();
            frame.reserve_memory(written + bytes.len())?;
            reply.bulk(bytes);
        }
        Kind::Number => reply.integer(frame.number(at).unwrap_or_default() as i64),
        Kind::Boolean => match (rules.script, frame.truth(at)) {
            (Protocol::Resp3, value) => reply.boolean(value),
            (Protocol::Resp2, true) => reply.integer(1),
            (Protocol::Resp2, false) => reply.null(),
        },
        Kind::Table if depth == DEEPEST => reply.error("ERR reached lua stack limit"),
        Kind::Table => return write_table(frame, at, reply, rules, depth + 1),
        _ => reply.null(),
    }
    Ok(())
}

/// A table: what its fields say that it is, or an array up to its first nil.
fn write_table(
    frame: &mut Frame<'_>,
    at: i32,
    reply: &mut Reply,
    rules: Rules,
    depth: u32,
) -> Result<(), Raise> {
    let top = frame.top();
    if !write_special(frame, at, reply, rules, depth)? {
        frame.truncate(top);
        write_array(frame, at, reply, rules, depth)?;
    }
    frame.truncate(top);
    Ok(())
}

fn write_array(
    frame: &mut Frame<'_>,
    at: i32,
    reply: &mut Reply,
    rules: Rules,
    depth: u32,
) -> Result<(), Raise> {
    let top = frame.top();
    // `#` may count less than there is up to the first nil, but nearly never does.
    let expected = frame.len(at);
    let start = reply.buf.len();
    reply.array(expected);
    let behind = reply.buf.len();
    let mut len = 0;
    while frame.push_element(at, len as i32 + 1)? != Kind::Nil {
        write_value(frame, top + 1, reply, rules, depth)?;
        frame.truncate(top);
        len += 1;
    }
    if len != expected {
        replace_header(reply, start..behind, |header| header.array(len));
    }
    Ok(())
}

/// Replaces a header whose count has turned out wrong.
#[cold]
fn replace_header(reply: &mut Reply, place: Range<usize>, write: impl FnOnce(&mut Reply)) {
    let mut header = Reply::new(reply.protocol);
    write(&mut header);
    reply.buf.splice(place, header.buf);
}

/// Line breaks would end the reply.
fn in_one_line(text: &[u8]) -> Vec<u8> {
    text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }).collect()
}

/// A table that stands for one value of the protocol, by its field. False: it is none.
fn write_special(
    frame: &mut Frame<'_>,
    at: i32,
    reply: &mut Reply,
    rules: Rules,
    depth: u32,
) -> Result<bool, Raise> {
    let field = frame.top() + 1;
    if frame.push_field(at, "err")? == Kind::String {
        reply.error(frame.bytes(field).unwrap_or_default());
        return Ok(true);
    }
    frame.pop();
    if frame.push_field(at, "ok")? == Kind::String {
        reply.buf.push(b'+');
        reply.buf.extend_from_slice(&in_one_line(frame.bytes(field).unwrap_or_default()));
        reply.buf.extend_from_slice(b"\r\n");
        return Ok(true);
    }
    frame.pop();
    if frame.push_field(at, "double")? == Kind::Number {
        let number = frame.number(field).unwrap_or_default();
        reply.double_text(DoubleText::default().format(number));
        return Ok(true);
    }
    frame.pop();
    if frame.push_field(at, "big_number")? == Kind::String {
        let digits = in_one_line(frame.bytes(field).unwrap_or_default());
        match reply.protocol {
            Protocol::Resp2 => reply.bulk(&digits),
            Protocol::Resp3 => reply.buf.extend([b"(", &*digits, b"\r\n"].concat()),
        }
        return Ok(true);
    }
    frame.pop();
    if frame.push_field(at, "verbatim_string")? == Kind::Table
        && write_verbatim(frame, field, reply)?
    {
        return Ok(true);
    }
    frame.truncate(field - 1);
    write_pairs(frame, at, reply, rules, depth)
}

fn write_verbatim(frame: &mut Frame<'_>, table: i32, reply: &mut Reply) -> Result<bool, Raise> {
    let are_there = frame.push_field(table, "format")? == Kind::String
        && frame.push_field(table, "string")? == Kind::String;
    if !are_there {
        return Ok(false);
    }
    let [format, text] = [table + 1, table + 2].map(|at| frame.bytes(at).unwrap_or_default());
    // Three letters, whatever the script gives.
    let format: String = String::from_utf8_lossy(format)
        .chars()
        .filter(char::is_ascii_graphic)
        .chain("   ".chars())
        .take(3)
        .collect();
    reply.verbatim(&format, text);
    Ok(true)
}

/// A map or a set, by the field that says so.
fn write_pairs(
    frame: &mut Frame<'_>,
    at: i32,
    reply: &mut Reply,
    rules: Rules,
    depth: u32,
) -> Result<bool, Raise> {
    for name in ["map", "set"] {
        if frame.push_field(at, name)? != Kind::Table {
            frame.pop();
            continue;
        }
        let (pairs, is_map) = (frame.top(), name == "map");
        let mut count = 0;
        frame.for_each_pair(pairs, |_, _| {
            count += 1;
            Ok(())
        })?;
        frame.truncate(pairs);
        let write_header = if is_map { Reply::map } else { Reply::set };
        let start = reply.buf.len();
        write_header(reply, count);
        let (behind, mut written) = (reply.buf.len(), 0);
        frame.for_each_pair(pairs, |frame, key| {
            written += 1;
            write_value(frame, key, reply, rules, depth)?;
            if is_map { write_value(frame, key + 1, reply, rules, depth) } else { Ok(()) }
        })?;
        // The collector may have taken pairs from a weak table meanwhile.
        if written != count {
            replace_header(reply, start..behind, |header| write_header(header, written));
        }
        return Ok(true);
    }
    Ok(false)
}
