//! Snapshots without fork.
//!
//! A snapshot starts under the global lock for a moment: the epoch is raised. From then on every
//! entry whose own epoch is another is still to be written. The walk goes slot by slot and marks
//! the entries that it writes. A writer that is about to change an entry which is not marked hands
//! it to the sink first, and marks it. A new entry is born marked. While a slot is still to be
//! walked its tables do not shrink, so that nothing moves to buckets which the walk has passed.
//! Tables that are flushed meanwhile go to the walk whole. If databases are exchanged meanwhile,
//! the walk and the writers speak of each table by the number that it had at the start.
//!
//! A large value is not handed over as a whole, which could take seconds: it is captured, and shown
//! part by part (`large.rs`).
//!
//! A snapshot of some slots only ([`Snapshot::start_of`]) begins with all others marked as walked.
//!
//! Epochs are eight bits. A walk through all slots that ends has marked every entry, so only walks
//! which were given up, or passed over slots, leave old marks behind. Before these could be taken
//! for new ones everything must be marked. The start of a snapshot does that under the global lock;
//! a silent walk before that ([`Keyspace::has_old_marks`]) saves it.

mod large;
mod text;

use crate::discard::SAMPLES;
use crate::entry::{Entry, StringRef};
use crate::hash::KeyHash;
use crate::keyspace::{ExclusiveGuard, Keyspace, SharedGuard};
use large::{Address, Kept, LargeValues, LeftValues, value_size};
use parking_lot::{Mutex, RwLock};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tessera_collections::capture::{OldParts, Remains, ValuePart};
use tessera_collections::table::Table;
use tessera_collections::{AnyCollection, CopyLimit};
use tessera_memory::Scope;
use tessera_slot::{Slot, SlotSet};

pub(crate) use large::LARGE;
pub use large::LargeHead;
pub(crate) use large::{Aside, is_large};

/// Set in `Snapshots::state` while a snapshot is under way; the low eight bits are the epoch.
const ACTIVE: u32 = 1 << 8;
/// Set there instead when the snapshot under way is to be given up, since its data was replaced.
const ABANDONED: u32 = 1 << 9;
/// Walks in a row that may leave old marks behind before everything must be marked.
const MAX_GIVEN_UP: u32 = 200;
/// The same before a silent walk is worth while.
const MANY_GIVEN_UP: u32 = 100;
/// Buckets that one step of the walk looks at under one lock.
const BUCKETS_PER_STEP: usize = 16;

/// Bytes of values after which a step of the walk ends.
pub(crate) const BYTES_PER_STEP: usize = 64 << 10;

/// The parts that the walk shows.
#[derive(Debug, Clone, Copy)]
pub enum Shown<'a> {
    /// An entry as it stood when the snapshot started, with the number of its database then.
    Entry(usize, &'a Entry),
    /// A large value. Its parts follow, and nothing else is shown before their end.
    Large(&'a LargeHead),
    /// The next bytes of a large string.
    Text(&'a [u8]),
    /// The next part of another large value.
    Part(ValuePart<'a>),
    /// The large value is complete.
    End,
}

/// Receives entries that are about to change. Called with a slot locked: it must not block.
pub trait SnapshotSink: Send + Sync {
    /// The entry as it stood when the snapshot started.
    fn preserve(&self, db: usize, entry: &Entry);
}

/// Another snapshot is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotBusy;

/// The keyspace's part of snapshots.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// Epoch, and [`ACTIVE`] or [`ABANDONED`]; changed only under the global lock.
    state: AtomicU32,
    /// Snapshots that were ever begun; guarded by the global lock.
    begun: AtomicU32,
    /// Walks that have left old marks behind since the last one that has not; guarded by the global
    /// lock.
    given_up: AtomicU32,
    /// Set while a snapshot is under way; changed only under the global lock.
    present: RwLock<Option<Present>>,
    /// Tables that were flushed while the snapshot still needed them, by their database's number at
    /// its start.
    flushed: Mutex<Vec<FlushedTable>>,
    large: LargeValues,
}

/// A table that was flushed while the snapshot still needed it.
struct FlushedTable {
    slot: Slot,
    /// Its database's number at the start.
    home: usize,
    table: Table<Entry>,
    /// Counts its memory until it is freed.
    _counted: OldParts,
}

/// The entries by which a [`FlushedTable`] is measured. Missed bytes count as data until the
/// snapshot has them, which may be long.
const KEPT_SAMPLES: usize = 64;

/// An estimate of the bytes that a table takes with its entries, from so many of them.
pub(crate) fn memory_of(table: &Table<Entry>, samples: usize) -> usize {
    let seen = table.len().min(samples);
    let of_seen: usize = table.iter().take(seen).map(|entry| entry.allocated(SAMPLES)).sum();
    table.memory() + of_seen / seen.max(1) * table.len()
}

/// The snapshot under way, as writers need to know it.
struct Present {
    sink: Arc<dyn SnapshotSink>,
    limit: Option<Arc<CopyLimit>>,
    /// By database: its number at the start of the snapshot. Empty as long as none were exchanged.
    homes: Vec<usize>,
}

impl Present {
    /// The number at the start of what is database `db` now.
    fn home_of(&self, db: usize) -> usize {
        self.homes.get(db).copied().unwrap_or(db)
    }

    /// The current number of the database that was `home` at the start.
    fn now_of(&self, home: usize) -> usize {
        self.homes.iter().position(|&at| at == home).unwrap_or(home)
    }
}

impl Snapshots {
    /// The epoch of the snapshot which still has to write the entries of a slot walked last at
    /// `walked`.
    #[inline]
    pub(crate) fn pending(&self, walked: u8) -> Option<u8> {
        let state = self.state.load(Ordering::Relaxed);
        (state & ACTIVE != 0 && state as u8 != walked).then_some(state as u8)
    }

    /// The epoch with which entries are born.
    #[inline]
    pub(crate) fn epoch(&self) -> u8 {
        self.state.load(Ordering::Relaxed) as u8
    }

    /// The large values that are still to be shown.
    #[inline]
    pub(crate) fn large(&self) -> &LargeValues {
        &self.large
    }

    #[cold]
    pub(crate) fn preserve(&self, db: usize, hash: KeyHash, entry: &mut Entry) {
        let Some(present) = &*self.present.read() else { return };
        let (home, limit) = (present.home_of(db), present.limit.as_ref());
        if limit.is_some_and(|limit| limit.is_exceeded()) {
            return;
        }
        let _scope = Scope::working();
        if is_large(entry) {
            self.large.begin(home, hash, entry, limit);
        } else {
            present.sink.preserve(home, entry);
            if let Some(limit) = limit {
                limit.note(entry.allocated(SAMPLES));
            }
        }
    }

    /// A value has come to this entry, perhaps from another one.
    #[inline]
    pub(crate) fn on_value_placed(&self, db: usize, hash: KeyHash, entry: &Entry) {
        if !self.large.is_empty() {
            self.large.moved(self.home_of(db), hash, entry);
        }
    }

    fn home_of(&self, db: usize) -> usize {
        self.present.read().as_ref().map_or(db, |present| present.home_of(db))
    }

    /// Two databases have been exchanged, under the global lock.
    pub(crate) fn on_swap(&self, a: usize, b: usize, databases: usize) {
        if let Some(present) = &mut *self.present.write() {
            if present.homes.is_empty() {
                present.homes = (0..databases).collect();
            }
            present.homes.swap(a, b);
        }
    }

    /// Entries of a keyspace that is filled beside this one are to look like new ones there.
    pub(crate) fn begin_as(&self, other: &Snapshots) {
        self.state.store(u32::from(other.epoch()), Ordering::Relaxed);
        self.begun.store(other.begun.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// All data is about to be replaced by that of a keyspace which was filled beside this one. The
    /// caller has the exclusive global lock.
    pub(crate) fn abandon(&self, other: &Snapshots) {
        let state = self.state.load(Ordering::Relaxed);
        if state & ACTIVE != 0 {
            self.state.store(state & !ACTIVE | ABANDONED, Ordering::Relaxed);
        }
        // The marks of the new entries are as old as that keyspace.
        let begun = self.begun.load(Ordering::Relaxed);
        let age = begun.wrapping_sub(other.begun.load(Ordering::Relaxed));
        self.given_up.fetch_max(age, Ordering::Relaxed);
    }

    fn is_abandoned(&self) -> bool {
        self.state.load(Ordering::Relaxed) & ABANDONED != 0
    }

    /// Takes a flushed table if the snapshot still needs its entries; else gives it back.
    pub(crate) fn keep_flushed(
        &self,
        walked: u8,
        slot: Slot,
        db: usize,
        table: Table<Entry>,
    ) -> Option<Table<Entry>> {
        if !table.is_empty() && self.pending(walked).is_some() {
            let mut counted = self.large.old_parts();
            counted.add(memory_of(&table, KEPT_SAMPLES));
            let home = self.home_of(db);
            let _scope = Scope::working();
            self.flushed.lock().push(FlushedTable { slot, home, table, _counted: counted });
            return None;
        }
        Some(table)
    }
}

/// A snapshot under way: the walk over all entries. Dropping it before the end gives it up.
pub struct Snapshot {
    keyspace: Arc<Keyspace>,
    epoch: u8,
    /// The slot under way; none when all have been walked.
    slot: Option<Slot>,
    /// The database under way, by its number at the start.
    db: usize,
    bucket: usize,
    /// The flushed table under way.
    flushed: Option<FlushedTable>,
    /// Flushed tables that have been shown. They are freed at the end, when no lock is held.
    spent: Vec<FlushedTable>,
    /// The large value under way.
    large: Option<Showing>,
    /// It is of all slots.
    is_whole: bool,
    order: Order,
    limit: Option<Arc<CopyLimit>>,
    ended: bool,
}

/// How the parts of large values are shown.
#[derive(Clone, Copy, Default)]
struct Order {
    groups_first: bool,
    strings_twice: bool,
}

/// A large value that is being shown.
struct Showing {
    /// The address of its allocation.
    value: usize,
    /// Its entry, once that has left the keyspace.
    kept: Option<Kept>,
}

impl Snapshot {
    /// Starts a snapshot of the keyspace as it stands under this lock. `sink` receives, from other
    /// threads, the entries that change before the walk reaches them.
    ///
    /// # Errors
    /// [`SnapshotBusy`] while another one is under way.
    pub fn start(
        keyspace: &Arc<Keyspace>,
        global: &ExclusiveGuard<'_>,
        sink: Arc<dyn SnapshotSink>,
    ) -> Result<Snapshot, SnapshotBusy> {
        Snapshot::start_of(keyspace, global, &SlotSet::FULL, sink)
    }

    /// As [`Snapshot::start`], of these slots alone. No key may be moved between them and others
    /// while the snapshot is under way.
    ///
    /// # Errors
    /// As there.
    pub fn start_of(
        keyspace: &Arc<Keyspace>,
        global: &ExclusiveGuard<'_>,
        slots: &SlotSet,
        sink: Arc<dyn SnapshotSink>,
    ) -> Result<Snapshot, SnapshotBusy> {
        let snapshots = keyspace.snapshots();
        let state = snapshots.state.load(Ordering::Relaxed);
        if state & (ACTIVE | ABANDONED) != 0 {
            return Err(SnapshotBusy);
        }
        if snapshots.given_up.load(Ordering::Relaxed) >= MAX_GIVEN_UP {
            global.mark_all(state as u8);
            snapshots.given_up.store(0, Ordering::Relaxed);
        }
        let epoch = (state as u8).wrapping_add(1);
        *snapshots.present.write() = Some(Present { sink, limit: None, homes: Vec::new() });
        snapshots.state.store(u32::from(epoch) | ACTIVE, Ordering::Relaxed);
        snapshots.begun.fetch_add(1, Ordering::Relaxed);
        let is_whole = *slots == SlotSet::FULL;
        if !is_whole {
            let others = Slot::all().filter(|&slot| !slots.contains(slot));
            others.for_each(|slot| keyspace.cell(slot).lock().walked = epoch);
        }
        Ok(Snapshot {
            keyspace: Arc::clone(keyspace),
            epoch,
            slot: Some(Slot::MIN),
            db: 0,
            bucket: 0,
            flushed: None,
            spent: Vec::new(),
            large: None,
            is_whole,
            order: Order::default(),
            limit: None,
            ended: false,
        })
    }

    /// Has the writers' copies reported to this limit. To be called under the lock of the start.
    pub fn limit_copies(&mut self, _: &ExclusiveGuard<'_>, limit: CopyLimit) {
        self.limit = Some(Arc::new(limit));
        if let Some(present) = &mut *self.keyspace.snapshots().present.write() {
            present.limit.clone_from(&self.limit);
        }
    }

    /// Whether the writers have stopped keeping old values, so that it cannot be completed.
    pub fn exceeds_limit(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.is_exceeded())
    }

    /// Has large streams shown with their groups before their nodes. To be called before the first
    /// step.
    pub fn show_groups_first(&mut self) {
        self.order.groups_first = true;
    }

    /// Has the bytes of each large string shown two times in a row, so that the first pass can
    /// measure them. To be called before the first step.
    pub fn show_strings_twice(&mut self) {
        self.order.strings_twice = true;
    }

    /// Shows the next parts of a large value, or the entries of some more buckets; false at the end
    /// of the walk, or if it cannot be completed ([`Snapshot::is_complete`]). Never holds a slot's
    /// lock for more than a few buckets, or much more than [`BYTES_PER_STEP`].
    pub fn step(&mut self, global: &mut SharedGuard<'_>, mut see: impl FnMut(Shown<'_>)) -> bool {
        if self.is_abandoned() || self.exceeds_limit() {
            return false;
        }
        if let Some(more) = self.step_large(global, &mut see) {
            return more;
        }
        let Some(slot) = self.slot else { return self.step_flushed(&mut see) };
        let databases = self.keyspace.databases();
        let Some(mut guard) = global.lock_or_yield(slot) else { return true };
        if guard.data.walked == self.epoch {
            // It is none of those that are wanted.
            self.slot = Slot::new(slot.number() + 1);
            return true;
        }
        let mut budget = BUCKETS_PER_STEP;
        while self.db < databases {
            let now = self.now_of(self.db);
            let Some(count) = guard.data.table(now).map(Table::bucket_count) else {
                (self.db, self.bucket) = (self.db + 1, 0);
                continue;
            };
            // After a flush the table may end before the walk's place: all in it is new.
            let end = (self.bucket + budget).min(count).max(self.bucket);
            let (db, table) = (self.db, guard.data.table_mut(now, databases));
            table.prefetch_walk(self.bucket..end);
            let end = self.show(db, table, self.bucket..end, &mut see);
            budget -= end - self.bucket;
            self.bucket = end;
            if end < count {
                return true;
            }
            (self.db, self.bucket) = (self.db + 1, 0);
        }
        guard.data.walked = self.epoch;
        (self.db, self.bucket) = (0, 0);
        self.slot = Slot::new(slot.number() + 1);
        true
    }

    /// Begins with a large value, or shows the next parts of the one under way. `None`: there is
    /// none; false: it is lost.
    fn step_large(
        &mut self,
        global: &mut SharedGuard<'_>,
        see: &mut impl FnMut(Shown<'_>),
    ) -> Option<bool> {
        let keyspace = Arc::clone(&self.keyspace);
        let large = &keyspace.snapshots().large;
        let Some(showing) = &mut self.large else {
            let (value, head) = large.first()?;
            see(Shown::Large(&head));
            self.large = Some(Showing { value, kept: None });
            return Some(true);
        };
        let (value, order, limit) = (showing.value, self.order, self.limit.as_ref());
        let mut show = |entry: &mut Entry| {
            let is_readable = !limit.is_some_and(|limit| limit.is_exceeded());
            is_readable.then(|| show_parts(large, value, entry, order, see))?
        };
        if showing.kept.is_none() {
            showing.kept = large.take_kept(value);
        }
        let remains = if let Some(Kept { entry, .. }) = &mut showing.kept {
            show(entry)
        } else if let Some(shared) = large.aside(value) {
            match &mut *shared.lock() {
                Some(entry) => show(entry),
                None => return Some(true),
            }
        } else {
            let Some(address) = large.address_of(value) else {
                // It has left its slot since; or else it is nowhere, which cannot be fixed.
                return Some(large.has(value));
            };
            let Some(mut guard) = global.lock_or_yield(address.hash.slot()) else {
                return Some(true);
            };
            // It may have been moved before the slot was locked.
            if large.address_of(value).as_ref() != Some(&address) {
                return Some(true);
            }
            let databases = keyspace.databases();
            let table = guard.data.table_mut(self.now_of(address.home), databases);
            let entry = table.get_mut(&address.key, address.hash.code);
            match entry.filter(|entry| entry.value_address() == Some(value)) {
                Some(mut entry) => show(&mut entry),
                None => return Some(false),
            }
        };
        // Little remains of a capture of which all was shown.
        if let Some(remains) = remains {
            see(Shown::End);
            drop(remains);
            if let Some(kept) = self.large.take().and_then(|showing| showing.kept) {
                keyspace.discards().entry(kept.entry);
            }
        }
        Some(true)
    }

    /// Shows some buckets of a table that was flushed.
    fn step_flushed(&mut self, see: &mut impl FnMut(Shown<'_>)) -> bool {
        if self.flushed.is_none() {
            self.flushed = self.keyspace.snapshots().flushed.lock().pop();
            self.bucket = 0;
        }
        let Some(mut flushed) = self.flushed.take() else {
            self.ended = true;
            return false;
        };
        let FlushedTable { slot, home, ref mut table, .. } = flushed;
        let end = (self.bucket + BUCKETS_PER_STEP).min(table.bucket_count());
        let end = self.show(home, table, self.bucket..end, see);
        // Large values are found by their keys in the keyspace, or kept.
        self.keyspace.snapshots().large.rescue(slot, table, self.keyspace.hasher());
        self.bucket = end;
        if end < table.bucket_count() {
            self.flushed = Some(flushed);
        } else {
            self.spent.push(flushed);
        }
        true
    }

    /// The current number of the database that was this one at the start. It stays so while the
    /// global lock is held.
    fn now_of(&self, home: usize) -> usize {
        let present = self.keyspace.snapshots().present.read();
        present.as_ref().map_or(home, |present| present.now_of(home))
    }

    /// Shows the entries of these buckets, until their values add up to [`BYTES_PER_STEP`]. Returns
    /// the bucket at which the walk goes on, where it passes over the entries that it has marked.
    fn show(
        &self,
        db: usize,
        table: &mut Table<Entry>,
        buckets: Range<usize>,
        see: &mut impl FnMut(Shown<'_>),
    ) -> usize {
        let mut bytes = 0;
        for bucket in buckets.clone() {
            table.for_bucket_mut(bucket, |entry| {
                if entry.epoch() == self.epoch || bytes >= BYTES_PER_STEP {
                    return;
                }
                let size = value_size(entry);
                if size >= LARGE && is_large(entry) {
                    let hash = self.keyspace.locate(entry.key());
                    self.keyspace.snapshots().large.begin(db, hash, entry, self.limit.as_ref());
                } else {
                    see(Shown::Entry(db, entry));
                    bytes += size;
                }
                entry.set_epoch(self.epoch);
            });
            if bytes >= BYTES_PER_STEP {
                return bucket;
            }
        }
        buckets.end
    }

    /// Whether the data was replaced since the snapshot has begun, so that it cannot be completed.
    pub fn is_abandoned(&self) -> bool {
        self.keyspace.snapshots().is_abandoned()
    }

    /// Whether all has been shown.
    pub fn is_complete(&self) -> bool {
        self.ended
    }

    /// Whether the parts of a large value are being shown, and nothing else may come between them.
    pub fn is_within_large(&self) -> bool {
        self.large.is_some()
    }

    /// The share of slots that have been walked, from 0 to 1.
    pub fn progress(&self) -> f64 {
        self.slot.map_or(1.0, |slot| slot.index() as f64 / tessera_slot::SLOT_COUNT as f64)
    }
}

/// Shows the next parts of a large value; at their end, what is left of its capture.
fn show_parts(
    large: &LargeValues,
    value: usize,
    entry: &mut Entry,
    order: Order,
    see: &mut impl FnMut(Shown<'_>),
) -> Option<Remains> {
    let more = match entry.string() {
        Some(StringRef::Bytes(bytes)) => {
            let mut text = large.take_text(value);
            let more = text.step(bytes, order.strings_twice, |bytes| see(Shown::Text(bytes)));
            large.put_text(value, text);
            Some(more)
        }
        _ => entry.edit_collection(|any| {
            let see = &mut |part: ValuePart<'_>| see(Shown::Part(part));
            match any {
                AnyCollection::Stream(stream) if order.groups_first => {
                    stream.capture_step_groups_first(BYTES_PER_STEP, see)
                }
                _ => any.capture_step(BYTES_PER_STEP, see),
            }
        }),
    };
    if more == Some(true) {
        return None;
    }
    large.remove(value);
    let remains = entry.edit_collection(AnyCollection::end_capture);
    Some(remains.unwrap_or_else(Remains::none))
}

impl Snapshot {
    /// Ends the captures that are left when the snapshot is given up, under the global lock. The
    /// result may take long to free.
    fn give_up_large(&self, present: &Present) -> (LeftValues, Vec<Remains>) {
        let end = |(value, address): (usize, &Address)| {
            let mut data = self.keyspace.cell(address.hash.slot()).lock();
            let now = present.now_of(address.home);
            let table = data.table_mut(now, self.keyspace.databases());
            let mut entry = table.get_mut(&address.key, address.hash.code)?;
            let is_it = entry.value_address() == Some(value);
            is_it.then(|| entry.edit_collection(AnyCollection::end_capture))?
        };
        let left = self.keyspace.snapshots().large.drain();
        let aside = left.aside().filter_map(|shared| {
            shared.lock().as_mut()?.edit_collection(AnyCollection::end_capture)
        });
        let remains = left.in_slots().filter_map(end).chain(aside).collect();
        (left, remains)
    }
}

impl Keyspace {
    /// Checks the limit of the snapshot under way, between the commands of a script or transaction.
    /// Deleted values cost nothing until new ones take their room, which no copy reports. If the
    /// snapshot is given up, they are freed now, since its end waits for the running commands.
    #[cold]
    pub fn check_snapshot_limit(&self) {
        let snapshots = self.snapshots();
        let limit = snapshots.present.read().as_ref().and_then(|present| present.limit.clone());
        if limit.inspect(|limit| limit.check()).is_some_and(|limit| limit.is_exceeded()) {
            let flushed = std::mem::take(&mut *snapshots.flushed.lock());
            drop(flushed);
            snapshots.large.free_kept();
        }
    }

    /// How many snapshots were ever begun. The number changes only with the exclusive global lock,
    /// and wraps.
    pub fn snapshots_begun(&self) -> u32 {
        self.snapshots().begun.load(Ordering::Relaxed)
    }

    /// Whether so many walks have left old marks behind that one through all slots, whoever needs
    /// it, should come before the next one of some.
    pub fn has_old_marks(&self) -> bool {
        self.snapshots().given_up.load(Ordering::Relaxed) >= MANY_GIVEN_UP
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let global = self.keyspace.enter_exclusive();
        let snapshots = self.keyspace.snapshots();
        snapshots.state.fetch_and(!(ACTIVE | ABANDONED), Ordering::Relaxed);
        let present = snapshots.present.write().take();
        let given_up = match self.ended && self.is_whole {
            true => 0,
            false => snapshots.given_up.load(Ordering::Relaxed) + 1,
        };
        snapshots.given_up.store(given_up, Ordering::Relaxed);
        let flushed = std::mem::take(&mut *snapshots.flushed.lock());
        let large = present.map(|present| self.give_up_large(&present));
        drop(global);
        drop((flushed, large));
    }
}
