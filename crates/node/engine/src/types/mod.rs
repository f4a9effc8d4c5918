//! The handlers of the data types. Each module has its `COMMANDS` table beside its handlers.
//!
//! The data structures are in the crate `collections`.

pub(crate) mod bitmap;
pub(crate) mod element_scan;
pub(crate) mod geo;
pub(crate) mod hash;
pub mod hll;
pub(crate) mod hyperloglog;
pub(crate) mod list;
pub mod modules;
pub(crate) mod repeated;
pub(crate) mod set;
pub(crate) mod simd;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod string;
