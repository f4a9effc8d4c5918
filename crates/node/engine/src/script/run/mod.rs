//! The run of a script, and the commands that it calls.

mod forwarded;
mod locking;
mod memory;
mod permit;
pub(crate) mod suspended;

use super::memory::ScriptMemory;
use super::reach::{Reach, ReachingGuard};
use super::slow::{Description, Slow};
use super::worker::Worker;
use super::{Digest, slow};
use crate::context::{Called, Holds, Propagate};
use crate::keys::db::{Hashes, Locks};
use crate::{Cx, Db, FinishedCall, Mode};
use permit::Permit;
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use tessera_log::WriteBatch;
use tessera_memory::Shortage;
use tessera_peer::wire::LARGE_REPLY;
use tessera_resp::{Reply, Span};
use tessera_script::{
    Arguments, BadCommand, Caller, Control, Grant, Refusal, ScriptError, ScriptFlags,
};
use tessera_slot::{Slot, SlotState};
use tessera_store::KeyHash;
use tessera_table::{Args, ChannelUse, Command, Done, Fail, Flags, Keys, range_end};

/// How a script was called.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EvalOptions {
    /// By its digest, not by its text.
    pub by_digest: bool,
    /// It may not write.
    pub read_only: bool,
}

/// The permissions of a running script.
struct Rights {
    read_only: bool,
    /// There was no memory left when it began, and it may not take any.
    lacks_memory: bool,
    /// In a cluster its undeclared keys may be in several slots.
    cross_slot: bool,
}

/// Room that a thread's runs need, kept from one to the next.
#[derive(Default)]
pub(super) struct Spare {
    batch: Option<Box<WriteBatch>>,
    hashes: Vec<KeyHash>,
}

/// The script or function that runs.
#[derive(Clone, Copy)]
struct About<'r> {
    /// Its digest, or its name.
    name: &'r [u8],
    flags: Option<ScriptFlags>,
    reach: &'r AtomicU8,
    is_function: bool,
}

/// A script that runs, and the locks that it holds.
struct Run<'r, 'w, 'k, 'c> {
    db: &'r mut Db<'w, 'k>,
    cx: &'r mut Cx<'c>,
    about: About<'r>,
    rights: Rights,
    /// The places of its declared keys.
    outer: Hashes<'w>,
    /// The client's database: SELECT holds for the script only.
    home: usize,
    /// It is no part of a transaction.
    begins_batch: bool,
    /// It has called a command that writes.
    has_written: bool,
    /// A command has changed something.
    has_changed: bool,
    /// It has published a message.
    has_published: bool,
    /// It has asked for a slot beyond those of its declared keys.
    has_reached: bool,
    /// `redis.set_repl`.
    is_replicated: bool,
    /// In a cluster: the slot of its keys so far.
    slot: Option<Slot>,
    /// The slot of its declared keys, or of its first write. No migration held it then.
    admitted: Option<Slot>,
    /// The command that has called it, as CLIENT LIST shows it.
    own_name: usize,
    /// The write token, if this run has taken it.
    reaching: Option<ReachingGuard<'c>>,
    /// Why the run was ended, whatever the script has made of it.
    ended: Option<Fail>,
    memory: ScriptMemory,
    /// The lack of working memory that has ended the run.
    shortage: Option<Shortage>,
    /// The writes that come before those in the database's batch.
    parts: Vec<WriteBatch>,
    /// When others ran last, by the monotonic clock, microseconds; 0: not yet.
    others_ran: u64,
    /// How many commands the script has run.
    commands: u64,
    /// The state that other threads see if the script runs for long.
    slow: Option<Arc<Slow>>,
    args: Args<'r>,
}

/// The end of a script that cannot go on, as the script sees it.
const ENDED: &str = "The script was ended by the server";

const WRITES_IN_READ_ONLY: &str =
    "ERR Can not execute a script with write flag using *_ro command.";
const NOT_ON_PROXY_PORT: &str = "This command is not available on the proxy port";
/// The level of a warning in the log ([`crate::Host::log`]).
const WARNING: u8 = 3;

/// So long a script runs before others do, microseconds.
const SHARE: u64 = 1000;

/// The same at first for a script that has the exclusive global lock. Others could use no key
/// meanwhile, and a thread that waits for a slot would keep the script from being alone again.
const SHARE_ALONE: u64 = 1_000_000;

/// One in this many brief calls is timed, unless such short times are asked for.
const TIMED_OF: u64 = 64;

/// Runs the script that `args` name: behind the command's name its text or digest, the number of
/// keys, the keys, and other arguments.
pub fn eval(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, mode: EvalOptions) -> Done {
    let count = keys_of(args)?;
    let engine = cx.engine;
    let mut worker = Worker::take(engine);
    let done = eval_with(&mut worker, db, cx, args, mode, count);
    worker.note_memory(cx.stats);
    worker.give_back();
    done
}

/// The places of the keys of a command that runs a script; none where their number is wrong, which
/// the command itself answers.
#[inline]
pub fn declared_keys(args: Args<'_>) -> Range<usize> {
    let count = args.get(2).and_then(tessera_store::canonical_integer);
    let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(0);
    let end = 3usize.saturating_add(count);
    if end <= args.len() { 3..end } else { 3..3 }
}

/// The number of keys.
fn keys_of(args: Args<'_>) -> Result<usize, Fail> {
    let count = tessera_table::values::integer(args.at(2))?;
    let Ok(count) = usize::try_from(count) else {
        return Err(Fail::text("ERR Number of keys can't be negative"));
    };
    if count > args.len() - 3 {
        return Err(Fail::text("ERR Number of keys can't be greater than number of args"));
    }
    Ok(count)
}

/// The same for FCALL, which has its own error.
fn keys_of_function(args: Args<'_>) -> Result<usize, Fail> {
    keys_of(args).map_err(|fail| match fail {
        Fail::NotInteger => Fail::text("ERR Bad number of keys provided"),
        fail => fail,
    })
}

fn eval_with(
    worker: &mut Worker,
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    mode: EvalOptions,
    keys: usize,
) -> Done {
    let scripts = &cx.engine.scripting.scripts;
    let digest = worker.prepare(cx.engine, args.at(1), mode.by_digest)?;
    let (interpreter, script, compiled, spare) = worker.parts(&digest);
    scripts.note_use(script);
    let about = About {
        name: &script.digest,
        flags: script.flags,
        reach: &script.reach,
        is_function: false,
    };
    let arguments = Arguments { keys: args.range(3, 3 + keys), others: args.from(3 + keys) };
    cx.session.next_seed().into_iter().for_each(|seed| interpreter.seed(seed));
    run(db, cx, about, args, (mode.read_only, spare), |caller, reply| {
        interpreter.run(compiled, &script.digest, arguments, caller, reply)
    })
}

/// Runs a script, or a function, by `call`, and answers.
fn run<'w, 'k>(
    db: &mut Db<'w, 'k>,
    cx: &mut Cx<'_>,
    about: About<'_>,
    args: Args<'_>,
    (read_only, spare): (bool, &mut Spare),
    call: impl FnOnce(&mut dyn Caller, &mut Reply) -> Result<bool, ScriptError>,
) -> Done {
    let mut run = Run::begin(db, cx, about, args, (read_only, spare))?;
    let mut reply = std::mem::take(run.cx.reply);
    let start = reply.buf.len();
    let result = call(&mut run, &mut reply);
    if reply.buf.len() - start > LARGE_REPLY && !run.keeps_reply(reply.buf.len() - start) {
        reply.buf.truncate(start);
        reply.buf.shrink_to_fit();
    }
    *run.cx.reply = reply;
    if run.has_published {
        run.ask_for_subscribers();
    }
    run.end(spare)?;
    match result {
        Ok(is_counted) => cx.error_is_counted = is_counted,
        Err(error) => {
            cx.error_is_counted = error.is_counted;
            cx.reply.error(error.text);
        }
    }
    Ok(())
}

/// FCALL: behind the command's name the function's, the number of keys, the keys, and other
/// arguments.
pub fn call(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, read_only: bool) -> Done {
    let engine = cx.engine;
    let libraries = engine.scripting.functions.libraries();
    let (library, index) =
        libraries.find(args.at(1)).ok_or(Fail::text("ERR Function not found"))?;
    let keys = keys_of_function(args)?;
    let function = &library.functions[*index];
    let about = About {
        name: &function.name,
        flags: Some(function.flags),
        reach: &function.reach,
        is_function: true,
    };
    let arguments = Arguments { keys: args.range(3, 3 + keys), others: args.from(3 + keys) };
    let mut worker = Worker::take(engine);
    let called = worker.function(engine, &libraries, library, *index);
    let done = called.and_then(|(interpreter, compiled, spare)| {
        cx.session.next_seed().into_iter().for_each(|seed| interpreter.seed(seed));
        run(db, cx, about, args, (read_only, spare), |caller, reply| {
            interpreter.call(compiled, &function.name, arguments, caller, reply)
        })
    });
    worker.note_memory(cx.stats);
    worker.give_back();
    done
}

impl<'r, 'w, 'k, 'c> Run<'r, 'w, 'k, 'c> {
    /// Begins the run, if the script may run now.
    fn begin(
        db: &'r mut Db<'w, 'k>,
        cx: &'r mut Cx<'c>,
        about: About<'r>,
        args: Args<'r>,
        (read_only, spare): (bool, &mut Spare),
    ) -> Result<Self, Fail> {
        let memory = memory::admit(cx, about.name)?;
        if cx.engine.mode().intersects(Mode::MONITORED) {
            cx.engine.monitor_script(cx.session, args, cx.now);
        }
        let rights = rights(cx, about.flags, read_only, db.batch.is_some())?;
        let slot = db.hashes.first().map(|hash| hash.slot());
        let reaching = match Reach::known(about.reach) {
            Reach::Unknown => None,
            reach => locking::admit_early(reach, db, cx, rights.read_only)?,
        };
        let own_name = cx.session.info.activity.last_command.load(Relaxed);
        let begins_batch = db.batch.is_none();
        if begins_batch {
            db.batch = Some(spare.batch.take().unwrap_or_default());
        }
        Ok(Run {
            home: cx.session.db,
            outer: std::mem::replace(
                &mut db.hashes,
                Hashes::Own(std::mem::take(&mut spare.hashes)),
            ),
            db,
            cx,
            about,
            rights,
            begins_batch,
            has_written: false,
            has_changed: false,
            has_published: false,
            has_reached: false,
            is_replicated: true,
            slot,
            admitted: slot,
            own_name,
            reaching,
            ended: None,
            memory,
            shortage: None,
            parts: Vec::new(),
            commands: 0,
            others_ran: 0,
            slow: None,
            args,
        })
    }

    /// Ends the run: its writes go to the log as one.
    ///
    /// # Errors
    /// Why the run was ended, if it was.
    fn end(mut self, spare: &mut Spare) -> Done {
        if self.db.undo.is_some() {
            self.end_undo();
        }
        // Only a conflict over locks makes the next run take the write token.
        if self.ended.is_none() || self.shortage.is_some() {
            self.cx.session.was_rolled_back = false;
        }
        if self.shortage != Some(Shortage::Busy) {
            self.cx.session.script_wait = None;
        }
        // A run that gives way is repeated, and counts then. A slow one may have been killed.
        if self.ended.is_none() || self.slow.is_some() {
            self.cx.stats.bump(|stats| &stats.commands, self.commands);
        }
        let Run { db, cx, .. } = self;
        if let Some(slow) = &self.slow
            && cx.engine.scripting.scripts.slow.remove(slow)
        {
            cx.engine.set_mode(Mode::SCRIPT_BUSY, false);
        }
        if let Hashes::Own(hashes) = std::mem::replace(&mut db.hashes, self.outer) {
            spare.hashes = hashes;
        }
        cx.session.db = self.home;
        db.index = self.home;
        if self.begins_batch
            && let Some(mut batch) = db.batch.take()
        {
            if self.parts.is_empty() {
                cx.engine.log.append_transaction(&mut batch);
            } else {
                self.parts.push(std::mem::take(&mut *batch));
                cx.engine.log.append_parts(&mut self.parts);
            }
            spare.batch = Some(batch);
        }
        if self.has_changed {
            cx.changed(1);
            cx.propagate = Propagate::Done;
        }
        self.ended.or(self.shortage.map(Fail::from)).map_or(Ok(()), Err)
    }

    /// Runs a command, whose reply is appended.
    fn run_command(&mut self, args: Args<'_>, reply: &mut Reply) -> Result<(), Refusal> {
        if self.ended.is_some() {
            return Err(Refusal::End(ENDED));
        }
        let engine = self.cx.engine;
        let (command, index) = self.permit().check(args)?;
        if let Err(text) = self.check(command) {
            return self.refuse(Some(index), text);
        }
        if command.flags.contains(Flags::WRITE) && !self.has_written {
            if let Some(slow) = self.slow.as_ref().filter(|slow| !slow.may_write()) {
                return Err(Refusal::End(slow.last_words()));
            }
            self.has_written = true;
        }
        match self.cx.session.remote {
            Some(_) => self.admit_forwarded((command, index), args)?,
            None => self.admit_keys((command, index), args)?,
        }
        self.has_published |= command.channels == ChannelUse::Publish;
        let written = self.db.batch.as_ref().map_or(0, |batch| batch.len());
        let start = reply.buf.len();
        let (context, session) = self.cx.parts();
        let stopwatch = context.hooks.stopwatch;
        let is_timed = stopwatch.is_running()
            && (stopwatch.limits.single(command) == 0
                || context.stats.runs(index).calls.is_multiple_of(TIMED_OF));
        let begun = if is_timed { (stopwatch.ticks)() } else { 0 };
        memory::limit_reply(engine, reply);
        let called = engine.call(self.db, context, session, (command, index), args, reply, false);
        self.check_reply(reply)?;
        if is_timed {
            self.note_time(index, args, begun, reply.buf.len() - start);
        }
        if reply.buf.len() == start {
            reply.ok();
        }
        if command.channels == ChannelUse::Publish && !command.has_keys() {
            self.count_subscribers_of_all_nodes(args.at(1), reply, start);
        }
        if called.has_changed {
            self.has_changed = true;
            engine.limit_old_values();
            if !self.is_replicated
                && !self.cx.session.is_on_copies()
                && let Some(batch) = &mut self.db.batch
            {
                batch.truncate(written);
            }
            if engine.mode().intersects(Mode::REPLICA) && !self.cx.session.is_primary {
                engine.keys.replica.note_write(self.db, command, args);
            }
        }
        self.commands += 1;
        self.settle(called);
        self.check_writes()
    }

    /// Locks the keys of a command, and sees to it that the script may use them now.
    #[inline]
    fn admit_keys(
        &mut self,
        (command, index): (&'static Command, u32),
        args: Args<'_>,
    ) -> Result<(), Refusal> {
        let engine = self.cx.engine;
        self.place_keys(command, args)?;
        self.db.index = self.cx.session.db;
        self.admit(command)?;
        if engine.mode().intersects(Mode::HOLDS_KEYS.union(Mode::HOLDS_SLOTS))
            && !self.cx.session.is_primary
            && let Some(busy) =
                engine.waits_for_held(command, args, &self.db.hashes, self.admitted_slot())
        {
            return Err(self.give_up(busy));
        }
        if self.admitted.is_none() && command.flags.contains(Flags::WRITE) {
            self.admitted = self.db.hashes.first().map(|hash| hash.slot());
        }
        if !engine.mode().intersects(Mode::CLUSTER) || self.cx.session.is_primary {
            return Ok(());
        }
        match self.check_slot(command, args) {
            Ok(()) => Ok(()),
            Err(Fail::Locked(busy)) => Err(self.give_up(busy)),
            Err(fail) => self.refuse(Some(index), fail.to_string().into()),
        }
    }

    /// Notes how long a command took that began when the counter was at `begun`.
    fn note_time(&mut self, index: u32, args: Args<'_>, begun: u64, reply: usize) {
        let engine = self.cx.engine;
        let (context, session) = self.cx.parts();
        let nanos = context.hooks.stopwatch.nanos(begun, (context.hooks.stopwatch.ticks)());
        let request = args.bytes();
        let call = FinishedCall { index, args, nanos, request, reply, is_nested: true };
        engine.note_call(&session.info, context, &call);
    }

    /// Notes what is to be done for others when the script is through.
    fn settle(&mut self, called: Called) {
        let engine = self.cx.engine;
        if let Some(after) = called.after {
            let all = self.cx.after.get_or_insert_default();
            all.ready.extend(after.ready);
            all.leaving.extend(after.leaving);
        }
        if !engine.waits.blocking.has_clients() {
            return;
        }
        let slots: Vec<Slot> = self.db.hashes.iter().map(|hash| hash.slot()).collect();
        let all = self.cx.after.get_or_insert_default();
        for slot in slots {
            engine.settle_slot(self.db, slot, called.has_changed, &mut all.ready);
        }
    }

    /// Counts a refusal, and gives it to the script.
    #[cold]
    fn refuse(&mut self, index: Option<u32>, text: Cow<'static, str>) -> Result<(), Refusal> {
        Err(self.permit().refuse(index, text))
    }

    #[inline]
    fn permit(&self) -> Permit<'_> {
        Permit {
            engine: self.cx.engine,
            session: self.cx.session,
            stats: self.cx.stats,
            now: self.cx.now,
            own_name: self.own_name,
            read_only: self.rights.read_only,
        }
    }

    /// Whether the state of the server allows this command now.
    #[inline]
    fn check(&self, command: &Command) -> Result<(), Cow<'static, str>> {
        let mode = self.cx.engine.mode();
        // A script that has written is not stopped by the state of the server.
        if !self.has_written && command.flags.contains(Flags::DENYOOM) && self.rights.lacks_memory {
            return Err("-OOM command not allowed when used memory > 'maxmemory'.".into());
        }
        if mode.is_plain() || self.cx.session.is_primary {
            return Ok(());
        }
        self.check_mode(command, obstacles(self.cx, !self.begins_batch))
    }

    #[cold]
    fn check_mode(&self, command: &Command, mode: Mode) -> Result<(), Cow<'static, str>> {
        let serves_stale = self.cx.config.replication.replica_serve_stale_data;
        if mode.intersects(Mode::STALE) && !serves_stale && !command.flags.contains(Flags::STALE) {
            return Err("Can not execute the command on a stale replica".into());
        }
        if !command.flags.contains(Flags::WRITE) || self.has_written {
            return Ok(());
        }
        if mode.intersects(Mode::READ_ONLY) {
            return Err("-READONLY You can't write against a read only replica.".into());
        }
        if mode.intersects(Mode::DISK_ERROR) {
            return Err(format!("-{}", self.cx.engine.host().disk_error()).into());
        }
        mode.lack_of_replicas().map_or(Ok(()), |error| Err(format!("-{error}").into()))
    }

    /// Finds the places of the command's keys, and sees to it that their slots are locked.
    #[inline]
    fn place_keys(&mut self, command: &Command, args: Args<'_>) -> Result<(), Refusal> {
        let keyspace = self.db.keyspace;
        let Hashes::Own(hashes) = &mut self.db.hashes else {
            unreachable!("they were replaced when the run began");
        };
        hashes.clear();
        match command.keys {
            Keys::None => {}
            Keys::Range { first, last, step } => {
                let places = (first..=range_end(last, args.len())).step_by(step);
                hashes.extend(places.map(|at| keyspace.locate(args.at(at))));
            }
            keys => {
                // The command itself reports bad arguments.
                let places = keys.positions(args).unwrap_or_default();
                hashes.extend(places.into_iter().map(|at| keyspace.locate(args.at(at))));
            }
        }
        let is_cluster = self.cx.engine.mode().intersects(Mode::CLUSTER);
        if self.cx.session.is_on_copies() {
            return Ok(());
        }
        if command.flags.contains(Flags::WALKS) || command.runs_alone(args, is_cluster) {
            return self.need_everything();
        }
        for at in 0..self.db.hashes.len() {
            let slot = self.db.hashes[at].slot();
            if !self.db.locks.covers(slot) {
                self.reach_for(slot)?;
            }
        }
        if command.flags.contains(Flags::FOLLOWS_LINKS) && !is_cluster {
            self.reach_for_links(command, args)?;
        }
        Ok(())
    }

    /// Lets others know that the script runs for long, and what it holds.
    #[cold]
    fn note_slow(&mut self, now: u64) -> Arc<Slow> {
        let engine = self.cx.engine;
        let slow = self.slow.get_or_insert_with(|| {
            let slow = Arc::new(Slow::new(Description {
                name: self.about.name.to_vec(),
                command: self.args.from(0).map(<[u8]>::to_vec).collect(),
                begun: self.others_ran,
                is_function: self.about.is_function,
                is_from_primary: self.cx.session.is_primary,
                has_written: self.has_written,
            }));
            engine.scripting.scripts.slow.add(Arc::clone(&slow));
            slow
        });
        if !self.cx.session.is_on_copies() {
            slow.update(&mut self.db.locks);
        }
        if now.saturating_sub(slow.begun) >= slow::busy_limit(engine)
            && !engine.mode().intersects(Mode::SCRIPT_BUSY)
        {
            engine.set_mode(Mode::SCRIPT_BUSY, true);
            let (time, name) = ((now - slow.begun) / 1000, self.about.name.escape_ascii());
            let line = format!(
                "Slow script detected: still in execution after {time} milliseconds. SCRIPT KILL \
                 may end it. Script name is: {name}."
            );
            engine.host().log(WARNING, &line);
        }
        Arc::clone(slow)
    }

    /// In a cluster: whether the command's keys are here, and where the script may use them.
    fn check_slot(&mut self, command: &'static Command, args: Args<'_>) -> Done {
        let Some(slot) = self.db.hashes.first().map(|hash| hash.slot()) else {
            let obstacle = self.cx.engine.obstacle_of(self.db, self.cx.session, command, args);
            return obstacle.map_or(Ok(()), Err);
        };
        if self.db.hashes.iter().any(|hash| hash.slot() != slot) {
            let name = tessera_table::index::full_name(command);
            return Err(Fail::text(format!(
                "Command '{name}' in script attempted to access keys that don't hash to the same slot"
            )));
        }
        // The other commands of EXEC take effect in any case.
        let was_up = !self.cx.session.mode_at_exec.intersects(Mode::CLUSTER_DOWN);
        let is_admitted = !self.begins_batch && (was_up || !self.outer.is_empty());
        let holds = if self.has_changed || is_admitted { Holds::Finish } else { Holds::Ignore };
        match self.cx.engine.redirect(self.db, self.cx.session, command, args, holds) {
            None => {}
            Some(wait @ Fail::Locked(_)) => return Err(wait),
            Some(fail) => return Err(Fail::Text(elsewhere(&fail.to_string(), command))),
        }
        if self.cx.engine.mode().intersects(Mode::IN_SYNC) && self.may_be_at_source(command, args) {
            return Err(Fail::Text(elsewhere("TRYAGAIN", command)));
        }
        if !self.rights.cross_slot && self.slot.is_some_and(|before| before != slot) {
            let text = "Script attempted to access keys that do not hash to the same slot";
            return Err(Fail::text(text));
        }
        self.slot = Some(slot);
        Ok(())
    }

    /// Whether a command uses an undeclared key of a slot that this node imports. The source's ASK
    /// has only said that the declared keys have left, in the client's database.
    fn may_be_at_source(&mut self, command: &Command, args: Args<'_>) -> bool {
        let Db { hashes, locks, index, .. } = &mut *self.db;
        let mut states = hashes.iter().map(|hash| locks.guard(hash.slot()).state());
        let imports = states.any(|state| matches!(state, SlotState::Importing { .. }));
        if !imports || command.flags.contains(Flags::PUBSUB) {
            return false;
        }
        let is_declared = |key| declared_keys(self.args).any(|at| self.args.at(at) == key);
        let mut keys = tessera_peer::keys_of(command, args, *index).into_iter();
        keys.any(|(index, key, _)| index != self.home || !is_declared(key))
    }
}

/// The error of a script for a redirection that a client would get.
fn elsewhere(redirection: &str, command: &'static Command) -> Cow<'static, str> {
    let name = tessera_table::index::full_name(command);
    match redirection.split(' ').next() {
        Some("TRYAGAIN") => format!(
            "Unable to execute command '{name}' in script because undeclared keys were accessed \
             during rehashing of the slot"
        )
        .into(),
        Some("CLUSTERDOWN") if redirection.contains("not served") => {
            "Script attempted to access a slot not served".into()
        }
        Some("CLUSTERDOWN") if redirection.contains("read") => {
            "Script attempted to execute a write command while the cluster is down and readonly"
                .into()
        }
        Some("CLUSTERDOWN") => {
            "Script attempted to execute a command while the cluster is down".into()
        }
        _ => "Script attempted to access a non local key in a cluster node".into(),
    }
}

/// The state of the node, less the outages that have begun during the script's transaction.
fn obstacles(cx: &Cx<'_>, is_in_exec: bool) -> Mode {
    let mode = cx.engine.mode();
    if is_in_exec { mode - (Mode::OUTAGES - cx.session.mode_at_exec) } else { mode }
}

/// The permissions of a script, if it may run at all. A script that declares flags, in its shebang
/// line or its registration, is checked like a command with those flags.
fn rights(
    cx: &mut Cx<'_>,
    flags: Option<ScriptFlags>,
    read_only: bool,
    is_in_exec: bool,
) -> Result<Rights, Fail> {
    let mode = obstacles(cx, is_in_exec);
    let is_primary = cx.session.is_primary;
    let lacks_memory = cx.session.lacks_memory;
    let allows = |flag| flags.is_some_and(|flags| flags.contains(flag));
    let is_stale = mode.intersects(Mode::STALE)
        && !cx.config.replication.replica_serve_stale_data
        && !is_primary;
    if is_stale && !allows(ScriptFlags::ALLOW_STALE) {
        let text =
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";
        return Err(Fail::text(text));
    }
    let Some(flags) = flags else {
        return Ok(Rights { read_only, lacks_memory, cross_slot: true });
    };
    let writes = !flags.contains(ScriptFlags::NO_WRITES);
    let lacks_memory = lacks_memory && writes && !flags.contains(ScriptFlags::ALLOW_OOM);
    let text = if flags.contains(ScriptFlags::NO_CLUSTER)
        && mode.intersects(Mode::CLUSTER)
        && cx.session.remote.is_none()
    {
        "ERR Can not run script on cluster, 'no-cluster' flag is set."
    } else if writes && mode.intersects(Mode::DISK_ERROR) && !is_primary {
        return Err(Fail::text(cx.engine.host().disk_error()));
    } else if writes && mode.intersects(Mode::READ_ONLY) && !is_primary {
        "READONLY You can't write against a read only replica."
    } else if writes && read_only {
        WRITES_IN_READ_ONLY
    } else if writes && let Some(error) = mode.lack_of_replicas() {
        error
    } else if lacks_memory {
        "OOM command not allowed when used memory > 'maxmemory'."
    } else {
        let read_only = read_only || !writes;
        let cross_slot = flags.contains(ScriptFlags::ALLOW_CROSS_SLOT_KEYS);
        return Ok(Rights { read_only, lacks_memory, cross_slot });
    };
    Err(Fail::text(text))
}

impl Caller for Run<'_, '_, '_, '_> {
    #[inline]
    fn call(&mut self, bytes: &[u8], spans: &[Span], reply: &mut Reply) -> Result<(), Refusal> {
        self.run_command(Args::new(bytes, spans), reply)
    }

    fn interrupt(&mut self) -> Control {
        let now = self.cx.engine.host().clock_us();
        if self.others_ran == 0 {
            self.others_ran = now;
        }
        if let Some(why) = self.ends_on_copies(now) {
            return Control::Kill(why);
        }
        let share = match self.db.locks {
            _ if self.cx.session.is_on_copies() => SHARE,
            Locks::All(_) if self.slow.is_none() => {
                SHARE_ALONE.min(slow::busy_limit(self.cx.engine))
            }
            _ => SHARE,
        };
        if now.saturating_sub(self.others_ran) < share {
            return Control::Continue;
        }
        let (slow, thread) = (self.note_slow(now), self.db.thread);
        if let Locks::All(slots) = &mut self.db.locks
            && !self.cx.session.is_on_copies()
        {
            slots.let_others_in(thread);
        }
        self.cx.let_others_run();
        self.others_ran = self.cx.engine.host().clock_us();
        if slow.is_killed() { Control::Kill(slow.last_words()) } else { Control::Continue }
    }

    fn reserve(&mut self, bytes: usize, has_garbage: bool) -> Grant {
        self.reserve_memory(bytes, has_garbage)
    }

    fn has_free(&mut self, bytes: usize) -> bool {
        super::memory::machine_has(self.cx.engine, bytes as u64)
    }

    fn log(&mut self, level: u8, text: &str) {
        self.cx.engine.host().log(level, text);
    }

    fn set_replicated(&mut self, is_replicated: bool) {
        self.is_replicated = is_replicated;
    }

    fn may_run(&mut self, bytes: &[u8], spans: &[Span]) -> Result<bool, BadCommand> {
        permit::may_run(self.cx.engine, self.cx.session, Args::new(bytes, spans))
    }
}

/// SCRIPT LOAD.
pub fn load(cx: &mut Cx<'_>, body: &[u8]) -> Result<Digest, Fail> {
    let mut worker = Worker::take(cx.engine);
    let digest = worker.load(cx.engine, body, true);
    worker.give_back();
    digest
}
