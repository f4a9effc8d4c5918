//! Commands in the form in which replicas receive them.

use std::ops::Range;

use tessera_collections::SharedBytes;

use crate::inner::Inner;
use crate::omission::{Omission, is_for_nodes};

/// Adds to the log while its mutex is held. Everything that one [`crate::Log::append`] adds becomes
/// visible to readers at once.
pub struct Appender<'a> {
    inner: &'a mut Inner,
}

impl<'a> Appender<'a> {
    pub(crate) fn new(inner: &'a mut Inner) -> Appender<'a> {
        Appender { inner }
    }

    /// A write in database `db`, preceded by SELECT if the stream is in another one.
    pub fn command<A: AsRef<[u8]>>(&mut self, db: u32, args: &[A]) {
        self.select(db);
        self.control(args);
    }

    /// A command that belongs to no database, such as PING or REPLCONF GETACK.
    pub fn control<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        if is_for_nodes(args) {
            self.omit_next(args);
        }
        frame_command(args, |bytes| self.inner.put(bytes));
    }

    #[cold]
    fn omit_next<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        self.omit(Omission::of(args, 0..encoded_len(args) as u64));
    }

    /// Has the append-only file leave out a command of the bytes that are added next. The range
    /// counts from their beginning, and stands behind those of earlier calls.
    pub fn omit(&mut self, mut omission: Omission) {
        let end = self.inner.end;
        omission.range = end + omission.range.start..end + omission.range.end;
        self.inner.omissions.push_back(omission);
    }

    /// Bytes of the primary's stream, as they are, after which it stands in database `db`. The next
    /// [`Appender::command`] selects its own all the same.
    pub fn raw(&mut self, db: u32, bytes: &[u8]) {
        self.inner.put(bytes);
        self.inner.stream_db = db;
        self.inner.select_next = true;
    }

    /// Whole commands in database `db`, encoded by [`encode_command`] beforehand: they become part
    /// of the log without being copied. None of them [`is_for_nodes`].
    pub fn encoded(&mut self, db: u32, mut commands: Vec<u8>) {
        commands.shrink_to_fit();
        let all = 0..commands.len();
        self.shared(db, [(commands.into(), all)]);
    }

    /// As [`Appender::encoded`], for commands that are too short for a chunk of their own.
    pub(crate) fn copied(&mut self, db: u32, commands: &[u8]) {
        self.select(db);
        self.inner.put(commands);
    }

    /// As [`Appender::encoded`], for commands that lie in ranges of several buffers.
    pub(crate) fn shared(
        &mut self,
        db: u32,
        parts: impl IntoIterator<Item = (SharedBytes, Range<usize>)>,
    ) {
        self.select(db);
        parts.into_iter().for_each(|(owner, range)| self.inner.put_shared(owner, range));
    }

    /// Adds SELECT, unless the stream is known to stand in this database.
    fn select(&mut self, db: u32) {
        if !self.inner.select_next && self.inner.stream_db == db {
            return;
        }
        let mut digits = itoa::Buffer::new();
        self.control(&[b"SELECT", digits.format(db).as_bytes()]);
        self.inner.stream_db = db;
        self.inner.select_next = false;
    }
}

/// Appends a command to `out` as a RESP array of bulk strings.
pub fn encode_command<A: AsRef<[u8]>>(out: &mut Vec<u8>, args: &[A]) {
    frame_command(args, |bytes| out.extend_from_slice(bytes));
}

/// Writes the array form of a command to `space`, which must be long enough. Gives the rest of it.
#[inline]
pub(crate) fn encode_into<'s, A: AsRef<[u8]>>(mut space: &'s mut [u8], args: &[A]) -> &'s mut [u8] {
    frame_command(args, |bytes| {
        let (target, behind) = std::mem::take(&mut space).split_at_mut(bytes.len());
        target.copy_from_slice(bytes);
        space = behind;
    });
    space
}

/// The array form of a command as ranges of buffers, if `string` is one of its arguments. That is
/// one range if the string's buffer holds the command as it is.
pub(crate) fn encode_around(
    args: &[&[u8]],
    string: &SharedBytes,
) -> Option<Vec<(SharedBytes, Range<usize>)>> {
    args.iter().find(|arg| std::ptr::eq(**arg, &**string))?;
    let (mut head, mut tail, mut is_behind) = (Vec::new(), Vec::new(), false);
    frame_command(args, |bytes| match is_behind {
        false if std::ptr::eq(bytes, &**string) => is_behind = true,
        false => head.extend_from_slice(bytes),
        true => tail.extend_from_slice(bytes),
    });
    let (buffer, at) = (string.buffer(), string.range());
    if buffer[..at.start].ends_with(&head) && buffer[at.end..].starts_with(&tail) {
        return Some(vec![(string.clone(), at.start - head.len()..at.end + tail.len())]);
    }
    let whole = |bytes: Vec<u8>| {
        let all = 0..bytes.len();
        (bytes.into(), all)
    };
    Some(vec![whole(head), (string.clone(), at), whole(tail)])
}

/// Hands the array form of a command to `put`, piece by piece.
#[inline(always)]
fn frame_command<A: AsRef<[u8]>>(args: &[A], mut put: impl FnMut(&[u8])) {
    put_number(b'*', args.len(), &mut put);
    for arg in args {
        let arg = arg.as_ref();
        put_number(b'$', arg.len(), &mut put);
        put(arg);
        put(b"\r\n");
    }
}

#[inline(always)]
fn put_number(mark: u8, value: usize, put: &mut impl FnMut(&[u8])) {
    let digit = b'0' + (value % 10) as u8;
    match value {
        // Nearly all numbers of a command; a copy of known size is a single move.
        0..10 => put(&[mark, digit, b'\r', b'\n']),
        10..100 => put(&[mark, b'0' + (value / 10) as u8, digit, b'\r', b'\n']),
        _ => {
            put(&[mark]);
            put(itoa::Buffer::new().format(value).as_bytes());
            put(b"\r\n");
        }
    }
}

/// How many bytes the array form of a command takes.
#[inline]
pub(crate) fn encoded_len<A: AsRef<[u8]>>(args: &[A]) -> usize {
    let line = |value: usize| match value {
        0..100 => 4 + usize::from(value >= 10),
        _ => 4 + value.ilog10() as usize,
    };
    let bulk = |arg: &A| line(arg.as_ref().len()) + arg.as_ref().len() + 2;
    line(args.len()) + args.iter().map(bulk).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_an_array_of_bulk_strings() {
        let mut out = Vec::new();
        encode_command(&mut out, &[&b"SET"[..], b"", b"a\r\nb"]);
        assert_eq!(out, b"*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\na\r\nb\r\n");
        out.clear();
        encode_command::<&[u8]>(&mut out, &[]);
        assert_eq!(out, b"*0\r\n");
    }

    #[test]
    fn the_length_is_known_beforehand() {
        for size in [0, 1, 9, 10, 11, 99, 100, 101, 999, 1000, 12_345] {
            for count in [0, 1, 9, 10, 99, 100] {
                let args = vec![vec![b'x'; size]; count];
                let mut out = Vec::new();
                encode_command(&mut out, &args);
                assert_eq!(encoded_len(&args), out.len(), "{count} of {size}");
                let mut space = vec![0; out.len()];
                assert!(encode_into(&mut space, &args).is_empty() && space == out);
            }
        }
    }
}
