//! Blocking commands: clients that wait until a key can serve them.
//!
//! A waiter stands in the queues of its keys, first come first served. The queues hang off the
//! slots (`store/src/marks.rs`) and are changed with the slot locked; since a waiter is put there
//! under the same locks under which its command found nothing, no feeding can fall in between.
//! After each command, still under its locks, the keys that it fed are served ([`serve`]); a waiter
//! that needs a slot which is not locked is served right after, with all of its slots locked.
//!
//! A waiter's operation is the right to answer its client: the thread that takes it out replies, so
//! that a client is served, timed out, unblocked or forgotten exactly once. Lock order: slots, then
//! the operation, then the log.
//!
//! Deliberately not here: the operations themselves, which belong to the commands, and clocks and
//! sockets, which belong to the server. The server calls [`crate::Engine::time_out`], and delivers
//! the replies given to [`crate::Host::send_reply`].

mod cancel;
mod serve;
mod signal;
mod timeout;
mod yielding;

pub use cancel::Ending;
pub(crate) use serve::Unserved;
pub(crate) use signal::Yields;
pub use timeout::{deadline_in_ms, deadline_in_seconds};

use crate::keys::db::{Db, Key};
use crate::{ClientInfo, Cx, Session};
use parking_lot::Mutex;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use tessera_resp::{Protocol, Reply};
use tessera_slot::{Offset, Slot};
use tessera_store::{KeyHash, SlotGuard, WaiterId};
use tessera_table::Fail;

/// Whether an operation could be carried out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Served {
    /// The reply has been written.
    Yes,
    /// The key has nothing for it; nothing was written or changed.
    No,
}

/// The operation that a blocked client waits for.
pub trait Blocked: Send {
    /// Does it with this key, if the key has what it takes. Also what the command itself tries
    /// first. A change is counted with [`Cx::changed`] and propagated to replicas in its form that
    /// does not block, with [`Cx::propagate_instead`]. Other keys are found with [`Db::place`].
    ///
    /// # Errors
    /// The client's error reply. A waiting client whose operation does not want deletions goes
    /// on waiting where the key holds another type ([`Fail::WrongType`]).
    fn serve(&mut self, db: &mut Db<'_, '_>, cx: &mut Cx<'_>, key: Key<'_>)
    -> Result<Served, Fail>;

    /// Does it with its keys, in its own order; those that are not given have no news, since their
    /// slots are not locked. Nearly every operation is through with the first key that has what it
    /// takes.
    ///
    /// # Errors
    /// As [`Blocked::serve`], but that a key of another type is passed over.
    fn serve_keys(
        &mut self,
        db: &mut Db<'_, '_>,
        cx: &mut Cx<'_>,
        keys: &[Key<'_>],
    ) -> Result<Served, Fail> {
        for &key in keys {
            match self.serve(db, cx, key) {
                Ok(Served::No) => {}
                Err(Fail::WrongType) if !self.wants_deletion() => {}
                through => return through,
            }
        }
        Ok(Served::No)
    }

    /// Writes the reply for the client when the time is up.
    fn timed_out(&self, reply: &mut Reply) {
        reply.null_array();
    }

    /// Whether `serve` is also to be asked when the key is gone or holds another type (XREADGROUP).
    fn wants_deletion(&self) -> bool {
        false
    }

    /// Whether time alone can give it something (XREADGROUP CLAIM). It is then asked again and
    /// again, by [`crate::Engine::serve_timed`].
    fn waits_for_time(&self) -> bool {
        false
    }

    /// A further key that it works on (the destination of BLMOVE).
    fn also_locks(&self) -> Option<&[u8]> {
        None
    }
}

/// The reply for a client that was blocked.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DelayedReply {
    /// The reply in the client's protocol.
    pub bytes: Vec<u8>,
    /// The end of the log after what was written for it: what WAIT asks for.
    pub offset: Offset,
    /// The reply waits until the log is committed up to here, as with [`crate::Session::depends`].
    pub depends: Option<Offset>,
    /// As [`crate::Session::has_popped`].
    pub has_popped: bool,
    /// The connection is closed once the reply is out.
    pub close: bool,
}

/// An owned copy of a key, with its database and hash.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadyKey {
    pub(crate) db: usize,
    pub(crate) bytes: Box<[u8]>,
    pub(crate) hash: KeyHash,
}

impl ReadyKey {
    pub(crate) fn of(db: usize, key: Key<'_>) -> ReadyKey {
        ReadyKey { db, bytes: key.bytes.into(), hash: key.hash }
    }

    pub(crate) fn key(&self) -> Key<'_> {
        Key { bytes: &self.bytes, hash: self.hash }
    }
}

impl Ord for ReadyKey {
    fn cmp(&self, other: &ReadyKey) -> Ordering {
        (self.db, &self.bytes).cmp(&(other.db, &other.bytes))
    }
}

impl PartialOrd for ReadyKey {
    fn partial_cmp(&self, other: &ReadyKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A client's wish to wait.
pub(crate) struct Request {
    pub(crate) keys: Vec<ReadyKey>,
    pub(crate) operation: Box<dyn Blocked>,
    /// The client may cache the reply (CLIENT TRACKING).
    pub(crate) is_tracked: bool,
    /// The client is signaled, and not served.
    pub(crate) signal: Option<signal::Signal>,
}

/// The work after a command.
#[derive(Default)]
pub struct After {
    /// Keys that were fed.
    pub(crate) ready: Vec<ReadyKey>,
    /// Waiters which have been answered, and are still to leave their keys' queues.
    pub leaving: Vec<Arc<Waiter>>,
    /// The client wants to wait.
    pub(crate) request: Option<Request>,
    /// The tasks to run once nothing is locked. Only a transaction's commands have any.
    pub(crate) gaps: Vec<crate::wait::deferred::Gap>,
}

impl After {
    /// Adds what a further command has left.
    pub(crate) fn add(&mut self, more: After) {
        self.ready.extend(more.ready);
        self.leaving.extend(more.leaving);
        self.gaps.extend(more.gaps);
    }
}

/// A client that waits.
pub struct Waiter {
    id: WaiterId,
    info: Arc<ClientInfo>,
    keys: Vec<ReadyKey>,
    /// Slots of further keys that the operation works on.
    also: Option<Slot>,
    protocol: Protocol,
    no_touch: bool,
    readonly: bool,
    is_tracked: bool,
    is_timed: bool,
    signal: Option<signal::Signal>,
    /// Out: the client has been answered, or is gone.
    operation: Mutex<Option<Box<dyn Blocked>>>,
}

impl std::fmt::Debug for Waiter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Waiter").field("id", &self.id).field("keys", &self.keys).finish()
    }
}

impl Waiter {
    /// The client.
    pub fn client(&self) -> &ClientInfo {
        &self.info
    }

    /// The keys that it waits for.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|key| &*key.bytes)
    }

    /// The database of its keys.
    pub(crate) fn database(&self) -> Option<usize> {
        self.keys.first().map(|key| key.db)
    }

    /// The further key on which it will work.
    pub(crate) fn other_key(&self) -> Option<Vec<u8>> {
        self.operation.lock().as_ref()?.also_locks().map(<[u8]>::to_vec)
    }
}

const SHARDS: usize = 16;

/// All clients that wait for keys.
#[derive(Default)]
pub struct Blocking {
    clients: AtomicUsize,
    /// The waiters among them that count at their coordinators.
    signalled: AtomicUsize,
    keys: AtomicUsize,
    /// Keys with a waiter that wants to hear of their deletion.
    deletions: AtomicUsize,
    next: AtomicU64,
    waiters: [Mutex<BTreeMap<WaiterId, Arc<Waiter>>>; SHARDS],
    /// The waiters whose operation waits for time. Only a signal's mutex is taken under it.
    timed: Mutex<BTreeMap<WaiterId, Arc<Waiter>>>,
    /// Whether there are any.
    has_timed: AtomicBool,
    /// The commands that yield to promises. A leaf.
    yielding: Mutex<yielding::Yielding>,
    /// Whether there are any.
    has_yielding: AtomicBool,
    /// Keys with waiters that were seen while a transaction held them, by database. A leaf.
    held: Mutex<BTreeSet<(usize, Vec<u8>)>>,
}

/// No client stands in a queue twice. There may be many thousand keys, whose slots are locked.
fn keep_first_of_each(keys: &mut Vec<ReadyKey>) {
    if keys.len() < 2 {
        return;
    }
    let mut seen = BTreeSet::new();
    let is_first: Vec<bool> = keys.iter().map(|key| seen.insert(key)).collect();
    let mut is_first = is_first.into_iter();
    keys.retain(|_| is_first.next() == Some(true));
}

/// The lowest bit of a waiter's id says whether it wants deletions.
fn wants_deletion(id: WaiterId) -> bool {
    id & 1 == 1
}

impl Blocking {
    /// Whether anybody waits. Relaxed: whoever waits for a key was counted with its slot locked.
    #[inline]
    pub(crate) fn has_clients(&self) -> bool {
        self.clients.load(Relaxed) > 0
    }

    /// How many clients of this node wait.
    pub fn clients(&self) -> usize {
        self.clients.load(Relaxed).saturating_sub(self.signalled.load(Relaxed))
    }

    /// How many keys are waited for.
    pub fn keys(&self) -> usize {
        self.keys.load(Relaxed)
    }

    /// How many keys are waited for by somebody who wants to know when they are deleted.
    pub fn keys_for_deletion(&self) -> usize {
        self.deletions.load(Relaxed)
    }

    /// Takes a waiter out of the queue of a key, if it stands there.
    fn leave_key(&self, guard: &mut SlotGuard<'_>, key: &ReadyKey, id: WaiterId) {
        let counts =
            wants_deletion(id) && guard.waits_alone(key.db, &key.bytes, id, wants_deletion);
        if guard.leave(key.db, &key.bytes, id) {
            self.keys.fetch_sub(1, Relaxed);
        }
        if counts {
            self.deletions.fetch_sub(1, Relaxed);
        }
    }

    fn shard(&self, id: WaiterId) -> &Mutex<BTreeMap<WaiterId, Arc<Waiter>>> {
        &self.waiters[(id >> 1) as usize % SHARDS]
    }

    fn get(&self, id: WaiterId) -> Option<Arc<Waiter>> {
        self.shard(id).lock().get(&id).cloned()
    }

    fn all(&self) -> Vec<Arc<Waiter>> {
        self.waiters
            .iter()
            .flat_map(|shard| shard.lock().values().cloned().collect::<Vec<_>>())
            .collect()
    }

    /// Puts a client into the queues of its keys, whose slots are locked.
    pub(crate) fn register(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        protocol: Protocol,
        request: Request,
    ) {
        let Request { mut keys, operation, is_tracked, signal } = request;
        self.signalled.fetch_add(usize::from(signal.is_some()), Relaxed);
        keep_first_of_each(&mut keys);
        let id = self.next.fetch_add(1, Relaxed) << 1 | u64::from(operation.wants_deletion());
        self.clients.fetch_add(1, Relaxed);
        for key in &keys {
            let guard = db.locks.guard(key.hash.slot());
            if guard.wait(key.db, &key.bytes, id) {
                self.keys.fetch_add(1, Relaxed);
            }
            if wants_deletion(id) && guard.waits_alone(key.db, &key.bytes, id, wants_deletion) {
                self.deletions.fetch_add(1, Relaxed);
            }
        }
        let also = operation.also_locks().map(|key| db.place(key).hash.slot());
        let waiter = Arc::new(Waiter {
            id,
            info: Arc::clone(&session.info),
            keys,
            also,
            protocol,
            no_touch: session.no_touch,
            readonly: session.readonly,
            is_tracked,
            is_timed: operation.waits_for_time(),
            signal,
            operation: Mutex::new(Some(operation)),
        });
        session.info.wait.blocked.store(true, Relaxed);
        *session.info.wait.waiter.lock() = Some(Arc::clone(&waiter));
        if waiter.is_timed {
            self.set_timed(&waiter, true);
        }
        self.shard(id).lock().insert(id, waiter);
    }

    /// A waiter's operation has been taken out: it is not counted any more.
    fn forget(&self, waiter: &Waiter) {
        self.unlist(waiter);
        if waiter.is_timed || waiter.signal.is_some() {
            self.edit_timed(|timed| timed.remove(&waiter.id));
        }
    }

    fn set_timed(&self, waiter: &Arc<Waiter>, is_timed: bool) {
        self.edit_timed(|timed| match is_timed {
            true => timed.insert(waiter.id, Arc::clone(waiter)),
            false => timed.remove(&waiter.id),
        });
    }

    fn edit_timed<T>(&self, edit: impl FnOnce(&mut BTreeMap<WaiterId, Arc<Waiter>>) -> T) {
        let mut timed = self.timed.lock();
        edit(&mut timed);
        self.has_timed.store(!timed.is_empty(), Relaxed);
    }

    /// False if no blocked client of a proxy port is about to be served, and no command has yet to
    /// find that out.
    #[inline]
    pub(crate) fn may_have_to_yield(&self) -> bool {
        self.has_timed.load(Relaxed) || self.has_yielding.load(Relaxed)
    }

    /// As [`Blocking::forget`], but a promise to the waiter still holds.
    fn unlist(&self, waiter: &Waiter) {
        self.shard(waiter.id).lock().remove(&waiter.id);
        self.signalled.fetch_sub(usize::from(waiter.signal.is_some()), Relaxed);
        self.clients.fetch_sub(1, Relaxed);
        let mut own = waiter.info.wait.waiter.lock();
        if own.as_ref().is_some_and(|own| own.id == waiter.id) {
            *own = None;
        }
    }
}
