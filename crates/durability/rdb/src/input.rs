//! The bytes that are read: counted, summed up, never trusted.

use std::io::{ErrorKind, Read};

use crate::crc::Crc64;
use crate::error::Error;
use crate::format::{SourceVersion, length, special};

const BUFFER: usize = 64 * 1024;
/// A claimed length is believed in steps of this many bytes, so that a hostile one costs nothing.
const GROWTH_STEP: u64 = 1024 * 1024;
/// LZF's best case: three bytes for 264.
const LZF_MAX_EXPANSION: u64 = 88;
/// The longest distance of a back reference in LZF.
const LZF_WINDOW: usize = 8192;
/// The size of the smallest element of a listpack that can have a short back length, in bytes.
const SHORT_BACK_LEN_FROM: usize = 16_383;

/// A length field: a plain number, or the announcement of a specially encoded string.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Length {
    Plain(u64),
    Special(u8),
}

/// A buffered source which knows its position and the checksum of what was taken from it.
#[derive(Debug)]
pub(crate) struct Input<R> {
    source: R,
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    taken: u64,
    crc: Crc64,
    /// Up to here the buffer's bytes are in the checksum. Summing them up in one go is cheaper
    /// than field by field.
    summed: usize,
    limit: u64,
    has_short_back_lens: bool,
}

impl<'a> Input<&'a [u8]> {
    /// As [`Input::new`], with a buffer that is no larger than the bytes. Most payloads are tiny.
    pub(crate) fn of_bytes(bytes: &'a [u8], limit: u64) -> Input<&'a [u8]> {
        Input::with_buffer(bytes, limit, bytes.len().min(BUFFER))
    }
}

impl<R: Read> Input<R> {
    /// `limit`: longest string in bytes.
    pub(crate) fn new(source: R, limit: u64) -> Input<R> {
        Input::with_buffer(source, limit, BUFFER)
    }

    fn with_buffer(source: R, limit: u64, size: usize) -> Input<R> {
        let buffer = vec![0; size].into_boxed_slice();
        Input {
            source,
            buffer,
            start: 0,
            end: 0,
            taken: 0,
            crc: Crc64::new(),
            summed: 0,
            limit,
            has_short_back_lens: false,
        }
    }

    /// Records the version of the bytes that follow.
    pub(crate) fn note_version(&mut self, version: SourceVersion) {
        self.has_short_back_lens = version.may_have_short_back_lens();
    }

    /// Bytes taken so far.
    pub(crate) fn offset(&self) -> u64 {
        self.taken
    }

    /// Checksum of the bytes taken so far.
    pub(crate) fn checksum(&mut self) -> u64 {
        self.sum_up();
        self.crc.value()
    }

    /// The source, and what was read from it but not taken.
    pub(crate) fn into_parts(self) -> (R, Vec<u8>) {
        let rest = self.buffer[self.start..self.end].to_vec();
        (self.source, rest)
    }

    pub(crate) fn corrupt(&self, what: &'static str) -> Error {
        Error::Corrupt { offset: self.taken, what }
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        Ok(self.array::<1>()?[0])
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        if let Some(&bytes) = self.buffer[self.start..self.end].first_chunk() {
            self.start += N;
            self.taken += N as u64;
            return Ok(bytes);
        }
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    /// A length that must be a plain number.
    pub(crate) fn plain_length(&mut self) -> Result<u64, Error> {
        match self.length()? {
            Length::Plain(value) => Ok(value),
            Length::Special(_) => Err(self.corrupt("a string encoding where a number belongs")),
        }
    }

    /// A string in any of its encodings.
    pub(crate) fn string(&mut self) -> Result<Vec<u8>, Error> {
        let length = self.length()?;
        // A new vector would take the slower way of growing.
        let mut text = match length {
            Length::Plain(len @ ..=1024) => Vec::with_capacity(len as usize),
            _ => Vec::new(),
        };
        self.append_text(length, &mut text)?;
        Ok(text)
    }

    /// A string that should be a listpack. It is not checked.
    pub(crate) fn listpack(&mut self) -> Result<Vec<u8>, Error> {
        let bytes = self.string()?;
        Ok(self.standard_listpack(bytes))
    }

    /// A listpack of this input in the form that all versions read.
    pub(crate) fn standard_listpack(&self, mut bytes: Vec<u8>) -> Vec<u8> {
        if self.has_short_back_lens && bytes.len() > SHORT_BACK_LEN_FROM {
            tessera_collections::widen_back_lens(&mut bytes);
        }
        bytes
    }

    /// As [`Input::string`], behind what is in `to`. After an error there may be a part of it.
    pub(crate) fn append_string(&mut self, to: &mut Vec<u8>) -> Result<(), Error> {
        let length = self.length()?;
        self.append_text(length, to)
    }

    /// The rest of a string whose length field is this.
    pub(crate) fn append_text(&mut self, length: Length, to: &mut Vec<u8>) -> Result<(), Error> {
        match length {
            Length::Plain(len) => self.append_bytes(len, to),
            Length::Special(special::LZF) => self.append_unpacked(to),
            Length::Special(_) => {
                to.extend_from_slice(itoa::Buffer::new().format(self.integer(length)?).as_bytes());
                Ok(())
            }
        }
    }

    /// The rest of a string that is stored as a number.
    fn integer(&mut self, length: Length) -> Result<i32, Error> {
        Ok(match length {
            Length::Special(special::INT8) => i32::from(i8::from_le_bytes(self.array()?)),
            Length::Special(special::INT16) => i32::from(i16::from_le_bytes(self.array()?)),
            Length::Special(special::INT32) => i32::from_le_bytes(self.array()?),
            _ => return Err(self.corrupt("unknown string encoding")),
        })
    }

    /// Shows a string of any length in pieces, each with the bytes taken so far.
    pub(crate) fn string_in_pieces<E: From<Error>>(
        &mut self,
        see: &mut impl FnMut(&[u8], u64) -> Result<(), E>,
    ) -> Result<(), E> {
        match self.length()? {
            Length::Plain(len) => self.bytes_in_pieces(len, see),
            Length::Special(special::LZF) => {
                let packed_len = self.plain_length()?;
                let len = self.plain_length()?;
                self.unpack_in_pieces(packed_len, len, see)
            }
            length => {
                let number = self.integer(length)?;
                see(itoa::Buffer::new().format(number).as_bytes(), self.taken)
            }
        }
    }

    /// Returns a string of up to `longest` bytes. A longer one is shown in pieces instead.
    pub(crate) fn string_or_pieces(
        &mut self,
        longest: u64,
        mut see: impl FnMut(&[u8]),
    ) -> Result<Option<Vec<u8>>, Error> {
        let mut see = |piece: &[u8], _| {
            see(piece);
            Ok::<(), Error>(())
        };
        let mut text = Vec::new();
        match self.length()? {
            Length::Plain(len) if len > longest => {
                self.check_limit(len)?;
                self.bytes_in_pieces(len, &mut see)?;
                return Ok(None);
            }
            Length::Special(special::LZF) => {
                let (packed_len, len) = self.packed_lengths()?;
                if len > longest {
                    self.unpack_in_pieces(packed_len, len, &mut see)?;
                    return Ok(None);
                }
                text = self.unpack(packed_len, len)?;
            }
            length => self.append_text(length, &mut text)?,
        }
        Ok(Some(text))
    }

    fn bytes_in_pieces<E: From<Error>>(
        &mut self,
        mut left: u64,
        see: &mut impl FnMut(&[u8], u64) -> Result<(), E>,
    ) -> Result<(), E> {
        loop {
            if left > 0 && self.start == self.end {
                self.sum_up();
                self.end = read_some(&mut self.source, &mut self.buffer, self.taken)?;
                (self.start, self.summed) = (0, 0);
            }
            let count = left.min((self.end - self.start) as u64);
            let piece = self.start..self.start + count as usize;
            (self.start, self.taken, left) = (piece.end, self.taken + count, left - count);
            see(&self.buffer[piece], self.taken)?;
            if left == 0 {
                return Ok(());
            }
        }
    }

    /// Unpacks LZF as it arrives. The format is described in [`tessera_collections::lzf`].
    fn unpack_in_pieces<E: From<Error>>(
        &mut self,
        packed_len: u64,
        len: u64,
        see: &mut impl FnMut(&[u8], u64) -> Result<(), E>,
    ) -> Result<(), E> {
        const WRONG: &str = "a compressed string that cannot be unpacked";
        let end = self.taken.saturating_add(packed_len);
        let mut text = Vec::with_capacity(len.min(BUFFER as u64) as usize);
        let mut shown = 0;
        while self.taken < end && shown <= len {
            let control = usize::from(self.byte()?);
            if control < 32 {
                self.append_bytes(control as u64 + 1, &mut text)?;
            } else {
                let more = if control >> 5 == 7 { usize::from(self.byte()?) } else { 0 };
                let distance = ((control & 31) << 8 | usize::from(self.byte()?)) + 1;
                let from = text.len().checked_sub(distance).ok_or_else(|| self.corrupt(WRONG))?;
                // A repetition may overlap its own bytes.
                let goal = text.len() + (control >> 5) + more + 2;
                while text.len() < goal {
                    text.extend_from_within(from..text.len().min(from + goal - text.len()));
                }
            }
            if text.len() >= BUFFER + LZF_WINDOW {
                see(&text[..BUFFER], self.taken)?;
                text.drain(..BUFFER);
                shown += BUFFER as u64;
            }
        }
        if self.taken != end || shown + text.len() as u64 != len {
            return Err(self.corrupt(WRONG).into());
        }
        see(&text, self.taken)
    }

    pub(crate) fn length(&mut self) -> Result<Length, Error> {
        let first = self.byte()?;
        Ok(match first >> 6 {
            length::BITS_6 => Length::Plain(u64::from(first)),
            length::BITS_14 => {
                Length::Plain(u64::from(first & 0x3f) << 8 | u64::from(self.byte()?))
            }
            length::SPECIAL => Length::Special(first & 0x3f),
            _ => match first {
                length::BITS_32 => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
                length::BITS_64 => Length::Plain(u64::from_be_bytes(self.array()?)),
                _ => return Err(self.corrupt("unknown form of a length")),
            },
        })
    }

    /// The lengths of a compressed string: packed, and unpacked.
    fn packed_lengths(&mut self) -> Result<(u64, u64), Error> {
        let packed_len = self.plain_length()?;
        let len = self.plain_length()?;
        self.check_limit(len)?;
        if len > packed_len.saturating_mul(LZF_MAX_EXPANSION) {
            return Err(self.corrupt("a compressed string that cannot be as long as it says"));
        }
        Ok((packed_len, len))
    }

    fn unpack(&mut self, packed_len: u64, len: u64) -> Result<Vec<u8>, Error> {
        let mut packed = Vec::new();
        self.append_bytes(packed_len, &mut packed)?;
        tessera_collections::lzf::decompress(&packed, len as usize)
            .ok_or_else(|| self.corrupt("a compressed string that cannot be unpacked"))
    }

    fn append_unpacked(&mut self, to: &mut Vec<u8>) -> Result<(), Error> {
        let (packed_len, len) = self.packed_lengths()?;
        let text = self.unpack(packed_len, len)?;
        if to.is_empty() {
            *to = text;
        } else {
            to.extend_from_slice(&text);
        }
        Ok(())
    }

    /// Takes bytes that are of no use.
    pub(crate) fn skip(&mut self, len: u64) -> Result<(), Error> {
        let mut waste = [0; 4096];
        let mut rest = len;
        while rest > 0 {
            let step = rest.min(waste.len() as u64);
            self.fill(&mut waste[..step as usize])?;
            rest -= step;
        }
        Ok(())
    }

    /// Takes a string that is of no use, in any of its encodings and of any length.
    pub(crate) fn skip_string(&mut self) -> Result<(), Error> {
        let len = match self.length()? {
            Length::Plain(len) => len,
            Length::Special(special::INT8) => 1,
            Length::Special(special::INT16) => 2,
            Length::Special(special::INT32) => 4,
            Length::Special(special::LZF) => {
                let packed_len = self.plain_length()?;
                self.plain_length()?;
                packed_len
            }
            Length::Special(_) => return Err(self.corrupt("unknown string encoding")),
        };
        self.skip(len)
    }

    pub(crate) fn check_limit(&self, length: u64) -> Result<(), Error> {
        if length > self.limit {
            return Err(Error::TooLong { offset: self.taken, length, limit: self.limit });
        }
        Ok(())
    }

    /// Appends `len` bytes, the memory for them growing as they arrive.
    #[inline]
    pub(crate) fn append_bytes(&mut self, len: u64, to: &mut Vec<u8>) -> Result<(), Error> {
        let buffered = (self.end - self.start) as u64;
        if len > buffered || len > self.limit {
            return self.append_from_source(len, to);
        }
        let next = self.start + len as usize;
        to.extend_from_slice(&self.buffer[self.start..next]);
        self.start = next;
        self.taken += len;
        Ok(())
    }

    fn append_from_source(&mut self, len: u64, to: &mut Vec<u8>) -> Result<(), Error> {
        self.check_limit(len)?;
        let is_alone = to.is_empty();
        let mut rest = len;
        while rest > 0 {
            let have = to.len();
            let step = rest.min(GROWTH_STEP.max(len - rest)) as usize;
            if is_alone {
                to.reserve_exact(step);
            }
            to.resize(have + step, 0);
            self.fill(&mut to[have..])?;
            rest -= step as u64;
        }
        Ok(())
    }

    /// Takes exactly as many bytes as `target` has room for.
    #[inline]
    pub(crate) fn fill(&mut self, target: &mut [u8]) -> Result<(), Error> {
        let next = self.start + target.len();
        if next <= self.end {
            target.copy_from_slice(&self.buffer[self.start..next]);
            self.start = next;
            self.taken += target.len() as u64;
            return Ok(());
        }
        self.fill_from_source(target)
    }

    fn fill_from_source(&mut self, target: &mut [u8]) -> Result<(), Error> {
        let mut done = 0;
        while done < target.len() {
            if self.start == self.end {
                self.sum_up();
                let offset = self.taken + done as u64;
                // Data larger than the buffer goes straight to its place.
                let rest = &mut target[done..];
                if rest.len() >= BUFFER {
                    let read = read_some(&mut self.source, rest, offset)?;
                    self.crc.update(&rest[..read]);
                    done += read;
                    continue;
                }
                self.end = read_some(&mut self.source, &mut self.buffer, offset)?;
                (self.start, self.summed) = (0, 0);
            }
            let count = (target.len() - done).min(self.end - self.start);
            target[done..done + count]
                .copy_from_slice(&self.buffer[self.start..self.start + count]);
            self.start += count;
            done += count;
        }
        self.taken += target.len() as u64;
        Ok(())
    }

    /// Takes these few bytes if they come next. It waits for more only while those that have come
    /// match.
    pub(crate) fn skip_if(&mut self, mark: &[u8]) -> Result<bool, Error> {
        loop {
            let there = &self.buffer[self.start..self.end];
            if there.starts_with(mark) {
                self.start += mark.len();
                self.taken += mark.len() as u64;
                return Ok(true);
            }
            if !mark.starts_with(there) {
                return Ok(false);
            }
            self.sum_up();
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end, self.summed) = (0, self.end - self.start, 0);
            match read_some(&mut self.source, &mut self.buffer[self.end..], self.taken) {
                Ok(read) => self.end += read,
                Err(Error::Truncated { .. }) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }

    fn sum_up(&mut self) {
        self.crc.update(&self.buffer[self.summed..self.start]);
        self.summed = self.start;
    }
}

fn read_some(source: &mut impl Read, space: &mut [u8], offset: u64) -> Result<usize, Error> {
    loop {
        match source.read(space) {
            Ok(0) => return Err(Error::Truncated { offset }),
            Ok(read) => return Ok(read),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(source) => return Err(Error::Io { offset, source }),
        }
    }
}
