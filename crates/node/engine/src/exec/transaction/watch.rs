//! WATCH: which keys EXEC depends on, and whether they have changed.

use crate::keys::db::{Db, Key};
use crate::wait::blocking::ReadyKey;
use crate::wait::cleanup::Cleanup;
use crate::{Engine, Session};
use tessera_slot::Millis;
use tessera_store::{Lookup, SharedGuard, SlotGuard, Version};

/// The state of a key that a client watches.
#[derive(Debug)]
pub struct Watched {
    /// The version when the client began.
    version: Version,
    before: Before,
}

/// The state of a key when a client began to watch it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Before {
    /// No entry. If one is there later without a change, it is one whose time had come before it
    /// got there (SWAPDB).
    Nothing,
    /// A value.
    Value,
    /// An entry whose time had come: its removal is no change.
    Due,
}

impl Before {
    fn of(guard: &mut SlotGuard<'_>, key: &ReadyKey, now: Millis) -> Before {
        match is_due(guard, key, now) {
            None => Before::Nothing,
            Some(false) => Before::Value,
            Some(true) => Before::Due,
        }
    }
}

fn is_due(guard: &mut SlotGuard<'_>, key: &ReadyKey, now: Millis) -> Option<bool> {
    match guard.lookup(key.db, &key.bytes, key.hash) {
        Lookup::Found(found) => Some(found.expiry().is_some_and(|at| at <= now)),
        Lookup::Vacant(_) => None,
    }
}

impl Watched {
    /// The key as it is now. The client's own writes were undone, and are no change.
    pub(super) fn renewed(
        &self,
        guard: &mut SlotGuard<'_>,
        key: &ReadyKey,
        now: Millis,
    ) -> Watched {
        let version = guard.version(key.db, &key.bytes).unwrap_or(self.version);
        Watched { version, before: Before::of(guard, key, now) }
    }

    /// Whether somebody has changed the key, or its time has come.
    fn has_changed(&self, guard: &mut SlotGuard<'_>, key: &ReadyKey, now: Millis) -> bool {
        let version = guard.version(key.db, &key.bytes);
        let due = is_due(guard, key, now);
        if version == Some(self.version) {
            return due == Some(true) && self.before == Before::Value;
        }
        let only_removed = version == Some(self.version.next()) && due.is_none();
        !(self.before == Before::Due && only_removed)
    }
}

impl Db<'_, '_> {
    /// The client watches a key of the command from now on.
    pub fn watch(&mut self, session: &mut Session, key: Key<'_>) {
        let key = ReadyKey::of(self.index, key);
        if session.watched.contains_key(&key) {
            return;
        }
        let now = self.now;
        let guard = self.locks.guard(key.hash.slot());
        let before = Before::of(guard, &key, now);
        let version = guard.watch(key.db, &key.bytes);
        session.info.note_watched(size_of::<(ReadyKey, Watched)>() + key.bytes.len());
        session.watched.insert(key, Watched { version, before });
    }

    /// Whether a key that the client watches has changed. Their slots are locked.
    pub(crate) fn has_watched_change(&mut self, session: &Session) -> bool {
        let now = self.now;
        session
            .watched
            .iter()
            .any(|(key, watched)| watched.has_changed(self.locks.guard(key.hash.slot()), key, now))
    }

    /// The client watches nothing any more. The slots are locked.
    pub(crate) fn unwatch_all(&mut self, session: &mut Session) {
        for key in std::mem::take(&mut session.watched).into_keys() {
            self.locks.guard(key.hash.slot()).unwatch(key.db, &key.bytes);
        }
        session.info.note_unwatched();
    }
}

impl Engine {
    /// The client watches nothing any more.
    pub fn unwatch_all(&self, global: &mut SharedGuard<'_>, session: &mut Session) {
        for key in std::mem::take(&mut session.watched).into_keys() {
            self.unwatch(global, key);
        }
        session.info.note_unwatched();
    }

    /// Somebody does not watch a key any more.
    pub(crate) fn unwatch(&self, global: &mut SharedGuard<'_>, key: ReadyKey) {
        match global.try_lock(key.hash.slot()) {
            Some(mut guard) => guard.unwatch(key.db, &key.bytes),
            None => self.defer_cleanup(Cleanup::Unwatch(key)),
        }
    }
}
