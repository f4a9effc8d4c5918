//! From a request to its reply: what is common to all commands.

use super::{admission, forwarded, handler, proxied, unknown};
use crate::context::{Called, Cx, Holds, Outcome, PROPAGATED, Park, Propagate};
use crate::exec::redirect::{GUARDED, cross_slot};
use crate::exec::transaction::queue;
use crate::iteration::{CallContext, Iteration};
use crate::keys::db::{Db, ExpiredKeys, Hashes, Locks, Observers};
use crate::keys::evict::{self, Room};
use crate::notify::events::Notifier;
use crate::notify::outbox;
use crate::observe::slot_use;
use crate::script::{Reach, reach, slow};
use crate::stats::CommandStats;
use crate::wait::blocking::{After, Unserved};
use crate::{Engine, Mode, ReplyMode, Session, ThreadStats};
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::Config;
use tessera_resp::{Protocol, Reply};
use tessera_slot::{Millis, Slot};
use tessera_store::{AllSlots, Busy, ExclusiveGuard, KeyHash, MemberHash, SharedGuard};
use tessera_table::{Args, Command, Fail, Flags, Keys, Role, Touches, index, range_end};

/// A request that has been looked up.
#[derive(Clone, Copy)]
pub struct Prepared {
    /// Its entry in the command table; `None`: unknown.
    pub command: Option<&'static Command>,
    /// The entry's index; `u32::MAX` where there is no entry.
    pub index: u32,
    /// The place of its first key, if it has one that is always at the same position.
    pub first: Option<KeyHash>,
    /// The member of the first key's value that it will look for, by its hash; of no meaning for
    /// those that only touch the value, and `None` for those that do not.
    pub member: Option<MemberHash>,
}

impl Prepared {
    #[inline]
    pub(crate) fn is_exec(&self) -> bool {
        self.command.is_some_and(|command| command.role == Role::Exec)
    }

    /// Whether the command may run for long and lets others run meanwhile. EXEC may run a script.
    #[inline]
    pub fn yields(&self) -> bool {
        self.command.is_some_and(|command| {
            command.flags.contains(Flags::YIELDS)
                || matches!(command.role, Role::Script(_) | Role::Exec)
        })
    }
}

impl Engine {
    /// Finds a request's entry in the command table, and where its first key belongs.
    #[inline]
    pub fn prepare(&self, args: Args<'_>) -> Prepared {
        self.prepare_found(self.find(args), args)
    }

    /// As [`Engine::prepare`], for a command that a primary has sent: it is found by its name in
    /// the table too, whatever that is called here.
    pub fn prepare_replicated(&self, args: Args<'_>) -> Prepared {
        // An empty line in the stream has no name.
        let found = args.get(0).and_then(|_| self.find(args).or_else(|| index::find(args)));
        self.prepare_found(found, args)
    }

    #[inline(always)] // it has several callers, and one is the hot path
    pub(super) fn prepare_found(
        &self,
        found: Option<(&'static Command, u32)>,
        args: Args<'_>,
    ) -> Prepared {
        let Some((command, index)) = found else {
            return Prepared { command: None, index: u32::MAX, first: None, member: None };
        };
        let first = match command.keys.first() {
            Some(first) if args.len() > first => Some(self.keyspace.locate(args.at(first))),
            None if command.role.is_script() => crate::script::declared_keys(args)
                .next()
                .map(|at| self.keyspace.locate(args.at(at))),
            _ => None,
        };
        let member = match command.touches {
            Touches::Key => None,
            Touches::Value => Some(MemberHash::NONE),
            Touches::Member(at) => args.get(at.into()).map(MemberHash::of),
        };
        Prepared { command: Some(command), index, first, member }
    }

    /// Runs a request. `global` is entered; a command that needs the exclusive global lock leaves
    /// and enters it again.
    pub fn execute<'k>(
        &'k self,
        global: &mut Option<SharedGuard<'k>>,
        iteration: &mut Iteration<'_>,
        session: &mut Session,
        prepared: Prepared,
        args: Args<'_>,
        reply: &mut Reply,
    ) -> Outcome {
        let start = reply.buf.len();
        let mut outcome = self.dispatch(global, iteration, session, prepared, args, reply);
        if let (Outcome::Wait(Park::Locked(busy)), Some(command)) = (outcome, prepared.command)
            && let Some(fail) = slow::busy_error(self, busy)
        {
            let refusal = self.give_up_exec(global, iteration, session, command, fail.into());
            outcome = self.refuse_or_wait(session, reply, iteration, prepared, refusal);
        }
        if !matches!(outcome, Outcome::Wait(_)) {
            if session.reply_mode != ReplyMode::On && self.judge_import(session, reply, start) {
                outcome = Outcome::Close;
            }
            session.settle_reply(reply, start);
        } else if outcome != Outcome::Wait(Park::Elsewhere) {
            (session.depends, session.has_popped) = (None, false);
        }
        if !matches!(outcome, Outcome::Wait(park) if park.runs_again()) {
            let is_asking = |command: &Command| command.role == Role::Asking;
            // ASKING is for one command, or for one transaction.
            session.asking &=
                session.transaction.is_some() || prepared.command.is_some_and(is_asking);
            // The job of a proxy port's client still needs it.
            if session.has_tracking() && !matches!(outcome, Outcome::Wait(Park::Proxy { .. })) {
                session.end_caching(prepared.command);
            }
        }
        outcome
    }

    /// Refuses a request, keeps it for EXEC, or runs it.
    #[inline]
    fn dispatch<'k>(
        &'k self,
        global: &mut Option<SharedGuard<'k>>,
        iteration: &mut Iteration<'_>,
        session: &mut Session,
        prepared: Prepared,
        args: Args<'_>,
        reply: &mut Reply,
    ) -> Outcome {
        let Some(command) = prepared.command else {
            return self.refuse_unknown(iteration, session, args, reply);
        };
        if let Err(refusal) =
            admission::check(self, session, (command, prepared.index), args, iteration)
        {
            if !command.takes(args.len()) && crate::exec::http::is_http(args) {
                return Outcome::Foreign;
            }
            return match self.give_up_exec(global, iteration, session, command, refusal) {
                Refusal::Fail(fail) => {
                    self.refuse(session, reply, iteration, Some(prepared.index), fail)
                }
                Refusal::Wait(park) => {
                    session.info.activity.last_command.store(prepared.index as usize + 1, Relaxed);
                    Outcome::Wait(park)
                }
            };
        }
        if session.side.is_some() {
            if session.is_proxied() {
                return proxied::dispatch(
                    self, global, iteration, session, prepared, command, args, reply,
                );
            } else if command.role == Role::Peer {
                return forwarded::serve(self, global, iteration, session, args, reply);
            }
        }
        session.lacks_memory = false;
        match evict::room_for(self, global, iteration, session, command) {
            Room::Running if self.waits_for_memory(command, args) => {
                return Outcome::Wait(Park::Memory { since: iteration.now });
            }
            Room::None if !self.leave_to_script(session, command) => {
                return self
                    .deny_memory(global, iteration, session, prepared, command, args, reply);
            }
            _ => {}
        }
        if self.is_behind_waiters(session, command, args, iteration.now) {
            let slot = prepared.first.map_or(Slot::MIN, |key| key.slot());
            return Outcome::Wait(Park::Locked(Busy::slot(slot)));
        }
        if session.transaction.is_some() && command.role != Role::AtOnce {
            return queue::in_transaction(
                self, global, iteration, session, prepared, command, args, reply,
            );
        }
        if let Some(global) = global
            && self.run_as_pipeline(global, iteration, session, (&prepared, args), reply)
        {
            return Outcome::Next;
        }
        let outcome = self.run(global, iteration, session, prepared, command, args, reply);
        if outcome == Outcome::Wait(Park::Locked(Busy::GLOBAL)) && command.role.is_script() {
            // It may have found out only now that it needs the exclusive global lock.
            session.metered.slot = None;
            return self.run(global, iteration, session, prepared, command, args, reply);
        }
        outcome
    }

    /// Whether blocked clients of a proxy port must be served before a command, or before EXEC.
    #[inline]
    fn is_behind_waiters(
        &self,
        session: &Session,
        command: &Command,
        args: Args<'_>,
        now: Millis,
    ) -> bool {
        if !self.waits.blocking.may_have_to_yield() {
            return false;
        }
        match &session.transaction {
            Some(transaction) if command.role == Role::Exec => {
                let uses =
                    transaction.commands().map(|(command, args)| (command, args, session.db));
                self.yields_to_waiters(session, uses, now)
            }
            Some(_) => false,
            None => self.yields_to_waiters(session, [(command, args, session.db)].into_iter(), now),
        }
    }

    // the pieces of one iteration, all borrowed from different owners
    #[allow(clippy::too_many_arguments)]
    pub(super) fn run<'k>(
        &'k self,
        global: &mut Option<SharedGuard<'k>>,
        iteration: &mut Iteration<'_>,
        session: &mut Session,
        prepared: Prepared,
        command: &'static Command,
        args: Args<'_>,
        reply: &mut Reply,
    ) -> Outcome {
        let locks = match self.locks_of(global, iteration, session, prepared, command, args) {
            Ok(locks) => locks,
            Err(refusal) => {
                return self.refuse_or_wait(session, reply, iteration, prepared, refusal);
            }
        };
        let mode = self.mode();
        let mut db = self.db(iteration, session, mode, locks, command.flags);
        if mode.intersects(GUARDED)
            && let Some(redirect) = self.redirect(&mut db, session, command, args, Holds::Await)
        {
            self.note_redirection(&mut db.locks, session);
            drop(db);
            return self.refuse_or_wait(session, reply, iteration, prepared, redirect.into());
        }
        let (may_block, start) = (!session.is_primary, reply.buf.len());
        let context = iteration.context(self);
        let has_events = || !iteration.config.observe.notify_keyspace_events.is_empty();
        if mode.intersects(Mode::IN_SYNC) && (has_events() || command.role.is_script()) {
            outbox::open();
        }
        let called =
            self.call(&mut db, context, session, (command, prepared.index), args, reply, may_block);
        if called.has_changed && mode.intersects(Mode::REPLICA) && !session.is_primary {
            self.keys.replica.note_write(&mut db, command, args);
        }
        let left = self.serve_after(
            &mut db,
            iteration,
            session,
            reply.protocol,
            called.has_changed,
            called.after,
        );
        if self.log.is_active() {
            // WAIT covers what this client was told, which others may have written.
            session.last_write = self.log.offset();
        }
        if mode.intersects(Mode::DURABLE.union(Mode::IN_SYNC)) {
            self.note_dependence(&mut db.locks, session, command.flags, called.has_changed);
            session.has_popped = called.has_changed && command.flags.contains(Flags::BLOCKING);
        }
        if iteration.config.cluster.slot_stats_enabled.is_on() {
            let lens =
                (args.wire_len(), reply.buf.len().saturating_sub(start) + session.shared.bytes());
            slot_use::meter(self, &db, session, lens, called.outcome);
        }
        if let Some(alone) = db.unlock() {
            // No other thread has it alone before the next steps, such as the log of a replica, are
            // done.
            *global = Some(alone.share(iteration.thread));
        }
        if let Some(left) = left {
            let global = global.get_or_insert_with(|| self.keyspace.enter(iteration.thread));
            self.serve_left(global, iteration, left);
        }
        called.outcome
    }

    /// Locks what a command needs.
    #[inline]
    fn locks_of<'w, 'k>(
        &'k self,
        global: &'w mut Option<SharedGuard<'k>>,
        iteration: &mut Iteration<'_>,
        session: &Session,
        prepared: Prepared,
        command: &Command,
        args: Args<'_>,
    ) -> Result<Locks<'w, 'k>, Refusal> {
        if !self.runs_alone(command, args) || session.remote.is_some() && command.role.is_script() {
            return Ok(self.lock(global, iteration, session, prepared.first, command, args)?);
        }
        let needs = (command.keys, self.flags_of(command, args), false);
        let alone = self.be_alone(global, iteration, session, needs)?;
        iteration.hashes.clear();
        if command.role.is_script() {
            let places = command.keys.positions(args)?;
            iteration.hashes.extend(places.into_iter().map(|at| self.keyspace.locate(args.at(at))));
            if self.mode().intersects(Mode::CLUSTER)
                && iteration.hashes.windows(2).any(|pair| pair[0].slot() != pair[1].slot())
            {
                *global = Some(alone.share(iteration.thread));
                return Err(cross_slot().into());
            }
        }
        Ok(Locks::All(AllSlots::new(alone)))
    }

    /// Whether a call runs with the exclusive global lock.
    #[inline]
    pub(crate) fn runs_alone(&self, command: &Command, args: Args<'_>) -> bool {
        command.runs_alone(args, self.mode().intersects(Mode::CLUSTER))
            || command.role.is_script()
                && self.scripting.scripts.has_walkers()
                && reach::script_reach(self, command, args) == Reach::Everything
    }

    /// The exclusive global lock, if a command with these keys and flags may still run then; the
    /// last says that it is EXEC.
    pub(crate) fn be_alone<'k>(
        &'k self,
        global: &mut Option<SharedGuard<'k>>,
        iteration: &Iteration<'_>,
        session: &Session,
        (keys, flags, is_exec): (Keys, Flags, bool),
    ) -> Result<ExclusiveGuard<'k>, Refusal> {
        *global = None;
        let alone =
            self.keyspace.enter_exclusive_within(iteration.wait_budget).map_err(Fail::from)?;
        // The role may have changed while this command waited to be alone.
        let mode = self.mode();
        let admitted = match &session.remote {
            Some(remote) if remote.ending.is_some() => admission::check_part(mode),
            _ if session.is_primary || is_exec && session.is_proxied() => Ok(()),
            _ => admission::check_mode(self, keys, flags, is_exec, mode, iteration, session),
        };
        if let Err(refusal) = admitted {
            *global = Some(alone.share(iteration.thread));
            return Err(refusal);
        }
        Ok(alone)
    }

    /// The database of a client, with these locks, for commands with these flags.
    #[inline(always)] // it would be moved otherwise, and it is large
    pub(crate) fn db<'w, 'k: 'w>(
        &'k self,
        iteration: &'w Iteration<'_>,
        session: &Session,
        mode: Mode,
        locks: Locks<'w, 'k>,
        flags: Flags,
    ) -> Db<'w, 'k> {
        // A write that has come so far came before the pause: what it removes, replicas must be
        // told.
        let is_kept = || {
            !flags.intersects(PROPAGATED)
                && (mode.intersects(Mode::KEEPS_EXPIRED) || self.pause_end(iteration.now).is_some())
        };
        let is_source = session.is_import_source && mode.intersects(Mode::IMPORTS);
        Db {
            locks,
            keyspace: &self.keyspace,
            thread: iteration.thread,
            index: session.db,
            now: iteration.now,
            hashes: Hashes::Found(iteration.hashes),
            wait_budget: iteration.wait_budget,
            access: self.keyspace.fresh_access(iteration.now),
            touch: !session.no_touch,
            counts_reads: iteration.config.memory.maxmemory_policy.counts_reads(),
            expired: expired_keys(session.follows() || is_source, mode, is_kept),
            observers: self.observers(self.stats.thread(iteration.thread), iteration.config),
            changed: Vec::new(),
            retired: Vec::new(),
            batch: None,
            is_pipeline: false,
            undo: None,
        }
    }

    /// The receivers of events that no command has asked for.
    #[inline]
    pub(crate) fn observers<'w>(
        &'w self,
        stats: &'w ThreadStats,
        config: &Config,
    ) -> Observers<'w> {
        Observers {
            log: &self.log,
            slot_offsets: &self.waits.slot_offsets,
            transactions: &self.transactions,
            stats,
            notifier: Notifier::new(config.observe.notify_keyspace_events, &self.push.events),
            lazy_expire: config.memory.lazyfree_lazy_expire,
        }
    }

    /// Runs a command's handler, and has the log get what it has changed.
    #[inline(always)] // its context would be moved otherwise
    #[allow(clippy::too_many_arguments)] // as above
    pub(crate) fn call(
        &self,
        db: &mut Db<'_, '_>,
        context: CallContext<'_>,
        session: &mut Session,
        (command, index): (&'static Command, u32),
        args: Args<'_>,
        reply: &mut Reply,
        may_block: bool,
    ) -> Called {
        let CallContext { config, now, hooks, stats } = context;
        let start = reply.buf.len();
        // Before it runs: CLIENT LIST shows itself.
        session.info.activity.last_command.store(index as usize + 1, Relaxed);
        let mut cx = Cx {
            engine: self,
            session,
            reply,
            config,
            now,
            hooks,
            stats,
            error_is_counted: false,
            outcome: Outcome::Next,
            may_block,
            dirty: 0,
            scratch: 0,
            must_propagate: false,
            propagate: Propagate::AsIs,
            after: None,
        };
        let entry = (command, self.handlers.commands[index as usize]);
        let done = match handler::run(entry, db, &mut cx, args, start) {
            Ok(done) => done,
            Err(park) => return Called::waits(park),
        };
        let has_changed = cx.dirty > 0;
        if has_changed || cx.must_propagate {
            self.record_call(&mut cx, db, args);
        }
        let Cx { outcome, mut after, error_is_counted, .. } = cx;
        if self.mode().intersects(Mode::MONITORED) {
            self.monitor_call(db, session, command, args, (outcome, now));
        }
        if session.has_tracking()
            && self.push.tracking.note_reads(db, session, (command, args), has_changed)
            && let Some(request) = after.as_mut().and_then(|after| after.request.as_mut())
        {
            request.is_tracked = true;
        }
        let counters = &stats.by_command[index as usize];
        count_call(counters, session, outcome);
        if let Err(fail) = done {
            reply.buf.truncate(start);
            session.shared.strings.clear();
            reply.error(fail.to_string());
        }
        if reply.buf.get(start) == Some(&b'-') {
            if !error_is_counted {
                self.stats.note_failure(stats, command.role, &reply.buf[start + 1..]);
            }
            crate::stats::bump(&counters.failed, 1);
        }
        Called { outcome, has_changed, after }
    }

    /// The steps after a command, or a transaction, under its locks: its client begins to wait, and
    /// clients that wait for changed keys are served.
    #[inline]
    pub(crate) fn serve_after(
        &self,
        db: &mut Db<'_, '_>,
        iteration: &Iteration<'_>,
        session: &mut Session,
        protocol: Protocol,
        has_changed: bool,
        mut after: Option<Box<After>>,
    ) -> Option<Unserved> {
        let has_news =
            db.has_news() || matches!(db.locks, Locks::All(_)) && self.hears_of_changes();
        if let Some(request) = after.as_mut().and_then(|after| after.request.take()) {
            self.waits.blocking.register(db, session, protocol, request);
        }
        if !has_news && after.is_none() && db.changed.is_empty() {
            return None;
        }
        let left =
            self.serve_waiters(db, iteration.config, has_changed, *after.unwrap_or_default());
        if !db.changed.is_empty() {
            self.invalidate_changed_by(session.info.id, db);
        }
        (!left.is_empty()).then_some(left)
    }

    /// Whether clients wait for changes of keys, or may have cached some.
    pub(crate) fn hears_of_changes(&self) -> bool {
        self.waits.blocking.has_clients() || self.push.tracking.is_on()
    }

    /// Locks what the command needs: the slots of its keys, or the global lock.
    #[inline(always)] // what it gives would be moved otherwise
    pub(crate) fn lock<'w, 'k>(
        &'k self,
        global: &'w mut Option<SharedGuard<'k>>,
        iteration: &mut Iteration<'_>,
        session: &Session,
        first: Option<KeyHash>,
        command: &Command,
        args: Args<'_>,
    ) -> Result<Locks<'w, 'k>, Fail> {
        iteration.hashes.clear();
        let global = global.get_or_insert_with(|| self.keyspace.enter(iteration.thread));
        match (first, command.keys) {
            (Some(hash), keys) if keys.is_one() => {
                iteration.hashes.push(hash);
                Ok(Locks::One(global.lock_within(hash.slot(), iteration.wait_budget)?))
            }
            (_, Keys::None) => Ok(Locks::SharedGuard(global)),
            (first, keys) => {
                self.lock_keys(global, iteration, session, command, (keys, first), args)
            }
        }
    }

    /// Locks the slots of several keys.
    #[inline(never)]
    fn lock_keys<'w, 'k>(
        &'k self,
        global: &'w mut SharedGuard<'k>,
        iteration: &mut Iteration<'_>,
        session: &Session,
        command: &Command,
        (keys, first): (Keys, Option<KeyHash>),
        args: Args<'_>,
    ) -> Result<Locks<'w, 'k>, Fail> {
        let place = |at: usize| self.keyspace.locate(args.at(at));
        match keys {
            Keys::Range { first: from, last, step } => {
                let end = range_end(last, args.len());
                iteration.hashes.extend(first);
                let skip = usize::from(first.is_some());
                iteration.hashes.extend((from..=end).step_by(step).skip(skip).map(place));
            }
            _ if command.role.is_script() => {
                iteration.hashes.extend(first);
                iteration.hashes.extend(
                    crate::script::declared_keys(args).skip(iteration.hashes.len()).map(place),
                );
            }
            keys => iteration.hashes.extend(keys.positions(args)?.into_iter().map(place)),
        }
        let Some(&one) = iteration.hashes.first() else {
            return Ok(Locks::SharedGuard(global));
        };
        self.keyspace.prefetch_keys(iteration.hashes);
        if iteration.hashes.iter().all(|hash| hash.slot() == one.slot()) {
            return Ok(Locks::One(global.lock_within(one.slot(), iteration.wait_budget)?));
        }
        // The append-only file may be that of a server outside a cluster.
        if self.mode().intersects(Mode::CLUSTER)
            && command.role != Role::Inspect
            && !session.is_primary
            && session.remote.is_none()
            && !session.is_proxied()
            && !session.brings_slots()
        {
            debug_assert!(!command.flags.contains(Flags::EXCLUSIVE));
            return Err(cross_slot());
        }
        iteration.slots.clear();
        iteration.slots.extend(iteration.hashes.iter().map(|hash| hash.slot()));
        Ok(Locks::Many(global.lock_many_within(iteration.slots, iteration.wait_budget)?))
    }

    /// Whether a command waits for eviction. A script that is known only to read does not.
    #[cold]
    fn waits_for_memory(&self, command: &Command, args: Args<'_>) -> bool {
        !command.role.is_script() || self.flags_of(command, args).intersects(PROPAGATED)
    }

    /// Refuses a request that names no command.
    #[cold]
    fn refuse_unknown(
        &self,
        iteration: &mut Iteration<'_>,
        session: &mut Session,
        args: Args<'_>,
        reply: &mut Reply,
    ) -> Outcome {
        if crate::exec::http::is_http(args) {
            return Outcome::Foreign;
        }
        if session.follows() && self.follow_search_command(iteration.thread, session, args) {
            reply.ok();
            return Outcome::Next;
        }
        let fail = unknown::missing_error(self, session, args);
        self.refuse(session, reply, iteration, None, fail)
    }

    /// There is no memory left, which is no matter for a script before it calls what takes some.
    #[cold]
    fn leave_to_script(&self, session: &mut Session, command: &Command) -> bool {
        session.lacks_memory = command.role.is_script();
        session.lacks_memory
    }

    /// Refuses a command for want of memory, unless its keys belong to another node.
    #[cold]
    #[allow(clippy::too_many_arguments)] // as above
    fn deny_memory<'k>(
        &'k self,
        global: &mut Option<SharedGuard<'k>>,
        iteration: &mut Iteration<'_>,
        session: &mut Session,
        prepared: Prepared,
        command: &'static Command,
        args: Args<'_>,
        reply: &mut Reply,
    ) -> Outcome {
        let mut fail = Fail::text("OOM command not allowed when used memory > 'maxmemory'.");
        if self.mode().intersects(Mode::CLUSTER)
            && let Err(other) =
                queue::check_slots(self, global, iteration, session, prepared, command, args)
        {
            fail = other;
        }
        let refusal = self.give_up_exec(global, iteration, session, command, fail.into());
        self.refuse_or_wait(session, reply, iteration, prepared, refusal)
    }

    /// Replies with the refusal's error, or has the command wait.
    #[cold]
    fn refuse_or_wait(
        &self,
        session: &mut Session,
        reply: &mut Reply,
        iteration: &Iteration<'_>,
        prepared: Prepared,
        refusal: Refusal,
    ) -> Outcome {
        match refusal {
            Refusal::Fail(fail) => {
                self.refuse(session, reply, iteration, Some(prepared.index), fail)
            }
            Refusal::Wait(park) => Outcome::Wait(park),
        }
    }

    /// The reply to a command that is refused. EXEC says that the transaction is over, and why.
    #[cold]
    fn give_up_exec<'k>(
        &'k self,
        global: &mut Option<SharedGuard<'k>>,
        iteration: &Iteration<'_>,
        session: &mut Session,
        command: &Command,
        refusal: Refusal,
    ) -> Refusal {
        let Refusal::Fail(fail) = refusal else { return refusal };
        let Some(transaction) = session.transaction.take_if(|_| command.role == Role::Exec) else {
            return Refusal::Fail(fail);
        };
        session.set_transaction(None);
        session.proxied().into_iter().for_each(|proxied| proxied.is_watching = false);
        self.unwatch_all(
            global.get_or_insert_with(|| self.keyspace.enter(iteration.thread)),
            session,
        );
        let text = fail.to_string();
        let redirects =
            text.starts_with(crate::exec::to_primary::REDIRECT) || text.starts_with("MOVED ");
        let fail = if redirects { fail } else { crate::exec::transaction::discarded(&fail) };
        Refusal::Fail(transaction.explain(fail))
    }

    /// Replies with an error without running the command. A transaction which it should have been
    /// part of is spoiled, but not that of a primary, which has run it.
    pub(crate) fn refuse(
        &self,
        session: &mut Session,
        reply: &mut Reply,
        iteration: &Iteration<'_>,
        index: Option<u32>,
        fail: Fail,
    ) -> Outcome {
        let stats = self.stats.thread(iteration.thread);
        session.is_shown_to_monitors = false;
        session.was_rolled_back = false;
        if let Some(index) = index {
            crate::stats::bump(&stats.by_command[index as usize].rejected, 1);
        }
        let text = fail.to_string();
        self.stats.count_error(iteration.thread, text.as_bytes());
        reply.error(text);
        if let Some(transaction) = &mut session.transaction
            && !session.is_primary
        {
            transaction.spoil();
        }
        Outcome::Next
    }
}

/// Counts a call for its command, and for its client.
#[inline(always)]
fn count_call(counters: &CommandStats, session: &Session, outcome: Outcome) {
    match outcome {
        // A blocked call counts when it ends (`blocking/cancel.rs`).
        Outcome::Wait(Park::Blocked { .. }) => {}
        // The server counts it for its client when it finishes.
        Outcome::Wait(_) => crate::stats::bump(&counters.calls, 1),
        _ => {
            crate::stats::bump(&counters.calls, 1);
            crate::stats::bump(&session.info.activity.commands, 1);
        }
    }
}

/// Why a command does not run now.
pub(crate) enum Refusal {
    /// It is answered with this.
    Fail(Fail),
    /// It waits, and runs again then.
    Wait(Park),
}

impl From<Fail> for Refusal {
    fn from(fail: Fail) -> Refusal {
        match fail {
            Fail::Locked(busy) => Refusal::Wait(Park::Locked(busy)),
            fail => Refusal::Fail(fail),
        }
    }
}

/// `is_kept`: what has expired stays for now.
fn expired_keys(follows: bool, mode: Mode, is_kept: impl FnOnce() -> bool) -> ExpiredKeys {
    if follows {
        ExpiredKeys::Show
    } else if mode.intersects(Mode::REPLICA) || mode.intersects(Mode::WRITES_PAUSED) || is_kept() {
        ExpiredKeys::Hide
    } else {
        ExpiredKeys::Remove
    }
}
