//! The inverse of a change, for writes that may be rolled back.

use crate::change::Step;
use crate::document::Edit;
use crate::node::Form;
use crate::{Change, Document, Pending, Place};
use std::ops::Range;

/// Takes one change back.
pub struct Inverse {
    place: Place,
    edit: OwnedEdit,
    /// The memory that it has copied, and that of the values that the change adds.
    pub bytes: usize,
}

enum OwnedEdit {
    Replace(Document),
    Insert(usize, Document),
    Remove(Range<usize>),
}

impl Pending<'_> {
    /// The inverse, given the document before the change. `None`: the caller must keep a copy of
    /// the document, which shares all pages that do not change.
    pub fn inverse(&self, document: &Document) -> Option<Inverse> {
        let Step::One(place, change) = &self.0 else { return None };
        let mut place = place.clone();
        let change = match change {
            Change::Delete => &Change::Remove(place.pop()? as usize),
            change => change,
        };
        let target = document.node().at(&place);
        let mut bytes = change.values().iter().map(|value| value.node().memory()).sum();
        let edit = match *change {
            Change::Replace(_) => OwnedEdit::Replace(target.to_document()),
            Change::Add(name, _) => {
                bytes += name.len();
                OwnedEdit::Remove(target.len()..target.len() + 1)
            }
            Change::Insert(at, values) => OwnedEdit::Remove(at..at + values.len()),
            Change::Remove(at) if !target.is_object() => {
                OwnedEdit::Insert(at, target.at(&[at as u32]).to_document())
            }
            _ if matches!(target.0, Form::Packed(_)) => {
                bytes += target.memory();
                OwnedEdit::Replace(target.to_document())
            }
            _ => return None,
        };
        Some(Inverse { place, edit, bytes })
    }
}

impl Inverse {
    /// Takes the change back, in the document as the change left it.
    pub fn apply(self, document: &mut Document) {
        let edit = match &self.edit {
            OwnedEdit::Replace(old) => Edit::Replace(old.node()),
            OwnedEdit::Insert(at, old) => Edit::Insert(*at, &[], old.node()),
            OwnedEdit::Remove(range) => Edit::Remove(range.clone()),
        };
        document.edit(&self.place, &edit);
    }
}
