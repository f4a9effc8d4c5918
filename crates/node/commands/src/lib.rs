//! All commands, by family: each module has its handlers and a `COMMANDS` table beside them.
//!
//! Adding a command is one entry in such a table. Subcommands stand in their parent's entry.

pub(crate) mod cluster;
mod connection;
mod function;
pub(crate) mod generic;
mod peer;
mod pubsub;
mod scripting;
mod search;
mod sentinel;
mod series;
mod server;
mod tables;
mod transaction;

pub use generic::wait::{WITHOUT_AOF, reply_to_wait};
pub use server::info::human as human_bytes;
pub(crate) use server::latency::times;
pub use server::mode_name;
pub use tables::install;
