//! A key that a write has looked up. The write can read and change it without further lookups.

use crate::{DataType, Error, undo, value_mut, value_of};
use std::marker::PhantomData;
use tessera_collections::module::Module;

const CHECKED: &str = "the type was checked when the key was found";

/// A key's value, as a [`Host`](crate::Host) lends it. Handlers use it through [`Held`].
pub trait Found {
    /// Shows the value.
    fn look(&self, see: &mut dyn FnMut(&Module));

    /// Lets `change` have the value, and sets [`undo::is_on`] if the write may be rolled back.
    /// `linked` is as in [`Held::edit`].
    fn change(&mut self, linked: usize, change: &mut dyn FnMut(&mut Module));
}

/// A key whose value is a `T`.
pub struct Held<'a, T>(&'a mut dyn Found, PhantomData<T>);

impl<'a, T: DataType> Held<'a, T> {
    #[inline]
    pub(crate) fn of(found: &'a mut dyn Found) -> Result<Held<'a, T>, Error> {
        let mut is_of_type = false;
        found.look(&mut |module| is_of_type = value_of::<T>(module).is_some());
        if is_of_type { Ok(Held(found, PhantomData)) } else { Err(Error::WrongType) }
    }

    /// Reads the value.
    #[inline]
    pub fn with<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        let (mut read, mut result) = (Some(read), None);
        self.0.look(&mut |module| result = read.take().zip(value_of(module)).map(call));
        result.expect(CHECKED)
    }

    /// Changes the value. WATCH and snapshots count that as a change, so a command that may change
    /// nothing reads first. The handler also calls [`Context::changed`](crate::Context::changed).
    ///
    /// `linked` is the memory that `edit` adds to the value without allocating it.
    #[inline]
    pub fn edit<R>(&mut self, linked: usize, edit: impl FnOnce(&mut T) -> R) -> R {
        self.edit_with_inverse(linked, |value| {
            undo::record_copy(value);
            edit(value)
        })
    }

    /// As [`Held::edit`], but `edit` itself records the way back with the functions of [`undo`].
    #[inline]
    pub fn edit_with_inverse<R>(&mut self, linked: usize, edit: impl FnOnce(&mut T) -> R) -> R {
        let (mut edit, mut result) = (Some(edit), None);
        self.0.change(linked, &mut |module| result = edit.take().zip(value_mut(module)).map(call));
        result.expect(CHECKED)
    }
}

#[inline]
fn call<V, R>((function, value): (impl FnOnce(V) -> R, V)) -> R {
    function(value)
}
