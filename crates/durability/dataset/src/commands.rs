//! A snapshot as commands: the form that the base of an append-only file has with
//! `aof-use-rdb-preamble no`.
//!
//! The commands are mostly those that Redis and Valkey write, and all of them since Redis 7.0 read
//! them. RESTORE brings what other commands cannot say: the consumer groups of a stream
//! (`stream.rs`), and in a slot migration the eviction policy's knowledge about a key.
//!
//! An RDB stream is read value by value. So a walk through the keyspace encodes nothing but RDB,
//! and this is done when nobody waits for it. Large lists, sets, sorted sets and hashes are read
//! part by part, so they are never in memory a second time. So are large strings and streams that
//! were written in pieces (`pieces.rs`), except for their consumer groups.

mod pairs;
mod stream;

use crate::load::LONGEST_STRING;
use crate::neutral::{left_out, neutral_payload};
use crate::value::take_in_stream;
use crate::{LoadError, LoadOptions, Notice, Observer, Progress, Refused, pieces, take_in};
use pairs::Pairs;
use std::io::{Read, Result as IoResult};
use std::ops::ControlFlow;
use tessera_collections::{
    AnyCollection, Collection, Digits, Direction, DoubleText, Element, FieldRef, Hash, Stream,
};
use tessera_rdb::{
    Compression, Entry, Eviction, Item, Limits, Options, Reader, Value as RdbValue, ValueRef,
    Version,
};
use tessera_slot::{Millis, Slot};
use tessera_store::Value;

/// Elements that one command adds, as elsewhere.
const ELEMENTS: usize = 64;
/// Bytes that are collected before they are written. Each portion of a migration costs system calls
/// and wake-ups on both nodes, and smaller ones raise the clients' p99 (`tessera-bench moving`).
const PORTION: usize = 64 << 10;
/// Bytes after which an MSET ends, and after which progress is told.
const CHUNK: usize = 8 << 10;
/// The fields of a hash that have not been deleted are written, expired or not: the replication log
/// says when they go.
const ALL: u64 = 0;

/// The use of the commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Destination {
    /// The base of an append-only file. Each string is one SET, as in the files of Redis.
    File,
    /// A slot migration. Strings of one slot share an MSET, which takes less time to run.
    Migration,
}

/// Why there are no commands.
#[derive(Debug, thiserror::Error)]
pub enum TranslateError {
    /// The snapshot cannot be read.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The commands cannot be written.
    #[error(transparent)]
    Write(#[from] std::io::Error),
}

/// Reads a whole RDB stream, and writes the commands that make its keys and libraries. `observer`
/// hears what is passed over, and may end it. Gives the number of keys.
///
/// # Errors
/// [`TranslateError`]. What was written is of no use then.
pub fn translate(
    input: impl Read,
    write: &mut impl FnMut(&[u8]) -> IoResult<()>,
    options: &LoadOptions,
    purpose: Destination,
    observer: &mut impl Observer,
) -> Result<u64, TranslateError> {
    let limits = Limits { string: LONGEST_STRING };
    let mut reader = Reader::new(input, limits).map_err(LoadError::from)?;
    let bytes = Vec::with_capacity(PORTION + 2 * CHUNK);
    let mut out = Commands { bytes, pairs: Pairs::default(), module: None, purpose, write };
    let (mut keys, mut reported) = (0, 0);
    let mut divided: Option<Divided> = None;
    loop {
        let (offset, is_first) = (reader.offset(), !reader.is_within_value());
        match reader.next_part().map_err(LoadError::from)? {
            Item::SelectDb(db) => out.command(&[b"SELECT", db.to_string().as_bytes()])?,
            Item::Function(code) => out.command(&[b"FUNCTION", b"LOAD", &code])?,
            Item::Aux { name, .. } if name == pieces::END => {
                divided.take().map_or(Ok(()), |value| out.end_pieces(value))?;
                keys += 1;
            }
            Item::Aux { name, value } if name == pieces::PAYLOAD => out.payload(&value),
            Item::Aux { name, value } => out.aux(&name, &value, &mut divided)?,
            Item::Entry(last) if let Some(payload) = out.module.take() => {
                out.end_module(&last, payload)?;
                keys += 1;
            }
            Item::Entry(piece) if let Some(value) = &mut divided => {
                out.piece(value, piece, offset)?;
            }
            Item::Entry(Entry {
                key,
                expires_at,
                value: RdbValue::String(text),
                eviction: None,
            }) if purpose == Destination::Migration && text.len() < CHUNK => {
                out.pair(&key, &text, expires_at)?;
                keys += 1;
            }
            Item::Entry(Entry { key, expires_at, value, eviction }) => {
                // An expiry that has passed would delete the parts before it, and no others.
                let is_last = !reader.is_within_value();
                let expires_at = expires_at.filter(|_| is_last);
                let eviction = eviction.filter(|_| is_first && purpose == Destination::Migration);
                match take_in(value, &options.thresholds) {
                    Ok(value) => out.key(&key, value, eviction, expires_at)?,
                    Err(Refused::Empty) => observer.notice(Notice::EmptyKey(&key)),
                    Err(reason) => return Err(LoadError::Value { key, offset, reason }.into()),
                }
                keys += u64::from(is_last);
            }
            Item::End => break,
            Item::SlotImport { slots, .. } => observer.notice(Notice::SlotImport(&slots)),
            Item::ModuleAux(aux) => observer.notice(Notice::ModuleAux(aux.id)),
            Item::ResizeDb { .. } | Item::SlotInfo { .. } => {}
        }
        let bytes = reader.offset();
        if bytes - reported >= CHUNK as u64 {
            reported = bytes;
            if observer.progress(Progress { bytes, keys, expired: 0 }).is_break() {
                return Err(LoadError::Stopped.into());
            }
        }
    }
    out.end_command()?;
    out.flush()?;
    Ok(keys)
}

/// A value that comes in pieces.
#[derive(Default)]
struct Divided {
    key: Vec<u8>,
    expiry: Option<Millis>,
    /// The bytes of a string.
    len: usize,
    /// The bytes of a string, or the entries of a stream, that are written.
    written: usize,
    /// The latest piece of a stream. The last one has its counters.
    stream: Option<Stream>,
}

#[inline]
fn put_header(out: &mut Vec<u8>, mark: u8, number: usize) {
    let digit = |unit: usize| b'0' + (number / unit % 10) as u8;
    match number {
        // A copy of known size is a single move.
        10..100 => out.extend_from_slice(&[mark, digit(10), digit(1), b'\r', b'\n']),
        100..1000 => out.extend_from_slice(&[mark, digit(100), digit(10), digit(1), b'\r', b'\n']),
        _ => {
            out.push(mark);
            out.extend_from_slice(Digits::default().format(number as i64));
            out.extend_from_slice(b"\r\n");
        }
    }
}

#[inline]
fn put_argument(out: &mut Vec<u8>, text: &[u8]) {
    put_header(out, b'$', text.len());
    out.extend_from_slice(text);
    out.extend_from_slice(b"\r\n");
}

/// Appends a command in RESP.
pub(crate) fn encode_command(out: &mut Vec<u8>, words: &[Vec<u8>]) {
    put_header(out, b'*', words.len());
    words.iter().for_each(|word| put_argument(out, word));
}

/// Commands on their way out.
struct Commands<'w, W> {
    bytes: Vec<u8>,
    /// The strings that come after `bytes`.
    pairs: Pairs,
    /// The payload so far, while a module value comes in pieces. It stays empty if they are
    /// commands. RESTORE is written whole, since a migration sends its own commands in between.
    module: Option<Vec<u8>>,
    purpose: Destination,
    write: &'w mut W,
}

impl<W: FnMut(&[u8]) -> IoResult<()>> Commands<'_, W> {
    fn flush(&mut self) -> IoResult<()> {
        (self.write)(&self.bytes)?;
        self.bytes.clear();
        // One large value must not keep its buffer for the rest of the snapshot.
        self.bytes.shrink_to(16 * PORTION);
        Ok(())
    }

    /// Ends the MSET that is being collected, and writes the commands if they are enough.
    fn end_command(&mut self) -> IoResult<()> {
        self.pairs.move_to(&mut self.bytes);
        if self.bytes.len() >= PORTION { self.flush() } else { Ok(()) }
    }

    /// Makes a string as a part of an MSET.
    fn pair(&mut self, key: &[u8], text: &[u8], expiry: Option<Millis>) -> IoResult<()> {
        let slot = Slot::of_key(key);
        if !self.pairs.takes(slot) {
            self.end_command()?;
        }
        self.pairs.push(slot, key, text, expiry);
        Ok(())
    }

    /// Begins a command of so many arguments.
    fn begin(&mut self, arguments: usize) -> IoResult<()> {
        self.end_command()?;
        put_header(&mut self.bytes, b'*', arguments);
        Ok(())
    }

    fn argument(&mut self, text: &[u8]) -> IoResult<()> {
        put_argument(&mut self.bytes, text);
        Ok(())
    }

    fn element(&mut self, element: Element<'_>) -> IoResult<()> {
        self.argument(element.text(&mut Digits::default()))
    }

    fn command(&mut self, arguments: &[&[u8]]) -> IoResult<()> {
        self.begin(arguments.len())?;
        arguments.iter().try_for_each(|argument| self.argument(argument))
    }

    /// Makes a key, or adds the next part to it.
    fn key(
        &mut self,
        key: &[u8],
        value: Value,
        eviction: Option<Eviction>,
        expiry: Option<Millis>,
    ) -> IoResult<()> {
        match value {
            Value::Integer(number) => {
                self.string(key, Digits::default().format(number), eviction)?
            }
            Value::Bytes(text, _) => self.string(key, &text, eviction)?,
            Value::Boxed(text) => self.string(key, &text, eviction)?,
            Value::Collection(collection) => self.collection(key, collection, eviction)?,
        }
        self.expiry(key, expiry)
    }

    fn string(&mut self, key: &[u8], text: &[u8], eviction: Option<Eviction>) -> IoResult<()> {
        if eviction.is_none() {
            return self.command(&[b"SET", key, text]);
        }
        self.restore(key, &tessera_rdb::dump(ValueRef::String(text), Compression::Off), eviction)
    }

    /// Makes a key of a payload.
    fn restore(&mut self, key: &[u8], payload: &[u8], eviction: Option<Eviction>) -> IoResult<()> {
        let (option, number): (&[u8], _) = match eviction {
            None => return self.command(&[b"RESTORE", key, b"0", payload]),
            Some(Eviction::Idle(seconds)) => (b"IDLETIME", seconds),
            Some(Eviction::Frequency(counter)) => (b"FREQ", counter.into()),
        };
        self.command(&[b"RESTORE", key, b"0", payload, option, number.to_string().as_bytes()])
    }

    /// Makes a collection by RESTORE. The times of a hash's fields are still to be set.
    fn restore_collection(
        &mut self,
        key: &[u8],
        collection: &AnyCollection,
        eviction: Option<Eviction>,
    ) -> IoResult<()> {
        // RDB 11 has the times at which consumers were active, and Redis 7.0 does not read it.
        let is_stream = matches!(collection, AnyCollection::Stream(_));
        let is_new = is_stream && self.purpose == Destination::Migration;
        let version = if is_new { Version::V11 } else { Version::V10 };
        let options = Options { version, compression: Compression::Off };
        self.restore(key, &neutral_payload(collection, options), eviction)
    }

    /// Handles an auxiliary field that completes no key.
    fn aux(&mut self, name: &[u8], value: &[u8], divided: &mut Option<Divided>) -> IoResult<()> {
        match name {
            pieces::BEGIN => {
                let len = String::from_utf8_lossy(value).parse().unwrap_or(0);
                *divided = Some(Divided { len, ..Divided::default() });
            }
            pieces::COMMAND => {
                self.module = Some(Vec::new());
                self.end_command()?;
                self.bytes.extend_from_slice(value);
            }
            _ if [crate::TRANSACTIONS, crate::INDEXES].map(str::as_bytes).contains(&name) => {
                self.command(&[b"PING", value])?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Collects the next piece of a module value's payload.
    fn payload(&mut self, piece: &[u8]) {
        self.module.get_or_insert_default().extend_from_slice(piece);
    }

    /// Completes a module value that has come in pieces.
    fn end_module(&mut self, last: &Entry, payload: Vec<u8>) -> IoResult<()> {
        let eviction = if self.purpose == Destination::Migration { last.eviction } else { None };
        if !payload.is_empty() {
            self.end_command()?;
            let command = last.key.len() + payload.len() + CHUNK;
            self.bytes.reserve_exact(command);
            self.restore(&last.key, &payload, eviction)?;
            // Writing the command may copy it once more.
            drop(payload);
            self.flush()?;
        }
        self.expiry(&last.key, last.expires_at)
    }

    /// Writes the next piece of a value. `offset` is its place in the input.
    fn piece(
        &mut self,
        value: &mut Divided,
        piece: Entry,
        offset: u64,
    ) -> Result<(), TranslateError> {
        (value.key, value.expiry) = (piece.key, piece.expires_at);
        let loaded = match piece.value {
            RdbValue::String(text) => return Ok(self.text_piece(value, &text, piece.eviction)?),
            RdbValue::Stream(mut stream) => {
                // Without counters the entries of a node are counted.
                stream.counters.take_if(|_| !stream.nodes.is_empty());
                take_in_stream(*stream)
            }
            _ => Err(Refused::Corrupt("a piece of neither a string nor a stream")),
        };
        let refused = |reason| LoadError::Value { key: value.key.clone(), offset, reason };
        let mut stream = loaded.map_err(refused)?;
        if value.stream.is_none() {
            self.stream_groups(&value.key, &mut stream, piece.eviction)?;
        }
        value.written += self.stream_entries(&value.key, &stream)?;
        value.stream = Some(stream);
        Ok(())
    }

    fn text_piece(
        &mut self,
        value: &mut Divided,
        text: &[u8],
        eviction: Option<Eviction>,
    ) -> IoResult<()> {
        let (key, at) = (&value.key, value.written);
        value.written += text.len();
        if at > 0 {
            return self.command(&[b"SETRANGE", key, at.to_string().as_bytes(), text]);
        }
        self.string(key, text, eviction)?;
        if value.written < value.len {
            // The string gets its length at once. Growing piece by piece would copy it many times.
            self.command(&[b"SETRANGE", key, (value.len - 1).to_string().as_bytes(), b"\0"])?;
        }
        Ok(())
    }

    fn end_pieces(&mut self, value: Divided) -> IoResult<()> {
        if let Some(stream) = value.stream {
            self.stream_history(&value.key, &stream, value.written)?;
        }
        self.expiry(&value.key, value.expiry)
    }

    fn expiry(&mut self, key: &[u8], expiry: Option<Millis>) -> IoResult<()> {
        match expiry {
            Some(at) => self.command(&[b"PEXPIREAT", key, at.0.to_string().as_bytes()]),
            None => Ok(()),
        }
    }

    fn collection(
        &mut self,
        key: &[u8],
        collection: AnyCollection,
        eviction: Option<Eviction>,
    ) -> IoResult<()> {
        if let AnyCollection::Stream(stream) = collection {
            return self.stream(key, stream, eviction);
        }
        match eviction {
            Some(_) => self.restore_collection(key, &collection, eviction)?,
            None => self.elements(key, &collection)?,
        }
        let mut written = Ok(());
        left_out(key, &collection, |command| {
            if written.is_ok() {
                written = self.command(command);
            }
        });
        written
    }

    fn elements(&mut self, key: &[u8], collection: &AnyCollection) -> IoResult<()> {
        match collection {
            AnyCollection::List(list) => {
                let mut adding = Adding::new(b"RPUSH", key, list.len(), 1);
                let fault = list.visit(0, Direction::Forward, |element| {
                    let added = adding.next(self).and_then(|()| self.element(element));
                    added.map_or_else(ControlFlow::Break, ControlFlow::Continue)
                });
                fault.map_or(Ok(()), Err)
            }
            AnyCollection::Set(set) => {
                let mut adding = Adding::new(b"SADD", key, set.len(), 1);
                set.iter().try_for_each(|member| {
                    adding.next(self)?;
                    self.element(member)
                })
            }
            AnyCollection::SortedSet(set) => {
                let mut adding = Adding::new(b"ZADD", key, set.len(), 2);
                set.iter().try_for_each(|(member, score)| {
                    adding.next(self)?;
                    self.argument(DoubleText::default().format(score).as_bytes())?;
                    self.element(member)
                })
            }
            AnyCollection::Hash(hash) => self.hash(key, hash),
            AnyCollection::Stream(stream) => self.stream_entries(key, stream).map(drop),
            AnyCollection::Module(_) => self.restore_collection(key, collection, None),
        }
    }

    fn hash(&mut self, key: &[u8], hash: &Hash) -> IoResult<()> {
        let mut adding = Adding::new(b"HMSET", key, hash.len(), 2);
        let mut written = Ok(());
        hash.for_each(ALL, |FieldRef { name, value, .. }| {
            if written.is_ok() {
                let added = adding.next(self).and_then(|()| self.element(name));
                written = added.and_then(|()| self.element(value));
            }
        });
        written
    }
}

/// Commands that add elements to a key, some at a time.
struct Adding<'a> {
    command: &'static [u8],
    key: &'a [u8],
    /// Elements that are still to come.
    left: usize,
    /// Elements that still belong to the present command.
    here: usize,
    /// Arguments of an element.
    arguments: usize,
}

impl<'a> Adding<'a> {
    fn new(command: &'static [u8], key: &'a [u8], left: usize, arguments: usize) -> Adding<'a> {
        Adding { command, key, left, here: 0, arguments }
    }

    /// Another element follows: begins a command, if it does not belong to the last one.
    fn next<W>(&mut self, to: &mut Commands<'_, W>) -> IoResult<()>
    where
        W: FnMut(&[u8]) -> IoResult<()>,
    {
        if self.here == 0 {
            self.here = self.left.min(ELEMENTS);
            to.begin(2 + self.here * self.arguments)?;
            to.argument(self.command)?;
            to.argument(self.key)?;
        }
        self.here -= 1;
        self.left -= 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use tessera_config::Config;
    use tessera_rdb::{Checksum, Encoder, ValueType, Writer, encode_head};

    const MEMBERS: usize = 50_000;

    /// A file with one large set that expires.
    fn file() -> Vec<u8> {
        let (mut entry, options) = (Vec::new(), Options::default());
        encode_head(&mut entry, b"key", Some(Millis(5)), None, ValueType::Set, options);
        let mut encoder = Encoder::new(&mut entry, options);
        encoder.length(MEMBERS as u64);
        (0..MEMBERS).for_each(|number| encoder.string(format!("member:{number}").as_bytes()));
        let mut writer = Writer::new(Vec::new(), options.version, Checksum::On).unwrap();
        writer.entries(&entry).unwrap();
        writer.finish().unwrap()
    }

    fn translated(file: &[u8]) -> (Option<u64>, String) {
        let (mut out, options) = (Vec::new(), LoadOptions::of(&Config::default(), &[], Millis(1)));
        let keys = translate(
            file,
            &mut |bytes| out.write_all(bytes),
            &options,
            Destination::Migration,
            &mut (),
        );
        (keys.ok(), String::from_utf8(out).unwrap())
    }

    #[test]
    fn strings_share_a_command_within_their_slot_and_database() {
        let options = Options::default();
        let mut writer = Writer::new(Vec::new(), options.version, Checksum::On).unwrap();
        let keys = [("{a}1", Some(Millis(5))), ("{a}2", None), ("{b}1", None)];
        for (db, keys) in [(0, &keys[..]), (1, &keys[2..])] {
            writer.select_db(db).unwrap();
            for &(key, expiry) in keys {
                let mut entry = Vec::new();
                encode_head(&mut entry, key.as_bytes(), expiry, None, ValueType::String, options);
                Encoder::new(&mut entry, options).string(b"v");
                writer.entries(&entry).unwrap();
            }
        }
        let (keys, text) = translated(&writer.finish().unwrap());
        let words: Vec<_> = text.lines().filter(|line| !line.starts_with('$')).collect();
        let expected = "*2 SELECT 0 *5 MSET {a}1 v {a}2 v *3 PEXPIREAT {a}1 5 *3 MSET {b}1 v \
                        *2 SELECT 1 *3 MSET {b}1 v";
        assert_eq!((keys, words.join(" ").as_str()), (Some(4), expected));
    }

    #[test]
    fn a_large_value_is_written_before_its_end_is_read_and_expires_last() {
        let file = file();
        let (keys, text) = translated(&file[..file.len() / 2]);
        assert!(keys.is_none() && text.matches("member:").count() > MEMBERS / 3);
        assert!(!text.contains("PEXPIREAT"));

        let (keys, text) = translated(&file);
        assert_eq!((keys, text.matches("member:").count()), (Some(1), MEMBERS));
        assert!(text.ends_with("PEXPIREAT\r\n$3\r\nkey\r\n$1\r\n5\r\n"));
    }
}
