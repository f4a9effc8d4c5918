//! The index of a large object: a hash table from names to chunks, with linear probing.
//!
//! A slot has 8 bits of the hash, 18 of the page's number and 6 of the chunk's. The names stay in
//! the chunks. The slot of a removed member stays too, until the object is built again.

use super::Spot;
use foldhash::fast::FixedState;
use foldhash::quality::RandomState;
use std::hash::BuildHasher;
use triomphe::Arc;

/// The slots that are shared, and copied, together.
const BLOCK: usize = 4096;
const CHUNK_BITS: u32 = 6;
const SPOT_BITS: u32 = 24;
const EMPTY: u32 = u32::MAX;

#[derive(Clone)]
pub(super) struct Index {
    pub(super) blocks: Vec<Arc<Vec<u32>>>,
    slots: usize,
    used: usize,
    hasher: RandomState,
}

impl Index {
    pub(super) fn for_names(count: usize) -> Index {
        let slots = count * 3 / 2;
        let block = |start: usize| Arc::new(vec![EMPTY; BLOCK.min(slots - start)]);
        let blocks = (0..slots).step_by(BLOCK).map(block).collect();
        Index { blocks, slots, used: 0, hasher: RandomState::default() }
    }

    pub(super) fn memory(&self) -> usize {
        self.slots * size_of::<u32>() + self.blocks.len() * 5 * size_of::<usize>()
    }

    pub(super) fn own_memory(&self) -> usize {
        let shared = self.blocks.iter().filter(|block| !block.is_unique());
        let shared = shared.map(|block| size_of_val(&block[..]) + 4 * size_of::<usize>());
        self.memory() - shared.sum::<usize>()
    }

    pub(super) fn unshare(&mut self) {
        for block in &mut self.blocks {
            Arc::make_mut(block);
        }
    }

    /// Whether it suits an object of this size, and has room for one more name.
    pub(super) fn suits(&self, members: usize, pages: usize) -> bool {
        self.used * 8 < self.slots * 7
            && members * 8 > self.slots
            && pages + 2 < 1 << (SPOT_BITS - CHUNK_BITS)
    }

    /// The slots in which a name may be, in order, and its part of a slot.
    fn probe(&self, name: &[u8]) -> (impl Iterator<Item = usize> + use<>, u32) {
        let hash = self.hasher.hash_one(name);
        let first = ((u128::from(hash) * self.slots as u128) >> 64) as usize;
        ((first..self.slots).chain(0..first), hash as u32 & 0xff)
    }

    fn slot(&self, at: usize) -> u32 {
        self.blocks[at / BLOCK][at % BLOCK]
    }

    /// Searches the chunks that may have a name.
    pub(super) fn find<R>(&self, name: &[u8], search: impl Fn(Spot) -> Option<R>) -> Option<R> {
        let (order, tag) = self.probe(name);
        let slots = order.map(|at| self.slot(at)).take_while(|&slot| slot != EMPTY);
        slots.filter(|slot| slot >> SPOT_BITS == tag).find_map(|slot| {
            let spot = slot as usize % (1 << SPOT_BITS);
            search(Spot { page: spot >> CHUNK_BITS, chunk: spot % (1 << CHUNK_BITS) })
        })
    }

    pub(super) fn add(&mut self, name: &[u8], spot: Spot) {
        let (mut order, tag) = self.probe(name);
        let slot = tag << SPOT_BITS | (spot.page << CHUNK_BITS | spot.chunk) as u32;
        // A member that is deleted and set again finds its old slot.
        let at = order.find(|&at| [EMPTY, slot].contains(&self.slot(at)));
        let at = at.expect("the table is never full");
        if self.slot(at) == EMPTY {
            Arc::make_mut(&mut self.blocks[at / BLOCK])[at % BLOCK] = slot;
            self.used += 1;
        }
    }
}

/// A bitmap of hashes of names. It saves most searches for repeated names where there is no index.
#[derive(Default)]
pub(crate) struct SeenNames([u64; 16]);

impl SeenNames {
    /// Adds a name, and says whether it may have been added before.
    pub(crate) fn add(&mut self, name: &[u8]) -> bool {
        let hash = FixedState::default().hash_one(name) as usize;
        let (word, bit) = (&mut self.0[hash / 64 % 16], 1 << (hash % 64));
        std::mem::replace(word, *word | bit) & bit != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_comes_again_in_its_chunk_takes_no_further_slot() {
        let mut index = Index::for_names(200);
        (0..1000).for_each(|_| index.add(b"lock", Spot { page: 1, chunk: 2 }));
        assert_eq!((index.used, index.find(b"lock", |spot| Some(spot.chunk))), (1, Some(2)));
    }
}
