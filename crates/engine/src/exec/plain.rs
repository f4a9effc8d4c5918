//! A short way for the most common commands: GET and SET without options, which nobody observes.
//!
//! It does what `Engine::run` and the handlers do in that case, without building their contexts.
//! Every other case is left to them, before anything has changed.

use super::execute::count_call;
use super::redirect::{GUARDED, UNUSUAL};
use crate::keys::db::{Locks, store};
use crate::table::command::Flags;
use crate::{Args, Engine, Iteration, Mode, Outcome, Prepared, Session};
use std::sync::atomic::Ordering::Relaxed;
use tessera_resp::Reply;
use tessera_slot::SlotState;
use tessera_store::{Found, Lookup, SharedGuard, StringRef};

/// A string of so many bytes is shared with its reply, not copied.
pub(crate) const SHARED_FROM: usize = 4000;

/// The modes in which every command takes the general way.
const OBSERVED: Mode = UNUSUAL.union(Mode::MONITORED);

/// Answers a command that was admitted. `None`: it has to take the general way.
#[inline(always)]
pub(super) fn answer(
    engine: &Engine,
    global: &mut SharedGuard<'_>,
    iteration: &Iteration<'_>,
    session: &mut Session,
    (prepared, args): (Prepared, Args<'_>),
    reply: &mut Reply,
) -> Option<()> {
    let (hash, config) = (prepared.first?, iteration.config);
    let is_write = match (prepared.command?.name, args.len()) {
        ("get", 2) => false,
        ("set", 3) => true,
        _ => return None,
    };
    if session.has_tracking()
        || config.cluster.slot_stats_enabled.is_on()
        || !config.observe.notify_keyspace_events.is_empty()
    {
        return None;
    }
    let mut guard = global.try_lock(hash.slot())?;
    let mode = engine.mode();
    if mode.intersects(OBSERVED.union(Mode::INTENTS))
        && (mode.intersects(OBSERVED) || engine.transactions.may_be_in(hash.slot()))
        || mode.intersects(GUARDED) && guard.state() != SlotState::Served
        || is_write && (guard.is_marked() || session.is_primary || mode.intersects(Mode::REPLICA))
    {
        return None;
    }
    let stats = engine.stats.thread(iteration.thread);
    match guard.lookup(session.db, args.at(1), hash) {
        Lookup::Found(found) if found.expiry().is_some_and(|at| at <= iteration.now) => {
            return None;
        }
        lookup if is_write => {
            store(lookup, args.string(2), None, engine.keyspace.fresh_access(iteration.now));
            stats.bump(|stats| &stats.dirty, 1);
            if engine.log.is_active() {
                engine.append_words(session.db as u32, &[0, 1, 2].map(|at| args.at(at)), args);
            }
            reply.ok();
        }
        Lookup::Found(found) => {
            read(engine, found, iteration, session, reply)?;
            stats.bump(|stats| &stats.hits, 1);
        }
        Lookup::Vacant(_) => {
            reply.null();
            stats.bump(|stats| &stats.misses, 1);
        }
    }
    session.info.activity.last_command.store(prepared.index as usize + 1, Relaxed);
    count_call(&stats.by_command[prepared.index as usize], session, Outcome::Next);
    if engine.log.is_active() {
        session.last_write = engine.log.offset();
    }
    if mode.intersects(Mode::DURABLE.union(Mode::IN_SYNC)) {
        let flags = if is_write { Flags::WRITE } else { Flags::READONLY };
        engine.note_dependence(&mut Locks::One(guard), session, flags, is_write);
    }
    Some(())
}

/// Replies with a small string. `None`: the value is something else.
#[inline(always)]
fn read(
    engine: &Engine,
    mut found: Found<'_, '_>,
    iteration: &Iteration<'_>,
    session: &Session,
    reply: &mut Reply,
) -> Option<()> {
    match found.string()? {
        StringRef::Bytes(bytes) if bytes.len() >= SHARED_FROM => return None,
        StringRef::Bytes(bytes) => reply.bulk(bytes),
        StringRef::Integer(number) => reply.bulk_integer(number),
    }
    if !session.no_touch && iteration.config.memory.maxmemory_policy.counts_reads() {
        found.touch(engine.keyspace.fresh_access(iteration.now));
    }
    Some(())
}
