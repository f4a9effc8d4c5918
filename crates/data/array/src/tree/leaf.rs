//! The leaves of the tree, which pack their elements.
//!
//! The values lie back to back in one buffer. Each has a mark of 16 bits: its kind in the upper
//! two, and the offset of its end in the others. A text is stored as it is, a double in 8 bytes,
//! and an integer in as few as it needs. A long text has an allocation of its own, and no bytes
//! here.

use super::indexes::Indexes;
use super::{Visitor, splice};
use crate::value::Value;
use std::ops::Range;
use tessera_datatype::Defrag;
use triomphe::Arc;

/// The elements above which a leaf is split.
pub(super) const ELEMENTS_MAX: usize = 128;
/// The packed bytes above which a leaf is split. A write may move all of them.
const BYTES_MAX: usize = 4096;
/// The longest text that is packed.
const PACKED_TEXT_MAX: usize = 256;

const OFFSET: u16 = 0x3fff;
const TEXT: u16 = 0;
const INTEGER: u16 = 0x4000;
const DOUBLE: u16 = 0x8000;
const LONG: u16 = 0xc000;

/// Neighboring elements.
#[derive(Clone, Default, Debug)]
pub(super) struct Leaf {
    pub(super) indexes: Indexes,
    marks: Vec<u16>,
    bytes: Vec<u8>,
    long: Option<Box<LongTexts>>,
}

/// The long texts of a leaf, in the order of their indexes.
#[derive(Clone, Default, Debug)]
struct LongTexts {
    texts: Vec<Arc<[u8]>>,
    /// The sum of their lengths.
    bytes: usize,
}

impl Leaf {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.marks.len()
    }

    #[inline]
    pub(super) fn get(&self, index: u64) -> Option<Value<'_>> {
        let at = self.indexes.rank(index);
        self.indexes.has_at(at, index).then(|| self.value(at))
    }

    /// The allocation of the element at an index, if it has one of its own.
    pub(super) fn long_text(&self, index: u64) -> Option<&Arc<[u8]>> {
        let at = self.indexes.rank(index);
        let is_long = self.indexes.has_at(at, index) && self.marks[at] & LONG == LONG;
        is_long.then(|| self.long_at(at))
    }

    #[inline]
    fn value(&self, at: usize) -> Value<'_> {
        let mark = self.marks[at];
        let bytes = &self.bytes[self.offset(at)..usize::from(mark & OFFSET)];
        match mark & !OFFSET {
            TEXT => Value::Text(bytes),
            INTEGER => Value::Integer(signed(bytes)),
            DOUBLE => Value::Double(f64::from_bits(signed(bytes).cast_unsigned())),
            _ => Value::Text(self.long_at(at)),
        }
    }

    /// The offset at which the value at a position starts.
    #[inline]
    fn offset(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| usize::from(self.marks[before] & OFFSET))
    }

    fn long_at(&self, at: usize) -> &Arc<[u8]> {
        let texts = &self.long.as_ref().expect("the mark says so").texts;
        &texts[if texts.len() == self.len() { at } else { self.count_long(0..at) }]
    }

    fn count_long(&self, positions: Range<usize>) -> usize {
        self.marks[positions].iter().filter(|&&mark| mark & LONG == LONG).count()
    }

    /// Stores an element, and returns its position.
    pub(super) fn set(&mut self, index: u64, value: Value<'_>) -> usize {
        let at = self.indexes.rank(index);
        let replaced = at..at + usize::from(self.indexes.has_at(at, index));
        if replaced.is_empty() {
            self.indexes.insert(at, index);
        }
        self.remove_long(replaced.clone());
        let number;
        let (kind, bytes): (u16, &[u8]) = match value {
            Value::Text(text) if text.len() <= PACKED_TEXT_MAX => (TEXT, text),
            Value::Text(text) => {
                self.insert_long(self.count_long(0..at), text.into());
                (LONG, &[])
            }
            Value::Integer(integer) => {
                number = integer.to_le_bytes();
                let spare_bits = (integer ^ integer >> 63).leading_zeros() as usize - 1;
                (INTEGER, &number[..8 - spare_bits / 8])
            }
            Value::Double(double) => {
                number = double.to_le_bytes();
                (DOUBLE, &number)
            }
        };
        let mark = kind | (self.offset(at) + bytes.len()) as u16;
        self.replace(replaced, &[mark], bytes);
        at
    }

    /// Replaces the marks and the bytes at some positions.
    fn replace(&mut self, positions: Range<usize>, marks: &[u16], bytes: &[u8]) {
        let old = self.offset(positions.start)..self.offset(positions.end);
        let shift = bytes.len().wrapping_sub(old.len()) as u16;
        if shift != 0 {
            for mark in &mut self.marks[positions.end..] {
                *mark = mark.wrapping_add(shift);
            }
        }
        splice(&mut self.bytes, old, bytes);
        splice(&mut self.marks, positions, marks);
    }

    fn insert_long(&mut self, place: usize, text: Arc<[u8]>) {
        let long = self.long.get_or_insert_default();
        long.bytes += text.len();
        long.texts.insert(place, text);
    }

    fn remove_long(&mut self, positions: Range<usize>) {
        let Some(mut long) = self.long.take() else { return };
        let start = self.count_long(0..positions.start);
        for text in long.texts.drain(start..start + self.count_long(positions)) {
            long.bytes -= text.len();
        }
        if !long.texts.is_empty() {
            self.long = Some(long);
        }
    }

    /// The positions of the elements from `low` to `high`.
    pub(super) fn positions(&self, low: u64, high: u64) -> Range<usize> {
        self.indexes.rank(low)..self.indexes.rank(high + 1)
    }

    pub(super) fn remove(&mut self, positions: Range<usize>) {
        if positions.is_empty() {
            return;
        }
        self.indexes.remove(positions.start, positions.end);
        self.remove_long(positions.clone());
        self.replace(positions, &[], &[]);
    }

    /// Shows the elements at some positions, until the visitor returns false.
    pub(super) fn visit(&self, positions: Range<usize>, is_reverse: bool, see: Visitor) -> bool {
        for step in 0..positions.len() {
            let at = if is_reverse { positions.end - 1 - step } else { positions.start + step };
            if !see(self.indexes.get(at), self.value(at)) {
                return false;
            }
        }
        true
    }

    /// Splits off its upper part, if the write at position `written` has made it too large.
    pub(super) fn split(&mut self, written: usize) -> Option<Leaf> {
        if self.len() <= ELEMENTS_MAX && self.bytes.len() <= BYTES_MAX {
            return None;
        }
        let last = self.len() - 1;
        let at = if written == last && self.indexes.is_consecutive() {
            // Appending leaves full leaves behind.
            last
        } else if self.bytes.len() > BYTES_MAX {
            self.marks.partition_point(|mark| usize::from(mark & OFFSET) < BYTES_MAX / 2)
        } else {
            self.len() / 2
        };
        let parts = [0..at, at..self.len()].map(|positions| Leaf::joined(&[(self, positions)]));
        let [lower, upper] = parts;
        *self = lower;
        Some(upper)
    }

    /// One leaf with the elements of this and the next, if they leave room to spare.
    pub(super) fn merged(&self, next: &Leaf) -> Option<Leaf> {
        let fits = self.len() + next.len() <= ELEMENTS_MAX * 3 / 4
            && self.bytes.len() + next.bytes.len() <= BYTES_MAX * 3 / 4;
        fits.then(|| Leaf::joined(&[(self, 0..self.len()), (next, 0..next.len())]))
    }

    /// A leaf with the elements at some positions of others.
    fn joined(parts: &[(&Leaf, Range<usize>)]) -> Leaf {
        let mut joined = Leaf::default();
        let mut indexes = Vec::with_capacity(ELEMENTS_MAX);
        for (leaf, positions) in parts {
            let bytes = leaf.offset(positions.start)..leaf.offset(positions.end);
            let shift = joined.bytes.len().wrapping_sub(bytes.start) as u16;
            joined.bytes.reserve_exact(bytes.len());
            joined.bytes.extend_from_slice(&leaf.bytes[bytes]);
            joined.marks.reserve_exact(positions.len());
            for at in positions.clone() {
                indexes.push(leaf.indexes.get(at));
                joined.marks.push(leaf.marks[at].wrapping_add(shift));
                if leaf.marks[at] & LONG == LONG {
                    let place = joined.long.as_ref().map_or(0, |long| long.texts.len());
                    joined.insert_long(place, leaf.long_at(at).clone());
                }
            }
        }
        joined.indexes = Indexes::of(&indexes);
        joined
    }

    /// The bytes of its buffers and long texts.
    #[inline]
    pub(super) fn memory(&self) -> usize {
        let long = self.long.as_ref().map_or(0, |long| {
            let pointers = long.texts.capacity() * size_of::<Arc<[u8]>>();
            size_of::<LongTexts>() + pointers + long.texts.len() * size_of::<usize>() + long.bytes
        });
        self.indexes.memory() + self.marks.capacity() * 2 + self.bytes.capacity() + long
    }

    /// Copies the long texts that it shares.
    pub(super) fn unshare(&mut self) {
        for text in self.long.iter_mut().flat_map(|long| &mut long.texts) {
            if !text.is_unique() {
                *text = Arc::from(&**text);
            }
        }
    }

    pub(super) fn defrag(&mut self, defrag: &mut Defrag) {
        self.indexes.defrag(defrag);
        defrag.vec(&mut self.marks);
        defrag.vec(&mut self.bytes);
        let Some(long) = &mut self.long else { return };
        defrag.boxed(long);
        defrag.vec(&mut long.texts);
        for text in &mut long.texts {
            if text.is_unique() && defrag.wants(text.as_ptr().cast(), text.len()) {
                *text = Arc::from(&**text);
            }
        }
    }
}

/// The number in 1 to 8 little-endian bytes.
#[inline]
fn signed(bytes: &[u8]) -> i64 {
    let (&highest, rest) = bytes.split_last().expect("a number has a byte");
    rest.iter().rev().fold(highest.cast_signed().into(), |high, &low| high << 8 | i64::from(low))
}
