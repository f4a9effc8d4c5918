//! A small hash whose field names are shared with other hashes (`names.rs`).
//!
//! It is a listpack with the number of the list of names, and then only the values. Clients and
//! files see an ordinary listpack.

use super::FieldRef;
use super::names::Names;
use crate::listpack::{Element, Listpack, Position};

/// The values of a hash with shared names. It has at least one field.
#[derive(Clone)]
pub struct Shared(pub(super) Listpack);

impl Shared {
    /// A hash of these fields, if their names are shared. The values are short.
    pub(super) fn of<'a>(
        fields: impl Iterator<Item = (Element<'a>, Element<'a>)> + Clone,
    ) -> Option<Shared> {
        let names = Names::find(fields.clone().map(|(name, _)| name))?;
        let id = std::iter::once(Element::Integer(names.id().into()));
        Listpack::of(id.chain(fields.map(|(_, value)| value))).map(Shared)
    }

    #[inline]
    fn id_position(&self) -> Position {
        self.0.first().expect("it begins with the number of its names")
    }

    #[inline]
    fn names(&self) -> &'static Names {
        match self.0.get(self.id_position()) {
            Element::Integer(id) => Names::with_id(id as u16),
            Element::Bytes(_) => unreachable!("it begins with the number of its names"),
        }
    }

    /// The number of fields.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.0.len() - 1
    }

    /// The place of the value of field number `index`, which exists.
    #[inline]
    fn value_at(&self, index: usize) -> Position {
        let mut elements = self.0.iter();
        elements.skip_elements(1 + index);
        elements.place().expect("each name has a value")
    }

    /// The place of a field's value.
    #[inline]
    pub(super) fn find(&self, name: &[u8]) -> Option<Position> {
        self.names().position(name).map(|index| self.value_at(index))
    }

    /// The fields in their order.
    #[inline]
    pub(super) fn fields(&self) -> impl Iterator<Item = FieldRef<'_>> + Clone {
        let mut values = self.0.iter();
        values.skip_elements(1);
        self.names().iter().zip(values).map(|(name, value)| FieldRef { name, value, expiry: None })
    }

    /// Adds a field that is not there. False: the names would not be shared, and nothing changed.
    pub(super) fn try_add(&mut self, name: &[u8], value: &[u8]) -> bool {
        let Some(names) = Names::find(self.names().iter().chain([Element::Bytes(name)])) else {
            return false;
        };
        self.0.push(value);
        self.0.replace_integer(self.id_position(), names.id().into());
        true
    }

    /// Removes a field that is there. False: as for [`Shared::try_add`].
    pub(super) fn try_remove(&mut self, name: &[u8]) -> bool {
        let others = self.names().iter().filter(|other| *other != Element::Bytes(name));
        let Some((names, value)) = Names::find(others).zip(self.find(name)) else { return false };
        self.0.remove(value);
        self.0.replace_integer(self.id_position(), names.id().into());
        true
    }

    /// Names and values by turns.
    pub(super) fn to_listpack(&self) -> Listpack {
        let elements = self.fields().flat_map(|field| [field.name, field.value]);
        Listpack::of(elements).expect("room was left for the names")
    }
}
