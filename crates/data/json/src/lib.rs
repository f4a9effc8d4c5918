//! JSON documents: their form in memory, their text, paths into them, and their commands.
//!
//! A value of up to 1 KiB is one block of bytes (`packed.rs`). A larger array or object keeps its
//! entries in chunks, which copies of the document share (`large/`). A [`Node`] shows a value in
//! either form. A [`Path`] selects nodes, and [`prepare`] checks changes before any is made.
//!
//! Functions recurse over the levels of a document and of a filter. Both have a limit that is
//! checked on the way in. The commands of RedisJSON are in `commands/`.

mod build;
mod cbor;
mod change;
mod commands;
mod data_type;
mod document;
mod inverse;
mod large;
mod limits;
mod node;
mod number;
mod packed;
mod parse;
mod path;
mod pieces;
mod scalars;
mod write;

pub use change::{Change, Pending, prepare};
pub use document::Document;
pub use inverse::Inverse;
pub(crate) use limits::REPLY_BYTES_MAX;
pub use limits::{Error, Limits, Work};
pub use node::{Entries, Node, Shape};
pub use number::{Digits, Number, Operation, Precision};
pub use path::{Last, Match, Matches, Path, Place, keep_outermost};
pub(crate) use scalars::{Scalars, replace_scalars};
pub use write::{Style, Writer};
