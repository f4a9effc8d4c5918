//! Words: how a text is split, folded to lower case and stemmed.

use crate::bytes::named;
use crate::error::{Result, invalid, shown, unsupported};
use rust_stemmers::{Algorithm, Stemmer};
use std::borrow::Cow;
use std::ops::Range;

/// Redis' default stop words, sorted.
pub(crate) const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it",
    "no", "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these",
    "they", "this", "to", "was", "will", "with",
];

/// Shorter words of a document are not stemmed. This is Redis' default for `MINSTEMLEN`.
pub(crate) const STEMMED_BYTES_MIN: usize = 4;
/// Longer words are not stemmed, because stemmers may take quadratic time.
const STEMMED_BYTES_MAX: usize = 128;

const LANGUAGES: [(&str, Algorithm); 18] = [
    ("english", Algorithm::English),
    ("arabic", Algorithm::Arabic),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::Dutch),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hungarian", Algorithm::Hungarian),
    ("italian", Algorithm::Italian),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("tamil", Algorithm::Tamil),
    ("turkish", Algorithm::Turkish),
];

/// Languages that only Redis has.
const OTHER_LANGUAGES: &str =
    "armenian basque catalan chinese hindi indonesian irish lithuanian nepali serbian yiddish";

/// The language whose stemmer is used. The default is English.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Language(u8);

impl Language {
    /// The language with this name, in any case.
    ///
    /// # Errors
    /// If it is unknown or has no stemmer here.
    pub fn parse(name: &[u8]) -> Result<Language> {
        match Language::find(name)? {
            Some(language) => Ok(language),
            None => Err(invalid!("Invalid language: No such language `{}`", shown(name))),
        }
    }

    /// `None` if Redis does not know the name either.
    pub(crate) fn find(name: &[u8]) -> Result<Option<Language>> {
        if OTHER_LANGUAGES.split(' ').any(|it| it.as_bytes().eq_ignore_ascii_case(name)) {
            return Err(unsupported(&format!("LANGUAGE {}", shown(name))));
        }
        let Some(algorithm) = named(&LANGUAGES, name) else { return Ok(None) };
        Ok(LANGUAGES.iter().position(|it| it.1 == algorithm).map(|at| Language(at as u8)))
    }

    /// Its name in lower case.
    pub fn name(self) -> &'static str {
        LANGUAGES[usize::from(self.0)].0
    }

    /// The stem of a folded word. `None` if the word is its own stem.
    pub(crate) fn stem(self, word: &[u8]) -> Option<Vec<u8>> {
        if word.len() > STEMMED_BYTES_MAX {
            return None;
        }
        let word = str::from_utf8(word).ok()?;
        let algorithm = LANGUAGES[usize::from(self.0)].1;
        // Current Snowball takes these letters for the same. The library's release predates that.
        let unified = match algorithm {
            Algorithm::Russian => word.replace('ё', "е").into(),
            Algorithm::Romanian => word.replace('ș', "ş").replace('ț', "ţ").into(),
            _ => Cow::Borrowed(word),
        };
        let stem = Stemmer::create(algorithm).stem(&unified);
        (stem != word && !stem.is_empty()).then(|| stem.into_owned().into_bytes())
    }
}

/// Whether a folded word is in a sorted list of stop words, or in the default list.
pub(crate) fn is_stop_word(list: Option<&[Vec<u8>]>, word: &[u8]) -> bool {
    match list {
        Some(list) => list.binary_search_by(|it| it[..].cmp(word)).is_ok(),
        None => {
            word.len() <= 5 && STOP_WORDS.binary_search_by(|it| it.as_bytes().cmp(word)).is_ok()
        }
    }
}

/// Appends the lower case of a text. Bytes that are not UTF-8 stay as they are.
pub(crate) fn fold_into(text: &[u8], out: &mut Vec<u8>) {
    if text.is_ascii() {
        out.extend(text.iter().map(u8::to_ascii_lowercase));
        return;
    }
    for chunk in text.utf8_chunks() {
        for character in chunk.valid().chars().flat_map(char::to_lowercase) {
            // A sigma has two lower cases, and `ΟΔΟΣ` must find `οδος`.
            let character = if character == 'ς' { 'σ' } else { character };
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        out.extend_from_slice(chunk.invalid());
    }
}

/// A word in the form in which words are compared.
pub fn fold(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    fold_into(text, &mut out);
    out
}

/// The lower case of a text that replies show. Unlike [`fold`], it keeps a final sigma.
pub(crate) fn lowercase(text: &[u8]) -> Vec<u8> {
    map_valid(text, str::to_lowercase)
}

/// A folded word or tag as replies show it: a sigma that ends a Greek word has its final form.
pub fn spelled(folded: &[u8]) -> Vec<u8> {
    let is_greek = |it: char| matches!(it, '\u{370}'..='\u{3ff}' | '\u{1f00}'..='\u{1fff}');
    map_valid(folded, |text| {
        let mut spelled = String::with_capacity(text.len());
        let mut letters = text.chars().peekable();
        while let Some(letter) = letters.next() {
            let is_final = letter == 'σ'
                && spelled.ends_with(is_greek)
                && !letters.peek().is_some_and(|next| next.is_alphabetic());
            spelled.push(if is_final { 'ς' } else { letter });
        }
        spelled
    })
}

/// Changes the parts of a text that are UTF-8.
fn map_valid(text: &[u8], map: impl Fn(&str) -> String) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        out.extend_from_slice(map(chunk.valid()).as_bytes());
        out.extend_from_slice(chunk.invalid());
    }
    out
}

/// Whether a byte ends a word. Unlike in Redis, line breaks do.
pub(crate) fn is_separator(byte: u8) -> bool {
    byte <= b' ' || byte == 0x7f || (byte.is_ascii_punctuation() && byte != b'_' && byte != b'\\')
}

/// The places of the words of a text. A backslash makes the next byte part of the word.
pub(crate) fn words(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let start = at + text[at..].iter().position(|&byte| !is_separator(byte))?;
        at = start;
        while at < text.len() && !is_separator(text[at]) {
            at += if text[at] == b'\\' { 2 } else { 1 };
        }
        at = at.min(text.len());
        Some(start..at)
    })
}

/// Appends a word as it is indexed: folded, and without its escaping backslashes.
pub(crate) fn normalize_into(word: &[u8], out: &mut Vec<u8>) {
    if !word.contains(&b'\\') {
        return fold_into(word, out);
    }
    let mut is_escaped = false;
    let mut plain = word.to_vec();
    plain.retain(|&byte| {
        is_escaped = byte == b'\\' && !is_escaped;
        !is_escaped
    });
    fold_into(&plain, out);
}
