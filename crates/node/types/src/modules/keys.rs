//! The way of handlers to the values of their type.

use super::ModuleType;
use std::marker::PhantomData;
use std::sync::atomic::Ordering::Relaxed;
use tessera_collections::module::Module;
use tessera_collections::undo;
use tessera_datatype::{DataType, module_of, value_of};
use tessera_engine::{Cx, Db, FoundAs, Key};
use tessera_store::taken_by_thread;
use tessera_table::{Done, Fail};

const CHECKED: &str = "the type was checked when it was found";
/// A large value shares all but about this many bytes with its copy.
const UNSHARED: usize = 64 << 10;

/// A key whose value is a `T`.
pub(super) struct Held<'g, 'k, T>(FoundAs<'g, 'k, Module>, PhantomData<T>);

impl<'g, 'k, T: DataType> Held<'g, 'k, T> {
    #[inline]
    fn of(found: FoundAs<'g, 'k, Module>) -> Result<Held<'g, 'k, T>, Fail> {
        let is_of_type = value_of::<T>(&found.get()).is_some();
        if is_of_type { Ok(Held(found, PhantomData)) } else { Err(Fail::WrongType) }
    }

    /// Reads the value.
    #[inline]
    pub(super) fn with<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(value_of(&self.0.get()).expect(CHECKED))
    }

    /// Changes the value. WATCH and snapshots count that as a change, so a command that may change
    /// nothing looks first. The handler then calls [`Cx::changed`].
    ///
    /// `linked` is the memory that `edit` adds to the value without allocating it.
    #[inline]
    pub(super) fn edit<R>(&mut self, linked: usize, edit: impl FnOnce(&mut T) -> R) -> R {
        self.edit_with_inverse(linked, |value| {
            if undo::is_on() {
                record_copy(value);
            }
            edit(value)
        })
    }

    /// As [`Held::edit`], but `edit` itself calls [`record_inverse`] or [`record_copy`] if
    /// [`undo::is_on`].
    #[inline]
    pub(super) fn edit_with_inverse<R>(
        &mut self,
        linked: usize,
        edit: impl FnOnce(&mut T) -> R,
    ) -> R {
        edit_counted(&mut self.0, linked, |module| edit(value_mut(module)))
    }

    /// Deletes the key.
    pub(super) fn delete(self) {
        self.0.delete();
    }
}

#[inline]
fn value_mut<T: DataType>(module: &mut Module) -> &mut T {
    tessera_datatype::value_mut(module).expect(CHECKED)
}

/// Changes a value of any type, as [`Held::edit`] does.
#[inline]
pub(super) fn edit_module(found: &mut FoundAs<'_, '_, Module>, edit: impl FnOnce(&mut Module)) {
    edit_counted(found, 0, |module| {
        if undo::is_on() {
            undo::record_whole(module.value().memory(1).min(UNSHARED), || module.clone().into());
        }
        edit(module);
    });
}

/// Changes a value, and counts the memory that this leaves to the copies of snapshots.
#[inline]
fn edit_counted<R>(
    found: &mut FoundAs<'_, '_, Module>,
    linked: usize,
    edit: impl FnOnce(&mut Module) -> R,
) -> R {
    let mut module = found.edit();
    let before = module.has_copies().then(|| memory_outside(&module));
    let result = edit(&mut module);
    if let Some(before) = before {
        let kept = memory_outside(&module) - before + linked as i64;
        module.count_old_parts(kept.max(0) as usize);
    }
    result
}

/// This thread's memory without the value's. A change raises it by the parts that it replaces and
/// cannot free, because a copy shares them.
#[cold]
fn memory_outside(module: &Module) -> i64 {
    taken_by_thread() - module.value().memory(1) as i64
}

/// As [`undo::record`].
pub(super) fn record_inverse<T: DataType>(
    bytes: usize,
    inverse: impl FnOnce(&mut T) + Send + 'static,
) {
    undo::record(bytes, |module: &mut Module| inverse(value_mut(module)));
}

/// Records a copy of a value before a change that has no inverse.
pub(super) fn record_copy<T: DataType>(value: &T) {
    undo::record_whole(value.memory(1).min(UNSHARED), || module_of(value.clone()).into());
}

/// The value of a key that is to be read. Another type is [`Fail::WrongType`].
#[inline]
pub(super) fn read<'g, 'w, 'k: 'g, T: DataType>(
    db: &'g mut Db<'w, 'k>,
    key: Key<'_>,
) -> Result<Option<Held<'g, 'w, T>>, Fail> {
    db.read_as(key)?.map(Held::of).transpose()
}

/// The value of a key that is to be changed. Another type is [`Fail::WrongType`].
#[inline]
pub(super) fn find<'g, 'w, 'k: 'g, T: DataType>(
    db: &'g mut Db<'w, 'k>,
    key: Key<'_>,
) -> Result<Option<Held<'g, 'w, T>>, Fail> {
    db.find_as(key)?.map(Held::of).transpose()
}

/// Gives a value to a key that has none, and sends the event `new`. It fails while a replica lacks
/// its type. No key has such a value then, so the command has changed nothing yet.
pub(super) fn create<T: DataType>(
    db: &mut Db<'_, '_>,
    cx: &Cx<'_>,
    key: Key<'_>,
    value: T,
) -> Done {
    check_replicas(cx, T::NAME)?;
    create_module(db, cx, key, module_of(value));
    Ok(())
}

/// As [`create`], for a value of any type. [`check_replicas`] comes before the value is made,
/// because any value that the census has counted disconnects such a replica.
pub(super) fn create_module(db: &mut Db<'_, '_>, cx: &Cx<'_>, key: Key<'_>, value: Module) {
    db.put(key, value);
    cx.notify_new(key.bytes);
}

/// Fails if a replica would miss a new value of the named type. Writes that other nodes have made
/// already cannot be refused: the server disconnects such a replica then.
pub fn check_replicas(cx: &Cx<'_>, name: &str) -> Done {
    let is_decided = cx.session.is_primary
        || cx.session.remote.as_ref().is_some_and(|remote| remote.ending.is_some());
    if is_decided || cx.engine.replicas_lacking[ModuleType::named(name).index()].load(Relaxed) == 0
    {
        return Ok(());
    }
    Err(Fail::text(format!(
        "NOREPLICAS A replica may lack this data type ({name}). Upgrade it, or set \
         replicas-have-modules if it has that module."
    )))
}
