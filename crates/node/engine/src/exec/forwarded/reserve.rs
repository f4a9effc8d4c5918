//! The intent for a batch of a pipeline.
//!
//! It covers the first calls that have the same results together as one by one. A call ends the
//! batch if it would be refused, if its key is in use or moving, or if a blocked client would have
//! to be served before the next call. So does a slow call, since the clock stands still in a batch.
//! Nothing waits here, so all shards can be asked at once.

use super::copies::SAMPLES;
use super::lock::acquire;
use super::placement::Used;
use super::{Served, Serving};
use crate::exec::admission;
use crate::keys::db::{Db, Key};
use tessera_collections::{AnyCollection, Hash, List};
use tessera_peer::Returns;
use tessera_peer::wire::{Call, LARGE_REPLY, Lock, Response};
use tessera_slot::SlotState;
use tessera_store::Entry;
use tessera_table::{Args, Flags};

/// A collection with more elements is not measured, and counts as too large.
const MOST_ELEMENTS: usize = 512;
/// The bytes of a reply for each element, beyond the element's memory.
const FRAMING: usize = 32;
/// The bytes of values that the calls of a batch may go through.
const MOST_WORK: usize = 1 << 20;
/// Slots share so many counters of the bytes that a batch adds.
const COUNTERS: usize = 512;

/// A call that the client may make now.
struct Admitted<'c> {
    args: Args<'c>,
    returns: Returns,
    /// Its time does not depend on the size of its values.
    is_brief: bool,
    is_read: bool,
    /// The end of its keys among those of all calls.
    end: usize,
}

impl Serving<'_, '_, '_> {
    /// Takes an intent for the first calls, and responds with their number.
    pub(super) fn reserve(&mut self, lock: &Lock, calls: &[Call], room: usize) -> Served {
        let engine = self.engine;
        self.check_role(lock.is_exclusive)?;
        if lock.is_exclusive {
            self.check_cut()?;
        }
        let mut used = Used { writes: lock.is_exclusive, ..Used::default() };
        let admitted: Vec<_> = calls.iter().map_while(|call| self.admit(call, &mut used)).collect();
        engine.begin_intents();
        let count = self.with_keys(&used, |db, session| {
            let keys = used.keys.iter().take_while(|(index, key)| {
                let guard = db.locks.guard(key.hash.slot());
                guard.state() == SlotState::Served
                    && !(used.writes && guard.waiters_before(*index, key.bytes, None) > 0)
            });
            let free = engine
                .transactions
                .count_free(keys.map(|(_, key)| (key.hash.slot(), key.bytes)), used.writes);
            let admitted = &admitted[..admitted.partition_point(|call| call.end <= free)];
            let count = count_fitting(db, &used, admitted, room);
            if let Some(last) = admitted[..count].last() {
                let keys = used.keys[..last.end].to_vec();
                let held = Used { keys, writes: used.writes, ..Used::default() };
                acquire(engine, db, session, lock, &held)?;
            }
            Ok(count)
        })?;
        // A shard that cannot commit must look slow now, before other shards depend on it.
        self.depend_on_all();
        Ok(Response::Count(count as u64))
    }

    /// Adds the keys of a call that may run in a batch. A refusal is not recorded here, since the
    /// call then runs on its own.
    fn admit<'c>(&mut self, call: &'c Call, used: &mut Used<'c>) -> Option<Admitted<'c>> {
        let entry @ (command, index) = self.entry_of(call).ok()?;
        let returns = Returns::of(index)?;
        let args = call.args();
        self.session.db = call.db as usize;
        if !admission::admits(self.engine, self.session, entry, args, self.iteration) {
            return None;
        }
        self.check_calls(std::slice::from_ref(call)).ok()?;
        used.add(self.engine, command, args, call.db as usize);
        let is_brief = command.flags.contains(Flags::BRIEF);
        let is_read = command.flags.contains(Flags::READONLY);
        Some(Admitted { args, returns, is_brief, is_read, end: used.keys.len() })
    }
}

/// The number of calls up to the first whose reply may exhaust `room` bytes, inclusive. They
/// end before one that would take too long, and before a read that may need room for its reply.
fn count_fitting(
    db: &mut Db<'_, '_>,
    used: &Used<'_>,
    calls: &[Admitted<'_>],
    mut room: usize,
) -> usize {
    // A reply may also contain the arguments of earlier calls.
    let mut added = [0; COUNTERS];
    let (mut start, mut work) = (0, 0);
    for (position, call) in calls.iter().enumerate() {
        for &(index, key) in &used.keys[start..call.end] {
            db.index = index;
            let added = &mut added[key.hash.slot().index() % COUNTERS];
            let bytes = reply_bytes(db, key, call, *added);
            if call.is_read && bytes > LARGE_REPLY && is_large(db, key) {
                return position;
            }
            room = room.saturating_sub(bytes);
            if used.writes {
                *added += call.args.bytes();
            }
            if !call.is_brief && call.returns == Returns::Nothing {
                work += db.peek_due(key).map_or(0, |found| work_bytes(&found.entry()));
            }
        }
        if work > MOST_WORK {
            return position;
        }
        if room == 0 {
            return position + 1;
        }
        start = call.end;
    }
    calls.len()
}

/// About the most bytes of a key's value in a call's reply, after `added` bytes were written.
fn reply_bytes(db: &mut Db<'_, '_>, key: Key<'_>, call: &Admitted<'_>, added: usize) -> usize {
    let args = call.args;
    let has_get = || (3..args.len()).any(|at| args.is(at, "get"));
    if call.returns == Returns::Nothing || call.returns == Returns::OldValue && !has_get() {
        return 0;
    }
    let as_of = db.field_time();
    let found = db.peek_due(key);
    if call.returns == Returns::Fields {
        let hash = found.as_ref().and_then(|found| found.collection::<Hash>());
        let stored = |field| Some(hash.as_ref()?.get(field, as_of)?.text_len());
        return args.from(2).map(|field| stored(field).unwrap_or(0) + added).sum();
    }
    let Some(found) = found else { return added };
    // After an earlier call on the list, any element may be at its end.
    if call.returns == Returns::End
        && args.len() == 2
        && added == 0
        && let Some(list) = found.collection::<List>()
    {
        return [0, -1].into_iter().filter_map(|end| list.with(end, |it| it.text_len())).sum();
    }
    value_bytes(&found.entry()).saturating_add(added)
}

fn is_large(db: &mut Db<'_, '_>, key: Key<'_>) -> bool {
    db.peek_due(key).is_some_and(|found| found.entry().memory(SAMPLES) > LARGE_REPLY)
}

/// About the bytes that a command goes through if it looks at a whole value.
fn work_bytes(entry: &Entry) -> usize {
    entry.any_collection().as_deref().map_or_else(|| entry.memory(0), |any| any.len() * FRAMING)
}

fn value_bytes(entry: &Entry) -> usize {
    match entry.any_collection().as_deref() {
        None => entry.memory(0),
        // These commands reply WRONGTYPE.
        Some(AnyCollection::Stream(_) | AnyCollection::Module(_)) => 0,
        // Its nodes may be compressed.
        Some(AnyCollection::List(List::Quick(_))) => usize::MAX,
        Some(any) if any.len() > MOST_ELEMENTS => usize::MAX,
        Some(any) => any.memory(0) + any.len() * FRAMING,
    }
}
