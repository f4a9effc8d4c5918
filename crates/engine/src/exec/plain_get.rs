//! A short way for the most common command: GET of a small string, which nobody observes.
//!
//! It does what `Engine::run` and the handler do in that case, without building their contexts.
//! Every other case is left to them, before anything has changed.

use super::execute::count_call;
use super::redirect::{GUARDED, UNUSUAL};
use crate::keys::db::Locks;
use crate::table::command::Flags;
use crate::{Args, Engine, Iteration, Mode, Outcome, Prepared, Session};
use std::sync::atomic::Ordering::Relaxed;
use tessera_resp::Reply;
use tessera_slot::SlotState;
use tessera_store::{Lookup, SharedGuard, StringRef};

/// A string of so many bytes is shared with its reply, not copied.
pub(crate) const SHARED_FROM: usize = 4000;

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
    if prepared.command?.name != "get"
        || session.has_tracking()
        || config.cluster.slot_stats_enabled.is_on()
        || !config.observe.notify_keyspace_events.is_empty()
    {
        return None;
    }
    let mut guard = global.try_lock(hash.slot())?;
    let mode = engine.mode();
    if mode.intersects(UNUSUAL.union(Mode::MONITORED))
        || mode.intersects(GUARDED) && guard.state() != SlotState::Served
    {
        return None;
    }
    let stats = engine.stats.thread(iteration.thread);
    if let Lookup::Found(mut found) = guard.lookup(session.db, args.at(1), hash) {
        match found.string().filter(|_| found.expiry().is_none_or(|at| at > iteration.now))? {
            StringRef::Bytes(bytes) if bytes.len() >= SHARED_FROM => return None,
            StringRef::Bytes(bytes) => reply.bulk(bytes),
            StringRef::Integer(number) => reply.bulk_integer(number),
        }
        if !session.no_touch && config.memory.maxmemory_policy.counts_reads() {
            found.touch(engine.keyspace.fresh_access(iteration.now));
        }
        stats.bump(|stats| &stats.hits, 1);
    } else {
        reply.null();
        stats.bump(|stats| &stats.misses, 1);
    }
    session.info.activity.last_command.store(prepared.index as usize + 1, Relaxed);
    count_call(&stats.by_command[prepared.index as usize], session, Outcome::Next);
    if engine.log.is_active() {
        session.last_write = engine.log.offset();
    }
    if mode.intersects(Mode::DURABLE.union(Mode::IN_SYNC)) {
        engine.note_dependence(&mut Locks::One(guard), session, Flags::READONLY, false);
    }
    Some(())
}
