//! One slot: its mutex, its state and its tables.

use crate::entry::Entry;
use crate::hash::KeyHash;
use crate::keyspace::Keyspace;
use crate::lookup::Lookup;
use crate::marks::{Change, Marks};
use crate::tracked::Tracked;
use crate::traffic::Traffic;
use crate::wait_budget::{Busy, WAIT, WaitBudget};
use parking_lot::{Mutex, MutexGuard};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};
use std::time::Duration;
use tessera_collections::hasher::{HashCode, KeyHasher};
use tessera_collections::table::{Ref, Table, prefetch};
use tessera_slot::{Slot, SlotState};

/// The number of buckets that a walk wants to have at hand when it comes to a slot.
pub(crate) const FIRST_BUCKETS: usize = 16;

/// A slot: exactly one cache line.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct SlotCell {
    data: Mutex<SlotData>,
    pub(crate) traffic: Traffic,
}

const _: () = assert!(size_of::<SlotCell>() == 64);

/// The address of database 0's buckets of a slot, to be read without the slot's lock: good for
/// prefetching and for passing over empty slots, for nothing else. The hints of all slots together
/// fit the second-level cache.
#[derive(Default)]
pub(crate) struct SlotHint {
    buckets: AtomicPtr<u8>,
    count: AtomicU32,
}

/// The state behind the slot's mutex.
#[derive(Default)]
pub(crate) struct SlotData {
    pub(crate) first: Table<Entry>,
    /// The parts that most slots do not have.
    rare: Option<Box<Rare>>,
    /// Why changes of the slot's keys are noted.
    marked: Noted,
    /// `None`: the slot is served. A state does not fit this cache line.
    state: Option<Arc<SlotState>>,
    /// The last snapshot that has written this slot as a whole.
    pub(crate) walked: u8,
    /// The lookups since they were last taken (`usage.rs`). The cache line has room for this.
    pub(crate) accesses: Cell<u32>,
}

/// The parts that most slots do not have, apart from the slot so that it fits its cache line.
#[derive(Default)]
struct Rare {
    /// The tables of databases 1 and up; none until one of them is written to.
    others: Vec<Table<Entry>>,
    /// The keys that clients watch or wait for.
    marks: Marks,
    /// The keys that clients may have cached.
    tracked: Option<Box<Tracked>>,
}

bitflags::bitflags! {
    /// Why changes of a slot's keys are noted: a set of reasons. Nearly always there is none.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    struct Noted: u8 {
        /// Clients watch or wait for some of them.
        const MARKS = 1;
        /// Clients may have cached some of them.
        const TRACKED = 1 << 1;
        /// Somebody wants to hear of every change.
        const ALL = 1 << 2;
        /// The command under way has touched a tracked key. Without this bit, every command in the
        /// slot would pay two cache misses to find that it has not.
        const TOUCHED = 1 << 3;
        /// The changes under way will be rolled back, and are not noted.
        const MUTED = 1 << 4;
        /// Indexes want to know of changes (`feed.rs`). That asks nothing of a command.
        const FED = 1 << 5;
    }
}

impl SlotHint {
    /// Prefetches the bucket of database 0 where `hash` belongs.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: KeyHash) {
        let count = self.count.load(Ordering::Relaxed) as usize;
        let start = self.buckets.load(Ordering::Relaxed);
        if count > 0 && !start.is_null() {
            let index = Table::<Entry>::bucket_index(count, hash.code);
            prefetch(start.wrapping_add(index * 64));
        }
    }

    /// Prefetches the first buckets of database 0.
    pub(crate) fn prefetch_buckets(&self) {
        let start = self.buckets.load(Ordering::Relaxed);
        if !start.is_null() {
            let count = self.bucket_count().min(FIRST_BUCKETS);
            (0..count).for_each(|bucket| prefetch(start.wrapping_add(bucket * 64)));
        }
    }

    pub(crate) fn seems_empty(&self) -> bool {
        self.bucket_count() == 0
    }

    /// How many buckets database 0 had when a thread last looked.
    pub(crate) fn bucket_count(&self) -> usize {
        self.count.load(Ordering::Relaxed) as usize
    }

    #[inline]
    fn publish_layout(&self, table: &Table<Entry>) {
        let (array, count) = (table.array().cast_mut(), table.bucket_count() as u32);
        if self.buckets.load(Ordering::Relaxed) != array
            || self.count.load(Ordering::Relaxed) != count
        {
            self.buckets.store(array, Ordering::Relaxed);
            self.count.store(count, Ordering::Relaxed);
        }
    }
}

impl SlotCell {
    /// As [`Table::prefetch_item`] in database 0, if the slot is free just now.
    #[inline(always)]
    pub(crate) fn prefetch_entry(&self, hash: KeyHash) -> bool {
        self.data.try_lock().is_some_and(|data| data.first.prefetch_item(hash.code))
    }

    /// As [`Table::prefetch_overflowed`] in database 0, if the slot is free just now.
    #[inline]
    pub(crate) fn prefetch_overflowed(&self, hash: KeyHash) {
        if let Some(data) = self.data.try_lock() {
            data.first.prefetch_overflowed(hash.code);
        }
    }

    /// Prefetches what adding an entry with this hash to database 0 reads beyond its bucket, if the
    /// slot is free just now.
    #[inline]
    pub(crate) fn prefetch_insert(&self, hash: KeyHash) {
        if let Some(data) = self.data.try_lock() {
            data.first.prefetch_insert(hash.code);
        }
    }

    /// Prefetches the entries of database 0, or the first of many, if the slot is free just now.
    pub(crate) fn prefetch_first(&self) {
        if let Some(data) = self.data.try_lock() {
            data.first.prefetch_first(FIRST_BUCKETS);
        }
    }

    /// Prefetches what a command on a member of this key's value is going to read, a step further
    /// with each call: see [`Collection::prefetch`]. The first reads the entry, which
    /// [`SlotCell::prefetch_entry`] has asked for. False: there is nothing more to ask for, or the
    /// slot is not free just now.
    ///
    /// [`Collection::prefetch`]: tessera_collections::Collection::prefetch
    #[inline]
    pub(crate) fn prefetch_value(&self, hash: KeyHash, step: u8, member: HashCode) -> bool {
        let Some(data) = self.data.try_lock() else { return false };
        data.first.probable(hash.code).is_some_and(|entry| entry.prefetch_value(step, member))
    }

    /// Prefetches the way to a tracked key, if the slot is free just now. Each step follows the
    /// pointer that the step before has asked for.
    pub(crate) fn prefetch_tracked(&self, step: u8, hash: KeyHash) {
        let Some(data) = self.data.try_lock() else { return };
        let Some(rare) = &data.rare else { return };
        if step == 0 {
            prefetch(std::ptr::from_ref(&rare.tracked).cast());
        } else if let Some(tracked) = rare.tracked.as_deref() {
            tracked.prefetch(step - 1, hash);
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, SlotData> {
        self.data.lock()
    }

    #[inline]
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, SlotData>> {
        self.data.try_lock()
    }

    /// Locks the slot within the lock-wait budget of the thread.
    #[inline]
    pub(crate) fn lock_within(&self, wait_budget: &WaitBudget) -> Option<MutexGuard<'_, SlotData>> {
        self.try_lock().or_else(|| self.await_free(wait_budget))
    }

    #[cold]
    fn await_free(&self, wait_budget: &WaitBudget) -> Option<MutexGuard<'_, SlotData>> {
        if wait_budget.is_unlimited() {
            return Some(self.lock());
        }
        if !wait_budget.is_left() {
            return None;
        }
        let data = self.try_lock_for(WAIT);
        if data.is_none() {
            wait_budget.has_waited_in_vain();
        }
        data
    }

    pub(crate) fn try_lock_for(&self, wait: Duration) -> Option<MutexGuard<'_, SlotData>> {
        self.data.try_lock_for(wait)
    }
}

impl SlotData {
    #[cold]
    fn take_wanted_state(&mut self, keyspace: &Keyspace, slot: Slot) {
        let wanted = keyspace.wanted_states();
        self.hear_all(wanted.hears_all());
        if let Some(state) = wanted.take(slot) {
            self.set_state(keyspace, slot, state);
        }
    }

    fn set_state(&mut self, keyspace: &Keyspace, slot: Slot, state: SlotState) {
        if self.state.as_deref().unwrap_or(&SlotState::Served) != &state {
            keyspace.stamps().note(slot, state);
        }
        self.state = (state != SlotState::Served).then(|| keyspace.share_state(state));
    }

    #[inline(always)]
    fn count_access(&self) {
        self.accesses.set(self.accesses.get().wrapping_add(1));
    }

    /// Whether commands run here as on the slot's owner.
    pub(crate) fn is_owned(&self) -> bool {
        self.state.as_deref().is_none_or(|state| matches!(state, SlotState::Migrating { .. }))
    }

    #[inline]
    pub(crate) fn table(&self, db: usize) -> Option<&Table<Entry>> {
        if db == 0 { Some(&self.first) } else { self.rare.as_ref()?.others.get(db - 1) }
    }

    #[inline]
    pub(crate) fn table_mut(&mut self, db: usize, databases: usize) -> &mut Table<Entry> {
        if db == 0 {
            return &mut self.first;
        }
        let others = &mut self.rare.get_or_insert_default().others;
        if others.is_empty() {
            others.resize_with(databases - 1, Table::default);
        }
        &mut others[db - 1]
    }

    /// Gives the tables of databases 1 and up back, if none has buckets.
    #[inline]
    pub(crate) fn drop_empty_tables(&mut self) {
        let Some(rare) = &mut self.rare else { return };
        if rare.others.iter().all(|table| table.bucket_count() == 0) {
            rare.others = Vec::new();
            if self.marked.difference(Noted::FED).is_empty() {
                self.rare = None;
            }
        }
    }

    /// The marks on keys, if there are any.
    pub(crate) fn marks(&self) -> Option<&Marks> {
        if self.marked.contains(Noted::MARKS) { Some(&self.rare.as_ref()?.marks) } else { None }
    }

    /// As [`SlotData::marks`], to change them.
    pub(crate) fn marks_mut(&mut self) -> Option<&mut Marks> {
        if self.marked.contains(Noted::MARKS) { Some(&mut self.rare.as_mut()?.marks) } else { None }
    }

    /// The marks, to which one is about to be added.
    pub(crate) fn marks_or_new(&mut self) -> &mut Marks {
        self.marked.set(Noted::MARKS, true);
        &mut self.rare.get_or_insert_default().marks
    }

    /// There are no marks any more.
    pub(crate) fn drop_marks(&mut self) {
        self.marked.set(Noted::MARKS, false);
        if let Some(rare) = &mut self.rare {
            rare.marks = Marks::default();
            self.drop_unused_rare();
        }
    }

    fn drop_unused_rare(&mut self) {
        let is_used = |rare: &Rare| {
            !rare.others.is_empty() || rare.tracked.is_some() || self.marked.contains(Noted::MARKS)
        };
        if !self.rare.as_deref().is_some_and(is_used) {
            self.rare = None;
        }
    }

    /// The keys that clients may have cached, if there are any.
    pub(crate) fn tracked_mut(&mut self) -> Option<&mut Tracked> {
        self.rare.as_mut()?.tracked.as_deref_mut()
    }

    /// The same, to which one is about to be added.
    pub(crate) fn tracked_or_new(&mut self) -> &mut Tracked {
        self.marked.set(Noted::TRACKED, true);
        self.rare.get_or_insert_default().tracked.get_or_insert_default()
    }

    /// Frees what there is for tracked keys if there are none.
    pub(crate) fn drop_tracked_if_empty(&mut self) {
        if self.tracked_mut().is_some_and(|tracked| tracked.is_empty()) {
            self.marked.set(Noted::TRACKED, false);
            if let Some(rare) = &mut self.rare {
                rare.tracked = None;
            }
            self.drop_unused_rare();
        }
    }

    /// Somebody wants to hear of every change, or nobody does.
    pub(crate) fn hear_all(&mut self, on: bool) {
        self.marked.set(Noted::ALL, on);
    }

    pub(crate) fn mute(&mut self, on: bool) {
        self.marked.set(Noted::MUTED, on);
    }

    pub(crate) fn is_muted(&self) -> bool {
        self.marked.contains(Noted::MUTED)
    }

    pub(crate) fn set_fed(&mut self, on: bool) {
        self.marked.set(Noted::FED, on);
    }

    pub(crate) fn is_fed(&self) -> bool {
        self.marked.contains(Noted::FED)
    }

    /// Whether changes of keys are noted for clients.
    #[inline]
    pub(crate) fn is_marked(&self) -> bool {
        !self.marked.difference(Noted::FED).is_empty()
    }

    /// Whether changes of keys are noted for clients, or for indexes.
    #[inline]
    pub(crate) fn is_noted(&self) -> bool {
        !self.marked.is_empty()
    }

    /// Notes a change of a key for those who may have cached it.
    pub(crate) fn note_tracked(&mut self, key: &[u8], change: Change, hasher: &KeyHasher) {
        if self.marked.contains(Noted::ALL) {
            self.tracked_or_new().note(key, change, true, hasher);
        } else if let Some(tracked) = self.tracked_mut() {
            tracked.note(key, change, false, hasher);
        }
        self.update_touched();
    }

    /// Whether the command under way has touched a tracked key.
    pub(crate) fn is_tracked_touched(&self) -> bool {
        self.marked.contains(Noted::TOUCHED)
    }

    /// Brings [`SlotData::is_tracked_touched`] up to date.
    pub(crate) fn update_touched(&mut self) {
        let is_touched = self.tracked_mut().is_some_and(|tracked| tracked.is_touched());
        self.marked.set(Noted::TOUCHED, is_touched);
    }

    /// How many databases have a table here.
    pub(crate) fn table_count(&self) -> usize {
        1 + self.rare.as_ref().map_or(0, |rare| rare.others.len())
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = (usize, &Table<Entry>)> {
        std::iter::once(&self.first)
            .chain(self.rare.iter().flat_map(|rare| rare.others.iter()))
            .enumerate()
    }
}

/// A locked slot.
pub struct SlotGuard<'k> {
    pub(crate) keyspace: &'k Keyspace,
    /// The slot's number, as wide as the other fields: a guard is moved right after it was made,
    /// and the processor waits where it reads a word that was written in parts.
    number: u64,
    pub(crate) data: MutexGuard<'k, SlotData>,
}

impl<'k> SlotGuard<'k> {
    #[inline]
    pub(crate) fn new(keyspace: &'k Keyspace, slot: Slot) -> SlotGuard<'k> {
        SlotGuard::of(keyspace, slot, keyspace.cell(slot).lock())
    }

    /// Locks a slot if it is free.
    #[inline]
    pub(crate) fn try_new(keyspace: &'k Keyspace, slot: Slot) -> Option<SlotGuard<'k>> {
        Some(SlotGuard::of(keyspace, slot, keyspace.cell(slot).try_lock()?))
    }

    /// Locks a slot within the lock-wait budget of the thread.
    #[inline]
    pub(crate) fn within(
        keyspace: &'k Keyspace,
        slot: Slot,
        wait_budget: &WaitBudget,
    ) -> Result<SlotGuard<'k>, Busy> {
        match keyspace.cell(slot).lock_within(wait_budget) {
            Some(data) => Ok(SlotGuard::of(keyspace, slot, data)),
            None => Err(Busy::slot(slot)),
        }
    }

    /// Whoever has a slot locked gives it the state that is wanted of it.
    #[inline(always)]
    pub(crate) fn of(
        keyspace: &'k Keyspace,
        slot: Slot,
        mut data: MutexGuard<'k, SlotData>,
    ) -> SlotGuard<'k> {
        keyspace.counts().invalidate(slot);
        if keyspace.wanted_states().any() {
            data.take_wanted_state(keyspace, slot);
        }
        SlotGuard { keyspace, number: slot.number().into(), data }
    }

    /// The slot's number.
    #[inline]
    pub fn slot(&self) -> Slot {
        Slot::from_low_bits(self.number as u16)
    }

    /// This node's rights on the slot's keys.
    #[inline]
    pub fn state(&self) -> SlotState {
        self.data.state.as_deref().map_or(SlotState::Served, |state| *state)
    }

    /// Changes what this node may do with the slot's keys.
    pub fn set_state(&mut self, state: SlotState) {
        let slot = self.slot();
        self.data.set_state(self.keyspace, slot, state);
    }

    /// The databases that may have keys here are those below this number.
    #[inline]
    pub fn databases(&self) -> usize {
        self.data.table_count()
    }

    /// The number of keys in one database.
    pub fn len(&self, db: usize) -> usize {
        self.data.table(db).map_or(0, Table::len)
    }

    /// Whether one database has no keys here.
    pub fn is_empty(&self, db: usize) -> bool {
        self.len(db) == 0
    }

    /// The number of keys with an expiry in one database.
    #[inline]
    pub fn expiring(&self, db: usize) -> usize {
        self.data.table(db).map_or(0, Table::marked)
    }

    /// The number of keys in one database of whose elements some expire by themselves.
    #[inline]
    pub fn aging(&self, db: usize) -> usize {
        self.data.table(db).map_or(0, Table::aging)
    }

    /// Bytes of the buckets of one database.
    pub fn table_memory_of(&self, db: usize) -> usize {
        self.data.table(db).map_or(0, Table::memory)
    }

    /// Bytes of the buckets of all databases.
    pub fn table_memory(&self) -> usize {
        self.data.tables().map(|(_, table)| table.memory()).sum()
    }

    /// Looks a key up, for reading or writing.
    #[inline(always)]
    pub fn lookup<'g, 'key>(
        &'g mut self,
        db: usize,
        key: &'key [u8],
        hash: KeyHash,
    ) -> Lookup<'g, 'k, 'key> {
        debug_assert_eq!(hash.slot, self.slot(), "the key belongs to the locked slot");
        self.data.count_access();
        let place = self.data.table(db).and_then(|table| table.find(key, hash.code));
        Lookup::new(self, db, key, hash, place)
    }

    /// The entry of a key, whatever its expiry, to be read beside others: unlike
    /// [`SlotGuard::lookup`] it leaves the slot to other readers.
    #[inline]
    pub fn entry(&self, db: usize, key: &[u8], hash: KeyHash) -> Option<Ref<'_, Entry>> {
        debug_assert_eq!(hash.slot, self.slot(), "the key belongs to the locked slot");
        self.data.count_access();
        self.data.table(db)?.get(key, hash.code)
    }

    #[inline]
    pub(crate) fn hasher(&self) -> &'k KeyHasher {
        self.keyspace.hasher()
    }

    /// To be called after buckets of database 0 may have been added or given back.
    #[inline]
    pub(crate) fn publish_layout(&self) {
        self.keyspace.hint(self.slot()).publish_layout(&self.data.first);
    }

    /// Calls `see` with the keys of a database, at most `limit` of them.
    pub fn keys(&self, db: usize, limit: usize, mut see: impl FnMut(&[u8])) {
        let Some(table) = self.data.table(db) else { return };
        let mut left = limit;
        for bucket in 0..table.bucket_count() {
            table.for_bucket(bucket, |entry| {
                if left > 0 {
                    left -= 1;
                    see(entry.key());
                }
            });
            if left == 0 {
                return;
            }
        }
    }

    /// Calls `see` with the keys in some buckets of a database: at most `buckets`, from the cursor
    /// on. Gives the next cursor, 0 after the last bucket.
    pub fn keys_from(
        &self,
        db: usize,
        cursor: usize,
        buckets: usize,
        mut see: impl FnMut(&[u8]),
    ) -> usize {
        let Some(table) = self.data.table(db) else { return 0 };
        let end = (cursor + buckets).min(table.bucket_count());
        table.prefetch_walk(cursor..end);
        for bucket in cursor..end {
            table.for_bucket(bucket, |entry| see(entry.key()));
        }
        if end >= table.bucket_count() { 0 } else { end }
    }

    /// Calls `see` with the keys that have an expiry in some buckets of a database: at most
    /// `buckets`, from the cursor on. Gives the next cursor, 0 after the last bucket.
    pub fn expiring_keys(
        &self,
        db: usize,
        cursor: usize,
        buckets: usize,
        mut see: impl FnMut(&crate::Entry),
    ) -> usize {
        let Some(table) = self.data.table(db) else { return 0 };
        let end = (cursor + buckets).min(table.bucket_count());
        for depth in 0..3 {
            (cursor..end).for_each(|bucket| table.prefetch_heads(bucket, depth, true));
        }
        for bucket in cursor..end {
            table.for_marked(bucket, &mut see);
        }
        if end >= table.bucket_count() { 0 } else { end }
    }

    /// As [`SlotGuard::expiring_keys`], with the keys of whose elements some expire by themselves.
    pub fn aging_keys(
        &self,
        db: usize,
        cursor: usize,
        buckets: usize,
        mut see: impl FnMut(&crate::Entry),
    ) -> usize {
        let Some(table) = self.data.table(db) else { return 0 };
        let end = (cursor + buckets).min(table.bucket_count());
        for bucket in cursor..end {
            table.for_aging(bucket, &mut see);
        }
        if end >= table.bucket_count() { 0 } else { end }
    }

    /// Shows every entry of one database.
    pub fn for_each(&self, db: usize, see: impl FnMut(&crate::Entry)) {
        if let Some(table) = self.data.table(db) {
            table.for_each(see);
        }
    }

    /// The key of some entry of the database, chosen by `random` among the entries of one
    /// bucket, if that bucket has any.
    pub fn random_entry(&self, db: usize, random: u64, mut see: impl FnMut(&crate::Entry)) -> bool {
        self.data.table(db).is_some_and(|table| table.pick(random, |entry| see(entry)))
    }
}
