//! Clients: the state of one connection, the registry of all, their memory and their rights.

pub mod acl;
pub mod directives;
pub mod fieldsets;
pub(crate) mod memory;
pub(crate) mod output_limit;
pub(crate) mod peak;
pub mod registry;
pub mod remote;
pub(crate) mod script_wait;
pub mod shared;
