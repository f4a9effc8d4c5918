//! The choice of the keys to evict.
//!
//! Keys are sampled a few hundred at a time, and the best one in `maxmemory-samples` is evicted.
//! The next best remain candidates, which evens out lucky and unlucky samples.

use crate::{Engine, Mode};
use std::cmp::Reverse;
use tessera_config::table::memory::{MaxmemoryPolicy, Memory};
use tessera_slot::Millis;
use tessera_store::{Among, Entry, Lfu, Sampled, SharedGuard, Survey, WaitBudget, last_use};

/// Candidates that are kept for comparison with the next sample.
const CARRIED: usize = 32;
/// How old a survey of the slots may be, ms.
const SURVEY_AGE: u64 = 1000;
/// A survey with so many runs has met keys in most slots, and few new keys lie outside it.
const DENSE_RUNS: usize = tessera_slot::SLOT_COUNT * 7 / 8;
/// Samples without a key after which the slots are surveyed again, this time exactly.
const SAMPLES_IN_VAIN: u32 = 4;

/// By what keys are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum By {
    Idleness,
    Frequency,
    Expiry,
    Chance,
}

/// The policy, by `maxmemory-policy` and `maxmemory-samples`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Policy {
    among: Among,
    by: By,
    samples: usize,
    lfu: Option<Lfu>,
}

impl Policy {
    /// `None`: nothing is evicted.
    pub(super) fn of(memory: &Memory, lfu: Option<Lfu>) -> Option<Policy> {
        let (among, by) = match memory.eviction() {
            MaxmemoryPolicy::Noeviction => return None,
            MaxmemoryPolicy::AllkeysLru | MaxmemoryPolicy::AllkeysLrm => (Among::All, By::Idleness),
            MaxmemoryPolicy::AllkeysLfu => (Among::All, By::Frequency),
            MaxmemoryPolicy::AllkeysRandom => (Among::All, By::Chance),
            MaxmemoryPolicy::VolatileLru | MaxmemoryPolicy::VolatileLrm => {
                (Among::Expiring, By::Idleness)
            }
            MaxmemoryPolicy::VolatileLfu => (Among::Expiring, By::Frequency),
            MaxmemoryPolicy::VolatileRandom => (Among::Expiring, By::Chance),
            MaxmemoryPolicy::VolatileTtl => (Among::Expiring, By::Expiry),
        };
        let samples = if by == By::Chance { 1 } else { memory.maxmemory_samples as usize };
        Some(Policy { among, by, samples, lfu })
    }

    /// The lower a key's rank, the sooner it is evicted.
    #[inline]
    fn rank(self, entry: &Entry, now: Millis) -> u64 {
        match self.by {
            By::Idleness => last_use(entry.access(), now),
            By::Frequency => self.lfu.map_or(0, |lfu| lfu.frequency(entry.access(), now).into()),
            By::Expiry => entry.expiry().map_or(u64::MAX, |at| at.0),
            By::Chance => 0,
        }
    }

    /// Whether a candidate is still one, and as good as it was: it may have been used since.
    #[inline]
    pub(super) fn still_wants(self, victim: Victim, entry: &Entry, now: Millis) -> bool {
        let may_go = self.among == Among::All || entry.expiry().is_some();
        may_go && self.rank(entry, now) <= victim.rank
    }
}

/// A key that may be evicted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Victim {
    pub(super) at: Sampled,
    rank: u64,
}

/// The result of a search for a key to evict.
#[derive(Debug)]
pub(super) enum Choice {
    /// This key.
    Key(Victim),
    /// There is no key that the policy allows.
    Nothing,
    /// There may be such keys, but they are locked or the samples have met none.
    Later,
}

/// A thread's best candidates, and where to sample.
#[derive(Default)]
pub(super) struct Pool {
    policy: Option<Policy>,
    survey: Survey,
    surveyed_at: Millis,
    /// The keys chosen since the survey.
    chosen: usize,
    /// The best one is last.
    candidates: Vec<Victim>,
    /// Sampled keys that no choice has used up yet.
    credit: usize,
}

impl Pool {
    /// To be called before a series of choices.
    pub(super) fn begin(
        &mut self,
        engine: &Engine,
        global: &mut SharedGuard<'_>,
        policy: Policy,
        now: Millis,
    ) {
        let is_other = self.policy.replace(policy) != Some(policy);
        if is_other {
            self.survey.seed(engine.random());
        }
        // Few keys are soon replaced by keys in other slots, and only the popular ones remain.
        let runs = self.survey.runs();
        let is_outgrown = runs < DENSE_RUNS && self.chosen >= runs / 4;
        if is_other || is_outgrown || now.0.abs_diff(self.surveyed_at.0) >= SURVEY_AGE {
            self.survey.take(global, policy.among, false);
            self.surveyed_at = now;
            self.chosen = 0;
            self.candidates.clear();
            self.credit = 0;
        }
    }

    /// Takes the best candidate out, after sampling if that is due.
    #[inline]
    pub(super) fn choose(
        &mut self,
        engine: &Engine,
        global: &mut SharedGuard<'_>,
        now: Millis,
    ) -> Choice {
        let Some(policy) = self.policy else { return Choice::Nothing };
        if self.credit < policy.samples && !self.refill(engine, global, policy, now) {
            self.survey.take(global, policy.among, true);
            self.refill(engine, global, policy, now);
        }
        self.credit = self.credit.saturating_sub(policy.samples);
        self.chosen += 1;
        match self.candidates.pop() {
            Some(victim) => Choice::Key(victim),
            None if self.survey.is_empty() => Choice::Nothing,
            None => Choice::Later,
        }
    }

    /// Samples enough keys for a choice. False: too few were found.
    #[inline(never)]
    fn refill(
        &mut self,
        engine: &Engine,
        global: &mut SharedGuard<'_>,
        policy: Policy,
        now: Millis,
    ) -> bool {
        let wait_budget = WaitBudget::for_iteration();
        let has_intents = engine.mode().intersects(Mode::INTENTS);
        let mut in_vain = 0;
        while self.credit < policy.samples && in_vain < SAMPLES_IN_VAIN {
            let before = self.candidates.len();
            self.survey.sample(global, &wait_budget, |at, entry| {
                if !(has_intents && engine.transactions.holds(at.slot(), entry.key())) {
                    self.candidates.push(Victim { at, rank: policy.rank(entry, now) });
                }
            });
            self.credit += self.candidates.len() - before;
            in_vain += u32::from(self.candidates.len() == before);
        }
        let kept = self.credit / policy.samples + CARRIED;
        if self.candidates.len() > kept {
            self.candidates.select_nth_unstable_by_key(kept, |victim| victim.rank);
            self.candidates.truncate(kept);
        }
        self.candidates.sort_unstable_by_key(|victim| Reverse(victim.rank));
        self.credit >= policy.samples
    }
}
