//! The bits of a filter. Those of a large one stand in blocks that its copies share.

use std::borrow::Cow;
use std::sync::Arc;
use tessera_collections::defrag::Defrag;
use tessera_collections::module::{Item, LongText, PIECE};

/// The bytes of a block. Loading uses the pieces of a file as blocks, without copying them.
const BLOCK: usize = PIECE;

#[derive(Clone, Debug)]
pub(super) enum Bitmap {
    Small(Box<[u8]>),
    /// The blocks, and the bytes in all. Only the last block may be shorter.
    Large(Box<[Arc<[u8]>]>, usize),
}

impl Bitmap {
    /// A bitmap of `len` bytes of zeros. A block takes memory when its first bit is set.
    pub(super) fn zeros(len: usize) -> Bitmap {
        if len <= BLOCK {
            return Bitmap::Small(vec![0; len].into());
        }
        let zeros: Arc<[u8]> = vec![0; BLOCK].into();
        let last = (!len.is_multiple_of(BLOCK)).then(|| zeros[..len % BLOCK].into());
        Bitmap::Large(std::iter::repeat_n(zeros, len / BLOCK).chain(last).collect(), len)
    }

    pub(super) fn of(bytes: Vec<u8>) -> Bitmap {
        if bytes.len() <= BLOCK {
            return Bitmap::Small(bytes.into());
        }
        let zeros: Arc<[u8]> = vec![0; BLOCK].into();
        let block = |bytes: &[u8]| if *zeros == *bytes { Arc::clone(&zeros) } else { bytes.into() };
        Bitmap::Large(bytes.chunks(BLOCK).map(block).collect(), bytes.len())
    }

    /// The bitmap of a text from a file.
    pub(super) fn of_pieces(text: LongText) -> Bitmap {
        let len = text.bytes_left();
        let blocks: Box<[_]> = text.collect();
        assert!(blocks.iter().rev().skip(1).all(|block| block.len() == BLOCK), "an uneven piece");
        Bitmap::Large(blocks, len)
    }

    pub(super) fn to_item(&self) -> Item<'_> {
        match self {
            Bitmap::Small(bytes) => Item::Text(Cow::Borrowed(bytes)),
            Bitmap::Large(_, len) => Item::Long(LongText::new(*len, self.blocks().into_iter())),
        }
    }

    /// Its content, which later changes do not affect.
    pub(super) fn blocks(&self) -> Vec<Arc<[u8]>> {
        match self {
            Bitmap::Small(bytes) => vec![bytes[..].into()],
            Bitmap::Large(blocks, _) => blocks.to_vec(),
        }
    }

    /// Gives every block its own memory.
    pub(super) fn unshare(&mut self) {
        let Bitmap::Large(blocks, _) = self else { return };
        for block in blocks {
            Arc::make_mut(block);
        }
    }

    /// Defragments a block unless it is shared. Returns whether another one follows.
    pub(super) fn defrag_block(&mut self, at: usize, defrag: &mut Defrag) -> bool {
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
        if Arc::strong_count(block) > 1 {
            defrag.charge(1);
        } else if defrag.wants(block.as_ptr(), block.len()) {
            *block = block[..].into();
        }
        at + 1 < blocks.len()
    }

    /// Its bytes.
    pub(super) fn len(&self) -> usize {
        match self {
            Bitmap::Small(bytes) => bytes.len(),
            Bitmap::Large(_, len) => *len,
        }
    }

    #[inline]
    pub(super) fn byte(&self, at: usize) -> &u8 {
        match self {
            Bitmap::Small(bytes) => &bytes[at],
            Bitmap::Large(blocks, _) => &blocks[at / BLOCK][at % BLOCK],
        }
    }

    /// The bytes from `at` to the end of their block, to be changed.
    #[inline]
    fn rest_mut(&mut self, at: usize) -> &mut [u8] {
        match self {
            Bitmap::Small(bytes) => &mut bytes[at..],
            Bitmap::Large(blocks, _) => &mut Arc::make_mut(&mut blocks[at / BLOCK])[at % BLOCK..],
        }
    }

    #[inline]
    pub(super) fn get(&self, bit: u64) -> bool {
        self.byte((bit / 8) as usize) >> (bit % 8) & 1 == 1
    }

    #[inline]
    pub(super) fn set(&mut self, bit: u64) {
        self.rest_mut((bit / 8) as usize)[0] |= 1 << (bit % 8);
    }

    pub(super) fn clear(&mut self, bit: u64) {
        self.rest_mut((bit / 8) as usize)[0] &= !(1 << (bit % 8));
    }

    /// The `len` bytes from `at` on.
    pub(super) fn read(&self, at: usize, len: usize) -> Cow<'_, [u8]> {
        let blocks = match self {
            Bitmap::Small(bytes) => return bytes[at..at + len].into(),
            Bitmap::Large(blocks, _) => blocks,
        };
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let at = at + bytes.len();
            let rest = &blocks[at / BLOCK][at % BLOCK..];
            bytes.extend_from_slice(&rest[..rest.len().min(len - bytes.len())]);
        }
        bytes.into()
    }

    /// Overwrites bytes that it has.
    pub(super) fn write(&mut self, mut at: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let place = self.rest_mut(at);
            let len = place.len().min(bytes.len());
            place[..len].copy_from_slice(&bytes[..len]);
            (at, bytes) = (at + len, &bytes[len..]);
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
            prop_assert!(*bitmap.read(start, len - start) == model[start..]);
            prop_assert!(*Bitmap::of(model.clone()).read(0, len) == model);
            prop_assert!(*copy.read(0, len) == vec![0; len]);
        }
    }
}
