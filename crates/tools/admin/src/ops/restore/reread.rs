//! Commands whose bytes are too many to hold, and are copied from the file as they are sent.

use std::io::{self, BufReader, Read, Write};
use std::ops::Range;

use tessera_rdb::{DumpPieces, Piece, Reader, Text, Unwrapped, ValueType};

use super::Error;
use super::commands::{Commands, PART_BYTES, RESTORE_TAIL, header};
use super::pipeline::Request;
use super::source::LIMITS;
use crate::storage::OpenFile;

/// The size of an RDB file's header, in bytes.
const HEADER_LEN: usize = 9;

/// A cursor seeks over a gap of more than this many bytes, if it can.
const SEEK_FROM: u64 = 1 << 20;

/// A second position in a file, for values that are read again.
pub(super) struct Cursor {
    source: BufReader<Box<dyn Read>>,
    header: [u8; HEADER_LEN],
    offset: u64,
    /// The file is compressed as a whole, so it cannot seek.
    is_compressed: bool,
}

impl Cursor {
    /// Moves the cursor in `kept` to `offset`.
    pub(super) fn at<'a>(
        kept: &'a mut Option<Cursor>,
        file: &OpenFile,
        offset: u64,
    ) -> io::Result<&'a mut Cursor> {
        let is_near = |cursor: &Cursor| {
            let gap = offset.checked_sub(cursor.offset);
            gap.is_some_and(|gap| gap <= SEEK_FROM || cursor.is_compressed)
        };
        let cursor = match kept.take().filter(is_near) {
            Some(cursor) => kept.insert(cursor),
            None => kept.insert(Cursor::open(file, offset)?),
        };
        let gap = offset - cursor.offset;
        io::copy(&mut cursor.by_ref().take(gap), &mut io::sink())?;
        Ok(cursor)
    }

    /// A cursor at `offset`, or behind the header if the file cannot seek.
    fn open(file: &OpenFile, offset: u64) -> io::Result<Cursor> {
        let mut unwrapped = Unwrapped::new(file.at(0))?;
        let mut header = [0; HEADER_LEN];
        unwrapped.read_exact(&mut header)?;
        let is_compressed = unwrapped.is_compressed();
        let (offset, source): (u64, Box<dyn Read>) = match is_compressed {
            true => (HEADER_LEN as u64, Box::new(unwrapped)),
            false => (offset, Box::new(file.at(offset))),
        };
        Ok(Cursor { source: BufReader::new(source), header, offset, is_compressed })
    }

    /// A reader of an entry that is `prefix` and the next `len` bytes. Its value comes next.
    pub(super) fn value(
        &mut self,
        prefix: &'static [u8],
        len: u64,
    ) -> Result<Reader<impl Read + '_>, Error> {
        let source = io::Cursor::new(self.header).chain(prefix).chain(self.take(len));
        let mut reader = Reader::new(source, LIMITS)?;
        reader.next_key(&mut Vec::new())?;
        Ok(reader)
    }
}

impl Read for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// A command about a key, some of whose words are elements that the reader has skipped.
pub(super) struct LongCommand<'a> {
    /// The name and the key alone, for messages.
    head: Commands,
    words: Vec<Text<'a>>,
    file: &'a OpenFile,
    cursor: &'a mut Option<Cursor>,
}

impl<'a> LongCommand<'a> {
    pub(super) fn new(
        name_and_key: [&'a [u8]; 2],
        rest: &[Text<'a>],
        file: &'a OpenFile,
        cursor: &'a mut Option<Cursor>,
    ) -> LongCommand<'a> {
        let mut head = Commands::default();
        head.add(&name_and_key);
        LongCommand { head, words: [&name_and_key.map(Text::Held), rest].concat(), file, cursor }
    }
}

impl Request for LongCommand<'_> {
    fn count(&self) -> usize {
        1
    }

    fn write(&mut self, _: usize, out: &mut dyn Write) -> io::Result<()> {
        let mut line = Vec::new();
        header(&mut line, b'*', self.words.len() as u64);
        for &word in &self.words {
            header(&mut line, b'$', word.size());
            out.write_all(&std::mem::take(&mut line))?;
            match word {
                Text::Held(bytes) => out.write_all(bytes)?,
                Text::Skipped { start, end, .. } => {
                    let cursor = Cursor::at(self.cursor, self.file, start)?;
                    copy_string(cursor, end - start, out).map_err(io::Error::other)?;
                }
            }
            out.write_all(b"\r\n")?;
        }
        Ok(())
    }

    fn head(&self, _: usize) -> &[u8] {
        self.head.get(0)
    }
}

/// Unpacks the string that takes the next `len` bytes of the file.
fn copy_string(cursor: &mut Cursor, len: u64, out: &mut dyn Write) -> Result<(), Error> {
    // The prefix is the type of a string and an empty key.
    cursor.value(&[0, 0], len)?.read_value(ValueType::String, &mut |piece, _| match piece {
        Piece::Bytes(bytes) => out.write_all(bytes).map_err(|why| Error::Said(why.to_string())),
        _ => unreachable!("a string has only bytes"),
    })
}

/// A RESTORE of a module's value, which is copied from the file as it is sent.
pub(super) struct RawRestore<'a> {
    pub(super) head: Vec<u8>,
    pub(super) kind: ValueType,
    pub(super) range: Range<u64>,
    pub(super) file: &'a OpenFile,
    pub(super) cursor: &'a mut Option<Cursor>,
}

impl Request for RawRestore<'_> {
    fn count(&self) -> usize {
        1
    }

    fn write(&mut self, _: usize, out: &mut dyn Write) -> io::Result<()> {
        let cursor = Cursor::at(self.cursor, self.file, self.range.start)?;
        let mut buffer = self.head.clone();
        let mut payload = DumpPieces::begin(self.kind, &mut buffer);
        let mut left = self.range.end - self.range.start;
        while left > 0 {
            let step = left.min(PART_BYTES as u64) as usize;
            let mut read = Ok(());
            payload.put(&mut buffer, |buffer| {
                let start = buffer.len();
                buffer.resize(start + step, 0);
                read = cursor.read_exact(&mut buffer[start..]);
            });
            read.and_then(|()| out.write_all(&buffer))?;
            buffer.clear();
            left -= step as u64;
        }
        payload.end(&mut buffer);
        buffer.extend_from_slice(RESTORE_TAIL);
        out.write_all(&buffer)
    }

    fn head(&self, _: usize) -> &[u8] {
        &self.head
    }
}

#[cfg(test)]
mod tests {
    use tessera_rdb::{Checksum, DumpBody};

    use super::super::commands::payload_len;
    use super::*;

    #[test]
    fn a_module_value_is_sent_as_it_stands_in_the_file_and_can_be_sent_again() {
        let value: Vec<u8> = (0..2 * PART_BYTES + 7).map(|at| (at % 251) as u8).collect();
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, [b"REDIS0010\x07\x01k", &value[..], b"\xff"].concat())
            .expect("written");
        let (range, head) = (12..12 + value.len() as u64, b"head".to_vec());
        let (file, _) =
            &crate::storage::Location::Local(file.path().into()).open().expect("it is there");
        let mut request =
            RawRestore { head, kind: ValueType::Module, range, file, cursor: &mut None };
        for _ in 0..2 {
            let mut sent = Vec::new();
            request.write(0, &mut sent).expect("sent");
            let payload = sent[4..].strip_suffix(RESTORE_TAIL).expect("the options");
            assert_eq!(payload.len() as u64, payload_len(value.len() as u64));
            assert!(payload[0] == 7 && payload[1..].starts_with(&value));
            DumpBody::verify(payload, Checksum::On).expect("a payload");
        }
    }
}
