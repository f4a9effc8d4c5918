//! Sparse arrays and their commands.
//!
//! An array maps 64-bit indexes to strings, and has a cursor at which ARINSERT and ARRING write.
//! Its elements lie in a B+ tree whose nodes are shared between clones. So its size and the cost of
//! a range depend on the number of elements, and not on the distances between them.
//!
//! Deliberately not here: the bytes of RDB type 28, which `rdb` translates to and from items.

mod commands;
mod pattern;
mod saved;
mod tree;
mod value;

use tree::Tree;

/// The highest index. The length of an array, which is one more, still fits 64 bits.
const INDEX_MAX: u64 = u64::MAX - 1;

/// A sparse array of strings. One in the keyspace is never empty.
#[derive(Clone, Default, Debug)]
pub struct Array {
    elements: Tree,
    /// The index behind the last inserted element, or the one that ARSEEK has chosen.
    cursor: u64,
}

impl Array {
    /// The highest index in use, plus one.
    fn len(&self) -> u64 {
        self.elements.last_index().map_or(0, |last| last + 1)
    }

    /// The number of elements.
    fn count(&self) -> u64 {
        self.elements.totals().elements
    }
}
