//! The way back from a write that may be rolled back, such as one of a transaction across shards.
//!
//! [`Held::edit`](crate::Held::edit) keeps a clone of the value. A type can record the inverse of
//! each change instead, so that the change copies none of the parts that a clone would share.

use crate::{DataType, module_of, value_mut};
use tessera_collections::module::Module;
use tessera_collections::undo;
pub use tessera_collections::undo::is_on;

/// A large value shares all but about this many bytes with its copy.
const UNSHARED: usize = 64 << 10;

/// Records the inverse of a change that copies or adds `bytes`. The inverse gets the value as that
/// change has left it. Call this only while [`is_on`].
pub fn record_inverse<T: DataType>(bytes: usize, inverse: impl FnOnce(&mut T) + Send + 'static) {
    undo::record(bytes, |module: &mut Module| {
        inverse(value_mut(module).expect("an inverse gets its own type"));
    });
}

/// Records a copy of a value before a change that has no inverse, if the write may be rolled back.
#[inline]
pub fn record_copy<T: DataType>(value: &T) {
    if is_on() {
        undo::record_whole(value.memory(1).min(UNSHARED), || module_of(value.clone()).into());
    }
}
