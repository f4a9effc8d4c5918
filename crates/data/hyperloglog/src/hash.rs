//! The place of an element: its hash must be the same on all servers, for ever.

use super::REGISTERS;
use tessera_collections::murmur::murmur64;

/// The seed of the hash, as in Redis.
const SEED: u64 = 0xadc8_3b19;
/// Bits of the hash that choose the register.
const REGISTER_BITS: u32 = REGISTERS.ilog2();

/// The effect of an element on the registers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place {
    /// Its register.
    pub register: usize,
    /// Its rank, 1 to 51.
    pub rank: u8,
}

impl Place {
    /// The place of an element.
    #[inline]
    pub fn of(element: &[u8]) -> Place {
        let hash = murmur64(element, SEED);
        let rest = hash >> REGISTER_BITS | 1 << (64 - REGISTER_BITS);
        Place { register: hash as usize % REGISTERS, rank: rest.trailing_zeros() as u8 + 1 }
    }
}
