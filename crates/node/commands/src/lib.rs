//! The generic, connection, scripting, server and cluster commands, and the whole command table.
//!
//! Each family has its handlers and a `COMMANDS` table beside them. [`install`] joins these tables
//! with those of `tessera-types`, and returns the handlers that an engine needs.
//!
//! A new command is one entry in such a table, and a subcommand stands in its parent's entry.
//! `rights` says what it does with keys that it does not name, and `hides_if` keeps secrets out of
//! logs and MONITOR. Its complexity text affects how it is timed (`CommandEntry::costs`). It also
//! needs a call in `testkit/src/calls.rs`. The tests of all commands are in this crate's `tests/`.
//!
//! The numbers of INFO come from `tessera-metrics`, and its text from `server/info/sections.rs`.
//!
//! Deliberately not here: checks that all commands share, locks and the log (`tessera-engine`).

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
