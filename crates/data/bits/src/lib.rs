//! Operations on the bits of byte slices, for bitmaps and the registers of HyperLogLogs.
//!
//! Deliberately not here: keys, commands and replies (`tessera-types`).

pub mod simd;
pub mod words;
