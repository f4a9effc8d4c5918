//! ACL users: their rules, and whether these allow a call.
//!
//! A [`User`] has passwords and [`Selector`]s. A selector allows commands, one bit for each entry
//! of the command index, on some databases, keys and channels. [`Users`] reads the `user` lines of
//! the configuration and of the ACL file.
//!
//! Deliberately not here: which user a connection acts for, the ACL log and the places where calls
//! are checked (`tessera-engine`), and the ACL command (`tessera-commands`).

mod absent;
mod commands;
mod databases;
mod denied;
mod lines;
mod ordered;
mod selector;
mod user;

pub use databases::Selected;
pub use denied::Denied;
pub use lines::{Users, UsersError, is_name, line, words};
pub use selector::Selector;
pub use user::{DEFAULT, RuleFault, User, has_all_channels};
