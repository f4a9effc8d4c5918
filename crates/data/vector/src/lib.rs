//! Vector indexes: distances, exact search and HNSW graphs.
//!
//! A [`VectorIndex`] maps 32-bit ids to vectors, and finds the ids nearest to a query. A write only
//! stores its vector. The caller's threads link it later through [`VectorIndex::work`], and queries
//! scan it until then. Every reported distance is computed from the original bytes.
//!
//! A [`SharedIndex`] holds the vectors of a vector set. It runs the same graph algorithms on memory
//! that its clones share, and links each vector at once.
//!
//! | module | what it knows |
//! | --- | --- |
//! | `simd`, `exact` | the kernels for each instruction set, and the distances that clients see |
//! | `storage` | the vectors of nodes and their 8-bit codes, but no links |
//! | `graph` | two-way links between nodes, but no vectors |
//! | `index` | ids, locks, the plan of a query, background work and saved graphs |
//! | `set` | Redis' quantizations, and deterministic changes and queries of a vector set |
//!
//! The crate starts no threads, reads no clock, and knows nothing about keys or documents.

mod exact;
mod graph;
mod index;
mod options;
mod pages;
mod set;
mod simd;
mod storage;

pub use index::{Filter, InvalidChunk, QueryError, QueryInput, VectorIndex};
pub use options::{Algorithm, Element, InvalidVector, MAX_DIMENSION, Metric, Options};
pub use set::{Quantization, Query, SharedIndex, StoredVector};
