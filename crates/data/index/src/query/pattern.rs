//! Patterns of words and tags.

use crate::entry::Space;
use crate::error::{Meter, Result, invalid};
use smallvec::SmallVec;

/// Matching a term takes up to its length times that of the pattern.
const BYTES_MAX: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Prefix,
    Suffix,
    Infix,
    /// An affix below `MINPREFIX`, which matches nothing.
    TooShort,
    /// `?` is any character, `*` any string, and `\` escapes.
    Wildcard,
    /// The largest Levenshtein distance, in characters.
    Fuzzy(usize),
}

#[derive(Debug, Clone)]
pub(crate) struct Pattern {
    pub(super) shape: Shape,
    pub(super) text: Vec<u8>,
    /// How all matching terms begin, with their [`Space`].
    pub(crate) start: Vec<u8>,
    /// The characters of a fuzzy word.
    characters: Vec<u32>,
}

type Verdict = std::result::Result<(), Option<usize>>;

impl Pattern {
    pub(super) fn new(space: Space, shape: Shape, text: Vec<u8>) -> Result<Pattern> {
        if text.len() > BYTES_MAX {
            return Err(invalid!("A pattern is limited to {BYTES_MAX} bytes"));
        }
        let fixed = match shape {
            Shape::Prefix | Shape::TooShort => text.len(),
            Shape::Wildcard => text.iter().take_while(|byte| !b"*?\\".contains(byte)).count(),
            Shape::Suffix | Shape::Infix | Shape::Fuzzy(_) => 0,
        };
        let is_fuzzy = matches!(shape, Shape::Fuzzy(_));
        let characters = if is_fuzzy { characters(&text).collect() } else { Vec::new() };
        Ok(Pattern { shape, start: space.term(&text[..fixed]), text, characters })
    }

    pub(crate) fn is_void(&self) -> bool {
        self.shape == Shape::TooShort
    }

    /// The units of work to match a short term, at most.
    pub(crate) fn cost(&self, term: &[u8]) -> usize {
        match self.shape {
            Shape::Prefix | Shape::Suffix | Shape::TooShort => 1,
            _ => 1 + term.len() * self.text.len() / 64,
        }
    }

    /// Whether a word or tag matches. The result means nothing if the meter has stopped.
    pub(crate) fn matches(&self, text: &[u8], meter: &Meter<'_>) -> bool {
        let own = &self.text[..];
        match self.shape {
            Shape::TooShort => false,
            Shape::Prefix => text.starts_with(own),
            Shape::Suffix => text.ends_with(own),
            Shape::Infix => {
                own.is_empty()
                    || text
                        .windows(own.len())
                        .any(|it| it[0] == own[0] && (it == own || !meter.allows(1)))
            }
            Shape::Wildcard => matches_wildcard(own, text, meter),
            Shape::Fuzzy(limit) => near(&self.characters, text, limit, meter).is_ok(),
        }
    }

    /// Like [`Pattern::matches`]. The error may say how many bytes of the text already rule out
    /// any word that begins with them.
    pub(crate) fn judge(&self, text: &[u8], meter: &Meter<'_>) -> Verdict {
        match self.shape {
            Shape::Fuzzy(limit) => near(&self.characters, text, limit, meter),
            _ => self.matches(text, meter).then_some(()).ok_or(None),
        }
    }
}

/// The bytes of the first character. In invalid UTF-8 the result is arbitrary, but at least 1.
fn character_len(text: &[u8]) -> usize {
    1 + text.iter().skip(1).take(3).take_while(|&byte| byte & 0xc0 == 0x80).count()
}

/// A distinct number for each character.
fn characters(mut text: &[u8]) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        let bytes = text.split_off(..character_len(text))?;
        Some(bytes.iter().fold(0, |number, &byte| number << 8 | u32::from(byte)))
    })
}

fn matches_wildcard(mut pattern: &[u8], mut text: &[u8], meter: &Meter<'_>) -> bool {
    // The pattern after the latest star, and where in the text that was last tried.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        let taken = match (pattern, text) {
            ([b'*'], _) | ([], []) => return true,
            ([b'*', rest @ ..], _) => {
                retry = Some((rest, text));
                Some((1, 0))
            }
            ([b'?', ..], [_, ..]) => Some((1, character_len(text))),
            ([b'\\', own, ..], [byte, ..]) => (own == byte).then_some((2, 1)),
            ([own, ..], [byte, ..]) => (own == byte).then_some((1, 1)),
            _ => None,
        };
        match (taken, retry) {
            (Some((of_pattern, of_text)), _) => {
                pattern = &pattern[of_pattern..];
                text = &text[of_text..];
            }
            (None, Some((rest, tried @ [_, ..])))
                if meter.allows((rest.len() - pattern.len()) / 8 + 1) =>
            {
                pattern = rest;
                text = &tried[character_len(tried)..];
                retry = Some((pattern, text));
            }
            (None, _) => return false,
        }
    }
}

/// Whether the Levenshtein distance is at most `limit`.
fn near(word: &[u32], text: &[u8], limit: usize, meter: &Meter<'_>) -> Verdict {
    if text.len() + limit < word.len() || text.len() > 4 * (word.len() + limit) {
        return Err(None);
    }
    // The distances from the text so far to each prefix of the word.
    let mut row: SmallVec<u16, 32> = (0..=word.len() as u16).collect();
    let row = &mut row[..];
    let mut read = 0;
    for character in characters(text) {
        read += character_len(&text[read..]);
        let mut diagonal = row[0];
        row[0] += 1;
        let mut least = row[0];
        for (at, &own) in word.iter().enumerate() {
            let replaced = diagonal + u16::from(own != character);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
            least = least.min(row[at + 1]);
        }
        if usize::from(least) > limit || !meter.allows(word.len() / 16) {
            return Err(Some(read));
        }
    }
    if usize::from(row[word.len()]) <= limit { Ok(()) } else { Err(None) }
}
