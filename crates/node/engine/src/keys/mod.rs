//! Keys as commands see them under their slots' locks, and their removal by expiry and eviction.

pub(crate) mod db;
pub(crate) mod evict;
pub(crate) mod expire;
pub(crate) mod fields;
mod links;
pub(crate) mod replica_keys;
pub(crate) mod slot_offsets;
pub(crate) mod time_form;
pub(crate) mod typed;
pub(crate) mod undo;

/// The state of eviction, and of expiry on a writable replica.
pub struct KeyRemoval {
    /// A replica's local changes.
    pub replica: replica_keys::ReplicaKeys,
    pub(crate) eviction: evict::Eviction,
}

impl KeyRemoval {
    pub(crate) fn new(threads: usize) -> KeyRemoval {
        KeyRemoval { replica: Default::default(), eviction: evict::Eviction::new(threads) }
    }
}
