//! The pull parser.

mod pieces;

use std::io::Read;
use std::ops::Range;

use tessera_collections::module::ModuleAux;
use tessera_slot::{Millis, SLOT_COUNT, Slot};

use crate::encode::Eviction;
use crate::error::Error;
use crate::format::{
    Dialect, HEADER_LEN, MAGIC_REDIS, MAGIC_VALKEY, SourceVersion, ValueType, VersionCheck, opcode,
};
use crate::input::{Input, Length};
use crate::module;
use crate::templates::Templates;
use crate::value::{PackedValue, Value, parse_elements, parse_packed, parse_value, part_len};

pub use pieces::{Head, Piece, Step, Text};

/// Bytes of the name of a migration of slots.
const JOB_NAME_LEN: usize = 40;
/// The longest key that the error for an unknown type shows, in bytes.
const SHOWN_KEY_MAX: u64 = 1024;

/// The limits of what a reader accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Longest string in bytes, unpacked (directive `proto-max-bulk-len`).
    pub string: u64,
}

impl Default for Limits {
    /// 512 MiB, the default of `proto-max-bulk-len`.
    fn default() -> Limits {
        Limits { string: 512 * 1024 * 1024 }
    }
}

/// One key with its value.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// The key.
    pub key: Vec<u8>,
    /// When it expires, in milliseconds since 1970; the moment may have passed. A time before 1970
    /// is given as 0.
    pub expires_at: Option<Millis>,
    /// Eviction's knowledge about it.
    pub eviction: Option<Eviction>,
    /// The value.
    pub value: Value,
}

/// One key with its value, whose texts stand in a buffer of the caller.
#[derive(Clone, PartialEq, Debug)]
pub struct PackedEntry {
    /// Where the entry begins in the input, in bytes.
    pub offset: u64,
    /// The key's place in the buffer.
    pub key: Range<usize>,
    /// When it expires, as in [`Entry`].
    pub expires_at: Option<Millis>,
    /// Eviction's knowledge about it.
    pub eviction: Option<Eviction>,
    /// The value.
    pub value: PackedValue,
}

/// The entry or item that [`Reader::next_packed`] has read.
#[derive(Clone, PartialEq, Debug)]
pub enum Packed {
    /// A key with its value.
    Entry(PackedEntry),
    /// Anything else.
    Item(Item),
}

/// One element of the stream.
#[derive(Clone, PartialEq, Debug)]
pub enum Item {
    /// An auxiliary field. Unknown names are to be ignored.
    Aux {
        /// The field's name, such as `repl-id`.
        name: Vec<u8>,
        /// Its value as text.
        value: Vec<u8>,
    },
    /// The entries that follow belong to this database.
    SelectDb(u32),
    /// How large the database is: a hint, not a promise.
    ResizeDb {
        /// Keys in the database.
        keys: u64,
        /// How many of them expire.
        expires: u64,
    },
    /// How large a hash slot is: a hint, not a promise.
    SlotInfo {
        /// The slot of the entries that follow.
        slot: Slot,
        /// Keys in the slot.
        keys: u64,
        /// How many of them expire.
        expires: u64,
    },
    /// Slots that were being imported when the file was written (Valkey 9): some of their keys may
    /// be in it.
    SlotImport {
        /// The name of the migration.
        job: Vec<u8>,
        /// Ranges of slots, each with its first and last.
        slots: Vec<(Slot, Slot)>,
    },
    /// A library of functions: its source text.
    Function(Vec<u8>),
    /// A module's auxiliary data.
    ModuleAux(ModuleAux),
    /// A key with its value.
    Entry(Entry),
    /// The stream is complete and its checksum right. Nothing follows.
    End,
}

/// Reads an RDB stream item by item.
///
/// It may read ahead of the end of the stream; [`Reader::into_parts`] gives back what it read too
/// much. After an error, or after [`Item::End`], every further call gives an error.
#[derive(Debug)]
pub struct Reader<R> {
    input: Input<R>,
    version: SourceVersion,
    templates: Templates,
    finished: bool,
    /// Bytes of the key whose value is being read by [`Reader::next_packed`].
    key_len: Option<usize>,
    is_checked: bool,
    rest: Option<Rest>,
    value_type: ValueType,
    protected_keys: u64,
}

/// The unread rest of a value that [`Reader::next_part`] gives in parts.
#[derive(Debug)]
struct Rest {
    key: Vec<u8>,
    kind: ValueType,
    with: Attributes,
    /// Elements that are left, and elements of one part.
    left: u64,
    part_len: u64,
}

/// The next entry or item in the input.
enum Next {
    /// An entry: where it begins, and its type. Its key comes next.
    Entry(u64, ValueType),
    Item(Item),
}

/// The opcodes before the type of an entry.
#[derive(Debug, Default)]
struct Attributes {
    expires_at: Option<Millis>,
    eviction: Option<Eviction>,
    /// Whether the entry has module metadata or flags, which are not kept.
    has_meta: bool,
}

impl<R: Read> Reader<R> {
    /// Reads and checks the header. Its version must be a known one.
    pub fn new(source: R, limits: Limits) -> Result<Reader<R>, Error> {
        Reader::with_check(source, limits, VersionCheck::Strict)
    }

    /// Reads the header, and checks its version as is asked.
    pub fn with_check(source: R, limits: Limits, check: VersionCheck) -> Result<Reader<R>, Error> {
        let mut input = Input::new(source, limits.string);
        let header = input.array::<HEADER_LEN>()?;
        let number = parse_header(&header).ok_or(Error::NotRdb)?;
        if header.starts_with(MAGIC_VALKEY) != (Dialect::of(number) == Dialect::Valkey) {
            // The numbers of some types mean other things in the other project.
            return Err(Error::UnknownVersion { version: number });
        }
        let version = SourceVersion::checked(number, check)?;
        input.note_version(version);
        let templates = Templates::default();
        Ok(Reader {
            input,
            version,
            templates,
            finished: false,
            key_len: None,
            is_checked: false,
            rest: None,
            value_type: ValueType::String,
            protected_keys: 0,
        })
    }

    /// The version in the header.
    pub fn version(&self) -> SourceVersion {
        self.version
    }

    /// Bytes read so far.
    pub fn offset(&self) -> u64 {
        self.input.offset()
    }

    /// Bytes of the key of the entry that [`Reader::next_packed`] has read last, or could not read
    /// to its end. They stand where the texts ended before that call. `None`: it was no entry, or
    /// the key itself could not be read.
    pub fn key_len(&self) -> Option<usize> {
        self.key_len
    }

    /// Whether the end has been read, and had a checksum to compare.
    pub fn is_checked(&self) -> bool {
        self.is_checked
    }

    /// How many of the keys so far Redis protects from eviction. Their entries do not show it.
    pub fn protected_keys(&self) -> u64 {
        self.protected_keys
    }

    /// The source, and the bytes that were read from it beyond the last item.
    pub fn into_parts(self) -> (R, Vec<u8>) {
        self.input.into_parts()
    }

    /// The next element. See [`Error`] for what can go wrong.
    pub fn next_item(&mut self) -> Result<Item, Error> {
        self.next_divided(|_| None)
    }

    /// As [`Reader::next_item`], but a large list, set, sorted set or hash comes as several entries
    /// of one key, each with the next elements. Nothing else may be read while
    /// [`Reader::is_within_value`] holds.
    pub fn next_part(&mut self) -> Result<Item, Error> {
        self.next_divided(part_len)
    }

    /// The type of the entry that [`Reader::next_item`] or [`Reader::next_part`] has given last.
    pub fn value_type(&self) -> ValueType {
        self.value_type
    }

    /// Whether more parts follow of the entry that was read last.
    pub fn is_within_value(&self) -> bool {
        self.rest.is_some()
    }

    fn next_divided(&mut self, part_len: fn(ValueType) -> Option<u64>) -> Result<Item, Error> {
        if self.finished {
            return Err(self.input.corrupt("read on after the end or after an error"));
        }
        let item = match self.rest.take() {
            Some(rest) => self.parse_part(rest),
            None => self.parse_item(part_len),
        };
        self.finished = matches!(item, Err(_) | Ok(Item::End));
        item
    }

    /// As [`Reader::next_item`], for those who read many small entries: an entry's key, and its
    /// value if that is short and in one piece, are appended to `texts` rather than allocated one
    /// by one. After an error `texts` may hold a part of an entry.
    pub fn next_packed(&mut self, texts: &mut Vec<u8>) -> Result<Packed, Error> {
        if self.finished {
            return Err(self.input.corrupt("read on after the end or after an error"));
        }
        let packed = self.parse_packed(texts);
        self.finished = matches!(packed, Err(_) | Ok(Packed::Item(Item::End)));
        packed
    }

    fn parse_part(&mut self, mut rest: Rest) -> Result<Item, Error> {
        let count = rest.left.min(rest.part_len);
        let value = parse_elements(&mut self.input, rest.kind, count)?;
        let value = value.expect("a type that has parts has elements");
        let Attributes { expires_at, eviction, .. } = rest.with;
        let entry = Entry { key: rest.key.clone(), expires_at, eviction, value };
        rest.left -= count;
        self.rest = (rest.left > 0).then_some(rest);
        Ok(Item::Entry(entry))
    }

    fn parse_item(&mut self, part_len: fn(ValueType) -> Option<u64>) -> Result<Item, Error> {
        let mut with = Attributes::default();
        let (offset, kind) = match self.parse_next(&mut with)? {
            Next::Entry(offset, kind) => (offset, kind),
            Next::Item(item) => return Ok(item),
        };
        self.value_type = kind;
        let key = self.input.string()?;
        if let Some(part_len) = part_len(kind) {
            let left = self.input.plain_length()?;
            return self.parse_part(Rest { key, kind, with, left, part_len });
        }
        let Some(value) = self.parse_value(kind)? else {
            return Err(Error::UnsupportedType { offset, key, kind });
        };
        let Attributes { expires_at, eviction, .. } = with;
        Ok(Item::Entry(Entry { key, expires_at, eviction, value }))
    }

    fn parse_packed(&mut self, texts: &mut Vec<u8>) -> Result<Packed, Error> {
        let mut with = Attributes::default();
        self.key_len = None;
        let (offset, kind) = match self.parse_next(&mut with)? {
            Next::Entry(offset, kind) => (offset, kind),
            Next::Item(item) => return Ok(Packed::Item(item)),
        };
        let start = texts.len();
        self.input.append_string(texts)?;
        let key = start..texts.len();
        self.key_len = Some(key.len());
        let value = match parse_packed(&mut self.input, kind, texts)? {
            Some(value) => Some(value),
            None => self.parse_value(kind)?.map(PackedValue::Plain),
        };
        let Some(value) = value else {
            return Err(Error::UnsupportedType { offset, key: texts[key].to_vec(), kind });
        };
        let Attributes { expires_at, eviction, .. } = with;
        Ok(Packed::Entry(PackedEntry { offset, key, expires_at, eviction, value }))
    }

    /// `None`: the type cannot be loaded.
    fn parse_value(&mut self, kind: ValueType) -> Result<Option<Value>, Error> {
        let Reader { input, templates, .. } = self;
        match kind {
            ValueType::HashTemplateListpack => templates.listpack_hash(input),
            ValueType::HashTemplateFields => templates.fields_hash(input),
            _ => return parse_value(input, kind),
        }
        .map(|hash| Some(Value::Hash(hash)))
    }

    fn parse_next(&mut self, attributes: &mut Attributes) -> Result<Next, Error> {
        loop {
            let offset = self.input.offset();
            let byte = self.input.byte()?;
            if self.parse_attribute(byte, attributes)? {
                continue;
            }
            if byte < opcode::HASH_TEMPLATE_OR_UPDATE {
                let kind = self.version.value_type(byte);
                return Ok(Next::Entry(offset, kind.ok_or_else(|| self.unknown(offset, byte))?));
            }
            if attributes.is_any() {
                return Err(self.input.corrupt("an expiry or eviction value without a key"));
            }
            if (byte, self.version.dialect()) == (opcode::HASH_TEMPLATE_OR_UPDATE, Dialect::Redis) {
                self.templates.read(&mut self.input)?;
                continue;
            }
            return self.parse_section(offset, byte).map(Next::Item);
        }
    }

    /// The error for a byte that is no type and no opcode. New types take the next low numbers, so
    /// a key follows such a byte.
    #[cold]
    fn unknown(&mut self, offset: u64, byte: u8) -> Error {
        let mut key = Vec::new();
        if (ValueType::HashExpiry.to_byte()..128).contains(&byte)
            && let Ok(length @ Length::Plain(..=SHOWN_KEY_MAX)) = self.input.length()
            && self.input.append_text(length, &mut key).is_ok()
        {
            return Error::UnknownType { offset, key, byte };
        }
        Error::UnknownOpcode { offset, byte }
    }

    /// Takes what belongs to the entry that follows; false if `byte` is something else.
    fn parse_attribute(&mut self, byte: u8, into: &mut Attributes) -> Result<bool, Error> {
        match byte {
            opcode::EXPIRE_MS => {
                let at = i64::from_le_bytes(self.input.array()?);
                into.expires_at = Some(Millis(at.max(0) as u64));
            }
            opcode::EXPIRE_SECONDS => {
                let at = i64::from(i32::from_le_bytes(self.input.array()?));
                into.expires_at = Some(Millis(at.max(0) as u64 * 1000));
            }
            opcode::IDLE => into.eviction = Some(Eviction::Idle(self.input.plain_length()?)),
            opcode::FREQ => into.eviction = Some(Eviction::Frequency(self.input.byte()?)),
            opcode::KEY_META_OR_SLOT_IMPORT if self.version.dialect() == Dialect::Redis => {
                module::skip_key_meta(&mut self.input)?;
                into.has_meta = true;
            }
            opcode::NO_EVICT if self.version.dialect() == Dialect::Redis => {
                self.protected_keys += 1;
                into.has_meta = true;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn parse_section(&mut self, offset: u64, byte: u8) -> Result<Item, Error> {
        let unsupported = |what| Error::UnsupportedOpcode { offset, what };
        match byte {
            opcode::AUX => self.parse_aux(),
            opcode::SELECT_DB => {
                let number = self.input.plain_length()?;
                let db = u32::try_from(number)
                    .map_err(|_| self.input.corrupt("a database number above 32 bits"))?;
                Ok(Item::SelectDb(db))
            }
            opcode::RESIZE_DB => Ok(Item::ResizeDb {
                keys: self.input.plain_length()?,
                expires: self.input.plain_length()?,
            }),
            opcode::SLOT_INFO => self.parse_slot_info(),
            opcode::FUNCTION => Ok(Item::Function(self.input.string()?)),
            opcode::FUNCTION_PRE_GA => {
                Err(unsupported("functions of a release candidate of Redis 7.0"))
            }
            opcode::MODULE_AUX => module::parse_aux(&mut self.input).map(Item::ModuleAux),
            // Both are Valkey's here.
            opcode::KEY_META_OR_SLOT_IMPORT => self.parse_slot_import(),
            opcode::HASH_TEMPLATE_OR_UPDATE => {
                Err(unsupported("a command in the middle of a full synchronization"))
            }
            opcode::EOF => self.parse_end(),
            _ => Err(Error::UnknownOpcode { offset, byte }),
        }
    }

    /// An auxiliary field. Valkey 8 has the size of a slot in one: `slot,size,expires`.
    fn parse_aux(&mut self) -> Result<Item, Error> {
        let (name, value) = (self.input.string()?, self.input.string()?);
        if name != b"slot-info" {
            return Ok(Item::Aux { name, value });
        }
        let wrong = || self.input.corrupt("a field slot-info that is no slot with its size");
        let text = std::str::from_utf8(&value).map_err(|_| wrong())?;
        let mut numbers = text.split(',').map(|number| number.trim().parse::<u64>());
        let mut next = || numbers.next().and_then(Result::ok).ok_or_else(wrong);
        let (slot, keys, expires) = (next()?, next()?, next()?);
        Ok(Item::SlotInfo { slot: self.slot(slot)?, keys, expires })
    }

    fn parse_slot_info(&mut self) -> Result<Item, Error> {
        let slot = self.parse_slot()?;
        let keys = self.input.plain_length()?;
        let expires = self.input.plain_length()?;
        Ok(Item::SlotInfo { slot, keys, expires })
    }

    fn parse_slot_import(&mut self) -> Result<Item, Error> {
        let job = self.input.string()?;
        let count = self.input.plain_length()?;
        if job.len() != JOB_NAME_LEN || count > SLOT_COUNT as u64 {
            return Err(self.input.corrupt("an import of slots that is none"));
        }
        let mut slots = Vec::new();
        for _ in 0..count {
            let (first, last) = (self.parse_slot()?, self.parse_slot()?);
            if first > last {
                return Err(self.input.corrupt("a range of slots that ends before it begins"));
            }
            slots.push((first, last));
        }
        Ok(Item::SlotImport { job, slots })
    }

    fn parse_slot(&mut self) -> Result<Slot, Error> {
        let number = self.input.plain_length()?;
        self.slot(number)
    }

    fn slot(&self, number: u64) -> Result<Slot, Error> {
        let slot = u16::try_from(number).ok().and_then(Slot::new);
        slot.ok_or_else(|| self.input.corrupt("a slot number above 16383"))
    }

    fn parse_end(&mut self) -> Result<Item, Error> {
        if self.version.has_checksum() {
            let computed = self.input.checksum();
            let stored = u64::from_le_bytes(self.input.array()?);
            // 0: the writer computed none.
            if stored != 0 && stored != computed {
                return Err(Error::Checksum { computed, stored });
            }
            self.is_checked = stored != 0;
        }
        Ok(Item::End)
    }
}

impl Attributes {
    fn is_any(&self) -> bool {
        self.expires_at.is_some() || self.eviction.is_some() || self.has_meta
    }
}

/// The version number of a header: `REDIS0011` or `VALKEY080`.
fn parse_header(header: &[u8; HEADER_LEN]) -> Option<u16> {
    let (digits, dialect) = if let Some(digits) = header.strip_prefix(MAGIC_REDIS) {
        (digits, Dialect::Redis)
    } else {
        (header.strip_prefix(MAGIC_VALKEY)?, Dialect::Valkey)
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let number: u16 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    match SourceVersion::new(number) {
        // The common versions carry Redis' word in Valkey's files too, Valkey's own never do.
        Some(version) if version.dialect() != dialect => None,
        _ => Some(number),
    }
}
