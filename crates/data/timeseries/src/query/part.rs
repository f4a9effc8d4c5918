//! The share of one shard in the result of a query.
//!
//! Its encoded form is a version byte, the number of values that EMPTY has added as 8 bytes, and
//! the entries. An entry is three [`packed`] texts: a key, its packed labels, and its rows. A row
//! is a time and its values, each as 8 bytes. All numbers are little-endian.

use crate::packed;

const VERSION: u8 = 1;

/// The series that a query has found in some slots.
#[derive(Clone, Default, Debug)]
pub struct FoundSeries {
    entries: Vec<u8>,
    pub(super) empty_values: usize,
}

/// One series of a [`FoundSeries`].
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) key: &'a [u8],
    /// The labels that the reply needs.
    pub(super) labels: &'a [u8],
    pub(super) rows: &'a [u8],
}

impl FoundSeries {
    /// Appends the form in which it goes to another node.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        out.extend_from_slice(&(self.empty_values as u64).to_le_bytes());
        out.extend_from_slice(&self.entries);
    }

    /// Reads what [`FoundSeries::encode`] has written; `None` if the bytes are anything else.
    pub fn decode(bytes: &[u8]) -> Option<FoundSeries> {
        let (empty_values, entries) = bytes.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let mut rest = entries;
        while !rest.is_empty() {
            take_entry(&mut rest)?;
        }
        let empty_values = u64::from_le_bytes(*empty_values).try_into().ok()?;
        Some(FoundSeries { entries: entries.to_vec(), empty_values })
    }

    /// Its size in memory, which is about that of its encoded form.
    pub fn bytes(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn push(&mut self, entry: Entry<'_>) {
        for text in [entry.key, entry.labels, entry.rows] {
            packed::put(&mut self.entries, text);
        }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut rest = &self.entries[..];
        std::iter::from_fn(move || take_entry(&mut rest))
    }
}

fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<Entry<'a>> {
    Some(Entry {
        key: packed::take(bytes)?,
        labels: packed::take(bytes)?,
        rows: packed::take(bytes)?,
    })
}

pub(super) fn put_row(rows: &mut Vec<u8>, time: u64, values: &[f64]) {
    rows.extend_from_slice(&time.to_le_bytes());
    values.iter().for_each(|value| rows.extend_from_slice(&value.to_le_bytes()));
}

/// The bytes of a row with so many values.
pub(super) fn row_bytes(width: usize) -> usize {
    (1 + width) * size_of::<u64>()
}

/// Shows each row of `width` values.
pub(super) fn for_each_row(rows: &[u8], width: usize, see: &mut dyn FnMut(u64, &[f64])) {
    let mut values = Vec::with_capacity(width);
    for row in rows.as_chunks().0.chunks_exact(1 + width) {
        values.clear();
        values.extend(row[1..].iter().map(|&bytes| f64::from_le_bytes(bytes)));
        see(u64::from_le_bytes(row[0]), &values);
    }
}
