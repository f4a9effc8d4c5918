//! Intents on keys.

use super::copies::copy;
use super::placement::Used;
use super::{Served, Serving};
use crate::keys::db::{Db, Key, Locks};
use crate::{Engine, Mode, Session};
use tessera_config::Glob;
use tessera_peer::transactions::{Grant, Terms};
use tessera_peer::wire::{Detour, Lock, Name, Response, TOO_MANY_KEYS, TransactionId};
use tessera_slot::{Slot, SlotState};
use tessera_store::AllSlots;
use tessera_table::Flags;

impl<'k> Serving<'_, '_, 'k> {
    /// Locks the slots of these keys, or all, for `work`. Keys may expire by that.
    pub(super) fn with_keys<T>(
        &mut self,
        used: &Used<'_>,
        work: impl FnOnce(&mut Db<'_, 'k>, &mut Session) -> Result<T, Detour>,
    ) -> Result<T, Detour> {
        let (engine, iteration) = (self.engine, &*self.iteration);
        let (thread, wait_budget) = (iteration.thread, iteration.wait_budget);
        let locks = if used.is_wide {
            *self.global = None;
            let alone = engine.keyspace.enter_exclusive_within(wait_budget);
            Locks::All(AllSlots::new(alone.map_err(|_| Detour::Busy)?))
        } else {
            let mut slots = used.keys.iter().map(|(_, key)| key.hash.slot()).collect();
            let global = self.global.get_or_insert_with(|| engine.keyspace.enter(thread));
            Locks::Many(global.lock_many_within(&mut slots, wait_budget).map_err(|_| Detour::Busy)?)
        };
        let flags = if used.writes { Flags::WRITE } else { Flags::READONLY };
        let mut db = engine.db(iteration, self.session, engine.mode(), locks, flags);
        let result = work(&mut db, self.session);
        let left = engine.serve_after(&mut db, iteration, self.session, self.protocol, false, None);
        if let Some(alone) = db.unlock() {
            *self.global = Some(alone.share(thread));
        }
        if let Some(left) = left {
            let global = self.global.get_or_insert_with(|| engine.keyspace.enter(thread));
            engine.serve_left(global, iteration, left);
        }
        result
    }

    /// These keys, located in the keyspace.
    pub(super) fn used<'n>(
        &self,
        names: impl Iterator<Item = &'n Name>,
    ) -> Result<Used<'n>, Detour> {
        let (keyspace, mut used) = (&self.engine.keyspace, Used::default());
        for Name { key, db } in names {
            if *db as usize >= keyspace.databases() {
                return Err(Detour::Refused("ERR DB index is out of range".to_owned()));
            }
            used.keys.push((*db as usize, Key { bytes: key, hash: keyspace.locate(key) }));
        }
        Ok(used)
    }

    /// Takes an intent. The response is not held back: a later one confirms what it tells.
    pub(super) fn lock(&mut self, lock: &Lock) -> Served {
        let served = self.lock_and_look(lock);
        // The part may follow at once, and must not find an intent.
        if served.as_ref().is_err_and(|detour| *detour != Detour::Busy) {
            self.engine.with_transactions(|table| table.release(lock.id));
        }
        match served {
            Err(Detour::Busy) if self.engine.transactions.lock().will_wake(lock.id) => {
                Err(Detour::Queued)
            }
            served => served,
        }
    }

    pub(super) fn lock_and_look(&mut self, lock: &Lock) -> Served {
        let engine = self.engine;
        self.check_role(lock.is_exclusive)?;
        if lock.is_exclusive {
            self.check_cut()?;
        }
        self.check_calls(&lock.checks)?;
        self.check_calls(&lock.looks)?;
        if engine.intent_yields_to_waiters(self.session, lock, self.iteration.now) {
            // This makes the coordinator release its other intents, which the waiter may need.
            return Err(Detour::Moving);
        }
        self.used(lock.patterns.iter())?;
        let mut used = self.used(lock.keys.iter().chain(&lock.copies))?;
        (used.is_wide, used.writes) = (lock.is_wide, lock.is_exclusive);
        engine.begin_intents();
        let config = self.iteration.config;
        let mut response = self.with_keys(&used, |db, session| {
            acquire(engine, db, session, lock, &used)?;
            used.check_presence(engine, db)?;
            if lock.watched > 0 && has_watched_change(db, session, lock.watched) {
                return Err(Detour::Changed);
            }
            let slots = if lock.is_wide && !lock.extends { count_slots(db) } else { (0, None) };
            let (mut copies, mut room) = (Vec::new(), lock.copy_bytes);
            let patterns = if lock.is_wide { &lock.patterns[..] } else { &[] };
            let matching = matching(db, patterns, config.proxy.max_keys as usize)?;
            for name in lock.copies.iter().chain(&matching) {
                // The effects must not find a key that the copy lacks.
                db.index = name.db as usize;
                db.peek(db.place(&name.key));
                copies.push(copy(engine, db, session, name, None, &mut room)?);
            }
            Ok(Response::Locked { looks: Default::default(), copies, slots })
        })?;
        if let Response::Locked { looks, .. } = &mut response
            && !lock.looks.is_empty()
        {
            *looks = self.run_held(&lock.looks, self.time_of(lock.id))?;
            self.depends = None;
        }
        Ok(response)
    }

    /// Gives up an intent, and says whether it has held.
    pub(super) fn release(&mut self, id: TransactionId) -> Served {
        let has_held = self.give_up(id);
        self.check_role(false)?;
        self.depend_on_all();
        let routing = self.engine.host().routing();
        let is_down = self.engine.mode().intersects(Mode::CLUSTER_DOWN)
            && routing.is_none_or(|routing| !routing.allow_reads_when_down);
        if has_held && !is_down { Ok(Response::Done) } else { Err(Detour::Lost) }
    }
}

/// Takes the intent of a request, whose slots are locked.
pub(super) fn acquire(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &Session,
    lock: &Lock,
    used: &Used<'_>,
) -> Result<(), Detour> {
    let (mode, asking) = (engine.mode(), session.remote.as_ref().map_or(&[][..], |it| &it.asking));
    used.check_slots(engine, db, asking)?;
    // The role may have changed while a wide request waited to be alone.
    let is_unsettled = Mode::HOLDS_KEYS | Mode::HOLDS_SLOTS | Mode::REPLICA | Mode::CLUSTER_DOWN;
    if lock.is_wide && !lock.extends && mode.intersects(is_unsettled) {
        return Err(Detour::Moving);
    }
    used.check_holds(engine, true)?;
    let (address, lasts) = (Some(session.address()), engine.config().proxy.max_hold_time.into());
    let grant = engine.with_transactions(|table| {
        // A script with the write token may reach any key, and cannot wait for one.
        let must_wait = engine.scripting.scripts.reaching.is_taken();
        let terms = Terms { address, extends: lock.extends, must_wait, lasts };
        table.acquire(lock.id, used.scope(), terms, db.now)
    });
    match grant {
        Grant::Held => Ok(()),
        Grant::Waits => Err(Detour::Busy),
        Grant::Lost => Err(Detour::Lost),
    }
}

/// Whether the client's watched keys are not these many, or one has changed.
fn has_watched_change(db: &mut Db<'_, '_>, session: &Session, count: u32) -> bool {
    session.watched.len() != count as usize
        || session.watched.keys().any(|key| !db.locks.covers(key.hash.slot()))
        || db.has_watched_change(session)
}

/// How many slots this node owns, and one in which it may have keys.
fn count_slots(db: &mut Db<'_, '_>) -> (u32, Option<Slot>) {
    let (global, mut owned, mut anchor) = (db.exclusive(), 0, None);
    for slot in Slot::all() {
        let state = global.lock(slot).state();
        owned += u32::from(matches!(state, SlotState::Served | SlotState::Migrating { .. }));
        if !matches!(state, SlotState::Remote { .. } | SlotState::Provisional) {
            anchor.get_or_insert(slot);
        }
    }
    (owned, anchor)
}

/// The keys that match patterns, if they are not more than `most`. All slots are locked.
fn matching(db: &mut Db<'_, '_>, patterns: &[Name], most: usize) -> Result<Vec<Name>, Detour> {
    let mut found = Vec::new();
    for pattern in patterns {
        let glob = Glob::new(&pattern.key, false);
        for slot in Slot::all() {
            let guard = db.exclusive().lock(slot);
            if matches!(guard.state(), SlotState::Remote { .. } | SlotState::Provisional) {
                continue;
            }
            guard.keys(pattern.db as usize, usize::MAX, |key| {
                if found.len() <= most && glob.matches(key) {
                    found.push(Name::new(pattern.db, key));
                }
            });
            if found.len() > most {
                return Err(Detour::Refused(TOO_MANY_KEYS.to_owned()));
            }
        }
    }
    Ok(found)
}
