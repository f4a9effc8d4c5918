//! Clients and work that wait: for keys, the end of a pause, the disk, or a thread without locks.

pub(crate) mod blocking;
pub(crate) mod cleanup;
pub(crate) mod deferred;
pub(crate) mod durable;
pub(crate) mod pause;
