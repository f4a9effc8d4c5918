//! A dense block as it was when a snapshot captured its filter.
//!
//! Each item changes a bit in several blocks, so a few thousand items would copy a whole filter.
//! Instead, the filter changes the shared bytes in place, and the snapshot notes the changed bits.

use crate::block::BLOCK;
use parking_lot::Mutex;
use std::sync::Arc;

/// With so many changes, the list takes half of a block. The next change copies the block.
const MOST_FLIPPED: usize = (BLOCK / 2 / size_of::<u32>()).next_power_of_two();

/// The mutex is a leaf.
#[derive(Debug)]
pub(crate) struct OldBlock(Mutex<Difference>);

#[derive(Debug)]
struct Difference {
    bytes: Arc<[u8]>,
    /// The bits that were flipped in `bytes` since the capture.
    flipped: Vec<u32>,
}

fn flip(bytes: &mut [u8], bit: u32) {
    bytes[bit as usize / 8] ^= 1 << (bit % 8);
}

fn flip_all(bytes: &mut Arc<[u8]>, bits: &[u32]) {
    if !bits.is_empty() {
        let bytes = Arc::make_mut(bytes);
        bits.iter().for_each(|&bit| flip(bytes, bit));
    }
}

impl OldBlock {
    pub(crate) fn of(bytes: &Arc<[u8]>) -> OldBlock {
        OldBlock(Mutex::new(Difference { bytes: Arc::clone(bytes), flipped: Vec::new() }))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().bytes.len()
    }

    /// The bytes at the time of the capture.
    pub(crate) fn to_bytes(&self) -> Arc<[u8]> {
        let old = self.0.lock();
        let mut bytes = Arc::clone(&old.bytes);
        flip_all(&mut bytes, &old.flipped);
        bytes
    }

    /// Flips a bit in the filter's bytes, and notes it. Returns false, and leaves `current` as it
    /// is, if the two no longer share their bytes.
    pub(crate) fn flip_current(&self, current: &mut Arc<[u8]>, bit: u32) -> bool {
        let old = &mut *self.0.lock();
        if !Arc::ptr_eq(&old.bytes, current) {
            return false;
        }
        if old.flipped.len() == MOST_FLIPPED {
            flip_all(&mut old.bytes, &std::mem::take(&mut old.flipped));
            return false;
        }
        // Without this reference, the bytes can be changed without a copy.
        old.bytes = Arc::default();
        flip(Arc::make_mut(current), bit);
        old.bytes = Arc::clone(current);
        old.flipped.push(bit);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block::{Block, Bounds};

    #[test]
    fn the_block_is_copied_only_after_many_changes() {
        let (bounds, first) = (Bounds::of(0, BLOCK), vec![0x11; BLOCK]);
        let mut block = Block::dense(first[..].into());
        let address = block.to_bytes(bounds).as_ptr();
        let (old, mut model) = (block.capture(), first.clone());
        for (byte, changed) in model.iter_mut().enumerate().take(MOST_FLIPPED + 10) {
            block.set(8 * byte as u32 + 1, bounds);
            *changed |= 2;
            if byte == MOST_FLIPPED - 1 {
                assert!(*old.to_bytes(bounds) == first);
                let Block::Old(old) = &old else { panic!("{old:?}") };
                assert_eq!(old.0.lock().bytes.as_ptr(), address);
                assert_eq!(block.to_bytes(bounds).as_ptr(), address);
            }
        }
        assert!(*old.to_bytes(bounds) == first && *block.to_bytes(bounds) == model);
        let Block::Old(old) = old else { panic!("{old:?}") };
        assert_eq!(old.0.lock().flipped.capacity(), 0);
    }
}
