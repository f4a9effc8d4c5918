//! The locks that a script takes while it runs. `reach.rs` has the rules.

use super::{ENDED, Run};
use crate::context::PROPAGATED;
use crate::keys::db::Locks;
use crate::script::reach::{Reach, ReachingGuard};
use crate::script::{reach, undo};
use crate::{Cx, Db, Mode};
use std::sync::atomic::Ordering::Relaxed;
use tessera_script::{Caller, Control, Refusal};
use tessera_slot::Slot;
use tessera_store::Busy;
use tessera_table::{Args, Command, Fail};

/// How long a script waits for a lock where the wait may be a deadlock, microseconds.
const LONGEST_WAIT: u64 = 5_000_000;

/// Lets a script begin that is known to need more than its keys, so that it need not begin twice.
///
/// # Errors
/// The obstacle. The script runs later.
#[cold]
pub(super) fn admit_early<'c>(
    reach: Reach,
    db: &mut Db<'_, '_>,
    cx: &Cx<'c>,
    read_only: bool,
) -> Result<Option<ReachingGuard<'c>>, Busy> {
    // A transaction was admitted as a whole.
    if !cx.may_block
        || db.undo.is_some()
        || cx.session.remote.is_some()
        || matches!(db.locks, Locks::All(_))
    {
        return Ok(None);
    }
    if reach == Reach::Everything {
        cx.engine.scripting.scripts.has_walkers.store(true, Relaxed);
        return Err(Busy::GLOBAL);
    }
    if read_only || cx.engine.mode().intersects(reach::TOKEN_IS_EXCLUSIVE) {
        return Ok(None);
    }
    let slot = db.hashes.first().map(|hash| hash.slot());
    reach::admit_reach(cx.engine, db, slot).map(Some)
}

impl Run<'_, '_, '_, '_> {
    /// Whether the run can be dropped and begun again without anybody noticing.
    pub(super) fn may_run_again(&self) -> bool {
        self.db.undo.is_some() || !self.has_changed && !self.has_published && self.cx.may_block
    }

    /// Ends the run, since it cannot have what it needs. It runs again later if it may.
    #[cold]
    pub(super) fn give_up(&mut self, busy: Busy) -> Refusal {
        if self.db.undo.is_some()
            && self.has_reached
            && !self.cx.engine.mode().intersects(Mode::CLUSTER)
        {
            // Later runs take the write token first, so they are not undone again.
            Reach::Slots.note(self.about.reach);
        }
        self.ended = Some(match self.may_run_again() {
            true => Fail::Locked(busy),
            false => Fail::text(
                "ERR The script needs keys that it has not declared, and cannot wait for them. \
                 Its writes so far remain. Declare all keys",
            ),
        });
        Refusal::End(ENDED)
    }

    /// Prepares for a command whose slots are locked. A command with an effect needs the write
    /// token, or an undo log.
    #[inline]
    pub(super) fn admit(&mut self, command: &Command) -> Result<(), Refusal> {
        if self.db.undo.is_none() {
            // A run after a rollback asks at once, so it does not repeat its reads with each try.
            let asks = command.flags.intersects(PROPAGATED) || self.cx.session.was_rolled_back;
            if !asks || self.reaching.is_some() || !self.may_run_again() {
                return Ok(());
            }
            if !undo::begin(self.cx.engine, self.db, self.cx.session) {
                return self.need_token();
            }
        }
        let keeps_log = undo::admits(self.cx.engine, self.db, command)
            || undo::has_room(self.db, command) && self.logs_much();
        if keeps_log { Ok(()) } else { self.need_token() }
    }

    /// Takes the write token, or ends the run.
    #[cold]
    fn need_token(&mut self) -> Result<(), Refusal> {
        self.take_token().map_err(|busy| self.give_up(busy))
    }

    /// Commits the undo log or rolls it back. A transaction does that later.
    pub(super) fn end_undo(&mut self) {
        self.has_changed &= self.ended.is_none();
        if !self.begins_batch {
            return;
        }
        match self.ended {
            Some(_) => {
                self.parts.clear();
                undo::roll_back(self.db, self.cx.session);
            }
            None => undo::commit(self.cx.engine, self.db),
        }
    }

    /// Takes the write token. The run's effects cannot be undone after that.
    fn take_token(&mut self) -> Result<(), Busy> {
        let engine = self.cx.engine;
        let slot = self.slot.or(self.db.hashes.first().map(|hash| hash.slot()));
        if !self.begins_batch {
            // The write token would end with this script, but the rest of the transaction needs it
            // too.
            return Err(reach::busy_token(engine, slot));
        }
        self.reaching = Some(reach::admit_reach(engine, self.db, slot)?);
        undo::commit(engine, self.db);
        Ok(())
    }

    /// The slot whose hold waits for this run. With the write token it began before every hold.
    #[cold]
    pub(super) fn admitted_slot(&self) -> Option<Slot> {
        match self.db.undo.is_none() && self.cx.engine.scripting.scripts.reaching.is_mine() {
            true => self.db.hashes.first().map(|hash| hash.slot()),
            false => self.admitted,
        }
    }

    /// Takes the exclusive global lock, for a command that may lock any slot.
    pub(super) fn need_everything(&mut self) -> Result<(), Refusal> {
        if !matches!(self.db.locks, Locks::All(_)) {
            Reach::Everything.note(self.about.reach);
            self.cx.engine.scripting.scripts.has_walkers.store(true, Relaxed);
        }
        // There a background thread may wait for this script's slots without releasing the global
        // lock.
        let may_deadlock = self.cx.engine.mode().intersects(reach::TOKEN_IS_EXCLUSIVE);
        self.wait_for(may_deadlock, |db| db.locks.upgrade(db.keyspace, db.thread))?;
        if self.db.undo.is_some() {
            self.need_token()?;
        }
        self.db.exclusive();
        Ok(())
    }

    /// Locks the slot of a key that was not declared.
    #[cold]
    pub(super) fn reach_for(&mut self, slot: Slot) -> Result<(), Refusal> {
        self.has_reached = true;
        self.wait_for(false, |db| db.locks.extend(db.keyspace, slot))
    }

    /// Locks the slots to which a command's values link.
    #[cold]
    pub(super) fn reach_for_links(
        &mut self,
        command: &Command,
        args: Args<'_>,
    ) -> Result<(), Refusal> {
        self.db.index = self.cx.session.db;
        for slot in self.db.linked_slots(command, args) {
            if !self.db.locks.covers(slot) {
                self.reach_for(slot)?;
            }
        }
        Ok(())
    }

    /// Tries to get a lock until it succeeds, unless the run can begin again. The thread's other
    /// clients run meanwhile. Without the write token, or with `may_deadlock`, the wait has a
    /// limit.
    fn wait_for(
        &mut self,
        may_deadlock: bool,
        mut lock: impl FnMut(&mut Db<'_, '_>) -> Result<(), Busy>,
    ) -> Result<(), Refusal> {
        let (engine, mut begun) = (self.cx.engine, None);
        while let Err(busy) = lock(self.db) {
            let now = engine.host().clock_us();
            let has_token = engine.scripting.scripts.reaching.is_mine()
                && !engine.keyspace.is_interrupted(self.db.thread);
            let is_late = now.saturating_sub(*begun.get_or_insert(now)) > LONGEST_WAIT;
            // A host without a clock says 0.
            if self.may_run_again() || is_late && (may_deadlock || !has_token) || now == 0 {
                return Err(self.give_up(busy));
            }
            if let Control::Kill(why) = self.interrupt() {
                return Err(Refusal::End(why));
            }
        }
        Ok(())
    }
}
