//! A scalable Bloom filter: a list of layers, each larger and more exact than the one before.
//!
//! Sizes and the places of bits are those of Redis, so each reads the other's filters.

use crate::bitmap::Bitmap;
use crate::block::GROWTH_PER_BIT;
use tessera_collections::murmur::{murmur32, murmur64};
use tessera_datatype::undo::{self, record_inverse};

/// The most bytes of a filter's bits. The largest capacity takes half of that at an error of 1 %.
pub(crate) const MOST_BYTES: u64 = 3 << 30;
/// The most layers, and the most hashes of one. No error that a double can hold needs more.
pub(crate) const MOST_LAYERS: usize = 1100;

/// ln 2 and its square, to the digits that the sizes of Redis' filters depend on.
#[allow(clippy::approx_constant, reason = "see above")]
const LN_2: f64 = 0.693_147_180_559_945;
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

bitflags::bitflags! {
    /// The options of a filter, as files have them. New filters have the first two.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct Options: u32 {
        /// The bits of a layer are not rounded up to a power of two.
        const EXACT_SIZE = 1;
        const WIDE_HASH = 4;
        const NONSCALING = 8;
    }
}

/// The parameters of a new filter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) error: f64,
    pub(crate) capacity: u64,
    /// The factor from the capacity of a layer to that of the next; 0: there is only one layer.
    pub(crate) expansion: u32,
}

/// Why an item or a layer cannot be added.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoRoom {
    Full,
    TooLarge,
}

/// The two hashes of an item. Its bit number `i` is `first + i * step`.
#[derive(Clone, Copy)]
pub(crate) struct Probe {
    first: u64,
    step: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Layer {
    pub(crate) bitmap: Bitmap,
    pub(crate) hashes: u32,
    /// If this is not 0, only 2 to this power of the bits are used.
    pub(crate) power: u8,
    pub(crate) items: u64,
    pub(crate) capacity: u64,
    pub(crate) error: f64,
    pub(crate) bits_per_item: f64,
}

/// The hashes that a layer with so many bits for each item uses.
pub(crate) fn hashes_for(bits_per_item: f64) -> u32 {
    (LN_2 * bits_per_item).ceil() as u32
}

/// The dimensions of a layer, which are known before it is allocated.
struct Size {
    bytes: u64,
    power: u8,
    capacity: u64,
    error: f64,
    bits_per_item: f64,
}

impl Size {
    /// Fails if the layer needs more than `room` bytes.
    fn of(mut capacity: u64, error: f64, options: Options, room: u64) -> Result<Size, NoRoom> {
        let bits_per_item = -(error.ln() / LN_2_SQUARED);
        let (needed, mut power) = (capacity as f64 * bits_per_item, 0);
        if needed > (8 * room) as f64 {
            return Err(NoRoom::TooLarge);
        }
        let mut bits = (needed as u64).max(1);
        if !options.contains(Options::EXACT_SIZE) {
            power = bits.ilog2() as u8 + 1;
            bits = 1 << power;
            capacity += ((bits as f64 - needed).trunc() / bits_per_item) as u64;
        }
        let bytes = Some(8 * bits.div_ceil(64)).filter(|&bytes| bytes <= room);
        Ok(Size { bytes: bytes.ok_or(NoRoom::TooLarge)?, power, capacity, error, bits_per_item })
    }
}

impl Layer {
    fn new(Size { bytes, power, capacity, error, bits_per_item }: Size) -> Layer {
        let bitmap = Bitmap::zeros(bytes as usize);
        let hashes = hashes_for(bits_per_item);
        Layer { bitmap, hashes, power, items: 0, capacity, error, bits_per_item }
    }

    pub(crate) fn bits(&self) -> u64 {
        8 * self.bitmap.len() as u64
    }

    #[inline]
    fn places(&self, probe: Probe) -> impl Iterator<Item = u64> + use<> {
        let used = if self.power == 0 { self.bits() } else { 1 << self.power };
        let place = move |at: u64| probe.first.wrapping_add(at.wrapping_mul(probe.step)) % used;
        (0..self.hashes.into()).map(place)
    }
}

/// A Bloom filter.
#[derive(Clone, Debug)]
pub struct Filter {
    /// There is at least one. Items are added to the last.
    pub(crate) layers: Vec<Layer>,
    pub(crate) options: Options,
    pub(crate) expansion: u32,
}

impl Filter {
    pub(crate) fn new(plan: Plan) -> Result<Filter, NoRoom> {
        let mut options = Options::EXACT_SIZE | Options::WIDE_HASH;
        options.set(Options::NONSCALING, plan.expansion == 0);
        // The errors of the layers are a half, a quarter and so on, so their sum stays within it.
        let error = if plan.expansion == 0 { plan.error } else { plan.error / 2.0 };
        let layers = vec![Layer::new(Size::of(plan.capacity, error, options, MOST_BYTES)?)];
        Ok(Filter { layers, options, expansion: plan.expansion })
    }

    #[inline]
    pub(crate) fn probe(&self, item: &[u8]) -> Probe {
        if self.options.contains(Options::WIDE_HASH) {
            let first = murmur64(item, 0xc6a4_a793_5bd1_e995);
            return Probe { first, step: murmur64(item, first) };
        }
        let first = murmur32(item, 0x9747_b28c);
        Probe { first: first.into(), step: murmur32(item, first).into() }
    }

    #[inline]
    pub(crate) fn contains(&self, probe: Probe) -> bool {
        self.layers.iter().rev().any(|layer| layer.places(probe).all(|bit| layer.bitmap.get(bit)))
    }

    /// Whether an item may have been added.
    #[inline]
    pub fn may_have(&self, item: &[u8]) -> bool {
        self.contains(self.probe(item))
    }

    /// Asks for all bytes that a new item would change, so that the misses of the cache overlap.
    #[inline]
    pub(crate) fn prefetch_bits(&self, probe: Probe) {
        let last = self.layers.last().expect("there is a layer");
        last.places(probe).for_each(|bit| last.bitmap.prefetch(bit));
    }

    /// The layer that a new item needs, if the last one is full.
    #[inline]
    pub(crate) fn next_layer(&self) -> Result<Option<Layer>, NoRoom> {
        let last = self.layers.last().expect("there is a layer");
        if last.items < last.capacity {
            return Ok(None);
        }
        let size = self.size_after(last.capacity, last.error, self.layers.len(), self.bytes())?;
        Ok(Some(Layer::new(size)))
    }

    /// The layer after one with this capacity and error, given the layers and bytes so far.
    fn size_after(
        &self,
        capacity: u64,
        error: f64,
        layers: usize,
        bytes: u64,
    ) -> Result<Size, NoRoom> {
        if self.options.contains(Options::NONSCALING) {
            return Err(NoRoom::Full);
        }
        let capacity = capacity.checked_mul(self.expansion.into());
        let capacity = capacity.filter(|&it| it > 0 && layers < MOST_LAYERS);
        let room = MOST_BYTES.saturating_sub(bytes);
        Size::of(capacity.ok_or(NoRoom::TooLarge)?, error / 2.0, self.options, room)
    }

    /// The bytes of the layers that so many new items would add.
    pub(crate) fn growth(&self, items: usize) -> usize {
        let last = self.layers.last().expect("there is a layer");
        let mut left = (items as u64).saturating_sub(last.capacity.saturating_sub(last.items));
        let mut capacity = last.capacity;
        let mut error = last.error;
        let mut layers = self.layers.len();
        let mut added = 0;
        while left > 0
            && let Ok(next) = self.size_after(capacity, error, layers, self.bytes() + added)
        {
            left = left.saturating_sub(next.capacity);
            capacity = next.capacity;
            error = next.error;
            layers += 1;
            added += next.bytes;
        }
        added as usize
    }

    /// The approximate bytes that so many new items allocate if all blocks are sparse.
    #[inline]
    pub(crate) fn sparse_growth(&self, items: usize) -> usize {
        let last = self.layers.last().expect("there is a layer");
        items.saturating_mul(last.hashes as usize * GROWTH_PER_BIT)
    }

    /// Adds an item that it does not contain. `next` is the result of [`Filter::next_layer`].
    #[inline]
    pub(crate) fn insert(&mut self, probe: Probe, next: Option<Layer>) {
        if let Some(next) = next {
            self.layers.reserve_exact(1);
            self.layers.push(next);
            if undo::is_on() {
                record_inverse(0, |filter: &mut Filter| drop(filter.layers.pop()));
            }
        }
        let last = self.layers.last_mut().expect("there is a layer");
        if undo::is_on() {
            let new: Vec<u64> = last.places(probe).filter(|&bit| !last.bitmap.get(bit)).collect();
            record_inverse(size_of_val(&new[..]), |filter: &mut Filter| {
                let last = filter.layers.last_mut().expect("there is a layer");
                new.into_iter().for_each(|bit| last.bitmap.clear(bit));
                last.items -= 1;
            });
        }
        last.places(probe).for_each(|bit| last.bitmap.set(bit));
        last.items += 1;
    }

    /// Adds an item to a full filter, and does not count it.
    pub(crate) fn overfill(&mut self, item: &[u8]) {
        let probe = self.probe(item);
        let last = self.layers.last_mut().expect("there is a layer");
        last.places(probe).for_each(|bit| last.bitmap.set(bit));
    }

    pub(crate) fn items(&self) -> u64 {
        self.layers.iter().fold(0, |sum, layer| sum.saturating_add(layer.items))
    }

    /// The bytes of all bits.
    pub(crate) fn bytes(&self) -> u64 {
        self.layers.iter().map(|layer| layer.bitmap.len() as u64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_collections::defrag::{Cursor, Defrag};
    use tessera_datatype::DataType;

    fn add(filter: &mut Filter, item: &[u8]) -> Result<(), NoRoom> {
        let probe = filter.probe(item);
        if !filter.contains(probe) {
            filter.insert(probe, filter.next_layer()?);
        }
        Ok(())
    }

    #[test]
    fn no_item_is_missed_and_false_positives_stay_within_the_error() {
        const ITEMS: u32 = 10_000;
        const OTHERS: u32 = 100_000;
        for (error, capacity, expansion) in [(0.01, ITEMS, 2), (0.01, 500, 2), (0.001, 3000, 1)] {
            let plan = Plan { error, capacity: capacity.into(), expansion };
            let mut filter = Filter::new(plan).expect("it is small");
            (0..ITEMS).for_each(|it| add(&mut filter, &it.to_le_bytes()).expect("it scales"));
            let has = |item: &u32| filter.may_have(&item.to_le_bytes());
            assert!((0..ITEMS).all(|item| has(&item)));
            let rate = (ITEMS..ITEMS + OTHERS).filter(has).count() as f64 / f64::from(OTHERS);
            println!("{plan:?}: {rate}");
            assert!(rate > 0.0 && rate <= error, "{rate} with {plan:?}");
        }
    }

    #[test]
    fn defragmentation_moves_all_but_shared_blocks() {
        let mut filter =
            Filter::new(Plan { error: 0.01, capacity: 10, expansion: 10_000 }).unwrap();
        (0..100u8).for_each(|item| add(&mut filter, &[item]).unwrap());
        let hits_and_steps = |filter: &mut Filter| {
            let mut defrag = Defrag::new(|_| true);
            let mut cursor = Cursor::default();
            defrag.set_budget(0);
            let steps = (1..99).find(|_| !filter.defrag(&mut cursor, &mut defrag));
            (defrag.hits, steps)
        };
        // The layers, a small bitmap, the list of blocks, and three blocks.
        assert_eq!(hits_and_steps(&mut filter), (6, Some(4)));
        let _copy = filter.clone();
        assert_eq!(hits_and_steps(&mut filter), (3, Some(4)));
        assert!((0..100u8).all(|item| filter.may_have(&[item])));
    }

    #[test]
    fn a_filter_that_cannot_grow_refuses_the_item() {
        let plan = |capacity, error, expansion| Plan { error, capacity, expansion };
        let fill = |plan| {
            let mut filter = Filter::new(plan)?;
            (0..5000u32).try_for_each(|item| add(&mut filter, &item.to_le_bytes()))
        };
        assert_eq!(fill(plan(10, 0.01, 0)), Err(NoRoom::Full));
        assert_eq!(fill(plan(1 << 30, 1e-9, 2)), Err(NoRoom::TooLarge));
        assert_eq!(fill(plan(1, 1e-320, 1)), Err(NoRoom::TooLarge), "the error becomes 0");
    }
}
