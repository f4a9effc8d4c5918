//! The resources that commands use, per slot (CLUSTER SLOT-STATS, with
//! `cluster-slot-stats-enabled`).
//!
//! Each thread counts for itself, in a table that it gets with the first command that counts. A
//! slot's counters are seldom in the cache. So commands go to a journal first, which is added to
//! the table when it is full or when the table is read (`bench/overhead.py slot_stats`).

use crate::cx::Propagate;
use crate::{Args, Cx, Db, Engine};
use parking_lot::{Mutex, MutexGuard};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use tessera_collections::table::prefetch;
use tessera_slot::{SLOT_COUNT, Slot};

/// A command on the keys of one slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotCall {
    /// The slot.
    pub slot: Slot,
    /// Its time in nanoseconds.
    pub nanos: u64,
    /// Its bytes.
    pub request: usize,
    /// The bytes of its answer, and of what others were sent for it.
    pub reply: usize,
}

/// A client's usage that has not been charged to a slot yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Metered {
    /// The slot whose keys the last command has used, if it was one.
    pub slot: Option<Slot>,
    /// Bytes of the commands that wait for EXEC, MULTI included: only EXEC knows their slot.
    pub queued: usize,
    /// The command whose answer the client waits for.
    pub waiting: Option<SlotCall>,
}

/// Commands that are timed together, and wait to be charged.
#[derive(Default)]
pub struct SlotRow {
    /// Records of the journal, without their time.
    small: Vec<u64>,
    /// The commands that do not fit a record.
    large: Vec<SlotCall>,
}

impl SlotRow {
    /// Adds a command with the bytes of its request and of its reply.
    #[inline]
    pub fn push(&mut self, slot: Slot, request: usize, reply: usize) {
        match (request | reply) as u64 <= FIELD {
            true => self.small.push(record(slot, [0, request as u64, reply as u64])),
            false => self.large.push(SlotCall { slot, nanos: 0, request, reply }),
        }
    }

    /// Whether there is nothing to charge.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.small.is_empty() && self.large.is_empty()
    }
}

/// The records of a journal: several for each cache line of the table.
const JOURNAL: usize = 8192;
/// The largest number in a record.
const FIELD: u64 = 0xffff;

/// A command in the journal: four fields of 16 bits.
#[inline]
fn record(slot: Slot, [nanos, received, sent]: [u64; 3]) -> u64 {
    nanos | received << 16 | sent << 32 | (slot.index() as u64) << 48
}

/// The slot's index and the counts of a record.
#[inline]
fn fields(record: u64) -> (usize, [u64; 3]) {
    ((record >> 48) as usize, [record & FIELD, record >> 16 & FIELD, record >> 32 & FIELD])
}

/// The bits of each of the three counters that share a word.
const BITS: usize = 21;
/// The highest bit of such a counter. It is clear between additions, so no addition carries over.
const FULL: u64 = 1 << (BITS - 1);

/// For each slot: nanoseconds, bytes received and bytes sent.
#[derive(Debug)]
struct Table {
    /// The latest counts, in one word for each slot. They take few cache lines.
    recent: Box<[u64]>,
    /// The counts that do not fit `recent`.
    earlier: Box<[[u64; 3]]>,
    /// The number of the journal's records that are counted here.
    settled: usize,
}

#[derive(Debug)]
struct Counters {
    /// Only the counters' own thread appends to it. That thread empties it under `table`.
    journal: Box<[AtomicU64]>,
    len: AtomicUsize,
    /// Nothing is locked under this mutex.
    table: Mutex<Table>,
}

fn pack([nanos, received, sent]: [u64; 3]) -> u64 {
    nanos | received << BITS | sent << (2 * BITS)
}

fn unpack(word: u64) -> [u64; 3] {
    std::array::from_fn(|at| word >> (at * BITS) & (2 * FULL - 1))
}

fn sum(a: [u64; 3], b: [u64; 3]) -> [u64; 3] {
    std::array::from_fn(|at| a[at].wrapping_add(b[at]))
}

impl Counters {
    fn new() -> Counters {
        let (recent, earlier) = (vec![0; SLOT_COUNT].into(), vec![[0; 3]; SLOT_COUNT].into());
        Counters {
            journal: (0..JOURNAL).map(|_| AtomicU64::new(0)).collect(),
            len: AtomicUsize::new(0),
            table: Mutex::new(Table { recent, earlier, settled: 0 }),
        }
    }

    /// The table with all of the journal.
    fn settle(&self) -> MutexGuard<'_, Table> {
        let mut table = self.table.lock();
        let Table { recent, earlier, settled } = &mut *table;
        let (recent, len) = (&mut recent[..], self.len.load(Acquire));
        for record in &self.journal[*settled..len] {
            let (at, counts) = fields(record.load(Relaxed));
            recent[at] += pack(counts);
            if recent[at] & pack([FULL; 3]) != 0 {
                earlier[at] = sum(earlier[at], unpack(std::mem::take(&mut recent[at])));
            }
        }
        *settled = len;
        table
    }

    /// Appends at most [`JOURNAL`] records, and gives each this time.
    fn append(&self, records: &[u64], nanos: u64) {
        if self.len.load(Relaxed) + records.len() > JOURNAL {
            let mut table = self.settle();
            table.settled = 0;
            self.len.store(0, Relaxed);
        }
        let len = self.len.load(Relaxed);
        for (place, record) in self.journal[len..].iter().zip(records) {
            place.store(record | nanos, Relaxed);
        }
        self.len.store(len + records.len(), Release);
        // The next records would wait for these lines.
        let next = self.journal.as_ptr().wrapping_add(len + records.len());
        (1..=4).for_each(|line| prefetch(next.wrapping_add(8 * line).cast()));
    }

    /// Counts a command that does not fit a record.
    #[cold]
    fn add_large(&self, at: usize, counts: [u64; 3]) {
        let earlier = &mut self.table.lock().earlier[at];
        *earlier = sum(*earlier, counts);
    }
}

/// The slots' shares of what a thread has done.
#[derive(Debug, Default)]
pub struct SlotUse(OnceLock<Counters>);

impl SlotUse {
    /// Counts a command. Only the thread of this table does so.
    pub fn add(&self, call: &SlotCall) {
        let all = self.0.get_or_init(Counters::new);
        let counts = [call.nanos, call.request as u64, call.reply as u64];
        match counts.iter().all(|&count| count <= FIELD) {
            true => all.append(&[record(call.slot, counts)], 0),
            false => all.add_large(call.slot.index(), counts),
        }
    }

    /// Counts the commands of a row, each of which took `nanos`. The row is empty then.
    pub fn add_row(&self, row: &mut SlotRow, nanos: u64) {
        let all = self.0.get_or_init(Counters::new);
        if nanos <= FIELD && row.small.len() <= JOURNAL {
            all.append(&row.small, nanos);
        } else {
            for (at, [_, received, sent]) in row.small.iter().copied().map(fields) {
                all.add_large(at, [nanos, received, sent]);
            }
        }
        row.small.clear();
        row.large.drain(..).for_each(|call| self.add(&SlotCall { nanos, ..call }));
    }

    /// Time, bytes received and bytes sent of a slot.
    pub(crate) fn of(&self, slot: Slot) -> [u64; 3] {
        let Some(table) = self.0.get().map(Counters::settle) else { return [0; 3] };
        sum(table.earlier[slot.index()], unpack(table.recent[slot.index()]))
    }

    /// Begins anew for a slot.
    pub(crate) fn reset(&self, slot: Slot) {
        let Some(mut table) = self.0.get().map(Counters::settle) else { return };
        table.earlier[slot.index()] = [0; 3];
        table.recent[slot.index()] = 0;
    }
}

/// The length of a command as it goes over the wire.
pub(crate) fn encoded_len<'a>(args: impl ExactSizeIterator<Item = &'a [u8]>) -> usize {
    let digits = |number: usize| number.checked_ilog10().map_or(1, |log| log as usize + 1);
    // `*3\r\n`, then `$5\r\nvalue\r\n` for each.
    let head = 3 + digits(args.len());
    head + args.map(|arg| 5 + digits(arg.len()) + arg.len()).sum::<usize>()
}

impl Engine {
    /// Charges a slot for what replicas are sent of a write, if that is counted.
    #[inline]
    pub(crate) fn charge_replicas(&self, cx: &Cx<'_>, db: &Db<'_, '_>, args: Args<'_>) {
        if cx.config.cluster.slot_stats_enabled {
            self.count_told(cx, db, args);
        }
    }

    #[cold]
    fn count_told(&self, cx: &Cx<'_>, db: &Db<'_, '_>, args: Args<'_>) {
        let Some(slot) = db.hashes.first().map(|hash| hash.slot()) else { return };
        let len_of = |command: &Vec<Vec<u8>>| encoded_len(command.iter().map(Vec::as_slice));
        let bytes = match &cx.propagate {
            Propagate::Done => 0,
            Propagate::AsIs => encoded_len(args.from(0)),
            Propagate::Instead(command) => len_of(command),
            Propagate::Many(commands) => commands.iter().map(len_of).sum(),
            Propagate::InDatabases(unit) => unit.commands().map(len_of).sum(),
        };
        let reply = bytes * self.host().replica_count();
        cx.stats.slots.add(&SlotCall { slot, nanos: 0, request: 0, reply });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_charged_until_it_begins_anew() {
        let (uses, slot) = (SlotUse::default(), Slot::MAX);
        assert_eq!(uses.of(slot), [0; 3]);
        let call = SlotCall { slot, nanos: 7, request: 33, reply: 5 };
        uses.add(&call);
        uses.add(&call);
        assert_eq!((uses.of(slot), uses.of(Slot::MIN)), ([14, 66, 10], [0; 3]));
        uses.reset(slot);
        assert_eq!(uses.of(slot), [0; 3]);
    }

    #[test]
    fn counts_of_any_size_add_up_exactly() {
        let (uses, slot, mut all) = (SlotUse::default(), Slot::MIN, [0; 3]);
        let sizes = [1, FIELD / 3, FIELD, FIELD + 1, 2 * FULL, 1 << 45];
        for case in 0..216 {
            let counts = [case % 6, case / 6 % 6, case / 36].map(|at| sizes[at]);
            let (request, reply) = (counts[1] as usize, counts[2] as usize);
            uses.add(&SlotCall { slot, nanos: counts[0], request, reply });
            let mut row = SlotRow::default();
            row.push(slot, request, reply);
            uses.add_row(&mut row, counts[0]);
            all = sum(all, sum(counts, counts));
            assert_eq!(uses.of(slot), all);
        }
    }

    #[test]
    fn a_reader_beside_the_thread_counts_each_command_once() {
        let (uses, slot, calls) = (SlotUse::default(), Slot::MAX, 50 * JOURNAL as u64);
        let call = SlotCall { slot, nanos: 1, request: 30, reply: 500 };
        std::thread::scope(|scope| {
            let adding = scope.spawn(|| (0..calls).for_each(|_| uses.add(&call)));
            while !adding.is_finished() {
                let [nanos, received, sent] = uses.of(slot);
                assert_eq!((received, sent), (30 * nanos, 500 * nanos));
            }
        });
        assert_eq!(uses.of(slot), [calls, 30 * calls, 500 * calls]);
    }

    #[test]
    fn the_length_of_a_command_is_that_of_its_bytes() {
        for args in [&["SET", "key", "value"][..], &["X", "", "0123456789ab"], &["a"; 12]] {
            let mut bytes = Vec::new();
            tessera_log::encode_command(&mut bytes, args);
            assert_eq!(encoded_len(args.iter().map(|arg| arg.as_bytes())), bytes.len());
        }
    }
}
