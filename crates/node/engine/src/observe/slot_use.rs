//! The resources that commands use, per slot (CLUSTER SLOT-STATS, with
//! `cluster-slot-stats-enabled`).
//!
//! The bytes of an ordinary command are counted in its slot, which it has locked. Each thread
//! counts everything else in a table that it gets with the first command that counts.
//!
//! Brief commands of the same name in a row are timed together. One of them is drawn, and its slot
//! is charged for the row. So the sum of all slots is exact, and each slot is right on average.

use crate::context::Propagate;
use crate::keys::db::Locks;
use crate::{Cx, Db, Engine, Outcome, ReplyMode, Session};
use parking_lot::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering::Relaxed};
use tessera_slot::{SLOT_COUNT, Slot};
use tessera_table::Args;

/// A command on the keys of one slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotCall {
    /// The slot.
    pub slot: Slot,
    /// Its time in nanoseconds.
    pub nanos: u64,
    /// Its bytes.
    pub request: usize,
    /// The bytes of its reply, and of what others were sent for it.
    pub reply: usize,
}

/// A client's usage that has not been charged to a slot yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Metered {
    /// The slot that is still to be charged for the last command.
    pub slot: Option<Slot>,
    /// Bytes of the commands that wait for EXEC, MULTI included: only EXEC knows their slot.
    pub queued: usize,
    /// The command whose answer the client waits for.
    pub waiting: Option<SlotCall>,
}

/// The bits of each of the three counters that share a word.
const BITS: usize = 21;
/// The highest bit of such a counter. It is clear between additions, so no addition carries over.
const FULL: u64 = 1 << (BITS - 1);

/// For each slot: nanoseconds, bytes received and bytes sent.
#[derive(Debug)]
struct Counters {
    /// The latest counts, in one word for each slot. This small table stays in the cache.
    recent: Box<[AtomicU64]>,
    /// The counts that were moved out of `recent`. They move under this mutex, which is a leaf.
    earlier: Mutex<Box<[[u64; 3]]>>,
}

fn pack([nanos, received, sent]: [u64; 3]) -> u64 {
    nanos | received << BITS | sent << (2 * BITS)
}

fn unpack(word: u64) -> [u64; 3] {
    std::array::from_fn(|at| word >> (at * BITS) & (FULL - 1))
}

fn sum(a: [u64; 3], b: [u64; 3]) -> [u64; 3] {
    std::array::from_fn(|at| a[at].wrapping_add(b[at]))
}

impl Counters {
    fn new() -> Counters {
        Counters {
            recent: (0..SLOT_COUNT).map(|_| AtomicU64::new(0)).collect(),
            earlier: Mutex::new(vec![[0; 3]; SLOT_COUNT].into()),
        }
    }

    #[inline]
    fn add(&self, slot: Slot, nanos: u64, received: u64, sent: u64) {
        let recent = &self.recent[slot.index()];
        let word = recent.load(Relaxed).wrapping_add(pack([nanos, received, sent]));
        match nanos | received | sent < FULL && word & pack([FULL; 3]) == 0 {
            true => recent.store(word, Relaxed),
            false => self.carry(slot.index(), [nanos, received, sent]),
        }
    }

    #[cold]
    fn carry(&self, at: usize, more: [u64; 3]) {
        let earlier = &mut self.earlier.lock()[at];
        *earlier = sum(sum(*earlier, more), unpack(self.recent[at].swap(0, Relaxed)));
    }
}

/// The commands of a row among which one is drawn. A batch of the server has no more.
const ROW: usize = 32;

/// The slots' shares of what a thread has done. Only that thread adds to them.
#[derive(Debug, Default)]
pub struct SlotUse {
    counters: OnceLock<Counters>,
    /// The slots of the commands that are being timed, and the number of these commands.
    row: [AtomicU16; ROW],
    row_len: AtomicU64,
    /// The place in the row that was drawn ahead, so that its counters can be prefetched.
    drawn: AtomicU64,
}

impl SlotUse {
    /// Counts a command.
    pub fn add(&self, call: &SlotCall) {
        let all = self.counters.get_or_init(Counters::new);
        all.add(call.slot, call.nanos, call.request as u64, call.reply as u64);
    }

    /// Notes a command on this slot, whose time comes with [`SlotUse::end_row`].
    #[inline]
    pub fn join_row(&self, slot: Slot) {
        let len = self.row_len.load(Relaxed);
        self.row[len as usize % ROW].store(slot.number(), Relaxed);
        self.row_len.store(len + 1, Relaxed);
        if len == self.drawn.load(Relaxed)
            && let Some(all) = self.counters.get()
        {
            tessera_store::prefetch_whole(&all.recent[slot.index()]);
        }
    }

    /// Charges the time of a row of `calls` commands. `ticks` seeds the draw.
    #[inline]
    pub fn end_row(&self, nanos: u64, calls: u64, ticks: u64) {
        let len = self.row_len.load(Relaxed).min(calls);
        self.row_len.store(0, Relaxed);
        if len == 0 {
            return;
        }
        // Fibonacci hashing: the lowest bits of the processor's counter may never change.
        let random = ticks.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let ahead = self.drawn.load(Relaxed);
        self.drawn.store((random >> 32) % ROW as u64, Relaxed);
        let drawn = if ahead < len { ahead } else { ((random >> 40) * len) >> 24 };
        let slot = Slot::from_low_bits(self.row[drawn as usize % ROW].load(Relaxed));
        let nanos = if len == calls { nanos } else { nanos / calls * len };
        self.add(&SlotCall { slot, nanos, request: 0, reply: 0 });
    }

    /// Time, bytes received and bytes sent of a slot.
    pub(crate) fn of(&self, slot: Slot) -> [u64; 3] {
        let Some(all) = self.counters.get() else { return [0; 3] };
        let earlier = all.earlier.lock();
        sum(earlier[slot.index()], unpack(all.recent[slot.index()].load(Relaxed)))
    }

    /// Takes counts off a slot, from any thread. This table's share may wrap around then.
    fn subtract(&self, slot: Slot, counts: [u64; 3]) {
        if counts != [0; 3] {
            let earlier =
                &mut self.counters.get_or_init(Counters::new).earlier.lock()[slot.index()];
            *earlier = sum(*earlier, counts.map(u64::wrapping_neg));
        }
    }

    /// Begins again for a slot. A command of the same moment may keep the latest counts.
    pub(crate) fn reset(&self, slot: Slot) {
        let Some(all) = self.counters.get() else { return };
        let mut earlier = all.earlier.lock();
        earlier[slot.index()] = [0; 3];
        all.recent[slot.index()].store(0, Relaxed);
    }
}

/// The length of a command as it goes over the wire.
pub fn encoded_len<'a>(args: impl ExactSizeIterator<Item = &'a [u8]>) -> usize {
    let digits = |number: usize| number.checked_ilog10().map_or(1, |log| log as usize + 1);
    // `*3\r\n`, then `$5\r\nvalue\r\n` for each.
    let head = 3 + digits(args.len());
    head + args.map(|arg| 5 + digits(arg.len()) + arg.len()).sum::<usize>()
}

/// Charges a command's slot for the bytes of its request and reply. In unusual cases that is
/// left to the server, by [`Metered::slot`].
#[inline]
pub(crate) fn meter(
    engine: &Engine,
    db: &Db<'_, '_>,
    session: &mut Session,
    (request, reply): (usize, usize),
    outcome: Outcome,
) {
    let Locks::One(guard) = &db.locks else { return };
    let is_usual = matches!(outcome, Outcome::Next)
        && session.reply_mode == ReplyMode::On
        && !session.is_primary
        && session.transaction.is_none();
    if !is_usual {
        session.metered.slot = Some(guard.slot());
        return;
    }
    let (uses, slot) = (&db.observers.stats.slots, guard.slot());
    uses.join_row(slot);
    if !guard.add_traffic(request, reply) {
        carry_traffic(engine, uses, &SlotCall { slot, nanos: 0, request, reply });
    }
}

/// Moves the counts of a locked slot to a thread's table, with a call that did not fit them.
#[cold]
fn carry_traffic(engine: &Engine, uses: &SlotUse, call: &SlotCall) {
    let _carrying = engine.stats.carrying.lock();
    let [request, reply] = engine.keyspace.take_traffic(call.slot).map(|bytes| bytes as usize);
    uses.add(&SlotCall { request, reply, ..*call });
    uses.add(call);
}

/// A slot's usage: nanoseconds, bytes received, bytes sent.
pub fn slot_usage(engine: &Engine, slot: Slot) -> [u64; 3] {
    let _carrying = engine.stats.carrying.lock();
    let [received, sent] = engine.keyspace.traffic(slot);
    sum(engine.stats.of_slot(slot), [0, received, sent])
}

/// Has a slot's usage begin again.
pub fn reset_slot_usage(engine: &Engine, slot: Slot) {
    let _carrying = engine.stats.carrying.lock();
    engine.stats.reset_slot(slot);
    // The slot is not locked, so a command could overwrite a change of its counters.
    let [received, sent] = engine.keyspace.traffic(slot);
    engine.stats.thread(0).slots.subtract(slot, [0, received, sent]);
}

/// Charges a slot for what replicas are sent of a write, if that is counted.
#[inline]
pub(crate) fn charge_replicas(engine: &Engine, cx: &Cx<'_>, db: &Db<'_, '_>, args: Args<'_>) {
    if cx.config.cluster.slot_stats_enabled.is_on() {
        count_propagated(engine, cx, db, args);
    }
}

#[cold]
fn count_propagated(engine: &Engine, cx: &Cx<'_>, db: &Db<'_, '_>, args: Args<'_>) {
    let Some(slot) = db.hashes.first().map(|hash| hash.slot()) else { return };
    let len_of = |command: &Vec<Vec<u8>>| encoded_len(command.iter().map(Vec::as_slice));
    let bytes = match &cx.propagate {
        Propagate::Done => 0,
        Propagate::AsIs => encoded_len(args.from(0)),
        Propagate::Instead(command) => len_of(command),
        Propagate::Rewritten(write) => {
            write.with_words(args, |words| encoded_len(words.iter().copied()))
        }
        Propagate::Many(commands) => commands.iter().map(len_of).sum(),
        Propagate::InDatabases(batch) => batch.bytes().len(),
    };
    let reply = bytes * engine.host().replica_count();
    cx.stats.slots.add(&SlotCall { slot, nanos: 0, request: 0, reply });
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
    fn the_time_of_rows_is_shared_by_the_number_of_commands() {
        let uses = SlotUse::default();
        for row in 0..4000 {
            [Slot::MIN, Slot::MIN, Slot::MIN, Slot::MAX]
                .into_iter()
                .for_each(|slot| uses.join_row(slot));
            // A fifth command has no slot.
            uses.end_row(5, 5, row * 64);
        }
        let [often, seldom] = [Slot::MIN, Slot::MAX].map(|slot| uses.of(slot)[0]);
        assert!(often + seldom == 16_000 && seldom.abs_diff(4000) < 200, "{often}, {seldom}");
    }

    #[test]
    fn counts_of_any_size_add_up_exactly() {
        let (uses, slot, mut all) = (SlotUse::default(), Slot::MIN, [0; 3]);
        let sizes = [1, FULL / 3, FULL - 1, FULL, 2 * FULL, 1 << 45];
        for case in 0..216 {
            let counts = [case % 6, case / 6 % 6, case / 36].map(|at| sizes[at]);
            let (request, reply) = (counts[1] as usize, counts[2] as usize);
            uses.add(&SlotCall { slot, nanos: counts[0], request, reply });
            all = sum(all, counts);
            assert_eq!(uses.of(slot), all);
        }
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
