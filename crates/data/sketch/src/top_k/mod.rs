//! The most frequent items of a stream, by HeavyKeeper (Gong and others, 2018).
//!
//! Each row has its own hash function, which chooses one bucket for an item. A bucket counts for
//! one fingerprint. Other items wear its count down, the less likely the higher it is, and take the
//! bucket over at zero. A heap keeps the `k` items with the highest counts.

mod commands;
mod decay;
mod heap;
mod saved;

use crate::table::{Table, set_word, word};
use crate::{BYTES_MAX, DEPTH_MAX};
use decay::Decay;
use heap::{Heap, Name};
use tessera_collections::murmur::murmur32;

/// A bucket is two 32-bit numbers.
const BUCKET_BYTES: usize = 8;
const FINGERPRINT: usize = 0;
const COUNT: usize = 1;

/// A top-k sketch.
#[derive(Clone, Debug)]
pub struct TopK {
    width: u32,
    depth: u32,
    decay: Decay,
    buckets: Table,
    heap: Heap,
}

/// The parameters of a sketch.
#[derive(Clone, Copy)]
struct Shape {
    k: u64,
    width: u64,
    depth: u64,
    decay: f64,
}

impl Shape {
    /// The bytes of its tables in RDB; `None` if a sketch cannot have these parameters.
    fn bytes(self) -> Option<usize> {
        let Shape { k, width, depth, decay } = self;
        let buckets = width.checked_mul(depth)?.checked_mul(BUCKET_BYTES as u64)?;
        let bytes = k.checked_mul(saved::ENTRY_BYTES as u64)?.checked_add(buckets)?;
        let is_valid = k > 0 && buckets > 0 && depth <= DEPTH_MAX && decay > 0.0 && decay <= 1.0;
        (is_valid && bytes <= BYTES_MAX).then_some(bytes as usize)
    }

    fn buckets(self) -> usize {
        (self.width * self.depth) as usize
    }
}

#[inline]
fn fingerprint_of(item: &[u8]) -> u32 {
    murmur32(item, 1919)
}

impl TopK {
    /// An empty sketch of a valid shape.
    fn new(shape: Shape) -> TopK {
        TopK {
            width: shape.width as u32,
            depth: shape.depth as u32,
            decay: Decay::new(shape.decay),
            buckets: Table::new(BUCKET_BYTES, shape.buckets()),
            heap: Heap::new(shape.k as usize),
        }
    }

    #[inline]
    fn bucket_of(&self, item: &[u8], row: u32) -> usize {
        (row * self.width + murmur32(item, row) % self.width) as usize
    }

    /// Counts an item, and returns the one that it has pushed out of the list.
    fn add(&mut self, item: &[u8], increment: u32) -> Option<Name> {
        let fingerprint = fingerprint_of(item);
        let mut estimate = 0;
        for row in 0..self.depth {
            let at = self.bucket_of(item, row);
            let bucket = self.buckets.cell(at);
            let old = word(bucket, COUNT);
            let count = if old == 0 || word(bucket, FINGERPRINT) == fingerprint {
                old.saturating_add(increment)
            } else {
                match self.decay.wear(old, increment, fingerprint) {
                    decay::Outcome::Taken(count) => count,
                    decay::Outcome::Kept(count) if count == old => continue,
                    decay::Outcome::Kept(count) => {
                        set_word(self.buckets.cell_mut(at), COUNT, count);
                        continue;
                    }
                }
            };
            let bucket = self.buckets.cell_mut(at);
            set_word(bucket, FINGERPRINT, fingerprint);
            set_word(bucket, COUNT, count);
            estimate = estimate.max(count);
        }
        if estimate < self.heap.lowest_count() {
            return None;
        }
        self.heap.offer(item, fingerprint, estimate)
    }

    fn is_listed(&self, item: &[u8]) -> bool {
        self.heap.position_of(item, fingerprint_of(item)).is_some()
    }

    /// As in Redis, a listed item's buckets do not count once they are below the list's minimum.
    fn estimate(&self, item: &[u8]) -> u32 {
        let fingerprint = fingerprint_of(item);
        let mut estimate = 0;
        for row in 0..self.depth {
            let bucket = self.buckets.cell(self.bucket_of(item, row));
            if word(bucket, FINGERPRINT) == fingerprint {
                estimate = estimate.max(word(bucket, COUNT));
            }
        }
        if estimate < self.heap.lowest_count() && self.is_listed(item) { 0 } else { estimate }
    }
}
