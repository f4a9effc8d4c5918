//! Writes that reach the log in one append: those of a transaction, a script or a pipeline.

use std::ops::Range;

use crate::append::{encode_command, encoded_len};
use crate::inner::CHUNK;
use crate::omission::is_for_nodes;

/// Encoded writes, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    bytes: Vec<u8>,
    /// The database of each write, and its place in `bytes`.
    writes: Vec<(u32, Range<usize>)>,
    /// The append-only file may have to leave out one of the writes.
    may_have_omissions: bool,
}

impl WriteBatch {
    /// Adds a write.
    #[inline]
    pub fn push<A: AsRef<[u8]>>(&mut self, db: usize, words: &[A]) {
        let start = self.bytes.len();
        self.bytes.reserve(encoded_len(words));
        encode_command(&mut self.bytes, words);
        self.writes.push((db as u32, start..self.bytes.len()));
        self.may_have_omissions |= is_for_nodes(words);
    }

    /// Adds a write of keys in the form of [`encode_command`].
    #[inline]
    pub fn push_encoded(&mut self, db: usize, command: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(command);
        self.writes.push((db as u32, start..self.bytes.len()));
    }

    /// Adds the writes of another batch.
    pub fn extend(&mut self, other: &WriteBatch) {
        for (db, place) in &other.writes {
            self.push_encoded(*db as usize, &other.bytes[place.clone()]);
        }
        self.may_have_omissions |= other.may_have_omissions;
    }

    /// The number of writes.
    #[inline]
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Whether there are no writes.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The encoded writes, without any SELECT.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The words of each write, with the number of its database.
    pub fn writes(&self) -> impl Iterator<Item = (u32, Vec<&[u8]>)> {
        self.writes.iter().map(|(db, place)| (*db, words_of(&self.bytes[place.clone()])))
    }

    /// Drops the writes after the first `len`.
    pub fn truncate(&mut self, len: usize) {
        if let Some((_, place)) = self.writes.get(len) {
            self.bytes.truncate(place.start);
            self.writes.truncate(len);
        }
    }

    /// Drops all writes. Only a small batch keeps its memory for the next ones.
    #[inline]
    pub fn clear(&mut self) {
        if self.bytes.capacity() > CHUNK {
            *self = WriteBatch::default();
        }
        self.bytes.clear();
        self.writes.clear();
        self.may_have_omissions = false;
    }

    pub(crate) fn may_have_omissions(&self) -> bool {
        self.may_have_omissions
    }

    /// The database of the writes, if all are in the same one.
    #[inline]
    pub(crate) fn only_database(&self) -> Option<u32> {
        let (db, _) = self.writes.first()?;
        self.writes.iter().all(|write| write.0 == *db).then_some(*db)
    }

    /// The bytes of each series of writes in one database.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.writes.chunk_by(|a, b| a.0 == b.0).map(|run| {
            let (db, first) = &run[0];
            let (_, last) = &run[run.len() - 1];
            (*db, &self.bytes[first.start..last.end])
        })
    }

    /// As [`WriteBatch::runs`], in buffers without spare capacity. The batch is empty afterward.
    pub(crate) fn take_runs(&mut self) -> Vec<(u32, Vec<u8>)> {
        let mut batch = std::mem::take(self);
        let Some(db) = batch.only_database() else {
            return batch.runs().map(|(db, bytes)| (db, bytes.to_vec())).collect();
        };
        batch.bytes.shrink_to_fit();
        vec![(db, batch.bytes)]
    }
}

/// The inverse of [`encode_command`], for its own output only.
fn words_of(mut command: &[u8]) -> Vec<&[u8]> {
    let count = take_number(&mut command);
    let take_word = |_| {
        let len = take_number(&mut command);
        let word = &command[..len];
        command = &command[len + 2..];
        word
    };
    (0..count).map(take_word).collect()
}

/// Takes a line such as `$12` from the beginning of `bytes`.
fn take_number(bytes: &mut &[u8]) -> usize {
    let end = bytes.iter().position(|&byte| byte == b'\r').expect("the line has an end");
    let digits = &bytes[1..end];
    *bytes = &bytes[end + 2..];
    digits.iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0'))
}
