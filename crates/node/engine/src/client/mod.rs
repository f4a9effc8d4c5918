//! Clients: the state of one connection, the registry of all, their memory and their rights.

pub(crate) mod acl;
pub(crate) mod fieldsets;
pub(crate) mod memory;
pub(crate) mod output_limit;
pub(crate) mod registry;
pub(crate) mod remote;
pub(crate) mod script_wait;
pub(crate) mod session;
pub(crate) mod shared;
