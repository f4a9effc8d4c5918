//! All commands, by family: each module has its handlers and a `COMMANDS` table beside them.
//!
//! Adding a command is one entry in such a table. Subcommands stand in their parent's entry.

mod admin_port;
pub(crate) mod cluster;
mod connection;
mod function;
pub(crate) mod generic;
pub(crate) mod index;
mod peer;
mod pubsub;
mod renamed;
mod scripting;
mod search;
mod sentinel;
mod series;
mod server;
mod transaction;

pub(crate) use generic::payload_of;
pub use generic::wait::{WITHOUT_AOF, reply_to_wait};
pub use index::{all, count, find, may_carry_secrets};
pub(crate) use index::{counted, entry, entry_named, find_named, full_name, joined_name, name_of};
pub(crate) use pubsub::confirm;
pub(crate) use renamed::Renamed;
pub use renamed::check_renamed;
pub(crate) use server::acl::UserQuery;
pub(crate) use server::config as server_config;
pub use server::info::human as human_bytes;
pub(crate) use server::info::key_sizes;
pub(crate) use server::latency::times;
pub use server::mode_name;
