//! Vector indexes: distances, exact search and HNSW graphs.

mod exact;
mod index;
mod options;
#[allow(dead_code, unused_imports)]
mod simd;

pub use index::{Filter, InvalidChunk, QueryError, Search, VectorIndex};
pub use options::{Algorithm, Element, InvalidVector, MAX_DIMENSION, Metric, Options};
