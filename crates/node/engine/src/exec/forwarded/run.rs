//! Commands and transactions that need this shard alone.

use super::{Served, Serving};
use crate::client::remote::DroppedReply;
use crate::context::PROPAGATED;
use crate::exec::admission;
use crate::exec::execute::Refusal;
use crate::exec::route::Route;
use crate::exec::transaction::{Transaction, exec};
use crate::keys::evict::{self, Room};
use crate::script::digest_of;
use crate::{FinishedCall, Iteration, Mode, Outcome, Park};
use tessera_memory::{Consumer, Owner, Reservation};
use tessera_peer::wire::{
    ByteBuf, Call, Caller, Detour, LARGE_REPLY, NOT_FREE, OUT_OF_MEMORY, Origin, Response,
};
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_table::{Command, Flags, Role, ScriptBy};

/// No further call of a request runs once its replies have so many bytes.
const MUCH_OUTPUT: usize = 256 << 10;

/// Many clients often send the same read. Its reply is taken to be large for so many milliseconds,
/// if the call has up to so many bytes.
const STILL_LARGE: u64 = 100;
const LONGEST_REMEMBERED: usize = 1 << 10;

type Entry = (&'static Command, u32);

/// The calls that a full node refuses by their flags. The memory rules apply to a client's command
/// as a whole, and not to the calls that follow from it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Memory {
    ForClientCalls,
    /// None: the client's calls were checked when the intent was granted.
    Granted,
}

impl Serving<'_, '_, '_> {
    /// Runs calls one by one.
    pub(super) fn run(&mut self, calls: &[Call], caller: &Caller) -> Response {
        let (mut reply, mut ends) = (Reply::new(self.protocol), Vec::with_capacity(calls.len()));
        // The link may be beyond the budget for a large request, which must not wait for itself.
        if calls.iter().all(|call| call.memory() < MUCH_OUTPUT) {
            let owner = Owner(self.session.memory_owner());
            reply.room.set_reservation(self.engine.budget.reservation(Consumer::Forwarding, owner));
        }
        let mut detour = None;
        // The nanoseconds of the calls since the clock was read.
        let mut spent = 0;
        for call in calls {
            if spent >= Iteration::CLOCK_NANOS {
                (self.iteration.now, spent) = (self.engine.host().now(), 0);
            }
            self.set_caching(caller);
            detour = self.run_one(call, &mut reply).map(|nanos| spent += nanos).err();
            if detour.is_some() {
                break;
            }
            ends.push(reply.buf.len());
            if reply.buf.len() >= MUCH_OUTPUT {
                break;
            }
        }
        Response::Ran { replies: reply.buf.into(), ends, detour }
    }

    /// Returns the nanoseconds that the call has taken, if calls are timed.
    fn run_one(&mut self, call: &Call, reply: &mut Reply) -> Result<u64, Detour> {
        let entry @ (command, index) = self.entry_of(call)?;
        // A message needs no shard.
        if command.name != "publish" {
            self.check_mode(self.engine.flags_of(command, call.args()))?;
        }
        if command.role.is_script() {
            self.check_script(entry, call)?;
        }
        let lacks_room = self.remote().lacks_room();
        let now = self.iteration.now;
        if let Some(dropped) = self.remote().dropped.as_ref().filter(|_| lacks_room)
            && now.0.abs_diff(dropped.at.0) <= STILL_LARGE
            && dropped.call == *call
        {
            return Err(Detour::NeedsRoom(dropped.bytes));
        }
        let (engine, args, start) = (self.engine, call.args(), reply.buf.len());
        let prepared = engine.prepare_found(Some(entry), args);
        self.session.db = call.db as usize;
        let stopwatch = self.iteration.hooks.stopwatch;
        let begun = (stopwatch.ticks)();
        let outcome =
            engine.execute(self.global, self.iteration, self.session, prepared, args, reply);
        self.depends = self.depends.max(self.session.depends.take());
        if outcome == Outcome::Wait(Park::WritesPaused) && self.remote().detour.is_none() {
            return Err(self.paused());
        }
        let bytes = reply.buf.len().saturating_sub(start);
        let detour = if outcome != Outcome::Next {
            let lacks_memory = reply.room.reservation().is_some_and(Reservation::is_waiting);
            let detour = self.remote().detour.take().or(lacks_memory.then(Detour::lack_of_memory));
            Some(detour.unwrap_or(Detour::Busy))
        } else {
            let is_dropped =
                bytes > LARGE_REPLY && lacks_room && command.flags.contains(Flags::READONLY);
            is_dropped.then_some(Detour::NeedsRoom(bytes as u64))
        };
        if let Some(Detour::NeedsRoom(bytes)) = detour {
            reply.buf.truncate(start);
            let dropped = || Box::new(DroppedReply { call: call.clone(), bytes, at: now });
            self.remote().dropped = (call.memory() <= LONGEST_REMEMBERED).then(dropped);
        }
        detour.map_or(Ok(()), Err)?;
        let context = self.iteration.context(engine);
        context.stats.bump(|stats| &stats.commands, 1);
        let nanos = stopwatch.nanos(begun, (stopwatch.ticks)());
        if stopwatch.is_running() {
            let (request, reply) = (args.bytes(), bytes);
            let call = FinishedCall { index, args, nanos, request, reply, is_nested: false };
            engine.note_call(&self.session.info, context, &call);
        }
        Ok(nanos)
    }

    /// The detour of a call that a pause holds back. The brief hold of a backup is no outage.
    fn paused(&self) -> Detour {
        match self.engine.holds_for_cut(self.iteration.now) {
            true => Detour::Busy,
            false => Detour::Down(NOT_FREE.to_owned()),
        }
    }

    /// Runs calls as one.
    pub(super) fn exec(&mut self, calls: &[Call], watched: u32) -> Served {
        self.check_role(false)?;
        self.check_calls(calls)?;
        for call in calls {
            self.check_script(self.entry_of(call)?, call)?;
        }
        let uses = calls.iter().filter_map(|it| Some((it.entry()?.0, it.args(), it.db as usize)));
        if self.engine.yields_to_waiters(self.session, uses, self.iteration.now) {
            return Err(Detour::Busy);
        }
        let replies = match watched {
            0 => self.run_unwatched(calls, self.iteration.now)?,
            _ if self.session.watched.len() != watched as usize => return Err(Detour::Changed),
            _ => self.run_as_one(calls, self.iteration.now)?,
        };
        Ok(Response::Replies(replies))
    }

    /// Runs calls as one, at this time. Gives the array of their replies.
    fn run_as_one(&mut self, calls: &[Call], now: Millis) -> Result<ByteBuf, Detour> {
        let mut transaction = Transaction::default();
        for call in calls {
            let entry = self.entry_of(call)?;
            transaction.push_forwarded(entry, call, self.engine.flags_of(entry.0, call.args()));
        }
        self.session.transaction = Some(Box::new(transaction));
        let Iteration { thread, config, wait_budget, hooks, .. } = *self.iteration;
        let (hashes, slots) = (&mut *self.iteration.hashes, &mut *self.iteration.slots);
        let mut iteration = Iteration { thread, now, config, wait_budget, hooks, hashes, slots };
        let (mut reply, index) = (Reply::new(self.protocol), *exec::INDEX);
        let outcome =
            exec::exec(self.engine, self.global, &mut iteration, self.session, index, &mut reply);
        self.session.set_transaction(None);
        self.depends = self.depends.max(self.session.depends.take());
        match reply.buf.split_first() {
            _ if outcome != Outcome::Next => {
                Err(self.remote().detour.take().unwrap_or(Detour::Busy))
            }
            // The node's state has changed while the transaction waited to be alone.
            Some((b'-', _)) => Err(Detour::Busy),
            Some((b'_', _) | (b'*', [b'-', ..])) => Err(Detour::Changed),
            _ => {
                let stats = self.engine.stats.thread(thread);
                stats.bump(|stats| &stats.commands, calls.len() as u64);
                Ok(reply.buf.into())
            }
        }
    }

    /// The same, whatever has become of the watched keys. The client goes on watching them.
    fn run_unwatched(&mut self, calls: &[Call], now: Millis) -> Result<ByteBuf, Detour> {
        let watched = std::mem::take(&mut self.session.watched);
        let replies = self.run_as_one(calls, now);
        self.session.watched = watched;
        replies
    }

    /// Runs admitted calls as one, under the intent of their transaction.
    pub(super) fn run_held(&mut self, calls: &[Call], now: Millis) -> Result<ByteBuf, Detour> {
        self.remote().has_intent = true;
        let replies = self.run_unwatched(calls, now);
        self.remote().has_intent = false;
        replies
    }

    /// The entry of a call that may be forwarded.
    pub(super) fn entry_of(&self, call: &Call) -> Result<Entry, Detour> {
        let refused = |text: &str| Err(Detour::Refused(text.to_owned()));
        // A client's command may become others on its keys, as RENAME becomes RESTORE.
        let is_derived = |command: &Command| {
            call.origin != Origin::Client && !command.role.is_script() && !call.keys().is_empty()
        };
        let is_known = |&(it, index): &Entry| !self.engine.has_removed(index) || is_derived(it);
        let Some(entry) = call.entry().filter(is_known) else {
            return refused("ERR The node that has these keys does not know this command");
        };
        if call.db as usize >= self.engine.keyspace.databases() {
            return refused("ERR DB index is out of range");
        }
        match Route::of(entry, call.args()) {
            Route::Here | Route::Refused | Route::Wait | Route::Nodes | Route::Primaries => {
                refused("ERR This command is not forwarded")
            }
            _ => Ok(entry),
        }
    }

    /// Fails if the node's state keeps a call with these flags waiting.
    fn check_mode(&mut self, flags: Flags) -> Result<(), Detour> {
        let mode = self.engine.mode();
        if mode.is_plain() && self.global.is_some() {
            return Ok(());
        }
        self.check_role(flags.intersects(PROPAGATED))?;
        match mode.difference(Mode::FEW_REPLICAS).lack_of_replicas() {
            Some(why) if flags.intersects(PROPAGATED) => Err(Detour::Down(why.to_owned())),
            _ => Ok(()),
        }
    }

    /// Fails unless calls may run now: by the client's rights, the node's state and its memory.
    pub(super) fn check_calls(&mut self, calls: &[Call]) -> Result<(), Detour> {
        match self.admit_calls(calls, Memory::ForClientCalls)? {
            Room::Running => Err(Detour::Busy),
            _ => Ok(()),
        }
    }

    /// As [`Serving::check_calls`], but only reports that eviction is behind.
    pub(super) fn admit_calls(&mut self, calls: &[Call], memory: Memory) -> Result<Room, Detour> {
        let mut room = Room::Enough;
        for call in calls {
            let (entry @ (command, _), args) = (self.entry_of(call)?, call.args());
            let flags = self.engine.flags_of(command, args);
            self.check_mode(flags)?;
            self.session.db = call.db as usize;
            let (engine, iteration, session) = (self.engine, &*self.iteration, &*self.session);
            let checked = match call.origin {
                Origin::Client => admission::check(engine, session, entry, args, iteration),
                Origin::Coordinator | Origin::Effect => {
                    let (keys, mode) = (command.keys, engine.mode());
                    admission::check_mode(engine, keys, flags, false, mode, iteration, session)
                }
            };
            checked.map_err(|refusal| match refusal {
                Refusal::Fail(fail) => Detour::Refused(fail.to_string()),
                Refusal::Wait(Park::WritesPaused) => self.paused(),
                Refusal::Wait(_) => Detour::Busy,
            })?;
            let needs_memory = memory == Memory::ForClientCalls && call.origin == Origin::Client;
            match evict::room_for(engine, self.global, iteration, session, command) {
                Room::Running if flags.intersects(PROPAGATED) => room = Room::Running,
                Room::None if needs_memory && flags.contains(Flags::DENYOOM) => {
                    return Err(Detour::Refused(OUT_OF_MEMORY.to_owned()));
                }
                _ => {}
            }
        }
        Ok(room)
    }

    /// Fails if the coordinator says that the request needs memory, and this node is full.
    pub(super) fn check_memory(&mut self) -> Result<(), Detour> {
        let needs_memory = self.conditions().is_some_and(|conditions| conditions.needs_memory);
        if needs_memory && evict::is_full(self.engine, self.global, self.iteration) {
            return Err(Detour::Refused(OUT_OF_MEMORY.to_owned()));
        }
        Ok(())
    }

    /// Fails if a call's script is not known here.
    pub(super) fn check_script(&self, (command, _): Entry, call: &Call) -> Result<(), Detour> {
        let Role::Script(by) = command.role else { return Ok(()) };
        let name = call.args().at(1);
        let scripts = &self.engine.scripting.scripts;
        if by == ScriptBy::Digest
            && call.origin == Origin::Client
            && digest_of(name).is_some_and(|digest| scripts.get(&digest).is_none())
        {
            return Err(Detour::NoScript(name.to_vec().into()));
        }
        Ok(())
    }
}
