//! The vocabulary of the command table: an entry, its arguments, its syntax and its errors.
//!
//! The entries themselves stand beside their handlers, in `types/` and `commands/`.

pub(crate) mod args;
pub(crate) mod categories;
pub(crate) mod command;
pub(crate) mod container;
pub(crate) mod error;
pub(crate) mod rights;
pub(crate) mod syntax;
pub(crate) mod values;

/// The version of Redis whose commands and replies this server has: what clients that ask for a
/// version get.
pub const COMPATIBLE_VERSION: &str = "8.8.0";
