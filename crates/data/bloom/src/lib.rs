//! Scalable Bloom filters, with the commands `BF.*` of Redis 8.
//!
//! Hashes, sizes and saved forms are RedisBloom's, so filters move between Tessera and Redis in
//! both directions. An item sets bits all over its filter. So a large bitmap is sparse at first
//! (`block.rs`), a snapshot keeps only the bits that change (`old_block.rs`), and a write that may
//! be rolled back records the bits that it sets.

mod bitmap;
mod block;
mod commands;
mod filter;
mod format;
mod old_block;

pub use filter::Filter;
pub use format::{header, of_header};

use bitmap::Bitmap;
use filter::Layer;
use tessera_collections::module::Rebuild;
use tessera_collections::table::prefetch;
use tessera_datatype::{Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress};

impl DataType for Filter {
    const NAME: &'static str = "MBbloom--";
    const VERSIONS: &'static [u16] = &[4];
    const COMMANDS: &'static [Command] = commands::COMMANDS;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.layers.capacity() * size_of::<Layer>() + self.bytes() as usize
    }

    fn allocated(&self) -> usize {
        self.layers.iter().map(|layer| size_of::<Layer>() + layer.bitmap.allocated()).sum()
    }

    fn allocated_for(item: &Item<'_>) -> usize {
        match item {
            Item::Text(bytes) => Bitmap::of(bytes.to_vec()).allocated(),
            Item::Long(text) => Bitmap::of_pieces(text.clone()).allocated(),
            _ => 0,
        }
    }

    fn capture(&mut self) -> Filter {
        let capture = |layer: &mut Layer| Layer { bitmap: layer.bitmap.capture(), ..*layer };
        Filter { layers: self.layers.iter_mut().map(capture).collect(), ..*self }
    }

    fn unshare(&mut self) {
        self.layers.iter_mut().for_each(|layer| layer.bitmap.unshare());
    }

    /// The cursor's index is the layer, and its path holds the block.
    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        if cursor.path.is_empty() {
            defrag.vec(&mut self.layers);
            cursor.path.push(0);
        }
        while let Some(layer) = self.layers.get_mut(cursor.index) {
            if layer.bitmap.defrag_block(cursor.path[0], defrag) {
                cursor.path[0] += 1;
            } else {
                cursor.path[0] = 0;
                cursor.index += 1;
            }
            if defrag.is_spent() {
                break;
            }
        }
        cursor.index < self.layers.len()
    }

    fn save(&self, _: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        format::save(self, put);
        false
    }

    fn rebuild(&self, key: &[u8]) -> Option<Rebuild> {
        Some(commands::rebuild(self, key))
    }

    fn load(_: u16, items: &mut Items) -> Result<Filter, &'static str> {
        format::load(items)
    }

    fn prefetch(&self) {
        prefetch(self.layers.as_ptr().wrapping_add(self.layers.len() - 1).cast());
    }
}
