//! Transactions with scripts that may use keys which they do not declare (`script/reach.rs`).
//!
//! Such a transaction takes the write token before its first command. If the write token is taken,
//! one undo log spans all its commands instead. If a command cannot go on, all are rolled back and
//! EXEC runs again later.

use super::{Queued, Transaction};
use crate::keys::db::Locks;
use crate::peer::wire::{Detour, TOO_MANY_BYTES};
use crate::script::{Reach, ReachingGuard, reach, undo};
use crate::table::command::{ChannelUse, Flags, Group, Keys, Role};
use crate::wait::blocking::After;
use crate::{Db, Engine, Session};
use tessera_config::Config;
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

/// Takes the write token, or begins an undo log, if a script of the transaction needs that.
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
        undo::begin(engine, db, session);
        return Ok(None);
    }
    let slot = db.hashes.first().map(|hash| hash.slot());
    reach::admit_reach(engine, reach, db, slot).or_else(|busy| {
        if reach != Reach::Unknown || !transaction.queue.iter().all(Queued::can_be_undone) {
            return Err(busy);
        }
        if undo::begin(engine, db, session) { Ok(None) } else { Err(busy) }
    })
}

/// Checks a command against the undo log, if there is one. True: the command may ask to wait.
///
/// # Errors
/// The obstacle. The transaction must be rolled back.
#[inline]
pub(super) fn admit_queued(
    engine: &Engine,
    db: &Db<'_, '_>,
    session: &mut Session,
    config: &Config,
    queued: &Queued,
) -> Result<bool, Busy> {
    // A script checks its commands one by one.
    if queued.command.role.is_script() {
        return Ok(db.undo.is_some());
    }
    if undo::admits(db, session, config, queued.command) {
        return Ok(false);
    }
    if let Some(remote) = &mut session.remote {
        remote.leave(Detour::Refused(TOO_MANY_BYTES.to_owned()));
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
    undo::roll_back(db, session);
    (session.db, session.lacks_memory) = (savepoint.db, savepoint.lacks_memory);
    session.is_shown_to_monitors = false;
    for (key, watched) in &mut session.watched {
        engine.settle_slot(db, key.hash.slot(), false, &mut after.ready);
        *watched = watched.renewed(db.locks.guard(key.hash.slot()), key, db.now);
    }
}
