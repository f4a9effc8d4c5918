//! A block of a large bitmap. It is a list of its set bits until it has too many.
//!
//! Items spread their bits over the whole filter. If a block took its memory with its first bit, a
//! short BF.MADD would allocate the entire filter, faster than eviction can make room. For the same
//! reason, the blocks have different limits for their lists, and so become dense one by one.

use crate::old_block::OldBlock;
use std::sync::{Arc, Weak};
use tessera_collections::defrag::Defrag;
use tessera_collections::module::PIECE;

/// The bytes of a block. Loading uses the pieces of a file as blocks, without copying them.
pub(crate) const BLOCK: usize = PIECE;
/// The bound of all lists' limits. A power of two.
const LISTED_MAX: usize = 4096;
/// The average bytes that a new bit adds to a bitmap that still has sparse blocks.
pub(crate) const GROWTH_PER_BIT: usize = BLOCK.div_ceil(LISTED_MAX) + size_of::<u32>();

/// The limits of a block, which depend on its position in the bitmap.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// The block's bytes.
    pub(crate) len: usize,
    /// The most bits in its list.
    listed: usize,
}

impl Bounds {
    /// The bounds of block `index` in a bitmap of `total` bytes.
    #[inline]
    pub(crate) fn of(index: usize, total: usize) -> Bounds {
        let len = BLOCK.min(total - index * BLOCK);
        // Reversed indexes are evenly spread, whatever the number of blocks.
        let listed = index.reverse_bits() >> (usize::BITS - LISTED_MAX.ilog2());
        Bounds { len, listed: listed.min(len / size_of::<u32>()) }
    }
}

/// A clone shares the memory until either is changed.
#[derive(Clone, Debug)]
pub(crate) enum Block {
    /// The numbers of the set bits, in ascending order.
    Sparse(Arc<[u32]>),
    /// The bytes, and the snapshot's view of them if one is to be told of changes.
    Dense(Arc<[u8]>, Weak<OldBlock>),
    /// A dense block in the copy of a snapshot.
    Old(Arc<OldBlock>),
}

impl Block {
    pub(crate) fn empty() -> Block {
        Block::Sparse(Arc::default())
    }

    pub(crate) fn dense(bytes: Arc<[u8]>) -> Block {
        Block::Dense(bytes, Weak::new())
    }

    pub(crate) fn of(bytes: Arc<[u8]>, bounds: Bounds) -> Block {
        const ZEROS: [u8; 128] = [0; 128];
        assert_eq!(bytes.len(), bounds.len, "an uneven piece");
        let mut bits = Vec::new();
        for (index, run) in bytes.chunks(ZEROS.len()).enumerate() {
            if run == ZEROS {
                continue;
            }
            for (at, mut byte) in (index * ZEROS.len()..).zip(run.iter().copied()) {
                while byte != 0 {
                    bits.push(8 * at as u32 + byte.trailing_zeros());
                    byte &= byte - 1;
                }
            }
            if bits.len() > bounds.listed {
                return Block::dense(bytes);
            }
        }
        if bits.is_empty() { Block::empty() } else { Block::Sparse(bits.into()) }
    }

    /// A copy for a snapshot. Changing a bit afterward does not copy a dense block.
    pub(crate) fn capture(&mut self) -> Block {
        let Block::Dense(bytes, watcher) = self else { return self.clone() };
        let old = Arc::new(OldBlock::of(bytes));
        *watcher = Arc::downgrade(&old);
        Block::Old(old)
    }

    pub(crate) fn to_bytes(&self, bounds: Bounds) -> Arc<[u8]> {
        match self {
            Block::Dense(bytes, _) => Arc::clone(bytes),
            Block::Old(old) => old.to_bytes(),
            Block::Sparse(bits) => {
                let mut bytes = vec![0u8; bounds.len];
                bits.iter().for_each(|&bit| bytes[bit as usize / 8] |= 1 << (bit % 8));
                bytes.into()
            }
        }
    }

    /// The bytes of its allocation.
    pub(crate) fn allocated(&self) -> usize {
        match self {
            Block::Sparse(bits) => size_of_val(&bits[..]),
            Block::Dense(bytes, _) => bytes.len(),
            Block::Old(old) => old.len(),
        }
    }

    #[inline]
    pub(crate) fn get(&self, bit: u32) -> bool {
        match self {
            Block::Sparse(bits) => bits.binary_search(&bit).is_ok(),
            Block::Dense(bytes, _) => is_set(bytes, bit),
            Block::Old(old) => is_set(&old.to_bytes(), bit),
        }
    }

    #[inline]
    pub(crate) fn set(&mut self, bit: u32, bounds: Bounds) {
        match self {
            Block::Sparse(bits) => {
                let Err(at) = bits.binary_search(&bit) else { return };
                *bits = [&bits[..at], &[bit], &bits[at..]].concat().into();
                if bits.len() > bounds.listed {
                    *self = Block::dense(self.to_bytes(bounds));
                }
            }
            _ => self.put_dense(bit, true),
        }
    }

    pub(crate) fn clear(&mut self, bit: u32) {
        match self {
            Block::Sparse(bits) => *bits = bits.iter().copied().filter(|&it| it != bit).collect(),
            _ => self.put_dense(bit, false),
        }
    }

    #[inline]
    fn put_dense(&mut self, bit: u32, value: bool) {
        if let Block::Dense(bytes, _) = self
            && let Some(bytes) = Arc::get_mut(bytes)
        {
            let byte = &mut bytes[bit as usize / 8];
            *byte = *byte & !(1 << (bit % 8)) | u8::from(value) << (bit % 8);
        } else if self.get(bit) != value {
            self.flip_shared(bit);
        }
    }

    #[cold]
    fn flip_shared(&mut self, bit: u32) {
        if let Block::Dense(bytes, watcher) = self
            && watcher.upgrade().is_some_and(|old| old.flip_current(bytes, bit))
        {
            return;
        }
        let value = !self.get(bit);
        self.unshare();
        self.put_dense(bit, value);
    }

    /// Stops sharing memory with its clones.
    pub(crate) fn unshare(&mut self) {
        match self {
            Block::Sparse(bits) => _ = Arc::make_mut(bits),
            Block::Dense(bytes, _) => _ = Arc::make_mut(bytes),
            Block::Old(old) => *self = Block::dense(old.to_bytes()[..].into()),
        }
    }

    /// Defragments it unless it is shared.
    pub(crate) fn defrag(&mut self, defrag: &mut Defrag) {
        match self {
            Block::Sparse(bits) => defrag_slice(bits, defrag),
            Block::Dense(bytes, _) => defrag_slice(bytes, defrag),
            Block::Old(_) => defrag.charge(1),
        }
    }
}

#[inline]
fn is_set(bytes: &[u8], bit: u32) -> bool {
    bytes[bit as usize / 8] >> (bit % 8) & 1 == 1
}

fn defrag_slice<T: Copy>(slice: &mut Arc<[T]>, defrag: &mut Defrag) {
    if slice.is_empty() || Arc::strong_count(slice) > 1 {
        defrag.charge(1);
    } else if defrag.wants(slice.as_ptr().cast::<u8>(), size_of_val(&slice[..])) {
        *slice = slice[..].into();
    }
}
