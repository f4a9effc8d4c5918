//! Vector sets: named vectors with optional JSON attributes, searched by similarity.
//!
//! The vectors and their graph are a `SharedIndex` of `tessera-vector`, which knows them by number.
//! This crate adds the names and attributes, the saved forms and the commands.
//!
//! | module | what it knows |
//! | --- | --- |
//! | `set`, `element` | a set's parts, and how they change together |
//! | `names` | the elements in the order of their names |
//! | `projection` | the matrix of REDUCE |
//! | `saved` | the layouts of RDB and of a move in parts, and the digest |
//! | `filter` | the expressions of FILTER, and the fields of attributes |
//! | `commands` | arguments and replies |
//!
//! Every command runs to its end on the calling thread. No write uses a random number, so replicas
//! have the same graph as their primary.

mod commands;
mod element;
mod filter;
mod names;
mod projection;
mod saved;
mod set;

pub use set::VectorSet;
