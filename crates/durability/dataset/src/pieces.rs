//! Large strings, streams and module values in a snapshot that only [`crate::translate`] reads.
//!
//! A string or stream is written as many small entries of one key, between the auxiliary fields
//! [`BEGIN`] and [`END`]. So neither the writer nor the reader holds it whole.
//!
//! The entries of a string are its bytes in order. The first entry of a stream has only the groups,
//! the following ones have a node each, and the last one has the history and the records of
//! producers. RDB has the groups last, which is too late for commands: a pending entry that
//! was deleted must be added again at its place among the others.
//!
//! A module value is a series of [`COMMAND`] or [`PAYLOAD`] fields, followed by an empty string
//! with the value's key and attributes.

use crate::commands::encode_command;
use crate::value::{large_value_type, put_part};
use tessera_collections::capture::ValuePart;
use tessera_collections::module::{Module, Rebuild};
use tessera_collections::{StreamHistory, StreamId};
use tessera_rdb::{Compression, Encoder, Eviction, Options, encode_aux, encode_head};
use tessera_rdb::{DumpPieces, ModuleWriter, ValueType};
use tessera_store::LargeHead;

/// Stands before the pieces. Its value is the length of a string in decimal.
pub(crate) const BEGIN: &[u8] = b"pieces-begin";
/// Stands behind the pieces.
pub(crate) const END: &[u8] = b"pieces-end";
/// Holds one of the commands that build a module value, in RESP.
pub(crate) const COMMAND: &[u8] = b"pieces-command";
/// Holds the next bytes of a module value's DUMP payload.
pub(crate) const PAYLOAD: &[u8] = b"pieces-payload";

/// Smaller module values become one RESTORE, which also carries their idle time or frequency.
const REBUILT_MIN: usize = 1 << 20;

/// The history of the pieces before the last one.
const OPEN: StreamHistory = StreamHistory { len: 0, last_id: StreamId::MAX, counters: None };

/// A value that is being written in pieces.
pub(crate) struct Pieces {
    pub(crate) head: LargeHead,
    eviction: Option<Eviction>,
    options: Options,
    /// The groups that have been shown, encoded, and their number.
    groups: Vec<u8>,
    group_count: u64,
}

impl Pieces {
    pub(crate) fn begin(
        out: &mut Vec<u8>,
        head: &LargeHead,
        eviction: Option<Eviction>,
        options: Options,
    ) -> Pieces {
        // Pieces are written with their slot locked, and are read again at once.
        let options = Options { compression: Compression::Off, ..options };
        encode_aux(out, BEGIN, head.len.to_string().as_bytes(), options);
        Pieces { head: head.clone(), eviction, options, groups: Vec::new(), group_count: 0 }
    }

    pub(crate) fn text(&self, out: &mut Vec<u8>, bytes: &[u8]) {
        self.entry(out).string(bytes);
    }

    /// Takes the next part of a stream that is shown with its groups first.
    pub(crate) fn part(&mut self, out: &mut Vec<u8>, part: ValuePart<'_>) {
        match part {
            ValuePart::Length(_) => {
                self.stream(out, None, OPEN, self.group_count);
                out.extend(std::mem::take(&mut self.groups));
            }
            ValuePart::Node { .. } => self.stream(out, Some(part), OPEN, 0),
            ValuePart::History { history, .. } => {
                self.stream(out, None, StreamHistory { len: 0, ..history }, 0);
            }
            ValuePart::Idempotence(known) => Encoder::new(out, self.options).idempotence(known),
            _ => {
                self.group_count += u64::from(matches!(part, ValuePart::Group { .. }));
                put_part(&self.head, part, &mut Encoder::new(&mut self.groups, self.options));
            }
        }
    }

    pub(crate) fn end(&self, out: &mut Vec<u8>) {
        encode_aux(out, END, b"", self.options);
    }

    /// Writes a stream up to its groups.
    fn stream(
        &self,
        out: &mut Vec<u8>,
        node: Option<ValuePart<'_>>,
        history: StreamHistory,
        groups: u64,
    ) {
        let mut encoder = self.entry(out);
        encoder.length(u64::from(node.is_some()));
        let history = ValuePart::History { history, first_id: StreamId::MIN, groups };
        for part in node.into_iter().chain([history]) {
            put_part(&self.head, part, &mut encoder);
        }
    }

    fn entry<'o>(&self, out: &'o mut Vec<u8>) -> Encoder<'o> {
        let value_type = large_value_type(&self.head, self.options.version);
        encode_head(out, &self.head.key, self.head.expiry, self.eviction, value_type, self.options);
        Encoder::new(out, self.options)
    }
}

/// A module value that is being written in pieces.
pub(crate) struct ModulePieces {
    source: Source,
    /// The entry that follows the pieces.
    last: Vec<u8>,
}

enum Source {
    Commands(Rebuild),
    Payload(Box<ModuleWriter>, Option<Box<DumpPieces>>),
}

impl ModulePieces {
    pub(crate) fn new(module: &Module, head: &LargeHead, eviction: Option<Eviction>) -> Self {
        let value = module.value();
        let commands = if value.memory(1) < REBUILT_MIN { None } else { value.rebuild(&head.key) };
        let source = match commands {
            Some(commands) => Source::Commands(commands),
            None => Source::Payload(Box::new(ModuleWriter::new(module)), None),
        };
        let mut last = Vec::new();
        let options = Compression::Off.into();
        encode_head(&mut last, &head.key, head.expiry, eviction, ValueType::String, options);
        Encoder::new(&mut last, options).string(b"");
        ModulePieces { source, last }
    }

    /// Appends the next piece. Returns false if it was the last.
    pub(crate) fn step(&mut self, out: &mut Vec<u8>, options: Options) -> bool {
        let mut piece = Vec::new();
        let mut more = false;
        let name = match &mut self.source {
            Source::Commands(commands) => {
                if let Some(words) = commands.next() {
                    encode_command(&mut piece, &words);
                    more = true;
                }
                COMMAND
            }
            Source::Payload(writer, begun) => {
                let begin = || Box::new(DumpPieces::begin(writer.value_type(), &mut piece));
                let mut dump = begun.take().unwrap_or_else(begin);
                dump.put(&mut piece, |out| more = writer.step(&mut Encoder::new(out, options)));
                if more {
                    *begun = Some(dump);
                } else {
                    dump.end(&mut piece);
                }
                PAYLOAD
            }
        };
        encode_aux(out, name, &piece, Compression::Off.into());
        if !more {
            out.append(&mut self.last);
        }
        more
    }
}
