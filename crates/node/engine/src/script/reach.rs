//! Keys that a script has not declared.
//!
//! A script begins with the slots of its declared keys. It locks further slots while it runs, and
//! takes the exclusive global lock for KEYS and its like. It keeps all locks to its end.
//!
//! These locks are not taken in order, so two rules prevent deadlock and starvation:
//! - A run, or its transaction, has an undo log (`undo.rs`) and does not wait. If it cannot have a
//!   lock soon, it is rolled back and begins again.
//! - A run that was rolled back, or whose effects cannot be undone, takes the *write token*
//!   instead. Only one thread has the token, and it waits for locks as long as it takes.
//!
//! A script that has locked a further slot and then had to give way takes the write token first
//! from then on. A script that keeps to its declared keys is never marked like this.
//!
//! In a cluster and on a replica, the token comes with the exclusive global lock, so each script
//! tries an undo log first. A script of a proxy port never takes the token (`run/forwarded.rs`).

use crate::{Db, Engine, Mode};
use parking_lot::{ReentrantMutex, ReentrantMutexGuard};
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;
use tessera_script::ScriptFlags;
use tessera_slot::Slot;
use tessera_store::Busy;
use tessera_table::{Args, Command, Role, ScriptBy};

/// The access that a script needs beyond the keys that it declares.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub(crate) enum Reach {
    /// Nothing so far. The script runs with an undo log.
    Unknown = 0,
    /// Further slots. The script takes the write token before it begins.
    Slots = 1,
    /// The whole keyspace. The script begins with the exclusive global lock.
    Everything = 2,
}

/// The modes in which a background thread may keep slots, or wait for one under the global lock.
/// The holder of the write token could not wait for that thread.
pub(super) const TOKEN_IS_EXCLUSIVE: Mode = Mode::REPLICA.union(Mode::CLUSTER);

/// How long a thread waits for the write token.
const WAIT: Duration = Duration::from_micros(200);

/// The right to wait for locks while others are held.
#[derive(Default)]
pub(crate) struct Reaching(ReentrantMutex<()>);

/// This thread has the write token. A transaction and its script may both have it.
pub(crate) type ReachingGuard<'e> = ReentrantMutexGuard<'e, ()>;

impl Reaching {
    /// The write token, if it can be had soon.
    pub(crate) fn write_token(&self) -> Option<ReachingGuard<'_>> {
        self.0.try_lock_for(WAIT)
    }

    /// Whether any thread has the write token just now.
    pub(crate) fn is_taken(&self) -> bool {
        self.0.is_locked()
    }

    /// Whether this thread has the write token.
    pub(super) fn is_mine(&self) -> bool {
        self.0.is_owned_by_current_thread()
    }
}

impl Reach {
    /// The reach of a script that declares `flags`, before its first run.
    pub(super) fn of_flags(flags: Option<ScriptFlags>) -> Reach {
        let crosses = flags.is_some_and(|flags| flags.contains(ScriptFlags::ALLOW_CROSS_SLOT_KEYS));
        if crosses { Reach::Slots } else { Reach::Unknown }
    }

    /// The recorded reach of a script or function.
    #[inline]
    pub(super) fn known(of: &AtomicU8) -> Reach {
        match of.load(Relaxed) {
            0 => Reach::Unknown,
            1 => Reach::Slots,
            _ => Reach::Everything,
        }
    }

    /// Remembers what it needs.
    #[cold]
    pub(super) fn note(self, of: &AtomicU8) {
        of.fetch_max(self as u8, Relaxed);
    }
}

/// Prepares a script or a transaction to run without an undo log. Returns the write token.
/// `slot`: the slot of its keys so far.
///
/// # Errors
/// The obstacle. The caller runs again later.
#[cold]
pub(crate) fn admit_reach<'e>(
    engine: &'e Engine,
    db: &mut Db<'_, '_>,
    slot: Option<Slot>,
) -> Result<ReachingGuard<'e>, Busy> {
    // The slow script that this thread has interrupted could never give up its slots.
    if engine.keyspace.is_interrupted(db.thread) {
        return Err(Busy::GLOBAL);
    }
    let write_token =
        engine.scripting.scripts.reaching.write_token().ok_or_else(|| busy_token(engine, slot))?;
    // Later holds wait for this run, since they need the token or the exclusive global lock.
    let holds = Mode::HOLDS_KEYS.union(Mode::HOLDS_SLOTS);
    if engine.mode().intersects(holds) || engine.waits_for_transactions(None, db.now) {
        return Err(Busy::slot(slot.unwrap_or(Slot::MIN)));
    }
    if engine.mode().intersects(TOKEN_IS_EXCLUSIVE) {
        db.locks.upgrade(db.keyspace, db.thread)?;
    }
    Ok(write_token)
}

/// The obstacle of a command that waits for the write token. `slot`: a slot of its own.
pub(crate) fn busy_token(engine: &Engine, slot: Option<Slot>) -> Busy {
    // A client that waits for the global lock hears BUSY from a slow script.
    match engine.mode().intersects(Mode::SCRIPT_BUSY) {
        true => Busy::GLOBAL,
        false => Busy::slot(slot.unwrap_or(Slot::MIN)),
    }
}

/// The reach of the script or function that a command runs, as far as it is known.
#[cold]
pub(crate) fn script_reach(engine: &Engine, command: &Command, args: Args<'_>) -> Reach {
    if command.role != Role::Script(ScriptBy::Function) {
        return engine.scripting.scripts.reach_of(args.at(1));
    }
    let libraries = engine.scripting.functions.libraries();
    libraries
        .find(args.at(1))
        .map_or(Reach::Unknown, |(library, index)| Reach::known(&library.functions[*index].reach))
}
