//! The usual way of a command on keys: one client's requests, run one after another.
//!
//! They share one admission and one context. Their writes reach the log in one append, because
//! threads contend for its end, and their slots stay locked until then. All of their replies depend
//! on the same offset.
//!
//! A pipeline never waits for a slot, so it takes them in any order. It refuses every request that
//! must wait, be redirected or be shown to somebody, before anything has changed. `execute.rs` has
//! the general way for those.

use super::admission;
use super::lookahead::further_keys;
use super::plain::Plain;
use super::redirect::UNUSUAL;
use crate::keys::db::{Db, Hashes, Locks};
use crate::keys::evict;
use crate::stats::bump;
use crate::{Engine, Iteration, Mode, Outcome, Prepared, ReplyMode, Session};
use smallvec::SmallVec;
use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use tessera_log::WriteBatch;
use tessera_resp::Reply;
use tessera_slot::{Offset, Slot, SlotState};
use tessera_store::{KeyHash, SharedGuard, SlotGuard};
use tessera_table::{Args, Command, Flags, Group, Keys, Role};

/// Longer requests take the general way, which copies them into the log only once.
const LONGEST_REQUEST: usize = 8 << 10;
/// The writes are appended when they have so many bytes.
const MOST_PENDING: usize = 16 << 10;

/// The modes in which every command takes the general way.
const GENERAL: Mode = UNUSUAL.union(Mode::MONITORED).union(Mode::PAUSED).union(Mode::KEEPS_EXPIRED);
/// The modes in which a reply may wait for a commit.
const COMMITTING: Mode = Mode::DURABLE.union(Mode::IN_SYNC);
/// The commands that may wait, or need more than their own keys.
const DEMANDING: Flags = Flags::BLOCKING
    .union(Flags::YIELDS)
    .union(Flags::EXCLUSIVE)
    .union(Flags::WALKS)
    .union(Flags::ADMIN)
    .union(Flags::PUBSUB)
    .union(Flags::MAY_REPLICATE)
    .union(Flags::OTHER_DATABASE);

thread_local! {
    /// An empty batch, whose memory serves the thread's next pipeline.
    static SPARE: Cell<Option<Box<WriteBatch>>> = const { Cell::new(None) };
}

impl Prepared {
    /// The command, if this request can run in a pipeline.
    #[inline(always)]
    pub(super) fn pipelined(&self, args: Args<'_>) -> Option<&'static Command> {
        let command = self.command?;
        let is_usual = matches!(command.keys, Keys::Range { .. })
            && command.role == Role::Usual
            && command.flags.intersects(Flags::READONLY.union(Flags::WRITE))
            && !command.flags.intersects(DEMANDING)
            && command.alone_if.is_none()
            && !matches!(command.group, Group::Server | Group::Cluster)
            && command.takes(args.len())
            && args.wire_len() <= LONGEST_REQUEST;
        is_usual.then_some(command)
    }
}

/// A series of one client's requests.
pub struct Pipeline<'w, 'k> {
    /// The client.
    pub session: &'w mut Session,
    engine: &'k Engine,
    global: &'w SharedGuard<'k>,
    iteration: &'w Iteration<'w>,
    /// The mode at the beginning. No request runs in another one.
    mode: Mode,
    /// The slots that are locked, and the writes that the log lacks.
    db: Db<'w, 'k>,
    /// The slots of those writes, where replies wait for commits.
    written: SmallVec<Slot, 32>,
    /// The offset that the replies depend on.
    depends: Option<Offset>,
    has_run: bool,
}

impl Engine {
    /// Lets `run` pass a client's requests to a pipeline, and then logs their writes. `None`: the
    /// client's commands must take the general way.
    #[inline]
    pub fn pipeline<'w, 'k: 'w, T>(
        &'k self,
        global: &'w SharedGuard<'k>,
        iteration: &'w Iteration<'w>,
        session: &'w mut Session,
        run: impl FnOnce(&mut Pipeline<'w, 'k>) -> T,
    ) -> Option<T> {
        let mode = self.mode();
        if mode.intersects(GENERAL) || !is_ordinary(iteration, session) {
            return None;
        }
        let mut db = self.db(iteration, session, mode, Locks::Nothing, Flags::WRITE);
        db.is_pipeline = true;
        if self.log.is_active() && !session.is_primary {
            db.batch = Some(SPARE.take().unwrap_or_default());
        }
        let mut pipeline = Pipeline {
            session,
            engine: self,
            global,
            iteration,
            mode,
            db,
            written: SmallVec::new(),
            depends: None,
            has_run: false,
        };
        let result = run(&mut pipeline);
        pipeline.finish();
        Some(result)
    }

    /// Runs one request as a pipeline. False: it must take the general way.
    pub(super) fn run_as_pipeline<'k>(
        &'k self,
        global: &SharedGuard<'k>,
        iteration: &Iteration<'_>,
        session: &mut Session,
        (prepared, args): (&Prepared, Args<'_>),
        reply: &mut Reply,
    ) -> bool {
        let Some((command, first)) = prepared.pipelined(args).zip(prepared.first) else {
            return false;
        };
        let mut keys: SmallVec<KeyHash, 8> = SmallVec::from([first]);
        keys.extend(further_keys(self, command.keys, args));
        self.keyspace.prefetch_keys(&keys);
        self.pipeline(global, iteration, session, |it| it.run(prepared, &keys, args, reply))
            .unwrap_or(false)
    }
}

/// Whether nothing has to happen between one of a client's commands and the next.
#[inline]
fn is_ordinary(iteration: &Iteration<'_>, session: &Session) -> bool {
    session.authenticated
        && session.side.is_none()
        && session.remote.is_none()
        && session.import.is_none()
        && session.transaction.is_none()
        && session.subscriptions.is_none()
        && session.reply_mode == ReplyMode::On
        && !session.asking
        && !session.has_tracking()
        && !iteration.config.cluster.slot_stats_enabled.is_on()
        && iteration.config.observe.notify_keyspace_events.is_empty()
}

impl<'w> Pipeline<'w, '_> {
    /// Runs a request with the keys that [`Lookahead::add`](crate::Lookahead::add) has found for
    /// it. False: it has not run, and must take the general way once the pipeline has ended.
    #[inline(always)]
    pub fn run(
        &mut self,
        prepared: &Prepared,
        keys: &'w [KeyHash],
        args: Args<'_>,
        reply: &mut Reply,
    ) -> bool {
        let Some(command) = prepared.command else { return false };
        let entry = (command, prepared.index);
        if !self.admits(entry, args) {
            return false;
        }
        let has_run = match Plain::of(command, args, self.iteration.now) {
            Some(plain) if self.run_plain(plain, prepared.index, keys[0], reply) => true,
            _ => self.run_handler(entry, keys, args, reply),
        };
        self.has_run |= has_run;
        has_run
    }

    #[inline(always)]
    fn admits(&self, entry: (&'static Command, u32), args: Args<'_>) -> bool {
        let Pipeline { engine, iteration, mode, .. } = *self;
        let flags = entry.0.flags;
        if self.session.is_primary {
            return true;
        }
        if flags.contains(Flags::DENYOOM) && !evict::has_known_room(engine, iteration) {
            return false;
        }
        if mode.is_plain() && !mode.intersects(Mode::RESTRICTED) {
            return true;
        }
        // A writable replica keeps a record of what its clients change.
        !(flags.contains(Flags::WRITE) && mode.intersects(Mode::REPLICA))
            && admission::admits_in_mode(engine, self.session, entry, args, (mode, iteration))
    }

    /// Whether commands may simply run in a slot that has just been locked.
    #[inline(always)]
    fn is_served(&self, guard: &SlotGuard<'_>) -> bool {
        self.engine.mode() == self.mode
            && (self.session.is_primary
                || !self.mode.intersects(Mode::CLUSTER)
                || guard.state() == SlotState::Served)
            && !(self.mode.intersects(Mode::INTENTS)
                && self.engine.transactions.may_be_in(guard.slot()))
    }

    /// False: the request needs its handler, or the general way.
    #[inline(always)]
    fn run_plain(&mut self, plain: Plain<'_>, index: u32, key: KeyHash, reply: &mut Reply) -> bool {
        let Pipeline { engine, iteration, .. } = *self;
        let Some(mut guard) = self.global.try_lock(key.slot()) else { return false };
        if !self.is_served(&guard)
            || plain.run(engine, (&mut guard, key), iteration, self.session, reply).is_none()
        {
            return false;
        }
        let activity = &self.session.info.activity;
        activity.last_command.store(index as usize + 1, Relaxed);
        bump(&activity.commands, 1);
        bump(&engine.stats.thread(iteration.thread).by_command[index as usize].calls, 1);
        match &mut self.db.batch {
            Some(batch) if plain.is_write() => {
                plain.record(batch, self.db.index);
                self.db.locks.add(guard);
                self.note_logged(&[key]);
            }
            _ => self.note_unlogged(&[key], plain.is_write()),
        }
        true
    }

    #[inline(never)]
    fn run_handler(
        &mut self,
        entry: (&'static Command, u32),
        keys: &'w [KeyHash],
        args: Args<'_>,
        reply: &mut Reply,
    ) -> bool {
        if !entry.0.flags.contains(Flags::BRIEF) && self.pending() > 0 {
            // Other threads must not wait for the earlier slots while a long command runs.
            self.flush();
        }
        if !self.lock(keys) {
            return false;
        }
        if entry.0.flags.contains(Flags::FOLLOWS_LINKS) && !self.lock_linked(entry.0, args) {
            return false;
        }
        let before = self.pending();
        let context = self.iteration.context(self.engine);
        let may_block = !self.session.is_primary;
        self.db.hashes = Hashes::Found(keys);
        let called =
            self.engine.call(&mut self.db, context, self.session, entry, args, reply, may_block);
        // A read logs the deletion of an expired key.
        if self.pending() > before || called.has_changed && self.db.batch.is_some() {
            self.note_logged(keys);
        } else {
            self.note_unlogged(keys, called.has_changed);
            if before == 0 {
                self.unlock();
            }
        }
        debug_assert!(matches!(
            called.outcome,
            Outcome::Next | Outcome::Wait(crate::Park::Locked(_) | crate::Park::Memory { .. })
        ));
        matches!(called.outcome, Outcome::Next)
    }

    /// Locks the slots of these keys. False: one of them is not free, or not simply served.
    #[inline(always)]
    fn lock(&mut self, keys: &[KeyHash]) -> bool {
        let is_one_slot = self.mode.intersects(Mode::CLUSTER) && !self.session.is_primary;
        if is_one_slot && keys.iter().any(|key| key.slot() != keys[0].slot()) {
            return false;
        }
        keys.iter().all(|key| self.lock_slot(key.slot()))
    }

    #[inline(always)]
    fn lock_slot(&mut self, slot: Slot) -> bool {
        if self.db.locks.covers(slot) {
            return true;
        }
        // Clients that watch, cache or wait for keys have marked their slots.
        match self.global.try_lock(slot) {
            Some(guard) if self.is_served(&guard) && !guard.is_marked() => {
                self.db.locks.add(guard);
                true
            }
            _ => false,
        }
    }

    /// Locks the slots to which a command's values link. Only the general way lets a reply wait for
    /// the commit of those.
    #[inline(never)]
    fn lock_linked(&mut self, command: &Command, args: Args<'_>) -> bool {
        if self.mode.intersects(Mode::CLUSTER) {
            return true;
        }
        // The policy writes keys to which nothing links yet.
        if !self.iteration.config.data.ts_compaction_policy.0.is_empty() {
            return false;
        }
        let mut slots = self.db.linked_slots(command, args).into_iter();
        slots.all(|slot| !self.mode.intersects(COMMITTING) && self.lock_slot(slot))
    }

    /// The bytes that the log lacks.
    #[inline(always)]
    fn pending(&self) -> usize {
        self.db.batch.as_ref().map_or(0, |batch| batch.bytes().len())
    }

    /// A command with these keys has written to the batch. Their slots stay locked.
    #[inline(always)]
    fn note_logged(&mut self, keys: &[KeyHash]) {
        if self.mode.intersects(COMMITTING) {
            self.written.extend(keys.iter().map(|key| key.slot()));
        }
        if !(1..MOST_PENDING).contains(&self.pending()) {
            self.flush();
        }
    }

    /// A command with these keys has added nothing to the batch. Their slots are still locked.
    #[inline(always)]
    fn note_unlogged(&mut self, keys: &[KeyHash], has_changed: bool) {
        // A pending write will end after all that this command can have seen.
        if self.mode.intersects(COMMITTING) && self.pending() == 0 {
            let end = self.engine.shown_end();
            for key in keys {
                let offset = self.engine.waits.slot_offsets.look_at(key.slot(), end, has_changed);
                self.depends = self.depends.max(Some(offset));
            }
        }
    }

    /// Appends the pending writes, and unlocks all slots.
    fn flush(&mut self) {
        if let Some(batch) = &mut self.db.batch {
            self.engine.log.append_batch(batch);
        }
        if !self.written.is_empty() {
            let end = self.engine.shown_end();
            for slot in self.written.drain(..) {
                self.engine.waits.slot_offsets.look_at(slot, end, true);
            }
            self.depends = self.depends.max(Some(end));
        }
        self.unlock();
    }

    #[inline(always)]
    fn unlock(&mut self) {
        match &mut self.db.locks {
            Locks::Many(guards) => guards.clear(),
            locks => *locks = Locks::Nothing,
        }
    }

    #[inline]
    fn finish(&mut self) {
        if self.pending() > 0 || !self.written.is_empty() {
            self.flush();
        }
        if self.db.batch.is_some() {
            SPARE.set(self.db.batch.take());
        }
        if !self.has_run {
            return;
        }
        if self.engine.log.is_active() {
            // WAIT covers what this client was told, which others may have written.
            self.session.last_write = self.engine.log.offset();
        }
        // An administrator is told how things are, also if the disk takes nothing.
        if self.depends.is_some() && !self.session.info.socket.admin {
            self.session.depends = self.session.depends.max(self.depends);
        }
    }
}
