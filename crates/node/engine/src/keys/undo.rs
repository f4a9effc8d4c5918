//! Tentative writes, which can be rolled back.
//!
//! While [`Db::undo`] is set, every change of a key records its inverse. The cost is proportional
//! to the change, not to the value (`store/src/journal.rs`). Commands without keys, such as
//! FLUSHALL and SWAPDB, record nothing.
//!
//! The lazy expiry of a key or field is a tentative write too, even in a command that only reads.
//! Its DEL or HDEL goes to [`Db::batch`] with the other effects, and a rollback brings the expired
//! data back. The batch must therefore be set whenever the undo is.
//!
//! A snapshot that began before the first write sees none of the writes. One that begins later
//! would see them, so the owner must roll back first.

use super::db::{Db, Locks};
use tessera_slot::Slot;
use tessera_store::{Journal, Keyspace, LockedSlots, SlotGuard};

/// The inverses of some commands. Nothing else may change, expire or evict their keys meanwhile.
#[derive(Default)]
pub(crate) struct Undo(Journal);

impl Undo {
    /// The journal for a lookup.
    #[inline(always)]
    pub(super) fn journal(undo: &mut Option<Box<Undo>>) -> Option<&mut Journal> {
        undo.as_deref_mut().map(|undo| &mut undo.0)
    }

    /// The approximate bytes that it has copied. Deleted data is moved aside, and does not count.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes()
    }

    /// The approximate bytes of old data that it keeps, including what was moved aside.
    #[inline]
    pub(crate) fn kept(&self) -> usize {
        self.0.kept()
    }

    /// The keys that have changed.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.0.keys()
    }

    /// Keeps the writes, and becomes empty. Unlike a drop, it frees large values in the background.
    #[inline]
    pub(crate) fn commit(&mut self, keyspace: &Keyspace) {
        self.0.commit(keyspace);
    }

    /// Takes the writes back, without logging or events. The slots of the keys must be locked.
    pub(crate) fn roll_back(self, db: &mut Db<'_, '_>) {
        self.0.roll_back(&mut db.locks);
    }
}

impl std::fmt::Debug for Undo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Undo").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}

impl<'w, 'k: 'w> LockedSlots<'w> for Locks<'w, 'k> {
    fn guard(&mut self, slot: Slot) -> &mut SlotGuard<'w> {
        Locks::guard(self, slot)
    }
}
