//! The trait that a type implements.

use crate::{Command, Counts};
use std::fmt::Debug;
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_collections::module::{Item, Items, ModuleId, Progress, Rebuild};

/// The approximate bytes that one call of [`DataType::save`] or [`DataType::save_part`] shows.
pub const STEP_BYTES: usize = 64 << 10;

/// A type of values.
///
/// `Clone` serves COPY, rollbacks, and snapshots of values above 128 KiB. It runs under the slot's
/// lock, so a large value shares its parts with its copies.
pub trait DataType: Clone + Debug + Send + Sync + 'static {
    /// Its name in TYPE and in a replica's capabilities.
    const NAME: &'static str;
    /// The versions of its layout in RDB that [`DataType::load`] reads. The first is written.
    const VERSIONS: &'static [u16];
    /// Its id in RDB. The default needs a name of nine letters, digits, `-` or `_`.
    const ID: ModuleId = ModuleId::new(Self::NAME, Self::VERSIONS[0]);
    /// The answer to OBJECT ENCODING.
    const ENCODING: &'static str = "raw";
    /// Its commands.
    const COMMANDS: &'static [Command];
    /// Whether it implements [`DataType::save_part`] and the two methods that read parts.
    const HAS_PARTS: bool = false;
    /// Whether [`DataType::load_part`] either reads all its items or changes nothing. Otherwise it
    /// runs on a clone, and so copies every page that a part touches.
    const HAS_ATOMIC_PARTS: bool = false;
    /// Whether it implements [`DataType::linked_keys`] and [`DataType::store_as`].
    const HAS_LINKS: bool = false;

    /// A static of its own.
    fn counts() -> &'static Counts;

    /// The id with which this value is saved. It may name another of the versions.
    fn id(&self) -> ModuleId {
        Self::ID
    }

    /// The bytes of its allocations. A large value estimates them from `samples` of its parts at
    /// each level, unless that is 0. Sparse parts count in full, as they do when they are saved.
    ///
    /// With one sample it must take constant time, since writes call it during a snapshot.
    fn memory(&self, samples: usize) -> usize;

    /// The bytes that it has allocated so far. A sparse value grows to [`DataType::memory`].
    fn allocated(&self) -> usize {
        self.memory(0)
    }

    /// The approximate bytes that a loaded value allocates for one of its items.
    fn allocated_for(item: &Item<'_>) -> usize {
        item.text_len()
    }

    /// A copy that is only to be saved. It may be slow to read, if that makes changes cheaper.
    fn capture(&mut self) -> Self {
        self.clone()
    }

    /// Copies every part that it shares, so that it takes all of [`DataType::allocated`].
    fn unshare(&mut self);

    /// Moves the allocations that no copy shares out of sparse spans, until the budget is spent.
    /// Returns whether more are left. The cursor's phase is taken.
    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool;

    /// Shows its next items in RDB, about [`STEP_BYTES`] of them, and returns whether more follow.
    /// A longer text is shown as [`Item::Long`].
    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool;

    /// Makes a value of items that anybody may have written.
    ///
    /// # Errors
    /// The fault of the items.
    fn load(version: u16, items: &mut Items) -> Result<Self, &'static str>;

    /// Shows the items that DEBUG DIGEST hashes. They are the same for equal values.
    fn digest(&self, put: &mut dyn FnMut(Item<'_>)) {
        let mut progress = Progress::default();
        while self.save(&mut progress, put) {}
    }

    /// Short commands of Redis that build it under a key. A slot migration otherwise sends its
    /// parts, or else one RESTORE.
    fn rebuild(&self, _key: &[u8]) -> Option<Rebuild> {
        None
    }

    /// Shows the items of its next part, about [`STEP_BYTES`], and returns whether more follow.
    ///
    /// A large value moves to another node in parts. The layout is the type's own, and append-only
    /// files keep it. The receiver may save and load the value after any part, and then go on.
    fn save_part(&self, _progress: &mut Progress, _put: &mut dyn FnMut(Item<'_>)) -> bool {
        false
    }

    /// Makes a value of a first part that anybody may have written.
    ///
    /// # Errors
    /// The fault of the items.
    fn load_first_part(_items: &mut Items) -> Result<Self, &'static str> {
        Err(NO_PARTS)
    }

    /// Adds a later part that anybody may have written. After an error the value is discarded.
    ///
    /// # Errors
    /// The fault of the items.
    fn load_part(&mut self, _items: &mut Items) -> Result<(), &'static str> {
        Err(NO_PARTS)
    }

    /// Shows the other keys that its commands may [reach](crate::Call::reach).
    fn linked_keys(&self, _see: &mut dyn FnMut(&[u8])) {}

    /// Adapts a copy to the key that RESTORE or COPY gives it.
    fn store_as(&mut self, _key: &[u8]) {}

    /// Asks for the memory that a command is going to read first.
    fn prefetch(&self) {}
}

const NO_PARTS: &str = "values of this type have no parts";
