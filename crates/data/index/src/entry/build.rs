//! Makes the entry of a document.

use super::{Entry, Space, is_stem, occurrence_weight, put_deadline, text_of};
use crate::bytes::{put_counted, put_varint};
use crate::error::{Result, invalid, shown};
use crate::geo::Point;
use crate::record::{Content, Contents};
use crate::text::{STEMMED_BYTES_MIN, fold_into, normalize_into, words};
use crate::{Definition, Field, Kind, Language};

/// The bytes of a document's indexed strings at most. This keeps offsets within 32 bits.
const STRING_BYTES_MAX: usize = 64 << 20;
/// The positions between two values of a JSON array, so that phrases do not span them.
const VALUE_GAP: u32 = 100;

/// One occurrence of a term.
#[derive(Clone, Copy)]
struct Token {
    /// Its first bytes, which decide most comparisons.
    head: u64,
    /// Its place in [`Builder::text`].
    start: u32,
    end: u32,
    /// Tags have none, which is written as 0.
    position: u32,
    text_field: u8,
}

#[derive(Default)]
struct Builder {
    text: Vec<u8>,
    tokens: Vec<Token>,
    values: Vec<u8>,
    position: u32,
    /// The weight of each text field so far, and whether it is stemmed.
    text_fields: Vec<(f64, bool)>,
}

impl Entry {
    pub(crate) fn new(
        definition: &Definition,
        key: &[u8],
        contents: &Contents<'_>,
        fingerprint: u64,
        deadline: Option<u64>,
    ) -> Result<Entry> {
        if contents.fields.iter().map(string_bytes).sum::<usize>() > STRING_BYTES_MAX {
            return Err(invalid!("A document is limited to {STRING_BYTES_MAX} bytes of strings"));
        }
        let mut builder = Builder::default();
        for (at, content) in contents.fields.iter().enumerate() {
            builder.add_field(definition, at, content)?;
        }
        builder.sort();
        builder.add_stems(contents.language);
        let mut out = Vec::with_capacity(64 + builder.values.len() + 2 * builder.text.len());
        out.extend_from_slice(&fingerprint.to_le_bytes());
        put_counted(&mut out, key);
        put_deadline(&mut out, deadline);
        out.extend_from_slice(&contents.score.to_le_bytes());
        builder.write(&mut out);
        Ok(Entry(out.into()))
    }
}

fn string_bytes(content: &Content<'_>) -> usize {
    match content {
        Content::Strings(strings) => strings.iter().map(|string| string.len() + 1).sum(),
        _ => 0,
    }
}

impl Token {
    /// The token from `start` to the end of `text`.
    fn new(text: &[u8], start: usize, position: u32, text_field: u8) -> Token {
        let mut head = [0; 8];
        head.iter_mut().zip(&text[start..]).for_each(|(to, from)| *to = *from);
        let head = u64::from_be_bytes(head);
        Token { head, start: start as u32, end: text.len() as u32, position, text_field }
    }

    fn term<'a>(&self, text: &'a [u8]) -> &'a [u8] {
        &text[self.start as usize..self.end as usize]
    }

    fn has_term_of(&self, other: &Token, text: &[u8]) -> bool {
        self.head == other.head && self.term(text) == other.term(text)
    }
}

impl Builder {
    fn add_field(
        &mut self,
        definition: &Definition,
        at: usize,
        content: &Content<'_>,
    ) -> Result<()> {
        let field = &definition.fields[at];
        if let Kind::Text { weight, no_stem } = field.kind {
            self.text_fields.push((weight, !no_stem));
        }
        let mut stored = Vec::new();
        match content {
            Content::Missing if field.index_missing => self.add_tag(Space::Missing(at), b"", true),
            Content::Missing | Content::Vectors(_) => {}
            Content::Numbers(numbers) => {
                numbers.iter().for_each(|number| stored.extend_from_slice(&number.to_le_bytes()));
            }
            Content::Strings(strings) => {
                store_strings(field, strings, &mut stored)?;
                match field.kind {
                    _ if field.no_index => {}
                    Kind::Text { .. } => self.add_texts(definition, field, strings),
                    _ => self.add_tags(at, field, strings),
                }
            }
        }
        if !stored.is_empty() {
            put_varint(&mut self.values, at as u64);
            put_counted(&mut self.values, &stored);
        }
        Ok(())
    }

    fn add_texts(&mut self, definition: &Definition, field: &Field, texts: &[&[u8]]) {
        for (nth, text) in texts.iter().enumerate() {
            if nth > 0 {
                self.position = self.position.saturating_add(VALUE_GAP - 1);
            }
            if text.is_empty() && field.index_empty {
                Space::Word.write(&mut self.text);
                self.end_word(self.text.len() - 1);
            }
            for place in words(text) {
                let start = self.text.len();
                Space::Word.write(&mut self.text);
                normalize_into(&text[place], &mut self.text);
                let word = text_of(&self.text[start..]);
                if word.is_empty() || definition.is_stop_word(word) {
                    self.text.truncate(start);
                } else {
                    self.end_word(start);
                }
            }
        }
    }

    fn end_word(&mut self, start: usize) {
        self.position = self.position.saturating_add(1);
        let text_field = (self.text_fields.len() - 1) as u8;
        self.tokens.push(Token::new(&self.text, start, self.position, text_field));
    }

    fn add_tags(&mut self, at: usize, field: &Field, strings: &[&[u8]]) {
        let Kind::Tag { separator, case_sensitive } = field.kind else { return };
        for string in strings {
            for tag in string.split(|&byte| Some(byte) == separator) {
                let tag = if separator.is_some() { tag.trim_ascii() } else { tag };
                if !tag.is_empty() || field.index_empty {
                    self.add_tag(Space::Tag(at), tag, case_sensitive);
                }
            }
        }
    }

    fn add_tag(&mut self, space: Space, tag: &[u8], keeps_case: bool) {
        let start = self.text.len();
        space.write(&mut self.text);
        if keeps_case {
            self.text.extend_from_slice(tag);
        } else {
            fold_into(tag, &mut self.text);
        }
        self.tokens.push(Token::new(&self.text, start, 0, 0));
    }

    fn sort(&mut self) {
        let text = &self.text;
        self.tokens.sort_by(|a, b| {
            let by_term = a.head.cmp(&b.head).then_with(|| a.term(text).cmp(b.term(text)));
            by_term.then(a.position.cmp(&b.position))
        });
    }

    /// Stems each distinct word once.
    fn add_stems(&mut self, language: Language) {
        let count = self.tokens.len();
        let mut known: Option<(Token, Option<Token>)> = None;
        for at in 0..count {
            let token = self.tokens[at];
            if token.position == 0 || !self.text_fields[usize::from(token.text_field)].1 {
                continue;
            }
            let stem = match known {
                Some((word, stem)) if word.has_term_of(&token, &self.text) => stem,
                _ => self.stem(token, language),
            };
            known = Some((token, stem));
            let Token { position, text_field, .. } = token;
            self.tokens.extend(stem.map(|stem| Token { position, text_field, ..stem }));
        }
        if self.tokens.len() > count {
            self.sort();
        }
    }

    fn stem(&mut self, token: Token, language: Language) -> Option<Token> {
        let word = text_of(token.term(&self.text));
        if word.len() < STEMMED_BYTES_MIN {
            return None;
        }
        let stem = language.stem(word)?;
        let start = self.text.len();
        Space::Stem.write(&mut self.text);
        self.text.extend_from_slice(&stem);
        Some(Token::new(&self.text, start, 0, 0))
    }

    /// Writes what follows the score.
    fn write(&self, out: &mut Vec<u8>) {
        let mut terms = Vec::with_capacity(2 * self.text.len());
        let mut offsets = vec![0];
        let mut length = 0;
        let mut top_frequency = 0;
        for same in self.tokens.chunk_by(|a, b| a.has_term_of(b, &self.text)) {
            let term = same[0].term(&self.text);
            let is_stem = is_stem(term);
            put_counted(&mut terms, term);
            let mut frequency = 0;
            for token in same.iter().filter(|token| token.position > 0) {
                terms.push(token.text_field);
                put_varint(&mut terms, token.position.into());
                let (weight, _) = self.text_fields[usize::from(token.text_field)];
                frequency += occurrence_weight(weight, is_stem);
            }
            length += if is_stem { 0 } else { frequency };
            top_frequency = top_frequency.max(frequency);
            offsets.push(terms.len() as u32);
        }
        put_varint(out, length);
        put_varint(out, top_frequency);
        put_counted(out, &self.values);
        let is_wide = terms.len() > usize::from(u16::MAX);
        put_varint(out, 2 * (offsets.len() as u64 - 1) + u64::from(is_wide));
        for offset in offsets {
            out.extend_from_slice(&offset.to_le_bytes()[..if is_wide { 4 } else { 2 }]);
        }
        out.extend_from_slice(&terms);
    }
}

fn store_strings(field: &Field, strings: &[&[u8]], out: &mut Vec<u8>) -> Result<()> {
    let Some(first) = strings.first() else { return Ok(()) };
    if field.sortable {
        put_counted(out, &field.sort_text(first));
    }
    if field.kind != Kind::Geo {
        return Ok(());
    }
    if !field.sortable {
        put_counted(out, b"");
    }
    for string in strings {
        let Some(point) = Point::parse(string) else {
            return Err(invalid!("Invalid geo coordinates: '{}'", shown(string)));
        };
        out.extend_from_slice(&point.longitude.to_le_bytes());
        out.extend_from_slice(&point.latitude.to_le_bytes());
    }
    Ok(())
}
