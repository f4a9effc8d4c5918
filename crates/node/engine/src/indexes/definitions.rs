//! The catalog of this node, and the vector graphs that snapshots have beside it.

use super::Indexes;
use super::instance::{Graphs, Instance};
use serde_bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use tessera_index::GraphCursor;
use tessera_peer::search::{self as wire, Holdings};
use tessera_search::Catalog;
use tessera_slot::Millis;

/// A cluster drops its indexes when all shards are flushed within so many milliseconds.
const FLUSH_WINDOW: u64 = 60_000;

/// The catalog, and what has come with it.
#[derive(Default)]
pub(crate) struct Definitions {
    pub(crate) catalog: Arc<Catalog>,
    /// When database 0 of this shard was last flushed, and the catalog's highest version then.
    pub(crate) flushed: Option<(Millis, u64)>,
    /// The catalog has come with loaded data, and its indexes have not been made yet. These are the
    /// saved graphs, by index.
    pub(crate) loaded: Option<BTreeMap<Vec<u8>, Graphs>>,
}

impl Definitions {
    pub(crate) fn awaits_rebuild(&self) -> bool {
        self.loaded.is_some() && self.catalog.indexes().next().is_some()
    }

    /// The saved graphs of an index; `None`: it has not come with loaded data.
    pub(crate) fn loaded_graphs(&self, name: &[u8]) -> Option<Graphs> {
        Some(self.loaded.as_ref()?.get(name).cloned().unwrap_or_default())
    }

    /// The indexes of this catalog exist now.
    pub(crate) fn note_indexed(&mut self, catalog: &Arc<Catalog>) {
        if Arc::ptr_eq(catalog, &self.catalog) {
            self.loaded = None;
        }
    }

    pub(crate) fn apply(&mut self, changes: Catalog) {
        Arc::make_mut(&mut self.catalog).apply(changes);
    }
}

impl Indexes {
    /// The definitions, aliases and options that this node knows.
    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.definitions.lock().catalog)
    }

    /// A checksum of the catalog.
    pub fn digest(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&self.catalog().encode())
    }

    /// The catalog for a snapshot, unless it is empty.
    pub fn note(&self) -> Option<Vec<u8>> {
        let catalog = self.catalog();
        (!catalog.is_empty()).then(|| catalog.encode())
    }

    /// Forgets all definitions, since the data is being replaced.
    pub fn clear(&self) {
        *self.definitions.lock() = Definitions::default();
    }

    /// The highest version that a recent flush of this shard has covered, if that has an index.
    pub fn recent_flush(&self, now: Millis) -> Option<u64> {
        let mut definitions = self.definitions.lock();
        let (at, version) = definitions.flushed?;
        let counts = now.0.abs_diff(at.0) <= FLUSH_WINDOW
            && !definitions.catalog.dropping_up_to(version).is_empty();
        if !counts {
            definitions.flushed = None;
        }
        counts.then_some(version)
    }

    /// This node's catalog, as a coordinator sees it.
    pub fn holdings(&self, now: Millis) -> Holdings {
        Holdings { catalog: Catalog::clone(&self.catalog()), flushed: self.recent_flush(now) }
    }

    /// The graphs of the present indexes, for a snapshot.
    pub fn graphs(&self) -> SavedGraphs {
        let waiting = self.definitions.lock().loaded.clone().unwrap_or_default();
        let mut sources: Vec<_> =
            waiting.into_iter().map(|(name, it)| (name, GraphSource::Loaded(it, 0))).collect();
        for (name, instance) in &self.current.load().instances {
            let source = match instance.loaded_graphs() {
                Some(graphs) => GraphSource::Loaded(graphs, 0),
                None => GraphSource::Index(Arc::clone(instance), GraphCursor::default()),
            };
            sources.push((name.clone(), source));
        }
        SavedGraphs(sources)
    }
}

/// The vector graphs that a snapshot has yet to write. They need not agree with its keys: a vector
/// that has changed is linked again after the load.
pub struct SavedGraphs(Vec<(Vec<u8>, GraphSource)>);

enum GraphSource {
    Loaded(Graphs, usize),
    Index(Arc<Instance>, GraphCursor),
}

impl Iterator for SavedGraphs {
    /// The value of an auxiliary field: postcard of the index's name and a chunk.
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            let (name, source) = self.0.last_mut()?;
            let chunk = match source {
                GraphSource::Loaded(graphs, next) => {
                    *next += 1;
                    graphs.get(*next - 1).cloned()
                }
                GraphSource::Index(instance, cursor) => instance.index.save_graphs(cursor),
            };
            if let Some(chunk) = chunk {
                return Some(wire::to_bytes(&(Bytes::new(name), Bytes::new(&chunk))));
            }
            self.0.pop();
        }
    }
}
