//! The drivers of replication: a primary's sender, a replica's receiver, and FAILOVER.
//!
//! The protocol itself is in the crate `replication`.

pub(crate) mod failover;
mod modules;
pub(crate) mod receiver;
pub(crate) mod role;
pub(crate) mod sender;
pub(crate) mod stream;
