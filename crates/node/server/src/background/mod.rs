//! Threads that work beside the clients' commands, and their share of the processor.

pub(crate) mod deferred;
pub(crate) mod defrag;
pub(crate) mod expire;
mod huge_pages;
pub(crate) mod minimum;
pub(crate) mod purge;
pub(crate) mod search;
pub(crate) mod share;
mod shared_changes;
