//! The undo log of a script, or of a transaction with one, that runs without the write token
//! (`reach.rs`).
//!
//! It has a copy of each key from before the first write to it. The keys' slots stay locked, and
//! the writes are not in the log yet. Messages and events wait in the thread's [`outbox`]. So no
//! client and no replica sees anything that is undone. WATCH and client-side caches may hear of a
//! change too early, which is safe.
//!
//! A script that a proxy port has forwarded always has one, unless it keeps to its declared keys.
//! If it reaches for a key of another shard, it is rolled back and runs on copies instead
//! (`exec/forwarded/workspace.rs`). Its log may take `proxy-max-copy-bytes`.
//!
//! **Size.** Copying a large value costs more than waiting for a quick script. So a log grows
//! beyond [`ORDINARY`] only beside a slow script, and within the budget that this has earned
//! (`slow.rs`). A command that outgrows its log is rolled back. Its session remembers the size, so
//! it copies nothing again before it can have that much.

use super::slow;
use crate::exec::execute::PROPAGATED;
use crate::keys::db::{Key, Locks, store};
use crate::push::outbox;
use crate::table::command::{ChannelUse, Command, Flags, Role};
use crate::{Args, Db, Engine, Mode, Session};
use std::collections::HashMap;
use tessera_slot::Millis;
use tessera_store::{Lookup, NewValue, Value, used_memory};

/// The elements from which the size of a collection is estimated.
const SAMPLES: usize = 16;
/// The bytes that a key takes here, beside its name and its value.
const OVERHEAD: usize = 64;
/// A log up to this size costs less than an attempt to take the write token, in bytes.
const SMALL: usize = 16 << 10;
/// Any log may grow to this size, in bytes.
const ORDINARY: usize = 1 << 20;
/// The largest log, in bytes. A thread serves no other client while it copies.
const LARGEST: usize = 64 << 20;
/// The size that stands for "no log can help".
const UNLIMITED: usize = usize::MAX;

/// A key's entry as it was.
struct Before {
    value: Value,
    expiry: Option<Millis>,
    access: u32,
}

/// The state to which writes can be rolled back. It must be committed or rolled back.
pub(crate) struct UndoLog {
    /// By database and key. `None`: the key did not exist.
    keys: HashMap<(usize, Vec<u8>), Option<Before>>,
    /// The estimated size of the copies.
    bytes: usize,
    /// The most bytes that copies and outbox may take for now.
    limit: usize,
    /// The size to which the log could not grow.
    denied: Option<usize>,
}

impl std::fmt::Debug for UndoLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UndoLog").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl UndoLog {
    /// Begins before the first effect. `None`: no log can take the place of the write token.
    #[cold]
    pub(crate) fn begin(
        engine: &Engine,
        db: &mut Db<'_, '_>,
        session: &Session,
    ) -> Option<Box<UndoLog>> {
        let mut log = UndoLog { keys: HashMap::new(), bytes: 0, limit: SMALL, denied: None };
        if session.remote.is_some() {
            // Values take more memory than their copies have bytes.
            log.limit = 4 * engine.config().proxy.max_copy_bytes.0 as usize;
        } else if engine.mode().intersects(Mode::CLUSTER.union(Mode::REPLICA))
            || matches!(db.locks, Locks::All(_))
            || session.undo_needs > log.limit && !log.grow(engine, db.thread, session.undo_needs)
        {
            return None;
        }
        // The atomic batch has only deletions of expired keys so far. They are never undone.
        if let Some(batch) = &mut db.batch {
            batch.append_to(db.observers.log);
        }
        outbox::send(engine, engine.message_dependence());
        outbox::open();
        Some(Box::new(log))
    }

    /// Prepares for a command whose slots are locked, and grows if need be. False: the command
    /// could not be undone.
    #[cold]
    pub(crate) fn cover(
        &mut self,
        engine: &Engine,
        db: &mut Db<'_, '_>,
        command: &Command,
        args: Args<'_>,
    ) -> bool {
        while let Err(needed) = self.cover_within_limit(db, command, args) {
            if !self.grow(engine, db.thread, needed) {
                self.denied = Some(needed);
                return false;
            }
        }
        true
    }

    /// As [`UndoLog::cover`], without growing.
    ///
    /// # Errors
    /// The least size that the log would need.
    #[cold]
    pub(crate) fn cover_within_limit(
        &mut self,
        db: &mut Db<'_, '_>,
        command: &Command,
        args: Args<'_>,
    ) -> Result<(), usize> {
        if command.channels == ChannelUse::Publish {
            return self.check_room(args.bytes());
        }
        let writes = command.flags.intersects(PROPAGATED);
        if writes && db.hashes.is_empty() || command.role == Role::Migrate {
            return Err(UNLIMITED);
        }
        for at in command.keys.positions(args).unwrap_or_default() {
            self.cover_key(db, args.at(at), writes)?;
        }
        if command.flags.contains(Flags::OTHER_DATABASE)
            && let Some((index, key)) = command.destination(args)
            && index < db.keyspace.databases()
        {
            let home = std::mem::replace(&mut db.index, index);
            let covered = self.cover_key(db, key, true);
            db.index = home;
            covered?;
        }
        // The events of the last command may have filled the log.
        self.check_room(0)
    }

    /// Prepares a key for any command, and copies it before the first write.
    fn cover_key(&mut self, db: &mut Db<'_, '_>, key: &[u8], writes: bool) -> Result<(), usize> {
        let name = (db.index, key.to_vec());
        if self.keys.contains_key(&name) {
            return Ok(());
        }
        let key = db.place(key);
        expire(db, key);
        if !writes {
            return Ok(());
        }
        let found = db.peek_due(key);
        let value = found.as_ref().map_or(0, |found| found.entry().memory(SAMPLES));
        let size = OVERHEAD + key.bytes.len() + value;
        self.check_room(size)?;
        let before = found.map(|found| {
            let entry = found.entry();
            Before { value: entry.clone_value(), expiry: entry.expiry(), access: entry.access() }
        });
        self.keys.insert(name, before);
        self.bytes += size;
        Ok(())
    }

    /// Fails with the size that the log needs, if `more` bytes do not fit.
    fn check_room(&self, more: usize) -> Result<(), usize> {
        let needed = self.bytes + outbox::memory() + more;
        if needed <= self.limit { Ok(()) } else { Err(needed) }
    }

    /// Raises the limit to `needed` bytes or more, if that is allowed now.
    fn grow(&mut self, engine: &Engine, thread: usize, needed: usize) -> bool {
        if needed > LARGEST {
            return false;
        }
        // The limit doubles at least, so a command is rolled back only a few times.
        let limit = needed.next_power_of_two().max(ORDINARY);
        if limit > ORDINARY {
            let (more, most) = (limit - self.limit, engine.config().memory.maxmemory.0);
            let would_evict = most != 0 && (used_memory() + more) as u64 > most;
            let now = engine.host().clock_us();
            if would_evict
                || !slow::slow_obstacle(engine, thread).is_some_and(|slow| slow.grant(more, now))
            {
                return false;
            }
        }
        self.limit = limit;
        true
    }

    /// Keeps all writes, and sends what was held back. The slots are still locked.
    pub(crate) fn commit(self, engine: &Engine) {
        // With durable writes they have to follow the writes in the log.
        if !engine.mode().intersects(Mode::IN_SYNC) {
            outbox::send(engine, None);
        }
    }

    /// Puts all keys back. Drops what was held back, and the writes that the log was to get.
    pub(crate) fn roll_back(self, db: &mut Db<'_, '_>, session: &mut Session) {
        outbox::take();
        session.undo_needs = self.denied.unwrap_or(UNLIMITED);
        for ((index, key), before) in self.keys {
            let hash = db.keyspace.locate(&key);
            let guard = db.locks.guard(hash.slot());
            if let Lookup::Found(found) = guard.lookup(index, &key, hash) {
                found.delete();
            }
            if let Some(Before { value, expiry, access }) = before {
                store(guard.lookup(index, &key, hash), NewValue::Owned(value), expiry, access);
            }
            // The key is not tracked any more, so even a client with NOLOOP must be told.
            if session.has_tracking() {
                db.retired.push(key.into());
            }
        }
        if let Some(batch) = &mut db.batch {
            batch.truncate(0);
        }
    }
}

/// Deletes an expired key for good. Replicas and subscribers are told at once.
fn expire(db: &mut Db<'_, '_>, key: Key<'_>) {
    let batch = db.batch.take();
    outbox::bypass(|| {
        db.peek(key);
    });
    db.batch = batch;
}
