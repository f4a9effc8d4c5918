//! The index: vectors by id, and queries for the nearest.

use std::collections::BTreeMap;

use parking_lot::RwLock;

use crate::options::{InvalidVector, Options};

/// The ids that a query may return. Its methods are called with the index locked for reading, so
/// they must not call the index, or wait for a thread that does.
pub trait Filter {
    /// Whether `id` may be returned.
    fn contains(&self, id: u32) -> bool;
    /// About how many ids there are. It only decides between a scan and the graph.
    fn count(&self) -> usize;
    /// All ids, in any order. Those that `contains` denies are skipped.
    fn ids(&self) -> Box<dyn Iterator<Item = u32> + '_>;
}

/// What all queries have in common.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    /// The bytes of one vector.
    pub query: &'a [u8],
    /// `None` admits all ids.
    pub filter: Option<&'a dyn Filter>,
    /// Polled during the query, which ends when it returns true.
    pub stop: &'a dyn Fn() -> bool,
}

/// Why a query has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The query is not a vector of this index.
    #[error("query {0}")]
    Invalid(#[from] InvalidVector),
    /// `stop` returned true.
    #[error("the query was stopped")]
    Stopped,
}

/// A chunk is damaged, or comes from another kind of index. It has been ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the saved vector graph is damaged or belongs to another index")]
pub struct InvalidChunk;

/// Vectors by id. All methods may be called from many threads at once.
pub struct VectorIndex {
    options: Options,
    vectors: RwLock<BTreeMap<u32, Vec<u8>>>,
}

impl VectorIndex {
    /// An empty index.
    pub fn new(options: Options, _seed: u64) -> Self {
        VectorIndex { options, vectors: RwLock::default() }
    }

    /// Replaces the vectors of `id` by one or more, back to back. An error changes nothing.
    pub fn set(&self, id: u32, vectors: &[u8]) -> Result<(), InvalidVector> {
        vectors.chunks(self.options.vector_size()).try_for_each(|v| self.options.validate(v))?;
        if vectors.is_empty() {
            self.remove(id);
        } else {
            self.vectors.write().insert(id, vectors.to_vec());
        }
        Ok(())
    }

    /// Removes the vectors of `id`, if it has any.
    pub fn remove(&self, id: u32) {
        self.vectors.write().remove(&id);
    }

    /// The ids that have vectors.
    pub fn len(&self) -> usize {
        self.vectors.read().len()
    }

    /// Whether no id has a vector.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes in use.
    pub fn memory(&self) -> usize {
        self.len() * self.options.vector_size()
    }

    /// The vectors that wait for `work`.
    pub fn unlinked(&self) -> usize {
        0
    }

    /// Does one step of background work. Returns false if there was none.
    pub fn work(&self) -> bool {
        false
    }

    /// The distance from `query` to the nearest vector of `id`.
    pub fn distance(&self, id: u32, query: &[u8]) -> Option<f64> {
        self.options.distance(query, self.vectors.read().get(&id)?)
    }

    /// The `k` nearest ids and all that tie with the last, by ascending distance and id.
    pub fn nearest(
        &self,
        search: Search<'_>,
        k: usize,
        _ef: Option<usize>,
    ) -> Result<Vec<(u32, f64)>, QueryError> {
        let mut found = self.within(search, f64::INFINITY, None)?;
        let last = found[..k.min(found.len())].last().map(|hit| hit.1);
        found.retain(|hit| Some(hit.1) <= last);
        Ok(found)
    }

    /// The ids at a distance of at most `radius`, by ascending distance and id.
    pub fn within(
        &self,
        search: Search<'_>,
        radius: f64,
        _epsilon: Option<f64>,
    ) -> Result<Vec<(u32, f64)>, QueryError> {
        self.options.validate(search.query)?;
        let mut found = Vec::new();
        for (&id, vectors) in self.vectors.read().iter() {
            if (search.stop)() {
                return Err(QueryError::Stopped);
            }
            if search.filter.is_none_or(|filter| filter.contains(id)) {
                let distance = self.options.distance(search.query, vectors);
                found.extend(distance.filter(|&d| d <= radius).map(|d| (id, d)));
            }
        }
        found.sort_by(|a, b| a.1.total_cmp(&b.1));
        Ok(found)
    }

    /// The chunk of the graph at `cursor` (0 at first) and the next cursor, or `None` at the end.
    pub fn save(&self, _cursor: u32) -> Option<(Vec<u8>, u32)> {
        None
    }

    /// Takes a saved chunk. Linking pauses until `finish_restoring`.
    pub fn restore(&self, _chunk: &[u8]) -> Result<(), InvalidChunk> {
        Err(InvalidChunk)
    }

    /// Gives the saved links to the vectors that have been set.
    pub fn finish_restoring(&self) {}
}
