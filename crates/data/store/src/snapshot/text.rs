//! The capture of a large string: the pieces that were changed before the walk came to them.

use super::BYTES_PER_STEP;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use tessera_collections::capture::OldParts;

/// The bytes that are put aside together. They are few, because writes to a bitmap are scattered.
const PIECE: usize = 512;
const _: () = assert!(BYTES_PER_STEP.is_multiple_of(PIECE));

/// A string as it was.
#[derive(Default)]
pub(super) struct TextCapture {
    /// Bytes at the start.
    len: usize,
    /// How many of them have been shown in advance.
    previewed: usize,
    /// How many of them have been shown for the last time.
    shown: usize,
    /// The pieces that have been changed since and are still to be shown, by their offsets.
    aside: BTreeMap<usize, Box<[u8]>>,
    old_parts: OldParts,
}

impl TextCapture {
    pub(super) fn new(len: usize, old_parts: OldParts) -> TextCapture {
        TextCapture { len, previewed: 0, shown: 0, aside: BTreeMap::new(), old_parts }
    }

    /// This range of the string's bytes is about to change.
    pub(super) fn put_aside(&mut self, bytes: &[u8], range: Range<usize>) {
        let range = range.start.max(self.shown)..range.end.min(self.len);
        if range.is_empty() {
            return;
        }
        for start in (range.start / PIECE * PIECE..range.end).step_by(PIECE) {
            if self.old_parts.is_given_up() {
                return;
            }
            let piece = &bytes[start..(start + PIECE).min(self.len)];
            self.aside.entry(start).or_insert_with(|| {
                self.old_parts.add(piece.len());
                piece.into()
            });
        }
    }

    /// Shows the next block. False: it was the last. `twice`: the whole string is shown two times.
    pub(super) fn step(&mut self, bytes: &[u8], twice: bool, see: impl FnOnce(&[u8])) -> bool {
        if twice && self.previewed < self.len {
            let block = self.block_at(self.previewed, bytes);
            see(&block);
            self.previewed += block.len();
            return true;
        }
        let block = self.block_at(self.shown, bytes);
        see(&block);
        self.shown += block.len();
        while let Some(piece) = self.aside.first_entry().filter(|it| *it.key() < self.shown) {
            self.old_parts.remove(piece.remove().len());
        }
        self.shown < self.len
    }

    fn block_at<'a>(&self, start: usize, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        let range = start..(start + BYTES_PER_STEP).min(self.len);
        let mut block = Cow::Borrowed(&bytes[range.clone()]);
        for (offset, piece) in self.aside.range(range) {
            block.to_mut()[offset - start..][..piece.len()].copy_from_slice(piece);
        }
        block
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::sync::Arc;
    use tessera_collections::CopyLimit;

    #[test]
    fn it_keeps_no_more_pieces_once_it_is_given_up() {
        let (bytes, limit) = (vec![0; 4 << 20], Arc::new(CopyLimit::new(|| false)));
        let old_parts = OldParts::default().with_limit(Some(&limit));
        let mut capture = TextCapture::new(bytes.len(), old_parts);
        capture.put_aside(&bytes, 0..bytes.len());
        assert!(limit.is_exceeded() && capture.aside.len() * PIECE < 1 << 20);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn each_pass_shows_the_string_as_it_was(
            len in 2 * BYTES_PER_STEP - 1..3 * BYTES_PER_STEP,
            twice: bool,
            writes in prop::collection::vec((any::<usize>(), 0..3 * PIECE), 24),
        ) {
            let first: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
            let (mut bytes, mut shown) = (first.clone(), Vec::new());
            let mut capture = TextCapture::new(len, OldParts::default());
            for before_step in writes.chunks(4) {
                for &(start, count) in before_step {
                    let range = start % len..(start % len + count).min(len);
                    capture.put_aside(&bytes, range.clone());
                    bytes[range].fill(255);
                }
                if !capture.step(&bytes, twice, |block| shown.extend_from_slice(block)) {
                    break;
                }
            }
            prop_assert!(shown == first.repeat(1 + usize::from(twice)));
            prop_assert!(capture.aside.is_empty());
        }
    }
}
