//! Keys on their way to another server (MIGRATE).
//!
//! Packing a key takes its value as it is, and holds the key: commands that may change it wait,
//! while others go on reading it. When the other server has it, it is deleted here. If that does
//! not come about, it is let go as it was. So no write is lost, and no slot is locked while the
//! other server is waited for.
//!
//! Commands look for held keys where they ask who serves their slot (`redirect.rs`), and only while
//! there are any (`Mode::HOLDS_KEYS`). A key may still vanish meanwhile: its time comes, it is
//! evicted, the database is flushed. Then the migration came first.
//!
//! A large value is read piece by piece (`large.rs`).
//!
//! Not here: the connection to the other server, which the host makes ([`Host::migrate`]).
//!
//! [`Host::migrate`]: crate::Host::migrate

mod doubts;
mod large;

use crate::keys::db::{Key, Locks, deletion};
use crate::keys::payload::payload_of;
use crate::notify::events::EventClass;
use crate::{Engine, Iteration, Mode, Session};
pub use doubts::Doubts;
pub use doubts::REPEATED;
use large::Order;
pub use large::{LargeParcel, Piece};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_collections::table::Item;
use tessera_rdb::Version;
use tessera_resp::Protocol;
use tessera_slot::{Millis, Slot, SlotState};
use tessera_store::{Busy, KeyHash, WaitBudget};
use tessera_table::{Args, Command, Flags};

/// The credentials for the target server.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The user; `None`: the default one.
    pub user: Option<Vec<u8>>,
    /// The password.
    pub password: Vec<u8>,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

/// The arguments of a MIGRATE.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Migration {
    /// The other server's host.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The number of the database there.
    pub target_db: i64,
    /// How long the other server may take for each step, in milliseconds.
    pub timeout_ms: u64,
    /// The keys stay here too.
    pub copy: bool,
    /// The other server replaces keys that it has.
    pub replace: bool,
    /// AUTH, AUTH2.
    pub login: Option<Login>,
    /// The number of the database here.
    pub db: usize,
    /// The keys.
    pub keys: Vec<Vec<u8>>,
}

/// Why a key that the other server has is still here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Undelivered {
    /// It cannot be deleted now: its slot is locked, or writes are paused. It can be later.
    Busy,
    /// This node is a replica by now: its keys are its primary's.
    Demoted,
}

/// The keys that are held. There are at most as many as the host sends at a time.
#[derive(Default)]
pub struct HeldKeys {
    /// For each slot one of 64 bits, which is set if the slot may have held keys. So most commands
    /// need not look further.
    slots: AtomicU64,
    /// The keys, in whichever database. The mutex is a leaf.
    keys: Mutex<BTreeSet<Vec<u8>>>,
}

/// A key that was looked for, to be sent.
pub enum Packed<'e> {
    /// There is no such key.
    Nothing,
    /// The whole command has been appended.
    Whole(Parcel<'e>),
    /// The command is still to be asked for ([`LargeParcel::write_on`]).
    Large(Parcel<'e>, Box<LargeParcel<'e>>),
}

fn bit(slot: Slot) -> u64 {
    1 << (slot.number() % 64)
}

impl HeldKeys {
    /// Whether a slot may have held keys.
    pub(crate) fn may_be_in(&self, slot: Slot) -> bool {
        self.slots.load(Relaxed) & bit(slot) != 0
    }

    /// Whether MIGRATE is sending this key.
    pub fn has(&self, key: &[u8], hash: KeyHash) -> bool {
        self.may_be_in(hash.slot()) && self.keys.lock().contains(key)
    }
}

/// A key that is held, until this is dropped.
pub struct Parcel<'e> {
    engine: &'e Engine,
    db: usize,
    key: Vec<u8>,
    is_aging: bool,
    /// The other server may have it.
    is_in_doubt: bool,
}

impl Parcel<'_> {
    /// Says whether the other server may have the key: from when it is sent until a clear refusal.
    pub fn set_in_doubt(&mut self, is_in_doubt: bool) {
        self.is_in_doubt = is_in_doubt;
    }

    /// The key, if it is a hash whose fields expire. Redis and Valkey need different forms of that.
    pub fn aging_key(&self) -> Option<&[u8]> {
        self.is_aging.then_some(&self.key)
    }
}

impl Drop for Parcel<'_> {
    fn drop(&mut self) {
        if self.is_in_doubt {
            self.engine.migration.doubts.set(&self.key, true);
        }
        let held = &self.engine.migration.held_keys;
        let mut keys = held.keys.lock();
        keys.remove(&self.key);
        if keys.is_empty() {
            held.slots.store(0, Relaxed);
            self.engine.set_mode(Mode::HOLDS_KEYS, false);
        }
    }
}

impl Engine {
    /// Holds a key, and appends the command by which another server takes it; that of a large value
    /// follows piece by piece. `thread` is the number of the calling thread, which is not under the
    /// global lock. A hash whose fields expire gets the form of the version `aging`.
    ///
    /// # Errors
    /// If its slot is locked for longer than a thread waits: it is to be tried again.
    pub fn pack<'e>(
        &'e self,
        thread: usize,
        now: Millis,
        migration: &Migration,
        key: &[u8],
        aging: Version,
        out: &mut Vec<u8>,
    ) -> Result<Packed<'e>, Busy> {
        let hash = self.keyspace.locate(key);
        let (config, wait_budget) = (self.config(), WaitBudget::for_iteration());
        let mut global = self.keyspace.enter(thread);
        let mut guard = global.lock_within(hash.slot(), &wait_budget)?;
        let waits_for_cut = self.holds_for_cut(now) && !self.mode().intersects(Mode::HOLDS_KEYS);
        if waits_for_cut || self.waits_for_transactions(Some(hash.slot()), now) {
            return Err(Busy::slot(hash.slot()));
        }
        // No script that may use the key is running: it would have the slot, or the write token.
        let write_token =
            self.scripting.scripts.reaching.write_token().ok_or(Busy::slot(hash.slot()))?;
        let mut parcel = self.hold(migration.db, key, hash);
        drop(write_token);
        let entry = guard.entry(migration.db, key, hash);
        let Some(expiry) = entry.as_ref().map(|entry| entry.expiry()) else {
            return Ok(Packed::Nothing);
        };
        if expiry.is_some_and(|at| at <= now) {
            return Ok(Packed::Nothing);
        }
        let order = Order {
            verb: if self.mode().intersects(Mode::CLUSTER) { "RESTORE-ASKING" } else { "RESTORE" },
            ttl: expiry.map_or(0, |at| at.since(now)).to_string(),
            replace: migration.replace,
        };
        if let Some(reading) = guard.begin_reading(migration.db, key, hash) {
            return Ok(Packed::Large(
                parcel,
                Box::new(LargeParcel::new(self, thread, hash, order, reading)),
            ));
        }
        let entry = guard.entry(migration.db, key, hash).expect("it was just there");
        let payload = payload_of(&entry, &config, Some(aging));
        parcel.is_aging = entry.is_aging();
        drop(guard);
        drop(global);
        order.begin(key, payload.len(), out);
        out.extend_from_slice(&payload);
        order.end(out);
        Ok(Packed::Whole(parcel))
    }

    fn hold(&self, db: usize, key: &[u8], hash: KeyHash) -> Parcel<'_> {
        let mut keys = self.migration.held_keys.keys.lock();
        keys.insert(key.to_vec());
        self.migration.held_keys.slots.fetch_or(bit(hash.slot()), Relaxed);
        self.set_mode(Mode::HOLDS_KEYS, true);
        Parcel { engine: self, db, key: key.to_vec(), is_aging: false, is_in_doubt: false }
    }

    /// Deletes a key that the other server has. The caller lets go of the parcel after that, and
    /// has replicas fed. `thread` is the number of the calling thread, which is not under the
    /// global lock.
    ///
    /// # Errors
    /// Why it is still here.
    pub fn delivered(
        &self,
        thread: usize,
        now: Millis,
        parcel: &mut Parcel<'_>,
    ) -> Result<(), Undelivered> {
        let (config, wait_budget) = (self.config(), WaitBudget::for_iteration());
        let (hashes, slots) = (&mut Vec::new(), &mut Vec::new());
        let iteration = Iteration::apart(thread, now, &config, &wait_budget, hashes, slots);
        let mut global = self.keyspace.enter(thread);
        // These change only when nobody is under the global lock.
        let mode = self.mode();
        if mode.intersects(Mode::REPLICA) {
            return Err(Undelivered::Demoted);
        }
        if mode.intersects(Mode::WRITES_PAUSED) {
            return Err(Undelivered::Busy);
        }
        let hash = self.keyspace.locate(&parcel.key);
        let guard =
            global.lock_within(hash.slot(), &wait_budget).map_err(|_: Busy| Undelivered::Busy)?;
        // A key of a slot that stays here leaves the cluster.
        let is_migration = guard.state() != SlotState::Served;
        let mut session = Session::new(Arc::clone(&self.nobody), true);
        session.db = parcel.db;
        let mut db = self.db(&iteration, &session, mode, Locks::One(guard), Flags::WRITE);
        if let Some(found) = db.find(Key { bytes: &parcel.key, hash }) {
            found.delete();
            let verb = deletion(config.memory.lazyfree_lazy_server_del);
            self.log.append_command(parcel.db as u32, &[verb, &parcel.key]);
            db.observers.stats.bump(|stats| &stats.dirty, 1);
            let notifier = db.observers.notifier.for_migration(is_migration);
            notifier.happened(parcel.db, EventClass::Generic, "del", &parcel.key);
        }
        let left = self.serve_after(&mut db, &iteration, &mut session, Protocol::Resp2, true, None);
        self.waits.slot_offsets.note_change(hash.slot());
        self.migration.doubts.set(&parcel.key, false);
        parcel.is_in_doubt = false;
        drop(db);
        if let Some(left) = left {
            self.serve_left(&mut global, &iteration, left);
        }
        Ok(())
    }

    /// Whether a command may change one of its keys that is held, or whose slot is: then it waits.
    /// Called with the keys' slots locked, and only while there are such keys or slots.
    /// `admitted`: a slot whose hold waits for the caller, a script that began before it.
    #[cold]
    pub(crate) fn waits_for_held(
        &self,
        command: &Command,
        args: Args<'_>,
        hashes: &[KeyHash],
        admitted: Option<Slot>,
    ) -> Option<Busy> {
        let flags = self.flags_of(command, args);
        let only_reads = flags.contains(Flags::READONLY);
        // With durable writes no read may be stale, and the target may serve a held slot already.
        if flags.contains(Flags::PUBSUB) || only_reads && !self.mode().intersects(Mode::IN_SYNC) {
            return None;
        }
        let held_slots = &self.migration.slots.held;
        let is_held = |slot| Some(slot) != admitted && held_slots.has(slot);
        if let Some(hash) = hashes.iter().find(|hash| is_held(hash.slot())) {
            return Some(Busy::slot(hash.slot()));
        }
        let keys = command.keys.positions(args).ok().filter(|_| !only_reads)?;
        let held =
            |&(at, &hash): &(usize, &KeyHash)| self.migration.held_keys.has(args.at(at), hash);
        let (_, hash) = keys.into_iter().zip(hashes).find(held)?;
        Some(Busy::slot(hash.slot()))
    }
}
