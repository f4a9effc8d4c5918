//! All slots, and the global lock above them.

mod all_slots;

pub use all_slots::AllSlots;

use crate::access::{AccessClock, Lfu, idle_for};
use crate::counts::Counts;
use crate::discard::Discards;
use crate::entry::Entry;
use crate::feed::Feed;
use crate::hash::{KeyHash, MemberHash};
use crate::held::{Held, Outside};
use crate::hidden::HiddenSlots;
use crate::many_slots::ManySlots;
use crate::rest::Rest;
use crate::sample::NoneExpires;
use crate::slot::{SlotCell, SlotGuard, SlotHint};
use crate::snapshot::Snapshots;
use crate::states::StateStamps;
use crate::wait_budget::{
    Busy, GLOBAL_WAIT, LONG_GLOBAL_WAIT, LONGEST_GLOBAL_WAIT, WaitBudget, WantedStates,
};
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use smallvec::SmallVec;
use std::hash::{DefaultHasher, Hash, Hasher};

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tessera_collections::hasher::KeyHasher;
use tessera_collections::table::{Table, prefetch};
use tessera_slot::{Millis, SLOT_COUNT, Slot, SlotState};

/// The rule that chooses a key's slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Placement {
    /// CRC16 of the hash tag, as a cluster demands.
    Cluster,
    /// The keyed hash: cheaper, and invisible from outside.
    Local,
}

/// How a keyspace is made.
#[derive(Clone, Copy, Debug)]
pub struct KeyspaceOptions {
    /// The number of databases, at least 1.
    pub databases: usize,
    /// The rule that chooses a key's slot.
    pub placement: Placement,
    /// The secret seed of the hash function.
    pub seed: u64,
    /// Shards of the global lock: one for each thread that runs commands.
    pub threads: usize,
}

/// A shard of the global lock.
#[derive(Default)]
struct Shard {
    lock: RwLock<()>,
    /// Its thread runs a command, and others meanwhile ([`Keyspace::interrupt`]). Only that thread
    /// stores and reads it.
    is_interrupted: AtomicBool,
}

/// All keys of a node.
pub struct Keyspace {
    cells: Box<[SlotCell]>,
    hints: Box<[SlotHint]>,
    global: Box<[CachePadded<Shard>]>,
    /// Held while a thread gathers all shards, so that no two take them from each other.
    turnstile: Mutex<()>,
    /// All shards are being gathered: a thread that would begin a batch waits at the turnstile, so
    /// that all batches under way come to their end at the same time.
    is_closed: AtomicBool,
    wanted_states: WantedStates,
    /// The state that a slot was given last. Nothing is locked under this mutex.
    last_state: Mutex<Arc<SlotState>>,
    counts: Counts,
    hasher: KeyHasher,
    seed: u64,
    placement: Placement,
    databases: usize,
    snapshots: Snapshots,
    access: AccessClock,
    discards: Discards,
    rest: Rest,
    none_expires: NoneExpires,
    hidden: HiddenSlots,
    pub(crate) feed: Feed,
    stamps: StateStamps,
    /// Whether a database other than 0 was ever written to.
    has_others: AtomicBool,
}

impl Keyspace {
    /// An empty keyspace, all of whose slots are served.
    pub fn new(options: KeyspaceOptions) -> Keyspace {
        Keyspace::with_hasher(options, KeyHasher::new(options.seed))
    }

    pub(crate) fn with_hasher(options: KeyspaceOptions, hasher: KeyHasher) -> Keyspace {
        Keyspace {
            cells: (0..SLOT_COUNT).map(|_| SlotCell::default()).collect(),
            hints: (0..SLOT_COUNT).map(|_| SlotHint::default()).collect(),
            global: (0..options.threads.max(1)).map(|_| CachePadded::default()).collect(),
            turnstile: Mutex::default(),
            is_closed: AtomicBool::new(false),
            wanted_states: WantedStates::default(),
            last_state: Mutex::default(),
            counts: Counts::new(options.databases),
            hasher,
            seed: options.seed,
            placement: options.placement,
            databases: options.databases.max(1),
            snapshots: Snapshots::default(),
            access: AccessClock::default(),
            discards: Discards::default(),
            rest: Rest::default(),
            none_expires: NoneExpires::default(),
            hidden: HiddenSlots::default(),
            feed: Feed::default(),
            stamps: StateStamps::default(),
            has_others: AtomicBool::new(false),
        }
    }

    /// The number of databases.
    #[inline]
    pub fn databases(&self) -> usize {
        self.databases
    }

    pub(crate) fn placement(&self) -> Placement {
        self.placement
    }

    /// The place of a key.
    #[inline]
    pub fn locate(&self, key: &[u8]) -> KeyHash {
        let code = self.hasher.hash(key);
        let slot = match self.placement {
            Placement::Cluster => Slot::of_key(key),
            Placement::Local => Slot::from_low_bits((code.0 >> 32) as u16),
        };
        KeyHash { slot, code }
    }

    /// A number by which a client can tell whether another keyspace has the keys of a slot in the
    /// same order ([`ScanCursor`](crate::ScanCursor)). It does not give the seed away, and is never
    /// 0.
    pub fn order_mark(&self, slot: Slot) -> u32 {
        let mut hasher = DefaultHasher::new();
        (self.seed, slot.number()).hash(&mut hasher);
        (hasher.finish() >> 32) as u32 | 1
    }

    /// Stage one of prefetching: the slot itself, and where its buckets are.
    #[inline]
    pub fn prefetch_slot(&self, hash: KeyHash) {
        prefetch(std::ptr::from_ref(self.hint(hash.slot)).cast());
        prefetch(std::ptr::from_ref(self.cell(hash.slot)).cast());
    }

    /// Stage two: the bucket of database 0.
    #[inline]
    pub fn prefetch_bucket(&self, hash: KeyHash) {
        self.hint(hash.slot).prefetch_bucket(hash);
    }

    /// Stages one to three for a batch of keys. Stage three is the entry in database 0. It takes
    /// two passes for the keys in overflow buckets.
    #[inline]
    pub fn prefetch_entries(&self, hashes: &[KeyHash]) {
        // Applications often send several commands for one key in a row.
        let hashes = hashes.chunk_by(KeyHash::eq).map(|same| same[0]);
        hashes.clone().for_each(|hash| self.prefetch_slot(hash));
        hashes.clone().for_each(|hash| self.prefetch_bucket(hash));
        let mut overflowed = SmallVec::<KeyHash, 64>::new();
        for hash in hashes {
            if self.cell(hash.slot).prefetch_entry(hash) {
                overflowed.push(hash);
            }
        }
        overflowed.iter().for_each(|&hash| self.cell(hash.slot).prefetch_overflowed(hash));
    }

    /// Stage three for a key that is probably new: what adding it to database 0 reads beyond the
    /// bucket.
    #[inline]
    pub fn prefetch_insert(&self, hash: KeyHash) {
        self.cell(hash.slot).prefetch_insert(hash);
    }

    /// All stages for the keys of one command, before their slots are locked: the memory that they
    /// need is asked for at once, and not one key after another. Of very many keys it is the first
    /// ones', which fit into the second-level cache.
    pub fn prefetch_keys(&self, hashes: &[KeyHash]) {
        const MOST: usize = 1024;
        if hashes.len() < 2 {
            return;
        }
        self.prefetch_entries(&hashes[..hashes.len().min(MOST)]);
    }

    /// Further stages, from step 0 on: what leads to this member of the value in database 0. False:
    /// that was the last.
    #[inline]
    pub fn prefetch_value(&self, hash: KeyHash, step: u8, member: MemberHash) -> bool {
        self.cell(hash.slot).prefetch_value(hash, step, member.0)
    }

    /// Takes the global lock for a batch of commands; `thread` chooses the shard of the lock.
    #[inline]
    pub fn enter(&self, thread: usize) -> SharedGuard<'_> {
        let shard = &self.global[thread % self.global.len()];
        let lock = match shard.is_interrupted.load(Relaxed) {
            false => {
                if self.is_closed.load(Relaxed) {
                    drop(self.turnstile.lock());
                }
                shard.lock.read()
            }
            // A queued writer waits for this thread, so queueing behind it would deadlock.
            true => shard.lock.read_recursive(),
        };
        SharedGuard { keyspace: self, hold: Hold::Shard(lock), _held: Held::new() }
    }

    /// As [`Keyspace::enter`], for work that can be left out. `None`: it would have to wait.
    pub fn try_enter(&self, thread: usize) -> Option<SharedGuard<'_>> {
        let lock = self.global[thread % self.global.len()].lock.try_read()?;
        Some(SharedGuard { keyspace: self, hold: Hold::Shard(lock), _held: Held::new() })
    }

    /// This thread, which is under the global lock with a long command, runs others until the guard
    /// is dropped: it may take the global lock again. It must take slots with
    /// [`SharedGuard::lock_within`] only, since some are locked by that command.
    pub fn interrupt(&self, thread: usize) -> Interrupted<'_> {
        let shard = &self.global[thread % self.global.len()];
        let was = shard.is_interrupted.swap(true, Relaxed);
        Interrupted { shard, was, _outside: Outside::new() }
    }

    /// Whether this thread runs commands in the middle of a long one ([`Keyspace::interrupt`]).
    pub fn is_interrupted(&self, thread: usize) -> bool {
        self.global[thread % self.global.len()].is_interrupted.load(Relaxed)
    }

    /// Takes the global lock exclusively. Waits until all batches under way are through, however
    /// long that takes; others go on meanwhile.
    pub fn enter_exclusive(&self) -> ExclusiveGuard<'_> {
        let mut slowest = 0;
        let mut wait = LONG_GLOBAL_WAIT;
        loop {
            // Nothing else is held while this one is waited for: only its own thread stalls.
            let first = self.global[slowest].lock.write();
            let turnstile = self.turnstile.lock();
            match self.gather(slowest, Some(first), wait) {
                Ok(shards) => return self.alone(shards),
                Err(busy) => slowest = busy,
            }
            // Batches that were let in together end together: the same wait could always be too
            // short.
            wait = LONGEST_GLOBAL_WAIT;
            drop(turnstile);
        }
    }

    /// As [`Keyspace::enter_exclusive`], for a thread that does not wait for long.
    ///
    /// # Errors
    /// If a batch under way does not come to its end.
    pub fn enter_exclusive_within(
        &self,
        wait_budget: &WaitBudget,
    ) -> Result<ExclusiveGuard<'_>, Busy> {
        if wait_budget.is_unlimited() {
            return Ok(self.enter_exclusive());
        }
        let wait = if wait_budget.is_left() { GLOBAL_WAIT } else { Duration::ZERO };
        let shards = self
            .turnstile
            .try_lock_for(wait)
            .and_then(|_turnstile| self.gather(0, None, wait).ok());
        match shards {
            Some(shards) => Ok(self.alone(shards)),
            None => {
                wait_budget.has_waited_in_vain();
                Err(Busy::GLOBAL)
            }
        }
    }

    /// Takes, behind the turnstile, all shards of the global lock, of which `held` is the one with
    /// the number `at`. If one is not to be had soon, all are given back, and its number is the
    /// error.
    fn gather<'k>(
        &'k self,
        at: usize,
        mut held: Option<RwLockWriteGuard<'k, ()>>,
        wait: Duration,
    ) -> Result<Vec<RwLockWriteGuard<'k, ()>>, usize> {
        self.is_closed.store(true, Relaxed);
        let shards = self.global.iter().enumerate();
        let gathered = shards
            .map(|(index, shard)| match held.take_if(|_| index == at) {
                Some(shard) => Ok(shard),
                None => shard.lock.try_write_for(wait).ok_or(index),
            })
            .collect();
        self.is_closed.store(false, Relaxed);
        gathered
    }

    fn alone<'k>(&'k self, shards: Vec<RwLockWriteGuard<'k, ()>>) -> ExclusiveGuard<'k> {
        ExclusiveGuard(SharedGuard {
            keyspace: self,
            hold: Hold::Alone(shards),
            _held: Held::new(),
        })
    }

    /// Changes what this node may do with a slot's keys: at once, or, if somebody has the slot
    /// locked, before anybody else has it. False: it was not at once.
    pub fn set_state_soon(&self, slot: Slot, state: SlotState) -> bool {
        if let Some(mut guard) = SlotGuard::try_new(self, slot) {
            guard.set_state(state);
            return true;
        }
        self.wanted_states.want(slot, state);
        // It may have been let go meanwhile by somebody who did not see this.
        SlotGuard::try_new(self, slot).is_some()
    }

    /// Gives slots that are free by now the states that are wanted of them. True: of none anything
    /// is wanted any more.
    pub fn settle_states(&self) -> bool {
        let slots = self.wanted_states.slots();
        slots.into_iter().for_each(|slot| drop(SlotGuard::try_new(self, slot)));
        self.wanted_states.slots().is_empty()
    }

    /// Locks a slot for a thread that holds others, which need not be below it. So that nobody
    /// waits in a circle, the wait is short, whatever the thread's lock-wait budget.
    ///
    /// # Errors
    /// If somebody has it locked for longer.
    pub fn lock_further(&self, slot: Slot) -> Result<SlotGuard<'_>, Busy> {
        SlotGuard::within(self, slot, &WaitBudget::for_iteration())
    }

    /// Whether nobody has this slot locked just now.
    pub fn is_free(&self, slot: Slot) -> bool {
        self.cell(slot).try_lock().is_some()
    }

    #[inline]
    pub(crate) fn wanted_states(&self) -> &WantedStates {
        &self.wanted_states
    }

    /// Chooses what the access clocks of entries mean: how often they are used, or (`None`) when.
    pub fn set_lfu(&self, lfu: Option<Lfu>) {
        self.access.set(lfu);
    }

    /// How uses are counted; `None`: access clocks are times of last use.
    #[inline]
    pub fn lfu(&self) -> Option<Lfu> {
        self.access.lfu()
    }

    /// The access clock of an entry that is made now.
    #[inline]
    pub fn fresh_access(&self, now: Millis) -> u32 {
        self.access.fresh(now)
    }

    /// The access clock of an entry that comes from elsewhere (RESTORE, a load): of the seconds
    /// since it was last used, and the counter of its uses, the policy takes what it can use.
    pub fn access_of(&self, idle_seconds: Option<u64>, counter: Option<u8>, now: Millis) -> u32 {
        match (self.access.lfu(), idle_seconds, counter) {
            (Some(_), _, Some(counter)) => Lfu::clock(counter, now),
            (None, Some(idle), _) => idle_for(idle, now),
            _ => self.access.fresh(now),
        }
    }

    /// The access clock of an entry that is used, when a new one's would be `fresh`.
    #[inline]
    pub(crate) fn used_access(&self, clock: u32, fresh: u32) -> u32 {
        self.access.used(clock, fresh)
    }

    /// The values that are freed in the background.
    #[inline]
    pub fn discards(&self) -> &Discards {
        &self.discards
    }

    /// An entry has left the keyspace. It is freed now, in the background, or after a snapshot.
    #[inline]
    pub(crate) fn let_go(&self, entry: Entry) {
        if let Err(entry) = self.snapshots.large().keep(entry) {
            self.discards.entry(entry);
        }
    }

    /// About how many bytes are kept only until a snapshot has shown them: deleted large values,
    /// the old parts of changed ones, and flushed tables.
    pub fn kept_for_snapshot(&self) -> u64 {
        self.snapshots.large().kept_bytes()
    }

    #[inline]
    pub(crate) fn rest(&self) -> &Rest {
        &self.rest
    }

    #[inline]
    pub(crate) fn none_expires(&self) -> &NoneExpires {
        &self.none_expires
    }

    /// Whether a key got an expiry since the last call: what was found to have none may have some
    /// now.
    pub fn take_expiry_news(&self) -> bool {
        self.none_expires.take_news()
    }

    /// Whether a database other than 0 may have keys.
    pub(crate) fn has_other_databases(&self) -> bool {
        self.has_others.load(Relaxed)
    }

    /// A database other than 0 gets keys.
    #[inline]
    pub(crate) fn mark_other_databases(&self) {
        if !self.has_others.load(Relaxed) {
            self.has_others.store(true, Relaxed);
        }
    }

    #[inline]
    pub(crate) fn cell(&self, slot: Slot) -> &SlotCell {
        &self.cells[slot.index()]
    }

    /// A state for a slot. A range of slots shares one allocation, which stays in the cache.
    pub(crate) fn share_state(&self, state: SlotState) -> Arc<SlotState> {
        let mut last = self.last_state.lock();
        if **last != state {
            *last = Arc::new(state);
        }
        Arc::clone(&last)
    }

    #[inline]
    pub(crate) fn hint(&self, slot: Slot) -> &SlotHint {
        &self.hints[slot.index()]
    }

    #[inline]
    pub(crate) fn hasher(&self) -> &KeyHasher {
        &self.hasher
    }

    #[inline]
    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// The number of keys of all databases in a slot just now; if somebody has it locked, what was
    /// last counted, and at least 1. To be called by whoever holds no slot's lock, with or without
    /// the global lock.
    pub fn peek_len(&self, slot: Slot) -> usize {
        self.peek_len_within(slot, crate::wait_budget::WAIT)
    }

    /// As [`Keyspace::peek_len`], but waits this long for a slot that is locked.
    pub fn peek_len_within(&self, slot: Slot, wait: std::time::Duration) -> usize {
        match self.cell(slot).try_lock_for(wait) {
            Some(data) => data.tables().map(|(_, table)| table.len()).sum(),
            None => self.counts.last(slot).keys.max(1),
        }
    }

    #[inline]
    pub(crate) fn counts(&self) -> &Counts {
        &self.counts
    }

    pub(crate) fn hidden(&self) -> &HiddenSlots {
        &self.hidden
    }

    pub(crate) fn stamps(&self) -> &StateStamps {
        &self.stamps
    }

    /// Whether database 0 had no keys in this slot when a thread last looked.
    pub(crate) fn seems_empty(&self, slot: Slot) -> bool {
        self.hint(slot).seems_empty()
    }
}

/// A thread runs other commands in the middle of a long one.
pub struct Interrupted<'k> {
    shard: &'k Shard,
    was: bool,
    _outside: Outside,
}

impl Drop for Interrupted<'_> {
    fn drop(&mut self) {
        self.shard.is_interrupted.store(self.was, Relaxed);
    }
}

/// A shared hold of the global lock: no other thread can take it exclusively. Slots are locked
/// through it, one guard at a time, which keeps the lock order.
pub struct SharedGuard<'k> {
    keyspace: &'k Keyspace,
    hold: Hold<'k>,
    _held: Held,
}

/// How much of the global lock is held.
enum Hold<'k> {
    /// The thread's own shard, with others.
    Shard(RwLockReadGuard<'k, ()>),
    /// Every shard of the global lock, exclusively.
    Alone(Vec<RwLockWriteGuard<'k, ()>>),
    /// The thread's own shard, and all others alone.
    Others(RwLockReadGuard<'k, ()>, #[allow(dead_code)] Vec<RwLockWriteGuard<'k, ()>>),
}

impl Hold<'_> {
    /// Gives up all but a share of the thread's own shard.
    fn shared(self, thread: usize) -> Self {
        match self {
            Hold::Alone(mut shards) => {
                let own = shards.swap_remove(thread % shards.len());
                Hold::Shard(RwLockWriteGuard::downgrade(own))
            }
            Hold::Others(own, _) | Hold::Shard(own) => Hold::Shard(own),
        }
    }
}

impl<'k> SharedGuard<'k> {
    /// The keyspace.
    pub fn keyspace(&self) -> &'k Keyspace {
        self.keyspace
    }

    /// Locks one slot, however long that takes: for threads that serve no clients.
    #[inline]
    pub fn lock<'w>(&'w mut self, slot: Slot) -> SlotGuard<'w> {
        SlotGuard::new(self.keyspace, slot)
    }

    /// Locks one slot, for a background thread that tries again. If the slot stays locked, this
    /// releases the global lock for a moment: the slot's holder may be waiting to be alone.
    pub fn lock_or_yield<'w>(&'w mut self, slot: Slot) -> Option<SlotGuard<'w>> {
        let guard = self.keyspace.lock_further(slot).ok();
        if let (None, Hold::Shard(shard)) = (&guard, &mut self.hold) {
            RwLockReadGuard::bump(shard);
        }
        guard
    }

    /// Locks one slot if it is free. This never waits, so the thread may hold others in any order.
    #[inline(always)]
    pub fn try_lock(&self, slot: Slot) -> Option<SlotGuard<'_>> {
        SlotGuard::try_new(self.keyspace, slot)
    }

    /// Locks one slot.
    ///
    /// # Errors
    /// If somebody has it locked for longer than the thread waits.
    #[inline]
    pub fn lock_within<'w>(
        &'w mut self,
        slot: Slot,
        wait_budget: &WaitBudget,
    ) -> Result<SlotGuard<'w>, Busy> {
        SlotGuard::within(self.keyspace, slot, wait_budget)
    }

    /// Locks several slots, each once. If one is not free, they are waited for in ascending order.
    ///
    /// # Errors
    /// If somebody has one of them locked for longer than the thread waits; then none is.
    pub fn lock_many_within<'w>(
        &'w mut self,
        slots: &mut Vec<Slot>,
        wait_budget: &WaitBudget,
    ) -> Result<ManySlots<'w>, Busy> {
        let mut guards = ManySlots::with_capacity(slots.len().min(SLOT_COUNT));
        let are_free = slots.iter().all(|&slot| match SlotGuard::try_new(self.keyspace, slot) {
            Some(guard) => {
                guards.add(guard);
                true
            }
            None => guards.has(slot),
        });
        if !are_free {
            guards.clear();
            slots.sort_unstable();
            slots.dedup();
            for &slot in slots.iter() {
                guards.add(SlotGuard::within(self.keyspace, slot, wait_budget)?);
            }
        }
        Ok(guards)
    }

    /// Locks all slots, one after another, and calls `see` with each; passes over those that
    /// somebody has locked for longer than the thread waits.
    pub fn for_each_free_slot(
        &mut self,
        wait_budget: &WaitBudget,
        mut see: impl FnMut(&mut SlotGuard<'_>),
    ) {
        for slot in Slot::all() {
            if let Ok(mut guard) = self.lock_within(slot, wait_budget) {
                see(&mut guard);
            }
        }
    }
}

/// The global lock, held exclusively by this thread.
pub struct ExclusiveGuard<'k>(SharedGuard<'k>);

/// Tables that were flushed. Dropping it frees them, which may take long.
#[derive(Default)]
pub struct Flushed {
    tables: Vec<Table<Entry>>,
    keys: usize,
}

impl Flushed {
    /// The number of keys that were flushed, including those that a snapshot has kept.
    pub fn keys(&self) -> usize {
        self.keys
    }

    /// The number of entries in its tables.
    pub(crate) fn entries(&self) -> usize {
        self.tables.iter().map(Table::len).sum()
    }

    /// An estimate of the bytes of its tables and entries.
    pub(crate) fn memory(&self) -> usize {
        const SAMPLED_TABLES: usize = 64;
        let sampled = self.tables.iter().step_by(self.tables.len() / SAMPLED_TABLES + 1);
        let (bytes, entries) = sampled.fold((0, 0), |(bytes, entries), table| {
            (
                bytes + crate::snapshot::memory_of(table, crate::discard::SAMPLES),
                entries + table.len(),
            )
        });
        bytes / entries.max(1) * self.entries()
    }

    pub(crate) fn into_tables(self) -> impl Iterator<Item = Table<Entry>> {
        self.tables.into_iter()
    }
}

impl<'k> ExclusiveGuard<'k> {
    /// The keyspace.
    pub fn keyspace(&self) -> &'k Keyspace {
        self.0.keyspace
    }

    /// The global lock, for those who do not need it alone.
    pub fn as_shared(&mut self) -> &mut SharedGuard<'k> {
        &mut self.0
    }

    /// Lets other threads in again, except those that want the exclusive global lock: the caller's
    /// next steps come before theirs. `thread` chooses the shard of the lock, as for
    /// [`Keyspace::enter`].
    pub fn share(self, thread: usize) -> SharedGuard<'k> {
        let keyspace = self.0.keyspace;
        SharedGuard { keyspace, hold: self.0.hold.shared(thread), _held: Held::new() }
    }

    /// Locks one slot; no other thread contends for it.
    pub fn lock<'w>(&'w mut self, slot: Slot) -> SlotGuard<'w> {
        SlotGuard::new(self.0.keyspace, slot)
    }

    /// Empties one database, or all. A running snapshot keeps the entries that it still needs.
    pub fn flush(&mut self, db: Option<usize>) -> Flushed {
        let mut flushed = Flushed::default();
        if db.is_none_or(|db| db == 0) {
            self.0.keyspace.feed.note_replaced();
        }
        Slot::all().for_each(|slot| self.flush_slot(slot, db, &mut flushed));
        flushed
    }

    /// Empties one slot in one database, or in all.
    pub fn flush_slot(&mut self, slot: Slot, db: Option<usize>, flushed: &mut Flushed) {
        let Keyspace { snapshots, databases, hasher, feed, .. } = self.0.keyspace;
        let mut guard = self.lock(slot);
        let walked = guard.data.walked;
        for index in 0..guard.data.table_count() {
            if db.is_none_or(|db| db == index) && guard.len(index) > 0 {
                guard.on_flush(index);
                if index == 0 {
                    feed.note_emptied(slot);
                }
                let table = guard.data.table_mut(index, *databases);
                let mut table = std::mem::take(table);
                flushed.keys += table.len();
                snapshots.large().rescue(slot, &mut table, hasher);
                flushed.tables.extend(snapshots.keep_flushed(walked, slot, index, table));
            }
        }
        guard.publish_layout();
    }

    /// Exchanges two databases. At `now` (Unix ms) it is judged which keys are still there for
    /// those who watch them.
    pub fn swap(&mut self, a: usize, b: usize, now: Millis) {
        if a == b {
            return;
        }
        self.0.keyspace.mark_other_databases();
        if a == 0 || b == 0 {
            self.0.keyspace.feed.note_replaced();
        }
        for slot in Slot::all() {
            let databases = self.0.keyspace.databases;
            let mut guard = self.lock(slot);
            guard.on_swap(a, b, now);
            let first = std::mem::take(guard.data.table_mut(a, databases));
            let second = std::mem::replace(guard.data.table_mut(b, databases), first);
            *guard.data.table_mut(a, databases) = second;
            guard.publish_layout();
        }
        self.0.keyspace.snapshots.on_swap(a, b, self.0.keyspace.databases);
        self.0.keyspace.rest.swap(a, b);
    }

    /// Whether some key has elements that expire by themselves.
    pub fn has_aging(&mut self) -> bool {
        Slot::all().any(|slot| self.lock(slot).data.tables().any(|(_, table)| table.aging() > 0))
    }

    /// Changes what this node may do with the keys of some slots.
    pub fn set_states(&mut self, slots: impl Iterator<Item = Slot>, state: SlotState) {
        slots.for_each(|slot| self.lock(slot).set_state(state));
    }

    /// Marks every entry, and every slot, as written by the snapshot with this epoch.
    pub(crate) fn mark_all(&self, epoch: u8) {
        for slot in Slot::all() {
            let mut data = self.0.keyspace.cell(slot).lock();
            data.walked = epoch;
            for db in 0..data.table_count() {
                let table = data.table_mut(db, self.0.keyspace.databases);
                for bucket in 0..table.bucket_count() {
                    table.for_bucket_mut(bucket, |entry| entry.set_epoch(epoch));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
