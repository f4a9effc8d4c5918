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
//! Not here: CLIENT TRACKING and its relatives (`commands/connection/tracking.rs`).

mod tell;

use crate::ClientInfo;
use crate::command::{Command, Flags, Group};
use crate::db::Db;
use crate::pubsub::name_memory;
use crate::{Args, Engine, Session};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_store::{ChangedKey, Tracking as Added};

/// Which of its reads a client wants to be told about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Choice {
    /// All.
    #[default]
    All,
    /// OPTIN: those after CLIENT CACHING YES.
    OptIn,
    /// OPTOUT: those without CLIENT CACHING NO.
    OptOut,
}

/// The options that a client gave to CLIENT TRACKING ON.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mode {
    /// The client that gets the messages instead; 0: none.
    pub(crate) redirect: u64,
    pub(crate) choice: Choice,
    /// Not to be told of its own changes.
    pub(crate) noloop: bool,
    /// BCAST, with these prefixes.
    pub(crate) prefixes: Option<BTreeSet<Box<[u8]>>>,
    /// CLIENT CACHING was given for the next command.
    pub(crate) caching: bool,
}

/// A client with tracking, as those see it who change keys.
#[derive(Debug)]
struct Tracker {
    info: Arc<ClientInfo>,
    redirect: u64,
    noloop: bool,
    broadcast: bool,
}

impl Tracker {
    /// Whether a client with NOLOOP has made the changes itself.
    fn knows_of_changes(&self, by: Option<u64>) -> bool {
        self.noloop && by == Some(self.info.id)
    }
}

/// The clients with tracking, and how much is tracked.
#[derive(Default)]
pub(crate) struct Tracking {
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
    pub(crate) fn is_on(&self) -> bool {
        self.clients() > 0
    }

    pub(crate) fn clients(&self) -> usize {
        self.clients.load(Relaxed)
    }

    pub(crate) fn keys(&self) -> usize {
        self.keys.load(Relaxed)
    }

    pub(crate) fn items(&self) -> usize {
        self.items.load(Relaxed)
    }

    pub(crate) fn prefixes(&self) -> usize {
        self.prefixes.read().len()
    }

    /// These are tracked no longer.
    fn forget(&self, changed: &[ChangedKey]) {
        let items: usize = changed.iter().map(|changed| changed.readers.len()).sum();
        let keys = changed.iter().filter(|changed| !changed.readers.is_empty()).count();
        self.keys.fetch_sub(keys, Relaxed);
        self.items.fetch_sub(items, Relaxed);
    }
}

impl Session {
    /// Whether the client has turned CLIENT TRACKING on.
    #[inline]
    pub fn has_tracking(&self) -> bool {
        self.tracking.is_some()
    }
}

impl Engine {
    /// Begins or changes a client's tracking. With BCAST the prefixes come to those it has.
    pub(crate) fn track(&self, session: &mut Session, mut mode: Mode) {
        if let (Some(new), Some(old)) = (&mut mode.prefixes, &session.tracking) {
            new.extend(old.prefixes.iter().flatten().cloned());
        }
        let id = session.info.id;
        note_memory(session, &mode);
        if let Some(prefixes) = &mode.prefixes {
            let mut all = self.tracking.prefixes.write();
            for prefix in prefixes {
                all.entry(prefix.clone()).or_default().insert(id);
            }
            self.keyspace.hear_all_changes(true);
        }
        let tracker = Tracker {
            info: Arc::clone(&session.info),
            redirect: mode.redirect,
            noloop: mode.noloop,
            broadcast: mode.prefixes.is_some(),
        };
        let mut trackers = self.tracking.trackers.write();
        trackers.insert(id, tracker);
        self.tracking.clients.store(trackers.len(), Relaxed);
        drop(trackers);
        session.info.note_tracking(Some(&mode));
        session.tracking = Some(Box::new(mode));
    }

    /// Ends a client's tracking. The keys that it has read are forgotten when they change.
    pub(crate) fn untrack(&self, session: &mut Session) {
        note_memory(session, &Mode::default());
        let Some(mode) = session.tracking.take() else { return };
        let id = session.info.id;
        if let Some(prefixes) = &mode.prefixes {
            let mut all = self.tracking.prefixes.write();
            for prefix in prefixes {
                if let Some(clients) = all.get_mut(prefix) {
                    clients.remove(&id);
                    if clients.is_empty() {
                        all.remove(prefix);
                    }
                }
            }
            self.keyspace.hear_all_changes(!all.is_empty());
        }
        let mut trackers = self.tracking.trackers.write();
        trackers.remove(&id);
        self.tracking.clients.store(trackers.len(), Relaxed);
        drop(trackers);
        session.info.note_tracking(None);
    }

    /// A client with tracking has run a command, whose slots are still locked: it may have cached
    /// what it read.
    #[cold]
    pub(crate) fn note_reads(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        command: &'static Command,
        args: Args<'_>,
    ) {
        let Some(mode) = &mut session.tracking else { return };
        let is_wanted = match mode.choice {
            Choice::All => true,
            Choice::OptIn => mode.caching,
            Choice::OptOut => !mode.caching,
        };
        // CLIENT CACHING is about the next command that is not CLIENT.
        let is_client = || {
            command.group == Group::Connection
                && crate::commands::full_name(command).starts_with("client|")
        };
        let is_single = db.unit.is_none() && session.transaction.is_none();
        if mode.caching && is_single && !is_client() {
            mode.caching = false;
        }
        // A script's reads are tracked by the commands that it calls.
        let is_read = command.flags.has(Flags::READONLY)
            && !command.flags.has(Flags::PUBSUB)
            && !command.role.is_script();
        if !is_wanted || !is_read || mode.prefixes.is_some() {
            return;
        }
        let id = session.info.id;
        if command.keys.is_one() {
            let at = command.keys.first().unwrap_or_default();
            return self.note_read(db, 0, args.at(at), id);
        }
        for (ordinal, at) in command.keys.positions(args).unwrap_or_default().iter().enumerate() {
            self.note_read(db, ordinal, args.at(*at), id);
        }
    }

    fn note_read(&self, db: &mut Db<'_, '_>, ordinal: usize, key: &[u8], client: u64) {
        let Some(hash) = db.hashes.get(ordinal) else { return };
        let added = db.locks.guard(hash.slot()).track(key, *hash, client);
        if added != Added::Known {
            self.tracking.items.fetch_add(1, Relaxed);
        }
        if added == Added::Key {
            self.tracking.keys.fetch_add(1, Relaxed);
        }
    }
}

/// A client is about to have other prefixes, which take memory.
fn note_memory(session: &Session, new: &Mode) {
    let memory = |mode: &Mode| -> usize {
        mode.prefixes.iter().flatten().map(|prefix| name_memory(prefix)).sum()
    };
    let old = session.tracking.as_deref().map_or(0, memory);
    let bytes = &session.info.subscribed_bytes;
    bytes.fetch_add(memory(new).wrapping_sub(old), Relaxed);
}
