//! The command table: what is known about a command without running it.
//!
//! A [`Command`] describes one: its arity, flags, keys, ACL categories and documentation. The
//! [`index`] finds it by name and gives it a number. [`Args`] are a call's arguments, and [`Fail`]
//! is an error reply.
//!
//! A command that can get at keys that it does not name must state its [`Rights`], or its table
//! does not compile.
//!
//! Deliberately not here: handlers and the entries themselves, which stand together in
//! `tessera-types` and `tessera-commands`. So ACL rules and forwarded calls need no engine.

mod args;
mod categories;
mod command;
mod error;
pub mod index;
mod rights;
pub mod syntax;
pub mod values;

pub use args::{Args, OwnedArgs};
pub use categories::{Categories, KeyUse};
pub use command::{
    ChannelUse, Command, Family, Flags, Group, KeyPlace, Keys, Role, ScriptBy, Touches, range_end,
};
pub use error::{Done, Fail};
pub use rights::Rights;

/// The version of Redis whose commands and replies this server has: what clients that ask for a
/// version get.
pub const COMPATIBLE_VERSION: &str = "8.8.0";
