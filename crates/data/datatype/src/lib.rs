//! The interface between the keyspace and the types beyond the six core ones.
//!
//! A type implements [`DataType`], which tells how its values are measured, saved and loaded, and
//! lists its commands. A handler reaches keys and its client through a [`Call`]. The engine is the
//! [`Host`] behind that, so a type needs to know nothing about slots, locks, snapshots or the log.
//!
//! Every type keeps four rules, which the test host checks after each command:
//! - A write depends only on its arguments and on the saved form of its values, or it propagates a
//!   command that does. Replicas and transactions across shards run it again.
//! - A read, or a command that fails, changes nothing.
//! - A clone is cheap, and does not see later changes. Snapshots and rollbacks keep clones, so
//!   large values share their parts, as [`SharedRows`] does.
//! - A write that records its own [inverses](undo) restores the value with them.
//!
//! # Adding a data type
//! The six core types are built into `collections`, `rdb` and `dataset`. Any other type is a
//! `Module` of `collections`, saved as a Redis module value. Arrays are too, but `rdb` gives them
//! Redis' own RDB type. A new type gets a crate in `crates/data`, such as `bloom`.
//!
//! 1. Implement [`DataType`]. Snapshots and tentative writes clone values, so large values share
//!    their parts with their clones, and are saved and moved in steps. If a small write would copy
//!    much, record its inverse instead, in [`Held::edit_with_inverse`].
//! 2. List its commands there. A handler reaches keys through a [`Call`]. Before it allocates far
//!    more than its request, it asks [`Context::check_growth`] or [`Context::scratch_allowed`].
//!    It reads options with [`words`]. Test it with `TestHost`, from the feature `test-host`.
//! 3. In `crates/node/types/src/modules`, add it to `listed.rs` and to `TYPES` in `mod.rs`. Add a
//!    row to `crates/tessera/tests/common/modules.rs`, a call of each command to
//!    `crates/dev/testkit/src/calls.rs`, and a target to `fuzz/src/targets/data_types.rs`.
//!
//! Generic commands, persistence, replication, migration, ACL and the proxy port then work
//! automatically. Older replicas restrict only the new type.

mod call;
mod census;
mod command;
mod data_type;
mod error;
mod held;
mod shared_rows;
mod stored;
#[cfg(feature = "test-host")]
pub mod test_host;
pub mod undo;
pub mod words;

pub use call::{Call, Context, Dialect, GROWTH_GRANTED, Host, Intent};
pub use census::{Census, Counts};
pub use command::{Command, Handler, KeyUse, Keys};
pub use data_type::{DataType, STEP_BYTES};
pub use error::{Done, Error};
pub use held::{Found, Held};
pub use shared_rows::SharedRows;
pub(crate) use stored::value_mut;
pub use stored::{RESTORE_PART, Type, module_of, value_of};
pub use tessera_collections::defrag::{Cursor, Defrag};
pub use tessera_collections::module::{Item, Items, LongText, ModuleId, PIECE, Progress, Text};
