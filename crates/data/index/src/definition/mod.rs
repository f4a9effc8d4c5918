//! The definition of an index: the keys that it covers, and its fields.

mod arguments;
mod canonical;
mod parse;
mod vectors;

pub(crate) use vectors::hnsw;
pub use vectors::{element_name, metric_name};

use crate::Language;
use crate::text::is_stop_word;

/// A set of text fields, by their order among the text fields.
pub(crate) type TextFields = u128;

/// The type of the keys that an index covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum KeyType {
    /// `ON HASH`.
    #[default]
    Hash,
    /// `ON JSON`.
    Json,
}

/// The definition of an index, without its name.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Definition {
    /// The type of its keys.
    pub key_type: KeyType,
    /// The prefixes of its keys. There is at least one, which may be empty.
    pub prefixes: Vec<Vec<u8>>,
    /// The expression that a document must satisfy. This crate does not evaluate it.
    pub filter: Option<Vec<u8>>,
    /// The language of queries, and of documents that name none.
    pub language: Language,
    /// The hash field or path with a document's language.
    pub language_field: Option<Vec<u8>>,
    /// The score of documents that name none, from 0 to 1.
    pub score: f64,
    /// The hash field or path with a document's score.
    pub score_field: Option<Vec<u8>>,
    /// The hash field with a document's payload, which is not indexed.
    pub payload_field: Option<Vec<u8>>,
    /// The stop words, folded and sorted. `None` stands for the default list.
    pub stop_words: Option<Vec<Vec<u8>>>,
    /// `NOOFFSETS`: the order of words is ignored.
    pub no_offsets: bool,
    /// `NOHL`: queries may not highlight or summarize. `NOOFFSETS` implies it.
    pub no_highlight: bool,
    /// `NOFIELDS`: a word matches in any text field.
    pub no_fields: bool,
    /// `NOFREQS`: a word counts once in a document's score.
    pub no_frequencies: bool,
    /// `MAXTEXTFIELDS`, which has no effect: any index may have 128 text fields.
    pub max_text_fields: bool,
    /// `DIALECT`: the dialect of queries that name none. It overrides FT.CONFIG's default.
    pub dialect: Option<usize>,
    /// The schema. Elsewhere, a field is given by its position here.
    pub fields: Vec<Field>,
}

/// A field of a schema.
#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    /// The hash field or the JSON path.
    pub identifier: Vec<u8>,
    /// The name in queries.
    pub name: Vec<u8>,
    /// Its type.
    pub kind: Kind,
    /// `SORTABLE`: the index keeps its first value.
    pub sortable: bool,
    /// `UNF`: that value keeps its case.
    pub unnormalized: bool,
    /// `NOINDEX`: no query matches it.
    pub no_index: bool,
    /// `INDEXMISSING`: `ismissing` may ask for it.
    pub index_missing: bool,
    /// `INDEXEMPTY`: empty strings are indexed.
    pub index_empty: bool,
    /// `WITHSUFFIXTRIE`, which has no effect: suffixes can be searched in any field.
    pub suffix_trie: bool,
}

/// The type of a field, with its options.
#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    /// Words.
    Text {
        /// How much an occurrence counts in scores.
        weight: f64,
        /// Whether its words are not stemmed.
        no_stem: bool,
    },
    /// Exact strings.
    Tag {
        /// The byte between the tags of one string.
        separator: Option<u8>,
        /// Whether tags keep their case.
        case_sensitive: bool,
    },
    /// Numbers.
    Numeric,
    /// Points on the earth.
    Geo,
    /// Vectors.
    Vector(tessera_vector::Options),
}

impl Kind {
    /// Its keyword in FT.CREATE.
    pub fn name(&self) -> &'static str {
        match self {
            Kind::Text { .. } => "TEXT",
            Kind::Tag { .. } => "TAG",
            Kind::Numeric => "NUMERIC",
            Kind::Geo => "GEO",
            Kind::Vector(_) => "VECTOR",
        }
    }
}

impl Field {
    /// A field without options.
    pub(crate) fn new(identifier: &[u8], name: &[u8], kind: Kind) -> Field {
        Field {
            identifier: identifier.to_vec(),
            name: name.to_vec(),
            kind,
            sortable: false,
            unnormalized: false,
            no_index: false,
            index_missing: false,
            index_empty: false,
            suffix_trie: false,
        }
    }

    /// Whether a hit knows the field's value, so that the document need not be loaded.
    pub fn is_stored(&self) -> bool {
        self.sortable || self.kind == Kind::Numeric
    }

    pub(crate) fn is_text(&self) -> bool {
        matches!(self.kind, Kind::Text { .. })
    }
}

impl Definition {
    /// Whether a key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| prefix.is_empty() || key.starts_with(prefix))
    }

    /// The field with this name in queries, and its position.
    pub fn field(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name == name)
    }

    /// The fields of a hash that indexing reads, each once.
    pub fn hash_fields(&self) -> Vec<Vec<u8>> {
        let identifiers = self.fields.iter().map(|field| &field.identifier);
        let all = identifiers.chain(&self.language_field).chain(&self.score_field);
        let mut names: Vec<Vec<u8>> = all.cloned().collect();
        names.sort();
        names.dedup();
        names
    }

    pub(crate) fn text_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| field.is_text())
    }

    pub(crate) fn text_fields_where(&self, test: &dyn Fn(&Field) -> bool) -> TextFields {
        let chosen = self.text_fields().enumerate().filter(|(_, field)| test(field));
        chosen.fold(0, |set, (at, _)| set | 1 << at)
    }

    pub(crate) fn is_stop_word(&self, word: &[u8]) -> bool {
        is_stop_word(self.stop_words.as_deref(), word)
    }
}
