//! A definition as arguments of FT.CREATE.

use super::{Definition, Field, KeyType, Kind, vectors};

/// Arguments that are being written.
#[derive(Default)]
struct Words(Vec<Vec<u8>>);

impl Words {
    /// Appends words that are separated by spaces.
    fn text(&mut self, words: &str) {
        self.0.extend(words.split(' ').map(|word| word.as_bytes().to_vec()));
    }

    fn flag(&mut self, name: &str, is_set: bool) {
        if is_set {
            self.text(name);
        }
    }

    fn option(&mut self, name: &str, value: Option<&[u8]>) {
        if let Some(value) = value {
            self.text(name);
            self.0.push(value.to_vec());
        }
    }

    fn list(&mut self, name: &str, values: &[Vec<u8>]) {
        self.text(&format!("{name} {}", values.len()));
        self.0.extend_from_slice(values);
    }
}

impl Definition {
    /// Arguments from which [`Definition::parse`] makes the same definition.
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let mut out = Words::default();
        out.text(if self.key_type == KeyType::Hash { "ON HASH" } else { "ON JSON" });
        out.list("PREFIX", &self.prefixes);
        out.option("FILTER", self.filter.as_deref());
        out.text(&format!("LANGUAGE {} SCORE {}", self.language.name(), self.score));
        out.option("LANGUAGE_FIELD", self.language_field.as_deref());
        out.option("SCORE_FIELD", self.score_field.as_deref());
        out.option("PAYLOAD_FIELD", self.payload_field.as_deref());
        self.dialect.iter().for_each(|dialect| out.text(&format!("DIALECT {dialect}")));
        out.flag("MAXTEXTFIELDS", self.max_text_fields);
        out.flag("NOOFFSETS", self.no_offsets);
        out.flag("NOHL", self.no_highlight);
        out.flag("NOFIELDS", self.no_fields);
        out.flag("NOFREQS", self.no_frequencies);
        if let Some(words) = &self.stop_words {
            out.list("STOPWORDS", words);
        }
        out.text("SCHEMA");
        for field in &self.fields {
            field.write(&mut out);
        }
        out.0
    }
}

impl Field {
    fn write(&self, out: &mut Words) {
        out.0.push(self.identifier.clone());
        out.option("AS", Some(&self.name));
        out.text(self.kind.name());
        match &self.kind {
            Kind::Text { weight, no_stem } => {
                out.text(&format!("WEIGHT {weight}"));
                out.flag("NOSTEM", *no_stem);
            }
            Kind::Tag { separator, case_sensitive } => {
                out.option("SEPARATOR", separator.as_ref().map(std::slice::from_ref));
                out.flag("CASESENSITIVE", *case_sensitive);
            }
            Kind::Vector(options) => out.text(&vectors::text(options)),
            Kind::Numeric | Kind::Geo => {}
        }
        out.flag("WITHSUFFIXTRIE", self.suffix_trie);
        out.flag("INDEXEMPTY", self.index_empty);
        out.flag("INDEXMISSING", self.index_missing);
        out.flag("SORTABLE", self.sortable);
        out.flag("UNF", self.unnormalized);
        out.flag("NOINDEX", self.no_index);
    }
}
