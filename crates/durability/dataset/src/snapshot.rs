//! The entries of a snapshot, as bytes of an RDB file.
//!
//! Writers encode what they hand over themselves ([`PreservedEntries`]), the thread that walks
//! encodes what the walk shows ([`SnapshotEncoder`]). Large values come part by part, and are
//! written as they come. A large string is compressed a block at a time, when nothing is locked. A
//! large value of a module is written then too, in steps.
//!
//! Deliberately not here: where the bytes go.

use crate::Payload;
use crate::pieces::{ModulePieces, Pieces};
use crate::value::{large_value_type, put_part};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_collections::Kind;
use tessera_collections::capture::ValuePart;
use tessera_collections::module::CopyCount;
use tessera_config::Config;
use tessera_config::table::memory::MaxmemoryPolicy;
use tessera_rdb::{Compression, Encoder, Eviction, Options, Version, encode_entry, encode_head};
use tessera_rdb::{ModuleWriter, StringPacker};
use tessera_slot::Millis;
use tessera_store::{Entry, Keyspace, LargeHead, Lfu, Shown, Snapshot, SnapshotSink};

/// Bytes of entries that are kept together.
const CHUNK: usize = 64 << 10;

/// Entries that writers have handed over before they changed them, encoded, with their databases.
pub struct PreservedEntries {
    /// A leaf: nothing is locked while it is held.
    entries: Mutex<VecDeque<(usize, Vec<u8>)>>,
    /// The bytes of memory that they take.
    memory: Arc<AtomicU64>,
    keys: AtomicU64,
    format: EntryFormat,
}

impl PreservedEntries {
    /// Begins without entries. Their memory is added to `memory` while they wait here.
    pub fn new(format: EntryFormat, memory: Arc<AtomicU64>) -> PreservedEntries {
        PreservedEntries { entries: Mutex::default(), memory, keys: AtomicU64::new(0), format }
    }

    /// How they are written.
    pub fn format(&self) -> EntryFormat {
        self.format
    }

    /// How many keys have been handed over so far.
    pub fn keys(&self) -> u64 {
        self.keys.load(Relaxed)
    }

    /// Takes the oldest entries, about 64 KiB of them.
    pub fn take(&self) -> Option<(usize, Vec<u8>)> {
        let (db, bytes) = self.entries.lock().pop_front()?;
        self.memory.fetch_sub(bytes.capacity() as u64, Relaxed);
        Some((db, bytes))
    }
}

impl Drop for PreservedEntries {
    fn drop(&mut self) {
        while self.take().is_some() {}
    }
}

/// How entries are written.
#[derive(Clone, Copy, Debug)]
pub struct EntryFormat {
    /// Version and compression.
    pub options: Options,
    /// The eviction policy's knowledge about keys goes with them.
    clock: Clock,
    /// When the snapshot was begun.
    now: Millis,
}

/// The meaning of the access clocks for the reader of the snapshot.
#[derive(Clone, Copy, Debug)]
enum Clock {
    Unused,
    Idle,
    Frequency(Lfu),
}

impl EntryFormat {
    /// As the configuration wants entries, in this version of the format. `now` is the time, Unix
    /// ms, by which idle times are judged.
    pub fn of(config: &Config, keyspace: &Keyspace, version: Version, now: Millis) -> EntryFormat {
        let policy = config.memory.maxmemory_policy;
        let compression = match config.persistence.rdbcompression {
            true => Compression::Lzf,
            false => Compression::Off,
        };
        EntryFormat {
            options: Options { version, compression },
            clock: match (keyspace.lfu(), policy) {
                (Some(lfu), _) => Clock::Frequency(lfu),
                (None, MaxmemoryPolicy::AllkeysLru | MaxmemoryPolicy::VolatileLru) => Clock::Idle,
                (None, policy) if !policy.counts_reads() => Clock::Idle,
                (None, _) => Clock::Unused,
            },
            now,
        }
    }

    /// Appends an entry.
    pub fn encode(self, out: &mut Vec<u8>, entry: &Entry) {
        let (payload, eviction) = (Payload::of(entry), self.eviction(entry.access()));
        encode_entry(out, entry.key(), entry.expiry(), eviction, payload, self.options);
    }

    fn compresses(self) -> bool {
        self.options.compression != Compression::Off
    }

    fn eviction(self, access: u32) -> Option<Eviction> {
        match self.clock {
            Clock::Unused => None,
            Clock::Idle => Some(Eviction::Idle(tessera_store::idle_seconds(access, self.now))),
            Clock::Frequency(lfu) => Some(Eviction::Frequency(lfu.frequency(access, self.now))),
        }
    }
}

impl SnapshotSink for PreservedEntries {
    fn preserve(&self, db: usize, entry: &Entry) {
        let mut entries = self.entries.lock();
        if entries.back().is_none_or(|(last, bytes)| *last != db || bytes.len() >= CHUNK) {
            entries.push_back((db, Vec::new()));
        }
        let (_, bytes) = entries.back_mut().expect("just pushed");
        let before = bytes.capacity();
        self.format.encode(bytes, entry);
        if bytes.len() >= CHUNK {
            bytes.shrink_to_fit();
        }
        self.memory.fetch_add((bytes.capacity() as u64).wrapping_sub(before as u64), Relaxed);
        self.keys.fetch_add(1, Relaxed);
    }
}

/// Encoded entries by their databases, in the order in which they are written.
#[derive(Default)]
pub struct EncodedBatch {
    /// The entries.
    pub entries: Vec<(usize, Vec<u8>)>,
    /// How much has been encoded, or copied: it measures for how long the global lock has been
    /// taken.
    pub bytes: usize,
    /// Keys, of large values those that begin here.
    pub keys: u64,
}

impl EncodedBatch {
    /// Adds to what is of this database.
    fn add(&mut self, db: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.entries.last().is_none_or(|(last, _)| *last != db) {
            self.entries.push((db, Vec::new()));
        }
        let (_, out) = self.entries.last_mut().expect("just pushed");
        let before = out.len();
        encode(out);
        self.bytes += out.len() - before;
    }
}

/// A large value that is being written.
struct LargeValue {
    head: LargeHead,
    whole: Option<Whole>,
}

/// A module's value, which is written when nothing is locked.
enum Whole {
    Module(Box<ModuleWriter>),
    ModulePieces(ModulePieces),
}

/// A large string that is being compressed.
struct PackedText {
    db: usize,
    packer: StringPacker,
    /// The block that was shown last, until it is compressed.
    block: Vec<u8>,
}

/// Makes bytes of what the walk of a snapshot shows.
pub struct SnapshotEncoder {
    format: EntryFormat,
    large: Option<LargeValue>,
    /// A value that has come whole, with its database.
    whole: Option<(usize, Whole)>,
    text: Option<PackedText>,
    /// The count of the old parts that the copy of a module's value keeps.
    copy_count: Option<CopyCount>,
    is_for_commands: bool,
    divides_modules: bool,
    pieces: Option<Pieces>,
}

impl SnapshotEncoder {
    /// The snapshot must not have shown anything yet.
    pub fn new(format: EntryFormat, snapshot: &mut Snapshot) -> SnapshotEncoder {
        if format.compresses() {
            snapshot.show_strings_twice();
        }
        SnapshotEncoder {
            format,
            large: None,
            whole: None,
            text: None,
            copy_count: None,
            is_for_commands: false,
            divides_modules: false,
            pieces: None,
        }
    }

    /// For a snapshot that only [`crate::translate`] reads: large module values are written in
    /// pieces.
    pub fn for_translation(format: EntryFormat, snapshot: &mut Snapshot) -> SnapshotEncoder {
        SnapshotEncoder { divides_modules: true, ..SnapshotEncoder::new(format, snapshot) }
    }

    /// As [`SnapshotEncoder::for_translation`], with large strings and streams in pieces too.
    /// The encoder compresses nothing.
    pub fn for_commands(mut format: EntryFormat, snapshot: &mut Snapshot) -> SnapshotEncoder {
        format.options.compression = Compression::Off;
        snapshot.show_groups_first();
        let encoder = SnapshotEncoder::for_translation(format, snapshot);
        SnapshotEncoder { is_for_commands: true, ..encoder }
    }

    /// Whether work waits for [`SnapshotEncoder::write_deferred`]. Until it is done, nothing else
    /// may be shown or written.
    pub fn has_deferred(&self) -> bool {
        self.whole.is_some() || self.text.as_ref().is_some_and(|text| !text.block.is_empty())
    }

    /// Appends what the walk shows.
    pub fn take(&mut self, batch: &mut EncodedBatch, shown: Shown<'_>) {
        let format = self.format;
        if let Some(pieces) = &mut self.pieces {
            batch.add(pieces.head.db, |out| match shown {
                Shown::Text(bytes) => pieces.text(out, bytes),
                Shown::Part(part) => pieces.part(out, part),
                Shown::End => pieces.end(out),
                Shown::Entry(..) | Shown::Large(_) => unreachable!("a large value ends first"),
            });
            self.pieces.take_if(|_| matches!(shown, Shown::End));
            return;
        }
        match (shown, &mut self.large) {
            (Shown::Large(head), _)
                if self.is_for_commands && matches!(head.kind, Kind::String | Kind::Stream) =>
            {
                batch.keys += 1;
                batch.add(head.db, |out| {
                    self.pieces =
                        Some(Pieces::begin(out, head, format.eviction(head.access), format.options))
                });
            }
            (Shown::Entry(db, entry), _) => {
                batch.keys += 1;
                batch.add(db, |out| format.encode(out, entry));
            }
            (Shown::Large(head), large) => {
                batch.keys += 1;
                let large = large.insert(LargeValue { head: head.clone(), whole: None });
                if head.is_string() && format.compresses() {
                    let packer = StringPacker::new(head.len);
                    self.text = Some(PackedText { db: head.db, packer, block: Vec::new() });
                }
                if !(self.divides_modules && head.kind == Kind::Module) {
                    batch.add(head.db, |out| large.encode_head(out, format));
                }
            }
            (Shown::Text(bytes), Some(large)) => match &mut self.text {
                Some(text) => text.block.extend_from_slice(bytes),
                None => batch.add(large.head.db, |out| out.extend_from_slice(bytes)),
            },
            (Shown::Part(ValuePart::Module(module, count)), Some(large)) => {
                self.copy_count = Some(count.clone());
                large.whole = Some(if self.divides_modules {
                    let eviction = format.eviction(large.head.access);
                    Whole::ModulePieces(ModulePieces::new(module, &large.head, eviction))
                } else {
                    Whole::Module(Box::new(ModuleWriter::new(module)))
                });
            }
            (Shown::Part(part), Some(LargeValue { head, .. })) => batch.add(head.db, |out| {
                put_part(head, part, &mut Encoder::new(out, format.options));
            }),
            (Shown::End, large) => {
                let large = large.take();
                self.whole = large.and_then(|large| Some((large.head.db, large.whole?)));
            }
            (Shown::Text(_) | Shown::Part(_), None) => unreachable!("parts come after their head"),
        }
    }

    /// Compresses a block of a large string, or writes the next part of a module's value.
    pub fn write_deferred(&mut self, batch: &mut EncodedBatch) {
        let options = self.format.options;
        if let Some(PackedText { db, packer, block }) = &mut self.text
            && !block.is_empty()
        {
            let mut more = false;
            batch.add(*db, |out| more = packer.put(block, &mut Encoder::new(out, options)));
            block.clear();
            self.text.take_if(|_| !more);
        }
        let Some((db, whole)) = &mut self.whole else { return };
        let mut more = false;
        batch.add(*db, |out| match whole {
            Whole::Module(writer) => more = writer.step(&mut Encoder::new(out, options)),
            Whole::ModulePieces(pieces) => more = pieces.step(out, options),
        });
        if !more {
            self.whole = None;
            self.copy_count = None;
        }
    }
}

impl LargeValue {
    fn encode_head(&self, out: &mut Vec<u8>, format: EntryFormat) {
        let (head, options) = (&self.head, format.options);
        let value_type = large_value_type(head, options.version);
        let eviction = format.eviction(head.access);
        encode_head(out, &head.key, head.expiry, eviction, value_type, options);
        if head.is_string() && !format.compresses() {
            Encoder::new(out, options).length(head.len as u64);
        }
    }
}
