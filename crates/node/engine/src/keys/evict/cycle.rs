//! One cycle of eviction, which is limited in time.

use super::pool::{Choice, Policy, Victim};
use super::{Room, usage};
use crate::keys::db::deletion;
use crate::keys::expire;
use crate::notify::events::{EventClass, Notifier};
use crate::{Engine, Mode};
use tessera_config::Config;
use tessera_slot::{Millis, Slot};
use tessera_store::{SharedGuard, WaitBudget, may_be_indexed};

/// Choices after which time and memory are looked at again.
const BETWEEN_LOOKS: u64 = 16;

/// The context of a cycle. No slot is locked.
#[derive(Clone, Copy)]
pub(super) struct Cycle<'a> {
    pub(super) engine: &'a Engine,
    pub(super) thread: usize,
    pub(super) now: Millis,
    pub(super) config: &'a Config,
}

impl Cycle<'_> {
    /// Evicts keys until `wanted` bytes are free. Also returns the bytes that it has freed.
    pub(super) fn run(
        self,
        global: &mut SharedGuard<'_>,
        policy: Policy,
        wanted: u64,
    ) -> (Room, u64) {
        let Cycle { engine, thread, now, config } = self;
        let started = engine.host().clock_us();
        let elapsed = || engine.host().clock_us().saturating_sub(started);
        let limit = time_limit(config.memory.maxmemory_eviction_tenacity);
        let mut pool = engine.keys.eviction.thread(thread).pool.lock();
        pool.begin(engine, global, policy, now);
        let wait_budget = WaitBudget::for_iteration();
        let mut freed = 0;
        let mut choices = 0u64;
        let room = loop {
            match pool.choose(engine, global, now) {
                // Flushed tables that are being freed may be enough.
                Choice::Nothing if engine.keyspace.discards().pending() > 0 => break Room::Running,
                Choice::Nothing => break Room::None,
                Choice::Later => break Room::Running,
                Choice::Key(victim) => {
                    freed += self.evict(global, &wait_budget, policy, victim).unwrap_or(0)
                }
            }
            choices += 1;
            // Other threads may evict too.
            let looks = choices.is_multiple_of(BETWEEN_LOOKS);
            if freed >= wanted || looks && usage::of(engine, config).to_evict == 0 {
                break Room::Enough;
            }
            if looks && elapsed() > limit {
                break Room::Running;
            }
        };
        engine.observed.note_delay("eviction-cycle", elapsed(), config, now);
        (room, freed)
    }

    /// Evicts a key, if it is still as good a choice as it was. Returns the bytes that this frees.
    #[inline]
    fn evict(
        self,
        global: &mut SharedGuard<'_>,
        wait_budget: &WaitBudget,
        policy: Policy,
        victim: Victim,
    ) -> Option<u64> {
        let engine = self.engine;
        let slot = victim.at.slot();
        let mut guard = global.lock_within(slot, wait_budget).ok()?;
        let is_marked = guard.is_marked();
        let found = guard.find_sampled(victim.at)?;
        let entry = found.entry();
        if !policy.still_wants(victim, &entry, self.now)
            || engine.keyspace.is_hidden(slot)
            || engine.transactions.holds(slot, entry.key())
        {
            return None;
        }
        self.notify(victim.at.db(), slot, entry.key());
        let is_indexed = engine.search.is_used()
            && victim.at.db() == 0
            && may_be_indexed(entry.kind())
            && engine.keyspace.feed().is_wanted(slot, entry.key());
        let in_indexes = if is_indexed { engine.search.note_eviction() } else { 0 };
        let bytes = found.evict();
        if is_marked {
            let mut news = Vec::new();
            expire::settle_apart(engine, &mut guard, &mut news);
            drop(guard);
            engine.serve_news(global, self.thread, self.now, news);
        } else {
            drop(guard);
        }
        Some(bytes as u64 + in_indexes)
    }

    /// Counts an evicted key, and tells replicas and subscribers. Its slot is locked.
    fn notify(self, db: usize, slot: Slot, key: &[u8]) {
        let Cycle { engine, config, .. } = self;
        engine.stats.thread(self.thread).bump(|stats| &stats.evicted, 1);
        // A replica's replication log is its primary's.
        if engine.mode().intersects(Mode::REPLICA) {
            engine.keys.replica.note_change();
        } else if engine.log.is_active() {
            let command = [deletion(config.memory.lazyfree_lazy_eviction), key];
            engine.log.append_command(db as u32, &command);
            engine.waits.slot_offsets.note_change(slot);
        }
        let notifier = Notifier::new(config.observe.notify_keyspace_events, &engine.push.events);
        notifier.happened(db, EventClass::Evicted, "evicted", key);
    }
}

/// The time that one attempt may take, microseconds, by `maxmemory-eviction-tenacity` (0 to 100):
/// half a millisecond at 10, from there 15 % more with each step, without limit at 100.
fn time_limit(tenacity: u32) -> u64 {
    match tenacity {
        0..=10 => 50 * u64::from(tenacity),
        11..=99 => (500.0 * 1.15f64.powi(tenacity as i32 - 10)) as u64,
        _ => u64::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::evict::Eviction;

    #[test]
    fn tenacity_grants_time() {
        let granted: Vec<_> = [0, 1, 10, 11, 50, 99].into_iter().map(time_limit).collect();
        assert_eq!(granted[..4], [0, 50, 500, 575]);
        assert!((100_000..200_000).contains(&granted[4]), "a tenth of a second");
        assert!((110_000_000..150_000_000).contains(&granted[5]), "two minutes");
        assert_eq!(time_limit(100), u64::MAX);
    }

    #[test]
    fn time_without_memory_is_counted() {
        let eviction = Eviction::new(1);
        eviction.note(Room::Enough, Millis(5));
        eviction.note(Room::None, Millis(1000));
        eviction.note(Room::Running, Millis(1200));
        assert_eq!(eviction.exceeded_ms(Millis(1500)), (500, 500));
        eviction.note(Room::Enough, Millis(1700));
        assert_eq!(eviction.exceeded_ms(Millis(9000)), (700, 0));
        eviction.reset();
        assert_eq!(eviction.exceeded_ms(Millis(9000)), (0, 0));
    }
}
