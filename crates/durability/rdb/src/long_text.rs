//! Long strings, which are read and written in pieces.
//!
//! LZF has no header and only refers backwards, so separately compressed pieces form one valid
//! stream. RDB needs that stream's length first. The writer therefore compresses a text once to
//! measure it, and again to write it.

use crate::encoder::Encoder;
use crate::error::Error;
use crate::format::{length, special};
use crate::input::Input;
use crate::strings::Compression;
use std::collections::VecDeque;
use std::io::Read;
use std::sync::Arc;
use tessera_collections::lzf;
use tessera_collections::module::{Item, LongText, PIECE};

/// The longest text that is read into one buffer, which is faster to parse.
const WHOLE_MAX: u64 = 1 << 20;
/// The compressed bytes that are kept from measuring, so that most texts are compressed only once.
const KEPT_MAX: usize = 1 << 20;

/// Reads a string item.
pub(crate) fn read<R: Read>(input: &mut Input<R>) -> Result<Item<'static>, Error> {
    let mut pieces = Vec::<Arc<[u8]>>::new();
    let mut open = Vec::new();
    let mut zeros = None::<Arc<[u8]>>;
    let whole = input.string_or_pieces(WHOLE_MAX, |bytes| {
        open.extend_from_slice(bytes);
        for piece in open.as_chunks::<PIECE>().0 {
            // The unused blocks of a Bloom filter share one allocation.
            let zeros = zeros.get_or_insert_with(|| vec![0; PIECE].into());
            pieces.push(if **zeros == *piece { Arc::clone(zeros) } else { piece[..].into() });
        }
        open.drain(..open.len() / PIECE * PIECE);
    })?;
    if let Some(text) = whole {
        return Ok(Item::Text(text.into()));
    }
    let len = pieces.len() * PIECE + open.len();
    if !open.is_empty() {
        pieces.push(open.into());
    }
    Ok(Item::Long(LongText::new(len, pieces.into_iter())))
}

/// A long string that is being written.
#[derive(Debug)]
pub(crate) enum TextWriter {
    Measuring(Measurement),
    Compressed(LongText),
    Plain(LongText),
}

#[derive(Debug)]
pub(crate) struct Measurement {
    whole: LongText,
    unmeasured: LongText,
    packed_len: usize,
    /// The first pieces, compressed.
    kept: Vec<u8>,
    /// The pieces after those, once no more are kept.
    after_kept: Option<LongText>,
}

fn compress(piece: &[u8]) -> Vec<u8> {
    lzf::compress(piece, 2 * piece.len()).expect("no byte takes more than two")
}

impl TextWriter {
    pub(crate) fn begin(text: LongText, encoder: &mut Encoder<'_>) -> TextWriter {
        // Redis unpacks with 32-bit lengths.
        let is_too_long = u32::try_from(text.bytes_left()).is_err();
        if is_too_long || encoder.options.compression == Compression::Off {
            return TextWriter::plain(text, encoder);
        }
        TextWriter::Measuring(Measurement {
            unmeasured: text.clone(),
            whole: text,
            packed_len: 0,
            kept: Vec::new(),
            after_kept: None,
        })
    }

    fn plain(text: LongText, encoder: &mut Encoder<'_>) -> TextWriter {
        encoder.length(text.bytes_left() as u64);
        TextWriter::Plain(text)
    }

    /// Measures or writes one piece. Returns `None` when the string is complete.
    pub(crate) fn step(mut self, encoder: &mut Encoder<'_>) -> Option<TextWriter> {
        match self {
            TextWriter::Measuring(measurement) => return measurement.step(encoder),
            TextWriter::Compressed(ref mut text) => encoder.out.extend(compress(&text.next()?)),
            TextWriter::Plain(ref mut text) => encoder.out.extend_from_slice(&text.next()?),
        }
        Some(self)
    }
}

impl Measurement {
    fn step(mut self, encoder: &mut Encoder<'_>) -> Option<TextWriter> {
        let Some(piece) = self.unmeasured.next() else { return self.finish(encoder) };
        let packed = compress(&piece);
        self.packed_len += packed.len();
        if self.after_kept.is_none() {
            self.kept.extend(packed);
            if self.kept.len() >= KEPT_MAX {
                self.after_kept = Some(self.unmeasured.clone());
            }
        }
        Some(TextWriter::Measuring(self))
    }

    fn finish(self, encoder: &mut Encoder<'_>) -> Option<TextWriter> {
        let len = self.whole.bytes_left();
        if self.packed_len >= len {
            return Some(TextWriter::plain(self.whole, encoder));
        }
        put_packed_head(encoder, self.packed_len, len);
        encoder.out.extend(self.kept);
        self.after_kept.map(TextWriter::Compressed)
    }
}

fn put_packed_head(encoder: &mut Encoder<'_>, packed_len: usize, len: usize) {
    encoder.out.push(length::SPECIAL << 6 | special::LZF);
    encoder.length(packed_len as u64);
    encoder.length(len as u64);
}

/// Compresses a string whose owner passes all its pieces two times, divided in the same way.
#[derive(Debug)]
pub struct StringPacker {
    len: usize,
    /// The bytes that it was given, in both passes together.
    taken: usize,
    packed_len: usize,
    /// The first pieces, compressed.
    kept: VecDeque<Box<[u8]>>,
}

impl StringPacker {
    /// The most compressed bytes that it keeps from the first pass.
    const KEPT_MAX: usize = 4 << 20;

    /// For a string of `len` bytes.
    pub fn new(len: usize) -> StringPacker {
        StringPacker { len, taken: 0, packed_len: 0, kept: VecDeque::new() }
    }

    /// Takes the next piece. Returns false if that has completed the string.
    pub fn put(&mut self, piece: &[u8], encoder: &mut Encoder<'_>) -> bool {
        if self.taken < self.len {
            self.measure(piece, encoder);
        } else if !self.is_compressed() {
            encoder.out.extend_from_slice(piece);
        } else if let Some(packed) = self.kept.pop_front() {
            encoder.out.extend_from_slice(&packed);
        } else {
            encoder.out.extend(compress(piece));
        }
        self.taken += piece.len();
        self.taken < 2 * self.len
    }

    fn measure(&mut self, piece: &[u8], encoder: &mut Encoder<'_>) {
        let packed = compress(piece);
        self.packed_len += packed.len();
        if self.packed_len <= Self::KEPT_MAX {
            self.kept.push_back(packed[..].into());
        }
        if self.taken + piece.len() < self.len {
            return;
        }
        if self.is_compressed() {
            put_packed_head(encoder, self.packed_len, self.len);
        } else {
            encoder.length(self.len as u64);
        }
    }

    fn is_compressed(&self) -> bool {
        // Redis unpacks with 32-bit lengths.
        self.packed_len < self.len && u32::try_from(self.len).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noise(len: usize) -> Vec<u8> {
        let next = |it: &u64| Some(it.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        std::iter::successors(Some(1), next).map(|it| (it >> 56) as u8).take(len).collect()
    }

    #[test]
    fn a_string_that_is_packed_in_two_passes_is_an_ordinary_string() {
        let dense = noise(StringPacker::KEPT_MAX + 2 * PIECE);
        let mixed = [&dense[..], &vec![0; 9 * PIECE], b"end"].concat();
        for (text, shrinks) in [(vec![7; PIECE + 1], true), (mixed, true), (dense, false)] {
            let mut out = Vec::new();
            let mut encoder = Encoder::new(&mut out, Compression::Lzf.into());
            let mut packer = StringPacker::new(text.len());
            let mut pieces = text.chunks(PIECE).chain(text.chunks(PIECE));
            while packer.put(pieces.next().unwrap(), &mut encoder) {}
            assert_eq!(pieces.next(), None);
            assert_eq!(out.len() < text.len(), shrinks);
            assert!(Input::of_bytes(&out, u64::MAX).string().unwrap() == text);
        }
    }

    #[test]
    fn a_text_that_is_written_in_pieces_is_an_ordinary_string() {
        let dense = noise(KEPT_MAX + 2 * PIECE);
        let mixed = [&dense[..], &vec![0; 3 * PIECE], b"end"].concat();
        for (text, shrinks) in [(vec![7; PIECE + 1], true), (mixed, true), (dense, false)] {
            let pieces: Vec<Arc<[u8]>> = text.chunks(PIECE).map(Arc::from).collect();
            let long = LongText::new(text.len(), pieces.into_iter());
            let mut out = Vec::new();
            let mut encoder = Encoder::new(&mut out, Compression::Lzf.into());
            let mut writer = TextWriter::begin(long, &mut encoder);
            while let Some(rest) = writer.step(&mut encoder) {
                writer = rest;
            }
            assert_eq!(out.len() < text.len(), shrinks);
            assert!(Input::of_bytes(&out, u64::MAX).string().unwrap() == text);
            assert!(read(&mut Input::of_bytes(&out, text.len() as u64 - 1)).is_err());
            assert!(read(&mut Input::of_bytes(&out[..out.len() - 1], u64::MAX)).is_err());
            assert!(read(&mut Input::of_bytes(&out, u64::MAX)).unwrap() == Item::Text(text.into()));
        }
    }
}
