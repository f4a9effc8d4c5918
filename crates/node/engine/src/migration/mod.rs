//! Keys that move to another node: one by one (MIGRATE), or with their slots as a whole.

pub(crate) mod arguments;
pub(crate) mod atomic;
pub(crate) mod by_key;
pub(crate) mod handover;
pub(crate) mod planned;
pub(crate) mod transfers;

/// The keys and slots that move between nodes.
#[derive(Default)]
pub struct Migrations {
    pub(crate) held_keys: by_key::HeldKeys,
    /// Keys that may be on both sides.
    pub doubts: by_key::Doubts,
    /// Slots that move as a whole.
    pub slots: atomic::SlotMigrations,
}
