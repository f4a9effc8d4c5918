//! A script that finds no room in the budget of working memory.

use super::{ENDED, Run};
use crate::client::script_wait::ScriptWait;
use crate::script::memory::{ScriptMemory, machine_has};
use crate::{Cx, Engine};
use tessera_log::{MemoryUse, WriteBatch};
use tessera_memory::{Consumer, Owner, Shortage};
use tessera_peer::wire::Detour;
use tessera_resp::Reply;
use tessera_script::{Grant, Refusal};
use tessera_table::Fail;

/// The bytes of writes that end a part. A buffer that went on growing would be copied whole.
const PART: usize = 1 << 20;

/// The memory with which the script of this name begins.
///
/// # Errors
/// If it has given way before, and there is still no room.
#[inline]
pub(super) fn admit(cx: &mut Cx<'_>, name: &[u8]) -> Result<ScriptMemory, Fail> {
    let mut memory = ScriptMemory::new(cx.session.memory_owner());
    let Some(wait) = cx.session.script_wait else { return Ok(memory) };
    if !wait.is_for(name, cx.now) || !cx.may_block {
        cx.session.script_wait = None;
    } else if memory.grow(cx.engine, wait.bytes, false) == Err(Shortage::Busy) {
        return Err(Fail::AwaitsMemory);
    }
    Ok(memory)
}

/// Keeps the reply to a script's command within the machine's memory while it is built. The script
/// reserves it afterward.
#[inline]
pub(super) fn limit_reply(engine: &Engine, reply: &mut Reply) {
    if reply.room.reservation().is_none() {
        reply.room.set_reservation(engine.budget.reservation(Consumer::Scripts, Owner(0)));
        reply.room.set_forced(true);
    }
}

impl Run<'_, '_, '_, '_> {
    /// Ends the run if the machine has had no memory for a reply under [`limit_reply`].
    #[inline]
    pub(super) fn check_reply(&mut self, reply: &mut Reply) -> Result<(), Refusal> {
        reply.room.settle(0, 0);
        match reply.room.take_lack() {
            0 => Ok(()),
            bytes => match self.reserve_memory(bytes, false) {
                Grant::End(why) => Err(Refusal::End(why)),
                _ => Ok(()),
            },
        }
    }

    /// As [`tessera_script::Caller::reserve`].
    #[cold]
    pub(super) fn reserve_memory(&mut self, bytes: usize, has_garbage: bool) -> Grant {
        let engine = self.cx.engine;
        let shortage = match self.memory.grow(engine, bytes, has_garbage) {
            // Garbage must not take the room that its next large string needs.
            Ok(()) if has_garbage && !machine_has(engine, bytes as u64) => {
                return Grant::CollectFirst;
            }
            Ok(()) => return Grant::Granted,
            Err(_) if has_garbage => return Grant::CollectFirst,
            Err(shortage) => shortage,
        };
        let is_busy = shortage == Shortage::Busy;
        if self.ended.is_some() || is_busy && self.give_way(bytes) {
            return Grant::End(ENDED);
        }
        if self.cx.session.is_primary || is_busy && self.memory.fits_machine(engine, bytes) {
            self.memory.force(engine, bytes);
            return Grant::Granted;
        }
        self.fail_for_memory();
        Grant::End(ENDED)
    }

    /// The machine has no more memory. The run is rolled back if it can be.
    fn fail_for_memory(&mut self) {
        // A transaction's undo log also has the writes of its other commands.
        if self.begins_batch && self.db.undo.is_some() {
            self.ended = Some(Shortage::Machine.into());
        }
        self.shortage = Some(Shortage::Machine);
    }

    /// Ends the run if its writes, which wait for the log until its end, fill the machine.
    #[inline]
    pub(super) fn check_writes(&mut self) -> Result<(), Refusal> {
        match self.db.batch.as_ref().is_some_and(|batch| batch.bytes().len() >= PART) {
            true => self.end_part(),
            false => Ok(()),
        }
    }

    #[cold]
    fn end_part(&mut self) -> Result<(), Refusal> {
        // Deletions of expired keys before its first write are never undone, unlike the parts.
        let Some(batch) = self.db.batch.as_mut().filter(|_| self.has_changed) else {
            return Ok(());
        };
        // A transaction's batch stays in one buffer, whose next growth copies it.
        let needed = batch.bytes().len() as u64;
        if self.begins_batch {
            self.parts.push(WriteBatch::clone(batch));
            batch.clear();
        }
        let is_small = self.parts.len() as u64 * PART as u64 + needed <= MemoryUse::LEAST_BUDGET;
        if is_small || self.cx.session.is_primary || machine_has(self.cx.engine, needed) {
            return Ok(());
        }
        self.fail_for_memory();
        Err(Refusal::End(ENDED))
    }

    /// Whether its writes take about as much memory as the values that they have replaced. It then
    /// keeps its undo log, since it might fill the machine even without that, and fail half-way.
    #[cold]
    pub(super) fn logs_much(&self) -> bool {
        let logged: usize = self.parts.iter().map(|part| part.bytes().len()).sum();
        self.db.undo.as_ref().is_some_and(|undo| undo.kept() <= 2 * logged)
    }

    /// Ends a forwarded run whose undo log, which it cannot do without, fills the machine.
    #[inline]
    pub(super) fn check_undo(&mut self) -> Result<(), Refusal> {
        let reserve = MemoryUse::LEAST_BUDGET;
        let keeps_much = self.db.undo.as_ref().is_some_and(|undo| undo.kept() as u64 > reserve);
        if !keeps_much || !self.begins_batch || machine_has(self.cx.engine, reserve) {
            return Ok(());
        }
        (self.ended, self.shortage) = (Some(Shortage::Machine.into()), Some(Shortage::Machine));
        Err(Refusal::End(ENDED))
    }

    /// Whether there is room for its large reply, here and at its coordinator. If not, the run ends
    /// and begins again later. The interpreter does not ask for the room that its garbage had.
    #[cold]
    pub(super) fn keeps_reply(&mut self, bytes: usize) -> bool {
        let may_end = self.begins_batch && self.may_run_again();
        if self.ended.is_some() || !may_end {
            return true;
        }
        if let Some(remote) = self.cx.session.remote.as_mut().filter(|it| it.lacks_room()) {
            self.ended = Some(remote.leave(Detour::NeedsRoom(bytes as u64)));
            self.shortage = Some(Shortage::Busy);
            return false;
        }
        self.memory.grow(self.cx.engine, bytes, false) != Err(Shortage::Busy)
            || !self.give_way(bytes)
    }

    /// Ends the run, which begins again when there is room. False: it cannot.
    fn give_way(&mut self, bytes: usize) -> bool {
        let may_run_again = self.may_run_again() || self.cx.session.is_on_copies();
        let (session, now) = (&mut *self.cx.session, self.cx.now);
        self.ended = match &mut session.remote {
            _ if !may_run_again || session.is_primary => return false,
            Some(remote) if remote.has_intent => return false,
            Some(remote) => Some(remote.leave(Detour::lack_of_memory())),
            // A transaction that is rolled back runs again without an undo log.
            None if !self.begins_batch => return false,
            None => {
                session.script_wait = Some(ScriptWait::new(self.about.name, bytes, now));
                Some(Fail::AwaitsMemory)
            }
        };
        self.shortage = Some(Shortage::Busy);
        true
    }
}
