//! A map from one 32-bit number to several, which grows and shrinks in small steps.

use std::collections::BTreeSet;

/// The bytes of a pair in a B-tree that is about half full.
const BYTES_PER_PAIR: usize = 18;

/// An ordered set of pairs of a key and a value.
#[derive(Default)]
pub(super) struct Pairs(BTreeSet<u64>);

fn pack(key: u32, value: u32) -> u64 {
    u64::from(key) << 32 | u64::from(value)
}

impl Pairs {
    pub(super) fn insert(&mut self, key: u32, value: u32) -> bool {
        self.0.insert(pack(key, value))
    }

    pub(super) fn remove(&mut self, key: u32, value: u32) -> bool {
        self.0.remove(&pack(key, value))
    }

    pub(super) fn contains(&self, key: u32, value: u32) -> bool {
        self.0.contains(&pack(key, value))
    }

    /// The pairs whose key is `key` or greater.
    pub(super) fn starting_at(&self, key: u32) -> impl Iterator<Item = (u32, u32)> {
        self.0.range(pack(key, 0)..).map(|&pair| ((pair >> 32) as u32, pair as u32))
    }

    /// The values of `key`, in ascending order.
    pub(super) fn values(&self, key: u32) -> impl Iterator<Item = u32> {
        self.starting_at(key).take_while(move |pair| pair.0 == key).map(|pair| pair.1)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn memory(&self) -> usize {
        self.0.len() * BYTES_PER_PAIR
    }
}
