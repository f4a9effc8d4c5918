//! Client-side caching: clients hear of changes of the keys that they may have cached (CLIENT
//! TRACKING).
//!
//! Which keys a client has read is noted in the keys' slots (`tessera_store::ChangedKey`), under
//! the lock under which the client read them. Whoever changes one learns who had read it, and
//! queues a message for them: the way of all messages ([`crate::PubSub`]). So a client may hear of
//! a change that it has seen already, but misses none.
//!
//! A client in BCAST mode names prefixes instead, and hears of every change of a key with one of
//! them. While there is such a client, all slots note all changes.
//!
//! Not here: CLIENT TRACKING and its relatives (`tessera-commands`).

mod invalidate;

use crate::ClientInfo;
use crate::keys::db::{Db, Key};
use crate::push::pubsub::name_memory;
use crate::{Engine, Session};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_peer::wire::Interest;
use tessera_store::{ChangedKey, SlotGuard, Tracking as Added};
use tessera_table::{Args, Command, Flags, Group};

/// Which of its reads a client wants to be told about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Choice {
    /// Every read is tracked.
    #[default]
    All,
    /// OPTIN: those after CLIENT CACHING YES.
    OptIn,
    /// OPTOUT: those without CLIENT CACHING NO.
    OptOut,
}

/// The options that a client gave to CLIENT TRACKING ON.
#[derive(Clone, Debug, Default)]
pub struct TrackingMode {
    /// The client that gets the messages instead; 0: none.
    pub redirect: u64,
    /// Which of its reads are tracked.
    pub choice: Choice,
    /// Not to be notified of its own changes.
    pub noloop: bool,
    /// BCAST, with these prefixes.
    pub prefixes: Option<BTreeSet<Box<[u8]>>>,
    /// CLIENT CACHING was given for the next command.
    pub caching: bool,
}

/// A client with tracking, as those see it who change keys.
#[derive(Debug)]
struct Tracker {
    info: Arc<ClientInfo>,
    redirect: u64,
    noloop: bool,
    broadcast: bool,
    /// It is a client of the proxy port, and hears only what shards relay.
    is_proxied: bool,
}

impl Tracker {
    /// Whether a client with NOLOOP has made the changes itself.
    fn knows_of_changes(&self, by: Option<u64>) -> bool {
        self.noloop && by == Some(self.info.id)
    }
}

/// The clients with tracking, and how much is tracked.
#[derive(Default)]
pub struct Tracking {
    trackers: RwLock<HashMap<u64, Tracker>>,
    /// The clients in BCAST mode by prefix.
    prefixes: RwLock<BTreeMap<Box<[u8]>, BTreeSet<u64>>>,
    /// How many clients there are: where there are none, nobody looks further.
    clients: AtomicUsize,
    /// Tracked keys.
    keys: AtomicUsize,
    /// The same, once for each client that has read them.
    items: AtomicUsize,
    /// The slot where keys were last given up to keep `tracking-table-max-keys`. One thread at a
    /// time does so: two would give up twice as many.
    cursor: Mutex<u16>,
}

impl Tracking {
    /// Whether any client has tracking.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.clients() > 0
    }

    /// The number of clients with tracking.
    pub fn clients(&self) -> usize {
        self.clients.load(Relaxed)
    }

    /// The number of tracked keys.
    pub fn keys(&self) -> usize {
        self.keys.load(Relaxed)
    }

    /// The number of pairs of a tracked key and a client.
    pub fn items(&self) -> usize {
        self.items.load(Relaxed)
    }

    /// The number of prefixes that clients have asked for.
    pub fn prefixes(&self) -> usize {
        self.prefixes.read().len()
    }

    /// A client has read a key of a locked slot, and is to hear of its next change.
    pub(crate) fn note_read(&self, guard: &mut SlotGuard<'_>, key: Key<'_>, client: u64) {
        let added = guard.track(key.bytes, key.hash, client);
        if added != Added::Known {
            self.items.fetch_add(1, Relaxed);
        }
        if added == Added::Key {
            self.keys.fetch_add(1, Relaxed);
        }
    }

    /// These are tracked no longer.
    fn forget(&self, changed: &[ChangedKey]) {
        let items: usize = changed.iter().map(|changed| changed.readers.len()).sum();
        let keys = changed.iter().filter(|changed| !changed.readers.is_empty()).count();
        self.keys.fetch_sub(keys, Relaxed);
        self.items.fetch_sub(items, Relaxed);
    }

    /// A client with tracking has run a command, whose slots are still locked: it may have cached
    /// what it read. Gives whether the command's keys are tracked.
    #[cold]
    pub(crate) fn note_reads(
        &self,
        db: &mut Db<'_, '_>,
        session: &Session,
        (command, args): (&'static Command, Args<'_>),
        has_changed: bool,
    ) -> bool {
        // A script's reads are tracked by the commands that it calls.
        let is_read = command.flags.contains(Flags::READONLY)
            && !command.flags.contains(Flags::PUBSUB)
            && !command.role.is_script();
        // The keys of a run on copies were tracked where they were copied.
        if !is_read || !session.tracks_reads() || session.is_on_copies() {
            return false;
        }
        let mut note = |ordinal: usize, at: usize| {
            let key = match db.hashes.get(ordinal) {
                Some(&hash) => Key { bytes: args.at(at), hash },
                // A command under the global lock has not hashed its keys.
                None => db.place(args.at(at)),
            };
            self.note_client_read(db, key, session.info.id, has_changed);
        };
        if command.keys.is_one() {
            note(0, command.keys.first().unwrap_or_default());
        } else {
            let positions = command.keys.positions(args).unwrap_or_default();
            positions.into_iter().enumerate().for_each(|(ordinal, at)| note(ordinal, at));
        }
        true
    }

    /// Tracks one key that a command has read. `has_changed`: the command has changed something.
    pub fn note_client_read(
        &self,
        db: &mut Db<'_, '_>,
        key: Key<'_>,
        client: u64,
        has_changed: bool,
    ) {
        // An earlier change, by the script or by PFCOUNT itself, must not end this tracking.
        let may_have_changed = has_changed || db.is_in_script();
        let guard = db.locks.guard(key.hash.slot());
        if may_have_changed {
            guard.settle_tracked(true, &mut db.changed);
        }
        self.note_read(guard, key, client);
    }
}

impl Session {
    /// Whether the client has turned CLIENT TRACKING on.
    #[inline]
    pub fn has_tracking(&self) -> bool {
        self.tracking.is_some()
    }

    /// Whether the keys that the present command reads are tracked for the client.
    pub fn tracks_reads(&self) -> bool {
        self.tracking.as_ref().is_some_and(|mode| match mode.choice {
            Choice::All => mode.prefixes.is_none(),
            Choice::OptIn => mode.caching,
            Choice::OptOut => !mode.caching,
        })
    }

    /// A command has ended, or was refused; `None`: it is unknown. CLIENT CACHING holds for one
    /// command that is not CLIENT, or for one transaction.
    #[cold]
    pub(crate) fn end_caching(&mut self, command: Option<&'static Command>) {
        let is_client = |command: &'static Command| {
            command.group == Group::Connection
                && tessera_table::index::full_name(command).starts_with("client|")
        };
        if let Some(mode) = &mut self.tracking
            && mode.caching
            && self.transaction.is_none()
        {
            mode.caching = command.is_some_and(is_client);
        }
    }
}

/// Begins or changes a client's tracking. With BCAST the prefixes come to those it has.
pub fn track(engine: &Engine, session: &mut Session, mut mode: TrackingMode) {
    let id = session.info.id;
    if let Some(prefixes) = &mut mode.prefixes {
        let old = session.tracking.take().and_then(|old| old.prefixes);
        let mut all = engine.push.tracking.prefixes.write();
        for prefix in std::mem::replace(prefixes, old.unwrap_or_default()) {
            if all.entry(prefix.clone()).or_default().insert(id) {
                session.info.subscriptions.bytes.fetch_add(name_memory(&prefix), Relaxed);
            }
            prefixes.insert(prefix);
        }
        engine.keyspace.hear_all_changes(true);
    }
    let tracker = Tracker {
        info: Arc::clone(&session.info),
        redirect: mode.redirect,
        noloop: mode.noloop,
        broadcast: mode.prefixes.is_some(),
        is_proxied: session.is_proxied(),
    };
    session.note_interest(|| {
        let copy = |all: &BTreeSet<Box<[u8]>>| all.iter().map(|it| it.to_vec().into()).collect();
        Interest::Track { noloop: mode.noloop, prefixes: mode.prefixes.as_ref().map(copy) }
    });
    let mut trackers = engine.push.tracking.trackers.write();
    trackers.insert(id, tracker);
    engine.push.tracking.clients.store(trackers.len(), Relaxed);
    drop(trackers);
    session.info.tracking.note(Some(&mode));
    session.tracking = Some(Box::new(mode));
}

/// Ends a client's tracking. The keys that it has read are forgotten when they change.
pub fn untrack(engine: &Engine, session: &mut Session) {
    let Some(mode) = session.tracking.take() else { return };
    let id = session.info.id;
    if let Some(prefixes) = &mode.prefixes {
        let mut all = engine.push.tracking.prefixes.write();
        for prefix in prefixes {
            session.info.subscriptions.bytes.fetch_sub(name_memory(prefix), Relaxed);
            if let Some(clients) = all.get_mut(prefix) {
                clients.remove(&id);
                if clients.is_empty() {
                    all.remove(prefix);
                }
            }
        }
        engine.keyspace.hear_all_changes(!all.is_empty());
    }
    let mut trackers = engine.push.tracking.trackers.write();
    trackers.remove(&id);
    engine.push.tracking.clients.store(trackers.len(), Relaxed);
    drop(trackers);
    session.info.tracking.note(None);
    session.note_interest(|| Interest::Untrack);
}

/// The `prefixes` that `key` begins with, the longest first.
fn prefixes_of<'p, V>(
    prefixes: &'p BTreeMap<Box<[u8]>, V>,
    key: &[u8],
) -> impl Iterator<Item = &'p [u8]> {
    // All prefixes that are still to be found are prefixes of `rest`.
    let mut rest = Some(key);
    std::iter::from_fn(move || {
        loop {
            let (below, _) = prefixes.range::<[u8], _>((Unbounded, Included(rest?))).next_back()?;
            let common = below.iter().zip(key).take_while(|(a, b)| a == b).count();
            if common == below.len() {
                rest = common.checked_sub(1).map(|len| &key[..len]);
                return Some(&**below);
            }
            rest = Some(&key[..common]);
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn all_prefixes_of_a_key_are_found(
            all in prop::collection::vec("[ab]{0,4}", 0..12),
            key in "[ab]{0,5}",
        ) {
            let all: BTreeMap<Box<[u8]>, ()> =
                all.iter().map(|prefix| (prefix.as_bytes().into(), ())).collect();
            let fitting = all.keys().rev().filter(|prefix| key.as_bytes().starts_with(prefix));
            prop_assert!(prefixes_of(&all, key.as_bytes()).eq(fitting.map(|prefix| &**prefix)));
        }
    }
}
