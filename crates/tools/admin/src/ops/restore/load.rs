//! The second reading of a backup: each key goes to the cluster as it is read.

use std::io::Read;

use tessera_datatype::Type;
use tessera_rdb::value::{Counters, Stream, StreamNode};
use tessera_rdb::{Head, Item, Piece, Reader, Step, Text, ValueType};
use tessera_slot::{Millis, Slot, SlotSet};

use super::Error;
use super::check::{Contents, Watched, meter};
use super::commands::{
    Commands, Formats, PART_BYTES, PendingElements, payload_len, restore_head, stream_payload,
};
use super::pipeline::{Address, Pipeline, Repeat, Request};
use super::reread::{Cursor, LongCommand, RawRestore};
use super::source::{Backup, Snapshot, unreadable};
use crate::ops::{Context, Phase};

/// The bytes of one file that are read before the next file has its turn.
const TURN_BYTES: u64 = 1 << 20;

/// The data to write, and the rules for it.
pub(super) struct Plan<'a> {
    pub(super) contents: &'a Contents,
    pub(super) formats: Formats,
    /// Keys and fields that expire by this time are skipped.
    pub(super) now: Millis,
    /// When the first attempt at this restore began. It may have written keys that expire later.
    pub(super) first_start: Millis,
}

/// Loads the function libraries into every primary. False: a primary was lost.
pub(super) fn functions(pipeline: &mut Pipeline, contents: &Contents) -> Result<bool, Error> {
    for node in pipeline.links.primaries() {
        for code in contents.functions.values() {
            if !pipeline.call_node(node, &[b"FUNCTION", b"LOAD", b"REPLACE", code])? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Writes the keys of these slots. The files take turns, so that all shards fill at the same pace.
/// Otherwise autopilot would move slots from the first shard to those whose keys are yet to come.
pub(super) fn keys(
    cx: &Context<'_>,
    pipeline: &mut Pipeline,
    backup: &Backup,
    plan: &Plan<'_>,
    slots: &SlotSet,
) -> Result<(), Error> {
    let is_needed = |file: &Snapshot| {
        file.owned.iter().chain(file.imported.iter()).any(|slot| slots.contains(slot))
    };
    let files = || backup.files.iter().enumerate().filter(|(_, file)| is_needed(file));
    let progress = meter(cx.operator, Phase::Restoring, files().map(|(_, file)| file.bytes).sum());
    let mut inputs = Vec::new();
    for (index, file) in files() {
        let source = Watched { file: file.file.at(0), progress: &progress, hasher: None };
        inputs.push(Input { index, file, reader: file.reader(source)?, database: 0, cursor: None });
    }
    while let Some(next) = (0..inputs.len()).min_by_key(|&at| inputs[at].reader.offset()) {
        let is_finished = inputs[next].load_some(cx, pipeline, backup, plan, slots)?;
        if is_finished {
            inputs.remove(next);
        }
    }
    Ok(())
}

/// A file of the backup, and how far it has been read.
struct Input<'a, R> {
    index: usize,
    file: &'a Snapshot,
    reader: Reader<R>,
    database: u32,
    cursor: Option<Cursor>,
}

impl<R: Read> Input<'_, R> {
    /// Writes the keys in the next [`TURN_BYTES`]. Returns whether the file has ended.
    fn load_some(
        &mut self,
        cx: &Context<'_>,
        pipeline: &mut Pipeline,
        backup: &Backup,
        plan: &Plan<'_>,
        slots: &SlotSet,
    ) -> Result<bool, Error> {
        let Input { index, file, reader, database, cursor } = self;
        let mut loader = Loader::new(pipeline, plan, file, cursor);
        let mut name = Vec::new();
        let end = reader.offset() + TURN_BYTES;
        while reader.offset() < end {
            cx.check_stop().map_err(|_| Error::Stopped)?;
            let step = reader.next_key(&mut name).map_err(|why| file.explain(why.into(), None))?;
            let head = match step {
                Step::Key(head) => head,
                Step::Item(Item::SelectDb(number)) => {
                    *database = number;
                    continue;
                }
                Step::Item(Item::End) => return Ok(true),
                Step::Item(_) => continue,
            };
            let slot = Slot::of_key(&name);
            let counts = match backup.moving.contains(slot) {
                true => plan.contents.is_chosen(*index, *database, &name),
                false => file.owned.contains(slot),
            };
            let key = Key { name: &name, address: (slot, *database), head };
            let loaded = match counts && slots.contains(slot) && !loader.pipeline.is_lost(slot) {
                true => loader.load(reader, key),
                false => skip(reader, head),
            };
            loaded.map_err(|error| file.explain(error, Some(&name)))?;
        }
        Ok(false)
    }
}

fn skip(reader: &mut Reader<impl Read>, head: Head) -> Result<(), Error> {
    reader.read_value(head.kind, &mut |_, _| Ok(()))
}

/// The key whose value is being read.
#[derive(Clone, Copy)]
struct Key<'a> {
    name: &'a [u8],
    address: Address,
    head: Head,
}

/// Writes the keys of one file. Its buffers serve one key after the other.
struct Loader<'a> {
    pipeline: &'a mut Pipeline,
    plan: &'a Plan<'a>,
    snapshot: &'a Snapshot,
    cursor: &'a mut Option<Cursor>,
    part: PendingElements,
    payload: Vec<u8>,
    /// The commands of a large value that are not sent yet.
    commands: Commands,
}

impl<'a> Loader<'a> {
    fn new(
        pipeline: &'a mut Pipeline,
        plan: &'a Plan<'a>,
        snapshot: &'a Snapshot,
        cursor: &'a mut Option<Cursor>,
    ) -> Loader<'a> {
        let (part, payload, commands) = Default::default();
        Loader { pipeline, plan, snapshot, cursor, part, payload, commands }
    }

    fn load(&mut self, reader: &mut Reader<impl Read>, key: Key<'_>) -> Result<(), Error> {
        use ValueType as T;
        if let Some(at) = key.head.expires_at.filter(|&at| at <= self.plan.now) {
            skip(reader, key.head)?;
            return self.remove_expired(key, at);
        }
        match key.head.kind {
            T::Stream | T::Stream2 | T::Stream3 | T::Stream4 | T::Stream5 => {
                self.stream(reader, key)
            }
            T::Module | T::Array => self.module(reader, key),
            _ => self.elements(reader, key),
        }
    }

    /// An earlier attempt may have left a part of the value, without its expiry.
    fn remove_expired(&mut self, key: Key<'_>, expired_at: Millis) -> Result<(), Error> {
        if expired_at <= self.plan.first_start {
            return Ok(());
        }
        self.pipeline.send(key.address, |out| out.add(&[b"UNLINK", key.name]))
    }

    /// A string, list, set, sorted set or hash.
    fn elements(&mut self, reader: &mut Reader<impl Read>, key: Key<'_>) -> Result<(), Error> {
        let (mut is_large, mut last_expired) = (false, Millis(0));
        reader.read_value(key.head.kind, &mut |piece, _| {
            if let Piece::Field(_, _, Some(at)) = piece
                && at <= self.plan.now
            {
                last_expired = last_expired.max(at);
                return Ok(());
            }
            let is_added = self.part.add(&piece);
            if is_added && !self.part.is_full() {
                return Ok(());
            }
            if !std::mem::replace(&mut is_large, true) {
                self.commands.add(&[b"UNLINK", key.name]);
            }
            self.part.take_appended(key.name, &mut self.commands);
            self.call(key)?;
            if is_added { Ok(()) } else { self.long_element(key, &piece) }
        })?;
        if is_large {
            self.part.take_appended(key.name, &mut self.commands);
            return self.finish_large(key);
        }
        if self.part.is_empty() {
            return self.remove_expired(key, last_expired);
        }
        let Loader { pipeline, part, payload, plan, .. } = self;
        let whole = (key.name, key.head.expires_at);
        pipeline.send(key.address, |out| part.take_whole(whole, plan.formats, payload, out))
    }

    /// Appends an element that is too long to hold.
    fn long_element(&mut self, key: Key<'_>, piece: &Piece<'_>) -> Result<(), Error> {
        use Text::Held;
        let mut call = |name: &str, rest: &[Text<'_>]| {
            let mut command = LongCommand::new(
                [name.as_bytes(), key.name],
                rest,
                &self.snapshot.file,
                self.cursor,
            );
            self.pipeline.call(key.address, &mut command, Repeat::Harmful).map(drop)
        };
        match *piece {
            Piece::Element(text) => call("RPUSH", &[text]),
            Piece::Member(text) => call("SADD", &[text]),
            Piece::Scored(text, score) => {
                call("ZADD", &[Held(format!("{score:e}").as_bytes()), text])
            }
            Piece::Field(field, value, expiry) => {
                call("HSET", &[field, value])?;
                let Some(at) = expiry.map(|at| at.0.to_string()) else { return Ok(()) };
                call("HPEXPIREAT", &[Held(at.as_bytes()), Held(b"FIELDS"), Held(b"1"), field])
            }
            _ => unreachable!("only these pieces have elements"),
        }
    }

    /// Sends the commands of a large value. After a loss the rest is dropped, for the next round.
    fn call(&mut self, key: Key<'_>) -> Result<(), Error> {
        self.pipeline.call(key.address, &mut self.commands, Repeat::Harmful)?;
        self.commands.clear();
        Ok(())
    }

    /// The expiry comes last, else the parts after it could make the key again.
    fn finish_large(&mut self, key: Key<'_>) -> Result<(), Error> {
        if let Some(at) = key.head.expires_at {
            self.commands.expire(key.name, at);
        }
        self.call(key)
    }

    fn stream(&mut self, reader: &mut Reader<impl Read>, key: Key<'_>) -> Result<(), Error> {
        let (mut nodes, mut bytes, mut stream) = (Vec::new(), 0, Stream::default());
        reader.read_value(key.head.kind, &mut |piece, _| {
            match piece {
                Piece::Node(node) => {
                    bytes += node.listpack.len();
                    nodes.extend((bytes < PART_BYTES).then_some(node));
                }
                Piece::StreamRest(rest) => stream = *rest,
                _ => {}
            }
            Ok::<(), Error>(())
        })?;
        if bytes >= PART_BYTES {
            return self.large_stream(key, stream, reader.offset());
        }
        stream_payload(&mut self.payload, Stream { nodes, ..stream }, self.plan.formats);
        let payload = &self.payload;
        self.pipeline.send(key.address, |out| out.restore(key.name, key.head.expires_at, payload))
    }

    /// Only RESTORE makes consumer groups exactly, and they follow the entries in the file. So the
    /// stream begins with its groups alone, and its entries, which end at `end`, are read again.
    fn large_stream(&mut self, key: Key<'_>, mut stream: Stream, end: u64) -> Result<(), Error> {
        let groups = std::mem::take(&mut stream.groups);
        // No group can have read more entries than were added.
        let entries_added = groups.iter().filter_map(|group| group.entries_read).max().unwrap_or(0);
        let counters = Some(Counters { entries_added, ..Counters::default() });
        let empty = Stream { groups, counters, ..Stream::default() };
        stream_payload(&mut self.payload, empty, self.plan.formats);
        self.commands.restore(key.name, None, &self.payload);

        let (mut kept, mut len) = (self.cursor.take(), 0);
        let cursor = Cursor::at(&mut kept, &self.snapshot.file, key.head.offset);
        let cursor = cursor.map_err(|error| unreadable(&self.snapshot.path, &error))?;
        let mut again = cursor.value(&[], end - key.head.offset)?;
        again.read_value(key.head.kind, &mut |piece, _| match piece {
            Piece::Node(node) => self.stream_node(key, &node, &mut len),
            _ => Ok(()),
        })?;
        drop(again);
        *self.cursor = kept;
        self.commands.stream_history(key.name, &stream, len);
        self.finish_large(key)
    }

    fn stream_node(&mut self, key: Key<'_>, node: &StreamNode, len: &mut u64) -> Result<(), Error> {
        for (id, texts) in node.entries().expect("the reader has checked the node") {
            self.commands.stream_entry(key.name, id, &texts);
            *len += 1;
        }
        if self.commands.bytes.len() >= PART_BYTES { self.call(key) } else { Ok(()) }
    }

    /// Reads a large value, which ends at `end`, again. Only the loaded value can be divided.
    fn module_in_parts(&mut self, key: Key<'_>, of_type: &Type, end: u64) -> Result<(), Error> {
        let offset = key.head.offset;
        let cursor = Cursor::at(self.cursor, &self.snapshot.file, offset);
        let cursor = cursor.map_err(|error| unreadable(&self.snapshot.path, &error))?;
        let (id, items) = cursor.value(&[], end - offset)?.read_module(key.head.kind, &|_| true)?;
        let value = (of_type.loader.load)(id.version(), items.unwrap_or_default())
            .map_err(|what| tessera_rdb::Error::Corrupt { offset, what })?;
        self.commands.add(&[b"UNLINK", key.name]);
        for words in value.value().rebuild(key.name).expect("its type has parts") {
            self.commands.add(&words.iter().map(Vec::as_slice).collect::<Vec<_>>());
            if self.commands.bytes.len() >= PART_BYTES {
                self.call(key)?;
            }
        }
        self.finish_large(key)
    }

    /// A module's value or an array. Unless it is sent in parts, the file's bytes are the payload.
    fn module(&mut self, reader: &mut Reader<impl Read>, key: Key<'_>) -> Result<(), Error> {
        let start = reader.offset();
        let (id, _) = reader.read_module(key.head.kind, &|_| false)?;
        let (range, mut head) = (start..reader.offset(), Vec::new());
        let len = range.end - range.start;
        if len >= PART_BYTES as u64
            && self.plan.formats.has_parts
            && let Some(of_type) = self.plan.contents.type_of(id).filter(|it| it.has_parts)
        {
            return self.module_in_parts(key, of_type, range.end);
        }
        restore_head(&mut head, key.name, key.head.expires_at, payload_len(len));
        let mut request = RawRestore {
            head,
            kind: key.head.kind,
            range,
            file: &self.snapshot.file,
            cursor: self.cursor,
        };
        if len >= PART_BYTES as u64 {
            return self.pipeline.call(key.address, &mut request, Repeat::Harmless).map(drop);
        }
        self.payload.clear();
        request
            .write(0, &mut self.payload)
            .map_err(|error| unreadable(&self.snapshot.path, &error))?;
        self.pipeline.send(key.address, |out| out.push(&self.payload))
    }
}
