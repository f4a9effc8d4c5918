//! Values as commands, without I/O.
//!
//! A small value is one SET or RESTORE. Its payload has the plain form of its type, which every
//! server reads and converts to its own encoding. A large value is UNLINK and then parts, each of
//! which appends elements.

use tessera_rdb::value::{Stream, StreamId, Strings, idempotence_note, put_stream};
use tessera_rdb::{Compression, DumpPieces, Encoder, Piece, Text, ValueType};
use tessera_slot::Millis;

/// A value is large from this many bytes on, and its parts are about as large. The lowest
/// `proto-max-bulk-len` is 1 MiB.
pub(super) const PART_BYTES: usize = 256 << 10;

/// The most bytes that an element adds to a request, beside its own.
const ELEMENT_OVERHEAD: usize = 32;

/// The forms of values that the target reads.
#[derive(Clone, Copy)]
pub(super) struct Formats {
    /// The type for a hash with fields that expire. Redis and Valkey each have their own.
    pub(super) expiring_hash: Option<ValueType>,
    /// It reads streams with the active time of consumers (Redis 7.2).
    pub(super) has_stream3: bool,
    /// It has RESTORE-PART.
    pub(super) has_parts: bool,
}

/// Byte strings, one behind the other in one allocation.
#[derive(Default)]
pub(super) struct Texts {
    pub(super) bytes: Vec<u8>,
    ends: Vec<usize>,
}

/// Encoded commands, one in each text.
pub(super) type Commands = Texts;

impl Texts {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn get(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[index]]
    }

    pub(super) fn push(&mut self, text: &[u8]) {
        self.bytes.extend_from_slice(text);
        self.end();
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// Adds a command.
    pub(super) fn add(&mut self, words: &[&[u8]]) {
        self.begin(words.len());
        words.iter().for_each(|word| self.word(word));
        self.end();
    }

    fn begin(&mut self, words: usize) {
        header(&mut self.bytes, b'*', words as u64);
    }

    fn word(&mut self, word: &[u8]) {
        bulk(&mut self.bytes, word);
    }

    fn end(&mut self) {
        self.ends.push(self.bytes.len());
    }

    /// Adds a RESTORE that replaces the key.
    pub(super) fn restore(&mut self, key: &[u8], expires_at: Option<Millis>, payload: &[u8]) {
        restore_head(&mut self.bytes, key, expires_at, payload.len() as u64);
        self.bytes.extend_from_slice(payload);
        self.bytes.extend_from_slice(RESTORE_TAIL);
        self.end();
    }

    pub(super) fn expire(&mut self, key: &[u8], at: Millis) {
        self.add(&[b"PEXPIREAT", key, itoa::Buffer::new().format(at.0).as_bytes()]);
    }

    /// Adds an XADD.
    pub(super) fn stream_entry(&mut self, key: &[u8], id: StreamId, texts: &Strings) {
        self.begin(3 + texts.len());
        let id = id.to_string();
        [b"XADD", key, id.as_bytes()]
            .into_iter()
            .chain(texts.iter())
            .for_each(|word| self.word(word));
        self.end();
    }

    /// Adds what follows the `len` entries of a large stream. XSETID refuses counters that
    /// contradict the entries, so those are corrected.
    pub(super) fn stream_history(&mut self, key: &[u8], stream: &Stream, len: u64) {
        let counters = stream.counters.unwrap_or_default();
        self.add(&[
            b"XSETID",
            key,
            stream.last_id.to_string().as_bytes(),
            b"ENTRIESADDED",
            counters.entries_added.max(len).to_string().as_bytes(),
            b"MAXDELETEDID",
            counters.max_deleted_id.min(stream.last_id).to_string().as_bytes(),
        ]);
        if let Some(records) = &stream.idempotence {
            let note = idempotence_note(key, records);
            self.add(&note.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
    }
}

pub(super) fn header(out: &mut Vec<u8>, mark: u8, number: u64) {
    out.push(mark);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

fn bulk(out: &mut Vec<u8>, word: &[u8]) {
    header(out, b'$', word.len() as u64);
    out.extend_from_slice(word);
    out.extend_from_slice(b"\r\n");
}

/// The bytes of a RESTORE after its payload.
pub(super) const RESTORE_TAIL: &[u8] = b"\r\n$7\r\nREPLACE\r\n$6\r\nABSTTL\r\n";

/// Appends the bytes of a RESTORE before its payload of `len` bytes.
pub(super) fn restore_head(out: &mut Vec<u8>, key: &[u8], expires_at: Option<Millis>, len: u64) {
    out.extend_from_slice(b"*6\r\n$7\r\nRESTORE\r\n");
    bulk(out, key);
    bulk(out, itoa::Buffer::new().format(expires_at.map_or(0, |at| at.0)).as_bytes());
    header(out, b'$', len);
}

/// The length of the payload for a value of `len` bytes: type, value, version and checksum.
pub(super) fn payload_len(len: u64) -> u64 {
    1 + len + 2 + 8
}

/// Replaces the content of `out` by a payload.
fn payload(out: &mut Vec<u8>, kind: ValueType, encode: impl FnOnce(&mut Encoder<'_>)) {
    out.clear();
    let mut pieces = DumpPieces::begin(kind, out);
    pieces.put(out, |out| encode(&mut Encoder::new(out, Compression::Off.into())));
    pieces.end(out);
}

/// The elements of a string, list, set, sorted set or hash that are not sent yet.
#[derive(Default)]
pub(super) struct PendingElements {
    /// The plain type of the value; `None` while there are no elements.
    kind: Option<ValueType>,
    /// The elements; of a hash field, value, field, value … A string has only the bytes.
    texts: Texts,
    scores: Vec<f64>,
    expiries: Vec<Option<Millis>>,
}

impl PendingElements {
    /// Adds a piece of one of these types. False: it has an element that is not held.
    pub(super) fn add(&mut self, piece: &Piece<'_>) -> bool {
        let (kind, text) = match *piece {
            Piece::Bytes(bytes) => {
                self.kind = Some(ValueType::String);
                self.texts.bytes.extend_from_slice(bytes);
                return true;
            }
            Piece::Element(Text::Held(text)) => (ValueType::List, text),
            Piece::Member(Text::Held(text)) => (ValueType::Set, text),
            Piece::Scored(Text::Held(text), score) => {
                self.scores.push(score);
                (ValueType::ZsetBinary, text)
            }
            Piece::Field(Text::Held(field), Text::Held(value), at) => {
                self.texts.push(field);
                self.expiries.push(at);
                (ValueType::Hash, value)
            }
            _ => return false,
        };
        self.kind = Some(kind);
        self.texts.push(text);
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.kind.is_none()
    }

    pub(super) fn is_full(&self) -> bool {
        self.texts.bytes.len() + self.texts.len() * ELEMENT_OVERHEAD >= PART_BYTES
    }

    fn clear(&mut self) {
        self.kind = None;
        self.texts.clear();
        self.scores.clear();
        self.expiries.clear();
    }

    /// Moves the elements into one command that makes the key. `scratch` is for the payload.
    pub(super) fn take_whole(
        &mut self,
        (key, expires_at): (&[u8], Option<Millis>),
        formats: Formats,
        scratch: &mut Vec<u8>,
        out: &mut Commands,
    ) {
        match (self.kind, expires_at) {
            (None, _) => {}
            (Some(ValueType::String), None) => out.add(&[b"SET", key, &self.texts.bytes]),
            (Some(ValueType::String), Some(at)) => {
                let mut digits = itoa::Buffer::new();
                out.add(&[b"SET", key, &self.texts.bytes, b"PXAT", digits.format(at.0).as_bytes()]);
            }
            (Some(plain), _) => {
                let earliest = self.expiries.iter().flatten().min().copied();
                let kind = earliest.and(formats.expiring_hash).unwrap_or(plain);
                payload(scratch, kind, |encoder| self.encode(kind, earliest, encoder));
                out.restore(key, expires_at, scratch);
            }
        }
        self.clear();
    }

    fn encode(&self, kind: ValueType, earliest: Option<Millis>, encoder: &mut Encoder<'_>) {
        if self.expiries.is_empty() {
            encoder.length(self.texts.len() as u64);
            for index in 0..self.texts.len() {
                encoder.string(self.texts.get(index));
                self.scores.get(index).into_iter().for_each(|&score| encoder.double(score));
            }
            return;
        }
        if kind == ValueType::HashExpiry {
            encoder.time(earliest);
        }
        encoder.length(self.expiries.len() as u64);
        for (index, &at) in self.expiries.iter().enumerate() {
            if kind == ValueType::HashExpiry {
                // Redis counts from the earliest expiry, plus one; 0 is never.
                encoder.length(at.zip(earliest).map_or(0, |(at, first)| at.since(first) + 1));
            }
            encoder.string(self.texts.get(2 * index));
            encoder.string(self.texts.get(2 * index + 1));
            if kind == ValueType::HashValkeyExpiry {
                encoder.time(at);
            }
        }
    }

    /// Moves the elements into commands that append them to the key.
    pub(super) fn take_appended(&mut self, key: &[u8], out: &mut Commands) {
        let name: &[u8] = match self.kind {
            None => return,
            Some(ValueType::String) => {
                self.texts.end();
                b"APPEND"
            }
            Some(ValueType::List) => b"RPUSH",
            Some(ValueType::Set) => b"SADD",
            Some(ValueType::Hash) => b"HSET",
            Some(_) => b"ZADD",
        };
        out.begin(2 + self.texts.len() + self.scores.len());
        out.word(name);
        out.word(key);
        for index in 0..self.texts.len() {
            if let Some(score) = self.scores.get(index) {
                out.word(format!("{score:e}").as_bytes());
            }
            out.word(self.texts.get(index));
        }
        out.end();
        for (index, at) in self.expiries.iter().enumerate() {
            let (Some(at), mut digits) = (at, itoa::Buffer::new()) else { continue };
            let (at, field) = (digits.format(at.0).as_bytes(), self.texts.get(2 * index));
            out.add(&[b"HPEXPIREAT", key, at, b"FIELDS", b"1", field]);
        }
        self.clear();
    }
}

/// Replaces the content of `out` by the payload of a stream.
pub(super) fn stream_payload(out: &mut Vec<u8>, stream: Stream, formats: Formats) {
    let (kind, stream) = match stream.counters {
        None => (ValueType::Stream, stream),
        Some(_) if formats.has_stream3 => (ValueType::Stream3, stream),
        // Redis 7.0 knows neither the active time of consumers nor the records of producers.
        Some(_) => (ValueType::Stream2, Stream { idempotence: None, ..stream }),
    };
    payload(out, kind, |encoder| put_stream(encoder, &stream, kind));
}
