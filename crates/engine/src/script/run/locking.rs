//! The locks that a script takes while it runs. `reach.rs` has the rules.

use super::{ENDED, Run};
use crate::db::Locks;
use crate::script::reach::{Reach, ReachingGuard};
use crate::{Cx, Db, Fail, Mode};
use std::sync::atomic::Ordering::Relaxed;
use tessera_script::{Caller, Control, Refusal};
use tessera_slot::Slot;
use tessera_store::Busy;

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
        !self.has_changed && !self.has_published && self.cx.may_block
    }

    /// Ends the run, since it cannot have what it needs. It runs again later if it may.
    #[cold]
    pub(super) fn give_up(&mut self, busy: Busy) -> Refusal {
        self.ended = Some(match self.may_run_again() {
            true => Fail::Locked(busy),
            false => Fail::text(
                "ERR The script needs keys that it has not declared, and cannot wait for them. \
                 Its writes so far remain. Declare all keys",
            ),
        });
        Refusal::End(ENDED)
    }

    /// The next command may be the run's first effect. The run cannot begin anew after that.
    pub(super) fn admit_effect(&mut self) -> Result<(), Refusal> {
        if self.reaching.is_some() || !self.may_run_again() {
            return Ok(());
        }
        let engine = self.cx.engine;
        let slot = self.slot.or(self.db.hashes.first().map(|hash| hash.slot()));
        match engine.admit_reach(Reach::known(self.about.reach), self.db, slot) {
            Ok(turn) => self.reaching = turn,
            Err(busy) => {
                if !engine.mode().any(Mode::CLUSTER) {
                    Reach::Slots.note(self.about.reach);
                }
                return Err(self.give_up(busy));
            }
        }
        Ok(())
    }

    /// Takes the world alone, for a command that may lock any slot.
    pub(super) fn need_everything(&mut self) -> Result<(), Refusal> {
        if !matches!(self.db.locks, Locks::All(_)) {
            Reach::Everything.note(self.about.reach);
            self.cx.engine.scripts.has_walkers.store(true, Relaxed);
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
