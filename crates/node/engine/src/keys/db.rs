//! The keys of a command, while their slots are locked.

use crate::keys::undo::Undo;
use crate::notify::events::{EventClass, Notifier};
use crate::stats::ThreadStats;
use tessera_collections::Kind;
use tessera_log::{Log, WriteBatch};
use tessera_memory::Scope;
use tessera_slot::{Millis, Slot};
use tessera_store::{
    AllSlots, Busy, ExclusiveGuard, Found, KeyHash, Keyspace, Lookup, ManySlots, SharedGuard,
    SlotGuard, Vacant, WaitBudget,
};

/// The locks of a command.
pub enum Locks<'w, 'k> {
    /// No slot, between the commands of a pipeline.
    Nothing,
    /// Only the global lock: the command locks slots by itself, one at a time.
    SharedGuard(&'w mut SharedGuard<'k>),
    /// The slot of its key.
    One(SlotGuard<'w>),
    /// The slots of its keys.
    Many(ManySlots<'w>),
    /// The whole keyspace is locked.
    All(AllSlots<'w, 'k>),
}

impl<'w, 'k: 'w> Locks<'w, 'k> {
    /// The guard of a slot that is locked.
    ///
    /// # Panics
    /// If it is not.
    #[inline]
    pub fn guard(&mut self, slot: Slot) -> &mut SlotGuard<'w> {
        match self {
            Locks::One(guard) => guard,
            Locks::Many(guards) => guards.get(slot),
            Locks::All(all) => all.get(slot),
            Locks::Nothing | Locks::SharedGuard(_) => panic!("a command with keys"),
        }
    }

    /// The guard of a slot that is locked, to be shared among readers; where all are, one that was
    /// used before.
    ///
    /// # Panics
    /// If it is not.
    #[inline]
    pub(crate) fn peek(&self, slot: Slot) -> &SlotGuard<'w> {
        match self {
            Locks::One(guard) => guard,
            Locks::Many(guards) => guards.peek(slot),
            Locks::All(all) => all.peek(slot),
            Locks::Nothing | Locks::SharedGuard(_) => panic!("a command with keys"),
        }
    }

    /// Locks one more slot, beside those that are locked.
    ///
    /// # Errors
    /// If somebody has it locked for longer than is waited for.
    pub fn extend(&mut self, keyspace: &'k Keyspace, slot: Slot) -> Result<(), Busy> {
        self.add(keyspace.lock_further(slot)?);
        Ok(())
    }

    /// Keeps one more slot locked.
    #[inline]
    pub(crate) fn add(&mut self, further: SlotGuard<'w>) {
        if let Locks::Many(guards) = self {
            return guards.add(further);
        }
        *self = match std::mem::replace(self, Locks::Nothing) {
            Locks::Nothing | Locks::SharedGuard(_) => Locks::One(further),
            Locks::One(guard) => Locks::Many([guard, further].into_iter().collect()),
            other @ (Locks::Many(_) | Locks::All(_)) => other,
        };
    }

    /// Takes the exclusive global lock, without letting go of a slot before that.
    ///
    /// # Errors
    /// As [`Keyspace::upgrade`].
    pub(crate) fn upgrade(&mut self, keyspace: &'k Keyspace, thread: usize) -> Result<(), Busy> {
        if let Locks::All(slots) = self {
            return slots.be_alone_again(thread);
        }
        let global = keyspace.upgrade(thread)?;
        let slots = match std::mem::replace(self, Locks::Nothing) {
            Locks::One(guard) => ManySlots::from_iter([guard]),
            Locks::Many(guards) => guards,
            Locks::Nothing | Locks::SharedGuard(_) | Locks::All(_) => ManySlots::default(),
        };
        *self = Locks::All(AllSlots::holding(global, slots));
        Ok(())
    }

    /// The slots that are locked one by one.
    pub(crate) fn slots(&mut self) -> Vec<Slot> {
        match self {
            Locks::One(guard) => vec![guard.slot()],
            Locks::Many(guards) => guards.iter_mut().map(|guard| guard.slot()).collect(),
            Locks::Nothing | Locks::SharedGuard(_) | Locks::All(_) => Vec::new(),
        }
    }

    /// Whether a slot is locked.
    #[inline]
    pub fn covers(&self, slot: Slot) -> bool {
        match self {
            Locks::One(guard) => guard.slot() == slot,
            Locks::Many(guards) => guards.has(slot),
            Locks::All(_) => true,
            Locks::Nothing | Locks::SharedGuard(_) => false,
        }
    }
}

/// A key with its place in the keyspace.
#[derive(Clone, Copy)]
pub struct Key<'a> {
    /// The key.
    pub bytes: &'a [u8],
    /// Its place.
    pub hash: KeyHash,
}

/// The places of a command's keys.
pub(crate) enum Hashes<'w> {
    /// Found before its slots were locked.
    Found(&'w [KeyHash]),
    /// Found since then: those of a command that a script calls.
    Own(Vec<KeyHash>),
}

impl std::ops::Deref for Hashes<'_> {
    type Target = [KeyHash];

    #[inline]
    fn deref(&self) -> &[KeyHash] {
        match self {
            Hashes::Found(hashes) => hashes,
            Hashes::Own(hashes) => hashes,
        }
    }
}

/// How keys whose time has come are treated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpiredKeys {
    /// A primary removes them, and tells its replicas.
    Remove,
    /// A replica hides them from its clients, and waits for its primary.
    Hide,
    /// Commands from the primary are applied as they are.
    Show,
}

/// The database that a command works on.
pub struct Db<'w, 'k> {
    /// The locks that the command holds.
    pub locks: Locks<'w, 'k>,
    /// All keys.
    pub keyspace: &'k Keyspace,
    /// The number of the calling thread.
    pub(crate) thread: usize,
    /// The number of the database.
    pub index: usize,
    /// The time of the iteration, Unix ms.
    pub now: Millis,
    pub(crate) hashes: Hashes<'w>,
    /// How long the thread still waits for what others have locked.
    pub wait_budget: &'w WaitBudget,
    pub(crate) access: u32,
    pub(crate) touch: bool,
    /// Reads touch it as writes do: the policy of eviction is not LRM.
    pub(crate) counts_reads: bool,
    /// The treatment of the expired keys that the command finds.
    pub expired: ExpiredKeys,
    pub(crate) observers: Observers<'w>,
    /// The changed keys that clients may have cached.
    pub(crate) changed: Vec<tessera_store::ChangedKey>,
    /// The recorded changes that no client has made: keys that expired, or were rolled back.
    pub(crate) retired: Vec<Box<[u8]>>,
    /// In a transaction, a script or a pipeline: what the log is to get of it.
    pub(crate) batch: Option<Box<WriteBatch>>,
    /// The batch is that of a pipeline, whose writes replicas need not apply as one.
    pub(crate) is_pipeline: bool,
    /// While this is set, every change of a key records its inverse here.
    pub(crate) undo: Option<Box<Undo>>,
}

/// The receivers of events that no command has asked for: expired keys, reads that found nothing.
#[derive(Clone, Copy)]
pub(crate) struct Observers<'a> {
    pub(crate) log: &'a Log,
    pub(crate) slot_offsets: &'a super::slot_offsets::SlotOffsets,
    pub(crate) transactions: &'a tessera_peer::transactions::Transactions,
    pub(crate) stats: &'a ThreadStats,
    pub(crate) notifier: Notifier<'a>,
    /// `lazyfree-lazy-expire`, which decides how replicas are notified of keys whose time has come.
    pub(crate) lazy_expire: bool,
}

impl Observers<'_> {
    /// A key has changed by itself. Replies about its slot wait until that is committed.
    pub(crate) fn note_change(self, key: &[u8]) {
        if self.log.is_active() {
            self.slot_offsets.note_change(Slot::of_key(key));
        }
    }

    /// Notifies of a key whose time has come. The caller removes it under the same lock.
    #[cold]
    pub(crate) fn expired(self, batch: Option<&mut WriteBatch>, db: usize, key: &[u8]) {
        let _scope = Scope::working();
        self.stats.bump(|stats| &stats.expired, 1);
        self.note_change(key);
        let command = [deletion(self.lazy_expire), key];
        match batch {
            Some(batch) => batch.push(db, &command),
            None if self.log.is_active() => drop(self.log.append_command(db as u32, &command)),
            None => {}
        }
        self.notifier.happened(db, EventClass::Expired, "expired", key);
    }
}

impl<'w, 'k> Db<'w, 'k> {
    /// Lets go of the slots; gives the global lock back if the command had it alone.
    #[inline(always)] // it would be moved otherwise, and it is large
    pub(crate) fn unlock(self) -> Option<ExclusiveGuard<'k>> {
        match self.locks {
            Locks::All(all) => Some(all.into_shared()),
            Locks::Nothing | Locks::SharedGuard(_) | Locks::One(_) | Locks::Many(_) => None,
        }
    }

    /// Whether a key of the slots that are locked was touched which somebody watches, waits for or
    /// may have cached.
    #[inline]
    pub(crate) fn has_news(&mut self) -> bool {
        match &mut self.locks {
            Locks::One(guard) => guard.has_news(),
            Locks::Many(guards) => guards.iter_mut().any(|guard| guard.has_news()),
            Locks::Nothing | Locks::SharedGuard(_) | Locks::All(_) => false,
        }
    }

    /// All changes are to be noted in slots that are locked already, too: the command is part of a
    /// transaction.
    pub fn hear_all_changes(&mut self) {
        match &mut self.locks {
            Locks::Nothing | Locks::SharedGuard(_) => {}
            Locks::One(guard) => guard.hear_all_changes(),
            Locks::Many(guards) => guards.iter_mut().for_each(|guard| guard.hear_all_changes()),
            Locks::All(all) => Slot::all().for_each(|slot| all.get(slot).hear_all_changes()),
        }
    }

    /// The command's key number `ordinal` (0 is the first), which is this argument.
    #[inline]
    pub fn key<'a>(&self, bytes: &'a [u8], ordinal: usize) -> Key<'a> {
        Key { bytes, hash: self.hashes[ordinal] }
    }

    /// A key that is not among the command's arguments.
    pub fn place<'a>(&self, bytes: &'a [u8]) -> Key<'a> {
        Key { bytes, hash: self.keyspace.locate(bytes) }
    }

    /// The global lock, for commands without keys.
    ///
    /// # Panics
    /// If the command's table entry says that it has keys.
    pub fn global(&mut self) -> &mut SharedGuard<'k> {
        match &mut self.locks {
            Locks::SharedGuard(global) => global,
            Locks::All(all) => all.global().as_shared(),
            Locks::Nothing | Locks::One(_) | Locks::Many(_) => panic!("a command without keys"),
        }
    }

    /// The exclusive global lock, for commands with [`tessera_table::Flags::EXCLUSIVE`].
    ///
    /// # Panics
    /// If the command's table entry does not have that flag.
    pub fn exclusive(&mut self) -> &mut ExclusiveGuard<'k> {
        match &mut self.locks {
            Locks::All(all) => all.global(),
            _ => panic!("an exclusive command"),
        }
    }

    /// Whether a script has called the command.
    pub fn is_in_script(&self) -> bool {
        matches!(self.hashes, Hashes::Own(_))
    }

    /// The keyspace.
    pub fn keyspace(&self) -> &'k Keyspace {
        self.keyspace
    }

    /// The access clock, for entries that are made.
    pub fn access(&self) -> u32 {
        self.access
    }

    /// The access clock of an entry that comes from elsewhere (RESTORE, a load): of the idle time,
    /// in seconds, and the counter of uses that it brings the policy takes what it can use.
    pub fn access_of(&self, idle_seconds: Option<u64>, frequency: Option<u8>) -> u32 {
        self.keyspace.access_of(idle_seconds, frequency, self.now)
    }

    /// Looks a key up in order to change it. A key whose time has come is removed first; on a
    /// replica, which clients may write to only if it is configured so, without a word to others.
    #[inline]
    pub fn lookup<'g, 'a>(&'g mut self, key: Key<'a>) -> Lookup<'g, 'w, 'a>
    where
        'k: 'g,
    {
        self.lookup_in(self.index, key)
    }

    /// As [`Db::lookup`], in any database.
    #[inline(always)]
    pub fn lookup_in<'g, 'a>(&'g mut self, db: usize, key: Key<'a>) -> Lookup<'g, 'w, 'a>
    where
        'k: 'g,
    {
        debug_assert!(self.undo.is_none() || self.batch.is_some(), "tentative writes need a batch");
        let (now, mode) = (self.now, self.expired);
        let guard = self.locks.guard(key.hash.slot());
        let is_marked = guard.is_marked();
        match guard.lookup(db, key.bytes, key.hash).with_journal(Undo::journal(&mut self.undo)) {
            Lookup::Found(found)
                if mode != ExpiredKeys::Show && found.expiry().is_some_and(|at| at <= now) =>
            {
                if mode == ExpiredKeys::Remove {
                    self.observers.expired(self.batch.as_deref_mut(), db, key.bytes);
                }
                if is_marked {
                    self.retired.push(key.bytes.into());
                }
                Lookup::Vacant(found.vacate(key.bytes))
            }
            lookup => lookup,
        }
    }

    /// The entry of a key that is to be changed, if there is one.
    #[inline(always)]
    pub fn find<'g>(&'g mut self, key: Key<'_>) -> Option<Found<'g, 'w>>
    where
        'k: 'g,
    {
        match self.lookup(key) {
            Lookup::Found(found) => Some(found),
            Lookup::Vacant(_) => None,
        }
    }

    /// The entry of a key that is to be read. Counts hits and misses, and touches the access clock.
    #[inline]
    pub fn read<'g>(&'g mut self, key: Key<'_>) -> Option<Found<'g, 'w>>
    where
        'k: 'g,
    {
        let (access, touch) = (self.access, self.touch & self.counts_reads);
        let mut found = self.look(key)?;
        if touch {
            found.touch(access);
        }
        Some(found)
    }

    /// The entry of a key that is to be asked about: counts hits and misses, and leaves the access
    /// clock alone.
    #[inline(always)]
    pub fn look<'g>(&'g mut self, key: Key<'_>) -> Option<Found<'g, 'w>>
    where
        'k: 'g,
    {
        let (observers, db) = (self.observers, self.index);
        let found = self.look_quietly(key);
        if found.is_none() {
            observers.notifier.happened(db, EventClass::Miss, "keymiss", key.bytes);
        }
        found
    }

    /// As [`Db::look`], without the event `keymiss`.
    #[inline(always)]
    pub fn look_quietly<'g>(&'g mut self, key: Key<'_>) -> Option<Found<'g, 'w>>
    where
        'k: 'g,
    {
        let stats = self.observers.stats;
        let found = self.peek(key);
        match found {
            Some(_) => stats.bump(|stats| &stats.hits, 1),
            None => stats.bump(|stats| &stats.misses, 1),
        }
        found
    }

    /// The entry of a key that is to be looked at, without leaving traces.
    #[inline]
    pub fn peek<'g>(&'g mut self, key: Key<'_>) -> Option<Found<'g, 'w>>
    where
        'k: 'g,
    {
        if self.expired == ExpiredKeys::Hide {
            return self.peek_hiding(key);
        }
        self.find(key)
    }

    /// As [`Db::peek`], but a key whose time has come is only hidden, never removed.
    pub fn peek_hiding<'g>(&'g mut self, key: Key<'_>) -> Option<Found<'g, 'w>>
    where
        'k: 'g,
    {
        let now = self.now;
        self.peek_due(key).filter(|found| found.expiry().is_none_or(|at| at > now))
    }

    /// The entry of a key as it is in memory, even if its time has come.
    pub fn peek_due<'g>(&'g mut self, key: Key<'_>) -> Option<Found<'g, 'w>>
    where
        'k: 'g,
    {
        let lookup = self.locks.guard(key.hash.slot()).lookup(self.index, key.bytes, key.hash);
        match lookup.with_journal(Undo::journal(&mut self.undo)) {
            Lookup::Found(found) => Some(found),
            _ => None,
        }
    }

    /// Whether an entry with this expiry is there for this command's client.
    pub fn is_live(&self, expiry: Option<Millis>) -> bool {
        self.expired == ExpiredKeys::Show || expiry.is_none_or(|at| at > self.now)
    }

    /// Whether a key that gets this expiry is to be deleted at once: only a primary judges, all
    /// others wait for it.
    pub fn is_past(&self, expiry: Millis) -> bool {
        self.expired == ExpiredKeys::Remove && expiry <= self.now
    }

    /// For commands without keys that have come across a key whose time has come: a primary removes
    /// it and tells its replicas.
    pub fn remove_due(&mut self, key: &[u8]) {
        if self.expired != ExpiredKeys::Remove {
            return;
        }
        let (db, now, hash) = (self.index, self.now, self.keyspace.locate(key));
        let global = match &mut self.locks {
            Locks::SharedGuard(global) => &mut **global,
            Locks::All(all) => all.global().as_shared(),
            Locks::Nothing | Locks::One(_) | Locks::Many(_) => panic!("a command without keys"),
        };
        // One that somebody has locked by now is left to others.
        let Some(mut guard) = global.try_lock(hash.slot()) else { return };
        if let Lookup::Found(found) =
            guard.lookup(db, key, hash).with_journal(Undo::journal(&mut self.undo))
            && found.expiry().is_some_and(|at| at <= now)
            && !self.observers.transactions.holds(hash.slot(), key)
        {
            self.observers.expired(self.batch.as_deref_mut(), db, key);
            found.delete();
        }
    }

    /// The number of keys of the database in one slot.
    ///
    /// # Errors
    /// If somebody has the slot locked for longer than the thread waits.
    pub fn keys_in_slot(&mut self, slot: Slot) -> Result<usize, Busy> {
        let db = self.index;
        Ok(self.lock_slot(slot)?.len(db))
    }

    /// Locks a slot, for commands without keys.
    ///
    /// # Errors
    /// If somebody has the slot locked for longer than the thread waits.
    pub fn lock_slot(&mut self, slot: Slot) -> Result<SlotGuard<'_>, Busy> {
        let wait_budget = self.wait_budget;
        self.global().lock_within(slot, wait_budget)
    }
}

/// The command by which others are asked to delete a key: freeing in the background is asked for by
/// UNLINK.
pub fn deletion(lazy: bool) -> &'static [u8] {
    if lazy { b"UNLINK" } else { b"DEL" }
}

/// A helper for handlers: inserts where there is nothing, replaces where there is something. Gives
/// the type of what there was.
#[inline(always)]
pub fn store(
    lookup: Lookup<'_, '_, '_>,
    value: tessera_store::NewValue<'_>,
    expiry: Option<Millis>,
    access: u32,
) -> Option<Kind> {
    match lookup {
        Lookup::Found(mut found) => {
            let old = found.kind();
            found.replace(value, expiry, access);
            Some(old)
        }
        Lookup::Vacant(vacant) => {
            Vacant::insert(vacant, value, expiry, access);
            None
        }
    }
}
