//! Which part of the replication log a reply depends on, where replies wait until that is on disk
//! (`appendfsync always`).
//!
//! A write depends on what it has appended. A read depends on the last write to the slots that it
//! has looked at, by whomever: so it waits only if one of them is not on disk yet. What looks at
//! the whole keyspace depends on all of the replication log.
//!
//! Not here: the waiting itself, which the server does ([`crate::Session::depends`]).

use crate::Engine;
use crate::keys::db::Locks;
use crate::table::command::Flags;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_slot::{Offset, SLOT_COUNT, Slot};

/// Commands that look at keys.
const LOOKS: Flags = Flags::READONLY.union(Flags::WRITE);

/// By slot: the end of the replication log after the last write to it. Read and written with the
/// slot locked.
pub(crate) struct SlotOffsets(Box<[AtomicU64]>);

impl SlotOffsets {
    pub(crate) fn new() -> SlotOffsets {
        SlotOffsets((0..SLOT_COUNT).map(|_| AtomicU64::new(0)).collect())
    }

    fn of(&self, slot: Slot) -> &AtomicU64 {
        &self.0[slot.index()]
    }
}

#[cold]
pub(crate) fn dependence(
    engine: &Engine,
    locks: &mut Locks<'_, '_>,
    flags: Flags,
    has_changed: bool,
) -> Offset {
    let end = engine.log.offset();
    let look_at = |slot: Slot| {
        let offset = engine.waits.slot_offsets.of(slot);
        if has_changed {
            offset.store(end.0, Relaxed);
        }
        offset.load(Relaxed)
    };
    let highest = match locks {
        Locks::One(guard) => look_at(guard.slot()),
        Locks::Many(guards) => {
            guards.iter_mut().map(|guard| look_at(guard.slot())).max().unwrap_or(0)
        }
        Locks::All(_) if has_changed => Slot::all().map(look_at).max().unwrap_or(0),
        Locks::All(_) => end.0,
        Locks::SharedGuard(_) if has_changed || flags.intersects(LOOKS) => end.0,
        Locks::SharedGuard(_) => 0,
    };
    // An offset past the end comes from a replication log that was replaced by a shorter one.
    Offset(highest.min(end.0))
}
