//! The resources that commands use, per slot (CLUSTER SLOT-STATS, with
//! `cluster-slot-stats-enabled`).
//!
//! Each thread counts for itself, in a table that it gets with the first command that counts.

use crate::cx::Propagate;
use crate::{Args, Cx, Db, Engine};
use parking_lot::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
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

/// The slots' shares of what a thread has done.
#[derive(Debug, Default)]
pub struct SlotUse(OnceLock<Counters>);

impl SlotUse {
    /// Counts a command. Only the thread of this table does so.
    pub fn add(&self, call: &SlotCall) {
        self.add_row(std::slice::from_ref(call), call.nanos);
    }

    /// Counts commands that have taken so long each, whatever they say.
    pub fn add_row(&self, calls: &[SlotCall], nanos: u64) {
        let all = self.0.get_or_init(Counters::new);
        for call in calls {
            all.add(call.slot, nanos, call.request as u64, call.reply as u64);
        }
    }

    /// Prefetches the counters of a slot that is going to be charged.
    #[inline]
    pub(crate) fn prefetch(&self, slot: Slot) {
        if let Some(all) = self.0.get() {
            tessera_collections::table::prefetch(all.recent[slot.index()].as_ptr().cast());
        }
    }

    /// Time, bytes received and bytes sent of a slot.
    pub(crate) fn of(&self, slot: Slot) -> [u64; 3] {
        let Some(all) = self.0.get() else { return [0; 3] };
        let earlier = all.earlier.lock();
        sum(earlier[slot.index()], unpack(all.recent[slot.index()].load(Relaxed)))
    }

    /// Begins anew for a slot. A command of the same moment may keep the latest counts.
    pub(crate) fn reset(&self, slot: Slot) {
        let Some(all) = self.0.get() else { return };
        let mut earlier = all.earlier.lock();
        earlier[slot.index()] = [0; 3];
        all.recent[slot.index()].store(0, Relaxed);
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
