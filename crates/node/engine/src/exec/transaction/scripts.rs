//! Transactions with scripts, which may use keys that they do not declare (`script/reach.rs`).
//!
//! One undo log spans all commands of such a transaction. If a command cannot go on, all are rolled
//! back and EXEC runs again later. It then takes the write token before its first command, as does
//! a transaction that could not be undone.

use super::{Queued, Transaction};
use crate::Mode;
use crate::keys::db::Locks;
use crate::script::{Reach, ReachingGuard, reach, undo};
use crate::wait::blocking::After;
use crate::{Db, Engine, Session};
use tessera_peer::wire::{Detour, TOO_MANY_BYTES};
use tessera_store::Busy;
use tessera_table::{ChannelUse, Flags, Group, Keys, Role};

/// The part of a session that commands under an undo log may change.
#[derive(Clone, Copy)]
pub(super) struct Savepoint {
    db: usize,
}

impl Savepoint {
    pub(super) fn of(session: &Session) -> Savepoint {
        Savepoint { db: session.db }
    }
}

impl Queued {
    /// Whether an undo log and a [`Savepoint`] cover all effects of the command.
    pub(super) fn can_be_undone(&self) -> bool {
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

/// Begins an undo log or takes the write token, if the transaction has a script.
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
    let Some(reach) = scripts.map(reach_of).max() else { return Ok(None) };
    let tries_log =
        reach == Reach::Unknown || reach == Reach::Slots && engine.mode().intersects(Mode::CLUSTER);
    let may_undo = session.remote.is_some()
        || tries_log && transaction.queue.iter().all(Queued::can_be_undone);
    if session.is_primary || may_undo && undo::begin(engine, db, session) {
        return Ok(None);
    }
    let slot = db.hashes.first().map(|hash| hash.slot());
    reach::admit_reach(engine, db, slot).map(Some)
}

/// Locks the slots to which the values of a transaction's keys link, while it can still give way.
///
/// # Errors
/// The obstacle. EXEC runs again later.
pub(super) fn lock_linked(
    db: &mut Db<'_, '_>,
    session: &Session,
    transaction: &Transaction,
    mode: Mode,
) -> Result<(), Busy> {
    if !transaction.flags().contains(Flags::FOLLOWS_LINKS)
        || mode.intersects(Mode::CLUSTER)
        || session.is_primary
        || matches!(db.locks, Locks::All(_))
    {
        return Ok(());
    }
    for queued in transaction.calls().filter(|it| it.command.flags.contains(Flags::FOLLOWS_LINKS)) {
        for slot in db.linked_slots(queued.command, queued.args()) {
            if !db.locks.covers(slot) {
                db.locks.extend(db.keyspace, slot)?;
            }
        }
    }
    Ok(())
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
    queued: &Queued,
) -> Result<bool, Busy> {
    // A script checks its commands one by one.
    if queued.command.role.is_script() {
        return Ok(db.undo.is_some());
    }
    // The request limits the size of the other commands.
    if db.undo.is_none() || undo::covers(db, queued.command) {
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
    session.db = savepoint.db;
    session.is_shown_to_monitors = false;
    for (key, watched) in &mut session.watched {
        engine.settle_slot(db, key.hash.slot(), false, &mut after.ready);
        *watched = watched.renewed(db.locks.guard(key.hash.slot()), key, db.now);
    }
}
