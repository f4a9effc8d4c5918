//! In cluster mode: whether the slot of a command's keys is served here, and who serves it if not.
//! In any mode: whether a key is on its way to another server, and must not change now.
//!
//! Not here: the table of slots (`Routing`, which the host gives), and the redirection of clients
//! outside cluster mode (`to_primary.rs`).

use crate::context::Holds;
use crate::keys::db::{Db, Hashes, Key};
use crate::{Engine, Mode, Session};
use tessera_cluster::{ClientWay, ClusterState, RoutingView};
use tessera_slot::{Millis, Slot, SlotState};
use tessera_store::{Busy, KeyHash};
use tessera_table::values::int32;
use tessera_table::{Args, Command, Fail, Flags, Role};

const DOWN: &str = "CLUSTERDOWN The cluster is down";

/// The modes in which a command's keys may not be its to use.
pub(crate) const GUARDED: Mode = Mode::CLUSTER.union(HOLDS);
/// The modes in which a command is not simply served, though its slot is this node's.
pub(super) const UNUSUAL: Mode = Mode::CLUSTER_DOWN.union(HOLDS);
/// The modes in which some commands wait.
const HOLDS: Mode = Mode::HOLDS_KEYS.union(Mode::HOLDS_SLOTS);

impl Engine {
    /// The redirection or refusal for a command whose slot is not simply served here. Called under
    /// the slot's lock, so the reply is never stale. To be asked where [`GUARDED`] says so.
    pub(crate) fn redirect(
        &self,
        db: &mut Db<'_, '_>,
        session: &mut Session,
        command: &Command,
        args: Args<'_>,
        holds: Holds,
    ) -> Option<Fail> {
        if self.mode().intersects(Mode::INTENTS) || session.remote.is_some() {
            let obstacle = self.obstacle_of(db, session, command, args);
            if obstacle.is_some() || session.remote.is_some() {
                return obstacle;
            }
        }
        let hashes = std::mem::replace(&mut db.hashes, Hashes::Found(&[]));
        let call = Call { command, args, hashes: &hashes, holds };
        let refusal = self.redirect_all(db, session, || self.flags_of(command, args), &[call]);
        db.hashes = hashes;
        refusal
    }

    /// The same for commands that run together: they are served, or sent elsewhere, together.
    /// `flags` gives those of any of them, where they matter.
    pub(crate) fn redirect_all(
        &self,
        db: &mut Db<'_, '_>,
        session: &Session,
        flags: impl FnOnce() -> Flags,
        calls: &[Call<'_>],
    ) -> Option<Fail> {
        // In a cluster all keys are in one slot.
        let slot = calls.iter().find_map(|call| call.hashes.first())?.slot();
        let state = db.locks.guard(slot).state();
        let mode = self.mode();
        let is_usual = state == SlotState::Served && !mode.intersects(UNUSUAL);
        if is_usual || session.is_primary || session.is_proxied() || only_inspect(calls) {
            return None;
        }
        if let Some(import) = &session.import {
            return slots_of(calls).find_map(|slot| import.refusal(slot));
        }
        // A slot that has left is redirected at once, while its migration may still hold it.
        let has_left = mode.intersects(Mode::CLUSTER) && matches!(state, SlotState::Remote { .. });
        if mode.intersects(HOLDS) && !has_left {
            if let Some(busy) = self.first_held(calls) {
                return Some(busy.into());
            }
            let is_served = state == SlotState::Served && !mode.intersects(Mode::CLUSTER_DOWN);
            if is_served || !mode.intersects(Mode::CLUSTER) {
                return None;
            }
        }
        let (flags, way) = (flags(), session.info.socket.way());
        let Some(routing) = self.host().routing() else { return Some(Fail::text(DOWN)) };
        if calls.iter().all(|call| call.command.flags.contains(Flags::PUBSUB)) {
            return self.redirect_channel(&routing, slot, way);
        }
        if let Some(refusal) = outage(&routing, slot, flags, calls) {
            return Some(Fail::text(refusal));
        }
        let is_open = matches!(state, SlotState::Migrating { .. } | SlotState::Importing { .. });
        if is_open && calls.iter().all(|call| call.command.role == Role::Migrate) {
            return None;
        }
        // Databases move one after the other: a key could be put where that is over already.
        if is_open && crosses_databases(db, calls) {
            return Some(try_again());
        }
        let state = match state {
            SlotState::Remote { .. } if session.readonly && !flags.contains(Flags::WRITE) => {
                routing.replicated_state(slot)
            }
            state => state,
        };
        match state {
            SlotState::Served => None,
            SlotState::Migrating { to } => presence(db, calls)
                .at_source(|| routing.ask(slot, to, way))
                .or_else(|| self.refuse_doubted(slot, flags, calls)),
            SlotState::Importing { .. } => {
                if !session.asking && !flags.contains(Flags::ASKING) {
                    return routing.moved(slot, way).map(Fail::text);
                }
                let presence = presence(db, calls);
                (presence.are_several && presence.missing > 0).then(try_again)
            }
            SlotState::Provisional => Some(await_majority(&routing, slot)),
            SlotState::Remote { .. } => {
                self.redirect_remote(&routing, slot, session, calls, db.now)
            }
        }
    }

    /// MOVED for a command that this node's state would refuse, if another node serves its keys. As
    /// in Redis, that state is then of no concern to the client. No slot is locked, since a stale
    /// MOVED only costs a further one.
    #[cold]
    pub(crate) fn moved_instead(
        &self,
        session: &Session,
        command: &Command,
        args: Args<'_>,
    ) -> Option<Fail> {
        let is_for_this_node = session.is_proxied()
            || session.remote.is_some()
            || session.import.is_some()
            || session.asking;
        let routing = self.host().routing().filter(|_| !is_for_this_node)?;
        let calls: Vec<(&Command, Args<'_>)> = match &session.transaction {
            Some(transaction) if command.role == Role::Exec => transaction.commands().collect(),
            _ => vec![(command, args)],
        };
        let (mut slot, mut writes) = (None, false);
        for (command, args) in calls {
            if command.flags.contains(Flags::ASKING)
                || matches!(command.role, Role::Inspect | Role::Migrate)
            {
                return None;
            }
            writes |= self.flags_of(command, args).contains(Flags::WRITE);
            for at in command.keys.positions(args).ok()? {
                let own = Slot::of_key(args.get(at)?);
                if *slot.get_or_insert(own) != own {
                    return None;
                }
            }
        }
        let slot = slot?;
        let is_served_here =
            routing.is_mine(slot) || routing.is_of_my_shard(slot) && session.readonly && !writes;
        if is_served_here || routing.refusal(slot, writes).is_some() {
            return None;
        }
        routing.moved(slot, session.info.socket.way()).map(Fail::text)
    }

    /// MOVED for a slot that another node serves, or a short wait for it.
    fn redirect_remote(
        &self,
        routing: &RoutingView,
        slot: Slot,
        session: &Session,
        calls: &[Call<'_>],
        now: Millis,
    ) -> Option<Fail> {
        let may_wait = calls.iter().all(|call| call.holds == Holds::Await);
        // The routing view follows the slot's state. Until then it would name this very node.
        if routing.is_mine(slot) || may_wait && self.delays_redirect(session, now) {
            return Some(Busy::slot(slot).into());
        }
        routing.moved(slot, session.info.socket.way()).map(Fail::text)
    }

    /// The refusal of a write to a key that the slot's target may have too.
    fn refuse_doubted(&self, slot: Slot, flags: Flags, calls: &[Call<'_>]) -> Option<Fail> {
        let mode = self.mode();
        let may_write =
            |call: &&Call<'_>| !self.flags_of(call.command, call.args).contains(Flags::READONLY);
        let is_doubted = |call: &Call<'_>| {
            let mut keys = call.command.keys.positions(call.args).unwrap_or_default().into_iter();
            keys.any(|at| self.migration.doubts.has(slot, call.args.at(at)))
        };
        let is_refused = mode.intersects(Mode::IN_SYNC)
            && !mode.intersects(Mode::REPLICA)
            && !flags.contains(Flags::READONLY)
            && calls.iter().filter(may_write).any(is_doubted);
        is_refused.then(|| {
            Fail::text(
                "TRYAGAIN The move of this key was interrupted. MIGRATE with REPLACE ends it",
            )
        })
    }

    /// The wait of the first command whose keys or slot a migration holds.
    fn first_held(&self, calls: &[Call<'_>]) -> Option<Busy> {
        let mut awaiting = calls.iter().filter(|call| call.holds == Holds::Await);
        awaiting.find_map(|call| self.waits_for_held(call.command, call.args, call.hashes, None))
    }

    /// A shard channel is no key that could be missing, and replicas have its messages too.
    fn redirect_channel(&self, routing: &RoutingView, slot: Slot, way: ClientWay) -> Option<Fail> {
        let serves_when_down = self.config().cluster.allow_pubsubshard_when_down;
        match routing.refusal_of_channel(slot, serves_when_down) {
            Some(refusal) => Some(Fail::text(refusal)),
            None if routing.is_of_my_shard(slot) => None,
            None => routing.moved(slot, way).map(Fail::text),
        }
    }

    /// The redirection of a blocked client whose keys have gone to the target of their slot.
    #[cold]
    pub(crate) fn redirect_woken(
        &self,
        db: &mut Db<'_, '_>,
        keys: &[Key<'_>],
        way: ClientWay,
    ) -> Option<Fail> {
        let slot = keys.first()?.hash.slot();
        let SlotState::Migrating { to } = db.locks.guard(slot).state() else { return None };
        let found = keys.iter().filter(|key| db.peek(**key).is_some()).count();
        let presence = Presence { found, missing: keys.len() - found, are_several: keys.len() > 1 };
        presence.at_source(|| self.host().routing()?.ask(slot, to, way))
    }
}

/// The refusal of commands because the cluster is down, or their slot has no owner.
fn outage(
    routing: &RoutingView,
    slot: Slot,
    flags: Flags,
    calls: &[Call<'_>],
) -> Option<&'static str> {
    if calls.iter().all(|call| call.holds == Holds::Finish) && routing.owner(slot).is_some() {
        return None;
    }
    routing.refusal(slot, flags.contains(Flags::WRITE))
}

/// A command waits for the handover of its slot. Even a read is refused while the cluster or the
/// slot's target is down, or the decision is overdue, since the wait may have no end.
fn await_majority(routing: &RoutingView, slot: Slot) -> Fail {
    let has_failed = routing.owner(slot).is_some_and(|owner| owner.failed);
    match routing.state {
        ClusterState::Ok if has_failed || routing.overdue.contains(slot) => {
            Fail::text("CLUSTERDOWN Hash slot not served")
        }
        ClusterState::Ok => Busy::slot(slot).into(),
        ClusterState::Fail(_) => Fail::text(DOWN),
    }
}

/// A command that is about to run, and the places of its keys.
pub(crate) struct Call<'a> {
    pub(crate) command: &'a Command,
    pub(crate) args: Args<'a>,
    pub(crate) hashes: &'a [KeyHash],
    pub(crate) holds: Holds,
}

/// How many of the keys of some commands are here.
#[derive(Default)]
struct Presence {
    found: usize,
    missing: usize,
    /// They are not all the same key.
    are_several: bool,
}

impl Presence {
    /// The refusal of a node that the slot leaves. `ask` gives the redirection to the target.
    fn at_source(self, ask: impl FnOnce() -> Option<String>) -> Option<Fail> {
        match self {
            Presence { missing: 0, .. } => None,
            Presence { found: 0, .. } => ask().map(Fail::text),
            _ => Some(try_again()),
        }
    }
}

fn presence(db: &mut Db<'_, '_>, calls: &[Call<'_>]) -> Presence {
    let (mut presence, mut first) = (Presence::default(), None);
    let home = db.index;
    for (index, &Call { command, args, hashes, .. }) in with_databases(db, calls) {
        if command.flags.contains(Flags::PUBSUB) {
            continue;
        }
        db.index = index;
        let positions = command.keys.positions(args).unwrap_or_default();
        for (at, &hash) in positions.into_iter().zip(hashes) {
            let bytes = args.at(at);
            presence.are_several |= *first.get_or_insert((index, bytes)) != (index, bytes);
            match db.peek(Key { bytes, hash }) {
                Some(_) => presence.found += 1,
                None => presence.missing += 1,
            }
        }
    }
    db.index = home;
    presence
}

/// Each call with the database in which it will run: a transaction may have SELECT among them.
fn with_databases<'c, 'a>(
    db: &Db<'_, '_>,
    calls: &'c [Call<'a>],
) -> impl Iterator<Item = (usize, &'c Call<'a>)> + use<'c, 'a> {
    let (mut index, count) = (db.index, db.keyspace.databases());
    calls.iter().map(move |call| {
        if call.command.role == Role::Select {
            let chosen = int32(call.args.at(1)).ok().and_then(|index| usize::try_from(index).ok());
            index = chosen.filter(|&chosen| chosen < count).unwrap_or(index);
        }
        (index, call)
    })
}

/// Whether one of the calls is a COPY or MOVE into another database.
fn crosses_databases(db: &Db<'_, '_>, calls: &[Call<'_>]) -> bool {
    with_databases(db, calls).any(|(index, call)| {
        call.command.flags.contains(Flags::OTHER_DATABASE)
            && call
                .command
                .destination(call.args)
                .is_some_and(|(to, _)| to != index && to < db.keyspace.databases())
    })
}

/// The slots of all keys. A migration's source may use several, for a client of a proxy port.
fn slots_of<'c>(calls: &'c [Call<'_>]) -> impl Iterator<Item = tessera_slot::Slot> + 'c {
    calls.iter().flat_map(|call| call.hashes.iter().map(|hash| hash.slot()))
}

pub(crate) fn cross_slot() -> Fail {
    Fail::text("CROSSSLOT Keys in request don't hash to the same slot")
}

fn try_again() -> Fail {
    Fail::text("TRYAGAIN Multiple keys request during rehashing of slot")
}

/// Whether all commands with keys only look at this node's own copy.
fn only_inspect(calls: &[Call<'_>]) -> bool {
    calls.iter().all(|call| call.hashes.is_empty() || call.command.role == Role::Inspect)
}
