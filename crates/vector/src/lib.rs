//! Vector indexes: distances, exact search and HNSW graphs.
