//! Memory limits: full caches, and clients that take more than their share.

mod client_memory;
mod full_cache;
mod greedy;
