//! Transactions with scripts that may use keys which they do not declare (`script/reach.rs`).
//!
//! Such a transaction takes the write token before its first command. If the write token is taken,
//! one undo log spans all its commands instead. The session has the log, and lends it to each
//! script. If a command cannot go on, all are rolled back and EXEC runs again later.

use super::{Queued, Transaction};
use crate::keys::db::Locks;
use crate::peer::wire::{Detour, TOO_MANY_BYTES};
use crate::script::{Reach, ReachingGuard, UndoLog, reach};
use crate::table::command::{ChannelUse, Flags, Group, Keys, Role};
use crate::wait::blocking::After;
use crate::{Db, Engine, Session};
use tessera_store::Busy;

/// The part of a session that commands under an undo log may change.
#[derive(Clone, Copy)]
pub(super) struct Savepoint {
    db: usize,
    lacks_memory: bool,
}

impl Savepoint {
    pub(super) fn of(session: &Session) -> Savepoint {
        Savepoint { db: session.db, lacks_memory: session.lacks_memory }
    }
}

impl Queued {
    /// Whether an undo log and a [`Savepoint`] cover all effects of the command.
    fn can_be_undone(&self) -> bool {
        let command = self.command;
        match command.group {
            Group::PubSub => command.channels == ChannelUse::Publish,
            Group::Connection => matches!(command.name, "ping" | "echo" | "select"),
            _ => {
                !matches!(command.keys, Keys::None)
                    && !command.flags.intersects(Flags::ADMIN.union(Flags::WALKS))
                    && command.role != Role::Migrate
            }
        }
    }
}

/// Takes the write token, or gives the session an undo log, if a script of the transaction
/// needs that.
///
/// # Errors
/// The obstacle. EXEC runs again later.
pub(super) fn admit_scripts<'e>(
    engine: &'e Engine,
    db: &mut Db<'_, '_>,
    session: &mut Session,
    transaction: &Transaction,
) -> Result<Option<ReachingGuard<'e>>, Busy> {
    let runs_here = |queued: &&Queued| !matches!(queued.source, super::Source::Replied(_));
    let scripts =
        transaction.queue.iter().filter(|it| it.command.role.is_script()).filter(runs_here);
    let reach_of = |queued: &Queued| match db.locks {
        Locks::All(_) => Reach::Everything,
        _ => reach::script_reach(engine, queued.command, queued.args()),
    };
    let reach = scripts.map(reach_of).max().unwrap_or(Reach::Declared);
    if reach == Reach::Declared || session.is_primary {
        return Ok(None);
    }
    if session.remote.is_some() {
        session.undo = UndoLog::begin(engine, db, session);
        return Ok(None);
    }
    let slot = db.hashes.first().map(|hash| hash.slot());
    reach::admit_reach(engine, reach, db, slot).or_else(|busy| {
        if reach != Reach::Unknown || !transaction.queue.iter().all(Queued::can_be_undone) {
            return Err(busy);
        }
        session.undo = Some(UndoLog::begin(engine, db, session).ok_or(busy)?);
        Ok(None)
    })
}

/// Prepares the undo log for a command, if there is one. True: the command may ask to wait.
///
/// # Errors
/// The obstacle. The transaction must be rolled back.
#[inline]
pub(super) fn cover_queued(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &mut Session,
    queued: &Queued,
) -> Result<bool, Busy> {
    let Some(undo) = &mut session.undo else { return Ok(false) };
    // A script covers its commands one by one.
    let is_script = queued.command.role.is_script();
    let is_covered = match &mut session.remote {
        _ if is_script => true,
        Some(remote) => {
            let covered = undo.cover_within_limit(db, queued.command, queued.args());
            covered.map_err(|_| remote.leave(Detour::Refused(TOO_MANY_BYTES.to_owned()))).is_ok()
        }
        None => undo.cover(engine, db, queued.command, queued.args()),
    };
    if is_covered {
        return Ok(is_script);
    }
    Err(reach::busy_token(engine, db.hashes.first().map(|hash| hash.slot())))
}

/// Undoes the commands that have run. The client still watches its keys.
#[cold]
pub(super) fn roll_back(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &mut Session,
    savepoint: Savepoint,
    after: &mut After,
) {
    let undo = session.undo.take().expect("only commands under an undo log are stopped");
    undo.roll_back(db, session);
    (session.db, session.lacks_memory) = (savepoint.db, savepoint.lacks_memory);
    session.is_shown_to_monitors = false;
    for (key, watched) in &mut session.watched {
        engine.settle_slot(db, key.hash.slot(), false, &mut after.ready);
        *watched = watched.renewed(db.locks.guard(key.hash.slot()), key, db.now);
    }
}
