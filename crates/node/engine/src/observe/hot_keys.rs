//! The keys that take most time, or most bytes of the network (HOTKEYS).
//!
//! While somebody looks for them, each call is timed by itself and told to [`HotKeys::note`], as
//! the calls are that stand out ([`Limits`](super::Limits)). Nobody else pays for it.
//!
//! Each I/O thread has a table of its own, with a fixed number of places ([`Heaviest`]): however
//! many keys there are, the memory is bounded. Of long keys the beginning is kept.

use super::FinishedCall;
use crate::CpuTime;
use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tessera_slot::{Millis, Slot, SlotSet};
use tessera_table::{Args, Command};

/// Places of a table for each key that is to be found: the more, the more exact.
const PLACES_PER_KEY: usize = 10;
/// Bytes of a key that are kept. Keys that are the same up to there count as one.
const KEY_BYTES: usize = 1024;

/// The parameters of a search for hot keys.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// Keys by time.
    pub cpu: bool,
    /// Keys by bytes.
    pub net: bool,
    /// How many of each.
    pub count: usize,
    /// After how many milliseconds the search ends by itself; 0: it does not.
    pub duration: u64,
    /// One call of so many is looked at.
    pub ratio: u64,
    /// The slots whose keys are looked at; `None`: all.
    pub slots: Option<SlotSet>,
}

/// Time in nanoseconds, and bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Spent {
    /// The time.
    pub nanos: u64,
    /// The bytes of requests and replies.
    pub bytes: u64,
}

impl Spent {
    fn add(&mut self, other: Spent) {
        self.nanos += other.nanos;
        self.bytes += other.bytes;
    }
}

/// The resources that calls on keys have used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Totals {
    /// All calls.
    pub all: Spent,
    /// The calls on keys of the selected slots.
    pub selected: Spent,
    /// The selected calls that were sampled.
    pub sampled: Spent,
}

/// Keys, each with what it has taken; the heaviest first.
pub type Ranking = Vec<(Vec<u8>, u64)>;

/// A search, under way or over.
#[derive(Debug)]
pub struct Sampling {
    /// The client's options.
    pub wanted: Wanted,
    /// When it started.
    pub started: Millis,
    /// The processor time of the process at the start.
    pub cpu_before: CpuTime,
    /// When it ended, or will end, Unix ms; `u64::MAX`: it goes on.
    ends: AtomicU64,
    /// By I/O thread. Only that thread adds.
    tables: Box<[Mutex<Table>]>,
}

impl Sampling {
    /// For clients of so many threads.
    pub fn new(wanted: Wanted, cpu_before: CpuTime, threads: usize, now: Millis) -> Sampling {
        let ends = if wanted.duration == 0 { u64::MAX } else { now.0 + wanted.duration };
        let places = wanted.count * PLACES_PER_KEY;
        let table = |thread: usize| Mutex::new(Table::new(places, thread as u64 + 1));
        let tables = (0..threads.max(1)).map(table).collect();
        Sampling { wanted, started: now, cpu_before, ends: AtomicU64::new(ends), tables }
    }

    /// Whether it goes on.
    pub fn is_active(&self, now: Millis) -> bool {
        now.0 < self.ends.load(Relaxed)
    }

    /// How many milliseconds it has taken.
    pub fn took(&self, now: Millis) -> u64 {
        now.0.min(self.ends.load(Relaxed)).saturating_sub(self.started.0)
    }

    fn end(&self, now: Millis) {
        self.ends.fetch_min(now.0, Relaxed);
    }

    /// Counts a call of a client of this thread.
    fn note(&self, thread: usize, command: &Command, call: &FinishedCall<'_>) {
        let spent = Spent { nanos: call.nanos, bytes: (call.request + call.reply) as u64 };
        // Others than I/O threads have no clients of their own: few calls come from there.
        let mut table = self.tables[thread % self.tables.len()].lock();
        table.totals.all.add(spent);
        if !self.wants_slot(command, call.args) {
            return;
        }
        table.totals.selected.add(spent);
        if !table.is_chosen(self.wanted.ratio) {
            return;
        }
        table.totals.sampled.add(spent);
        let Ok(keys) = command.keys.positions(call.args) else { return };
        let share = |all: u64| all / keys.len().max(1) as u64;
        for &at in &keys {
            let key = call.args.at(at);
            let key = &key[..key.len().min(KEY_BYTES)];
            if self.wanted.cpu {
                table.by_time.add(key, share(spent.nanos));
            }
            if self.wanted.net {
                table.by_bytes.add(key, share(spent.bytes));
            }
        }
    }

    fn wants_slot(&self, command: &Command, args: Args<'_>) -> bool {
        let Some(slots) = &self.wanted.slots else { return true };
        let keys = command.keys.positions(args).unwrap_or_default();
        keys.first().is_some_and(|&at| slots.contains(Slot::of_key(args.at(at))))
    }

    /// The resources that calls have used so far.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for table in &self.tables {
            let of_thread = table.lock().totals;
            totals.all.add(of_thread.all);
            totals.selected.add(of_thread.selected);
            totals.sampled.add(of_thread.sampled);
        }
        totals
    }

    /// The keys that take most time, in microseconds.
    pub fn by_time(&self) -> Ranking {
        self.ranking(|table| &table.by_time, 1000)
    }

    /// The keys that take most bytes.
    pub fn by_bytes(&self) -> Ranking {
        self.ranking(|table| &table.by_bytes, 1)
    }

    /// Ranks the keys, extrapolating from the sampled calls to all calls.
    fn ranking(&self, of: fn(&Table) -> &Heaviest, unit: u64) -> Ranking {
        let mut sums: HashMap<Vec<u8>, u64> = HashMap::new();
        for table in &self.tables {
            for (key, weight) in of(&table.lock()).certain() {
                *sums.entry(key.to_vec()).or_default() += weight;
            }
        }
        let scaled = |weight: u64| weight.saturating_mul(self.wanted.ratio) / unit;
        let mut all: Ranking = sums.into_iter().map(|(key, sum)| (key, scaled(sum))).collect();
        all.retain(|&(_, weight)| weight > 0);
        all.sort_by(|(key, weight), (other, than)| (than, key).cmp(&(weight, other)));
        all.truncate(self.wanted.count);
        all
    }
}

/// One thread's samples.
#[derive(Debug)]
struct Table {
    /// The state of a random sequence, which chooses calls. Never 0.
    random: u64,
    totals: Totals,
    by_time: Heaviest,
    by_bytes: Heaviest,
}

impl Table {
    fn new(places: usize, random: u64) -> Table {
        let heaviest = || Heaviest { places: HashMap::new(), weights: Vec::new(), most: places };
        let totals = Totals::default();
        Table { random, totals, by_time: heaviest(), by_bytes: heaviest() }
    }

    /// Whether this call is looked at, as one of `ratio` is. The sequence is xorshift64.
    fn is_chosen(&mut self, ratio: u64) -> bool {
        if ratio <= 1 {
            return true;
        }
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random.is_multiple_of(ratio)
    }
}

/// The heaviest keys of a stream, in a fixed number of places: *space saving* (Metwally, Agrawal
/// and El Abbadi, 2005). A key that finds no place takes that of the lightest, with its weight: so
/// each weight is known up to what the place had before. Keys with a great share are never lost.
#[derive(Debug)]
struct Heaviest {
    /// Where the keys are in `weights`.
    places: HashMap<Arc<[u8]>, usize>,
    weights: Vec<Place>,
    /// The number of places.
    most: usize,
}

#[derive(Debug)]
struct Place {
    key: Arc<[u8]>,
    weight: u64,
    /// The weight inherited from the keys that held this place before.
    before: u64,
}

impl Heaviest {
    fn add(&mut self, key: &[u8], weight: u64) {
        if let Some(&at) = self.places.get(key) {
            self.weights[at].weight += weight;
            return;
        }
        let key: Arc<[u8]> = key.into();
        if self.weights.len() < self.most {
            self.places.insert(Arc::clone(&key), self.weights.len());
            self.weights.push(Place { key, weight, before: 0 });
            return;
        }
        let lightest = (0..self.weights.len()).min_by_key(|&at| self.weights[at].weight);
        let Some(at) = lightest else { return };
        let before = self.weights[at].weight;
        self.places.insert(Arc::clone(&key), at);
        let left = std::mem::replace(
            &mut self.weights[at],
            Place { key, weight: before + weight, before },
        );
        self.places.remove(&left.key);
    }

    /// The keys, each with what it has certainly taken.
    fn certain(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.weights.iter().map(|place| (&*place.key, place.weight - place.before))
    }
}

/// The result of recording a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Noted {
    /// It was looked at, or nobody looks for hot keys.
    Done,
    /// The time of the search is over since this call: calls need not be timed for it any more.
    Over,
}

/// The last search for hot keys, if there was one.
#[derive(Default, Debug)]
pub struct HotKeys {
    search: ArcSwapOption<Sampling>,
    /// Each call is timed for its sake.
    is_timing: AtomicBool,
}

impl HotKeys {
    /// The last search.
    pub fn search(&self) -> Option<Arc<Sampling>> {
        self.search.load_full()
    }

    /// Whether one is under way.
    pub fn is_searching(&self, now: Millis) -> bool {
        self.search.load().as_ref().is_some_and(|search| search.is_active(now))
    }

    /// Whether each call is to be timed by itself.
    pub(super) fn is_timing(&self) -> bool {
        self.is_timing.load(Relaxed)
    }

    /// Begins one, or (`None`) forgets the last.
    pub fn set(&self, search: Option<Sampling>) {
        self.is_timing.store(search.is_some(), Relaxed);
        self.search.store(search.map(Arc::new));
    }

    /// Ends the one under way; false: there is none.
    pub fn stop(&self, now: Millis) -> bool {
        self.is_timing.store(false, Relaxed);
        let search = self.search().filter(|search| search.is_active(now));
        search.inspect(|search| search.end(now)).is_some()
    }

    /// Counts a call, if a search is under way.
    pub(super) fn note(
        &self,
        thread: usize,
        command: &Command,
        call: &FinishedCall<'_>,
        now: Millis,
    ) -> Noted {
        let search = self.search.load();
        let Some(search) = search.as_ref().filter(|search| search.is_active(now)) else {
            let was_timing = self.is_timing() && self.is_timing.swap(false, Relaxed);
            return if was_timing { Noted::Over } else { Noted::Done };
        };
        // Scripts answer for what they call.
        if command.has_keys() && !call.is_nested {
            search.note(thread, command, call);
        }
        Noted::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_keys_are_found_among_any_number_of_others() {
        let mut heaviest = Table::new(20, 1).by_time;
        for round in 0u32..10_000 {
            heaviest.add(b"hot", 5);
            heaviest.add(b"warm", 3);
            heaviest.add(&round.to_le_bytes(), 1);
        }
        assert_eq!((heaviest.weights.len(), heaviest.places.len()), (20, 20));
        let mut certain: Vec<_> = heaviest.certain().collect();
        certain.sort_by_key(|&(_, weight)| std::cmp::Reverse(weight));
        assert_eq!(certain[..2], [(&b"hot"[..], 50_000), (&b"warm"[..], 30_000)]);
        assert!(certain[2].1 < 10, "{certain:?}");
    }

    #[test]
    fn one_call_of_so_many_is_looked_at() {
        let mut table = Table::new(10, 1);
        let chosen = (0..100_000).filter(|_| table.is_chosen(100)).count();
        assert!((800..1200).contains(&chosen), "{chosen}");
        assert!((0..100).all(|_| table.is_chosen(1)));
    }

    #[test]
    fn a_search_ends_at_its_time_or_before() {
        let wanted = Wanted { duration: 1000, count: 1, ratio: 1, ..Wanted::default() };
        let search = || Sampling::new(wanted.clone(), CpuTime::default(), 2, Millis(5000));
        let hot = HotKeys::default();
        assert!(!hot.stop(Millis(5000)));
        hot.set(Some(search()));
        assert!(hot.is_searching(Millis(5999)) && !hot.is_searching(Millis(6000)));
        assert!(!hot.stop(Millis(6000)));
        assert_eq!(search().took(Millis(9000)), 1000);
        hot.set(Some(search()));
        assert!(hot.stop(Millis(5500)) && !hot.is_searching(Millis(5500)));
        assert_eq!(hot.search().map(|search| search.took(Millis(9000))), Some(500));
    }
}
