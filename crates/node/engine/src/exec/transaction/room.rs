//! The working memory for a transaction's replies.
//!
//! Once a transaction runs, its reads get their memory by force. A refused read would lose data if
//! a later command deletes what it has read. So a transaction waits beforehand, while the budget is
//! overrun, if its replies may be large.
//!
//! A forwarded transaction runs under an undo log if its replies may be large and its coordinator
//! has no room for them. It is rolled back if they are.

use super::{Queued, Transaction};
use crate::exec::execute::Refusal;
use crate::script::undo;
use crate::{Db, Engine, Park, Session};
use tessera_collections::Kind;
use tessera_peer::wire::{Detour, LARGE_REPLY};
use tessera_resp::Reply;
use tessera_slot::Slot;
use tessera_store::Busy;
use tessera_table::{Fail, Flags, Keys};

/// A transaction that reads fewer bytes of values never waits.
const SMALL: usize = 64 << 10;
/// The elements from which the size of a value is estimated.
const SAMPLES: usize = 5;

/// Lets a transaction begin whose slots are locked.
#[inline]
pub(super) fn admit(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &Session,
    transaction: &Transaction,
    reply: &mut Reply,
) -> Result<(), Refusal> {
    let may_wait = session.remote.is_none() && !session.is_primary;
    if !(engine.budget.is_overrun() && may_wait) || read_bytes(db, transaction) < SMALL {
        return Ok(());
    }
    match reply.room.take_patience() {
        true => Err(Refusal::Wait(Park::Memory { since: db.now })),
        false => Err(super::discarded(&Fail::AwaitsMemory).into()),
    }
}

/// Begins an undo log, if [`check_replies`] may need one.
#[inline]
pub(super) fn make_tentative(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &Session,
    transaction: &Transaction,
) {
    let has_keys =
        |it: &Queued| it.command.keys.positions(it.args()).is_ok_and(|at| !at.is_empty());
    let is_covered = |it: &Queued| {
        it.can_be_undone() && (!it.command.flags.contains(Flags::WRITE) || has_keys(it))
    };
    if session.remote.as_ref().is_some_and(|remote| remote.lacks_room())
        && db.undo.is_none()
        && read_bytes(db, transaction) >= SMALL
        && transaction.queue.iter().all(is_covered)
    {
        undo::begin(engine, db, session);
    }
}

/// Fails if a transaction is to be rolled back because its replies have so many bytes.
#[inline]
pub(super) fn check_replies(
    db: &Db<'_, '_>,
    session: &mut Session,
    bytes: usize,
) -> Result<(), Busy> {
    match &mut session.remote {
        Some(remote) if bytes > LARGE_REPLY && db.undo.is_some() && remote.lacks_room() => {
            remote.detour = Some(Detour::NeedsRoom(bytes as u64));
            Err(Busy::slot(Slot::MIN))
        }
        _ => Ok(()),
    }
}

/// An estimate of the most bytes that its commands read.
#[cold]
fn read_bytes(db: &mut Db<'_, '_>, transaction: &Transaction) -> usize {
    transaction.queue.iter().fold(0, |sum, it| sum.saturating_add(read_by(db, it)))
}

fn read_by(db: &mut Db<'_, '_>, queued: &Queued) -> usize {
    let (command, args) = (queued.command, queued.args());
    let is_fast = command.flags.contains(Flags::FAST);
    if !(command.flags.contains(Flags::READONLY) || command.role.is_script()) {
        return 0;
    }
    if matches!(command.keys, Keys::None) {
        return if is_fast { 0 } else { SMALL };
    }
    let mut bytes = 0;
    for at in command.keys.positions(args).unwrap_or_default() {
        let hash = db.keyspace.locate(args.at(at));
        if db.locks.covers(hash.slot())
            && let Some(entry) = db.locks.guard(hash.slot()).entry(db.index, args.at(at), hash)
            // A fast command reads little of a collection.
            && (!is_fast || entry.kind() == Kind::String)
        {
            bytes += entry.memory(SAMPLES);
        }
    }
    bytes
}
