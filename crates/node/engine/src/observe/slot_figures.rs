//! The bytes and the load of each slot, for autopilot and the tools (CLUSTER SLOT-USAGE).
//!
//! Each lookup of a key is counted in its slot, whichever port or script it comes from. A
//! background thread collects these counts once a second, and measures the keys in a slow walk.
//! Between two walks a slot's bytes follow its number of keys. A reader that needs newer bytes
//! makes the walk hurry.

use crate::{Engine, Mode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_cluster::SlotUsage;
use tessera_slot::{Millis, Slot};
use tessera_store::{SharedGuard, SlotCounts};

/// The accesses are collected this often, in milliseconds.
const COUNT_EVERY: u64 = 1000;
/// A slot's load is the average of about so many counts, and the node's load that of the last few.
const AVERAGED: u32 = 8;
const RECENT: usize = 3;
/// A walk that nobody waits for begins at most this often, in milliseconds.
const WALK_EVERY: u64 = 5000;
/// The buckets that are measured under one lock.
const BUCKETS: usize = 64;
/// The search indexes are asked for the bytes of so many slots at once.
const INDEX_SLOTS: usize = 256;
/// The assumed bytes of a key in a slot that has not been measured.
const USUAL_KEY: u32 = 100;
/// The largest keys are remembered for slots from this size or this load on.
const LARGE_SLOT: u64 = 1 << 20;
const BUSY_SLOT: f32 = 100.0;
/// Their number in each slot, and the bytes that are kept of their names.
const LARGEST_KEYS: usize = 3;
const NAME_BYTES: usize = 128;

/// One of the largest keys of a slot.
#[derive(Clone, Debug)]
pub struct LargeKey {
    pub db: usize,
    pub name: Vec<u8>,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Figures {
    /// The bytes and the keys that the last walk has found.
    measured_bytes: u64,
    measured_keys: u32,
    /// The average bytes of those keys, without the largest.
    usual_key: u32,
    keys: u32,
    load: f32,
}

impl Figures {
    fn usage(self) -> SlotUsage {
        let usual = if self.usual_key > 0 { self.usual_key } else { USUAL_KEY };
        let change = (i64::from(self.keys) - i64::from(self.measured_keys)) * i64::from(usual);
        let bytes =
            if self.keys > 0 { self.measured_bytes.saturating_add_signed(change) } else { 0 };
        SlotUsage { bytes, load: self.load.round() as u64 }
    }
}

#[derive(Debug, Default)]
struct Table {
    slots: BTreeMap<Slot, Figures>,
    largest: BTreeMap<Slot, Vec<LargeKey>>,
    /// When the last complete walk began, in Unix time.
    measured_at: Option<Millis>,
    recent_loads: [u64; RECENT],
}

/// The latest figures. The mutex is a leaf.
#[derive(Debug, Default)]
pub struct SlotFigures {
    table: Mutex<Table>,
    is_awaited: AtomicBool,
}

impl SlotFigures {
    /// The key accesses in a second, in all slots that this node serves.
    pub fn load(&self) -> u64 {
        self.table.lock().recent_loads.iter().sum::<u64>() / RECENT as u64
    }

    /// Whether the bytes are at most so many milliseconds old. Otherwise they are measured soon.
    pub fn request(&self, max_age: u64, now: Millis) -> bool {
        let measured_at = self.table.lock().measured_at;
        let is_fresh = measured_at.is_some_and(|at| at.0.abs_diff(now.0) <= max_age);
        self.is_awaited.fetch_or(!is_fresh, Relaxed);
        is_fresh
    }

    /// Each slot that has keys or load, with its number of keys.
    pub fn all(&self) -> Vec<(Slot, u64, SlotUsage)> {
        let table = self.table.lock();
        table.slots.iter().map(|(slot, it)| (*slot, it.keys.into(), it.usage())).collect()
    }

    pub fn largest_keys(&self, slot: Slot) -> Vec<LargeKey> {
        self.table.lock().largest.get(&slot).cloned().unwrap_or_default()
    }
}

/// The place of a walk, and what it has found in that slot.
#[derive(Debug, Default)]
struct Position {
    slot: u16,
    db: usize,
    cursor: usize,
    keys: u64,
    bytes: u64,
    /// The largest first.
    largest: Vec<LargeKey>,
}

impl Position {
    fn add(&mut self, db: usize, key: &[u8], bytes: u64) {
        self.keys += 1;
        self.bytes += bytes;
        let at = self.largest.partition_point(|other| other.bytes >= bytes);
        if at < LARGEST_KEYS {
            self.largest.truncate(LARGEST_KEYS - 1);
            let name = key[..key.len().min(NAME_BYTES)].to_vec();
            self.largest.insert(at, LargeKey { db, name, bytes });
        }
    }
}

/// The work of keeping [`SlotFigures`] up to date.
#[derive(Debug, Default)]
pub struct SlotSurveyor {
    counted_at: Millis,
    counts: u32,
    /// The bytes of the search indexes for the group of slots that the walk is in.
    index_bytes: Vec<usize>,
    /// Keys may have changed since the last walk began.
    is_outdated: bool,
    began_at: Millis,
    position: Option<Position>,
}

impl SlotSurveyor {
    /// Whether a reader waits for the end of a walk.
    pub fn is_awaited(&self, engine: &Engine) -> bool {
        engine.observed.slots.is_awaited.load(Relaxed)
    }

    /// Collects the accesses if that is due, and goes on with the walk while `has_time` says so.
    /// Called with nothing locked, by the thread with this number.
    pub fn step(&mut self, engine: &Engine, thread: usize, has_time: impl Fn() -> bool) {
        let now = engine.host().now();
        let enter = || engine.keyspace.try_enter(thread);
        if now.0.abs_diff(self.counted_at.0) >= COUNT_EVERY
            && let Some(global) = enter()
        {
            self.count(&engine.observed.slots, &global, now);
        }
        let is_due = self.is_outdated
            && now.0.abs_diff(self.began_at.0) >= WALK_EVERY
            && !engine.mode().intersects(Mode::REPLICA);
        if self.position.is_none() && (is_due || self.is_awaited(engine)) {
            self.is_outdated = false;
            self.began_at = now;
            self.position = Some(Position::default());
        }
        while self.position.is_some() && has_time() {
            let Some(global) = enter() else { return };
            if !self.walk(engine, &global) {
                return;
            }
        }
    }

    fn count(&mut self, figures: &SlotFigures, global: &SharedGuard<'_>, now: Millis) {
        let millis = now.0.abs_diff(std::mem::replace(&mut self.counted_at, now).0);
        let mut locked = Vec::new();
        let counts = global.take_slot_counts(&mut locked);
        self.counts = (self.counts + 1).min(AVERAGED);
        let weight = 1.0 / self.counts as f32;
        let mut table = figures.table.lock();
        let Table { slots, largest, recent_loads, .. } = &mut *table;
        for (slot, figures) in slots.iter_mut() {
            figures.load *= 1.0 - weight;
            let is_listed = counts.binary_search_by_key(slot, |it| it.slot).is_ok();
            if !is_listed && !locked.contains(slot) {
                *figures = Figures { load: figures.load, ..Figures::default() };
            }
        }
        let mut total = 0;
        for SlotCounts { slot, keys, accesses } in counts {
            let figures = slots.entry(slot).or_default();
            let keys = u32::try_from(keys).unwrap_or(u32::MAX);
            self.is_outdated |= accesses > 0 || figures.measured_keys != keys;
            figures.keys = keys;
            figures.load += weight * accesses as f32 * 1000.0 / millis as f32;
            total += u64::from(accesses);
        }
        slots.retain(|_, figures| figures.keys > 0 || figures.load >= 0.1);
        largest.retain(|slot, _| slots.get(slot).is_some_and(|figures| figures.keys > 0));
        recent_loads.rotate_right(1);
        recent_loads[0] = total * 1000 / millis;
    }

    /// Measures some buckets of a slot. False if it is locked.
    fn walk(&mut self, engine: &Engine, global: &SharedGuard<'_>) -> bool {
        let figures = &engine.observed.slots;
        let Some(position) = &mut self.position else { return false };
        let Some(slot) = Slot::new(position.slot) else {
            self.position = None;
            figures.table.lock().measured_at = Some(self.began_at);
            figures.is_awaited.store(false, Relaxed);
            return true;
        };
        let Some(guard) = global.lock_soon(slot) else { return false };
        let Position { db, cursor, .. } = *position;
        let see = &mut |key: &[u8], bytes: usize| position.add(db, key, bytes as u64);
        position.cursor = guard.measure_keys(db, cursor, BUCKETS, see);
        position.db += usize::from(position.cursor == 0);
        if position.db < guard.databases() {
            return true;
        }
        let tables = guard.table_memory() as u64;
        drop(guard);
        if slot.index().is_multiple_of(INDEX_SLOTS) {
            self.index_bytes = engine.search.slot_memory(slot, INDEX_SLOTS);
        }
        let tables = tables + self.index_bytes[slot.index() % INDEX_SLOTS] as u64;
        let next = Position { slot: position.slot + 1, ..Position::default() };
        let Position { keys, bytes, largest, .. } = std::mem::replace(position, next);
        let mut table = figures.table.lock();
        table.largest.remove(&slot);
        if keys == 0 && !table.slots.contains_key(&slot) {
            return true;
        }
        let others = bytes + tables - largest.first().map_or(0, |key| key.bytes);
        let figures = table.slots.entry(slot).or_default();
        figures.measured_bytes = bytes + tables;
        figures.measured_keys = u32::try_from(keys).unwrap_or(u32::MAX);
        figures.keys = figures.measured_keys;
        figures.usual_key =
            u32::try_from(others / keys.saturating_sub(1).max(1)).unwrap_or(u32::MAX);
        if bytes >= LARGE_SLOT || figures.load >= BUSY_SLOT {
            table.largest.insert(slot, largest);
        }
        true
    }
}
