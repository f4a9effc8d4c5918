//! The keys of the requests that run next, and prefetching them.

use crate::{Engine, Prepared};
use tessera_store::{KeyHash, MemberHash};
use tessera_table::{Args, Keys, range_end};

/// The different first keys that are prefetched together: enough to hide the latency of memory, few
/// enough for the first-level cache.
const MOST_FIRST_KEYS: usize = 32;
/// The same for all keys, with repetitions.
const MOST_KEYS: usize = 128;

/// The place of one request's keys in a [`Lookahead`].
#[derive(Clone, Copy, Debug)]
pub struct KeyRange {
    start: u32,
    end: u32,
}

/// The keys of a batch of requests.
#[derive(Default)]
pub struct Lookahead {
    /// The requests, except those that repeat the key before them.
    first_keys: usize,
    keys: Vec<KeyHash>,
    /// The values of which parts are still to be prefetched.
    values: Vec<(KeyHash, MemberHash)>,
}

impl Lookahead {
    /// Forgets all requests.
    #[inline]
    pub fn clear(&mut self) {
        self.first_keys = 0;
        self.keys.clear();
        self.values.clear();
    }

    /// Whether the requests should run before more are added.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.first_keys >= MOST_FIRST_KEYS || self.keys.len() >= MOST_KEYS
    }

    /// Adds a request. `None`: it cannot run in a [`Pipeline`](crate::Pipeline), and only its first
    /// key is prefetched.
    #[inline(always)]
    pub fn add(
        &mut self,
        engine: &Engine,
        prepared: &Prepared,
        args: Args<'_>,
    ) -> Option<KeyRange> {
        self.first_keys +=
            usize::from(prepared.first.is_none_or(|it| Some(&it) != self.keys.last()));
        let first = prepared.first?;
        let start = self.keys.len() as u32;
        self.keys.push(first);
        self.values.extend(prepared.member.map(|member| (first, member)));
        let command = prepared.pipelined(args)?;
        if !command.keys.is_one() {
            self.keys.extend(further_keys(engine, command.keys, args));
        }
        Some(KeyRange { start, end: self.keys.len() as u32 })
    }

    /// The keys of a request.
    #[inline]
    pub fn keys(&self, range: KeyRange) -> &[KeyHash] {
        &self.keys[range.start as usize..range.end as usize]
    }

    /// Makes passes over the keys, each of which asks for what the next one needs: three for the
    /// entries, and more for those values that are not in their entries.
    pub fn prefetch(&mut self, engine: &Engine) {
        if self.keys.len() < 2 {
            return;
        }
        engine.keyspace.prefetch_entries(&self.keys);
        self.values.dedup();
        for step in 0.. {
            self.values.retain(|&(key, member)| engine.keyspace.prefetch_value(key, step, member));
            if self.values.is_empty() {
                break;
            }
        }
    }
}

/// The keys after the first, of a request that fits its command's arity.
pub(super) fn further_keys<'a>(
    engine: &'a Engine,
    keys: Keys,
    args: Args<'a>,
) -> impl Iterator<Item = KeyHash> + 'a {
    let Keys::Range { first, last, step } = keys else { panic!("a command with a range of keys") };
    let positions = first + step..range_end(last, args.len()) + 1;
    positions.step_by(step).map(move |at| engine.keyspace.locate(args.at(at)))
}
