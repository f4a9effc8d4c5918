//! The module types and search on one server. `proxy/` tests them in a cluster.

mod module_dialects;
mod module_memory;
mod modules;
mod search;
pub(crate) mod search_memory;
