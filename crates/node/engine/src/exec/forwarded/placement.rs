//! Whether a command's keys are served here, and whether a transaction holds them.

use crate::keys::db::{Db, Key};
use crate::{Engine, Mode, Session};
use tessera_peer::intents::Scope;
use tessera_peer::keys_of;
use tessera_peer::wire::{Detour, Name};
use tessera_slot::{Slot, SlotState};
use tessera_store::Busy;
use tessera_table::{Args, Command, Fail, Flags};

/// The keys that some calls use. Their slots are locked.
#[derive(Default)]
pub(crate) struct Used<'a> {
    /// Each with its database.
    pub(super) keys: Vec<(usize, Key<'a>)>,
    /// The slots of shard channels.
    pub(super) channels: Vec<Slot>,
    /// Any other key too.
    pub(super) is_wide: bool,
    pub(super) writes: bool,
}

impl<'a> Used<'a> {
    /// Adds a call in database `index`.
    pub(crate) fn add(&mut self, engine: &Engine, command: &Command, args: Args<'a>, index: usize) {
        let flags = engine.flags_of(command, args);
        for (index, bytes, _) in keys_of(command, args, index) {
            let hash = engine.keyspace.locate(bytes);
            match flags.contains(Flags::PUBSUB) {
                true => self.channels.push(hash.slot()),
                // A database that does not exist is the handler's to refuse.
                false if index >= engine.keyspace.databases() => {}
                false => self.keys.push((index, Key { bytes, hash })),
            }
        }
        self.is_wide |= command.uses_all_keys(args);
        self.writes |= flags.contains(Flags::WRITE)
            || command.role.is_script() && !flags.contains(Flags::READONLY);
    }

    /// Adds the keys that a client watches.
    pub(crate) fn add_watched(&mut self, session: &'a Session) {
        self.keys.extend(session.watched.keys().map(|key| (key.db, key.key())));
    }

    pub(super) fn scope(&self) -> Scope {
        let scope = Scope::of(self.keys.iter().map(|(_, key)| key.bytes), self.writes);
        Scope { is_wide: self.is_wide, ..scope }
    }

    /// Why the calls of a session cannot run now. An ordinary client is only checked for intents.
    pub(crate) fn obstacle(
        &self,
        engine: &Engine,
        db: &mut Db<'_, '_>,
        session: &Session,
    ) -> Option<Detour> {
        let Some(remote) = &session.remote else {
            return self.waits(engine, db, session).then_some(Detour::Queued);
        };
        let checked = self.check_slots(engine, db, &remote.asking).and_then(|()| {
            let must_stay = self.writes || engine.mode().intersects(Mode::IN_SYNC);
            self.check_holds(engine, must_stay)?;
            if self.waits(engine, db, session) {
                return Err(Detour::Queued);
            }
            self.check_presence(engine, db)
        });
        checked.err()
    }

    /// Whether a transaction holds one of the keys. The client gets a ticket then.
    fn waits(&self, engine: &Engine, db: &Db<'_, '_>, session: &Session) -> bool {
        let transactions = &engine.transactions;
        let is_near = match self.is_wide {
            true => !transactions.is_idle(),
            false => self.keys.iter().any(|(_, key)| transactions.may_be_in(key.hash.slot())),
        };
        is_near
            && !engine.mode().intersects(Mode::REPLICA)
            && !engine.with_transactions(|it| it.admit(session.address(), self.scope(), db.now))
    }

    /// Whether this node serves all keys, and none of them is moving.
    pub(super) fn is_at_rest(&self, engine: &Engine, db: &mut Db<'_, '_>) -> bool {
        let mut slots = self.keys.iter().map(|(_, key)| key.hash.slot());
        slots.all(|slot| db.locks.guard(slot).state() == SlotState::Served)
            && self.check_slots(engine, db, &[]).is_ok()
            && self.check_holds(engine, true).is_ok()
    }

    /// Fails unless this node serves all slots.
    pub(super) fn check_slots(
        &self,
        engine: &Engine,
        db: &mut Db<'_, '_>,
        asking: &[Slot],
    ) -> Result<(), Detour> {
        let keys = self.keys.iter().map(|(_, key)| key.hash.slot());
        for slot in keys.chain(self.channels.iter().copied()) {
            check_slot(engine, (slot, db.locks.guard(slot).state()), asking, self.writes)?;
        }
        Ok(())
    }

    /// Fails if a key, or with `must_stay` its slot, is about to leave.
    pub(super) fn check_holds(&self, engine: &Engine, must_stay: bool) -> Result<(), Detour> {
        let (migration, mode) = (&engine.migration, engine.mode());
        let is_held = |(_, key): &(usize, Key<'_>)| {
            migration.slots.held.has(key.hash.slot())
                || migration.held_keys.has(key.bytes, key.hash)
        };
        let holds = must_stay && mode.intersects(Mode::HOLDS_KEYS.union(Mode::HOLDS_SLOTS));
        match holds && self.keys.iter().any(is_held) {
            true => Err(Detour::Moving),
            false => Ok(()),
        }
    }

    /// Fails if keys of migrating slots are not here, or may be at their target too. A write also
    /// waits for the keys to which they link.
    pub(super) fn check_presence(
        &self,
        engine: &Engine,
        db: &mut Db<'_, '_>,
    ) -> Result<(), Detour> {
        if self.writes && self.keys.iter().any(|&(index, key)| is_parted(engine, db, index, key)) {
            return Err(Detour::Moving);
        }
        let (home, mut target, mut keys, mut is_doubted) = (db.index, None, Vec::new(), false);
        let minds_doubts = self.writes && engine.mode().intersects(Mode::IN_SYNC);
        for &(index, key) in &self.keys {
            let slot = key.hash.slot();
            let SlotState::Migrating { to } = db.locks.guard(slot).state() else { continue };
            db.index = index;
            if db.peek(key).is_some() {
                is_doubted |= minds_doubts && engine.migration.doubts.has(slot, key.bytes);
            } else if *target.get_or_insert(to) == to {
                keys.push(Name::new(index as u32, key.bytes));
            }
        }
        db.index = home;
        match target {
            Some(to) => Err(Detour::Ask { keys, to }),
            None if is_doubted => Err(Detour::Moving),
            None => Ok(()),
        }
    }
}

/// Whether a key's slot moves key by key, and a key to which it links is not here to stay.
fn is_parted(engine: &Engine, db: &mut Db<'_, '_>, index: usize, key: Key<'_>) -> bool {
    let state = db.locks.guard(key.hash.slot()).state();
    if !matches!(state, SlotState::Migrating { .. } | SlotState::Importing { .. }) {
        return false;
    }
    db.linked_in_slot(index, key.bytes).iter().any(|linked| {
        let hash = engine.keyspace.locate(linked);
        db.locks.guard(hash.slot()).entry(index, linked, hash).is_none()
            || engine.migration.held_keys.has(linked, hash)
    })
}

/// Fails unless this node serves a slot that is in this state.
pub fn check_slot(
    engine: &Engine,
    (slot, state): (Slot, SlotState),
    asking: &[Slot],
    writes: bool,
) -> Result<(), Detour> {
    if state == SlotState::Served && !engine.mode().intersects(Mode::CLUSTER_DOWN) {
        return Ok(());
    }
    let down = |why: &str| Err(Detour::Down(why.to_owned()));
    let Some(routing) = engine.host().routing() else {
        return down("CLUSTERDOWN The cluster is down");
    };
    if let Some(why) = routing.refusal(slot, writes) {
        return down(why);
    }
    match state {
        SlotState::Served | SlotState::Migrating { .. } => Ok(()),
        SlotState::Importing { .. } if asking.contains(&slot) => Ok(()),
        SlotState::Provisional => Err(Detour::Moving),
        // The routing view follows the slot's state. Until then it would name this very node.
        SlotState::Remote { .. } if routing.is_mine(slot) => Err(Detour::Moving),
        SlotState::Importing { .. } | SlotState::Remote { .. } => {
            Err(Detour::Moved { slot, to: routing.owner(slot).map(|node| node.id) })
        }
    }
}

/// Makes a session wait for an obstacle. A coordinator is told what it is.
pub fn wait_for(session: &mut Session, obstacle: Detour, slot: Option<Slot>) -> Fail {
    match &mut session.remote {
        Some(remote) => remote.leave(obstacle),
        None => {
            session.is_queued = obstacle == Detour::Queued;
            Busy::slot(slot.unwrap_or(Slot::MIN)).into()
        }
    }
}

impl Engine {
    /// Why one call has to wait for a transaction, or why a forwarded one cannot run here.
    #[cold]
    pub(crate) fn obstacle_of(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        command: &Command,
        args: Args<'_>,
    ) -> Option<Fail> {
        let slot = db.hashes.first().map(|hash| hash.slot());
        let is_plain = |slot| db.locks.guard(slot).state() == SlotState::Served;
        let is_usual = command.keys.is_one()
            && !command.flags.contains(Flags::OTHER_DATABASE)
            && !self.mode().intersects(crate::exec::redirect::UNUSUAL)
            && slot.is_some_and(|slot| !self.transactions.may_be_in(slot))
            && slot.is_some_and(is_plain);
        if is_usual || session.follows() || session.remote.is_none() && self.transactions.is_idle()
        {
            return None;
        }
        let mut used = Used::default();
        used.add(self, command, args, db.index);
        let obstacle = used.obstacle(self, db, session)?;
        Some(wait_for(session, obstacle, slot))
    }
}
