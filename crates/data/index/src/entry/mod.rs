//! The indexed values of one document, in one immutable block.
//!
//! Queries match and score these blocks, and the postings only say which ones to look at. A block
//! also tells which postings to remove when its document changes.
//!
//! ```text
//! fingerprint   8 bytes
//! key           length, bytes
//! deadline      0 for none
//! score         f32
//! length        the weighted number of words
//! top           the highest frequency of a word
//! values        length, then for each field that has any: field, length, bytes
//! count         twice the number of terms, plus 1 if offsets take 4 bytes instead of 2
//! offsets       where each term starts, and where the last one ends
//! terms         sorted; each is length, bytes, and for each occurrence: text field, position
//! ```
//!
//! Numbers without a size are varints. The values of a field are f64s for NUMERIC, and otherwise
//! the text to sort by (length, bytes), which for GEO is followed by pairs of f64.

mod build;

use crate::bytes::{put_varint, take_counted, take_varint};
use crate::geo::Point;
use std::cmp::Ordering;
use std::sync::Arc;

/// The first bytes of a term say what the rest is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Space {
    /// A word of any text field.
    Word,
    /// The stem of such a word, if the two differ.
    Stem,
    /// The document lacks this field. Nothing follows.
    Missing(usize),
    /// A tag of this field.
    Tag(usize),
}

impl Space {
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        let number = match self {
            Space::Word => 0,
            Space::Stem => 1,
            Space::Tag(field) => 2 + 2 * field,
            Space::Missing(field) => 3 + 2 * field,
        };
        put_varint(out, number as u64);
    }

    pub(crate) fn term(self, text: &[u8]) -> Vec<u8> {
        let mut term = Vec::with_capacity(2 + text.len());
        self.write(&mut term);
        term.extend_from_slice(text);
        term
    }
}

/// A term without its [`Space`].
pub(crate) fn text_of(mut term: &[u8]) -> &[u8] {
    take_varint(&mut term);
    term
}

pub(crate) fn is_stem(term: &[u8]) -> bool {
    term.first() == Some(&1)
}

/// How much one occurrence in a field of this weight counts. Redis rounds it down too.
pub(crate) fn occurrence_weight(weight: f64, is_stem: bool) -> u64 {
    let weight = if is_stem { weight as f32 * 0.2 } else { weight as f32 };
    u64::from(weight as u16).max(1)
}

const VALID: &str = "an entry is well formed";

#[derive(Debug, Clone)]
pub(crate) struct Entry(Arc<[u8]>);

impl Entry {
    pub(crate) fn fingerprint(&self) -> u64 {
        u64::from_le_bytes(*self.0.first_chunk().expect(VALID))
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        take_counted(&mut &self.0[8..]).expect(VALID)
    }

    #[inline]
    fn after_key(&self) -> &[u8] {
        let mut rest = &self.0[8..];
        take_counted(&mut rest);
        rest
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        take_varint(&mut self.after_key()).expect(VALID).checked_sub(1)
    }

    pub(crate) fn with_deadline(&self, deadline: Option<u64>) -> Entry {
        let mut rest = self.after_key();
        let mut bytes = self.0[..self.0.len() - rest.len()].to_vec();
        take_varint(&mut rest);
        put_deadline(&mut bytes, deadline);
        bytes.extend_from_slice(rest);
        Entry(bytes.into())
    }

    /// Reads a byte of each cache line among its first `bytes`.
    #[inline]
    pub(crate) fn touch(&self, bytes: usize) -> u8 {
        self.0[..bytes.min(self.0.len())].iter().step_by(64).fold(0, |all, byte| all ^ byte)
    }

    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(crate) fn memory(&self) -> usize {
        (2 * size_of::<usize>() + self.0.len()).next_multiple_of(16)
    }

    #[inline]
    pub(crate) fn view(&self) -> View<'_> {
        self.try_view().expect(VALID)
    }

    #[inline]
    fn try_view(&self) -> Option<View<'_>> {
        let mut rest = &self.0[8..];
        let key = take_counted(&mut rest)?;
        take_varint(&mut rest)?;
        let (score, mut rest) = rest.split_first_chunk()?;
        let length = take_varint(&mut rest)?;
        let top_frequency = take_varint(&mut rest)?;
        let values = take_counted(&mut rest)?;
        let count = take_varint(&mut rest)? as usize;
        let is_wide = count % 2 == 1;
        let (offsets, terms) = rest.split_at((count / 2 + 1) * if is_wide { 4 } else { 2 });
        let score = f32::from_le_bytes(*score);
        let count = count / 2;
        Some(View { key, score, length, top_frequency, values, count, is_wide, offsets, terms })
    }
}

fn put_deadline(out: &mut Vec<u8>, deadline: Option<u64>) {
    put_varint(out, deadline.map_or(0, |deadline| deadline.saturating_add(1)));
}

/// The parts of an [`Entry`].
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) score: f32,
    pub(crate) length: u64,
    pub(crate) top_frequency: u64,
    values: &'a [u8],
    count: usize,
    is_wide: bool,
    offsets: &'a [u8],
    terms: &'a [u8],
}

/// The text fields and positions of a term in a document, in order.
#[derive(Clone, Copy)]
pub(crate) struct Occurrences<'a>(&'a [u8]);

impl Occurrences<'_> {
    /// The units of work to read them.
    pub(crate) fn cost(self) -> usize {
        self.0.len() / 8
    }
}

impl Iterator for Occurrences<'_> {
    type Item = (usize, u32);

    #[inline]
    fn next(&mut self) -> Option<(usize, u32)> {
        let field = *self.0.split_off_first()?;
        Some((usize::from(field), take_varint(&mut self.0)? as u32))
    }
}

impl<'a> View<'a> {
    #[inline]
    fn offset(&self, at: usize) -> usize {
        if self.is_wide {
            u32::from_le_bytes(self.offsets.as_chunks().0[at]) as usize
        } else {
            usize::from(u16::from_le_bytes(self.offsets.as_chunks().0[at]))
        }
    }

    #[inline]
    fn term(&self, at: usize) -> (&'a [u8], Occurrences<'a>) {
        let mut rest = &self.terms[self.offset(at)..self.offset(at + 1)];
        (take_counted(&mut rest).expect(VALID), Occurrences(rest))
    }

    /// The position of a term, or where it would be.
    fn search(&self, term: &[u8]) -> Result<usize, usize> {
        let mut low = 0;
        let mut high = self.count;
        while low < high {
            let middle = low + (high - low) / 2;
            // Most terms differ in their first bytes, so a loop is faster than a call of `memcmp`.
            match self.term(middle).0.iter().cmp(term) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// The number of its terms.
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn find(&self, term: &[u8]) -> Option<Occurrences<'a>> {
        self.search(term).ok().map(|at| self.term(at).1)
    }

    /// The terms that begin with `prefix`, in order.
    pub(crate) fn terms(&self, prefix: &[u8]) -> impl Iterator<Item = (&'a [u8], Occurrences<'a>)> {
        let (Ok(first) | Err(first)) = self.search(prefix);
        (first..self.count).map(|at| self.term(at)).take_while(|it| it.0.starts_with(prefix))
    }

    /// The stored values by field, in order.
    pub(crate) fn all_values(&self) -> impl Iterator<Item = (usize, Stored<'a>)> + use<'a> {
        let mut rest = self.values;
        std::iter::from_fn(move || {
            Some((take_varint(&mut rest)? as usize, Stored(take_counted(&mut rest)?)))
        })
    }

    pub(crate) fn values(&self, field: usize) -> Stored<'a> {
        self.all_values().find(|it| it.0 == field).map_or(Stored(&[]), |it| it.1)
    }
}

/// The values of one field. The field's type says which methods apply.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a>(&'a [u8]);

impl<'a> Stored<'a> {
    /// The units of work to read them.
    pub(crate) fn cost(self) -> usize {
        self.0.len() / 16
    }

    pub(crate) fn numbers(self) -> impl Iterator<Item = f64> {
        self.0.as_chunks().0.iter().map(|bytes| f64::from_le_bytes(*bytes))
    }

    pub(crate) fn text(mut self) -> Option<&'a [u8]> {
        take_counted(&mut self.0)
    }

    pub(crate) fn points(mut self) -> impl Iterator<Item = Point> {
        take_counted(&mut self.0);
        let mut numbers = self.numbers();
        std::iter::from_fn(move || {
            Some(Point { longitude: numbers.next()?, latitude: numbers.next()? })
        })
    }
}
