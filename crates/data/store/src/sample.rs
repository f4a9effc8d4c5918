//! Random keys for eviction, from all slots and databases, each as likely as any other.
//!
//! A sample consists of short runs of buckets, which are spread evenly over all buckets. Their keys
//! are prefetched together. A [`Survey`] says how many buckets each slot has. It is taken from the
//! hints, without a lock, where that is enough, and grows stale: a bucket that is no longer there
//! gives another one's keys.

use crate::entry::Entry;
use crate::keyspace::{Keyspace, SharedGuard};
use crate::lookup::Found;
use crate::slot::SlotGuard;
use crate::wait_budget::WaitBudget;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::SeqCst};
use tessera_collections::table::{Table, prefetch_whole};
use tessera_slot::Slot;

/// The keys to draw from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Among {
    /// All keys.
    #[default]
    All,
    /// The keys with an expiry.
    Expiring,
}

/// Buckets that are passed in search of a key with an expiry, at most.
const BUCKETS_PASSED: usize = 1 << 12;
/// The runs in a sample, and the buckets in a run.
const RUNS: usize = 16;
const RUN: usize = 4;
/// The distance between runs, as a fraction of 2^64: the golden ratio leaves the smallest gaps.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

/// Whether the keyspace is known to have no key that expires. Only surveys set it, one at a time; a
/// thread that gives a key an expiry takes it back.
#[derive(Default)]
pub(crate) struct NoneExpires {
    state: AtomicU8,
    /// A key got an expiry since that was last asked.
    is_news: AtomicBool,
    survey: parking_lot::Mutex<()>,
}

impl NoneExpires {
    const UNKNOWN: u8 = 0;
    const SURVEYED: u8 = 1;
    const KNOWN: u8 = 2;

    /// A key gets an expiry.
    #[inline]
    pub(crate) fn refute(&self) {
        if !self.is_news.load(SeqCst) {
            self.is_news.store(true, SeqCst);
        }
        if self.state.load(SeqCst) != Self::UNKNOWN {
            self.state.store(Self::UNKNOWN, SeqCst);
        }
    }

    /// Whether a key got an expiry since the last call.
    pub(crate) fn take_news(&self) -> bool {
        self.is_news.swap(false, SeqCst)
    }

    fn is_known(&self) -> bool {
        self.state.load(SeqCst) == Self::KNOWN
    }
}

/// A database of a slot that has buckets.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// Buckets up to the end of this one. (4 G of them take 256 GiB.)
    end: u32,
    slot: Slot,
    db: u32,
}

/// Where a key was when it was sampled.
#[derive(Clone, Copy, Debug)]
pub struct Sampled {
    slot: Slot,
    db: u32,
    bucket: u32,
    address: usize,
}

impl Sampled {
    /// The key's slot.
    #[inline]
    pub fn slot(self) -> Slot {
        self.slot
    }

    /// The key's database.
    #[inline]
    pub fn db(self) -> usize {
        self.db as usize
    }
}

/// The places of keys.
#[derive(Default, Debug)]
pub struct Survey {
    among: Among,
    places: Vec<Place>,
    /// A slot was left out, because it stayed locked.
    has_missed: bool,
    /// The position of the last run among all buckets, as a fraction of 2^64.
    position: u64,
}

impl Survey {
    /// Has the next sample begin at a random position.
    pub fn seed(&mut self, random: u64) {
        self.position = random;
    }

    /// Looks where keys are. `exact`: places without such keys are left out for certain, which
    /// takes the slots' locks; so does every survey of keys that expire, or of several databases.
    pub fn take(&mut self, global: &mut SharedGuard<'_>, among: Among, exact: bool) {
        self.among = among;
        self.has_missed = false;
        self.places.clear();
        let keyspace = global.keyspace();
        match among {
            Among::All if !exact && !keyspace.has_other_databases() => self.by_hints(keyspace),
            Among::All => {
                self.by_locks(global, among);
            }
            Among::Expiring => {
                let none = keyspace.none_expires();
                let _alone = none.survey.lock();
                if none.is_known() {
                    return;
                }
                none.state.store(NoneExpires::SURVEYED, SeqCst);
                let has_seen_all = self.by_locks(global, among);
                let found = match has_seen_all && self.places.is_empty() {
                    true => NoneExpires::KNOWN,
                    false => NoneExpires::UNKNOWN,
                };
                // Fails if a key got an expiry meanwhile.
                let _ = none.state.compare_exchange(NoneExpires::SURVEYED, found, SeqCst, SeqCst);
            }
        }
    }

    fn add(&mut self, slot: Slot, db: usize, buckets: usize) {
        if buckets > 0 {
            // A run takes all of a smaller table, whose keys must be as likely as any others.
            let end = self.buckets().saturating_add(buckets.max(RUN) as u64);
            let end = u32::try_from(end).unwrap_or(u32::MAX);
            self.places.push(Place { end, slot, db: db as u32 });
        }
    }

    fn by_hints(&mut self, keyspace: &Keyspace) {
        let shown = Slot::all().filter(|&slot| !keyspace.is_hidden(slot));
        shown.for_each(|slot| self.add(slot, 0, keyspace.hint(slot).bucket_count()));
    }

    /// Passes over slots that somebody has locked for long, and over hidden ones. Whether there
    /// were none of them.
    fn by_locks(&mut self, global: &mut SharedGuard<'_>, among: Among) -> bool {
        let (wait_budget, mut has_seen_all) = (WaitBudget::for_iteration(), true);
        let others = global.keyspace().has_other_databases();
        for slot in Slot::all() {
            if !others && global.keyspace().seems_empty(slot) {
                continue;
            }
            if global.keyspace().is_hidden(slot) {
                has_seen_all = false;
                continue;
            }
            let Ok(guard) = global.lock_within(slot, &wait_budget) else {
                self.has_missed = true;
                has_seen_all = false;
                continue;
            };
            for (db, table) in guard.data.tables() {
                let has_any = match among {
                    Among::All => !table.is_empty(),
                    Among::Expiring => table.marked() > 0,
                };
                self.add(slot, db, if has_any { table.bucket_count() } else { 0 });
            }
        }
        has_seen_all
    }

    fn buckets(&self) -> u64 {
        self.places.last().map_or(0, |place| u64::from(place.end))
    }

    /// Whether there were no such keys.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty() && !self.has_missed
    }

    /// The number of runs that cover all keys.
    pub fn runs(&self) -> usize {
        self.buckets() as usize / RUN
    }

    /// The first bucket of the next run.
    fn next_run(&mut self) -> Sampled {
        self.position = self.position.wrapping_add(STRIDE);
        let drawn = (((self.position >> 32) * self.buckets()) >> 32) as u32;
        let at = self.places.partition_point(|place| place.end <= drawn);
        let start = if at == 0 { 0 } else { self.places[at - 1].end };
        let Place { slot, db, .. } = self.places[at];
        Sampled { slot, db, bucket: drawn - start, address: 0 }
    }

    /// Calls `see` with the keys of the next sample: a few hundred, if the tables are large.
    #[inline]
    pub fn sample(
        &mut self,
        global: &mut SharedGuard<'_>,
        wait_budget: &WaitBudget,
        mut see: impl FnMut(Sampled, &Entry),
    ) {
        if self.places.is_empty() {
            return;
        }
        let keyspace = global.keyspace();
        let runs: [Sampled; RUNS] = std::array::from_fn(|_| self.next_run());
        runs.iter().for_each(|run| prefetch_whole(keyspace.cell(run.slot)));
        let only_marked = self.among == Among::Expiring;
        for step in 0..3 {
            for run in runs {
                if let Some(data) = keyspace.cell(run.slot).try_lock()
                    && let Some(table) = data.table(run.db())
                {
                    for bucket in buckets_from(table, run.bucket, RUN) {
                        table.prefetch_heads(bucket, step, only_marked);
                    }
                }
            }
        }
        for run in runs {
            if !keyspace.is_hidden(run.slot)
                && let Some(data) = keyspace.cell(run.slot).lock_within(wait_budget)
                && let Some(table) = data.table(run.db())
            {
                show_run(table, run, self.among, &mut see);
            }
        }
    }
}

/// Up to `most` different buckets of a table. The first follows the last.
#[inline]
fn buckets_from(table: &Table<Entry>, first: u32, most: usize) -> impl Iterator<Item = usize> {
    let count = table.bucket_count();
    let first = first.checked_rem(count as u32).unwrap_or(0) as usize;
    (first..first + most.min(count)).map(move |at| if at < count { at } else { at - count })
}

/// Shows the keys of a run. It goes on until it has found one, since few keys may have an expiry.
#[inline]
fn show_run(
    table: &Table<Entry>,
    run: Sampled,
    among: Among,
    see: &mut impl FnMut(Sampled, &Entry),
) {
    let mut has_found = false;
    for (passed, bucket) in buckets_from(table, run.bucket, BUCKETS_PASSED).enumerate() {
        if passed >= RUN && has_found {
            return;
        }
        let show = |entry: &Entry| {
            has_found = true;
            see(Sampled { bucket: bucket as u32, address: entry.address(), ..run }, entry);
        };
        match among {
            Among::All => table.for_bucket(bucket, show),
            Among::Expiring => table.for_marked(bucket, show),
        }
    }
}

impl<'k> SlotGuard<'k> {
    /// The entry that is now where a sampled one was. It may be another key's.
    #[inline]
    pub fn find_sampled(&mut self, at: Sampled) -> Option<Found<'_, 'k>> {
        Found::at_address(self, at.db(), at.bucket as usize, at.address)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Among, Keyspace, KeyspaceOptions, Lookup, NewValue, Placement, Survey};
    use std::collections::BTreeMap;
    use tessera_slot::Millis;

    fn keyspace(placement: Placement) -> Keyspace {
        Keyspace::new(KeyspaceOptions { databases: 4, placement, seed: 42, threads: 1 })
    }

    fn put(keyspace: &Keyspace, db: usize, key: &str, expiry: Option<Millis>) {
        let hash = keyspace.locate(key.as_bytes());
        let mut global = keyspace.enter(0);
        let mut guard = global.lock(hash.slot());
        match guard.lookup(db, key.as_bytes(), hash) {
            Lookup::Vacant(vacant) => vacant.insert(NewValue::Integer(1), expiry, 0),
            Lookup::Found(mut found) => found.set_expiry(expiry),
        }
    }

    /// How often each key comes in this many samples.
    fn drawn(keyspace: &Keyspace, among: Among, draws: u64) -> BTreeMap<(usize, Vec<u8>), usize> {
        let (mut survey, mut seen) = (Survey::default(), BTreeMap::new());
        let mut global = keyspace.enter(0);
        survey.take(&mut global, among, false);
        for _ in 0..draws {
            survey.sample(&mut global, &crate::WaitBudget::none(), |at, entry| {
                *seen.entry((at.db(), entry.key().to_vec())).or_default() += 1;
            });
        }
        seen
    }

    #[test]
    fn every_key_is_as_likely_as_any_other() {
        // Given: a slot with many keys, and many slots with one or a few.
        let keyspace = keyspace(Placement::Cluster);
        (0..2000).for_each(|i| put(&keyspace, 0, &format!("{{tag}}{i}"), None));
        (0..2000).for_each(|i| put(&keyspace, 0, &format!("k{i}"), None));
        let seen = drawn(&keyspace, Among::All, 1000);
        assert_eq!(seen.len(), 4000);
        let (in_one, elsewhere) = seen.iter().fold((0, 0), |(one, rest), ((_, key), times)| {
            if key.starts_with(b"{tag}") { (one + times, rest) } else { (one, rest + times) }
        });
        let share = in_one as f64 / (in_one + elsewhere) as f64;
        assert!((0.45..0.55).contains(&share), "half of the keys, {share} of the draws");
    }

    #[test]
    fn keys_that_expire_are_found_among_others_in_all_databases() {
        let keyspace = keyspace(Placement::Local);
        (0..5000).for_each(|i| put(&keyspace, 0, &format!("k{i}"), None));
        assert!(drawn(&keyspace, Among::Expiring, 100).is_empty());
        put(&keyspace, 0, "k77", Some(Millis(5)));
        put(&keyspace, 3, "other", Some(Millis(5)));
        let seen = drawn(&keyspace, Among::Expiring, 100);
        let keys: Vec<_> = seen.keys().cloned().collect();
        assert_eq!(keys, [(0, b"k77".to_vec()), (3, b"other".to_vec())]);
    }

    #[test]
    fn what_gets_an_expiry_after_a_survey_without_any_is_found() {
        let keyspace = keyspace(Placement::Local);
        put(&keyspace, 0, "a", None);
        for _ in 0..2 {
            assert!(drawn(&keyspace, Among::Expiring, 10).is_empty());
        }
        put(&keyspace, 0, "a", Some(Millis(5)));
        assert_eq!(drawn(&keyspace, Among::Expiring, 10).len(), 1);
        put(&keyspace, 0, "a", None);
        assert!(drawn(&keyspace, Among::Expiring, 10).is_empty());
        put(&keyspace, 2, "b", Some(Millis(5)));
        assert_eq!(drawn(&keyspace, Among::Expiring, 10).len(), 1);
    }

    #[test]
    fn an_exact_survey_leaves_emptied_places_out() {
        let keyspace = keyspace(Placement::Local);
        put(&keyspace, 0, "a", None);
        let hash = keyspace.locate(b"a");
        let mut global = keyspace.enter(0);
        if let Lookup::Found(found) = global.lock(hash.slot()).lookup(0, b"a", hash) {
            found.delete();
        }
        let mut survey = Survey::default();
        survey.take(&mut global, Among::All, true);
        assert!(survey.is_empty() && survey.runs() == 0);
    }
}
