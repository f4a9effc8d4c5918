//! Keeping the indexes current: the feed, expiry, scans, sweeps and the linking of vectors.
//!
//! Background threads take these steps, and so does a query that needs them first. A key is read
//! and indexed under the mutex of its part of the feed, so an older value never replaces a newer.

use super::records::{self, Unreadable, Wanted};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use tessera_engine::indexes::backlog::{Keys, PartBacklog, Position};
use tessera_engine::indexes::{Current, Instance, Scan};
use tessera_engine::keys::evict::{self, Relief};
use tessera_engine::{Engine, Mode};
use tessera_slot::{Slot, SlotSet};
use tessera_store::{FEED_PARTS, Feed};

/// About so many keys are indexed in one step.
const STEP_KEYS: usize = 16;
/// A step of a scan visits at most so many slots, and so many buckets of one.
const STEP_SLOTS: usize = 512;
const STEP_BUCKETS: usize = 4;
/// Writers wait while more keys are in the feed. A query has to index them before it runs.
const MOST_BACKLOG: usize = 2048;
/// Writers wait when they have added so many more vectors than were linked. Queries scan those.
const MOST_UNLINKED: usize = 8192;
/// While the feed has keys, one in so many background steps does other work.
const OTHER_WORK_EVERY: usize = 8;
/// A step looks at so many indexes at most, so that its cost does not grow with their number.
const STEP_INDEXES: usize = 32;
/// Former entries are looked at once in so many microseconds, since that visits all of them.
const OUTLIVED_PERIOD: u64 = 100_000;
/// The oldest so many scans take turns. Later ones wait, and gather further indexes meanwhile.
const SCANS_AT_ONCE: usize = 2;
/// A scan pauses when memory exceeds `maxmemory` by this part of it. Without the margin a full
/// node could not build its indexes again after a restart.
const MEMORY_MARGIN: u64 = 10;

/// Why an index is not current.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lag {
    /// There is more to index.
    Work,
    /// Other threads, eviction, a script or a transaction must finish first.
    Others,
    /// Its scan lacks memory, and nothing can be evicted.
    Memory,
}

/// A thread that indexes.
#[derive(Clone, Copy)]
pub(super) struct Worker<'e> {
    pub(super) engine: &'e Engine,
    pub(super) thread: usize,
}

/// Takes a short step of the background work. False: there is none now. `thread` is the calling
/// thread's shard of the global lock. Any number of threads may do this at once.
pub fn work(engine: &Engine, thread: usize) -> bool {
    let worker = Worker { engine, thread };
    let current = engine.current_indexes();
    let indexer = &engine.search.indexer;
    let step = indexer.steps.fetch_add(1, Relaxed);
    // The sums over all indexes are renewed as much more rarely as they take longer.
    let period = 1 + current.listed.len() / STEP_INDEXES;
    let mut has_worked = worker.follow_any_part(step);
    if !has_worked || step.is_multiple_of(OTHER_WORK_EVERY) {
        let round = indexer.rounds.fetch_add(1, Relaxed);
        has_worked |= worker.scan_any(&current, round);
        has_worked |= worker.maintain_any(&current, round.is_multiple_of(period));
        worker.free_retired();
        worker.free_outlived(&current);
        if round.is_multiple_of(period) {
            engine.search.estimate_memory(&current);
            has_worked |=
                engine.search.cursors.lock().review(&engine.budget, engine.host().now().0);
        }
    }
    if step.is_multiple_of(period) {
        worker.review_links(&current);
    }
    worker.review_backlog();
    has_worked
}

impl Worker<'_> {
    fn part(&self, part: usize) -> &PartBacklog {
        &self.engine.search.indexer.parts[part]
    }

    fn feed(&self) -> &Feed {
        self.engine.keyspace.feed()
    }

    pub(super) fn position(&self) -> Position {
        std::array::from_fn(|part| self.feed().last(part))
    }

    /// Takes one step toward an index that has all changes up to `position` in these slots, and no
    /// document that has expired by `now`.
    pub(super) fn catch_up(
        &self,
        instance: &Instance,
        slots: &SlotSet,
        (position, now): (&Position, u64),
    ) -> Result<(), Lag> {
        let is_complete = instance.is_complete_for(slots);
        // A scan goes on without an index that was replaced.
        if instance.is_retired() {
            return Err(Lag::Others);
        }
        if !is_complete {
            let has_worked = self.sweep(instance) || self.scan(&instance.scan)?;
            return Err(if has_worked { Lag::Work } else { Lag::Others });
        }
        self.follow_feed(position)?;
        self.expire(instance, now)?;
        for (number, last) in position.iter().enumerate() {
            if !self.part(number).has_postponed.load(SeqCst) {
                continue;
            }
            let mut keys = self.part(number).keys.lock();
            let is_needed = |key: &[u8], change| change <= *last && instance.covers(key);
            self.retry_postponed(number, &mut keys, is_needed)?;
        }
        Ok(())
    }

    /// Takes one step toward indexes that have all readable changes up to `position`.
    pub(super) fn follow_feed(&self, position: &Position) -> Result<(), Lag> {
        let is_behind = |part: &usize| self.part(*part).applied.load(SeqCst) < position[*part];
        let behind = (0..FEED_PARTS).filter(is_behind);
        let free = behind.clone().find_map(|part| Some((part, self.part(part).keys.try_lock()?)));
        let wait = |part| (part, self.part(part).keys.lock());
        let Some((part, mut keys)) = free.or_else(|| behind.clone().next().map(wait)) else {
            return Ok(());
        };
        self.follow(part, &mut keys);
        Err(Lag::Work)
    }

    fn follow_any_part(&self, step: usize) -> bool {
        (step..step + FEED_PARTS).map(|it| it % FEED_PARTS).any(|number| {
            let part = self.part(number);
            let is_behind = part.applied.load(SeqCst) < self.feed().last(number);
            let has_work = is_behind || part.has_postponed.load(SeqCst);
            let Some(mut keys) = has_work.then(|| part.keys.try_lock()).flatten() else {
                return false;
            };
            let _ = self.retry_postponed(number, &mut keys, |_, _| true);
            self.follow(number, &mut keys);
            is_behind
        })
    }

    /// Indexes some keys of a part of the feed.
    fn follow(&self, number: usize, keys: &mut Keys) {
        if keys.taken.is_empty() {
            let changes = self.feed().take(number);
            keys.taken = changes.keys;
            keys.last = changes.last;
            self.part(number).taken.store(keys.taken.len(), Relaxed);
        }
        for _ in 0..STEP_KEYS {
            let Some((key, change)) = keys.taken.pop_first() else { break };
            if self.refresh_all(&key).is_err() {
                self.postpone(number, keys, &key, change);
            }
        }
        self.part(number).taken.store(keys.taken.len(), Relaxed);
        if keys.taken.is_empty() {
            self.part(number).applied.store(keys.last, SeqCst);
        }
    }

    fn postpone(&self, number: usize, keys: &mut Keys, key: &[u8], change: u64) {
        let first = keys.postponed.entry(key.into()).or_insert(change);
        *first = change.min(*first);
        self.part(number).has_postponed.store(true, SeqCst);
    }

    /// Indexes the postponed keys that are needed, up to the first that is still unreadable.
    fn retry_postponed(
        &self,
        number: usize,
        keys: &mut Keys,
        is_needed: impl Fn(&[u8], u64) -> bool,
    ) -> Result<(), Lag> {
        let mut result = Ok(());
        keys.postponed.retain(|key, change| {
            if result.is_err() || !is_needed(key, *change) {
                return true;
            }
            result = self.refresh_all(key).map_err(|Unreadable| Lag::Others);
            result.is_err()
        });
        self.part(number).has_postponed.store(!keys.postponed.is_empty(), SeqCst);
        result
    }

    /// The indexes are looked up after the key was taken. A newer one finds it by its scan.
    fn refresh_all(&self, key: &[u8]) -> Result<(), Unreadable> {
        let current = self.engine.search.current.load();
        current.covering(key).try_for_each(|instance| self.refresh(instance, key))
    }

    /// Indexes the current value of a key. Its part of the feed is locked.
    fn refresh(&self, instance: &Instance, key: &[u8]) -> Result<(), Unreadable> {
        let key_type = instance.index.definition().key_type;
        let wanted = Wanted { key_type, fields: Some(&instance.fields) };
        let record = records::read(self.engine, self.thread, key, wanted)?;
        instance.update(key, self.engine.keyspace.locate(key).slot(), record);
        Ok(())
    }

    /// Indexes a key that does not come from the feed. False: it is postponed.
    fn refresh_or_postpone(&self, instance: &Instance, key: &[u8]) -> bool {
        let number = Feed::part_of(self.engine.keyspace.locate(key).slot());
        let mut keys = self.part(number).keys.lock();
        let is_read = self.refresh(instance, key).is_ok();
        if !is_read {
            self.postpone(number, &mut keys, key, 0);
        }
        is_read
    }

    /// Reads some documents again that have expired by `now`, in whole or in part.
    fn expire(&self, instance: &Instance, now: u64) -> Result<(), Lag> {
        let due = instance.index.due(now, STEP_KEYS);
        match due.iter().filter(|key| self.refresh_or_postpone(instance, key)).count() {
            _ if due.is_empty() => Ok(()),
            0 => Err(Lag::Others),
            _ => Err(Lag::Work),
        }
    }

    /// Takes a step of some scan. False: there is none for this thread.
    fn scan_any(&self, current: &Current, round: usize) -> bool {
        let scans = current.scans.iter().filter(|scan| !scan.is_done());
        let mut in_turn = scans.clone().skip(round % SCANS_AT_ONCE).take(1).chain(scans);
        in_turn.any(|scan| self.scan(scan) == Ok(true))
    }

    /// Takes a step of a scan. False: there is none for this thread.
    fn scan(&self, scan: &Arc<Scan>) -> Result<bool, Lag> {
        let search = &self.engine.search;
        if !scan.has_begun.load(SeqCst) {
            let _joining = search.retired.lock();
            scan.has_begun.store(true, SeqCst);
        }
        let current = search.current.load_full();
        let (mut indexed, mut has_worked) = (0, false);
        for _ in 0..STEP_SLOTS {
            let Some((slot, cursor)) = scan.begin_step() else { break };
            let (count, next) = self
                .scan_slot(&current, scan, slot, cursor)
                .inspect_err(|_| _ = scan.end_step(slot, Some(cursor)))?;
            if scan.end_step(slot, (next != 0).then_some(next)) {
                let members = current.listed.iter().filter(|it| Arc::ptr_eq(&it.scan, scan));
                members.for_each(|instance| instance.note_scanned());
            }
            indexed += count + usize::from(next != 0);
            has_worked = true;
            if indexed >= STEP_KEYS {
                break;
            }
        }
        Ok(has_worked)
    }

    /// Indexes some buckets of a slot. Returns the number of documents, and the next cursor.
    fn scan_slot(
        &self,
        current: &Current,
        scan: &Arc<Scan>,
        slot: Slot,
        cursor: u64,
    ) -> Result<(usize, u64), Lag> {
        let members = |key: &[u8]| current.covering(key).filter(|it| Arc::ptr_eq(&it.scan, scan));
        let mut keys = Vec::new();
        let mut global = self.engine.keyspace.enter(self.thread);
        let mut guard = global.lock_or_yield(slot).ok_or(Lag::Others)?;
        guard.join_feed();
        let next = guard.documents_from(cursor, STEP_BUCKETS, |key| {
            keys.extend(members(key).next().map(|_| key.to_vec()));
        });
        drop(guard);
        drop(global);
        if !keys.is_empty() {
            self.check_memory(scan)?;
        }
        let mut count = 0;
        for key in &keys {
            for instance in members(key) {
                self.refresh_or_postpone(instance, key);
                count += 1;
            }
        }
        Ok((count, next))
    }

    /// Fails while a scan lacks memory. Replicas pause too, since no eviction by the primary limits
    /// what they build.
    fn check_memory(&self, scan: &Scan) -> Result<(), Lag> {
        let config = self.engine.config();
        let limit = config.memory.maxmemory.bytes;
        let lacks_memory = limit > 0 && evict::excess(self.engine, &config) > limit / MEMORY_MARGIN;
        let relief = lacks_memory.then(|| evict::relief(self.engine, &config));
        scan.is_paused.store(relief.is_some_and(|relief| relief != Relief::Coming), SeqCst);
        match relief {
            None => Ok(()),
            Some(Relief::Coming | Relief::Possible) => Err(Lag::Others),
            Some(Relief::Impossible) => Err(Lag::Memory),
        }
    }

    /// Takes a step of an index's sweep. False: there is none for this thread.
    fn sweep(&self, instance: &Instance) -> bool {
        let Some(mut under_way) = instance.sweep.try_lock() else { return false };
        if under_way.is_none() {
            *under_way = instance.next_sweep();
            if under_way.is_some() {
                // A key that was read before its slot was emptied must be in the index by now.
                (0..FEED_PARTS).for_each(|part| drop(self.part(part).keys.lock()));
            }
        }
        let Some(sweep) = under_way.as_mut() else { return false };
        let (keys, next) = instance.index.keys(sweep.cursor, &sweep.slots);
        keys.iter().for_each(|key| _ = self.refresh_or_postpone(instance, key));
        match next {
            Some(next) => sweep.cursor = next,
            None => {
                *under_way = None;
                instance.end_sweep();
            }
        }
        true
    }

    /// Takes a step for one of the next indexes. That keeps its turn unless this `is_last_step`.
    fn maintain_any(&self, current: &Current, is_last_step: bool) -> bool {
        let (turn, all) = (&self.engine.search.indexer.turn, &current.listed);
        let first = turn.load(Relaxed);
        let next = first..first + STEP_INDEXES.min(all.len());
        let found = next.clone().find(|at| self.maintain(&all[at % all.len()]));
        let end = found.map_or(next.end, |at| at + usize::from(is_last_step));
        turn.store(end % all.len().max(1), Relaxed);
        found.is_some()
    }

    fn maintain(&self, instance: &Instance) -> bool {
        self.expire(instance, self.engine.host().now().0) == Err(Lag::Work)
            || self.sweep(instance)
            || instance.link_vectors()
    }

    /// Frees the indexes that nobody uses any more. That takes long, so no other thread does it.
    fn free_retired(&self) {
        let mut retired = self.engine.search.retired.lock();
        let unused: Vec<_> = retired.extract_if(.., |it| Arc::strong_count(it) == 1).collect();
        drop(retired);
        drop(unused);
    }

    /// Frees the former entries that queries have let go of.
    fn free_outlived(&self, current: &Current) {
        let period = self.engine.host().clock_us() / OUTLIVED_PERIOD;
        if self.engine.search.indexer.outlived_period.swap(period, Relaxed) != period {
            current.listed.iter().for_each(|instance| instance.index.free_outlived());
        }
    }

    /// Notes whether writers have added too many vectors that are not linked yet.
    fn review_links(&self, current: &Current) {
        let (engine, indexer) = (self.engine, &self.engine.search.indexer);
        let (mut unlinked, mut is_scanning) = (0, false);
        for instance in &current.listed {
            let vectors = instance.index.unlinked();
            unlinked += vectors;
            is_scanning |= vectors > 0 && instance.progress().is_some();
        }
        // A scan, a primary and an import add vectors without waiting for their links.
        if is_scanning || engine.mode().intersects(Mode::REPLICA) || engine.keyspace.hides_slots() {
            indexer.inherited_vectors.store(unlinked, Relaxed);
        }
        let inherited = indexer.inherited_vectors.fetch_min(unlinked, Relaxed);
        indexer.lacks_links.store(unlinked > inherited + MOST_UNLINKED, Relaxed);
    }

    /// Makes the writers of indexed keys wait while the indexes are behind.
    fn review_backlog(&self) {
        let (engine, indexer) = (self.engine, &self.engine.search.indexer);
        let taken: usize = indexer.parts.iter().map(|part| part.taken.load(Relaxed)).sum();
        let backlog = self.feed().backlog() + taken;
        engine.search.note_backlog(backlog);
        let is_behind = backlog > MOST_BACKLOG || indexer.lacks_links.load(Relaxed);
        if is_behind != engine.mode().intersects(Mode::INDEXES_BEHIND) {
            engine.set_mode(Mode::INDEXES_BEHIND, is_behind);
        }
    }
}
