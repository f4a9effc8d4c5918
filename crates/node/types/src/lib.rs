//! The handlers of the data types. Each module has its `COMMANDS` table beside its handlers.
//!
//! A handler gets the locked database ([`Db`](tessera_engine::Db)), the call's context
//! ([`Cx`](tessera_engine::Cx)) and its arguments. The engine has checked everything that all
//! commands share, and logs the write afterward. [`modules`] connects the types that bring their
//! own commands.
//!
//! Deliberately not here: the data structures, which are in the crates of `crates/data`.

mod bitmap;
pub mod element_scan;
mod geo;
mod hash;
mod hyperloglog;
pub mod list;
pub mod modules;
mod repeated;
mod set;
mod sorted_set;
mod stream;
pub mod string;

pub use list::ListMove;
pub use sorted_set::SortedSetEnd;
pub use sorted_set::SortedSetMove;
pub use stream::READ_OPTIONS_WITH_VALUE;
pub use stream::ReadBudget;

use tessera_engine::{CommandEntry, checked};

/// The tables of the types that are built into the keyspace.
pub static CORE_TYPES: &[&[CommandEntry]] = checked(&[
    string::COMMANDS,
    list::COMMANDS,
    set::COMMANDS,
    hash::COMMANDS,
    sorted_set::COMMANDS,
    geo::COMMANDS,
    stream::COMMANDS,
    bitmap::COMMANDS,
    hyperloglog::COMMANDS,
]);
