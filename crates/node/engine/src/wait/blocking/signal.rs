//! Blocked clients of a proxy port.
//!
//! Such a client may wait on several shards, so no shard may hand it an element. It stands in the
//! queues of its keys like any waiter, but only gets a *signal*. Its coordinator then tries the
//! command. It keeps its place until the coordinator takes it out.
//!
//! A signal promises the next turn at a key, so the waiters behind it are not asked until it is
//! over. They get their elements in the order of the queue then, as on one server. A promise
//! runs out if the coordinator is slow.

use super::{Blocked, ReadyKey, Request, Served, Waiter};
use crate::keys::db::{Db, Key};
use crate::wait::cleanup::Cleanup;
use crate::{Cx, Engine, Session};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_collections::{Collection, List, SortedSet, Stream, StreamId};
use tessera_peer::intents::Address;
use tessera_peer::wire::{ByteBuf, Note, Want};
use tessera_resp::Protocol;
use tessera_slot::{Millis, SlotState};
use tessera_store::{SharedGuard, WaiterId};
use tessera_table::Fail;

/// How long a promise lasts, in milliseconds.
pub(super) const PROMISE: u64 = 250;

/// When a client leaves a key to earlier waiters that are being served. The signal passes on to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Yields {
    Never,
    /// If they need all its elements.
    IfScarce,
    Always,
}

/// The part of a waiter that is signaled. Its mutex is a leaf.
pub(crate) struct Signal {
    pub(super) address: Address,
    wants: Vec<(ReadyKey, Want)>,
    /// When the signal was sent, Unix ms.
    sent: Mutex<Option<Millis>>,
}

/// The operation of such a waiter, which is never asked to serve.
struct Signalled {
    wants_deletion: bool,
}

impl Blocked for Signalled {
    fn serve(&mut self, _: &mut Db<'_, '_>, _: &mut Cx<'_>, _: Key<'_>) -> Result<Served, Fail> {
        Ok(Served::No)
    }

    fn wants_deletion(&self) -> bool {
        self.wants_deletion
    }
}

/// The consumer groups whose turn one pass through a key's queue has promised.
#[derive(Default)]
pub(super) struct Promised {
    groups: Vec<ByteBuf>,
}

/// Whether a key can serve a client with this wish.
fn can_serve(db: &mut Db<'_, '_>, key: Key<'_>, want: &Want) -> bool {
    let found = db.peek_hiding(key);
    let stream = found.as_ref().and_then(|found| found.collection::<Stream>());
    let has_entry = |stream: &Stream, id| stream.entries.last_present().is_some_and(|it| it > id);
    match want {
        Want::List => found.as_ref().is_some_and(|it| it.collection::<List>().is_some()),
        Want::Elements(least) => found
            .as_ref()
            .and_then(|it| it.collection::<List>())
            .is_some_and(|list| list.len() as u64 >= *least),
        Want::SortedSet => found.as_ref().is_some_and(|it| it.collection::<SortedSet>().is_some()),
        Want::Entry(behind) => {
            let (ms, seq) = behind.unwrap_or_default();
            stream.is_some_and(|stream| has_entry(&stream, StreamId::new(ms, seq)))
        }
        // Without the group the client is to get its error.
        Want::Group(name) => !stream.is_some_and(|stream| {
            stream.groups.get(&name[..]).is_some_and(|group| !has_entry(&stream, group.last_id))
        }),
    }
}

impl Engine {
    /// Signals a waiter if a key has something for it. True: the waiters behind it must wait.
    pub(super) fn signal(
        &self,
        db: &mut Db<'_, '_>,
        (waiter, signal): (&Arc<Waiter>, &Signal),
        key: &ReadyKey,
        promised: &mut Promised,
    ) -> bool {
        let Some((_, want)) = signal.wants.iter().find(|(own, _)| own == key) else { return false };
        if !can_serve(db, key.key(), want)
            || matches!(want, Want::Group(name) if promised.groups.contains(name))
        {
            return false;
        }
        let sent = *signal.sent.lock();
        match sent {
            Some(at) if db.now.0.abs_diff(at.0) > PROMISE => return false,
            Some(_) => {}
            None => {
                self.note_signal(waiter, signal, Some(db.now));
                self.send_note(signal.address, Note::Wake);
            }
        }
        if let Want::Group(name) = want {
            promised.groups.push(name.clone());
        }
        matches!(want, Want::List | Want::Elements(_) | Want::SortedSet)
    }

    /// Whether a waiter in front of `own` has a promise and waits for a key that passes the test.
    pub(super) fn is_promised(
        &self,
        is_used: impl Fn(&ReadyKey) -> bool,
        own: Option<WaiterId>,
        now: Millis,
    ) -> bool {
        let timed = self.waits.blocking.timed.lock();
        let earlier = timed.values().take_while(|waiter| own.is_none_or(|own| waiter.id < own));
        earlier.filter(|waiter| waiter.keys.iter().any(&is_used)).any(|waiter| {
            let sent = waiter.signal.as_ref().and_then(|signal| *signal.sent.lock());
            sent.is_some_and(|at| now.0.abs_diff(at.0) <= PROMISE)
        })
    }

    /// Whether a client leaves a key to the waiters in front of `own`.
    fn is_claimed(
        &self,
        db: &mut Db<'_, '_>,
        key: &ReadyKey,
        want: &Want,
        own: Option<WaiterId>,
        yields: Yields,
    ) -> bool {
        if yields == Yields::Never {
            return false;
        }
        let len = db.peek_hiding(key.key()).and_then(|found| match want {
            Want::List | Want::Elements(_) => found.collection::<List>().map(|list| list.len()),
            Want::SortedSet => found.collection::<SortedSet>().map(|set| set.len()),
            Want::Entry(_) | Want::Group(_) => None,
        });
        let earlier = db.locks.guard(key.hash.slot()).waiters_before(key.db, &key.bytes, own);
        len.is_some_and(|len| yields == Yields::Always || len <= earlier)
            && self.is_promised(|other| other == key, own, db.now)
    }

    /// Wakes the signaled waiters whose missing keys may appear at another node. `thread` is the
    /// number of the calling thread, which is not under the global lock.
    pub fn wake_displaced(&self, thread: usize) {
        let blocking = &self.waits.blocking;
        if blocking.signalled.load(Relaxed) == 0 {
            return;
        }
        let global = self.keyspace.enter(thread);
        let mut may_be_elsewhere = |key: &ReadyKey| {
            let state = global.try_lock(key.hash.slot()).map(|guard| guard.state());
            matches!(state, Some(SlotState::Migrating { .. } | SlotState::Remote { .. }))
        };
        for shard in &blocking.waiters {
            let waiters: Vec<Arc<Waiter>> = shard.lock().values().cloned().collect();
            for waiter in waiters {
                if let Some(signal) = &waiter.signal
                    && waiter.keys.iter().any(&mut may_be_elsewhere)
                {
                    self.send_note(signal.address, Note::Wake);
                }
            }
        }
    }

    /// While a promise is out, time alone may give its element to the next waiter.
    fn note_signal(&self, waiter: &Arc<Waiter>, signal: &Signal, sent: Option<Millis>) {
        *signal.sent.lock() = sent;
        self.waits.blocking.set_timed(waiter, sent.is_some());
    }

    /// Queues a client at locked keys, or renews its signal if it stands there. Gives for each key
    /// whether it is worth a try now, and the wish with its id filled in. The flag says that the
    /// client has left a key to earlier waiters.
    pub(crate) fn await_signal(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        mut wants: Vec<(ReadyKey, Want)>,
        yields: Yields,
    ) -> (Vec<(bool, Want)>, bool) {
        let own = session.signalled().map(|waiter| waiter.id);
        let is_new = own.is_none();
        let mut found = Vec::new();
        let mut has_yielded = false;
        for (key, want) in &mut wants {
            db.index = key.db;
            let entry = db.peek_hiding(key.key());
            if *want == Want::Entry(None) {
                let stream = entry.as_ref().and_then(|entry| entry.collection::<Stream>());
                let last = stream.map_or(StreamId::MIN, |stream| stream.entries.last_id());
                *want = Want::Entry(Some((last.ms, last.seq)));
            }
            // A key of another type gives the command its error, unless it waits already.
            let is_there =
                is_new && entry.is_some() && matches!(want, Want::List | Want::SortedSet);
            let is_ready = is_there || can_serve(db, key.key(), want);
            let is_claimed = is_ready && self.is_claimed(db, key, want, own, yields);
            has_yielded |= is_claimed;
            found.push((is_ready && !is_claimed, want.clone()));
        }
        if is_new {
            let wants_deletion = wants.iter().any(|(_, want)| matches!(want, Want::Group(_)));
            let request = Request {
                keys: wants.iter().map(|(key, _)| key.clone()).collect(),
                operation: Box::new(Signalled { wants_deletion }),
                is_tracked: false,
                signal: Some(Signal { address: session.address(), wants, sent: Mutex::new(None) }),
            };
            self.waits.blocking.register(db, session, Protocol::Resp2, request);
        }
        if let Some(waiter) = session.signalled()
            && let Some(signal) = &waiter.signal
        {
            let is_ready = found.iter().any(|(is_ready, _)| *is_ready);
            let is_withdrawn = !is_ready && signal.sent.lock().is_some();
            self.note_signal(&waiter, signal, is_ready.then_some(db.now));
            // A list that is too short for this client may serve the waiters that it has held back.
            if is_withdrawn && let [(key, Want::Elements(_))] = &signal.wants[..] {
                self.defer_cleanup(Cleanup::News(key.db, key.bytes.to_vec()));
            }
        }
        (found, has_yielded)
    }

    /// Takes a client out of its queues, unless it waits for just these `wants`. What it was
    /// promised goes to the next waiters.
    pub(crate) fn leave_signalled(
        &self,
        global: &mut SharedGuard<'_>,
        (thread, now): (usize, Millis),
        session: &Session,
        wants: &[(ReadyKey, Want)],
    ) {
        let Some(waiter) = session.signalled() else { return };
        let Some(signal) = &waiter.signal else { return };
        if signal.wants == wants {
            return;
        }
        if waiter.operation.lock().take().is_some() {
            self.waits.blocking.unlist(&waiter);
            self.leave(global, &waiter);
        }
        if signal.sent.lock().is_some() {
            let keys = waiter.keys.iter().map(|key| (key.db, key.bytes.to_vec()));
            self.serve_news(global, thread, now, keys.collect());
        }
        // The next waiter has its promise by now, so no command has come in between.
        self.waits.blocking.set_timed(&waiter, false);
    }
}

impl Session {
    pub(super) fn signalled(&self) -> Option<Arc<Waiter>> {
        self.info.wait.waiter.lock().clone()
    }
}
