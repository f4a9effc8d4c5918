//! The locks that a script takes while it runs. `reach.rs` has the rules.

use super::undo::UndoLog;
use super::{ENDED, Run};
use crate::command::{ChannelUse, Command, Flags};
use crate::db::Locks;
use crate::execute::TOLD;
use crate::script::reach::{Reach, ReachingGuard};
use crate::{Args, Cx, Db, Fail, Mode};
use std::sync::atomic::Ordering::Relaxed;
use tessera_script::{Caller, Control, Refusal};
use tessera_slot::Slot;
use tessera_store::Busy;

/// How long a script waits for a lock where the wait may be a deadlock, microseconds.
const LONGEST_WAIT: u64 = 5_000_000;
/// An undo log up to this size costs less than a wait for the turn, in bytes.
const SMALL_UNDO: usize = 16 << 10;
/// The largest undo log, in bytes. A script with larger values waits for the turn.
const LARGEST_UNDO: usize = 1 << 20;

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
    if !cx.may_block || matches!(db.locks, Locks::All(_)) {
        return Ok(None);
    }
    if reach == Reach::Everything {
        cx.engine.scripts.has_walkers.store(true, Relaxed);
        return Err(Busy::WORLD);
    }
    if read_only || cx.engine.mode().any(Mode::REPLICA) {
        return Ok(None);
    }
    let slot = db.hashes.first().map(|hash| hash.slot());
    cx.engine.admit_reach(reach, db, slot)
}

impl Run<'_, '_, '_, '_> {
    /// Whether the run can be dropped and begun anew without anybody noticing.
    fn may_run_again(&self) -> bool {
        self.undo.is_some() || !self.has_changed && !self.has_published && self.cx.may_block
    }

    /// Ends the run, since it cannot have what it needs. It runs again later if it may.
    #[cold]
    pub(super) fn give_up(&mut self, busy: Busy) -> Refusal {
        if self.undo.is_some() {
            // The next run takes the turn first, so it is not undone again.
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

    /// Prepares for a command whose slots are locked. A command with an effect needs the turn, or
    /// its keys in the undo log.
    pub(super) fn admit(&mut self, command: &Command, args: Args<'_>) -> Result<(), Refusal> {
        if self.undo.is_none() {
            if !command.flags.any(TOLD) || self.reaching.is_some() || !self.may_run_again() {
                return Ok(());
            }
            if !self.prefers_undo() {
                return self.need_turn();
            }
            self.undo = Some(Box::new(UndoLog::begin(self.db)));
        }
        if self.save_keys(command, args, SMALL_UNDO) {
            return Ok(());
        }
        match self.take_turn() {
            Err(busy) if !self.save_keys(command, args, LARGEST_UNDO) => Err(self.give_up(busy)),
            _ => Ok(()),
        }
    }

    /// Whether the turn cannot be had at once, and an undo log can take its place.
    fn prefers_undo(&self) -> bool {
        let engine = self.cx.engine;
        (engine.scripts.reaching.is_taken() || engine.keyspace.is_interrupted(self.db.thread))
            && !engine.mode().any(Mode::CLUSTER.or(Mode::REPLICA))
            && !matches!(self.db.locks, Locks::All(_))
            && self.cx.config.observe.notify_keyspace_events.is_empty()
    }

    /// Adds a command's keys to an undo log of at most `limit` bytes. False: it cannot be undone.
    #[cold]
    fn save_keys(&mut self, command: &Command, args: Args<'_>, limit: usize) -> bool {
        let Some(undo) = &mut self.undo else { return false };
        let writes = command.flags.any(TOLD);
        if command.channels == ChannelUse::Publish
            || command.flags.has(Flags::OTHER_DATABASE)
            || writes && self.db.hashes.is_empty()
        {
            return false;
        }
        command.keys.positions(args).unwrap_or_default().into_iter().all(|at| {
            let key = self.db.place(args.at(at));
            UndoLog::expire(self.db, key);
            !writes || undo.save(self.db, key, limit)
        })
    }

    /// Takes the turn. The run's writes cannot be undone after that.
    fn take_turn(&mut self) -> Result<(), Busy> {
        let slot = self.slot.or(self.db.hashes.first().map(|hash| hash.slot()));
        self.reaching =
            self.cx.engine.admit_reach(Reach::known(self.about.reach), self.db, slot)?;
        self.undo = None;
        Ok(())
    }

    /// Takes the turn, or ends the run.
    fn need_turn(&mut self) -> Result<(), Refusal> {
        self.take_turn().map_err(|busy| {
            if !self.cx.engine.mode().any(Mode::CLUSTER) {
                Reach::Slots.note(self.about.reach);
            }
            self.give_up(busy)
        })
    }

    /// Takes the world alone, for a command that may lock any slot.
    pub(super) fn need_everything(&mut self) -> Result<(), Refusal> {
        if !matches!(self.db.locks, Locks::All(_)) {
            Reach::Everything.note(self.about.reach);
            self.cx.engine.scripts.has_walkers.store(true, Relaxed);
        }
        if self.undo.is_some() {
            self.need_turn()?;
        }
        // There a background thread may wait for this script's slots without leaving the world.
        let may_deadlock = self.cx.engine.mode().any(Mode::REPLICA.or(Mode::CLUSTER));
        self.wait_for(may_deadlock, |db| db.locks.upgrade(db.keyspace, db.thread))?;
        self.db.exclusive();
        Ok(())
    }

    /// Locks the slot of a key that was not declared.
    #[cold]
    pub(super) fn reach_for(&mut self, slot: Slot) -> Result<(), Refusal> {
        let is_second = self.cx.engine.mode().any(Mode::CLUSTER) && self.slot.is_some();
        if is_second || Reach::known(self.about.reach) == Reach::Declared {
            Reach::Slots.note(self.about.reach);
        }
        self.wait_for(false, |db| db.locks.extend(db.keyspace, slot))
    }

    /// Tries to get a lock until it succeeds, unless the run can begin anew. The thread's other
    /// clients run meanwhile. Without the turn, or with `may_deadlock`, the wait has a limit.
    fn wait_for(
        &mut self,
        may_deadlock: bool,
        mut lock: impl FnMut(&mut Db<'_, '_>) -> Result<(), Busy>,
    ) -> Result<(), Refusal> {
        let (engine, mut begun) = (self.cx.engine, None);
        while let Err(busy) = lock(self.db) {
            let now = engine.host().clock_us();
            let has_turn = engine.scripts.reaching.is_mine()
                && !engine.keyspace.is_interrupted(self.db.thread);
            let is_late = now.saturating_sub(*begun.get_or_insert(now)) > LONGEST_WAIT;
            // A host without a clock says 0.
            if self.may_run_again() || is_late && (may_deadlock || !has_turn) || now == 0 {
                return Err(self.give_up(busy));
            }
            if let Control::Kill(why) = self.interrupt() {
                return Err(Refusal::End(why));
            }
        }
        Ok(())
    }
}
