//! A command's way from its request to its reply: the checks, the locks, the handler and the log.

pub(crate) mod admission;
pub(crate) mod apply;
pub(crate) mod cluster_effects;
pub(crate) mod context;
pub(crate) mod deletion;
mod effects;
pub(crate) mod execute;
pub(crate) mod follow;
pub(crate) mod forwarded;
mod handler;
pub(crate) mod http;
pub(crate) mod iteration;
pub(crate) mod lookahead;
pub(crate) mod not_applied;
pub(crate) mod pipeline;
pub(crate) mod plain;
mod proxied;
pub(crate) mod purpose;
mod record;
pub(crate) mod redirect;
pub(crate) mod route;
pub(crate) mod scratch;
pub(crate) mod to_primary;
pub(crate) mod transaction;
pub(crate) mod transit;
pub(crate) mod unknown;
pub(crate) mod walk;
