//! Keys as commands see them under their slots' locks, and their removal by expiry and eviction.

pub mod db;
pub mod evict;
pub(crate) mod expire;
pub(crate) mod fields;
mod links;
pub mod payload;
pub(crate) mod replica_keys;
pub(crate) mod slot_offsets;
pub mod time_form;
pub(crate) mod ttl;
pub(crate) mod typed;
pub(crate) mod undo;

/// The state of eviction, and of expiry on a writable replica.
pub struct KeyRemoval {
    /// A replica's local changes.
    pub replica: replica_keys::ReplicaKeys,
    /// The state of eviction.
    pub eviction: evict::Eviction,
}

impl KeyRemoval {
    pub(crate) fn new(threads: usize) -> KeyRemoval {
        KeyRemoval { replica: Default::default(), eviction: evict::Eviction::new(threads) }
    }
}
