//! Active expiry: keys, and fields of hashes (`fields.rs`), whose time has come are removed though
//! nobody asks for them.
//!
//! The caller owns the place where the walk stands, and decides how long it goes on. Each step
//! locks one slot for a few buckets, so that no command waits for long.

use super::db::Observers;
use super::{fields, replica_keys};
use crate::keys::ttl::TtlSum;
use crate::{Engine, Mode};
use std::sync::atomic::Ordering::Relaxed;
use tessera_slot::{Millis, SLOT_COUNT, Slot};
use tessera_store::{Lookup, SharedGuard, SlotGuard};
use tessera_table::OwnedArgs;

/// Buckets that one step looks at.
const BUCKETS: usize = 16;
/// A call looks at so many expiring keys, times `active-expire-effort`. It goes on beyond them only
/// while this share of them has expired, less one for each step of effort.
const LEAST_KEYS: u64 = 50_000;
const STALE_PERCENT: u64 = 10;
/// Slots without anything to expire that are passed before the caller is asked whether to go on.
const SLOTS_UNASKED: u16 = 256;

/// The position of the walk through all databases of all slots.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpireCursor {
    pub(crate) slot: u16,
    pub(crate) db: usize,
    pub(crate) bucket: usize,
    /// The slot's keys are through: the fields of its hashes come next.
    fields: bool,
    /// The expiring keys that the last step has looked at.
    seen: u64,
}

impl ExpireCursor {
    /// Goes on to the next slot. `true`: that was the last one.
    fn next_slot(&mut self) -> bool {
        let slot = (self.slot + 1) % SLOT_COUNT as u16;
        *self = ExpireCursor { slot, ..ExpireCursor::default() };
        slot == 0
    }
}

/// The outcome of a call of [`expire_cycle`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Expired {
    /// Keys, and fields of hashes, removed.
    pub removed: u64,
    /// The expiring keys that were looked at.
    pub seen: u64,
    /// Whether the walk came to its end; else the time was up, or few keys had expired.
    pub complete: bool,
    /// Whether there was anything that expires, now or later.
    pub any: bool,
}

/// Walks on from `cursor`, removing the keys whose time has come, until all slots were seen or
/// `time_left` says no; it is asked after each step of a few buckets. A replica removes only
/// what clients have written to it: of all else its primary tells it what to. While clients are
/// paused, or data is being loaded or comes from elsewhere (`import-mode`), nothing is removed.
///
/// `thread` is the number of the calling thread, whose counters are used; it must not be under
/// the global lock.
pub fn expire_cycle(
    engine: &Engine,
    thread: usize,
    now: Millis,
    cursor: &mut ExpireCursor,
    mut time_left: impl FnMut() -> bool,
) -> Expired {
    let (mut removed, mut any) = (0, false);
    let mut seen = 0;
    let effort = u64::from(engine.config().memory.active_expire_effort).clamp(1, STALE_PERCENT);
    let is_worthwhile = |seen: u64, removed: u64| {
        seen < LEAST_KEYS * effort + removed * 100 / (STALE_PERCENT + 1 - effort)
    };
    loop {
        // Entered again for each slot, since whoever wants the exclusive global lock must not
        // wait for a whole round.
        let mut global = engine.keyspace.enter(thread);
        let mode = engine.mode();
        if mode.intersects(Mode::PAUSED) {
            // A pause that has run out would keep commands from their short way.
            engine.note_pauses(now);
        }
        // A later command of the append-only file may still use a key, or extend its life.
        let keeps_keys = Mode::LOADING.union(Mode::WRITES_PAUSED).union(Mode::KEEPS_EXPIRED);
        let is_paused = mode.intersects(keeps_keys) || engine.pause_end(now).is_some();
        if !engine.debug.active_expiry.load(Relaxed) || is_paused {
            return Expired { removed, seen, complete: true, any: true };
        }
        if mode.intersects(Mode::REPLICA) {
            drop(global);
            engine.observed.ttls.end_round();
            removed += replica_keys::expire_replica_keys(engine, thread, now);
            return Expired { removed, seen, complete: true, any: true };
        }
        engine.keys.replica.clear();
        // Whoever sends a hidden slot's keys deletes those whose time has come, too.
        let is_shown = !engine.keyspace.is_hidden(Slot::from_low_bits(cursor.slot));
        while is_shown && let Some(count) = step(engine, &mut global, thread, now, cursor) {
            removed += count;
            any = true;
            seen += std::mem::take(&mut cursor.seen);
            if !time_left() || !is_worthwhile(seen, removed) {
                return Expired { removed, seen, complete: false, any };
            }
        }
        if cursor.next_slot() {
            engine.observed.ttls.end_round();
            return Expired { removed, seen, complete: true, any };
        }
        if cursor.slot.is_multiple_of(SLOTS_UNASKED) && !time_left() {
            return Expired { removed, seen, complete: false, any };
        }
    }
}

/// One step in the cursor's slot, whose keys come first, and then the fields of its hashes.
fn step(
    engine: &Engine,
    global: &mut SharedGuard<'_>,
    thread: usize,
    now: Millis,
    cursor: &mut ExpireCursor,
) -> Option<u64> {
    if !cursor.fields {
        if let Some(count) = expire_step(engine, global, thread, now, cursor) {
            return Some(count);
        }
        *cursor = ExpireCursor { slot: cursor.slot, fields: true, ..ExpireCursor::default() };
    }
    fields::sweep_step(engine, global, thread, now, cursor)
}

/// One step in the cursor's slot: a few buckets of one database. Gives the number of keys
/// removed, `None` if the slot has nothing left to look at.
fn expire_step(
    engine: &Engine,
    global: &mut SharedGuard<'_>,
    thread: usize,
    now: Millis,
    cursor: &mut ExpireCursor,
) -> Option<u64> {
    // The next round comes to a slot that somebody has locked.
    let mut guard = global.try_lock(Slot::from_low_bits(cursor.slot))?;
    let mut databases = cursor.db..guard.databases();
    let db = databases.find(|&db| guard.expiring(db) > 0)?;
    let from = if db == cursor.db { cursor.bucket } else { 0 };
    let mut due = OwnedArgs::default();
    let mut living = TtlSum::default();
    let next = guard.expiring_keys(db, from, BUCKETS, |entry| match entry.expiry() {
        Some(at) if at <= now => due.push(entry.key()),
        Some(at) => living.add(at.since(now)),
        None => {}
    });
    let mut removed = 0;
    if due.args().get(0).is_some() {
        let observers = engine.observers(engine.stats.thread(thread), &engine.config());
        for key in due.args().from(0) {
            if !engine.transactions.holds(guard.slot(), key) {
                removed += u64::from(remove_expired(engine, &mut guard, observers, db, key));
            }
        }
    }
    cursor.seen += living.keys() + removed;
    let mut news = Vec::new();
    settle_apart(engine, &mut guard, &mut news);
    drop(guard);
    engine.observed.ttls.note(db, living);
    engine.serve_news(global, thread, now, news);
    (cursor.db, cursor.bucket) = if next == 0 { (db + 1, 0) } else { (db, next) };
    Some(removed)
}

/// Ends a change that no command has made. `news` gets the keys that clients wait for.
pub(crate) fn settle_apart(
    engine: &Engine,
    guard: &mut SlotGuard<'_>,
    news: &mut Vec<(usize, Vec<u8>)>,
) {
    let mut changed = Vec::new();
    guard.settle(true, &mut changed, |db, key| news.push((db, key.to_vec())));
    if !changed.is_empty() {
        engine.invalidate_changed(None, &changed);
    }
}

fn remove_expired(
    engine: &Engine,
    guard: &mut SlotGuard<'_>,
    observers: Observers<'_>,
    db: usize,
    key: &[u8],
) -> bool {
    let hash = engine.keyspace.locate(key);
    match guard.lookup(db, key, hash) {
        Lookup::Found(found) => {
            observers.expired(None, db, key);
            found.delete();
            true
        }
        Lookup::Vacant(_) => false,
    }
}
