//! The interface between the keyspace and the types beyond the six core ones.
//!
//! A type implements [`DataType`], which tells how its values are measured, saved and loaded, and
//! lists its commands. A handler reaches keys and its client through a [`Call`]. The engine is the
//! [`Host`] behind that, so a type needs to know nothing about slots, locks, snapshots or the log.
//!
//! Every type keeps three rules, which the test host checks after each command:
//! - A write depends only on its arguments and on the saved form of its values, or it propagates a
//!   command that does. Replicas and transactions across shards run it again.
//! - A read, or a command that fails, changes nothing.
//! - A clone is cheap, and does not see later changes. Snapshots and rollbacks keep clones, so
//!   large values share their parts, as [`SharedRows`] does.

mod call;
mod census;
mod command;
mod data_type;
mod error;
mod shared_rows;
mod stored;
#[cfg(feature = "test-host")]
pub mod test_host;

pub use call::{Call, Context, Host, Intent};
pub use census::{Census, Counts};
pub use command::{Command, Handler, KeyUse, Keys};
pub use data_type::{DataType, STEP_BYTES};
pub use error::{Done, Error};
pub use shared_rows::SharedRows;
pub use stored::{RESTORE_PART, Type, module_of, value_mut, value_of};
pub use tessera_collections::defrag::{Cursor, Defrag};
pub use tessera_collections::module::{Item, Items, LongText, ModuleId, PIECE, Progress, Text};
