//! A cuckoo filter as a type of the keyspace, and the header of its chunks.
//!
//! | form | layout |
//! | --- | --- |
//! | RDB | the number of layers; the description; each layer as its buckets' number and bytes |
//! | description | first layer's buckets, items, deletions, bucket size, iterations, expansion |
//! | first part | the description |
//! | later part | the number of a layer, which may be the next one; pages of that layer |
//! | chunk header | u64 items, buckets, deletions, layers; u16 bucket size, iterations, expansion |

use super::{BUCKET_SIZE_MAX, Cuckoo, EXPANSION_MAX, ITERATIONS_MAX, Shape, commands};
use crate::table::Table;
use tessera_datatype::{Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress};

pub(super) const HEADER_BYTES: usize = 38;
const TOO_LARGE: &str = "a cuckoo filter is too large";

impl DataType for Cuckoo {
    const NAME: &'static str = "MBbloomCF";
    const VERSIONS: &'static [u16] = &[4];
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        // Pages and directories add about the same share to each layer.
        let newest = self.newest();
        let tables = newest.memory() as u64 * self.bytes as u64 / newest.bytes() as u64;
        tables as usize + self.layers.capacity() * size_of::<Table>()
    }

    fn allocated(&self) -> usize {
        let tables: usize = self.layers.iter().map(Table::allocated).sum();
        tables + self.layers.capacity() * size_of::<Table>()
    }

    fn unshare(&mut self) {
        self.layers.iter_mut().for_each(Table::unshare);
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        while let Some(layer) = self.layers.get_mut(cursor.limit) {
            if !layer.defrag(&mut cursor.index, defrag) {
                cursor.limit += 1;
                cursor.index = 0;
            }
            if defrag.is_spent() {
                return true;
            }
        }
        defrag.vec(&mut self.layers);
        false
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if progress.phase == 0 {
            put(Item::Unsigned(self.layers.len() as u64));
            self.describe(put);
        }
        let layer = &self.layers[progress.phase];
        put(Item::Unsigned(layer.len() as u64));
        put(layer.item());
        progress.phase += 1;
        progress.phase < self.layers.len()
    }

    fn load(_: u16, items: &mut Items) -> Result<Cuckoo, &'static str> {
        let layers = items.unsigned()? as usize;
        let mut filter = Cuckoo::of_description(items)?;
        filter.check_layers(layers)?;
        for layer in 0..layers {
            let buckets = filter.shape.buckets_of(layer);
            if items.unsigned()? != buckets as u64 {
                return Err("a cuckoo filter's layer has the wrong size");
            }
            filter.push(Table::load(filter.shape.bucket_size as usize, buckets, items)?);
        }
        Ok(filter)
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        let Some(layer) = progress.phase.checked_sub(1) else {
            self.describe(put);
            progress.phase = 1;
            return true;
        };
        put(Item::Unsigned(layer as u64));
        if !self.layers[layer].save_part(&mut progress.offset, put) {
            progress.phase += 1;
            progress.offset = 0;
        }
        progress.phase <= self.layers.len()
    }

    fn load_first_part(items: &mut Items) -> Result<Cuckoo, &'static str> {
        let mut filter = Cuckoo::of_description(items)?;
        filter.check_layers(1)?;
        filter.grow();
        Ok(filter)
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        let layer = items.unsigned()? as usize;
        if layer == self.layers.len() {
            self.growth().ok_or(TOO_LARGE)?;
            self.grow();
        }
        self.layers.get_mut(layer).ok_or("a cuckoo filter has no such layer")?.load_part(items)
    }
}

impl Cuckoo {
    fn describe(&self, put: &mut dyn FnMut(Item<'_>)) {
        let Shape { buckets, bucket_size, iterations, expansion } = self.shape;
        for number in [buckets, self.items, self.deletions, bucket_size, iterations, expansion] {
            put(Item::Unsigned(number));
        }
    }

    /// A filter without layers.
    fn of_description(items: &mut Items) -> Result<Cuckoo, &'static str> {
        let buckets = items.unsigned()?;
        let count = items.unsigned()?;
        let deletions = items.unsigned()?;
        let shape = Shape {
            buckets,
            bucket_size: items.unsigned()?,
            iterations: items.unsigned()?,
            expansion: items.unsigned()?,
        };
        Ok(Cuckoo { items: count, deletions, ..Cuckoo::without_layers(shape) })
    }

    /// Checks the parameters, and returns the bytes of so many layers.
    pub(super) fn check_layers(&self, layers: usize) -> Result<usize, &'static str> {
        let Shape { buckets, bucket_size, iterations, expansion } = self.shape;
        let is_valid = layers > 0
            && buckets.is_power_of_two()
            && (1..=BUCKET_SIZE_MAX).contains(&bucket_size)
            && (1..=ITERATIONS_MAX).contains(&iterations)
            && expansion <= EXPANSION_MAX
            && expansion.count_ones() <= 1;
        if !is_valid {
            return Err("a cuckoo filter has invalid parameters");
        }
        self.shape.bytes(layers).ok_or(TOO_LARGE)
    }

    /// The first chunk of CF.SCANDUMP.
    pub(super) fn header(&self) -> Vec<u8> {
        let Shape { buckets, bucket_size, iterations, expansion } = self.shape;
        let long = [self.items, buckets, self.deletions, self.layers.len() as u64];
        let short = [bucket_size, iterations, expansion].map(|it| (it as u16).to_le_bytes());
        [long.map(u64::to_le_bytes).as_flattened(), short.as_flattened()].concat()
    }

    /// An unchecked filter without layers, and the number of layers that the header names.
    pub(super) fn of_header(header: &[u8; HEADER_BYTES]) -> (Cuckoo, usize) {
        let (long, short) = header.as_chunks::<8>();
        let long = |at: usize| u64::from_le_bytes(long[at]);
        let short = |at: usize| u64::from(u16::from_le_bytes(short.as_chunks().0[at]));
        let shape = Shape {
            buckets: long(1),
            bucket_size: short(0),
            iterations: short(1),
            expansion: short(2),
        };
        let filter = Cuckoo { items: long(0), deletions: long(2), ..Cuckoo::without_layers(shape) };
        (filter, long(3) as usize)
    }
}
