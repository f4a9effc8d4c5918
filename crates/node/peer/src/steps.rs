//! The intents of transactions that run step by step (`exec/forwarded/step.rs`).

use super::intents::{Owner, Stage};
use super::transactions::Table;
use super::wire::{Name, Step, Time, TransactionId};
use std::collections::BTreeSet;
use tessera_slot::Millis;

/// The state that an intent keeps between its steps.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The keyspace has its tentative writes, so the intent cannot end yet.
    pub(super) has_writes: bool,
    /// The milliseconds for which it may be held beyond the usual time.
    pub(super) extra_time: u64,
    /// The keys that a reader has found.
    found: BTreeSet<Name>,
}

impl Table {
    /// The time at which a transaction runs here. Its first use of a key fixes it: as the
    /// coordinator has `proposed`, if this node's clock agrees, and otherwise as `now`.
    pub fn time_of(&mut self, id: TransactionId, proposed: Option<Time>, now: Millis) -> Millis {
        let Some(intent) = self.queue.get(Owner::Transaction(id)) else { return now };
        let confirmed = proposed.and_then(|time| time.confirmed(intent.since, now));
        *intent.time.get_or_insert(confirmed.unwrap_or(now))
    }

    /// Admits a step that uses these keys, and perhaps `writes` to them. Returns whether the intent
    /// is exclusive. `None`: the intent does not hold the keys.
    pub fn begin_step(
        &mut self,
        step: &Step,
        names: &[Name],
        writes: bool,
        now: Millis,
    ) -> Option<bool> {
        let owner = Owner::Transaction(step.id);
        if !names.iter().all(|name| self.queue.covers(owner, &name.key)) {
            return None;
        }
        let intent = self.queue.get(owner)?;
        if !matches!(intent.stage, Stage::Granted(_)) || writes && !intent.scope.is_exclusive {
            return None;
        }
        if step.renews {
            intent.since = now;
        }
        let progress = intent.progress.get_or_insert_default();
        progress.has_writes |= writes;
        progress.extra_time = step.extra_time.into();
        Some(intent.scope.is_exclusive)
    }

    /// Adds a key to the intent of a running step. False: another client holds it or waits for it.
    pub fn take_if_free(&mut self, id: TransactionId, key: &[u8]) -> bool {
        let owner = Owner::Transaction(id);
        if self.queue.covers(owner, key) {
            return true;
        }
        let is_exclusive = self.queue.get(owner).map(|intent| intent.scope.is_exclusive);
        if is_exclusive.is_none_or(|is_exclusive| self.queue.is_wanted(key, is_exclusive)) {
            return false;
        }
        self.queue.extend(owner, vec![key.to_vec().into()]);
        true
    }

    /// Notes whether a reader finds a key. False: it has found the key before, and now does not.
    pub fn note_read(&mut self, id: TransactionId, name: &Name, exists: bool) -> bool {
        let intent = self.queue.get(Owner::Transaction(id));
        let Some(progress) = intent.and_then(|it| it.progress.as_mut()) else { return false };
        if exists {
            progress.found.insert(name.clone());
        }
        exists || !progress.found.contains(name)
    }

    /// A transaction's tentative writes are gone. A revoked intent ends now.
    pub fn note_rollback(&mut self, id: TransactionId) {
        let owner = Owner::Transaction(id);
        let intent = self.queue.get(owner).expect("an intent outlives its writes");
        intent.progress.as_mut().expect("a step has written").has_writes = false;
        if intent.stage == Stage::Revoked {
            self.queue.remove(owner);
        }
    }

    /// Revokes all intents that have tentative writes.
    pub fn revoke_tentative(&mut self) {
        self.queue.remove_if(|intent| intent.has_writes());
    }

    /// Whether the transaction has lost its intent.
    pub fn is_revoked(&self, id: TransactionId) -> bool {
        self.queue.stage_of(Owner::Transaction(id)) == Some(Stage::Revoked)
    }

    /// The transactions whose keys wait for a rollback.
    pub fn revoked(&self) -> Vec<TransactionId> {
        let revoked = self.queue.held().filter_map(|intent| match (intent.owner, intent.stage) {
            (Owner::Transaction(id), Stage::Revoked) => Some(id),
            _ => None,
        });
        revoked.collect()
    }
}
