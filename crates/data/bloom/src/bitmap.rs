//! The bits of a filter. Those of a large one stand in blocks that its copies share.

use crate::block::{BLOCK, Block, Bounds};
use std::borrow::Cow;
use std::sync::Arc;
use tessera_collections::defrag::Defrag;
use tessera_collections::module::{Item, LongText};
use tessera_collections::table::prefetch;

#[derive(Clone, Debug)]
pub(crate) enum Bitmap {
    Small(Box<[u8]>),
    /// The blocks, and the bytes in all. Only the last block may be shorter.
    Large(Box<[Block]>, usize),
}

/// The index of a bit's block, and the bit's number there.
#[inline]
fn locate(bit: u64) -> (usize, u32) {
    const BITS: u64 = 8 * BLOCK as u64;
    ((bit / BITS) as usize, (bit % BITS) as u32)
}

impl Bitmap {
    /// A bitmap of `len` bytes of zeros. A large one takes its memory as bits are set.
    pub(crate) fn zeros(len: usize) -> Bitmap {
        if len <= BLOCK {
            return Bitmap::Small(vec![0; len].into());
        }
        Bitmap::Large(vec![Block::empty(); len.div_ceil(BLOCK)].into(), len)
    }

    pub(crate) fn of(bytes: Vec<u8>) -> Bitmap {
        if bytes.len() <= BLOCK {
            return Bitmap::Small(bytes.into());
        }
        Bitmap::large(bytes.len(), bytes.chunks(BLOCK).map(Arc::from))
    }

    /// The bitmap of a text from a file.
    pub(crate) fn of_pieces(text: LongText) -> Bitmap {
        Bitmap::large(text.bytes_left(), text)
    }

    fn large(len: usize, pieces: impl Iterator<Item = Arc<[u8]>>) -> Bitmap {
        let block = |(index, piece)| Block::of(piece, Bounds::of(index, len));
        Bitmap::Large(pieces.enumerate().map(block).collect(), len)
    }

    /// A copy for a snapshot, as [`Block::capture`].
    pub(crate) fn capture(&mut self) -> Bitmap {
        match self {
            Bitmap::Small(_) => self.clone(),
            Bitmap::Large(blocks, len) => {
                Bitmap::Large(blocks.iter_mut().map(Block::capture).collect(), *len)
            }
        }
    }

    pub(crate) fn to_item(&self) -> Item<'_> {
        match self {
            Bitmap::Small(bytes) => Item::Text(Cow::Borrowed(bytes)),
            Bitmap::Large(..) => Item::Long(self.pieces()),
        }
    }

    /// Its content, which later changes do not affect. Sparse blocks are expanded one at a time.
    pub(crate) fn pieces(&self) -> LongText {
        let len = self.len();
        let blocks = match self {
            Bitmap::Small(bytes) => vec![Block::dense(bytes[..].into())],
            Bitmap::Large(blocks, _) => blocks.to_vec(),
        };
        let piece = move |(index, block): (usize, Block)| block.to_bytes(Bounds::of(index, len));
        LongText::new(len, blocks.into_iter().enumerate().map(piece))
    }

    /// The bytes of its allocations.
    pub(crate) fn allocated(&self) -> usize {
        match self {
            Bitmap::Small(bytes) => bytes.len(),
            Bitmap::Large(blocks, _) => {
                blocks.iter().map(|block| size_of::<Block>() + block.allocated()).sum()
            }
        }
    }

    /// Stops sharing blocks with its clones.
    pub(crate) fn unshare(&mut self) {
        if let Bitmap::Large(blocks, _) = self {
            blocks.iter_mut().for_each(Block::unshare);
        }
    }

    /// Defragments a block unless it is shared. Returns whether another one follows.
    pub(crate) fn defrag_block(&mut self, at: usize, defrag: &mut Defrag) -> bool {
        let blocks = match self {
            Bitmap::Small(bytes) => {
                defrag.slice(bytes);
                return false;
            }
            Bitmap::Large(blocks, _) => blocks,
        };
        if at == 0 {
            defrag.slice(blocks);
        }
        let Some(block) = blocks.get_mut(at) else { return false };
        block.defrag(defrag);
        at + 1 < blocks.len()
    }

    /// Its bytes.
    pub(crate) fn len(&self) -> usize {
        match self {
            Bitmap::Small(bytes) => bytes.len(),
            Bitmap::Large(_, len) => *len,
        }
    }

    #[inline]
    pub(crate) fn prefetch(&self, bit: u64) {
        match self {
            Bitmap::Small(bytes) => prefetch(&bytes[(bit / 8) as usize]),
            Bitmap::Large(blocks, _) => {
                let (index, bit) = locate(bit);
                if let Block::Dense(bytes, _) = &blocks[index] {
                    prefetch(&bytes[bit as usize / 8]);
                }
            }
        }
    }

    #[inline]
    pub(crate) fn get(&self, bit: u64) -> bool {
        match self {
            Bitmap::Small(bytes) => bytes[(bit / 8) as usize] >> (bit % 8) & 1 == 1,
            Bitmap::Large(blocks, _) => {
                let (index, bit) = locate(bit);
                blocks[index].get(bit)
            }
        }
    }

    #[inline]
    pub(crate) fn set(&mut self, bit: u64) {
        match self {
            Bitmap::Small(bytes) => bytes[(bit / 8) as usize] |= 1 << (bit % 8),
            Bitmap::Large(blocks, len) => {
                let (index, bit) = locate(bit);
                blocks[index].set(bit, Bounds::of(index, *len));
            }
        }
    }

    pub(crate) fn clear(&mut self, bit: u64) {
        match self {
            Bitmap::Small(bytes) => bytes[(bit / 8) as usize] &= !(1 << (bit % 8)),
            Bitmap::Large(blocks, _) => {
                let (index, bit) = locate(bit);
                blocks[index].clear(bit);
            }
        }
    }

    /// The `len` bytes from `at` on.
    pub(crate) fn read(&self, at: usize, len: usize) -> Cow<'_, [u8]> {
        let blocks = match self {
            Bitmap::Small(bytes) => return bytes[at..at + len].into(),
            Bitmap::Large(blocks, _) => blocks,
        };
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let at = at + bytes.len();
            let block = blocks[at / BLOCK].to_bytes(Bounds::of(at / BLOCK, self.len()));
            let rest = &block[at % BLOCK..];
            bytes.extend_from_slice(&rest[..rest.len().min(len - bytes.len())]);
        }
        bytes.into()
    }

    /// Overwrites bytes that it has.
    pub(crate) fn write(&mut self, mut at: usize, mut bytes: &[u8]) {
        let (blocks, total) = match self {
            Bitmap::Small(own) => return own[at..][..bytes.len()].copy_from_slice(bytes),
            Bitmap::Large(blocks, total) => (blocks, *total),
        };
        while !bytes.is_empty() {
            let bounds = Bounds::of(at / BLOCK, total);
            let len = bytes.len().min(bounds.len - at % BLOCK);
            let mut content = blocks[at / BLOCK].to_bytes(bounds);
            Arc::make_mut(&mut content)[at % BLOCK..][..len].copy_from_slice(&bytes[..len]);
            blocks[at / BLOCK] = Block::of(content, bounds);
            at += len;
            bytes = &bytes[len..];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn it_is_a_vector_and_its_copy_stays_as_it_was(
            len in prop_oneof![1..100usize, BLOCK - 2..BLOCK + 3, 2 * BLOCK..2 * BLOCK + 2],
            bits in prop::collection::vec(any::<u64>(), 0..20),
            start in any::<usize>(),
        ) {
            let (mut bitmap, mut model) = (Bitmap::zeros(len), vec![0u8; len]);
            let (copy, start) = (bitmap.clone(), start % len);
            bitmap.write(start, &vec![0x11; (len - start) / 2]);
            model[start..][..(len - start) / 2].fill(0x11);
            for bit in bits.iter().map(|bit| bit % (8 * len as u64)) {
                let (byte, mask) = (&mut model[bit as usize / 8], 1 << (bit % 8));
                prop_assert_eq!(bitmap.get(bit), *byte & mask != 0);
                bitmap.set(bit);
                *byte |= mask;
            }
            for bit in bits.iter().step_by(3).map(|bit| bit % (8 * len as u64)) {
                bitmap.clear(bit);
                model[bit as usize / 8] &= !(1 << (bit % 8));
            }
            prop_assert!(*bitmap.read(start, len - start) == model[start..]);
            prop_assert!(*Bitmap::of(model.clone()).read(0, len) == model);
            prop_assert!(*copy.read(0, len) == vec![0; len]);
        }

        #[test]
        fn captures_and_clones_do_not_affect_each_other(
            steps in prop::collection::vec((0..8u8, any::<usize>(), 0..24u64), 0..60),
        ) {
            const LEN: usize = 2 * BLOCK + 9;
            let first = vec![0x55; LEN];
            let mut all = vec![(Bitmap::of(first.clone()), first)];
            for (action, which, place) in steps {
                let which = which % all.len();
                let (bitmap, model) = &mut all[which];
                let (byte, bit) = (place as usize / 8 * BLOCK, place % 8);
                match action {
                    0 | 1 => {
                        let copy = if action == 0 { bitmap.clone() } else { bitmap.capture() };
                        let model = model.clone();
                        all.push((copy, model));
                    }
                    2 => {
                        bitmap.write(byte, &[0x0f]);
                        model[byte] = 0x0f;
                    }
                    3 | 4 => {
                        bitmap.clear(8 * byte as u64 + bit);
                        model[byte] &= !(1 << bit);
                    }
                    _ => {
                        bitmap.set(8 * byte as u64 + bit);
                        model[byte] |= 1 << bit;
                    }
                }
            }
            for (bitmap, model) in all {
                prop_assert!(*bitmap.read(0, LEN) == model);
            }
        }
    }
}
