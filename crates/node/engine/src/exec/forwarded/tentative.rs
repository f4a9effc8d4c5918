//! The rollback of tentative writes.
//!
//! The steps of a transaction change its keys in place, under its intent, and log nothing. These
//! writes are always rolled back: a commit then applies their effects as an ordinary part. An
//! intent that ends earlier is *revoked*, and holds its keys until the rollback.

use super::Serving;
use crate::keys::db::{Db, Locks};
use crate::{ClientInfo, Engine, Iteration, Session};
use std::sync::Arc;
use tessera_peer::wire::{Detour, TransactionId};
use tessera_slot::Slot;
use tessera_store::{Busy, ExclusiveGuard, SharedGuard, WaitBudget};
use tessera_table::Flags;

/// Does `work` on locked slots, unnoticed by WATCH, blocked clients and client-side caches.
pub(super) fn muted<'w, 'k, T>(
    db: &mut Db<'w, 'k>,
    slots: &[Slot],
    work: impl FnOnce(&mut Db<'w, 'k>) -> T,
) -> T {
    slots.iter().for_each(|&slot| db.locks.guard(slot).mute(true));
    let result = work(db);
    slots.iter().for_each(|&slot| db.locks.guard(slot).mute(false));
    result
}

impl Serving<'_, '_, '_> {
    /// Rolls back the steps of a transaction whose part is about to be logged.
    pub(super) fn end_steps(&mut self, id: TransactionId) -> Result<(), Detour> {
        let engine = self.engine;
        let global =
            self.global.get_or_insert_with(|| engine.keyspace.enter(self.iteration.thread));
        engine.roll_back(global, self.iteration, self.session, id).map_err(|_| Detour::Busy)
    }

    /// Gives up an intent that is not prepared. True: it was held.
    pub(super) fn give_up(&mut self, id: TransactionId) -> bool {
        let (has_held, is_revoked) =
            self.engine.with_transactions(|table| (table.release(id), table.is_revoked(id)));
        if is_revoked {
            // If a slot is busy, the periodic check of overdue transactions tries again.
            let _ = self.end_steps(id);
        }
        has_held
    }
}

impl Engine {
    /// Takes the exclusive global lock, with no tentative writes in the keyspace. Their
    /// transactions start again. Snapshots, role changes and deletions of slots need this.
    pub fn enter_exclusive(&self) -> ExclusiveGuard<'_> {
        let mut global = self.keyspace.enter_exclusive();
        self.with_transactions(|table| table.revoke_tentative());
        // Without the global lock, others lock a slot only to count its keys.
        while self.roll_back_revoked(global.as_shared(), 0).is_err() {}
        debug_assert!(self.tentative.lock().is_empty(), "a write has outlived its intent");
        global
    }

    /// Whether a key has a write that will be rolled back. The simulator's checks need this.
    pub fn has_tentative_write(&self, key: &[u8]) -> bool {
        self.tentative.lock().values().any(|undo| undo.keys().any(|changed| changed == key))
    }

    /// Frees the keys of revoked intents, unless their slots are busy. `thread` is the number of
    /// the calling thread, which is not under the global lock.
    pub(super) fn free_revoked(&self, thread: usize) {
        if !self.tentative.lock().is_empty() {
            let _ = self.roll_back_revoked(&mut self.keyspace.enter(thread), thread);
        }
    }

    fn roll_back_revoked<'k>(
        &'k self,
        global: &mut SharedGuard<'k>,
        thread: usize,
    ) -> Result<(), Busy> {
        let revoked = self.transactions.lock().revoked();
        if revoked.is_empty() {
            return Ok(());
        }
        let config = self.config();
        let wait_budget = WaitBudget::for_iteration();
        let mut hashes = Vec::new();
        let mut slots = Vec::new();
        let now = self.host().now();
        let iteration =
            Iteration::apart(thread, now, &config, &wait_budget, &mut hashes, &mut slots);
        let info = ClientInfo::new(0, String::new(), String::new(), -1, thread, 0);
        let session = Session::new(Arc::new(info), true);
        let mut result = Ok(());
        for id in revoked {
            result = self.roll_back(global, &iteration, &session, id).and(result);
        }
        result
    }

    /// Rolls a transaction's writes back. It does nothing while a step has their undo log.
    fn roll_back<'k>(
        &'k self,
        global: &mut SharedGuard<'k>,
        iteration: &Iteration<'_>,
        session: &Session,
        id: TransactionId,
    ) -> Result<(), Busy> {
        let Some(undo) = self.tentative.lock().remove(&id) else { return Ok(()) };
        let mut slots = Vec::from_iter(undo.keys().map(Slot::of_key));
        let locks = match global.lock_many_within(&mut slots, iteration.wait_budget) {
            Ok(guards) => Locks::Many(guards),
            Err(busy) => {
                self.tentative.lock().insert(id, undo);
                return Err(busy);
            }
        };
        let mut db = self.db(iteration, session, self.mode(), locks, Flags::WRITE);
        muted(&mut db, &slots, |db| undo.roll_back(db));
        self.with_transactions(|table| table.note_rollback(id));
        Ok(())
    }
}
