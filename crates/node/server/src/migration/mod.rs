//! The drivers of keys that move to another node: MIGRATE, and both ends of a move of whole slots.

pub(crate) mod by_key;
pub(crate) mod export;
pub(crate) mod import;
