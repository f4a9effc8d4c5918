//! The bridge from a [`DataType`] to the keyspace, which knows values only as a [`Module`].

use crate::{Command, Counts, DataType, undo};
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_collections::module::{
    Item, Items, Loader, Module, ModuleId, ModuleValue, Progress, Rebuild,
};

/// The command that carries a part: `RESTORE-PART key type FIRST|NEXT items`.
pub const RESTORE_PART: &str = "RESTORE-PART";

/// A [`DataType`] as plain data.
#[derive(Clone, Copy)]
pub struct Type {
    /// As [`DataType::NAME`].
    pub name: &'static str,
    /// As [`DataType::COMMANDS`].
    pub commands: &'static [Command],
    /// As [`DataType::HAS_PARTS`].
    pub has_parts: bool,
    /// As [`DataType::HAS_LINKS`].
    pub has_links: bool,
    /// The way from a file to a value.
    pub loader: Loader,
    /// As [`DataType::allocated_for`].
    pub allocated_for: fn(&Item<'_>) -> usize,
    /// As [`DataType::counts`].
    pub counts: fn() -> &'static Counts,
    /// Makes a value of the packed items of its first part.
    pub load_first_part: fn(&[u8]) -> Result<Module, &'static str>,
    /// Adds the packed items of a later part. An error leaves the value as it was.
    pub load_part: fn(&mut Module, &[u8]) -> Result<(), &'static str>,
}

impl Type {
    /// The description of `T`.
    pub const fn of<T: DataType>() -> Type {
        Type {
            name: T::NAME,
            commands: T::COMMANDS,
            has_parts: T::HAS_PARTS,
            has_links: T::HAS_LINKS,
            loader: Loader { reads: reads::<T>, load: load::<T> },
            allocated_for: T::allocated_for,
            counts: T::counts,
            load_first_part: load_first_part::<T>,
            load_part: load_part::<T>,
        }
    }
}

fn reads<T: DataType>(id: ModuleId) -> bool {
    let without_version = |id: ModuleId| id.0 - u64::from(id.version());
    without_version(id) == without_version(T::ID) && T::VERSIONS.contains(&id.version())
}

fn load<T: DataType>(version: u16, mut items: Items) -> Result<Module, &'static str> {
    let value = T::load(version, &mut items)?;
    check_end(&items)?;
    Ok(module_of(value))
}

fn load_first_part<T: DataType>(packed: &[u8]) -> Result<Module, &'static str> {
    let mut items = Items::of_packed(packed.to_vec());
    let value = T::load_first_part(&mut items)?;
    check_end(&items)?;
    Ok(module_of(value))
}

fn load_part<T: DataType>(module: &mut Module, packed: &[u8]) -> Result<(), &'static str> {
    let mut items = Items::of_packed(packed.to_vec());
    let value = value_mut::<T>(module).ok_or("the value has another type")?;
    undo::record_copy(value);
    if T::HAS_ATOMIC_PARTS {
        return value.load_part(&mut items);
    }
    let mut extended = value.clone();
    extended.load_part(&mut items)?;
    check_end(&items)?;
    *value = extended;
    Ok(())
}

fn check_end(items: &Items) -> Result<(), &'static str> {
    if items.is_empty() { Ok(()) } else { Err("a module's value has too many items") }
}

/// A value in the keyspace. It is counted until it is dropped.
#[derive(Debug)]
struct Stored<T: DataType>(T);

/// Wraps a value for the keyspace.
pub fn module_of<T: DataType>(value: T) -> Module {
    T::counts().count_made();
    Module::new(Stored(value))
}

/// The value in `module`; `None`: it is of another type.
#[inline]
pub fn value_of<T: DataType>(module: &Module) -> Option<&T> {
    module.get::<Stored<T>>().map(|stored| &stored.0)
}

/// As [`value_of`], to be changed.
#[inline]
pub(crate) fn value_mut<T: DataType>(module: &mut Module) -> Option<&mut T> {
    module.get_mut::<Stored<T>>().map(|stored| &mut stored.0)
}

impl<T: DataType> Drop for Stored<T> {
    fn drop(&mut self) {
        T::counts().count_dropped();
    }
}

impl<T: DataType> ModuleValue for Stored<T> {
    fn type_name(&self) -> &'static str {
        T::NAME
    }

    fn id(&self) -> ModuleId {
        self.0.id()
    }

    fn encoding(&self) -> &'static str {
        T::ENCODING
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
        module_of(self.0.clone())
    }

    fn capture(&mut self) -> Module {
        module_of(self.0.capture())
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        self.0.save(progress, put)
    }

    fn digest(&self, put: &mut dyn FnMut(Item<'_>)) {
        self.0.digest(put);
    }

    fn rebuild(&self, key: &[u8]) -> Option<Rebuild> {
        if !T::HAS_PARTS {
            return self.0.rebuild(key);
        }
        let value = self.0.clone();
        let next = move |progress: &mut Progress, packed: &mut Vec<u8>| {
            value.save_part(progress, &mut |item| item.pack(packed))
        };
        Some(part_commands(key, T::NAME, Box::new(next)))
    }

    fn linked_keys(&self, see: &mut dyn FnMut(&[u8])) {
        self.0.linked_keys(see);
    }

    fn store_as(&mut self, key: &[u8]) {
        self.0.store_as(key);
    }

    fn prefetch(&self) {
        self.0.prefetch();
    }
}

/// Packs the next part, and returns whether more follow.
type NextPart = Box<dyn Fn(&mut Progress, &mut Vec<u8>) -> bool + Send>;

fn part_commands(key: &[u8], name: &'static str, next: NextPart) -> Rebuild {
    let key = key.to_vec();
    let mut progress = Progress::default();
    let mut place = Some("FIRST");
    Box::new(std::iter::from_fn(move || {
        let word = place?;
        let mut packed = Vec::new();
        place = next(&mut progress, &mut packed).then_some("NEXT");
        Some(vec![RESTORE_PART.into(), key.clone(), name.into(), word.into(), packed])
    }))
}
