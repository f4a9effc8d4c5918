//! FT.CREATE and FT.ALTER in another server's replication stream or append-only file.
//!
//! They lose the same parts as a definition in a snapshot. A word that is not known here is passed
//! on, so the parser decides about it.

use super::Foreign;
use super::valkey::{self, TextOptions};
use crate::bytes::parse_count;
use crate::error::shown;
use crate::{Definition, KeyType, Kind, Language};

/// The attributes of a vector field that every algorithm has.
const COMMON_ATTRIBUTES: &str = "TYPE DIM DISTANCE_METRIC";
/// The attributes that only choose how Redis stores a graph. Vectors keep their precision here.
const STORAGE_ATTRIBUTES: &str = "COMPRESSION TRAINING_THRESHOLD RERANK";
const FIELD_FLAGS: &str =
    "NOSTEM CASESENSITIVE WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE UNF NOINDEX";

/// The index of RediSearch's FT.CREATE, from the arguments after its name.
pub fn redis_created(name: &[u8], database: u32, args: &[&[u8]]) -> Foreign {
    let mut reader = Reader::new(name, database, args);
    reader.options();
    reader.fields();
    reader.foreign
}

/// The same for its FT.ALTER. The result has the arguments of that command.
pub fn redis_altered(name: &[u8], args: &[&[u8]]) -> Foreign {
    let mut reader = Reader::new(name, 0, args);
    reader.options();
    reader.keep(1);
    reader.fields();
    reader.foreign
}

/// The index of valkey-search's FT.CREATE, which has other options and defaults.
pub fn valkey_created(name: &[u8], database: u32, args: &[&[u8]]) -> Foreign {
    let mut reader = Reader::new(name, database, args);
    reader.options();
    reader.fields();
    let Reader { foreign, text, no_stem: stems_nothing, .. } = reader;
    let Ok(mut definition) = Definition::parse(&foreign.args) else { return foreign };
    for field in &mut definition.fields {
        // It ignores SORTABLE, and does not save it.
        (field.sortable, field.unnormalized) = (false, false);
        match &mut field.kind {
            Kind::Tag { separator, .. } if definition.key_type == KeyType::Json => {
                separator.get_or_insert(b',');
            }
            Kind::Text { no_stem, .. } => *no_stem |= stems_nothing,
            _ => {}
        }
    }
    valkey::finish(foreign, definition, &text)
}

fn is_among(word: &[u8], list: &str) -> bool {
    list.split(' ').any(|it| it.as_bytes().eq_ignore_ascii_case(word))
}

/// Copies the supported arguments to a [`Foreign`].
struct Reader<'a> {
    rest: &'a [&'a [u8]],
    foreign: Foreign,
    text: TextOptions<'a>,
    /// valkey-search's NOSTEM for all fields.
    no_stem: bool,
}

impl<'a> Reader<'a> {
    fn new(name: &[u8], database: u32, rest: &'a [&'a [u8]]) -> Reader<'a> {
        let foreign = Foreign { name: name.to_vec(), database, ..Foreign::default() };
        Reader { rest, foreign, text: TextOptions::default(), no_stem: false }
    }

    /// An argument that lies ahead; empty beyond the end.
    fn peek(&self, at: usize) -> &'a [u8] {
        self.rest.get(at).copied().unwrap_or_default()
    }

    /// The count at this position, or 0.
    fn count(&self, at: usize) -> usize {
        parse_count(self.peek(at)).unwrap_or(0).min(self.rest.len())
    }

    fn skip(&mut self, count: usize) -> &'a [&'a [u8]] {
        let (taken, rest) = self.rest.split_at(count.min(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn keep(&mut self, count: usize) {
        let taken = self.skip(count);
        self.put(taken);
    }

    fn put(&mut self, words: &[&[u8]]) {
        self.foreign.args.extend(words.iter().map(|word| word.to_vec()));
    }

    fn leave_out(&mut self, count: usize, what: String) {
        self.skip(count);
        self.foreign.left_out.push(what);
    }

    /// Reads up to and including SCHEMA.
    fn options(&mut self) {
        while !self.rest.is_empty() {
            let (option, value) = (shown(self.peek(0)).to_ascii_uppercase(), self.peek(1));
            match option.as_str() {
                "SCHEMA" => return self.keep(1),
                "PREFIX" | "STOPWORDS" => self.keep(2 + self.count(1)),
                "LANGUAGE" if Language::parse(value).is_err() => {
                    self.leave_out(2, format!("LANGUAGE {}", shown(value)));
                }
                "ON" | "FILTER" | "LANGUAGE" | "LANGUAGE_FIELD" | "SCORE" | "SCORE_FIELD"
                | "PAYLOAD_FIELD" | "INDEXALL" => self.keep(2),
                "SKIPINITIALSCAN" => self.leave_out(1, option),
                "TEMPORARY" => self.leave_out(2, option),
                "ASYNC" | "WITHOFFSETS" => _ = self.skip(1),
                "NOSTOPWORDS" => {
                    self.skip(1);
                    self.put(&[b"STOPWORDS", b"0"]);
                }
                "NOSTEM" => {
                    self.skip(1);
                    self.no_stem = true;
                }
                "PUNCTUATION" => {
                    self.skip(2);
                    self.text.punctuation = Some(value);
                }
                "MINSTEMSIZE" => {
                    self.skip(2);
                    self.text.min_stem_size = parse_count(value);
                }
                _ => self.keep(1),
            }
        }
    }

    fn fields(&mut self) {
        while !self.rest.is_empty() {
            let start = self.foreign.args.len();
            let name_at = if is_among(self.peek(1), "AS") { 2 } else { 0 };
            let (name, kind) = (shown(self.peek(name_at)), self.peek(name_at + 1));
            self.keep(name_at + 2);
            if is_among(kind, "VECTOR") {
                self.vectors(&name);
            } else if is_among(kind, "GEOSHAPE") && is_among(self.peek(0), "FLAT SPHERICAL") {
                self.skip(1);
            }
            self.field_options(&name);
            if is_among(kind, "GEOSHAPE") {
                self.foreign.args.truncate(start);
                self.foreign.left_out.push(format!("GEOSHAPE field `{name}`"));
            }
        }
    }

    fn field_options(&mut self, name: &str) {
        loop {
            let word = self.peek(0);
            let begins_field = is_among(self.peek(1), "AS TEXT TAG NUMERIC GEO VECTOR GEOSHAPE");
            if is_among(word, FIELD_FLAGS) && !is_among(self.peek(1), "AS") {
                self.keep(1);
            } else if is_among(word, "NOSUFFIXTRIE") {
                self.skip(1);
            } else if is_among(word, "WEIGHT SEPARATOR") && !begins_field {
                self.keep(2);
            } else if is_among(word, "PHONETIC") && !begins_field {
                self.leave_out(2, format!("PHONETIC of field `{name}`"));
            } else {
                return;
            }
        }
    }

    fn vectors(&mut self, name: &str) {
        let (algorithm, count) = (self.peek(0), self.count(1));
        let is_svs = is_among(algorithm, "SVS-VAMANA");
        self.skip(2);
        let is_kept = |pair: &&[&[u8]]| match is_svs {
            true => is_among(pair[0], COMMON_ATTRIBUTES),
            false => !is_among(pair[0], STORAGE_ATTRIBUTES),
        };
        let kept: Vec<&[u8]> =
            self.skip(count).chunks(2).filter(is_kept).flatten().copied().collect();
        self.put(&[if is_svs { b"HNSW" } else { algorithm }, kept.len().to_string().as_bytes()]);
        self.put(&kept);
        if is_svs {
            self.foreign.left_out.push(format!("SVS-VAMANA (now HNSW) of field `{name}`"));
        }
        // valkey-search accepts this after any field.
        self.skip(usize::from(is_among(self.peek(0), "SORTABLE")));
    }
}
