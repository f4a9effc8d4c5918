//! A command's way from its request to its reply: the checks, the locks, the handler and the log.

mod admin_port;
pub mod admission;
mod effects;
pub(crate) mod execute;
pub(crate) mod follow;
pub mod forwarded;
mod handler;
pub(crate) mod http;
pub(crate) mod lookahead;
pub(crate) mod not_applied;
pub(crate) mod pipeline;
pub mod plain;
mod proxied;
mod record;
pub(crate) mod redirect;
pub(crate) mod request_kind;
mod revoke;
pub mod route;
pub mod scratch;
pub(crate) mod to_primary;
pub mod transaction;
pub(crate) mod transit;
pub(crate) mod unknown;
