//! Cuckoo filters (Fan, Andersen, Kaminsky and Mitzenmacher, 2014), which can delete items.
//!
//! An item is a fingerprint of one byte in one of two buckets. Either bucket follows from the other
//! and the fingerprint, so a full bucket can make room by moving an entry. If that fails, the
//! filter gets another layer. Zero marks a free slot, and every layer has a power of two of
//! buckets.
//!
//! Slots are chosen in RedisBloom's order, so the same commands give the same bytes.

mod commands;
mod saved;

use crate::BYTES_MAX;
use crate::table::{Table, is_zero};
use tessera_collections::murmur::murmur64;

const FREE: u8 = 0;
const LAYERS_MAX: usize = u16::MAX as usize;
const BUCKET_SIZE_MAX: u64 = 255;
const ITERATIONS_MAX: u64 = 65_535;
const EXPANSION_MAX: u64 = 32_768;

/// A cuckoo filter.
#[derive(Clone, Debug)]
pub struct Cuckoo {
    shape: Shape,
    /// The tables of buckets, oldest first.
    layers: Vec<Table>,
    /// The bytes of all their buckets.
    bytes: usize,
    items: u64,
    /// The deletions since the last compaction.
    deletions: u64,
}

/// The parameters of a filter.
#[derive(Clone, Copy, Debug)]
struct Shape {
    /// The buckets of the first layer.
    buckets: u64,
    bucket_size: u64,
    /// The most entries that one insertion moves.
    iterations: u64,
    /// The factor between the sizes of two layers: a power of two, or 0 if there is only one.
    expansion: u64,
}

impl Shape {
    /// The bytes of the first `layers` layers; `None` if a filter cannot have so many.
    fn bytes(self, layers: usize) -> Option<usize> {
        let first = self.buckets.checked_mul(self.bucket_size)?;
        let in_firsts = match self.expansion {
            0 => (layers == 1).then_some(1)?,
            1 => layers as u64,
            factor => (factor.checked_pow(layers.try_into().ok()?)? - 1) / (factor - 1),
        };
        let bytes = first.checked_mul(in_firsts)?;
        (layers <= LAYERS_MAX && bytes <= BYTES_MAX).then_some(bytes as usize)
    }

    /// The buckets of a layer that a filter can have.
    fn buckets_of(self, layer: usize) -> usize {
        (self.buckets * self.expansion.pow(layer as u32)) as usize
    }
}

/// An item, as a filter knows it.
#[derive(Clone, Copy)]
struct Entry {
    fingerprint: u8,
    /// Its lowest bits choose the first bucket.
    hash: usize,
}

impl Entry {
    #[inline]
    fn of(item: &[u8]) -> Entry {
        let hash = murmur64(item, 0);
        Entry { fingerprint: (hash % 255) as u8 + 1, hash: hash as usize }
    }

    #[inline]
    fn buckets(self, layer: &Table) -> [usize; 2] {
        let other = self.hash ^ (usize::from(self.fingerprint) * 0x5bd1_e995);
        [self.hash & (layer.len() - 1), other & (layer.len() - 1)]
    }
}

impl Cuckoo {
    /// A filter that still needs its first layer.
    fn without_layers(shape: Shape) -> Cuckoo {
        Cuckoo { shape, layers: Vec::with_capacity(1), bytes: 0, items: 0, deletions: 0 }
    }

    /// The bytes of another layer, if it can have one.
    fn growth(&self) -> Option<usize> {
        Some(self.shape.bytes(self.layers.len() + 1)? - self.bytes)
    }

    /// Adds a layer that [`Cuckoo::growth`] allows.
    fn grow(&mut self) {
        let buckets = self.shape.buckets_of(self.layers.len());
        self.push(Table::new(self.shape.bucket_size as usize, buckets));
    }

    fn push(&mut self, layer: Table) {
        self.bytes += layer.bytes();
        self.layers.push(layer);
    }

    #[inline]
    fn newest(&self) -> &Table {
        self.layers.last().expect("a filter has a layer")
    }

    #[inline]
    fn contains(&self, entry: Entry) -> bool {
        self.layers.iter().any(|layer| {
            let [first, second] = entry.buckets(layer);
            slot_of(layer, first, entry.fingerprint).is_some()
                || slot_of(layer, second, entry.fingerprint).is_some()
        })
    }

    /// The matching slots. As in Redis, they count twice if both buckets are the same.
    fn count(&self, entry: Entry) -> usize {
        let mut count = 0;
        for layer in &self.layers {
            for bucket in entry.buckets(layer) {
                count += layer.cell(bucket).iter().filter(|it| **it == entry.fingerprint).count();
            }
        }
        count
    }

    /// Stores an entry without growing. If there is no room, it changes nothing and returns false.
    fn insert(&mut self, entry: Entry) -> bool {
        let mut newest_first = self.layers.iter_mut().rev();
        let is_stored = newest_first.any(|layer| replace(layer, entry, FREE, entry.fingerprint))
            || self.displace(entry);
        self.items = self.items.wrapping_add(is_stored.into());
        is_stored
    }

    /// Makes room in the newest layer by a chain of moves, and takes them back if it is too long.
    fn displace(&mut self, entry: Entry) -> bool {
        let Shape { bucket_size, iterations, .. } = self.shape;
        let layer = self.layers.last_mut().expect("a filter has a layer");
        let mut bucket = entry.buckets(layer)[0];
        let mut held = entry.fingerprint;
        let other =
            |layer: &Table, hash, fingerprint| Entry { fingerprint, hash }.buckets(layer)[1];
        for step in 0..iterations {
            std::mem::swap(&mut held, &mut layer.cell_mut(bucket)[(step % bucket_size) as usize]);
            bucket = other(layer, bucket, held);
            if let Some(slot) = slot_of(layer, bucket, FREE) {
                layer.cell_mut(bucket)[slot] = held;
                return true;
            }
        }
        for step in (0..iterations).rev() {
            bucket = other(layer, bucket, held);
            std::mem::swap(&mut held, &mut layer.cell_mut(bucket)[(step % bucket_size) as usize]);
        }
        false
    }

    /// Deletes one copy of an entry that it contains.
    fn delete(&mut self, entry: Entry) {
        self.layers.iter_mut().rev().any(|layer| replace(layer, entry, entry.fingerprint, FREE));
        self.items = self.items.wrapping_sub(1);
        self.deletions = self.deletions.wrapping_add(1);
        if self.layers.len() > 1 && self.deletions as f64 > self.items as f64 * 0.1 {
            self.compact(false);
        }
    }

    /// Moves entries to older layers, and drops the newest layers if that empties them. Unless
    /// `is_thorough`, it stops at the first layer that has to stay.
    fn compact(&mut self, is_thorough: bool) {
        for at in (1..self.layers.len()).rev() {
            let (older, newer) = self.layers.split_at_mut(at);
            let is_last = newer.len() == 1;
            if drain(&mut newer[0], older) && is_last {
                self.bytes -= newer[0].bytes();
                self.layers.pop();
            } else if !is_thorough {
                break;
            }
        }
        self.deletions = 0;
    }

    /// The layer that has a byte of the whole filter, and the byte's offset there.
    fn locate(&self, mut offset: usize) -> Option<(usize, usize)> {
        for (at, layer) in self.layers.iter().enumerate() {
            if offset < layer.bytes() {
                return Some((at, offset));
            }
            offset -= layer.bytes();
        }
        None
    }
}

#[inline]
fn slot_of(layer: &Table, bucket: usize, content: u8) -> Option<usize> {
    layer.cell(bucket).iter().position(|it| *it == content)
}

/// Changes the first slot in an entry's buckets that holds `old`. Returns whether there is one.
#[inline]
fn replace(layer: &mut Table, entry: Entry, old: u8, new: u8) -> bool {
    for bucket in entry.buckets(layer) {
        if let Some(slot) = slot_of(layer, bucket, old) {
            layer.cell_mut(bucket)[slot] = new;
            return true;
        }
    }
    false
}

/// Moves a layer's entries to free slots of older layers, and returns whether all have found one.
/// Those layers are not larger, so the number of a bucket has enough bits of the hash.
fn drain(layer: &mut Table, older: &mut [Table]) -> bool {
    let bucket_size = layer.bytes() / layer.len();
    let mut is_empty = true;
    let mut offset = 0;
    let mut page = Vec::new();
    while offset < layer.bytes() {
        let run = layer.run(offset);
        let len = run.len();
        if !is_zero(run) {
            run.clone_into(&mut page);
            for (at, slot) in page.iter_mut().enumerate().filter(|(_, slot)| **slot != FREE) {
                let entry = Entry { fingerprint: *slot, hash: (offset + at) / bucket_size };
                if older.iter_mut().any(|to| replace(to, entry, FREE, entry.fingerprint)) {
                    *slot = FREE;
                }
            }
            is_empty &= is_zero(&page);
            layer.write(offset, &page);
        }
        offset += len;
    }
    is_empty
}
