//! Clients and work that wait: for keys, the end of a pause, the disk, or a thread without locks.

pub(crate) mod blocking;
pub(crate) mod cleanup;
pub(crate) mod deferred;
pub(crate) mod durable;
pub(crate) mod pause;

/// The clients that wait, and the work that is deferred.
pub(crate) struct Waits {
    pub(crate) slot_offsets: durable::SlotOffsets,
    pub(crate) pause: pause::Pause,
    pub(crate) blocking: blocking::Blocking,
    pub(crate) cleanups: cleanup::CleanupQueue,
}
