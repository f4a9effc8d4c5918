//! valkey-search's definitions. The numbers of fields are those of its `.proto` files.

use super::protobuf::Message;
use super::{Foreign, Item, Items};
use crate::bytes::parse_count;
use crate::definition::hnsw;
use crate::error::{Result, shown};
use crate::text::{STEMMED_BYTES_MIN, STOP_WORDS};
use crate::{Definition, Field, KeyType, Kind};
use tessera_vector::{Algorithm, Element, Metric, Options};

mod section {
    pub(super) const SUPPLEMENTS: u64 = 2;
    pub(super) const SCHEMA: u64 = 3;
}

mod schema {
    pub(super) const NAME: u64 = 1;
    pub(super) const PREFIXES: u64 = 2;
    pub(super) const KEY_TYPE: u64 = 3;
    pub(super) const LANGUAGE: u64 = 4;
    pub(super) const SCORE: u64 = 5;
    pub(super) const ATTRIBUTES: u64 = 6;
    pub(super) const DATABASE: u64 = 8;
    pub(super) const PUNCTUATION: u64 = 9;
    pub(super) const WITH_OFFSETS: u64 = 10;
    pub(super) const STOP_WORDS: u64 = 11;
    pub(super) const MIN_STEM_SIZE: u64 = 12;
    pub(super) const SKIP_INITIAL_SCAN: u64 = 13;
    pub(super) const SCORE_FIELD: u64 = 14;
    pub(super) const FILTER: u64 = 15;
}

mod index {
    pub(super) const VECTOR: u64 = 1;
    pub(super) const NUMERIC: u64 = 2;
    pub(super) const TAG: u64 = 3;
    pub(super) const TEXT: u64 = 4;
}

mod vector {
    pub(super) const DIMENSION: u64 = 1;
    pub(super) const METRIC: u64 = 3;
    pub(super) const ELEMENT: u64 = 4;
    pub(super) const HNSW: u64 = 6;
    pub(super) const FLAT: u64 = 7;
}

const DEFAULT_PUNCTUATION: &[u8] = b",.<>{}[]\"':;!@#$%^&*()-+=~/\\|?";

/// Its queries have no dialect 1.
const DIALECT: usize = 2;
/// These are in the order of their numbers, which start at 1.
const ELEMENTS: [Element; 3] = [Element::F32, Element::F16, Element::BF16];
const METRICS: [Metric; 3] = [Metric::L2, Metric::Ip, Metric::Cosine];

/// The options of text that a [`Definition`] cannot hold. `None` stands for the default.
#[derive(Default)]
pub(super) struct TextOptions<'a> {
    pub(super) punctuation: Option<&'a [u8]>,
    pub(super) min_stem_size: Option<usize>,
}

/// The effect of `FT.INTERNAL_UPDATE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// It creates an index, in place of any with that name.
    Create(Foreign),
    /// It drops an index.
    Drop {
        /// Its name.
        name: Vec<u8>,
        /// Its database.
        database: u32,
    },
    /// It changes something other than an index.
    Other,
}

/// The indexes in the aux data `Vk-Search`. Their contents are read and dropped, chunk by chunk.
///
/// # Errors
/// If the items are malformed.
pub fn valkey_aux(items: &mut dyn Iterator<Item = Item>) -> Result<Vec<Foreign>> {
    let mut items = Items(items);
    let _min_version = items.number()?;
    let mut indexes = Vec::new();
    for _ in 0..items.number()? {
        let bytes = items.string()?;
        let section = Message::new(&bytes)?;
        if section.has(section::SCHEMA) {
            indexes.push(definition(section.message(section::SCHEMA)?)?);
        }
        for _ in 0..section.number(section::SUPPLEMENTS) {
            let _header = items.string()?;
            while !items.string()?.is_empty() {}
        }
    }
    Ok(indexes)
}

/// Reads the first two arguments of `FT.INTERNAL_UPDATE`.
///
/// # Errors
/// If they are malformed.
pub fn valkey_update(id: &[u8], entry: &[u8]) -> Result<Update> {
    const CONTENT: u64 = 4;
    let entry = Message::new(entry)?;
    if !entry.has(CONTENT) {
        let (database, name) = with_database(id).unwrap_or((0, id));
        return Ok(Update::Drop { name: name.to_vec(), database });
    }
    // A `google.protobuf.Any`: the name of a type, and a message.
    let content = entry.message(CONTENT)?;
    if !content.string(1).ends_with(b".IndexSchema") {
        return Ok(Update::Other);
    }
    definition(content.message(2)?).map(Update::Create)
}

/// Splits `{database}name`.
fn with_database(id: &[u8]) -> Option<(u32, &[u8])> {
    let rest = id.strip_prefix(b"{")?;
    let end = rest.iter().position(|&byte| byte == b'}')?;
    Some((u32::try_from(parse_count(&rest[..end])?).ok()?, &rest[end + 1..]))
}

fn definition(message: Message<'_>) -> Result<Foreign> {
    let mut foreign = Foreign {
        name: message.string(schema::NAME).to_vec(),
        database: message.number(schema::DATABASE) as u32,
        ..Foreign::default()
    };
    let score = f32::from_bits(message.number(schema::SCORE) as u32);
    let text = |field| message.strings(field).find(|it| !it.is_empty()).map(<[u8]>::to_vec);
    let mut definition = Definition {
        key_type: if message.number(schema::KEY_TYPE) == 2 { KeyType::Json } else { KeyType::Hash },
        prefixes: message.strings(schema::PREFIXES).map(<[u8]>::to_vec).collect(),
        score: if message.has(schema::SCORE) { score.into() } else { 1.0 },
        score_field: text(schema::SCORE_FIELD),
        filter: text(schema::FILTER),
        ..Definition::default()
    };
    for attribute in message.strings(schema::ATTRIBUTES) {
        let attribute = Message::new(attribute)?;
        match field(attribute, &mut foreign)? {
            Some(field) => definition.fields.push(field),
            None => foreign.left_out.push(format!("field `{}`", shown(attribute.string(1)))),
        }
    }
    if message.number(schema::SKIP_INITIAL_SCAN) != 0 {
        foreign.left_out.push("SKIPINITIALSCAN".to_owned());
    }
    // English is number 1.
    if let language @ 2.. = message.number(schema::LANGUAGE) {
        foreign.left_out.push(format!("LANGUAGE number {language}"));
    }
    if let key_type @ 3.. = message.number(schema::KEY_TYPE) {
        foreign.left_out.push(format!("key type number {key_type}"));
    }
    let unknown = message.field_after(schema::FILTER);
    foreign.left_out.extend(unknown.map(|number| format!("unknown option number {number}")));
    // Versions without text fields do not write the options of text.
    if definition.text_fields().next().is_some() {
        definition.no_offsets = message.number(schema::WITH_OFFSETS) == 0;
        let mut words: Vec<_> = message.strings(schema::STOP_WORDS).map(<[u8]>::to_vec).collect();
        words.sort();
        if !words.iter().eq(STOP_WORDS.iter().map(|word| word.as_bytes())) {
            definition.stop_words = Some(words);
        }
    }
    let text = TextOptions {
        punctuation: Some(message.string(schema::PUNCTUATION)),
        min_stem_size: Some(message.number(schema::MIN_STEM_SIZE) as usize).filter(|&it| it > 0),
    };
    Ok(finish(foreign, definition, &text))
}

/// Gives an index the rules that are the same in snapshots and commands.
pub(super) fn finish(
    mut foreign: Foreign,
    mut definition: Definition,
    text: &TextOptions<'_>,
) -> Foreign {
    definition.dialect = Some(DIALECT);
    let has_text = definition.text_fields().next().is_some();
    for (is_lost, what) in [
        (has_text && text.punctuation.is_some_and(|it| it != DEFAULT_PUNCTUATION), "PUNCTUATION"),
        (has_text && text.min_stem_size.is_some_and(|it| it != STEMMED_BYTES_MIN), "MINSTEMSIZE"),
        // A comparison with a missing field is false here, but can admit the document there.
        (definition.filter.is_some(), "documents that lack a field which FILTER compares"),
    ] {
        foreign.left_out.extend(is_lost.then(|| what.to_owned()));
    }
    foreign.with(&definition)
}

/// An attribute is its alias, its identifier and its index. `None` if that is of an unknown type.
fn field(attribute: Message<'_>, foreign: &mut Foreign) -> Result<Option<Field>> {
    let mut field = Field::new(attribute.string(2), attribute.string(1), Kind::Numeric);
    let kinds = attribute.message(3)?;
    let unknown = if kinds.has(index::VECTOR) {
        let vector = kinds.message(index::VECTOR)?;
        let Some(options) = vectors(vector)? else { return Ok(None) };
        field.kind = Kind::Vector(options);
        vector.field_after(vector::FLAT).or(vector.message(vector::HNSW)?.field_after(3))
    } else if kinds.has(index::TAG) {
        let tag = kinds.message(index::TAG)?;
        let separator = tag.string(1).first().copied();
        field.kind = Kind::Tag { separator, case_sensitive: tag.number(2) != 0 };
        tag.field_after(2)
    } else if kinds.has(index::TEXT) {
        let text = kinds.message(index::TEXT)?;
        let weight = if text.has(3) { f64::from_bits(text.number(3)) } else { 1.0 };
        field.suffix_trie = text.number(1) != 0;
        field.kind = Kind::Text { weight, no_stem: text.number(2) != 0 };
        text.field_after(3)
    } else if kinds.has(index::NUMERIC) {
        kinds.message(index::NUMERIC)?.field_after(0)
    } else {
        return Ok(None);
    };
    if let Some(number) = unknown.or(attribute.field_after(3)) {
        foreign.leave_out(&format!("unknown option number {number}"), &field);
    }
    Ok(Some(field))
}

/// `None` if the metric or the type of the elements is unknown.
fn vectors(message: Message<'_>) -> Result<Option<Options>> {
    let position = |field| (message.number(field) as usize).wrapping_sub(1);
    let known = ELEMENTS.get(position(vector::ELEMENT)).zip(METRICS.get(position(vector::METRIC)));
    let graph = message.message(vector::HNSW)?;
    let [m, ef_construction, ef_runtime] = [1, 2, 3].map(|field| graph.number(field) as usize);
    let has_graph = message.has(vector::HNSW);
    let algorithm =
        if has_graph { hnsw(m, ef_construction, ef_runtime, 0.0) } else { Algorithm::Flat };
    let dimension = message.number(vector::DIMENSION) as usize;
    Ok(known.map(|(&element, &metric)| Options { dimension, element, metric, algorithm }))
}
