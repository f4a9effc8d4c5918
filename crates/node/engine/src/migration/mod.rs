//! Keys that move to another node: one by one (MIGRATE), or with their slots as a whole.

pub mod arguments;
pub mod atomic;
pub mod by_key;
pub mod handover;
pub mod planned;
pub(crate) mod transfers;

/// The keys and slots that move between nodes.
#[derive(Default)]
pub struct Migrations {
    /// The keys that MIGRATE is sending.
    pub held_keys: by_key::HeldKeys,
    /// Keys that may be on both sides.
    pub doubts: by_key::Doubts,
    /// Slots that move as a whole.
    pub slots: atomic::SlotMigrations,
}
