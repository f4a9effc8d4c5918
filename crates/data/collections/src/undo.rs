//! The inverses of a collection's changes, for writes that may be rolled back.
//!
//! The owner of a value calls [`begin`] before it changes the value, and [`end`] afterward. In
//! between, every primitive change of a large form records how to take it back. Compact forms
//! record nothing, so the owner copies those.
//!
//! The recording belongs to the thread, so values have no room for it and an ordinary write only
//! tests a flag. No other large collection may be changed or cloned while it is on.

use crate::{AnyCollection, Hash, List, Set, SortedSet};
use std::any::Any;
use std::cell::{Cell, RefCell};
use tessera_memory::Scope;

/// Takes one change back. Its argument is the collection as that change left it.
pub type Inverse = Box<dyn FnOnce(&mut dyn Any) + Send>;

/// The approximate bytes of an inverse without the data that it holds.
const OVERHEAD: usize = 64;

/// The inverses of a series of changes.
#[derive(Default)]
pub struct Recording {
    /// In the order of the changes.
    pub inverses: Vec<Inverse>,
    /// The bytes that were copied or added. Removed elements take no new memory and do not count.
    pub bytes: usize,
    /// The whole value after those changes, if the next one had no inverse.
    pub whole: Option<AnyCollection>,
}

thread_local! {
    static IS_ON: Cell<bool> = const { Cell::new(false) };
    static RECORDING: RefCell<Recording> = RefCell::default();
}

/// Whether changes of this value record their inverses.
#[inline]
pub fn has_inverses(value: &AnyCollection) -> bool {
    match value {
        AnyCollection::List(list) => matches!(list, List::Quick(_)),
        AnyCollection::Set(set) => matches!(set, Set::Table(_)),
        AnyCollection::Hash(hash) => matches!(hash, Hash::Table(_)),
        AnyCollection::SortedSet(set) => matches!(set, SortedSet::Tree(_)),
        AnyCollection::Stream(_) | AnyCollection::Module(_) => true,
    }
}

/// Begins a recording, which appends to `inverses`.
#[inline]
pub fn begin(inverses: Vec<Inverse>) {
    debug_assert!(!is_on(), "one value is changed at a time");
    RECORDING.with_borrow_mut(|recording| recording.inverses = inverses);
    IS_ON.set(true);
}

/// Ends the recording.
#[inline]
pub fn end() -> Recording {
    IS_ON.set(false);
    RECORDING.take()
}

/// Whether a change must record its inverse.
#[inline]
pub fn is_on() -> bool {
    IS_ON.get()
}

/// Records the inverse of a change of a `T` that has copied or added `bytes`.
#[inline(never)]
pub fn record<T: Any>(bytes: usize, inverse: impl FnOnce(&mut T) + Send + 'static) {
    push(OVERHEAD + bytes, erase(inverse));
}

/// Records the inverse of a removal from a `T`.
#[inline(never)]
pub(crate) fn record_removal<T: Any>(inverse: impl FnOnce(&mut T) + Send + 'static) {
    push(0, erase(inverse));
}

/// Records a copy of the whole value, which counts as `bytes`. Later changes need no inverses.
#[cold]
pub fn record_whole(bytes: usize, copy: impl FnOnce() -> AnyCollection) {
    IS_ON.set(false);
    let whole = copy();
    RECORDING.with_borrow_mut(|recording| {
        recording.whole = Some(whole);
        recording.bytes += bytes;
    });
}

fn erase<T: Any>(inverse: impl FnOnce(&mut T) + Send + 'static) -> Inverse {
    Box::new(|value| inverse(value.downcast_mut().expect("an inverse gets its own type")))
}

fn push(bytes: usize, inverse: Inverse) {
    debug_assert!(is_on(), "the caller has asked");
    let _scope = Scope::working();
    RECORDING.with_borrow_mut(|recording| {
        recording.inverses.push(inverse);
        recording.bytes += bytes;
    });
}
