//! The trait that a further type implements, and the bridge from it to the keyspace.

use super::census::Counted;
use crate::table::command::{Command, Family};
use std::fmt::Debug;
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_collections::module::{Item, Loader, LongText, Module, ModuleId, ModuleValue, Rebuild};

/// A type of values.
///
/// `Clone` serves COPY, and snapshots of values above 128 KiB. It runs under the slot's lock, so a
/// large value shares its parts with its copies.
pub(crate) trait DataType: Clone + Debug + Send + Sync + 'static {
    /// Its name in TYPE and in RDB: nine letters, digits, `-` or `_`.
    const NAME: &'static str;
    /// The versions of its layout in RDB that [`DataType::load`] reads. The first is written.
    const VERSIONS: &'static [u16];
    /// The module that has it in Redis.
    const FAMILY: &'static Family;
    /// Its commands. Their group is `Group::Module` of the family.
    const COMMANDS: &'static [Command];

    /// The bytes of its allocations. A large value estimates them from `samples` of its parts at
    /// each level, unless that is 0. Sparse parts count in full, as they do when they are saved.
    fn memory(&self, samples: usize) -> usize;

    /// As [`ModuleValue::allocated`].
    fn allocated(&self) -> usize {
        self.memory(0)
    }

    /// The approximate bytes that a loaded value allocates for one of its items.
    fn allocated_for(item: &Item<'_>) -> usize {
        item.text_len()
    }

    /// As [`ModuleValue::capture`].
    fn capture(&mut self) -> Self {
        self.clone()
    }

    /// Copies every part that it shares, so that it takes all of [`DataType::allocated`].
    fn unshare(&mut self);

    /// As [`ModuleValue::defrag`].
    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool;

    /// Shows its items in RDB, fewer than 65,536. DEBUG DIGEST hashes them too, so equal values
    /// have equal items. This runs under the slot's lock, so a large value shows [`Item::Long`].
    fn save(&self, put: &mut dyn FnMut(Item<'_>));

    /// Short commands that build it under a key. Without them, a slot migration sends one RESTORE.
    fn rebuild(&self, _key: &[u8]) -> Option<Rebuild> {
        None
    }

    /// Makes a value of items that anybody may have written. The error says what is wrong.
    fn load(version: u16, items: &mut Items) -> Result<Self, &'static str>;

    /// Asks for the memory that a command is going to read first.
    fn prefetch(&self) {}
}

/// The items of a value in RDB that are still to be read.
pub(crate) struct Items(std::vec::IntoIter<Item<'static>>);

/// A string item.
pub(crate) enum Text {
    Whole(Vec<u8>),
    Long(LongText),
}

const WRONG_ITEM: &str = "an item of a module's value is missing, or has another type";

impl Items {
    pub(crate) fn unsigned(&mut self) -> Result<u64, &'static str> {
        match self.0.next() {
            Some(Item::Unsigned(number)) => Ok(number),
            _ => Err(WRONG_ITEM),
        }
    }

    pub(crate) fn double(&mut self) -> Result<f64, &'static str> {
        match self.0.next() {
            Some(Item::Double(number)) => Ok(number),
            _ => Err(WRONG_ITEM),
        }
    }

    pub(crate) fn text(&mut self) -> Result<Text, &'static str> {
        match self.0.next() {
            Some(Item::Text(text)) => Ok(Text::Whole(text.into_owned())),
            Some(Item::Long(text)) => Ok(Text::Long(text)),
            _ => Err(WRONG_ITEM),
        }
    }
}

/// A type, as the engine lists it.
pub(crate) struct Registered {
    pub(crate) name: &'static str,
    pub(crate) family: &'static Family,
    pub(crate) commands: &'static [Command],
    pub(crate) loader: Loader,
    pub(crate) allocated_for: fn(&Item<'_>) -> usize,
}

impl Registered {
    pub(super) const fn of<T: DataType>() -> Registered {
        let reads = |id: ModuleId| T::VERSIONS.iter().any(|&it| ModuleId::new(T::NAME, it) == id);
        let loader = Loader { reads, load: load::<T> };
        Registered {
            name: T::NAME,
            family: T::FAMILY,
            commands: T::COMMANDS,
            loader,
            allocated_for: T::allocated_for,
        }
    }
}

fn load<T: DataType>(version: u16, items: Vec<Item<'static>>) -> Result<Module, &'static str> {
    let mut items = Items(items.into_iter());
    let value = T::load(version, &mut items)?;
    match items.0.next() {
        None => Ok(Stored::module(value)),
        Some(_) => Err("a module's value has too many items"),
    }
}

/// A value in the keyspace.
#[derive(Debug)]
pub(super) struct Stored<T: DataType>(pub(super) T, Counted<T>);

impl<T: DataType> Stored<T> {
    pub(super) fn module(value: T) -> Module {
        Module::new(Stored(value, Counted::new()))
    }
}

/// The value in `module`; `None`: it is of another type.
pub(crate) fn value_of<T: DataType>(module: &Module) -> Option<&T> {
    module.get::<Stored<T>>().map(|stored| &stored.0)
}

impl<T: DataType> ModuleValue for Stored<T> {
    fn type_name(&self) -> &'static str {
        T::NAME
    }

    fn id(&self) -> ModuleId {
        const { ModuleId::new(T::NAME, T::VERSIONS[0]) }
    }

    fn memory(&self, samples: usize) -> usize {
        self.0.memory(samples)
    }

    fn allocated(&self) -> usize {
        self.0.allocated()
    }

    fn unshare(&mut self) {
        self.0.unshare();
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        self.0.defrag(cursor, defrag)
    }

    fn copy(&self) -> Module {
        Stored::module(self.0.clone())
    }

    fn capture(&mut self) -> Module {
        Stored::module(self.0.capture())
    }

    fn save(&self, put: &mut dyn FnMut(Item<'_>)) {
        self.0.save(put);
    }

    fn rebuild(&self, key: &[u8]) -> Option<Rebuild> {
        self.0.rebuild(key)
    }

    fn prefetch(&self) {
        self.0.prefetch();
    }
}
