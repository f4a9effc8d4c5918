//! The context of a command, beside its keys.

use crate::client::acl::Pass;
use crate::iteration::CallContext;
use crate::keys::db::Key;
use crate::notify::events::{EventClass, Notifier};
use crate::wait::blocking::{After, Blocked, ReadyKey, Request};
use crate::{Db, Engine, Hooks, Promise, Served, Session, ThreadStats};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_collections::Kind;
use tessera_config::Config;
use tessera_log::WriteBatch;
use tessera_memory::Scope;
use tessera_resp::Reply;
use tessera_slot::Millis;
use tessera_store::Busy;
use tessera_table::{Args, Command, Done, Flags};

/// Why a client waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Park {
    /// WAIT, WAITAOF: until the client's writes are where it wants them, or the time is up.
    Acknowledged {
        /// The condition that the client waits for.
        promise: Promise,
        /// When the client gets its reply at the latest; `None`: never.
        deadline: Option<Millis>,
        /// The client is not answered: its command runs again, with
        /// [`Session::replicas_confirmed`].
        runs_again: bool,
    },
    /// A blocking command: until a key is fed, or the time is up. The reply comes through
    /// [`crate::Host::send_reply`], or from [`Engine::time_out`].
    Blocked {
        /// When the client gets its reply at the latest; `None`: never.
        deadline: Option<Millis>,
    },
    /// Writes are paused: the command runs again when they go on.
    WritesPaused,
    /// Until the commit of earlier writes has caught up. The command runs again.
    Backlog,
    /// The threads whose clients are to get its message have too much to do: it runs again when
    /// they have less.
    Crowded,
    /// Eviction or indexing has fallen behind, or the budget of working memory has no room. The
    /// command runs again in a later millisecond.
    Memory {
        /// When it last tried, Unix ms.
        since: Millis,
    },
    /// A lock that the command needs is held for longer than its thread waits. The command runs
    /// again when the lock may be free.
    Locked(Busy),
    /// Another thread will complete the client with its reply.
    Elsewhere,
    /// A search thread runs a command that comes before a transaction's others. EXEC runs again
    /// after [`Session::finish_early`] has got its reply.
    Early,
    /// The thread's coordinator takes the client's [job](Engine::take_job), and completes it.
    Proxy {
        /// The command is EXEC, which runs again with the job's replies.
        runs_again: bool,
    },
}

impl Park {
    /// Whether the command has not run, and does when the client goes on.
    pub fn runs_again(self) -> bool {
        matches!(
            self,
            Park::WritesPaused
                | Park::Backlog
                | Park::Crowded
                | Park::Memory { .. }
                | Park::Locked(_)
                | Park::Early
                | Park::Proxy { runs_again: true }
                | Park::Acknowledged { runs_again: true, .. }
        )
    }
}

/// The next step after a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Outcome {
    /// The client's next command.
    #[default]
    Next,
    /// The connection is closed once the reply is out.
    Close,
    /// The peer does not speak this protocol (`foreign.rs`): the connection is closed, and the log
    /// says so.
    Foreign,
    /// The client waits; its further commands wait with it.
    Wait(Park),
    /// The server carries the command out (PSYNC, REPLCONF and the like).
    Replication,
}

/// The context of a command.
pub struct Cx<'a> {
    /// The engine.
    pub engine: &'a Engine,
    /// The client.
    pub session: &'a mut Session,
    /// The reply.
    pub reply: &'a mut Reply,
    /// The configuration of this iteration.
    pub config: &'a Arc<Config>,
    /// The time of the iteration, Unix ms.
    pub now: Millis,
    pub(crate) hooks: &'a Hooks<'a>,
    /// The thread's counters.
    pub stats: &'a ThreadStats,
    /// The error that is answered was counted when a command ran that this one has called.
    pub(crate) error_is_counted: bool,
    /// The next step after the command.
    pub outcome: Outcome,
    /// Whether the client may be made to wait: not in a transaction, and not from the primary's
    /// stream. A script may wait in a transaction that can be rolled back.
    pub may_block: bool,
    /// The number of changes that the command has made.
    pub dirty: u64,
    /// The bytes that have been reserved for the handler's temporary values.
    pub scratch: usize,
    /// Replicas are to run the command though it has changed nothing.
    pub(crate) must_propagate: bool,
    /// The writes that replicas are to run for it.
    pub propagate: Propagate,
    /// The work after the command; nearly always none.
    pub after: Option<Box<After>>,
}

/// The form in which a command that has changed something goes to the log.
#[derive(Debug, Default, PartialEq, Eq)]
pub enum Propagate {
    /// The command as it came.
    #[default]
    AsIs,
    /// This command instead.
    Instead(Vec<Vec<u8>>),
    /// This write of the command's first key instead. It needs no allocation.
    Rewritten(Rewritten),
    /// These commands, as one.
    Many(Vec<Vec<Vec<u8>>>),
    /// These writes, in several databases, as one.
    InDatabases(WriteBatch),
    /// Nothing: what it has called was appended, or kept for the log, when it ran.
    Done,
}

/// A write that does what a command has done to its first key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewritten {
    /// A SET without conditions.
    Set(PlainSet),
    /// A PEXPIREAT with this time.
    ExpireAt(Millis),
}

impl Rewritten {
    /// Calls `take` with its words.
    #[inline]
    pub(crate) fn with_words<T>(self, args: Args<'_>, take: impl FnOnce(&[&[u8]]) -> T) -> T {
        match self {
            Rewritten::Set(set) => set.with_words(args, take),
            Rewritten::ExpireAt(at) => {
                take(&[b"PEXPIREAT", args.at(1), itoa::Buffer::new().format(at.0).as_bytes()])
            }
        }
    }
}

/// The SET that does what a command has done to its first key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlainSet {
    /// The position of the value among the command's arguments.
    pub value: usize,
    /// The key's new expiry time.
    pub until: Option<Millis>,
    /// The key keeps the expiry time that it has.
    pub keeps_expiry: bool,
}

impl PlainSet {
    /// Calls `take` with its words.
    pub(crate) fn with_words<T>(self, args: Args<'_>, take: impl FnOnce(&[&[u8]]) -> T) -> T {
        let (key, value) = (args.at(1), args.at(self.value));
        match self.until {
            Some(at) => {
                take(&[b"SET", key, value, b"PXAT", itoa::Buffer::new().format(at.0).as_bytes()])
            }
            None if self.keeps_expiry => take(&[b"SET", key, value, b"KEEPTTL"]),
            None => take(&[b"SET", key, value]),
        }
    }
}

impl Cx<'_> {
    /// Lets the reply be written while a value is edited. A buffer stays in the account of its
    /// first allocation.
    #[inline(always)]
    pub(crate) fn allocate_reply(&mut self) {
        self.reply.buf.reserve(1);
    }

    /// The pass of the running call.
    #[inline]
    pub fn pass(&self, args: Args<'_>) -> Pass {
        Pass::of_session(self.engine, self.session, || self.entry(), args)
    }

    /// The entry of the running call in the command table.
    pub fn entry(&self) -> (&'static Command, u32) {
        let index = self.session.info.activity.last_command.load(Relaxed).saturating_sub(1) as u32;
        (tessera_table::index::entry(index), index)
    }

    /// The context and the session of a command that this one calls.
    #[inline]
    pub(crate) fn parts(&mut self) -> (CallContext<'_>, &mut Session) {
        let Cx { config, now, hooks, stats, session, .. } = self;
        (CallContext { config, now: *now, hooks, stats }, session)
    }

    /// Serves the thread's other clients, in the middle of a command with
    /// [`Flags::YIELDS`]. What this command has locked stays locked.
    pub fn let_others_run(&self) {
        if let Some(others) = self.hooks.others {
            let _scope = Scope::working();
            // Their messages must not wait for this command's transaction.
            self.engine.host().release_broadcasts();
            crate::notify::outbox::bypass(others);
        }
    }

    /// Says that the command has made so many changes. Without any the log gets nothing.
    #[inline]
    pub fn changed(&mut self, count: u64) {
        self.dirty += count;
    }

    /// Whether somebody wants the command's writes: the log, or the coordinator of a transaction.
    #[inline]
    pub fn is_recorded(&self) -> bool {
        self.engine.log.is_active() && !self.session.is_primary || self.session.returns_effects()
    }

    /// The receiver of the command's events. Those of an effect come with its part.
    #[inline]
    fn notifier(&self) -> Option<Notifier<'_>> {
        let asked = self.config.observe.notify_keyspace_events;
        let notifier = Notifier::new(asked, &self.engine.push.events);
        (!asked.is_empty() && !self.session.applies_effect)
            .then(|| notifier.for_migration(self.session.migrates_keys))
    }

    /// Propagates the command although it has changed nothing.
    pub fn force_propagation(&mut self) {
        self.must_propagate = true;
    }

    /// Says what has happened to a key of the client's database, for keyspace notifications.
    #[inline]
    pub fn notify(&self, class: EventClass, event: &'static str, key: &[u8]) {
        self.notify_in(self.session.db, class, event, key);
    }

    /// As [`Cx::notify`], in any database.
    #[inline]
    pub fn notify_in(&self, db: usize, class: EventClass, event: &'static str, key: &[u8]) {
        if let Some(notifier) = self.notifier() {
            notifier.happened(db, class, event, key);
        }
    }

    /// Says that the command has made a key that was not there (`new`). To be called before the
    /// event that tells what the key holds.
    #[inline]
    pub fn notify_new(&self, key: &[u8]) {
        self.notify(EventClass::New, "new", key);
    }

    /// Says that the command has put a value of the type `new` where one of the type `old` was, or
    /// none. To be called before the event that tells what the key holds.
    #[inline]
    pub fn notify_stored(&self, key: &[u8], old: Option<Kind>, new: Kind) {
        if old.is_none() {
            self.notify_new(key);
        }
        self.notify_replaced(self.session.db, key, old, new);
    }

    /// Sends `overwritten` and `type_changed`, as far as they apply.
    #[inline]
    pub fn notify_replaced(&self, db: usize, key: &[u8], old: Option<Kind>, new: Kind) {
        let Some(old) = old else { return };
        self.notify_in(db, EventClass::Overwritten, "overwritten", key);
        if old != new {
            self.notify_in(db, EventClass::TypeChanged, "type_changed", key);
        }
    }

    /// Says what has happened to fields of a hash.
    #[inline]
    pub fn notify_fields<'f>(
        &self,
        event: &'static str,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) {
        if let Some(notifier) = self.notifier() {
            notifier.happened_to_fields(self.session.db, event, key, fields);
        }
    }

    /// Says that the command has fed a list, sorted set or stream of the client's database in
    /// place, so that clients which wait for it can be served. A key that was made, replaced or
    /// removed is noticed without it.
    #[inline]
    pub fn ready(&mut self, key: Key<'_>) {
        if self.engine.waits.blocking.has_clients() {
            let _scope = Scope::working();
            let ready = ReadyKey::of(self.session.db, key);
            self.after.get_or_insert_default().ready.push(ready);
        }
    }

    /// Chooses what the log gets instead of the command as it came: what depends on the time or on
    /// chance must not be run again by replicas. `command` is made only if somebody reads the log.
    pub fn propagate_instead(&mut self, command: impl FnOnce() -> Vec<Vec<u8>>) {
        if self.is_recorded() {
            let _scope = Scope::working();
            self.propagate = Propagate::Instead(command());
        }
    }

    /// As [`Cx::propagate_instead`] with a SET, whose value is not copied for that.
    pub fn propagate_set(&mut self, set: PlainSet) {
        if self.is_recorded() {
            self.propagate = Propagate::Rewritten(Rewritten::Set(set));
        }
    }

    /// As [`Cx::propagate_instead`] with a PEXPIREAT of the first key.
    pub fn propagate_expiry(&mut self, at: Millis) {
        if self.is_recorded() {
            self.propagate = Propagate::Rewritten(Rewritten::ExpireAt(at));
        }
    }

    /// As [`Cx::propagate_instead`] with several commands, which replicas apply as one.
    pub fn propagate_many(&mut self, commands: impl FnOnce() -> Vec<Vec<Vec<u8>>>) {
        if self.is_recorded() {
            let _scope = Scope::working();
            self.propagate = Propagate::Many(commands());
        }
    }

    /// As [`Cx::propagate_instead`] for a key that was deleted because its time has passed:
    /// `lazyfree-lazy-expire` says how.
    pub fn propagate_expired(&mut self, key: &[u8]) {
        let verb = crate::keys::db::deletion(self.config.memory.lazyfree_lazy_expire);
        self.propagate_instead(|| vec![verb.to_vec(), key.to_vec()]);
    }

    /// Makes the client wait until one of the keys can serve it, at most until `deadline` (Unix ms;
    /// `None`: for ever). If that is not allowed, as in a transaction, the client is answered as if
    /// the time were up.
    pub fn block(
        &mut self,
        keys: &[Key<'_>],
        deadline: Option<Millis>,
        operation: impl Blocked + 'static,
    ) {
        // A client of a proxy port waits at its coordinator.
        if !self.may_block || self.session.remote.is_some() {
            operation.timed_out(self.reply);
            return;
        }
        let db = self.session.db;
        let keys = keys.iter().map(|&key| ReadyKey::of(db, key)).collect();
        let request =
            Request { keys, operation: Box::new(operation), is_tracked: false, signal: None };
        self.after.get_or_insert_default().request = Some(request);
        self.outcome = Outcome::Wait(Park::Blocked { deadline });
    }

    /// Serves the client from the first of the keys that can, or makes it wait for them: all that a
    /// blocking command does once its arguments are read.
    ///
    /// # Errors
    /// Any error of the operation.
    pub fn serve_or_block(
        &mut self,
        db: &mut Db<'_, '_>,
        keys: &[Key<'_>],
        deadline: Option<Millis>,
        mut operation: impl Blocked + 'static,
    ) -> Done {
        for &key in keys {
            if operation.serve(db, self, key)? == Served::Yes {
                return Ok(());
            }
        }
        self.block(keys, deadline, operation);
        Ok(())
    }
}

impl Session {
    /// Whether its latest command was a write.
    pub fn has_just_written(&self) -> bool {
        let index = self.info.activity.last_command.load(Relaxed).checked_sub(1);
        index.is_some_and(|it| tessera_table::index::entry(it as u32).flags.contains(Flags::WRITE))
    }
}

/// Commands that may be propagated to replicas: they are held back while writes are paused.
pub(crate) const PROPAGATED: Flags = Flags::WRITE.union(Flags::MAY_REPLICATE);

/// The results of a handler.
pub(crate) struct Called {
    pub(crate) outcome: Outcome,
    pub(crate) has_changed: bool,
    pub(crate) after: Option<Box<After>>,
}

impl Called {
    /// The command has not run, and does later.
    pub(crate) fn waits(park: Park) -> Called {
        Called { outcome: Outcome::Wait(park), has_changed: false, after: None }
    }
}

/// Whether a command waits for keys and slots that a migration holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holds {
    Await,
    /// A running script has looked at them itself.
    Ignore,
    /// The same for a script that has changed keys, or runs inside EXEC. A cluster that has gone
    /// down meanwhile does not stop it either, since that would leave only some of the writes.
    Finish,
}
