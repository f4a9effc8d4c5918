//! Serving those who wait, after a command that has fed their keys.

use super::signal::Promised;
use super::{After, Blocked, DelayedReply, ReadyKey, Served, Waiter, wants_deletion};
use crate::context::Propagate;
use crate::keys::db::{Db, Key, Locks};
use crate::notify::outbox;
use crate::wait::cleanup::Cleanup;
use crate::{Cx, Engine, Hooks, Iteration, Mode, Outcome, Session};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tessera_config::Config;
use tessera_peer::intents::{Address, Scope};
use tessera_resp::Reply;
use tessera_slot::{Millis, Slot};
use tessera_store::{SharedGuard, SlotGuard, WaitBudget, WaiterId};
use tessera_table::Flags;

/// The waiters that could not be served under a command's own locks.
#[derive(Default)]
pub(crate) struct Unserved {
    /// Keys whose next waiter needs slots that were not locked.
    keys: Vec<Overdue>,
    /// Waiters which were answered and stand in queues of slots that were not locked.
    leaving: Vec<Arc<Waiter>>,
    /// Waiters that have tried all their locked keys in vain since the last change. Without this a
    /// command that touches N keys of one waiter would have it try N keys N times.
    refused: BTreeSet<WaiterId>,
}

/// A key whose next waiter needs slots that were not locked.
struct Overdue {
    key: ReadyKey,
    waiter: Arc<Waiter>,
    /// The waiter before it. It has been asked, and is not asked again: two that need different
    /// slots would take turns for ever.
    behind: Option<WaiterId>,
}

impl Unserved {
    /// Whether there is nothing.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.leaving.is_empty()
    }
}

/// How the service of one waiter ended.
enum Attempt {
    /// It was served, or somebody else had answered it.
    Through,
    /// It goes on waiting.
    Waits,
    /// Slots must be locked for it.
    Later(Arc<Waiter>),
    /// No further waiter is asked now.
    Enough,
}

impl Engine {
    /// Settles the marks of the slots that a command has locked, and serves those who wait for the
    /// keys it has fed.
    #[cold]
    pub(crate) fn serve_waiters(
        &self,
        db: &mut Db<'_, '_>,
        config: &Arc<Config>,
        has_changed: bool,
        after: After,
    ) -> Unserved {
        let mut left = Unserved { leaving: after.leaving, ..Unserved::default() };
        let mut work = VecDeque::from(after.ready);
        self.settle(db, has_changed, &mut work);
        self.serve_work(db, config, work, &mut left);
        left
    }

    /// Serves those who wait for keys that were fed, and for those that are fed by this.
    fn serve_work(
        &self,
        db: &mut Db<'_, '_>,
        config: &Arc<Config>,
        mut work: VecDeque<ReadyKey>,
        left: &mut Unserved,
    ) {
        let home = db.index;
        while let Some(key) = work.pop_front() {
            self.serve_key(db, config, (key, None), &mut work, left);
        }
        db.index = home;
    }

    /// Settles the marks of all slots that are locked.
    fn settle(&self, db: &mut Db<'_, '_>, has_changed: bool, work: &mut VecDeque<ReadyKey>) {
        let (keyspace, changed) = (db.keyspace, &mut db.changed);
        let mut news = |db: usize, key: &[u8]| {
            work.push_back(ReadyKey { db, bytes: key.into(), hash: keyspace.locate(key) });
        };
        match &mut db.locks {
            Locks::Nothing | Locks::SharedGuard(_) => {}
            Locks::One(guard) => guard.settle(has_changed, changed, &mut news),
            Locks::Many(guards) => {
                guards.iter_mut().for_each(|guard| guard.settle(has_changed, changed, &mut news));
            }
            // Marks of watched keys can wait for the next command that comes by.
            Locks::All(_) if !self.hears_of_changes() => {}
            Locks::All(all) => Slot::all().for_each(|slot| {
                all.get(slot).settle(has_changed, changed, &mut news);
            }),
        }
    }

    /// Settles the marks of one slot that is locked.
    pub(crate) fn settle_slot(
        &self,
        db: &mut Db<'_, '_>,
        slot: Slot,
        has_changed: bool,
        ready: &mut Vec<ReadyKey>,
    ) {
        let (keyspace, changed) = (db.keyspace, &mut db.changed);
        let guard = db.locks.guard(slot);
        if guard.is_marked() {
            guard.settle(has_changed, changed, |db, key| {
                ready.push(ReadyKey { db, bytes: key.into(), hash: keyspace.locate(key) });
            });
        }
    }

    /// Serves those who wait for one key, first come first; those up to `last` have been asked.
    /// Once the key is gone, it is of interest to few.
    fn serve_key(
        &self,
        db: &mut Db<'_, '_>,
        config: &Arc<Config>,
        (key, mut last): (ReadyKey, Option<WaiterId>),
        work: &mut VecDeque<ReadyKey>,
        left: &mut Unserved,
    ) {
        db.index = key.db;
        let mut promised = Promised::default();
        loop {
            let is_there = db.peek(key.key()).is_some();
            let guard = db.locks.guard(key.hash.slot());
            let wanted = |id| is_there || wants_deletion(id);
            let Some(id) = guard.next_waiter(key.db, &key.bytes, last, wanted) else {
                if guard.waiters_before(key.db, &key.bytes, None) > 0 {
                    self.recheck_if_held(key.db, key.key());
                }
                return;
            };
            let attempt = match self.waits.blocking.get(id) {
                None => Attempt::Through,
                Some(waiter) => match &waiter.signal {
                    None => self.serve_one(db, config, &key, waiter, work, left),
                    Some(signal) if self.signal(db, (&waiter, signal), &key, &mut promised) => {
                        Attempt::Enough
                    }
                    Some(_) => Attempt::Waits,
                },
            };
            match attempt {
                // No waiter overtakes it.
                Attempt::Later(waiter) => {
                    return left.keys.push(Overdue { key, waiter, behind: last });
                }
                Attempt::Enough => return,
                Attempt::Through | Attempt::Waits => last = Some(id),
            }
        }
    }

    fn serve_one(
        &self,
        db: &mut Db<'_, '_>,
        config: &Arc<Config>,
        key: &ReadyKey,
        waiter: Arc<Waiter>,
        work: &mut VecDeque<ReadyKey>,
        left: &mut Unserved,
    ) -> Attempt {
        let id = waiter.id;
        if left.refused.contains(&id) {
            return Attempt::Waits;
        }
        if waiter.also.is_some_and(|slot| !db.locks.covers(slot)) {
            return Attempt::Later(waiter);
        }
        if self.is_held_by_transaction(&waiter, db.now) {
            self.defer_cleanup(Cleanup::News(key.db, key.bytes.to_vec()));
            return Attempt::Enough;
        }
        let mut operation = waiter.operation.lock();
        let Some(present) = operation.as_mut() else { return Attempt::Through };
        // An element given to it would be lost. Its thread, which may not have heard of that yet,
        // takes it away.
        if waiter.info.is_killed() {
            return Attempt::Through;
        }
        let Some(reply) = self.attempt(db, config, &waiter, &mut **present, key, work) else {
            left.refused.insert(id);
            return Attempt::Waits;
        };
        left.refused.clear();
        *operation = None;
        drop(operation);
        self.waits.blocking.forget(&waiter);
        if self.leave_locked(db, &waiter) {
            left.leaving.push(Arc::clone(&waiter));
        }
        self.host().send_reply(&waiter.info, reply);
        Attempt::Through
    }

    /// Whether a transaction that spans shards holds a key of a waiter, which gets a ticket then.
    fn is_held_by_transaction(&self, waiter: &Waiter, now: Millis) -> bool {
        let mut slots = waiter.keys.iter().map(|key| key.hash.slot()).chain(waiter.also);
        if !slots.any(|slot| self.transactions.may_be_in(slot))
            || self.mode().intersects(Mode::REPLICA)
        {
            return false;
        }
        let other = waiter.other_key();
        let scope = Scope::of(waiter.keys().chain(other.as_deref()), true);
        // The first thread runs deferred cleanup.
        let address = Address { thread: 0, connection: (waiter.info.id, 0), client: None };
        !self.with_transactions(|table| table.admit(address, scope, now))
    }

    /// Lets a waiter's operation try its keys, in its own order: not only the one that is ready,
    /// but all whose slots are locked. Gives the reply for its client, if it has one now.
    fn attempt(
        &self,
        db: &mut Db<'_, '_>,
        config: &Arc<Config>,
        waiter: &Waiter,
        operation: &mut dyn Blocked,
        key: &ReadyKey,
        work: &mut VecDeque<ReadyKey>,
    ) -> Option<DelayedReply> {
        // The client's own session belongs to its thread; what an operation may ask of it is the
        // same here.
        let mut session = Session::new(Arc::clone(&waiter.info), true);
        (session.db, session.no_touch) = (key.db, waiter.no_touch);
        let mut reply = Reply::new(waiter.protocol);
        let touch = std::mem::replace(&mut db.touch, !waiter.no_touch);
        let mut cx = Cx {
            engine: self,
            session: &mut session,
            reply: &mut reply,
            config,
            now: db.now,
            hooks: &Hooks::NOTHING,
            stats: db.observers.stats,
            error_is_counted: false,
            outcome: Outcome::Next,
            may_block: false,
            dirty: 0,
            scratch: 0,
            must_propagate: false,
            propagate: Propagate::AsIs,
            after: None,
        };
        let locked = waiter.keys.iter().filter(|key| db.locks.covers(key.hash.slot()));
        let keys: Vec<Key<'_>> = locked.map(ReadyKey::key).collect();
        let holds_events = self.mode().intersects(Mode::IN_SYNC) && !outbox::is_open();
        if holds_events {
            outbox::open();
        }
        cx.allocate_reply();
        let served = operation.serve_keys(db, &mut cx, &keys);
        let dirty = cx.dirty > 0;
        if dirty {
            self.record_served(&mut cx, db);
        }
        if holds_events {
            outbox::send(self, None);
        }
        let mut ready = cx.after.take().map_or_else(Vec::new, |after| after.ready);
        db.touch = touch;
        for slot in keys.iter().map(|key| key.hash.slot()).chain(waiter.also) {
            if dirty {
                self.waits.slot_offsets.note_change(slot);
            }
            self.settle_slot(db, slot, dirty, &mut ready);
        }
        work.extend(ready);
        match served {
            Ok(Served::Yes) => {}
            Ok(Served::No) => return None,
            Err(fail) => {
                let fail = self.redirect_woken(db, &keys, waiter.info.socket.way()).unwrap_or(fail);
                reply.buf.clear();
                self.fail_waiter(db.observers.stats, &fail, &mut reply);
            }
        }
        waiter.count_call(db.observers.stats, &reply);
        let (offset, depends) = (self.log.offset(), self.whole_dependence());
        Some(DelayedReply { bytes: reply.buf, offset, depends, has_popped: dirty, close: false })
    }

    /// Takes a waiter out of the queues whose slots are locked. True: it stands in others too.
    fn leave_locked(&self, db: &mut Db<'_, '_>, waiter: &Waiter) -> bool {
        let mut others = false;
        for key in &waiter.keys {
            let slot = key.hash.slot();
            if !db.locks.covers(slot) {
                others = true;
            } else {
                self.leave_key(db.locks.guard(slot), key, waiter);
            }
        }
        others
    }

    /// Takes a waiter out of one queue. Its reply counts as a read of the key: the change that has
    /// served it has ended the tracking from before the wait.
    fn leave_key(&self, guard: &mut SlotGuard<'_>, key: &ReadyKey, waiter: &Waiter) {
        self.waits.blocking.leave_key(guard, key, waiter.id);
        if waiter.is_tracked {
            self.push.tracking.note_read(guard, key.key(), waiter.info.id);
        }
    }

    /// Takes a waiter out of all queues. It may be in them no longer.
    pub(crate) fn leave(&self, global: &mut SharedGuard<'_>, waiter: &Arc<Waiter>) {
        let mut has_left = true;
        for key in &waiter.keys {
            match global.try_lock(key.hash.slot()) {
                Some(mut guard) => self.leave_key(&mut guard, key, waiter),
                None => has_left = false,
            }
        }
        if !has_left {
            self.defer_cleanup(Cleanup::Leave(Arc::clone(waiter)));
        }
    }

    /// Does what a command's own locks did not allow, once they are let go.
    #[cold]
    pub(crate) fn serve_left(
        &self,
        global: &mut SharedGuard<'_>,
        iteration: &Iteration<'_>,
        mut left: Unserved,
    ) {
        while !left.is_empty() {
            for waiter in std::mem::take(&mut left.leaving) {
                self.leave(global, &waiter);
            }
            for Overdue { key, waiter, behind } in std::mem::take(&mut left.keys) {
                let mut slots = vec![key.hash.slot()];
                slots.extend(waiter.also);
                let Ok(locked) = global.lock_many_within(&mut slots, iteration.wait_budget) else {
                    let keys = vec![Overdue { key, waiter, behind }];
                    self.defer_cleanup(Cleanup::Serve(Unserved { keys, ..Unserved::default() }));
                    continue;
                };
                let mut db = self.db_for_waiters(iteration, Locks::Many(locked));
                let mut work = VecDeque::new();
                left.refused.clear();
                self.settle(&mut db, false, &mut work);
                self.serve_key(&mut db, iteration.config, (key, behind), &mut work, &mut left);
                self.serve_work(&mut db, iteration.config, work, &mut left);
                self.invalidate_for_waiters(&mut db);
            }
        }
    }

    /// Notifies the clients that may have cached what waiting clients have changed.
    fn invalidate_for_waiters(&self, db: &mut Db<'_, '_>) {
        if !db.changed.is_empty() {
            self.invalidate_changed(None, &std::mem::take(&mut db.changed));
        }
    }

    /// A database with these locks, to serve waiting clients from.
    fn db_for_waiters<'w, 'k: 'w>(
        &'k self,
        iteration: &'w Iteration<'_>,
        locks: Locks<'w, 'k>,
    ) -> Db<'w, 'k> {
        let session = Session::new(Arc::clone(&self.nobody), true);
        self.db(iteration, &session, self.mode(), locks, Flags::WRITE)
    }

    /// Returns whether a transaction holds a locked key. [`Engine::serve_timed`] then looks at it
    /// again, since the rollback of a tentative pop wakes nobody.
    pub(crate) fn recheck_if_held(&self, db: usize, key: Key<'_>) -> bool {
        let is_held = self.transactions.holds(key.hash.slot(), key.bytes);
        if is_held {
            self.waits.blocking.held.lock().insert((db, key.bytes.to_vec()));
        }
        is_held
    }

    /// Asks the operations that wait for time again. Whether there were any. `thread` is the number
    /// of the calling thread, which is not under the global lock.
    pub fn serve_timed(&self, thread: usize, now: Millis) -> bool {
        let waiters: Vec<Arc<Waiter>> =
            self.waits.blocking.timed.lock().values().cloned().collect();
        let keys = waiters.iter().flat_map(|waiter| &waiter.keys);
        let mut due = std::mem::take(&mut *self.waits.blocking.held.lock());
        due.extend(keys.map(|key| (key.db, key.bytes.to_vec())));
        let has_due = !due.is_empty();
        for key in due {
            self.serve_news(&mut self.keyspace.enter(thread), thread, now, vec![key]);
        }
        has_due
    }

    /// Whether a waiter may write to a slot though no command was admitted to do so.
    pub fn may_write_unasked(&self, slot: Slot, now: Millis) -> bool {
        !self.mode().intersects(Mode::WRITES_PAUSED.union(Mode::REPLICA))
            && self.pause_end(now).is_none()
            && !self.migration.slots.held.has(slot)
    }

    /// Serves those who wait for keys that have vanished or come without a command.
    pub(crate) fn serve_news(
        &self,
        global: &mut SharedGuard<'_>,
        thread: usize,
        now: Millis,
        news: Vec<(usize, Vec<u8>)>,
    ) {
        if news.is_empty() {
            return;
        }
        let config = self.config();
        let (hashes, slots, wait_budget) = (&mut Vec::new(), &mut Vec::new(), WaitBudget::none());
        let iteration = Iteration::apart(thread, now, &config, &wait_budget, hashes, slots);
        for (db, bytes) in news {
            let hash = self.keyspace.locate(&bytes);
            let Some(guard) = global.try_lock(hash.slot()) else {
                self.defer_cleanup(Cleanup::News(db, bytes));
                continue;
            };
            let key = ReadyKey { db, hash, bytes: bytes.into() };
            let mut locked = self.db_for_waiters(&iteration, Locks::One(guard));
            let after = After { ready: vec![key], ..After::default() };
            let left = self.serve_waiters(&mut locked, &config, false, after);
            self.invalidate_for_waiters(&mut locked);
            drop(locked);
            self.serve_left(global, &iteration, left);
        }
    }
}
