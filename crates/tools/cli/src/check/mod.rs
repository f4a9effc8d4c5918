//! Checking data files, as `redis-check-aof` and `redis-check-rdb` do, to whose names these respond
//! too.
//!
//! Deliberately not here: what is right and wrong (`rdb`, `persist`).

pub mod aof;
pub mod backup;
pub mod rdb;
