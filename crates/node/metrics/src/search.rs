//! The metrics of this node's search indexes.

use super::MetricValue::Whole;
use super::{Metric, Metrics};
use tessera_engine::Mode;

/// The metrics of search.
pub const SEARCH: Metrics = &[
    Metric::gauge("search_number_of_indexes", "Search indexes.", |source| {
        Whole(source.engine.search.sum(|_| 1))
    }),
    Metric::gauge("search_indexes_building", "Indexes that are being built.", |source| {
        Whole(source.engine.search.sum(|it| it.progress().is_some().into()))
    }),
    Metric::gauge("search_documents", "Documents in all indexes.", |source| {
        Whole(source.engine.search.sum(|it| it.index.len()))
    }),
    Metric::gauge("search_unlinked_vectors", "Vectors that are not in a graph yet.", |source| {
        Whole(source.engine.search.sum(|it| it.index.unlinked()))
    }),
    Metric::bytes("search_used_memory_indexes", "Bytes in all indexes.", |source| {
        Whole(source.engine.search.sum(|it| it.index.memory()))
    }),
    Metric::gauge("search_active_queries", "Search commands that run or wait here.", |source| {
        Whole(source.status.searches as u64)
    }),
    Metric::gauge("search_rebuilding", "1 while the indexes of loaded data are built.", |source| {
        Whole(source.engine.search.rebuild_progress().is_some().into())
    }),
    Metric::gauge("search_writes_waiting", "1 while writes wait for the indexes.", |source| {
        Whole(source.engine.mode().intersects(Mode::INDEXES_BEHIND).into())
    }),
];
