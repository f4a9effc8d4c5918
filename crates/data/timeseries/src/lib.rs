//! Time series, their commands and label queries.
//!
//! A series has samples in chunks, labels, and links to other keys: the compaction rules that it
//! feeds, or the source that feeds it. A link is live only while both ends name each other. It is
//! kept while the other key is missing, because moves and restores bring keys one by one.
//!
//! A [`Query`] selects series by their labels. It names candidates from an index of the whole
//! process, and merges the [`FoundSeries`]s that the shards collect.
//!
//! Options may stand in any order. As in Redis, unknown words are ignored.
//!
//! Deliberately not here: visiting slots and shards for a query, which the engine does.

mod aggregate;
mod chunks;
mod commands;
mod index;
mod labels;
mod number;
mod packed;
mod query;
mod range;
mod rule;
mod saved;
mod series;

pub use commands::renamed;
pub use query::{FoundSeries, Query};
pub use series::Series;

/// The name of a key.
type Name = triomphe::Arc<[u8]>;

/// A value at a time in ms.
#[derive(Clone, Copy, Default, Debug)]
struct Sample {
    time: u64,
    value: f64,
}
