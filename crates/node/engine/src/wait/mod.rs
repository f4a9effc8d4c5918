//! Clients and work that wait: for keys, the end of a pause, the disk, or a thread without locks.

pub mod blocking;
pub(crate) mod cleanup;
pub mod cut;
pub mod deferred;
pub(crate) mod durable;
pub(crate) mod pause;

use crate::keys::slot_offsets::SlotOffsets;

/// The clients that wait, and the work that is deferred.
pub struct Waits {
    /// The offsets of the slots' last writes.
    pub slot_offsets: SlotOffsets,
    /// The pause of CLIENT PAUSE or of a manual failover.
    pub pause: pause::Pause,
    /// The hold of a backup's cut.
    pub cut: cut::Cut,
    /// The clients that wait for keys.
    pub blocking: blocking::Blocking,
    /// The work that is left for an I/O thread.
    pub cleanups: cleanup::CleanupQueue,
}

impl Waits {
    pub(crate) fn new() -> Waits {
        Waits {
            slot_offsets: SlotOffsets::new(),
            pause: Default::default(),
            cut: Default::default(),
            blocking: Default::default(),
            cleanups: Default::default(),
        }
    }
}
