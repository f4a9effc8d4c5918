//! Values as replies: as text, and as the protocol's own types.

use crate::{Error, Match, Node, Number, Path, REPLY_BYTES_MAX, Shape, Style, Writer};
use tessera_collections::DoubleText;
use tessera_datatype::{Done, Error as Fail};
use tessera_resp::{Protocol, Reply};

/// Up to so many bytes, a quick upper bound serves as the length of a text.
const ROUGH_BYTES: usize = 32 << 10;
/// The bytes around a text in a reply, at most.
const FRAME_BYTES: usize = 32;

/// The argument of FORMAT.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// Text. It is called STRING in JSON.GET, and STRINGS in JSON.ARRPOP.
    Text,
    /// EXPAND1: numbers, booleans and null have their types, and the rest is text.
    Scalars,
    /// EXPAND: all values have their types.
    Values,
}

impl Format {
    pub(super) fn parse(word: &[u8], text_word: &[u8]) -> Result<Format, Fail> {
        match word {
            b"EXPAND1" => Ok(Format::Scalars),
            b"EXPAND" => Ok(Format::Values),
            _ if word == text_word => Ok(Format::Text),
            _ => Err(Fail::new("ERR wrong reply format")),
        }
    }

    /// The format, if the client's protocol allows the option.
    pub(super) fn checked(self, reply: &Reply) -> Result<Format, Fail> {
        match reply.protocol {
            Protocol::Resp2 => Err(Fail::new("ERR FORMAT argument is not supported on RESP2")),
            Protocol::Resp3 => Ok(self),
        }
    }
}

/// Limits the size of a command's reply.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// The length of the buffer before the reply.
    start: usize,
    /// The length that the buffer may reach.
    end: usize,
}

impl Room {
    #[inline]
    pub(super) fn of(reply: &Reply) -> Room {
        Room { start: reply.buf.len(), end: reply.buf.len() + REPLY_BYTES_MAX }
    }

    /// The room if the whole reply must fit into so many bytes of memory.
    #[inline]
    pub(super) fn within(self, memory: usize) -> Room {
        Room { end: self.start + memory.min(REPLY_BYTES_MAX), ..self }
    }

    /// The room if the reply shares that memory with matches.
    #[inline]
    pub(super) fn beside(self, matches: &[Match<'_>], memory: usize) -> Room {
        self.within(memory.saturating_sub(matches.iter().map(Match::memory).sum()))
    }

    fn exceeded(self) -> Error {
        if self.end - self.start < REPLY_BYTES_MAX { Error::Memory } else { Error::Reply }
    }

    #[inline]
    pub(super) fn check(self, reply: &Reply) -> Result<(), Error> {
        if reply.buf.len() > self.end { Err(self.exceeded()) } else { Ok(()) }
    }

    /// Makes room for the text of matches, and refuses them before any of it is written if it is
    /// too long. `level` is their indentation.
    #[inline]
    pub(super) fn expect(
        self,
        reply: &mut Reply,
        matches: &[Match<'_>],
        style: &Style<'_>,
        level: usize,
    ) -> Result<(), Error> {
        self.check(reply)?;
        let left = self.end - reply.buf.len();
        let total = |most: usize, len: &dyn Fn(Node<'_>) -> usize| {
            let add = |sum: usize, it: &Match<'_>| {
                sum.checked_add(len(it.node)).filter(|&sum| sum <= most)
            };
            matches.iter().try_fold(0, add)
        };
        let exact =
            |node: Node<'_>| node.text_len().saturating_add(style.white_space_len(node, level));
        let bytes = total(left.min(ROUGH_BYTES), &|node| style.text_bound(node))
            .or_else(|| total(left, &exact))
            .ok_or_else(|| self.exceeded())?;
        reply.has_room_for(bytes + matches.len() + FRAME_BYTES);
        Ok(())
    }

    /// As [`Room::expect`], for a text of at least so many bytes.
    pub(super) fn expect_bytes(self, reply: &mut Reply, bytes: usize) -> Result<(), Error> {
        if reply.buf.len().saturating_add(bytes) > self.end {
            return Err(self.exceeded());
        }
        reply.has_room_for(bytes + FRAME_BYTES);
        Ok(())
    }

    /// Replies with the text that `write` makes, as a bulk string.
    #[inline]
    pub(super) fn text(
        self,
        reply: &mut Reply,
        style: &Style<'_>,
        write: impl FnOnce(&mut Writer<'_>) -> Result<(), Error>,
    ) -> Done {
        if reply.is_refused() {
            return Ok(());
        }
        // The header gets room for one digit. The text moves if its length has more.
        reply.buf.extend_from_slice(b"$0\r\n");
        let start = reply.buf.len();
        write(&mut Writer::new(&mut reply.buf, style, self.end)).map_err(|_| self.exceeded())?;
        let end = reply.buf.len();
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(end - start).as_bytes();
        let moved = start + digits.len() - 1;
        if moved > start {
            reply.buf.extend_from_slice(&digits[1..]);
            reply.buf.copy_within(start - 2..end, moved - 2);
        }
        reply.buf[start - 3..moved - 2].copy_from_slice(digits);
        reply.buf.extend_from_slice(b"\r\n");
        Ok(())
    }

    /// Replies with a value in a format.
    pub(super) fn value(
        self,
        reply: &mut Reply,
        node: Node<'_>,
        format: Format,
        style: &Style<'_>,
    ) -> Done {
        self.check(reply)?;
        match (node.shape(), format) {
            (_, Format::Text)
            | (Shape::String(_) | Shape::Array | Shape::Object, Format::Scalars) => {
                self.text(reply, style, |writer| writer.node(node))?;
            }
            (Shape::Null, _) => reply.null(),
            (Shape::Bool(value), _) => reply.boolean(value),
            (Shape::Number(value), _) => number(reply, value),
            (Shape::String(text), _) => reply.bulk(text),
            (Shape::Array, _) => {
                reply.array(node.len());
                node.entries()
                    .try_for_each(|(_, value)| self.value(reply, value, format, style))?;
            }
            (Shape::Object, _) => {
                reply.map(node.len());
                for (name, value) in node.entries() {
                    reply.bulk(name);
                    self.value(reply, value, format, style)?;
                }
            }
        }
        Ok(())
    }

    /// Replies with a value as JSON.RESP does.
    pub(super) fn resp(self, reply: &mut Reply, node: Node<'_>) -> Done {
        self.check(reply)?;
        match node.shape() {
            Shape::Null => reply.null(),
            Shape::Bool(value) => reply.simple(if value { "true" } else { "false" }),
            Shape::Number(value) => number(reply, value),
            Shape::String(text) => reply.bulk(text),
            Shape::Array => {
                reply.array(1 + node.len());
                reply.simple("[");
                node.entries().try_for_each(|(_, value)| self.resp(reply, value))?;
            }
            Shape::Object => {
                reply.array(1 + 2 * node.len());
                reply.simple("{");
                for (name, value) in node.entries() {
                    reply.bulk(name);
                    self.resp(reply, value)?;
                }
            }
        }
        Ok(())
    }
}

/// The protocol's integers are signed, so a larger one is a double.
pub(super) fn number(reply: &mut Reply, number: Number) {
    match number {
        Number::Integer(integer) => reply.integer(integer),
        _ => reply.double_text(DoubleText::default().format(number.float())),
    }
}

pub(super) fn null(reply: &mut Reply) -> Done {
    reply.null();
    Ok(())
}

pub(super) fn count(reply: &mut Reply, count: usize) -> Done {
    reply.integer(count as i64);
    Ok(())
}

/// Replies with an array of results. A match without one gets a null.
pub(super) fn each<R>(
    reply: &mut Reply,
    results: impl IntoIterator<Item = Option<R>, IntoIter: ExactSizeIterator>,
    mut write: impl FnMut(&mut Reply, R) -> Done,
) -> Done {
    let results = results.into_iter();
    reply.array(results.len());
    for result in results {
        match result {
            Some(result) => write(reply, result)?,
            None => reply.null(),
        }
    }
    Ok(())
}

/// Replies with the results of a write. A legacy path gets the last one, or the error `none`.
pub(super) fn results<R>(
    reply: &mut Reply,
    path: &Path<'_>,
    results: impl IntoIterator<Item = Option<R>, IntoIter: ExactSizeIterator>,
    none: Fail,
    mut write: impl FnMut(&mut Reply, R) -> Done,
) -> Done {
    match path.is_legacy() {
        true => write(reply, results.into_iter().flatten().last().ok_or(none)?),
        false => each(reply, results, write),
    }
}
