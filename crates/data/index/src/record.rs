//! The values that a definition reads from a hash or a JSON document.

use crate::bytes::parse_float;
use crate::error::{Result, invalid, shown};
use crate::text::lowercase;
use crate::{Definition, Error, Field, KeyType, Kind, Language, SortValue};
use smallvec::SmallVec;
use std::borrow::Cow;
use tessera_json::{Document, Limits, Matches, Node, Path, Shape};
use tessera_vector::Options;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A copy of a key's value.
#[derive(Clone)]
pub struct Record {
    /// The value.
    pub value: Value,
    /// When the key or one of its fields expires, in Unix milliseconds.
    pub deadline: Option<u64>,
}

/// A value that can be indexed.
#[derive(Clone)]
pub enum Value {
    /// Fields and their values, in any order.
    Hash(Vec<(Vec<u8>, Vec<u8>)>),
    /// A JSON document.
    Json(Document),
}

/// The values of a document in one field. A null or an empty array is present, but has no values.
pub(crate) enum Content<'a> {
    Missing,
    Strings(SmallVec<&'a [u8], 1>),
    Numbers(SmallVec<f64, 1>),
    /// Valid vectors, one after the other.
    Vectors(Cow<'a, [u8]>),
}

/// Everything that a document's place in an index depends on.
pub(crate) struct Contents<'a> {
    pub(crate) fields: Vec<Content<'a>>,
    pub(crate) language: Language,
    pub(crate) score: f32,
}

impl<'a> Contents<'a> {
    pub(crate) fn of(definition: &Definition, value: &'a Value) -> Result<Contents<'a>> {
        if matches!(value, Value::Json(_)) != (definition.key_type == KeyType::Json) {
            return Err(invalid!("The key has another type than the index"));
        }
        let mut fields = Vec::with_capacity(definition.fields.len());
        for field in &definition.fields {
            fields.push(value.content(field)?);
        }
        let language = match value.scalar(definition.language_field.as_deref()) {
            Some(Shape::String(name)) => Language::find(name)?,
            _ => None,
        };
        let score = match value.scalar(definition.score_field.as_deref()) {
            Some(Shape::String(text)) => parse_float(text),
            Some(Shape::Number(number)) => Some(number.float()),
            _ => None,
        };
        let score = score.map(|score| score as f32).filter(|score| score.is_finite());
        Ok(Contents {
            fields,
            language: language.unwrap_or(definition.language),
            score: score.unwrap_or(definition.score as f32),
        })
    }

    pub(crate) fn fingerprint(&self, seed: u64) -> u64 {
        let mut hash = seed;
        let mut add = |bytes: &[u8]| hash = xxh3_64_with_seed(bytes, hash);
        add(self.language.name().as_bytes());
        add(&self.score.to_le_bytes());
        for content in &self.fields {
            match content {
                Content::Missing => add(&[]),
                Content::Strings(strings) => {
                    add(&strings.len().to_le_bytes());
                    strings.iter().for_each(|string| add(string));
                }
                Content::Numbers(numbers) => {
                    add(&numbers.len().to_le_bytes());
                    numbers.iter().for_each(|number| add(&number.to_le_bytes()));
                }
                Content::Vectors(vectors) => {
                    add(&[0]);
                    add(vectors);
                }
            }
        }
        hash
    }

    /// The vectors of a field. There may be none.
    pub(crate) fn vectors(&self, field: usize) -> &[u8] {
        if let Content::Vectors(vectors) = &self.fields[field] { vectors } else { &[] }
    }
}

impl Definition {
    /// The value by which a document is sorted: the first one of the field.
    pub fn sort_value(&self, field: usize, record: &Record) -> Option<SortValue> {
        let field = self.fields.get(field)?;
        match record.value.content(field).ok()? {
            Content::Numbers(numbers) => numbers.first().map(|&number| SortValue::Number(number)),
            Content::Strings(strings) => {
                Some(SortValue::Text(field.sort_text(strings.first()?).into_owned()))
            }
            Content::Vectors(vectors) => Some(SortValue::Text(vectors.into_owned())),
            Content::Missing => None,
        }
    }
}

impl Field {
    pub(crate) fn sort_text<'a>(&self, text: &'a [u8]) -> Cow<'a, [u8]> {
        if self.sortable && !self.unnormalized { lowercase(text).into() } else { text.into() }
    }
}

impl Value {
    fn content(&self, field: &Field) -> Result<Content<'_>> {
        match self {
            Value::Hash(pairs) => match pairs.iter().find(|(name, _)| *name == field.identifier) {
                Some((_, bytes)) => hash_content(&field.kind, bytes),
                None => Ok(Content::Missing),
            },
            Value::Json(document) => {
                json_content(&field.kind, &select(document, &field.identifier)?)
            }
        }
    }

    fn scalar(&self, identifier: Option<&[u8]>) -> Option<Shape<'_>> {
        let identifier = identifier?;
        match self {
            Value::Hash(pairs) => {
                pairs.iter().find(|(name, _)| name == identifier).map(|it| Shape::String(&it.1))
            }
            Value::Json(document) => Some(select(document, identifier).ok()?.first()?.node.shape()),
        }
    }
}

fn select<'a>(document: &'a Document, path: &[u8]) -> Result<Matches<'a>> {
    let mut work = Limits::CLIENT.work(document);
    let path = json_path(path);
    let matches = Path::parse(&path).and_then(|path| path.select(document, &mut work));
    matches.map_err(|error| invalid!("{error}"))
}

fn hash_content<'a>(kind: &Kind, bytes: &'a [u8]) -> Result<Content<'a>> {
    Ok(match kind {
        Kind::Numeric => match parse_float(bytes) {
            Some(number) => Content::Numbers(SmallVec::from([number])),
            None => return Err(invalid!("Invalid numeric value: '{}'", shown(bytes))),
        },
        Kind::Vector(options) => {
            options.validate(bytes).map_err(|error| invalid!("Could not add vector: {error}"))?;
            Content::Vectors(bytes.into())
        }
        _ => Content::Strings(SmallVec::from([bytes])),
    })
}

fn json_content<'a>(kind: &Kind, matches: &Matches<'a>) -> Result<Content<'a>> {
    if matches.is_empty() {
        return Ok(Content::Missing);
    }
    if let Kind::Vector(options) = kind {
        let mut vectors = Vec::new();
        for found in matches.iter().filter(|found| found.node.shape() != Shape::Null) {
            push_vector(options, found.node, &mut vectors)?;
        }
        return Ok(Content::Vectors(vectors.into()));
    }
    let mut content = match kind {
        Kind::Numeric => Content::Numbers(SmallVec::new()),
        _ => Content::Strings(SmallVec::new()),
    };
    match &matches[..] {
        [only] if only.node.is_array() => {
            only.node.entries().try_for_each(|(_, node)| push_scalar(kind, node, &mut content))?;
        }
        _ => matches.iter().try_for_each(|found| push_scalar(kind, found.node, &mut content))?,
    }
    Ok(content)
}

fn push_scalar<'a>(kind: &Kind, node: Node<'a>, content: &mut Content<'a>) -> Result<()> {
    match (node.shape(), content) {
        (Shape::Null, _) => {}
        (Shape::Number(number), Content::Numbers(numbers)) => numbers.push(number.float()),
        (Shape::String(text), Content::Strings(strings)) => strings.push(text),
        (Shape::Bool(value), Content::Strings(strings)) if matches!(kind, Kind::Tag { .. }) => {
            strings.push(if value { b"true" } else { b"false" });
        }
        (shape, _) => return Err(wrong_type(kind, shape)),
    }
    Ok(())
}

fn wrong_type(kind: &Kind, shape: Shape<'_>) -> Error {
    let name = match shape {
        Shape::Null => "Null",
        Shape::Bool(_) => "Boolean",
        Shape::Number(_) => "Numeric",
        Shape::String(_) => "String",
        Shape::Array => "Array",
        Shape::Object => "Object",
    };
    invalid!("Invalid JSON type: {name} type cannot represent a {} field", kind.name())
}

fn push_vector(options: &Options, node: Node<'_>, out: &mut Vec<u8>) -> Result<()> {
    if !node.is_array() {
        return Err(wrong_type(&Kind::Vector(*options), node.shape()));
    }
    let len = node.len();
    if len != options.dimension {
        return Err(invalid!("Invalid vector length. Expected {}, got {len}", options.dimension));
    }
    out.reserve(options.vector_size());
    for (at, (_, entry)) in node.entries().enumerate() {
        match entry.shape() {
            Shape::Number(number) if options.element.encode(number.float(), out) => {}
            _ => return Err(invalid!("Invalid vector element at index {at}")),
        }
    }
    Ok(())
}

/// The JSON path that a field's identifier stands for. As in Redis, the dot after `$` may be
/// missing, although JSON.GET takes `$a` for a member of that name.
pub fn json_path(text: &[u8]) -> Cow<'_, [u8]> {
    match text {
        [b'$', next, ..] if !b".[".contains(next) => [b"$.", &text[1..]].concat().into(),
        _ => text.into(),
    }
}
