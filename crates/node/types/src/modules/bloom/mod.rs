//! Bloom filters: the commands `BF.*` of Redis 8.

mod add;
mod bitmap;
mod block;
mod chunks;
mod filter;
pub mod format;
mod old_block;
mod read;

pub use filter::Filter;
pub use format::{header, of_header};

use super::Registered;
use bitmap::Bitmap;
use filter::Layer;
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_collections::module::{Item, Rebuild};
use tessera_collections::table::prefetch;
use tessera_datatype::{Counts, DataType, Items, Progress};
use tessera_engine::CommandEntry;
use tessera_table::{Family, Flags, Group};

pub(super) const FAMILY: &Family = &Family {
    name: "bf",
    version: 80_800,
    category: "@bloom",
    files: &["redisbloom", "rebloom", "valkey_bloom"],
};
const BLOOM: Group = Group::Module(FAMILY);
const READ: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE: Flags = Flags::WRITE.union(Flags::DENYOOM);

const NOT_FOUND: &str = "ERR not found";

pub(super) const TYPE: Registered = Registered::with_commands::<Filter>(FAMILY, COMMANDS);

const COMMANDS: &[CommandEntry] = &[
    add::RESERVE,
    add::ADD,
    add::MADD,
    add::INSERT,
    read::EXISTS,
    read::MEXISTS,
    read::CARD,
    read::INFO,
    read::DEBUG,
    chunks::SCANDUMP,
    chunks::LOADCHUNK,
];

impl DataType for Filter {
    const NAME: &'static str = "MBbloom--";
    const VERSIONS: &'static [u16] = &[4];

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
        Some(chunks::commands(self, key))
    }

    fn load(_: u16, items: &mut Items) -> Result<Filter, &'static str> {
        format::load(items)
    }

    fn prefetch(&self) {
        prefetch(self.layers.as_ptr().wrapping_add(self.layers.len() - 1).cast());
    }
}
