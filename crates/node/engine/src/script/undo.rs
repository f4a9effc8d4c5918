//! The undo log of a script, or of a transaction with one, that runs without the write token
//! (`reach.rs`).
//!
//! Its writes are tentative (`keys/undo.rs`). Their slots stay locked, they are not in the log yet,
//! and messages and events wait in the thread's [`outbox`]. No client and no replica therefore sees
//! anything that is undone. WATCH and client-side caches may hear of a change too early, which is
//! safe.
//!
//! A script that a proxy port has forwarded always has one. It is rolled back if it reaches for a
//! key of another shard.

use crate::context::PROPAGATED;
use crate::keys::db::Locks;
use crate::keys::undo::Undo;
use crate::notify::outbox;
use crate::{Db, Engine, Mode, Session};
use std::cell::Cell;
use tessera_log::MemoryUse;
use tessera_table::{ChannelUse, Command, Role};

/// The bytes of inverses and messages from which a script needs the write token to go on.
const LARGEST: usize = 64 << 20;

thread_local! {
    /// An empty log, whose buffers the thread's next script reuses.
    static SPARE: Cell<Option<Box<Undo>>> = const { Cell::new(None) };
}

/// Begins a log before the first effect. False: no log can take the place of the write token.
pub(crate) fn begin(engine: &Engine, db: &mut Db<'_, '_>, session: &Session) -> bool {
    let needs_token = session.was_rolled_back || matches!(db.locks, Locks::All(_));
    if needs_token && session.remote.is_none() {
        return false;
    }
    // The atomic batch has only deletions of expired keys so far. They are never undone.
    if let Some(batch) = &mut db.batch {
        db.observers.log.append_transaction(batch);
    }
    outbox::send(engine, engine.message_dependence());
    outbox::open();
    db.undo = Some(SPARE.take().unwrap_or_default());
    true
}

/// Whether a command can be undone. `db` has the places of its keys.
#[inline]
pub(crate) fn covers(db: &Db<'_, '_>, command: &Command) -> bool {
    let writes = command.flags.intersects(PROPAGATED) && command.channels != ChannelUse::Publish;
    !(writes && db.hashes.is_empty() || command.role == Role::Migrate)
}

/// Whether there is a log, and it can take the inverse of a command.
#[inline]
pub(crate) fn has_room(db: &Db<'_, '_>, command: &Command) -> bool {
    let fits = |undo: &Undo| undo.bytes() + outbox::memory() <= LARGEST;
    covers(db, command) && db.undo.as_deref().is_some_and(fits)
}

/// Whether a command may run under the log, if there is one, and the node has the memory for that.
#[inline]
pub(crate) fn admits(engine: &Engine, db: &Db<'_, '_>, command: &Command) -> bool {
    let Some(undo) = &db.undo else { return true };
    has_room(db, command) && !crowds(engine, undo)
}

/// Whether the values that a script has replaced take memory that the node does not have.
#[inline]
fn crowds(engine: &Engine, undo: &Undo) -> bool {
    let is_over_budget = || {
        let MemoryUse { limit, budget, used, .. } = engine.transit_memory(&engine.config());
        limit > 0 && used > limit + budget || engine.budget.is_nearly_full()
    };
    undo.kept() as u64 > MemoryUse::LEAST_BUDGET && is_over_budget()
}

/// Ends the log, if there is one: keeps all writes, and sends what was held back. The slots are
/// still locked.
pub(crate) fn commit(engine: &Engine, db: &mut Db<'_, '_>) {
    let Some(mut undo) = db.undo.take() else { return };
    undo.commit(db.keyspace);
    SPARE.set(Some(undo));
    // With durable writes they have to follow the writes in the log.
    if !engine.mode().intersects(Mode::IN_SYNC) {
        outbox::send(engine, None);
    }
}

/// Puts all keys back. Drops what was held back, and the writes that the log was to get.
#[cold]
pub(crate) fn roll_back(db: &mut Db<'_, '_>, session: &mut Session) {
    let undo = db.undo.take().expect("only commands under an undo log are rolled back");
    outbox::take();
    session.was_rolled_back = true;
    // The keys are not tracked any more, so even a client with NOLOOP must be told.
    if session.has_tracking() {
        db.retired.extend(undo.keys().map(Box::from));
    }
    undo.roll_back(db);
    if let Some(batch) = &mut db.batch {
        batch.clear();
    }
}
