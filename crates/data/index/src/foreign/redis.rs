//! RediSearch's definitions, in encoding versions 17 (RediSearch 2.0) to 29 (Redis 8.12).

use super::payload::Payload;
use super::{Foreign, Item, Items, NamedList, malformed};
use crate::definition::hnsw;
use crate::error::{Result, invalid, shown};
use crate::{Definition, Field, KeyType, Kind, Language};
use tessera_vector::{Algorithm, Element, Metric, Options};

/// The first version with each change of the layout.
mod since {
    pub(super) const AUX_DATA: u32 = 17;
    pub(super) const PATHS: u32 = 18;
    pub(super) const VECTOR_SIZE: u32 = 20;
    pub(super) const MULTI_VECTORS: u32 = 21;
    pub(super) const SHAPE_COORDINATES: u32 = 23;
    pub(super) const INDEX_ALL: u32 = 24;
    /// This version also drops the capacities, and adds epsilon.
    pub(super) const SVS: u32 = 25;
    pub(super) const RERANK: u32 = 27;
    pub(super) const COMPRESSED_GRAPHS: u32 = 28;
}
/// Version 29 differs from 28 only for indexes on disk, whose files are not RDB files alone.
const LATEST: u32 = 29;

mod index_flag {
    pub(super) const OFFSETS: u64 = 0x1;
    pub(super) const FIELDS: u64 = 0x2;
    pub(super) const STOP_WORDS: u64 = 0x8;
    pub(super) const FREQUENCIES: u64 = 0x10;
    pub(super) const BYTE_OFFSETS: u64 = 0x40;
    pub(super) const WIDE: u64 = 0x80;
    pub(super) const SYNONYMS: u64 = 0x100;
    pub(super) const TEMPORARY: u64 = 0x200;
    pub(super) const SKIP_INITIAL_SCAN: u64 = 0x1000;
}

mod field_flag {
    pub(super) const SORTABLE: u64 = 0x1;
    pub(super) const NO_STEM: u64 = 0x2;
    pub(super) const NO_INDEX: u64 = 0x4;
    pub(super) const PHONETIC: u64 = 0x8;
    pub(super) const UNNORMALIZED: u64 = 0x20;
    pub(super) const SUFFIX_TRIE: u64 = 0x40;
    pub(super) const INDEX_EMPTY: u64 = 0x100;
    pub(super) const INDEX_MISSING: u64 = 0x200;
}

mod field_type {
    pub(super) const TEXT: u64 = 1;
    pub(super) const NUMERIC: u64 = 2;
    pub(super) const GEO: u64 = 4;
    pub(super) const TAG: u64 = 8;
    pub(super) const VECTOR: u64 = 16;
    pub(super) const SHAPE: u64 = 32;
}

mod algorithm {
    pub(super) const FLAT: u64 = 0;
    pub(super) const HNSW: u64 = 1;
    pub(super) const TIERED: u64 = 2;
    pub(super) const SVS: u64 = 3;
}

/// These three are in the order of their numbers.
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german \
    greek hindi hungarian italian indonesian irish lithuanian nepali norwegian portuguese romanian \
    russian spanish swedish tamil turkish armenian serbian yiddish";
const ELEMENTS: [Element; 6] =
    [Element::F32, Element::F64, Element::BF16, Element::F16, Element::I8, Element::U8];
const METRICS: [Metric; 3] = [Metric::L2, Metric::Ip, Metric::Cosine];

/// The indexes in the aux data `ft_index0`.
///
/// # Errors
/// If the version is unknown, or the items are malformed.
pub fn redis_aux(version: u32, items: &mut dyn Iterator<Item = Item>) -> Result<Vec<Foreign>> {
    check(version)?;
    let count = Items(items).number()?;
    (0..count).map(|_| index(version, items)).collect()
}

/// The dictionaries in the aux data `scdtype00`: a count, and for each its name, a count, and its
/// words, each with an unused score. Older releases also write empty data before the keys.
///
/// # Errors
/// If the items are malformed.
pub fn redis_dictionaries(items: &mut dyn Iterator<Item = Item>) -> Result<Vec<NamedList>> {
    let mut items = items.peekable();
    if items.peek().is_none() {
        return Ok(Vec::new());
    }
    let mut items = Items(&mut items);
    let count = items.number()?;
    let dictionary = |_| {
        let (name, count) = (items.name()?, items.number()?);
        let word = |_| items.name().and_then(|word| items.double().map(|_| word));
        Ok((name, (0..count).map(word).collect::<Result<_>>()?))
    };
    (0..count).map(dictionary).collect()
}

/// The index in the payload of `_FT._RESTOREIFNX SCHEMA`.
///
/// # Errors
/// If the version is unknown, or the payload is malformed.
pub fn redis_restored(version: u32, payload: &[u8]) -> Result<Foreign> {
    check(version)?;
    index(version, &mut Payload(payload))
}

fn index(version: u32, items: &mut dyn Iterator<Item = Item>) -> Result<Foreign> {
    Reader { items: Items(items), version, foreign: Foreign::default() }.index()
}

fn check(version: u32) -> Result<()> {
    if (since::AUX_DATA..=LATEST).contains(&version) {
        return Ok(());
    }
    Err(invalid!("search indexes of encoding version {version} cannot be read"))
}

struct Reader<'a> {
    items: Items<'a>,
    version: u32,
    foreign: Foreign,
}

impl Reader<'_> {
    fn name(&mut self) -> Result<Vec<u8>> {
        self.items.name()
    }

    fn optional_name(&mut self) -> Result<Option<Vec<u8>>> {
        if self.items.number()? == 0 { Ok(None) } else { self.name().map(Some) }
    }

    fn names(&mut self) -> Result<Vec<Vec<u8>>> {
        (0..self.items.number()?).map(|_| self.name()).collect()
    }

    fn index(mut self) -> Result<Foreign> {
        self.foreign.name = self.name()?;
        let flags = self.items.number()?;
        let has = |flag| flags & flag != 0;
        let mut definition = Definition {
            no_offsets: !has(index_flag::OFFSETS),
            no_highlight: !has(index_flag::BYTE_OFFSETS),
            no_fields: !has(index_flag::FIELDS),
            no_frequencies: !has(index_flag::FREQUENCIES),
            max_text_fields: has(index_flag::WIDE),
            ..Definition::default()
        };
        for _ in 0..self.items.number()? {
            definition.fields.extend(self.field()?);
        }
        self.rule(&mut definition)?;
        if has(index_flag::STOP_WORDS) {
            definition.stop_words = Some(self.names()?);
        }
        if has(index_flag::SYNONYMS) {
            for _ in 0..self.items.number()? {
                let synonym = (self.name()?, self.names()?);
                self.foreign.synonyms.push(synonym);
            }
        }
        let _timeout = self.items.number()?;
        self.foreign.aliases = self.names()?;
        for (flag, name) in [
            (index_flag::TEMPORARY, "TEMPORARY"),
            (index_flag::SKIP_INITIAL_SCAN, "SKIPINITIALSCAN"),
        ] {
            self.foreign.left_out.extend(has(flag).then(|| name.to_owned()));
        }
        Ok(self.foreign.with(&definition))
    }

    fn rule(&mut self, definition: &mut Definition) -> Result<()> {
        definition.key_type = match &self.name()?.to_ascii_uppercase()[..] {
            b"HASH" => KeyType::Hash,
            b"JSON" => KeyType::Json,
            _ => return Err(malformed()),
        };
        definition.prefixes = self.names()?;
        definition.filter = self.optional_name()?;
        definition.language_field = self.optional_name()?;
        definition.score_field = self.optional_name()?;
        definition.payload_field = self.optional_name()?;
        definition.score = self.items.double()?;
        let name = LANGUAGES.split(' ').nth(self.items.number()? as usize).unwrap_or("unknown");
        match Language::parse(name.as_bytes()) {
            Ok(language) => definition.language = language,
            Err(_) => self.foreign.left_out.push(format!("LANGUAGE {name}")),
        }
        self.items.skip_numbers(usize::from(self.version >= since::INDEX_ALL))
    }

    /// `None` for a type that is not supported.
    fn field(&mut self) -> Result<Option<Field>> {
        let name = self.name()?;
        let path = if self.version >= since::PATHS { self.optional_name()? } else { None };
        let kind = self.items.number()?;
        let flags = self.items.number()?;
        let has = |flag| flags & flag != 0;
        let _sort_position = self.items.number()?;
        let mut field = Field::new(path.as_ref().unwrap_or(&name), &name, Kind::Numeric);
        field.kind = match kind {
            field_type::TEXT => {
                let _id = self.items.number()?;
                Kind::Text { weight: self.items.double()?, no_stem: has(field_flag::NO_STEM) }
            }
            field_type::TAG => {
                let case_sensitive = self.items.number()? & 1 == 1;
                Kind::Tag { case_sensitive, separator: self.name()?.first().copied() }
            }
            field_type::NUMERIC => Kind::Numeric,
            field_type::GEO => Kind::Geo,
            field_type::VECTOR => Kind::Vector(self.vectors(&field)?),
            field_type::SHAPE => {
                self.items.skip_numbers(usize::from(self.version >= since::SHAPE_COORDINATES))?;
                self.foreign.left_out.push(format!("GEOSHAPE field `{}`", shown(&name)));
                return Ok(None);
            }
            _ => return Err(malformed()),
        };
        if has(field_flag::PHONETIC) {
            self.foreign.leave_out("PHONETIC", &field);
        }
        field.sortable = has(field_flag::SORTABLE);
        field.unnormalized = field.sortable && has(field_flag::UNNORMALIZED);
        field.no_index = has(field_flag::NO_INDEX);
        field.suffix_trie = has(field_flag::SUFFIX_TRIE);
        field.index_empty = has(field_flag::INDEX_EMPTY);
        field.index_missing = has(field_flag::INDEX_MISSING);
        Ok(Some(field))
    }

    fn vectors(&mut self, field: &Field) -> Result<Options> {
        let version = self.version;
        let items = &mut self.items;
        items.skip_numbers(usize::from(version >= since::VECTOR_SIZE))?;
        let mut kind = items.number()?;
        if kind == algorithm::TIERED {
            kind = items.number()?;
            let _threshold = items.number()?;
        }
        let element = *ELEMENTS.get(items.number()? as usize).ok_or_else(malformed)?;
        let dimension = items.number()? as usize;
        let metric = *METRICS.get(items.number()? as usize).ok_or_else(malformed)?;
        items.skip_numbers(usize::from(version >= since::MULTI_VECTORS))?;
        let has_capacities = usize::from(version < since::SVS);
        let algorithm = match kind {
            algorithm::FLAT => {
                items.skip_numbers(2 * has_capacities)?;
                Algorithm::Flat
            }
            algorithm::HNSW => {
                items.skip_numbers(has_capacities)?;
                let m = items.number()? as usize;
                let ef_construction = items.number()? as usize;
                let ef_runtime = items.number()? as usize;
                let epsilon = if version >= since::SVS { items.double()? } else { 0.0 };
                // The compression and its training threshold. Vectors keep their precision here.
                items.skip_numbers(2 * usize::from(version >= since::COMPRESSED_GRAPHS))?;
                items.skip_numbers(usize::from(version >= since::RERANK))?;
                hnsw(m, ef_construction, ef_runtime, epsilon)
            }
            algorithm::SVS => {
                items.skip_numbers(5)?;
                items.double()?;
                self.foreign.leave_out("SVS-VAMANA (now HNSW)", field);
                hnsw(0, 0, 0, 0.0)
            }
            _ => return Err(malformed()),
        };
        Ok(Options { dimension, element, metric, algorithm })
    }
}
