//! The drivers of replication: a replica's receiver, the streams to replicas, and FAILOVER. A
//! primary sends from the replica's connection (`io/sender.rs`).
//!
//! The protocol itself is in the crate `replication`.

pub(crate) mod failover;
pub(crate) mod modules;
pub(crate) mod receiver;
pub(crate) mod role;
pub(crate) mod stream;
