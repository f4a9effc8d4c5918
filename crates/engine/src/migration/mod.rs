//! Keys that move to another node: one by one (MIGRATE), or with their slots as a whole.

pub(crate) mod atomic;
pub(crate) mod by_key;
